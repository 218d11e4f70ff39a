//! The cluster under test: its nodes, the network between them and their disks, with functions to inject
//! faults into each.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use super::error::{ChaosError, Unavailable};
use super::fault::{Fault, Victims};
use super::network::{LinkConditions, Network};
use super::options::ChaosOptions;
use super::replicas::{self, Comparison, NodeLog};
use super::schedule::PlannedFault;
use super::small_disk::SmallDisk;
use crate::client::ClusterView;
use crate::cluster::{Cluster, ClusterError, ClusterOptions, free_ports};
use crate::metrics::Samples;
use crate::preload::{Preload, PreloadError};
use crate::two_loads::TwoLoads;
use crate::wait;

/// The interval between two checks that all nodes are running.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Stored bytes per message in addition to its contents; a generous estimate.
const OVERHEAD_BYTES: u64 = 200;
/// Disk space for everything that does not grow with the load.
const SPARE_BYTES: u64 = 3 << 30;
/// The text that a node logs when it ends because of a fatal error.
const FATAL_MESSAGE: &str = "the node cannot go on";

const DISK_FULL: &str = "helix_node_condition{condition=\"disk_full\"}";
/// Long enough to fill the segments that a log has prepared, at any reasonable rate.
const PREPARED_SEGMENTS_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of lines at the end of the log that must include the reason.
const LAST_LINES: usize = 50;

/// Compiles the library that some faults need, if any of them is selected.
fn prepare_preload(
    options: &ChaosOptions,
    directory: &Path,
    skipped: &mut Vec<(Fault, Unavailable)>,
) -> Option<Preload> {
    let need = [Fault::SyncFails, Fault::MachineRestarted, Fault::AllMachinesRestarted];
    let wanted: Vec<Fault> = need.into_iter().filter(|fault| options.faults.contains(fault)).collect();
    if wanted.is_empty() {
        return None;
    }
    let skip = |reason: PreloadError| {
        skipped.extend(wanted.iter().map(|fault| (*fault, Unavailable(reason.to_string()))));
    };
    Preload::prepare(directory).map_err(skip).ok()
}

/// The selected faults that don't fit a run with moves, or one without.
fn unfit_faults(options: &ChaosOptions) -> Vec<(Fault, Unavailable)> {
    let reason = |fault: Fault| match (fault, options.moves) {
        (Fault::DiskFull, true) => Some("with --moves, the node with the small disk may leave"),
        (Fault::RollingRestart, true) => Some("with --moves, the replicas are never all in sync"),
        (_, false) if Fault::OF_MOVES.contains(&fault) => Some("it needs --moves"),
        _ => None,
    };
    options.faults.iter().filter_map(|fault| Some((*fault, Unavailable(reason(*fault)?.into())))).collect()
}

/// A running cluster into which faults can be injected.
pub struct ChaosCluster {
    /// First, so that it is unmounted before the cluster's directory is removed.
    small_disk: Option<(u32, SmallDisk)>,
    preload: Option<Preload>,
    network: Network,
    cluster: Cluster,
    /// Faults that can't be injected on this machine, and the reasons.
    skipped: Vec<(Fault, Unavailable)>,
}

impl ChaosCluster {
    /// Starts a cluster with everything that the selected faults need.
    pub fn start(options: &ChaosOptions) -> Result<Self, ChaosError> {
        let mut cluster = Cluster::prepare(cluster_options(options))?;
        cluster.add_spares(options.spares())?;
        let all = [cluster.ids(), cluster.spare_ids()].concat();
        let network = connect(&mut cluster, &all)?;
        let mut skipped = unfit_faults(options);
        let wanted = |fault: Fault| (options.faults.contains(&fault) && !options.moves).then_some(fault);
        let small_disk = wanted(Fault::DiskFull).and_then(|fault| {
            let id = options.nodes;
            match SmallDisk::mount(cluster.node_directory(id), small_disk_bytes(options)) {
                Ok(disk) => Some((id, disk)),
                Err(reason) => {
                    skipped.push((fault, reason));
                    None
                }
            }
        });
        let preload = prepare_preload(options, cluster.directory(), &mut skipped);
        if let Some((id, disk)) = &small_disk {
            cluster.set_data_directory(*id, disk.directory());
        }
        if let Some(preload) = &preload {
            for &id in &all {
                for (name, value) in preload.environment(cluster.node_directory(id)) {
                    cluster.set_environment(id, name, value);
                }
            }
        }
        cluster.start_all()?;
        if options.moves {
            // A node uses the proxies only for the nodes in its list, and the founders can't list others.
            cluster.set_peers(all);
            cluster.only_join();
            cluster.ids().into_iter().try_for_each(|id| cluster.stop(id))?;
            cluster.start_all()?;
        }
        Ok(Self { small_disk, preload, network, cluster, skipped })
    }

    /// Faults that can't be injected on this machine, and the reasons.
    pub fn skipped(&self) -> &[(Fault, Unavailable)] {
        &self.skipped
    }

    /// The nodes.
    pub fn nodes(&self) -> &Cluster {
        &self.cluster
    }

