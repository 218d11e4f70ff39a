//! The node's only access to clocks, entropy, disks, the network and threads. Code that needs one of them
//! gets an [`Env`], and never asks the system directly.
//!
//! In production, [`Env::real`] uses the operating system: blocking work and the writers of WAL and votes run
//! on threads. A simulation passes its own [`Platform`] and [`Stepper`]. Then everything runs as tasks of a
//! single thread, and the simulation decides every outcome.
//!
//! A simulation must be repeatable. So nothing in the node may depend on the order of a hash map, on
//! randomness other than `Env::random_u64`, or on time other than tokio's, which can be paused, and
//! `Env::unix_ms`. `select!` must be `biased`, and [`watch`](crate::watch) replaces tokio's, which wakes
//! receivers in random order.

pub mod clock;
pub mod disk_meter;
pub mod event_loop;
pub mod hung_disk;
mod job;
pub mod memory;
mod metered_disk;
mod observe;
pub mod open_files;
mod panics;
mod real;
pub mod relay;
mod start_job;
mod stepped;
mod task;
mod transport;
pub mod turns;

use std::future::{Future, poll_fn};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle as ThreadHandle;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use helix_raft::GroupId;
use helix_wal::disk::Disk;
use helix_wal::{OpenError, Recovered, Wal, WalOptions};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, Sleep};
use tracing::Instrument;
use uuid::{Builder, Uuid, Version};

use self::clock::Clock;
use self::disk_meter::DiskMeter;
use self::event_loop::EventLoop;
#[doc(hidden)]
pub use self::job::Job;
use self::metered_disk::Metered;
pub use self::observe::{Event, Observer};
use self::panics::Reporter;
pub use self::panics::Supervisor;
pub use self::real::OperatingSystem;
pub use self::start_job::RestartPauses;
pub use self::stepped::while_running;
pub use self::task::Task;
use self::task::{AnyOutput, boxed};
pub use self::transport::{PeerConnection, PeerListener, PeerStream, tcp_listener};
use crate::config::HostPort;
use crate::durable::layout::{DataDir, OpenDataDirError};
use crate::durable::state::BootId;
use crate::durable::votes::VoteStore;
use crate::durable::votes::writer::VoteWriter;
use crate::ids::ClusterId;

/// The blocking threads that one secondary log directory may use: an eighth of the runtime's.
const DIR_THREADS: usize = 64;

/// The platform that a node runs on.
pub trait Platform: Send + Sync + 'static {
    /// Milliseconds since 1970, by a clock that may jump.
    fn unix_ms(&self) -> i64;

    /// 64 random bits.
    fn random_u64(&self) -> u64;

    /// The current boot of the machine, if known.
    fn boot(&self) -> Option<BootId>;

    /// The memory that the process may use.
    fn memory_bytes(&self) -> u64 {
        memory::available_bytes()
    }

    /// Opens and locks one of `count` log directories.
    ///
    /// # Errors
    /// If it can't be used.
    fn open_log_dir(&self, path: &Path, count: usize) -> Result<DataDir, OpenDataDirError>;

    /// A directory, if it exists. Creates and locks nothing.
    ///
    /// # Errors
    /// If it can't be read.
    fn look_at_dir(&self, path: &Path) -> io::Result<Option<Arc<dyn Disk>>> {
        Ok(if path.try_exists()? { Some(Arc::new(helix_wal::disk::RealDisk::new(path)?)) } else { None })
    }

    /// Listens for other nodes.
    ///
    /// # Errors
    /// If the address is taken or does not exist.
    fn listen_for_peers(&self, address: &HostPort) -> io::Result<Box<dyn PeerListener>>;

    /// The addresses for [`Self::dial`] that `HOST:PORT` stands for. This may take long.
    fn resolve(&self, address: &str) -> BoxFuture<'static, io::Result<Vec<String>>> {
        Box::pin(std::future::ready(Ok(vec![address.to_owned()])))
    }

    /// What a simulation uses in place of the store of tiered topics.
    #[doc(hidden)]
    fn store(&self) -> Option<Arc<dyn object_store::ObjectStore>> {
        None
    }

    /// Connects to another node's listener.
    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<PeerStream>>;
}

/// Work that runs on threads in production, and as tasks in a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Writing to the WAL.
    WalWrite,
    /// Syncing the WAL.
    WalSync,
    /// Preparing, sealing or flushing segments of the WAL.
    WalHousekeeping,
    /// Waiting for the disk, after the delay that the WAL's throttle has asked for.
    WalThrottle,
    /// Storing terms and votes.
    Votes,
    /// Anything else that waits for the disk.
    Blocking,
}

