//! One machine of a simulation and the node on it: disks, clock, entropy, the endpoint for clients, and the
//! start and end of the process.

pub(crate) mod dirs;

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use helix_api::handlers::Services;
use helix_platform::config::{DiskReplacement, Given, HostPort, Peer, ServerConfig};
use helix_platform::durable::file_system::FileSystem;
use helix_platform::durable::layout::{DataDir, OpenDataDirError, STATE_FILE};
use helix_platform::durable::state::{BootId, MountedFileSystem, NodeState};
use helix_platform::env::{Env, PeerListener, PeerStream, Platform, Stepper};
use helix_platform::levels::{Level, SupportedLevels};
use helix_platform::ops::http::{ClusterHandler, HttpState, RecoveryHandler};
use helix_platform::ops::metrics::Metrics;
use helix_platform::ops::readiness::ReadinessCheck;
use helix_platform::ops::reports::force_election::{RecoverRequest, Selection};
use helix_platform::security::listener::Security;
use helix_platform::watch;
use helix_raft::{GroupId, ReplicaId};
use helix_replication::peers::handshake::hello::Protocol;
use helix_server::cli;
use helix_server::node::start::listeners::{ListenError, Listeners};
use helix_server::node::{self, NodeError};
use helix_wal::disk::{Crash, Disk, FaultyDisk};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument;

use super::clients::call::{Endpoint, Port};
use super::network::{Network, Place};
use super::process::{Delays, Process};
use super::sizes::Sizes;
use super::witness::{self, Witness, WitnessOf};
use crate::job_faults::JobFaults;
use crate::operator::AdminSocket;
use crate::process::Sickness;
use crate::store::Store;

/// This many bytes at the end of the newest segment may not be synced, or not be known to be: they were
/// written during one sync, which is slow at times. No frame among them proves that the sync is done.
const UNCERTAIN_BYTES: usize = 512 << 10;
const FRAME_HEADER_BYTES: u64 = 96;
const MEMORY_BYTES: u64 = 1 << 30;
/// A time in 2027.
const EPOCH_MS: i64 = 1_800_000_000_000;

/// A node whose clock is an hour behind refuses the clients' timestamps, as Kafka does.
const MAX_CLOCK_LAG_MS: i64 = 3_000_000;

/// The parts of the machine that outlive the process. The node sees them through [`Env`].
struct Hardware {
    store: Mutex<Option<Store>>,
    place: Place,
    network: Network,
    random: Mutex<SmallRng>,
    begun: Instant,
    /// The error of the clock, in ms.
    clock_off_ms: AtomicI64,
    clock_off_years: AtomicI64,
    boot: Mutex<BootId>,
    /// Number of times that the file system was mounted.
    mounts: AtomicU64,
    volume: Mutex<Volume>,
    /// The endpoint for clients.
    broker: Endpoint,
    /// What `helix-server recover` reaches while the process runs.
    recovery: Mutex<Option<Arc<RecoveryHandler>>>,
    cluster: Mutex<Option<Arc<ClusterHandler>>>,
    /// What `/health/ready` shows while the process runs.
    readiness: Mutex<Option<Weak<ReadinessCheck>>>,
    /// What `/metrics` shows while the process runs.
    metrics: Mutex<Weak<Metrics>>,
    delays: Arc<Delays>,
}

/// One disk: the data directory, and the log in it.
#[derive(Clone)]
struct Volume {
    root: FaultyDisk,
    wal: FaultyDisk,
    /// The secondary directories, which are lost and return with it.
    dirs: Vec<dirs::Dir>,
}

impl Volume {
    fn blank(random: &mut SmallRng) -> Self {
        let root = FaultyDisk::new(random.random());
        Self { wal: root.beside(random.random()), root, dirs: Vec::new() }
    }

    fn crash(&mut self, crash: Crash) {
        self.dirs.iter_mut().for_each(|dir| dir.crash(crash));
        self.root.crash(crash);
        self.wal.crash(crash);
    }
}

impl Hardware {
    /// The directory and the log at a path, and how often they alone were mounted.
    fn at(&self, path: &Path) -> (FaultyDisk, FaultyDisk, u64) {
        let Some(index) = dirs::index_of(path) else { return (self.root(), self.wal(), 0) };
        let all = &mut self.volume.lock().dirs;
        all.resize_with(all.len().max(index + 1), || dirs::Dir::new(Volume::blank(&mut self.random.lock())));
        (all[index].mounted.root.clone(), all[index].mounted.wal.clone(), all[index].mounts)
    }

