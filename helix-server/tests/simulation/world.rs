//! A simulation from the founding of the cluster to the final checks: machines, network, clients and faults.

use std::sync::Arc;
use std::time::Duration;

use helix_raft::ReplicaId;
use helix_server::cli::{self, Command};
use helix_server::config::ServerConfig;
use helix_server::controller::commands::METADATA_GROUP;
use helix_server::levels::{Level, SupportedLevels};
use rand::RngCore;
use tokio::time::Instant;

use crate::clients::call::Nodes;
use crate::clients::ledger::Ledger;
use crate::clients::{access, admin, keyed, outputs};
use crate::crowd::Clients;
use crate::faults::Faults;
use crate::machine::Machine;
use crate::network::{Network, Place};
use crate::plan::{GROUPS_PARTITIONS, Plan, SMALL_PARTITIONS, SMALL_TOPICS, TOPIC};
use crate::witness::{Seen, Witness};

/// The cluster must recover within this time after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// Time between two attempts of the operator after the last fault.
const FORCE_INTERVAL: Duration = Duration::from_secs(5);

/// The simulated machines, network and clients' view of the nodes.
pub(crate) struct World {
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: Network,
    pub(crate) witness: Arc<Witness>,
    pub(crate) nodes: Nodes,
}

/// The result of a schedule.
#[derive(Debug, Clone)]
pub(crate) struct Outcome {
    pub(crate) verdict: Option<String>,
    pub(crate) steps: u64,
    pub(crate) acknowledged: u64,
    pub(crate) simulated: Duration,
    pub(crate) seen: Seen,
    /// A hash of all events: equal if a seed runs twice.
    pub(crate) fingerprint: u64,
}

impl World {
    pub(crate) fn new(plan: &mut Plan) -> Self {
        let mut seed = || plan.random.next_u64();
        let network = Network::new(seed(), plan.nodes);
        network.set_conditions(plan.conditions);
        let witness = Witness::new(Plan::promises(plan));
        let configs: Vec<ServerConfig> = (0..plan.nodes).map(|place| config(place, plan)).collect();
        let (sizes, has_streams) = (plan.sizes, plan.extras.streams);
        let mut seed = || plan.random.next_u64();
        let machines: Vec<Machine> = configs
            .into_iter()
            .map(|config| Machine::new(seed(), network.clone(), config, sizes, Arc::clone(&witness)))
            .collect();
        let nodes = Nodes::new(
            seed(),
            machines.iter().map(Machine::endpoint).collect(),
            has_streams,
            Arc::clone(&witness),
        );
        Self { machines, network, witness, nodes }
    }

    pub(crate) fn steps(&self) -> u64 {
        let disks: u64 = self.machines.iter().map(Machine::steps).sum();
        self.network.delivered() + disks + self.witness.events() + self.nodes.calls()
    }

    /// Whether every node belongs to the cluster.
    pub(crate) fn is_founded(&self) -> bool {
        let founded =
            |machine: &Machine| machine.state().is_some_and(|state| state.founding.founded().is_some());
        self.machines.iter().all(founded)
    }

    /// Whether a node may have lost data that no leader has confirmed since.
    pub(crate) fn is_suspect(&self, place: Place) -> bool {
        let recovering =
            |machine: &Machine| machine.state().is_some_and(|state| !state.recovering.is_nothing());
        let machine = &self.machines[place];
        self.witness.has_crashed(place) || machine.distrusts_disk() || recovering(machine)
    }

    /// Checks that the voters of every group with at least this many replicas are the disks in the machines.
    pub(crate) fn has_members(&self, least_replicas: usize) -> Result<(), String> {
        let services = self.nodes.services().into_iter().next().ok_or("no node serves clients")?;
        let image = services.broker.image();
        let disks: Vec<ReplicaId> = image.brokers().map(|broker| broker.replica).collect();
        let mounted = self.machines.iter().filter_map(|machine| Some(machine.state()?.replica));
        if !mounted.eq(disks.iter().copied()) {
            return Err("a disk has not registered".to_owned());
        }
        let founding = self.machines[0].state().and_then(|state| state.founding.founded().cloned());
        let founders = founding.iter().flat_map(|founded| &founded.members).map(|member| member.replica);
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        let groups = partitions.map(|one| (one.group, one.founders.clone(), one.target_replicas()));
        for (group, founders, assigned) in groups.chain([(METADATA_GROUP, founders.collect(), disks)]) {
            if assigned.len() >= least_replicas && !self.witness.has_voters(group, &founders, &assigned) {
                return Err(format!("group {group} has not got its assigned replicas"));
            }
        }
        Ok(())
    }