/// Controls the tasks and the blocking work of a simulated node.
pub trait Stepper: Send + Sync + 'static {
    /// Takes over a task of the node, which must end with the node's process.
    fn adopt(&self, task: AbortHandle);

    /// How long the next step of such work has to wait.
    fn pause_before(&self, work: Work) -> Duration;

    /// Whether a sick disk still holds up such work, which has waited for this long after its pause.
    fn holds_up(&self, _work: Work, _waited: Duration) -> bool {
        false
    }

    /// Whether the disk of a secondary log directory hangs.
    fn holds_up_dir(&self, _path: &Path) -> bool {
        false
    }

    /// Ready unless the process is paused. No task of the node runs meanwhile.
    fn poll_running(&self, _context: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }

    /// Called within a job before each of its turns, so that a simulation can make the job panic. `waker`
    /// causes another turn.
    #[doc(hidden)]
    fn before_turn_of(&self, _job: Job, _waker: &Waker) {}

    /// Chooses sizes of the WAL that no property can set as low as simulated records need.
    fn tune_wal(&self, _options: &mut WalOptions) {}
}

/// Access to the platform for one node.
#[derive(Clone)]
pub struct Env {
    platform: Arc<dyn Platform>,
    stepper: Option<Arc<dyn Stepper>>,
    observer: Option<Arc<dyn Observer>>,
    reporter: Reporter,
    clock: Arc<Clock>,
    disk_meter: Arc<DiskMeter>,
    event_loop: Option<Arc<EventLoop>>,
    /// The secondary log directory that the work is for.
    dir: Option<Arc<Path>>,
    /// That directory's share of the blocking threads, so that a hung disk leaves some to the others.
    dir_threads: Option<Arc<Semaphore>>,
}

impl std::fmt::Debug for Env {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Env").field("simulated", &self.stepper.is_some()).finish_non_exhaustive()
    }
}

impl Env {
    /// The operating system.
    #[must_use]
    pub fn real() -> Self {
        Self::on(Arc::new(OperatingSystem))
    }

    /// Real threads and time, on another platform. Tests give it a disk that hangs.
    #[doc(hidden)]
    #[must_use]
    pub fn on(platform: Arc<dyn Platform>) -> Self {
        let machine = Arc::clone(&platform);
        let (clock, disk_meter) = (Arc::new(Clock::new(move || machine.unix_ms())), Arc::default());
        Self {
            platform,
            stepper: None,
            observer: None,
            reporter: Reporter::default(),
            clock,
            disk_meter,
            event_loop: None,
            dir: None,
            dir_threads: None,
        }
    }

    /// A simulated platform.
    #[must_use]
    pub fn simulated(
        platform: Arc<dyn Platform>,
        stepper: Arc<dyn Stepper>,
        observer: Arc<dyn Observer>,
    ) -> Self {
        Self { stepper: Some(stepper), observer: Some(observer), ..Self::on(platform) }
    }

    /// Adds an event loop, which serves the data path with few wake-ups of threads. Call this within the
    /// multi-threaded runtime of the node. Each thread of the loop calls `housekeeping` about once a second.
    ///
    /// # Errors
    /// If the system can't start the threads.
    pub fn with_event_loop(self, housekeeping: fn()) -> io::Result<Self> {
        let event_loop = EventLoop::start(Handle::current(), housekeeping)?;
        Ok(Self { event_loop: Some(Arc::new(event_loop)), ..self })
    }

    /// The runtime for the sockets and short timers of the data path, if that has an event loop. No standby
    /// watches its tasks, so the node spawns none there.
    pub fn reactor(&self) -> Option<&Handle> {
        self.event_loop.as_deref().map(EventLoop::reactor)
    }

    /// Has the event loop wait for a client's socket.
    pub fn poll_on_event_loop(&self, socket: TcpStream) -> io::Result<TcpStream> {
        match self.reactor() {
            Some(reactor) => transport::move_to(socket, reactor),
            None => Ok(socket),
        }
    }

    /// A timer that the data path sets often. On the event loop, setting it wakes no thread.
    pub fn sleep_until(&self, due: Instant) -> Sleep {
        let _inside = self.reactor().map(Handle::enter);
        tokio::time::sleep_until(due)
    }

    /// An environment that reports the panics of all its tasks to `supervisor`.
    pub fn supervised_by(self, supervisor: Arc<dyn Supervisor>) -> Self {
        Self { reporter: Reporter::to(supervisor), ..self }
    }

    pub fn is_simulated(&self) -> bool {
        self.stepper.is_some()
    }

    pub fn platform(&self) -> &dyn Platform {
        &*self.platform
    }

    /// Milliseconds since 1970, for people and for tokens. Nothing may expire by it, and it is not for
    /// storing.
    pub fn unix_ms(&self) -> i64 {
        self.clock.now().unix_ms
    }