    fn root(&self) -> FaultyDisk {
        self.volume.lock().root.clone()
    }

    fn wal(&self) -> FaultyDisk {
        self.volume.lock().wal.clone()
    }
}

impl Platform for Hardware {
    fn store(&self) -> Option<Arc<dyn object_store::ObjectStore>> {
        Some(Arc::new(self.store.lock().clone().expect("each machine gets a store")))
    }

    fn unix_ms(&self) -> i64 {
        if let Some(faults) = self.delays.job_faults.get() {
            faults.before_clock_reading();
        }
        let passed = self.begun.elapsed().as_millis() as i64;
        let years = self.clock_off_years.load(Ordering::Relaxed);
        EPOCH_MS + passed + years * 365 * 86_400_000 + self.clock_off_ms.load(Ordering::Relaxed)
    }

    fn random_u64(&self) -> u64 {
        self.random.lock().next_u64()
    }

    fn boot(&self) -> Option<BootId> {
        Some(*self.boot.lock())
    }

    fn memory_bytes(&self) -> u64 {
        MEMORY_BYTES
    }

    fn open_log_dir(&self, path: &Path, _count: usize) -> Result<DataDir, OpenDataDirError> {
        let failed = |source| OpenDataDirError::Io { action: "lock", path: path.to_owned(), source };
        let (root, wal, mounts) = self.at(path);
        let lock = root.lock("lock").map_err(failed)?;
        let instance = self.mounts.load(Ordering::Relaxed) + mounts;
        let file_system = FileSystem {
            page_cache_outlives_process: true,
            mounted: Some(MountedFileSystem { instance, errors: 0 }),
        };
        DataDir::on_disks(path, Arc::new(root), Arc::new(wal), file_system, lock)
    }

    fn look_at_dir(&self, path: &Path) -> io::Result<Option<Arc<dyn Disk>>> {
        Ok(Some(Arc::new(self.at(path).0)))
    }

    fn listen_for_peers(&self, _address: &HostPort) -> io::Result<Box<dyn PeerListener>> {
        self.network.listen(self.place)
    }

    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<PeerStream>> {
        Box::pin(self.network.dial(self.place, address))
    }
}

struct SimListeners {
    process: Arc<Process>,
    witness: Arc<Witness>,
    hardware: Arc<Hardware>,
}

impl Listeners for SimListeners {
    fn kafka_port(&self, _listener: usize) -> io::Result<u16> {
        Ok(9092)
    }

    fn set_cluster_handler(&mut self, handler: Arc<ClusterHandler>) {
        *self.hardware.cluster.lock() = Some(handler);
    }

    fn serve_http(
        &mut self,
        state: HttpState,
        _security: &Security,
        mut stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        *self.hardware.recovery.lock() = Some(Arc::clone(&state.recovery));
        *self.hardware.readiness.lock() = Some(Arc::downgrade(&state.readiness));
        *self.hardware.metrics.lock() = Arc::downgrade(&state.metrics);
        Box::pin(async move {
            let _stopped_or_dropped = stop.wait_for(|stop| *stop).await;
            drop(state);
        })
    }

    fn serve_kafka(
        &mut self,
        services: Arc<Services>,
        security: &Security,
        mut stop: watch::Receiver<bool>,
    ) -> Result<BoxFuture<'static, ()>, ListenError> {
        let endpoint = self.hardware.broker.clone();
        let image = services.broker.image();
        let next = (0..).map(GroupId).find(|group| !image.was_allocated(*group)).expect("ids remain");
        let me = services.broker.node();
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        let elsewhere = partitions.filter(|one| image.holders(one).all(|place| place.node != me));
        self.witness.serves(self.hardware.place, next, elsewhere.map(|one| one.group));
        let (security, process) = (Arc::clone(&security.listeners()[0]), Arc::clone(&self.process));
        let port = Port { services, security, process, stop: stop.clone() };
        Ok(Box::pin(async move {
            endpoint.send_replace(Some(Arc::new(port)));
            let _stopped_or_dropped = stop.wait_for(|stop| *stop).await;
            endpoint.send_replace(None);
        }))
    }
}