    /// The nodes, to let some join or leave.
    pub fn nodes_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    /// Keeps logs and data when this is dropped.
    pub fn keep(&mut self) {
        self.cluster.keep_files();
        if let Some((_, disk)) = &mut self.small_disk {
            disk.keep_image();
        }
    }

    /// Fails if a node has ended unexpectedly.
    pub fn check_alive(&mut self) -> Result<(), ChaosError> {
        Ok(self.cluster.check_alive()?)
    }

    /// Selects the nodes for a fault, given the current leaders.
    pub fn victims(&self, planned: &PlannedFault, views: &[ClusterView]) -> Vec<u32> {
        let is_for_all = planned.fault.victims() == Victims::All;
        let candidates = if is_for_all { self.cluster.ids() } else { self.cluster.staying_ids() };
        let mut order: Vec<u32> =
            planned.order.iter().copied().filter(|id| candidates.contains(id)).collect();
        let leads = |id: &u32| {
            let partitions = views.iter().flat_map(|view| &view.partitions);
            partitions.filter(|one| u32::try_from(one.leader) == Ok(*id)).count()
        };
        match planned.fault.victims() {
            Victims::Leaders => order.sort_by_key(|id| std::cmp::Reverse(leads(id))),
            Victims::Followers => order.sort_by_key(leads),
            Victims::SmallDisk => order = self.small_disk.iter().map(|(id, _)| *id).collect(),
            Victims::Any | Victims::Moving(_) | Victims::All => {}
        }
        order.truncate(planned.victims as usize);
        order
    }

    /// Starts a fault.
    pub fn begin(&mut self, planned: &PlannedFault, victims: &[u32]) -> Result<(), ChaosError> {
        match planned.fault {
            Fault::LeaderKilled
            | Fault::FollowerKilled
            | Fault::AllKilled
            | Fault::SourceKilled
            | Fault::TargetKilled
            | Fault::MetadataLeaderKilled => {
                self.cluster.kill_all(victims)?;
            }
            Fault::NodePaused => victims.iter().try_for_each(|id| self.cluster.pause(*id))?,
            Fault::NodeCutOff => self.set_all_links(victims, LinkConditions::CUT),
            Fault::SlowLinks => self.set_all_links(victims, planned.slowness),
            Fault::OneWayCut => self.cut_one_way(victims, planned.outward),
            Fault::DiskFull => {
                if let Some((_, disk)) = &self.small_disk {
                    disk.fill()?;
                }
            }
            Fault::SyncFails => {
                self.for_each_machine(victims, Preload::fail_syncs)?;
            }
            Fault::MachineRestarted | Fault::AllMachinesRestarted => {
                self.cluster.kill_all(victims)?;
                self.for_each_machine(victims, Preload::reboot_machine)?;
            }
            Fault::DiskWiped => victims.iter().try_for_each(|id| self.cluster.lose_disk(*id))?,
            Fault::FlappingLinks | Fault::RollingRestart => {}
        }
        Ok(())
    }

    /// Waits for the duration of a fault, and performs those that consist of several steps.
    pub fn sustain(
        &mut self,
        planned: &PlannedFault,
        victims: &[u32],
        loads: &TwoLoads,
    ) -> Result<(), ChaosError> {
        let until = Instant::now() + planned.duration;
        match planned.fault {
            Fault::FlappingLinks => {
                for (at, flap) in planned.flaps.iter().enumerate() {
                    self.set_all_links(
                        victims,
                        if at % 2 == 0 { LinkConditions::CUT } else { LinkConditions::default() },
                    );
                    self.wait(Instant::now() + *flap)?;
                }
            }
            Fault::SyncFails => {
                victims.iter().try_for_each(|id| self.await_fatal_message(*id))?;
                self.wait(until)?;
            }
            Fault::RollingRestart => {
                for id in victims {
                    self.cluster.stop(*id)?;
                    self.cluster.start_node(*id)?;
                    self.cluster.await_node(*id, self.cluster.ids().len())?;
                    loads.await_in_sync()?;
                }
            }
            Fault::DiskFull => {
                victims.iter().for_each(|id| self.await_full(*id));
                self.wait(Instant::now() + planned.duration)?;
            }
            // All nodes are down already, so waiting would test nothing more.
            Fault::AllKilled | Fault::AllMachinesRestarted => {}
            _ => self.wait(until)?,
        }
        Ok(())
    }

    /// The node with a file system of its own.
    pub(super) const fn small_disk(&self) -> Option<&(u32, SmallDisk)> {
        self.small_disk.as_ref()
    }

    /// Ends all faults and starts the nodes that do not run, in this order.
    pub fn heal(&mut self, order: &[u32]) -> Result<(), ChaosError> {
        self.network.heal();
        if let Some((_, disk)) = &self.small_disk {
            ignore_missing(disk.empty())?;
        }
        let members = self.cluster.ids();
        for id in order.iter().filter(|id| members.contains(id)) {
            if let Some(preload) = &self.preload {
                ignore_missing(preload.restore_syncs(self.cluster.node_directory(*id)))?;
            }
            self.cluster.resume(*id)?;
            self.cluster.start_node(*id)?;
        }
        Ok(())
    }