    /// The topics whose partitions have up to this many replicas.
    pub(crate) fn topics_with_up_to(&self, replicas: usize) -> Vec<String> {
        let Some(services) = self.nodes.services().into_iter().next() else { return Vec::new() };
        let image = services.broker.image();
        let few = image.topics().filter(|topic| topic.partitions[0].replicas.len() <= replicas);
        few.map(|topic| topic.name.clone()).collect()
    }
}

impl World {
    /// The highest feature level in force that a node knows of.
    pub(crate) fn level(&self) -> Level {
        let levels = self.nodes.services().into_iter().map(|node| node.broker.image().levels().helix());
        levels.max().unwrap_or(Level::FIRST)
    }

    /// Whether every node knows that the cluster has been raised to the newest feature level.
    fn is_raised(&self) -> Result<(), String> {
        let nodes = self.nodes.services();
        let raised = nodes.iter().filter(|node| node.broker.image().levels().helix() >= Level::NEWEST);
        match raised.count() {
            count if count == self.machines.len() => Ok(()),
            count => Err(format!("the feature level is raised on {count} nodes")),
        }
    }

    /// Whether no node keeps a piece that belongs to no head: nothing would ever delete it.
    fn names_all_pieces(&self) -> Result<(), String> {
        match self.nodes.services().iter().map(|node| node.broker.loose_pieces()).sum::<usize>() {
            0 => Ok(()),
            count => Err(format!("{count} pieces belong to no head")),
        }
    }

    fn note_deleted_groups(&self) {
        let Some(services) = self.nodes.services().into_iter().next() else { return };
        let image = services.broker.image();
        let exists = |group| {
            image.topics().any(|topic| topic.partitions.iter().any(|partition| partition.group == group))
        };
        self.witness
            .note_deleted(|group| group != METADATA_GROUP && image.was_allocated(group) && !exists(group));
    }
}

/// A node's configuration, except for the sizes that the seed chooses.
fn config(place: Place, plan: &Plan) -> ServerConfig {
    let peers: Vec<String> =
        (0..plan.nodes).map(|other| format!("{}@{}", other + 1, Network::address(other))).collect();
    let (id, peers) = ((place + 1).to_string(), peers.join(","));
    let listen = format!("node{place}:9092");
    let retention = plan.retention_bytes.map_or(-1, u64::cast_signed);
    let retention = format!("log.retention.bytes={retention}");
    let returns = format!("auto.leader.rebalance.enable={}", plan.leader_return_delay_ms.is_some());
    let return_delay =
        format!("helix.leader.return.delay.ms={}", plan.leader_return_delay_ms.unwrap_or_default());
    let groups_partitions = format!("offsets.topic.num.partitions={GROUPS_PARTITIONS}");
    let groups_replicas = plan.few_replicas.map_or(3, |few| few.of_groups);
    let groups_replicas = format!("offsets.topic.replication.factor={groups_replicas}");
    let mut words = vec![
        "helix-server",
        "--node-id",
        &id,
        "--peers",
        &peers,
        "--listen",
        &listen,
        "--write-durability",
        if plan.synced { "fsync" } else { "replication-only" },
    ];
    for setting in [
        "helix.shards=2",
        "helix.disk.reserve.bytes=1048576",
        "helix.commit.timeout.ms=8000",
        "default.replication.factor=3",
        "helix.batch.max.bytes=65536",
        // Some messages are longer than this.
        "helix.peer.bulk.bytes=15000",
        "message.max.bytes=100000",
        "helix.wal.reclaim.interval.ms=1500",
        "log.retention.check.interval.ms=700",
        "group.initial.rebalance.delay.ms=300",
        "group.min.session.timeout.ms=1000",
        "group.consumer.session.timeout.ms=3000",
        "group.consumer.assignment.interval.ms=200",
        "helix.coordinator.log.bytes=3000",
        &groups_partitions,
        &groups_replicas,
        &retention,
        &returns,
        &return_delay,
    ] {
        words.extend(["--set", setting]);
    }
    if plan.extras.acls {
        words.extend([
            "--set",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ]);
        words.extend(["--set", "allow.everyone.if.no.acl.found=true"]);
    }
    let (raise_after_ms, newest) = plan.releases.clone().unwrap_or_default();
    let raise_after = format!("helix.levels.raise.after.ms={raise_after_ms}");
    words.extend(["--set", &raise_after]);
    let tombstones = format!("log.cleaner.delete.retention.ms={}", plan.compaction.delete_retention_ms);
    words.extend(["--set", &tombstones]);
    match cli::parse(words.into_iter().map(Into::into)) {
        Ok(Command::Run(mut config)) => {
            config.levels = newest.get(place).copied().map_or_else(Default::default, SupportedLevels::up_to);
            config.broker.transaction_state_log_num_partitions = GROUPS_PARTITIONS;
            plan.compaction.configure(&mut config);
            *config
        }
        other => panic!("invalid configuration of a simulated node: {other:?}"),
    }
}