/// A running process.
struct Running {
    process: Arc<Process>,
    stop: watch::Sender<bool>,
    main: JoinHandle<Result<(), NodeError>>,
    expects_end: bool,
}

/// How a process has ended by itself.
#[derive(Debug)]
pub(crate) enum Ended {
    /// After a request to stop.
    Cleanly,
    /// It has learned that its node has left the cluster.
    Removed,
    /// With an error.
    Failed(NodeError),
}

/// A machine and the node on it.
pub(crate) struct Machine {
    hardware: Arc<Hardware>,
    config: ServerConfig,
    witness: Arc<Witness>,
    running: Option<Running>,
    /// The disk that the machine had before, if that may come back.
    away: Option<Volume>,
    /// The secondary directory that the operator has given up last, with its id.
    given_up: Option<(u64, dirs::Dir)>,
    delays: Arc<Delays>,
    sizes: Sizes,
    starts: u64,
    seed: u64,
    bad_disk: bool,
    disk_bytes: u64,
    syncs_failed: bool,
    /// A secondary directory may be offline.
    pub(crate) has_bad_dir: bool,
    /// The last process was of an earlier release, whatever has been installed since.
    pub(crate) started_old_release: bool,
    /// It is no part of the cluster, and its disk is blank.
    pub(crate) is_spare: bool,
    /// Somebody has asked to drain its node.
    pub(crate) may_leave: bool,
}

impl Machine {
    pub(crate) fn new(
        seed: u64,
        network: Network,
        mut config: ServerConfig,
        sizes: Sizes,
        witness: Arc<Witness>,
    ) -> Self {
        sizes.configure(&mut config.broker);
        let place = place_of(&config);
        let mut random = SmallRng::seed_from_u64(seed);
        let boot = BootId(random.random());
        let volume = Mutex::new(Volume::blank(&mut random));
        let delays = Arc::<Delays>::default();
        let hardware = Hardware {
            delays: Arc::clone(&delays),
            store: Mutex::default(),
            place,
            network,
            begun: Instant::now(),
            clock_off_ms: AtomicI64::new(0),
            clock_off_years: AtomicI64::new(0),
            boot: Mutex::new(boot),
            mounts: AtomicU64::new(1),
            volume,
            recovery: Mutex::default(),
            cluster: Mutex::default(),
            readiness: Mutex::default(),
            metrics: Mutex::default(),
            broker: Endpoint::new(None),
            random: Mutex::new(random),
        };
        Self {
            hardware: Arc::new(hardware),
            config,
            witness,
            running: None,
            away: None,
            given_up: None,
            delays,
            sizes,
            starts: 0,
            seed,
            bad_disk: false,
            disk_bytes: u64::MAX,
            syncs_failed: false,
            has_bad_dir: false,
            started_old_release: false,
            is_spare: false,
            may_leave: false,
        }
    }

    pub(crate) fn place(&self) -> Place {
        self.hardware.place
    }

    /// For its next process.
    pub(crate) fn set_store(&self, store: &Store) {
        *self.hardware.store.lock() = Some(store.of_machine(self.place()));
    }

    pub(crate) fn runs(&self) -> bool {
        self.running.is_some()
    }

    /// Number of disk operations so far.
    pub(crate) fn steps(&self) -> u64 {
        self.delays.steps.load(Ordering::Relaxed)
            + self.hardware.wal().operations()
            + self.hardware.root().operations()
    }

    /// The endpoint for clients.
    pub(crate) fn endpoint(&self) -> Endpoint {
        self.hardware.broker.clone()
    }

    /// The node's state file, if it is readable.
    pub(crate) fn state(&self) -> Option<NodeState> {
        NodeState::decode(&self.hardware.root().contents(STATE_FILE)?).ok()
    }

    /// The identity of its disk, once it has one.
    pub(crate) fn disk(&self) -> Option<ReplicaId> {
        Some(self.state()?.replica)
    }

    /// The log, and the data directory.
    pub(crate) fn disks(&self) -> [FaultyDisk; 2] {
        [self.hardware.wal(), self.hardware.root()]
    }