    /// Waits until all nodes are ready, all replicas are in sync, and every group has the members that it
    /// should have.
    pub fn await_recovered(&mut self, loads: &TwoLoads) -> Result<[ClusterView; 2], ChaosError> {
        self.cluster.await_ready()?;
        let views = loads.await_in_sync()?;
        self.cluster.await_members()?;
        Ok(views)
    }

    /// Waits, and fails as soon as a node ends unexpectedly.
    pub fn wait(&mut self, until: Instant) -> Result<(), ChaosError> {
        loop {
            self.cluster.check_alive()?;
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            std::thread::sleep(left.min(POLL_INTERVAL));
        }
    }

    /// Kills all nodes and compares the logs that they have stored.
    pub fn compare_replicas(&mut self, binary: &Path) -> Result<Comparison, ChaosError> {
        let ids = self.cluster.ids();
        self.cluster.kill_all(&ids)?;
        let dump = |id: u32| {
            NodeLog::dump(binary, self.cluster.data_directory(id), self.cluster.directory())
                .map(|log| (id, log))
        };
        let logs = ids.into_iter().map(dump).collect::<Result<Vec<_>, _>>()?;
        Ok(replicas::compare(&logs))
    }

    fn set_all_links(&self, victims: &[u32], conditions: LinkConditions) {
        for id in victims {
            self.network.set_all(*id, conditions);
        }
    }

    fn for_each_machine(
        &self,
        victims: &[u32],
        fault: impl Fn(&Preload, &Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(preload) = &self.preload else { return Ok(()) };
        victims.iter().try_for_each(|id| fault(preload, self.cluster.node_directory(*id)))
    }

    fn cut_one_way(&self, victims: &[u32], outward: bool) {
        for id in victims {
            for other in self.cluster.ids() {
                let (from, to) = if outward { (*id, other) } else { (other, *id) };
                self.network.set(from, to, LinkConditions::CUT);
            }
        }
    }

    /// Waits until a node reports its full disk. It first uses up its prepared segments.
    fn await_full(&self, id: u32) {
        // A timeout is not an error: the load may be too small, or the release too old.
        let _ = wait::until("a full disk", PREPARED_SEGMENTS_TIMEOUT, || {
            let samples =
                Samples::fetch(&self.cluster.http_address(id)).map_err(|error| error.to_string())?;
            samples.value(DISK_FULL).filter(|is_full| *is_full > 0.0).ok_or_else(|| "not yet".to_owned())
        });
    }

    /// Waits for a node whose syncs fail to end, and checks that it has logged the reason.
    fn await_fatal_message(&mut self, id: u32) -> Result<(), ChaosError> {
        self.cluster.await_end(id)?;
        let said =
            self.cluster.log(id).lines().rev().take(LAST_LINES).any(|line| line.contains(FATAL_MESSAGE));
        if said { Ok(()) } else { Err(ChaosError::SilentEnd { node: id }) }
    }
}

/// Ignores a missing file: the fault may not have been active.
fn ignore_missing(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn cluster_options(options: &ChaosOptions) -> ClusterOptions {
    // Small segments, so that many are sealed and deleted during a run, and a small reserve, so that a small
    // disk is enough.
    let settings = [
        ("default.replication.factor", options.nodes.to_string()),
        ("helix.wal.segment.bytes", (16 << 20).to_string()),
        ("helix.disk.reserve.bytes", (64 << 20).to_string()),
        ("log.cleaner.backoff.ms", "500".to_owned()),
    ];
    ClusterOptions {
        binary: options.binary.clone(),
        directory: options.directory.clone(),
        nodes: options.nodes,
        write_durability: Some(options.write_durability.clone()),
        settings: settings
            .into_iter()
            .chain(super::groups::broker_settings())
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
    }
}

fn small_disk_bytes(options: &ChaosOptions) -> u64 {
    let per_second = u64::from(options.messages_per_second) * (options.message_size as u64 + OVERHEAD_BYTES);
    per_second * options.duration.as_secs() * 2 + SPARE_BYTES
}

/// Starts the network and routes all connections between the nodes through it.
fn connect(cluster: &mut Cluster, ids: &[u32]) -> Result<Network, ChaosError> {
    let address = |id: u32| -> Result<(u32, SocketAddr), ChaosError> {
        let address = cluster.peer_address(id).parse().map_err(io::Error::other)?;
        Ok((id, address))
    };
    let nodes = ids.iter().map(|id| address(*id)).collect::<Result<Vec<_>, _>>()?;
    let network = Network::start(&nodes, &free_ports(ids.len() * (ids.len() - 1))?)?;
    for from in ids {
        for to in ids {
            if let Some(address) = network.address(*from, *to) {
                cluster.set_route(*from, *to, address.to_string());
            }
        }
    }
    Ok(network)
}

/// Whether the error says that a node ended unexpectedly.
pub fn is_node_death(error: &ChaosError) -> bool {
    matches!(error, ChaosError::Cluster(ClusterError::Died { .. }))
}