    /// The time to store.
    pub fn stamp_ms(&self) -> i64 {
        self.clock.now().stamp_ms
    }

    /// The time for whatever deletes by age; `i64::MIN` until the nodes have compared their clocks.
    pub fn expiry_ms(&self) -> i64 {
        self.clock.now().expiry_ms
    }

    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    pub fn disk_meter(&self) -> &DiskMeter {
        &self.disk_meter
    }

    /// The environment of a secondary log directory, with its own meter.
    pub fn of_directory(&self, path: &Path) -> Self {
        Self {
            disk_meter: Arc::default(),
            dir: Some(path.into()),
            dir_threads: Some(Arc::new(Semaphore::new(DIR_THREADS))),
            ..self.clone()
        }
    }

    /// Waits until another thread may block on this directory. The primary and closed ones need no permit.
    pub async fn dir_thread(&self) -> Option<OwnedSemaphorePermit> {
        self.dir_threads.clone()?.acquire_owned().await.ok()
    }

    /// Further operations on this directory fail at once.
    pub fn close_dir(&self) {
        self.disk_meter.close();
        self.dir_threads.iter().for_each(|it| it.close());
    }

    /// Wraps a directory, so that this environment's meter measures its operations.
    pub fn metered(&self, inner: Arc<dyn Disk>) -> Arc<dyn Disk> {
        Arc::new(Metered { inner, meter: Arc::clone(&self.disk_meter) })
    }

    /// 64 random bits.
    pub fn random_u64(&self) -> u64 {
        self.platform.random_u64()
    }

    /// A random UUID (version 4).
    pub fn random_uuid(&self) -> Uuid {
        let (high, low) = (u128::from(self.random_u64()), u128::from(self.random_u64()));
        Builder::from_random_bytes((high << 64 | low).to_be_bytes()).into_uuid()
    }

    /// The environment of one node, with its own clock and meter.
    pub fn of_node(self) -> Self {
        let Self { platform, stepper, observer, event_loop, .. } = self;
        Self { stepper, observer, event_loop, ..Self::on(platform) }
    }

    /// A random identity for a new cluster; see [`ClusterId::has_newer_defaults`].
    pub fn random_cluster_id(&self) -> ClusterId {
        ClusterId::random(|| {
            Builder::from_bytes(self.random_uuid().into_bytes()).with_version(Version::Custom).into_uuid()
        })
    }

    /// Reports an event to the observer, if there is one.
    pub fn show(&self, group: GroupId, event: &Event<'_>) {
        if let Some(observer) = &self.observer {
            observer.observe(group, event);
        }
    }

    /// Reports the substitutes of damaged entries to the observer, if there is one.
    pub fn show_substitutes(&self, group: GroupId, records: &[helix_wal::Record]) {
        if let Some(observer) = &self.observer {
            let entries = records.iter().flat_map(crate::entry::from_record);
            entries.for_each(|entry| observer.observe_substitute(group, &entry));
        }
    }

    /// Reports a path that simulations must reach to the observer, if there is one.
    pub fn show_path(&self, name: &'static str) {
        if let Some(observer) = &self.observer {
            observer.observe_path(name);
        }
    }

    /// Whether there is an observer. Only simulations have one.
    pub fn is_observed(&self) -> bool {
        self.observer.is_some()
    }

    /// Makes a task one of the data path, which run each other. The result must be spawned as it is.
    pub fn relayed(&self, task: impl Future<Output = ()> + Send + 'static) -> relay::Relayed {
        // Each node has a clock of its own.
        relay::Relayed::new(Arc::as_ptr(&self.clock).addr(), Box::pin(task))
    }