    /// Whether a bad disk may be the reason if the running process gives up.
    pub(crate) fn has_bad_disk(&self) -> bool {
        self.bad_disk
    }

    fn note_bad_disk(&mut self) {
        self.bad_disk = true;
        self.witness.let_fail(self.place());
    }

    pub(crate) fn set_disk_bytes(&mut self, bytes: u64) {
        if bytes < u64::MAX {
            self.note_bad_disk();
        }
        self.disk_bytes = bytes;
        self.hardware.wal().set_capacity_bytes(bytes);
    }

    /// The bytes of the log without the zeros at the ends of its files.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn hang_reads(&self) {
        self.delays.are_reads_hung.store(true, Ordering::Relaxed);
    }

    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn written_bytes(&self) -> usize {
        let wal = self.hardware.wal();
        let files = wal.list().expect("readable").into_iter().filter_map(|name| wal.contents(&name));
        files.filter_map(|bytes| bytes.iter().rposition(|byte| *byte != 0)).sum()
    }

    /// The text of each file with the records of a diverged replica.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn diverged_files(&self) -> Vec<String> {
        let root = self.hardware.root();
        let names = root.list().expect("readable").into_iter().filter(|name| name.starts_with("given-up-"));
        names
            .map(|name| String::from_utf8(root.contents(&name).expect("readable")).expect("readable"))
            .collect()
    }

    /// Leaves only this many bytes for the log.
    pub(crate) fn fill_disk(&mut self, left_bytes: u64) {
        self.note_bad_disk();
        let wal = self.hardware.wal();
        wal.set_capacity_bytes(wal.used_bytes() + left_bytes);
    }

    /// Makes the syncs of the log fail, and those of the other files too if `everywhere` is set.
    pub(crate) fn fail_syncs(&mut self, everywhere: bool) {
        self.note_bad_disk();
        self.syncs_failed = true;
        self.hardware.wal().fail_syncs(true);
        self.hardware.root().fail_syncs(everywhere);
    }

    /// Whether the next start may distrust the log because syncs have failed.
    pub(crate) fn distrusts_disk(&self) -> bool {
        self.has_bad_dir
            || self.syncs_failed
            || self.sickness() == Some(Sickness::UnreadableDisk)
            || self.state().is_some_and(|state| state.disk_failed)
    }

    /// Stops the disks during one of the next operations on the log, or on the other files, until the process
    /// is killed.
    pub(crate) fn tear_a_write(&mut self, of_the_log: bool, after: u64) {
        self.note_bad_disk();
        let disk = if of_the_log { self.hardware.wal() } else { self.hardware.root() };
        disk.stop_after(after);
    }

    /// Loses, tears or damages a file of the index. The footers have all of it, so no record may suffer.
    pub(crate) fn damage_index(&self, random: &mut SmallRng) -> Option<()> {
        let wal = self.hardware.wal();
        let suffix = if random.random() { ".pages" } else { "0000000000000000.tmp" };
        let name = wal.list().ok()?.into_iter().filter(|name| name.ends_with(suffix)).max()?;
        let position = random.random_range(0..=wal.contents(&name)?.len() as u64);
        match random.random_range(0..4) {
            0 => wal.remove(&name).ok(),
            1 => wal.open(&name).and_then(|file| file.set_len(position)).ok(),
            _ => wal.flip_bit(&name, position, 0).then_some(()),
        }
    }

    /// Flips bits in an old segment or, if everything is synced at once, in an old part of a newer one.
    /// Returns whether there was one.
    pub(crate) fn damage_log(&self, random: &mut SmallRng, synced: bool) -> bool {
        let (_, wal, _) =
            self.hardware.at(crate::fleet::dir_path(self.steps() as usize % self.dir_count()).as_ref());
        let Ok(mut names) = wal.list() else { return false };
        // A prepared segment begins with zeros.
        let begun =
            |name: &str| wal.contents(name).is_some_and(|bytes| bytes.first().is_some_and(|byte| *byte != 0));
        names.retain(|name| name.ends_with(".wal") && begun(name));
        names.sort();
        let old = names.len().saturating_sub(2);
        if !synced {
            names.truncate(old);
        }
        if names.is_empty() {
            return false;
        }
        let chosen = random.random_range(0..names.len());
        let name = &names[chosen];
        let Some(bytes) = wal.contents(name) else { return false };
        let length = if chosen < old {
            bytes.len()
        } else {
            // The end of the newest segments may not be synced, or not be known to be. Damage there looks
            // like a torn write.
            let written = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            written.saturating_sub(UNCERTAIN_BYTES)
        };
        if length == 0 {
            return false;
        }
        let length = length as u64;
        let from = random.random_range(0..length.max(1));
        for _ in 0..random.random_range(1..4) {
            wal.flip_bit(name, from + random.random_range(0..64), random.random());
        }
        self.witness.disk_damaged(self.place());
        true
    }

    /// Flips a bit wherever the log has these bytes.
    pub(crate) fn damage_bytes(&self, wanted: &[u8]) {
        self.damage_near(wanted, |_, at| at..at + 1);
    }

    /// Changes only the last place of each file that has these bytes.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn damage_last(&self, wanted: &[u8]) {
        self.damage_near(wanted, |file, at| {
            let is_last = file[at as usize + 1..].windows(wanted.len()).all(|found| found != wanted);
            at..at + u64::from(is_last)
        });
    }

    /// Changes so many bytes in the header of each frame that has these bytes.
    pub(crate) fn damage_header(&self, wanted: &[u8], bytes: u64) {
        self.damage_near(wanted, |file, at| {
            let is_header = |start: &u64| matches!(file[*start as usize + 12..], [1, _, 0, 0xF5, ..]);
            let start = (0..=at.saturating_sub(FRAME_HEADER_BYTES) / 8).map(|word| 8 * word).rfind(is_header);
            start.map_or(0..0, |start| start + 16..start + 16 + bytes)
        });
    }

    fn damage_near(&self, wanted: &[u8], positions: impl Fn(&[u8], u64) -> std::ops::Range<u64>) {
        for number in 0..self.dir_count() {
            let (_, wal, _) = self.hardware.at(crate::fleet::dir_path(number).as_ref());
            for name in wal.list().expect("the disk works") {
                let bytes = wal.contents(&name).unwrap_or_default();
                for (at, _) in (0..).zip(bytes.windows(wanted.len())).filter(|(_, found)| *found == wanted) {
                    positions(&bytes, at).for_each(|position| _ = wal.flip_bit(&name, position, 0));
                }
            }
        }
        self.witness.disk_damaged(self.place());
    }

    /// Whether any file of the log has these bytes.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn has_bytes(&self, wanted: &[u8]) -> bool {
        let wal = self.hardware.wal();
        let mut files =
            wal.list().expect("the disk works").into_iter().filter_map(|name| wal.contents(&name));
        files.any(|bytes| bytes.windows(wanted.len()).any(|found| found == wanted))
    }

    /// From its next start on, the node looks only every five minutes for something to compact.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) const fn delay_cleaner(&mut self) {
        self.config.broker.cleaner_backoff_ms = 300_000;
    }

    /// From its next start on, the node has this line for `log.retention.ms`, or none.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn set_retention_ms(&mut self, ms: Option<i64>) {
        const NAME: &str = "log.retention.ms";
        self.config.broker.log_retention_ms = ms;
        self.config.provenance.lines.retain(|line| line.name != NAME);
        self.config.provenance.lines.extend(ms.map(|ms| Given::by_set(NAME, &ms.to_string())));
    }

    /// From its next start on, the node compacts the topics that have no policy of their own.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn compact_by_default(&mut self) {
        let arguments = ["helix-server", "--set", "log.cleanup.policy=compact"].map(std::ffi::OsString::from);
        let Ok(cli::Command::Run(parsed)) = cli::parse([], arguments.to_vec()) else { unreachable!() };
        self.config.broker.topic_defaults = parsed.broker.topic_defaults;
        self.config.provenance.lines.push(Given::by_set("log.cleanup.policy", "compact"));
    }

    /// Sets `--replace-disk` from its next start on.
    pub(crate) const fn set_replace_disk(&mut self, when: DiskReplacement) {
        self.config.replace_disk = when;
    }

    /// Repairs the disks, except a stopped one.
    pub(crate) fn repair_disks(&self) {
        self.hardware.volume.lock().dirs.iter().for_each(|dir| dir.mounted.wal.set_capacity_bytes(u64::MAX));
        for disk in self.disks() {
            disk.fail_syncs(false);
            disk.set_capacity_bytes(self.disk_bytes);
            disk.run_on();
        }
    }

    /// Whether its disks only work again after a restart.
    pub(crate) fn is_stuck(&self) -> bool {
        self.disks().iter().any(FaultyDisk::is_stopped)
    }

    pub(crate) fn sickness(&self) -> Option<Sickness> {
        *self.delays.sickness.lock()
    }

    /// Whether it serves clients, and a restart would succeed.
    pub(crate) fn is_well(&self) -> bool {
        self.endpoint().get().is_some() && !self.bad_disk && !self.distrusts_disk()
    }

    /// Whether the node runs, and reports `disk_unreadable`.
    pub(crate) fn knows_it_is_unreadable(&self) -> bool {
        let is_awake = self.running.as_ref().is_some_and(|it| !it.process.is_paused());
        is_awake && self.sickness() == Some(Sickness::UnreadableDisk) && self.warns_of("can't read its disk")
    }

    /// Whether its readiness has a warning with this text.
    pub(crate) fn warns_of(&self, text: &str) -> bool {
        let readiness = self.hardware.readiness.lock().as_ref().and_then(Weak::upgrade);
        readiness.is_some_and(|check| check().warnings.iter().any(|it| it.contains(text)))
    }

    /// Whether it is not ready for a reason with this text.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn waits_for(&self, text: &str) -> bool {
        let readiness = self.hardware.readiness.lock().as_ref().and_then(Weak::upgrade);
        readiness.is_some_and(|check| check().reasons.iter().any(|it| it.contains(text)))
    }

    /// It outlasts restarts.
    pub(crate) fn set_sickness(&mut self, sickness: Option<Sickness>) {
        let is = |one| sickness == Some(one);
        let before = std::mem::replace(&mut *self.delays.sickness.lock(), sickness);
        let years = 3 * (i64::from(is(Sickness::YearsAhead)) - i64::from(is(Sickness::YearsBehind)));
        self.hardware.clock_off_years.store(years, Ordering::Relaxed);
        self.hardware.network.throttle(self.place(), is(Sickness::SlowLink));
        self.away.iter().for_each(|volume| volume.wal.fail_reads(false));
        self.hardware.wal().fail_reads(is(Sickness::UnreadableDisk));
        if is(Sickness::FullDisk) {
            self.fill_disk(0);
        } else if before == Some(Sickness::FullDisk) {
            self.hardware.wal().set_capacity_bytes(self.disk_bytes);
        }
        self.bad_disk |= is(Sickness::HungDisk) || is(Sickness::HungSyncs) || is(Sickness::UnreadableDisk);
    }

    /// A copy of the data directory and its log, as a snapshot of the volume takes it.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn copy_disks(&self) -> [FaultyDisk; 2] {
        self.disks().map(|disk| disk.duplicate(0))
    }

    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn restore_disks(&mut self, [wal, root]: [FaultyDisk; 2]) {
        self.mount(Volume { root, wal, dirs: Vec::new() });
        self.kill_process();
    }

    pub(crate) fn set_slow_disk(&self, longest_ms: u64) {
        self.delays.slow_disk_ms.store(longest_ms, Ordering::Relaxed);
    }

    /// Makes every read of the log take this much longer.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn set_slow_reads(&self, ms: u64) {
        self.delays.slow_read_ms.store(ms, Ordering::Relaxed);
    }

    /// The metrics of the running process.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn metrics(&self) -> Arc<Metrics> {
        self.hardware.metrics.lock().upgrade().expect("the process runs")
    }

    /// Makes jobs of the node panic. Only the turns of jobs after the first call are seen.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn job_faults(&self) -> Arc<JobFaults> {
        Arc::clone(self.delays.job_faults.get_or_init(Arc::default))
    }

    pub(crate) fn pause(&self) {
        if let Some(running) = &self.running {
            self.witness.reach(witness::Path::Pause);
            running.process.pause();
        }
    }

    pub(crate) fn resume(&self) {
        self.running.iter().for_each(|running| running.process.resume());
    }

    pub(crate) fn turn_clock(&self, by_ms: i64) {
        self.witness.reach(witness::Path::ClockTurned);
        let off_ms = self.hardware.clock_off_ms.load(Ordering::Relaxed) + by_ms;
        self.hardware.clock_off_ms.store(off_ms.max(-MAX_CLOCK_LAG_MS), Ordering::Relaxed);
    }

    pub(crate) fn clock_off_ms(&self) -> i64 {
        self.hardware.clock_off_ms.load(Ordering::Relaxed)
    }

    /// Whether an earlier release is installed.
    pub(crate) fn is_old_release(&self) -> bool {
        self.config.levels.newest() < Level::NEWEST
    }

    /// From its next start on, the node knows no later messages.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) const fn limit_protocol(&mut self, highest: Protocol) {
        self.config.highest_protocol = Some(highest.0);
    }

    /// Installs the release with this newest feature level. The next start runs it.
    pub(crate) fn install(&mut self, newest: Level) {
        self.config.levels = SupportedLevels::up_to(newest);
    }

    /// From its next start on, the node may migrate data of an earlier level.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn allow_migration(&mut self) {
        self.config.broker.levels_migrate_to = Level::LOWEST_SERVED.0.into();
    }

    /// From its next start on, the node is configured as the manual says for a cluster that has grown.
    pub(crate) fn only_join(&mut self, peers: &[Peer]) {
        (self.config.peers, self.config.only_joins) = (peers.to_vec(), true);
    }

    /// The node is about to be drained. The cluster will refuse all its disks.
    pub(crate) fn prepare_to_leave(&mut self) {
        (self.may_leave, self.away) = (true, None);
    }

    /// Starts the process unless it is running.
    pub(crate) fn start(&mut self) {
        if self.running.is_some() || self.is_spare {
            return;
        }
        self.starts += 1;
        self.hardware.volume.lock().dirs.iter_mut().for_each(dirs::Dir::keep_copy);
        if self.has_bad_dir {
            self.witness.let_fail(self.place());
        }
        self.started_old_release = self.is_old_release();
        self.witness.set_old_release(self.place(), self.started_old_release);
        self.syncs_failed = self.hardware.wal().fails_syncs();
        let seed = self.seed ^ self.starts << 32;
        let process = Process::new(seed, Arc::clone(&self.delays), self.sizes, Arc::clone(&self.witness));
        let (stop, stopped) = watch::channel(false);
        let observer = Arc::new(WitnessOf::new(Arc::clone(&self.witness), self.place()));
        let stepper: Arc<dyn Stepper> = Arc::clone(&process) as Arc<dyn Stepper>;
        let platform: Arc<dyn Platform> = Arc::clone(&self.hardware) as Arc<dyn Platform>;
        let env = Env::simulated(platform, stepper, observer);
        let span = tracing::info_span!("node", id = self.place() + 1);
        let listeners = Box::new(SimListeners {
            process: Arc::clone(&process),
            witness: Arc::clone(&self.witness),
            hardware: Arc::clone(&self.hardware),
        });
        let main = node::run_with(env, listeners, self.config.clone(), stopped);
        let main = process.spawn(main.instrument(span));
        self.running = Some(Running { process, stop, main, expects_end: false });
    }

    /// Asks the process to stop. It hands over its leaderships and ends by itself.
    pub(crate) fn ask_to_stop(&mut self) {
        if let Some(running) = &mut self.running {
            running.stop.send_replace(true);
            running.expects_end = true;
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.expects_end)
    }

    /// Kills the process (`kill -9`). What it has written stays in the page cache.
    pub(crate) fn kill_process(&mut self) {
        self.end(Crash::Process);
        self.hardware.network.process_gone(self.place());
    }

    /// The machine loses power and everything that was not synced. Every third time only the disk disappears
    /// for a while, and is mounted again in the same boot.
    pub(crate) fn lose_power(&mut self) {
        // This comes first, so that the other side doesn't learn that its connections are gone.
        self.hardware.network.machine_gone(self.place());
        self.end(Crash::Machine);
        let boot = BootId(self.hardware.random.lock().random());
        let mounts = self.hardware.mounts.fetch_add(1, Ordering::Relaxed);
        if !mounts.is_multiple_of(3) {
            *self.hardware.boot.lock() = boot;
        }
    }

    /// The same before the kernel has written back any unsynced page of the logs.
    pub(crate) fn lose_power_and_cache(&mut self) {
        let volume = self.hardware.volume.lock().clone();
        for wal in volume.dirs.iter().map(|dir| &dir.mounted.wal).chain([&volume.wal]) {
            // A failed sync drops the dirty pages, and the crash ends that fault.
            wal.fail_syncs(true);
            for name in wal.list().unwrap_or_default() {
                let _failed = wal.open(&name).and_then(|file| file.sync_data());
            }
        }
        self.lose_power();
    }

    /// Switches the machine on. The process can then be started.
    pub(crate) fn power_up(&self) {
        self.hardware.network.machine_back(self.place());
    }

    /// Kills the process and replaces the disk by a blank one.
    pub(crate) fn lose_disk(&mut self, may_return: bool) {
        let blank = Volume::blank(&mut self.hardware.random.lock());
        let old = self.mount(blank);
        self.away = (may_return && !self.may_leave).then_some(old);
        self.witness.disk_replaced(self.place(), false);
    }

    /// Kills the process and mounts the disk that the machine had before. Returns whether there is one.
    pub(crate) fn return_disk(&mut self) -> bool {
        let Some(away) = self.away.take() else { return false };
        self.away = Some(self.mount(away));
        self.witness.disk_replaced(self.place(), true);
        true
    }

    /// Returns the disk that was mounted.
    fn mount(&mut self, volume: Volume) -> Volume {
        self.given_up = None;
        self.repair_dirs();
        self.kill_process();
        self.repair_disks();
        // The steps of a schedule never decrease.
        self.delays.steps.store(self.steps(), Ordering::Relaxed);
        std::mem::replace(&mut self.hardware.volume.lock(), volume)
    }

    /// Begins `helix-server recover --force --topic` if the process runs.
    pub(crate) fn force(&self, topic: &str) {
        let (Some(running), Some(recovery)) = (&self.running, self.hardware.recovery.lock().clone()) else {
            return;
        };
        self.witness.bypass_plans();
        let groups = Selection::Topic { name: topic.to_owned(), partition: None };
        let node = self.place() + 1;
        running.process.spawn(async move {
            let response = recovery(RecoverRequest { groups, force: true }).await;
            tracing::info!(node, ?response, "the operator has used force");
        });
    }

    /// What `helix-server cluster recover` reaches, if the process runs.
    pub(crate) fn admin_socket(&self) -> Option<AdminSocket> {
        let process = Arc::clone(&self.running.as_ref()?.process);
        Some(AdminSocket { process, handler: self.hardware.cluster.lock().clone()? })
    }

    fn end(&mut self, crash: Crash) {
        if let Some(running) = self.running.take() {
            running.process.kill();
        }
        self.hardware.broker.send_replace(None);
        if self.has_bad_dir {
            self.witness.dir_failed(self.place());
        }
        self.witness.crashed(self.place(), crash);
        self.hardware.volume.lock().crash(crash);
        self.away.iter_mut().for_each(|volume| volume.crash(crash));
    }

    /// Checks whether the process has ended by itself.
    pub(crate) async fn reap(&mut self) -> Option<Ended> {
        if !self.running.as_ref().is_some_and(|running| running.main.is_finished()) {
            return None;
        }
        let running = self.running.as_mut()?;
        let outcome = (&mut running.main).await;
        let expected = running.expects_end;
        self.kill_process();
        match outcome {
            Ok(Ok(())) if expected => Some(Ended::Cleanly),
            Ok(Ok(()) | Err(NodeError::Removed { .. })) if self.may_leave => Some(Ended::Removed),
            Ok(Ok(())) => panic!("node {} ended without being asked to", self.place() + 1),
            Ok(Err(error)) => Some(Ended::Failed(error)),
            Err(panic) => std::panic::resume_unwind(panic.into_panic()),
        }
    }
}

impl Drop for Machine {
    /// Breaks a cycle: the endpoint refers to the broker, which refers to all of this.
    fn drop(&mut self) {
        self.hardware.broker.send_replace(None);
        self.running.iter().for_each(|running| running.process.kill());
    }
}

/// The index of the node with this configuration, from 0.
fn place_of(config: &ServerConfig) -> Place {
    Place::try_from(config.node_id.get() - 1).expect("nodes are numbered from 1")
}