/// Runs one schedule.
pub(crate) async fn run(mut plan: Plan) -> Outcome {
    let started = Instant::now();
    let mut world = World::new(&mut plan);
    let ledger = Ledger::new(Arc::clone(&world.witness));
    for machine in &mut world.machines {
        machine.start();
    }
    let mut faults = Faults::new(&plan);
    let verdict = run_phases(&mut world, &mut faults, &plan, &ledger).await;
    if let Err(text) = verdict {
        world.witness.report_violation(text);
    }
    Outcome {
        verdict: world.witness.verdict(),
        steps: world.steps(),
        acknowledged: ledger.count(),
        simulated: started.elapsed(),
        seen: world.witness.seen(),
        fingerprint: world.witness.fingerprint(),
    }
}

async fn run_phases(
    world: &mut World,
    faults: &mut Faults,
    plan: &Plan,
    ledger: &Arc<Ledger>,
) -> Result<(), String> {
    found(world, plan, ledger).await?;
    let mut clients = Clients::start(&world.nodes, plan, ledger);
    while world.steps() < plan.steps && world.witness.verdict().is_none() {
        faults.next(world).await;
    }
    faults.heal(world).await;
    clients.finish(&world.nodes, ledger);
    settle(world, faults, ledger, &mut clients).await?;
    ledger.judge();
    Ok(())
}

/// Waits until the cluster is founded and has its topic. Until then, the quality of the links is the only
/// disturbance.
async fn found(world: &World, plan: &Plan, ledger: &Ledger) -> Result<(), String> {
    let founding = async {
        admin::create(&world.nodes, ledger, TOPIC, plan.partitions, 3).await;
        for (topic, replicas) in plan.few_replicas.iter().flat_map(|_| SMALL_TOPICS) {
            admin::create(&world.nodes, ledger, topic, SMALL_PARTITIONS, replicas).await;
        }
        keyed::create(&world.nodes, ledger, plan.compaction).await;
        if !plan.transactors.is_empty() {
            outputs::create(&world.nodes, ledger).await;
        }
        if plan.extras.acls {
            admin::create(&world.nodes, ledger, access::CLOSED, 1, 3).await;
            access::create_acls(&world.nodes, TOPIC, plan.nodes).await;
        }
    };
    tokio::time::timeout(RECOVERY_TIMEOUT, founding)
        .await
        .map_err(|_| "the cluster is not founded in time".to_owned())
}

/// Waits until all sent messages are acknowledged and read, all replicas agree, and lost disks are replaced.
async fn settle(
    world: &mut World,
    faults: &mut Faults,
    ledger: &Arc<Ledger>,
    clients: &mut Clients,
) -> Result<(), String> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    let mut force_at = Instant::now() + FORCE_INTERVAL;
    loop {
        if Instant::now() >= force_at {
            faults.force(world);
            force_at += FORCE_INTERVAL;
        }
        faults.reap(world).await;
        for machine in &mut world.machines {
            machine.start();
        }
        if world.witness.verdict().is_some() {
            return Ok(());
        }
        world.note_deleted_groups();
        let waits_for = clients
            .unfinished(ledger)
            .and_then(|()| world.witness.agreement())
            .and_then(|()| world.has_members(1))
            .and_then(|()| world.is_raised())
            .and_then(|()| world.names_all_pieces());
        match waits_for {
            Ok(()) => return Ok(()),
            Err(reason) if Instant::now() >= deadline => {
                return Err(format!("{RECOVERY_TIMEOUT:?} after all faults were healed: {reason}"));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