    /// Runs a task on the current runtime. A task that lives as long as the node is a [`Job`] instead.
    pub fn spawn<F>(&self, task: F) -> Task<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        self.spawn_on(&Handle::current(), task)
    }

    /// Runs a task on the given runtime.
    pub fn spawn_on<F>(&self, runtime: &Handle, task: F) -> Task<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        Task::new(self.spawn_boxed(runtime, Box::pin(task.map(boxed))))
    }

    fn spawn_boxed(
        &self,
        runtime: &Handle,
        mut task: BoxFuture<'static, AnyOutput>,
    ) -> JoinHandle<AnyOutput> {
        let reporter = self.reporter.clone();
        self.launch(runtime, poll_fn(move |context| reporter.run(None, || task.as_mut().poll(context))))
    }

    /// Spawns a task that reports its own panics.
    fn launch<F>(&self, runtime: &Handle, task: F) -> JoinHandle<AnyOutput>
    where
        F: Future<Output = AnyOutput> + Unpin + Send + 'static,
    {
        let Some(stepper) = &self.stepper else { return runtime.spawn(task) };
        // The span names the node in the log, because simulated nodes share one thread.
        let handle = runtime.spawn(while_running(Arc::clone(stepper), task).in_current_span().boxed());
        stepper.adopt(handle.abort_handle());
        handle
    }

    /// Runs work that waits for the disk on a thread that may block.
    pub fn spawn_blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
        Task::new(self.spawn_blocking_boxed(Box::new(|| boxed(work()))))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the production side")]
    fn spawn_blocking_boxed(&self, work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
        match &self.stepper {
            None if self.dir.is_none() => {
                let reporter = self.reporter.clone();
                tokio::task::spawn_blocking(move || reporter.run(None, work))
            }
            None => {
                let env = self.clone();
                tokio::spawn(async move {
                    let thread = env.dir_thread().await;
                    let reported = move || (env.reporter.run(None, work), thread).0;
                    let done = tokio::task::spawn_blocking(reported).await;
                    match done.map_err(tokio::task::JoinError::try_into_panic) {
                        Ok(output) => output,
                        Err(Ok(panic)) => std::panic::resume_unwind(panic),
                        Err(Err(_runtime_ends)) => std::future::pending().await,
                    }
                })
            }
            Some(stepper) => {
                let (env, pause) = (self.clone(), stepper.pause_before(Work::Blocking));
                let delayed = async move {
                    tokio::time::sleep(pause).await;
                    stepped::wait_for_disk(&env, Work::Blocking).await;
                    work()
                };
                self.spawn_boxed(&Handle::current(), Box::pin(delayed))
            }
        }
    }

    /// Runs a job on a thread of its own, so that other tasks can't delay it.
    ///
    /// # Errors
    /// If the system can't start another thread.
    #[expect(clippy::disallowed_methods, reason = "this is the production side")]
    pub fn run_on_own_thread(
        &self,
        name: &str,
        job: Job,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Apart> {
        if self.stepper.is_some() {
            return Ok(Apart::Task(self.start_job(job, task)));
        }
        let task = self.watched(job, Box::pin(task.map(boxed)));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread =
            std::thread::Builder::new().name(name.to_owned()).spawn(move || drop(runtime.block_on(task)))?;
        Ok(Apart::Thread(thread))
    }

    /// Opens a WAL and starts its writer.
    ///
    /// # Errors
    /// If it can't be opened.
    pub fn open_wal(&self, disk: Arc<dyn Disk>, options: WalOptions) -> Result<(Wal, Recovered), OpenError> {
        match &self.stepper {
            None => Wal::open(disk, options),
            Some(stepper) => stepped::open_wal(self, stepper, disk, options),
        }
    }

    /// The memory that the process may use.
    pub fn memory_bytes(&self) -> u64 {
        self.platform().memory_bytes()
    }

    /// Starts the writer of terms and votes.
    ///
    /// # Errors
    /// If the system can't start another thread.
    pub fn start_votes(&self, store: VoteStore) -> io::Result<Arc<VoteWriter>> {
        match &self.stepper {
            None => {
                let reporter = self.reporter.clone();
                let watch = move |work: Box<dyn FnOnce()>| reporter.run(Some(Job::VoteWriter), work);
                VoteWriter::start(store, watch).map(Arc::new)
            }
            Some(stepper) => Ok(stepped::start_votes(self, stepper, store)),
        }
    }
}

/// A thread, or a simulated one, that [`Env::run_on_own_thread`] has started.
pub enum Apart {
    Thread(ThreadHandle<()>),
    Task(Task<()>),
}

impl Apart {
    /// Waits for the end of the thread, and returns whether it ended without a panic. This blocks the calling
    /// thread, so the end must be near.
    pub async fn join(self) -> bool {
        match self {
            Self::Thread(thread) => thread.join().is_ok(),
            Self::Task(task) => task.await.is_ok(),
        }
    }
}

#[test]
fn a_hung_directory_leaves_threads_to_the_others() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(DIR_THREADS + 1)
        .enable_time()
        .build()
        .unwrap();
    let (disk, env) = (Arc::new(parking_lot::RwLock::new(())), Env::real());
    let (_hang, dir) = (disk.write(), env.of_directory("/hung".as_ref()));
    runtime.block_on(async {
        for disk in vec![Arc::clone(&disk); 2 * DIR_THREADS] {
            dir.spawn_blocking(move || drop(disk.read()));
        }
        env.spawn(async {}).await.unwrap();
        assert_eq!(
            tokio::time::timeout(Duration::from_secs(60), env.spawn_blocking(|| 7)).await.unwrap().unwrap(),
            7
        );
    });
}
