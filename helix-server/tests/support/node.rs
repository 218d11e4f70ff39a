//! Runs whole nodes in this process, on the real network and disk.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

use std::future::Future;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use helix_platform::env::{Env, Platform};
use helix_platform::levels::{Level, SupportedLevels};
use helix_platform::ops::http::admin_socket::ADMIN_SOCKET;
use helix_platform::watch;
use helix_server::cli::{self, Command};
use helix_server::node;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::{Builder, Runtime};

use super::http::get;
use super::requests::{encoded, framed};

/// How long a test waits for anything.
const DEADLINE: Duration = Duration::from_secs(60);
const METADATA_VERSION: i16 = 8;

/// A running node.
pub(crate) struct Node {
    pub(crate) kafka: String,
    pub(crate) http: String,
    admin: PathBuf,
    pub(crate) stop: watch::Sender<bool>,
    running: thread::JoinHandle<Result<(), node::NodeError>>,
    /// The data directory, if the node has its own.
    directory: Option<TempDir>,
}

impl Node {
    /// Starts a node on these addresses with further arguments.
    pub(crate) fn start(directory: &Path, addresses: [&str; 2], more: &[&str]) -> Self {
        Self::of_release(Level::NEWEST, directory, addresses, more)
    }

    /// The same with a release that supports feature levels up to `newest`.
    pub(crate) fn of_release(newest: Level, directory: &Path, addresses: [&str; 2], more: &[&str]) -> Self {
        let runtime = Builder::new_multi_thread().enable_all().build().unwrap();
        Self::within((runtime, Env::real()), newest, directory, addresses, more)
    }

    /// Starts a single node with one worker on another platform.
    pub(crate) fn on(platform: impl Platform, directory: &Path) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (env, [kafka, http]) = (Env::on(Arc::new(platform)), [free_address(), free_address()]);
        Self::within((runtime, env), Level::NEWEST, directory, [&kafka, &http], &[])
    }

    fn within(
        (runtime, env): (Runtime, Env),
        newest: Level,
        directory: &Path,
        addresses: [&str; 2],
        more: &[&str],
    ) -> Self {
        until_unlocked(directory);
        let [kafka, http] = addresses;
        let mut arguments =
            vec!["helix-server".into(), "--data-dir".into(), directory.as_os_str().to_owned()];
        arguments.extend(["--http-listen", http].map(Into::into));
        if !more.iter().any(|argument| argument.starts_with("listeners=")) {
            arguments.extend(["--listen", kafka].map(Into::into));
        }
        arguments.extend(more.iter().map(Into::into));
        let Command::Run(mut config) = cli::parse([], arguments).unwrap() else { unreachable!() };
        config.levels = SupportedLevels::up_to(newest);
        let (stop, stopped) = watch::channel(false);
        let run = async { node::run(env.with_event_loop(|| ()).unwrap(), *config, stopped).await };
        let running = thread::spawn(move || runtime.block_on(run));
        let admin = directory.join(ADMIN_SOCKET);
        Self { kafka: kafka.to_owned(), http: http.to_owned(), admin, stop, running, directory: None }
    }

    /// Starts a single node on free addresses.
    pub(crate) fn single(directory: &Path, more: &[&str]) -> Self {
        Self::start(directory, [&free_address(), &free_address()], more)
    }

    /// Starts a single node with these settings and its own data directory.
    pub(crate) fn alone(settings: &[&str]) -> Self {
        Self::alone_of(Level::NEWEST, &free_address(), settings)
    }

    /// The same with a release and an address.
    pub(crate) fn alone_of(newest: Level, kafka: &str, settings: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let node =
            Self::of_release(newest, directory.path(), [kafka, &free_address()], &assignments(settings));
        Self { directory: Some(directory), ..node }
    }

    /// Starts a cluster with one node in each of these racks. Node ids start at 1.
    pub(crate) fn cluster(racks: &[&str], settings: &[&str]) -> Vec<Self> {
        Self::cluster_at(racks, settings).0
    }

    /// The same with the addresses at which the nodes listen for each other.
    pub(crate) fn cluster_at(racks: &[&str], settings: &[&str]) -> (Vec<Self>, Vec<String>) {
        let addresses: Vec<String> = racks.iter().map(|_| free_address()).collect();
        let peers: Vec<String> =
            addresses.iter().enumerate().map(|(at, address)| format!("{}@{address}", at + 1)).collect();
        let peers = peers.join(",");
        let start = |(at, rack): (usize, &&str)| {
            let number = (at + 1).to_string();
            let mut arguments = vec!["--node-id", &number, "--peers", &peers, "--rack", rack];
            arguments.extend(assignments(settings));
            let directory = tempfile::tempdir().unwrap();
            let node = Self::single(directory.path(), &arguments);
            Self { directory: Some(directory), ..node }
        };
        (racks.iter().enumerate().map(start).collect(), addresses)
    }

    /// Connects to the node once it serves the topic. If the topic doesn't exist, it is created with one
    /// partition.
    pub(crate) async fn connect_to(&self, topic: &'static str) -> TcpStream {
        let mut connection = self.connect().await;
        let topic =
            MetadataRequestTopic::default().with_name(Some(TopicName(StrBytes::from_static_str(topic))));
        let request =
            MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true);
        until("a leader of the topic", async || {
            let metadata: MetadataResponse =
                call(&mut connection, ApiKey::Metadata, METADATA_VERSION, &request).await;
            let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| partition.error_code == 0).then_some(())
        })
        .await;
        connection
    }

    /// Connects to the node once it accepts connections.
    pub(crate) async fn connect(&self) -> TcpStream {
        connect(&self.kafka).await
    }

    /// The value of a metric. The admin socket tells it without a login.
    pub(crate) async fn metric(&self, name: &str) -> Option<f64> {
        metric_over(UnixStream::connect(&self.admin).await.ok()?, name).await
    }

    /// Waits until the node ends by itself, and returns its error.
    pub(crate) async fn fails(self) -> String {
        let ended = within("the node's end", tokio::task::spawn_blocking(|| self.running.join())).await;
        ended.unwrap().unwrap().unwrap_err().to_string()
    }

    /// Stops the node and waits until it has ended.
    pub(crate) async fn end(self) {
        self.stop.send_replace(true);
        within("the node's end", tokio::task::spawn_blocking(|| self.running.join()))
            .await
            .unwrap()
            .unwrap()
            .unwrap();
    }
}

/// Connects to this address once it accepts connections.
pub(crate) async fn connect(address: &str) -> TcpStream {
    until("a connection", async || TcpStream::connect(address).await.ok()).await
}

/// The value of a metric of the node with this HTTP address.
pub(crate) async fn metric_of(http: &str, name: &str) -> Option<f64> {
    metric_over(TcpStream::connect(http).await.ok()?, name).await
}

/// The value of a metric of the node at the other end.
pub(crate) async fn metric_over(connection: impl AsyncRead + AsyncWrite + Unpin, name: &str) -> Option<f64> {
    let text = get(connection, "/metrics").await?.body;
    let line = text.lines().find(|line| line.split(' ').next() == Some(name))?;
    line.split(' ').nth(1)?.parse().ok()
}

pub(crate) fn assignments<'a>(settings: &[&'a str]) -> Vec<&'a str> {
    settings.iter().flat_map(|setting| ["--set", *setting]).collect()
}

/// Needed for batches of `message.rs`, whose timestamps are far from the current time.
pub(crate) const ANY_TIME: &str = "log.message.timestamp.after.max.ms=9223372036854775807";

/// These ports are above those that the system uses for outgoing connections. Otherwise a client that keeps
/// dialling a node that does not listen yet could get the node's port for itself, and connect to itself.
const PORTS: std::ops::Range<u16> = 61_000..65_535;
const BLOCK_PORTS: u16 = 50;

/// An address on which no process listens. Its user may not listen yet, so no other test gets it while this
/// process runs.
pub(crate) fn free_address() -> String {
    static FREE: Mutex<Vec<u16>> = Mutex::new(Vec::new());
    let mut free = FREE.lock();
    loop {
        match free.pop() {
            Some(port) => return format!("127.0.0.1:{port}"),
            None => *free = claim_ports(),
        }
    }
}

/// Claims a block of ports by holding its first UDP port until the process ends. Returns its free TCP ports.
fn claim_ports() -> Vec<u16> {
    let mut blocks: Vec<u16> = (PORTS.start..PORTS.end - BLOCK_PORTS).step_by(BLOCK_PORTS.into()).collect();
    let skipped = std::process::id() as usize % blocks.len();
    blocks.rotate_left(skipped);
    let claim = |first: &u16| UdpSocket::bind((Ipv4Addr::LOCALHOST, *first)).map(std::mem::forget).is_ok();
    let first = blocks.into_iter().find(claim).expect("a free block of ports");
    // A trial bind could keep the port in use: another test's child inherits the socket until its `exec`.
    let read = |table: &str| std::fs::read_to_string(table).unwrap_or_default();
    let used = ["/proc/net/tcp", "/proc/net/tcp6"].map(read).concat();
    (first..first + BLOCK_PORTS).filter(|port| !used.contains(&format!(":{port:04X} "))).collect()
}

/// Waits until an earlier node's lock is gone: another test's child inherits it until its `exec`.
fn until_unlocked(directory: &Path) {
    let Ok(lock) = std::fs::File::open(directory.join("lock")) else { return };
    let begun = Instant::now();
    while flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
        assert!(begun.elapsed() < DEADLINE, "{} stays locked", directory.display());
        thread::sleep(Duration::from_millis(5));
    }
    flock(&lock, FlockOperation::Unlock).unwrap();
}

pub(crate) async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, work)
        .await
        .unwrap_or_else(|_| panic!("{what} took more than {DEADLINE:?}"))
}

pub(crate) async fn until<T>(what: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    within(what, async {
        loop {
            if let Some(found) = check().await {
                return found;
            }
            // There is no notification for these conditions, so they are polled.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
}

/// Reads the body of the next response; `None` at the end of the connection.
pub(crate) async fn response(connection: &mut (impl AsyncRead + Unpin)) -> Option<Bytes> {
    let length = connection.read_u32().await.ok()?;
    let mut body = vec![0; length as usize];
    connection.read_exact(&mut body).await.ok()?;
    let mut body = Bytes::from(body);
    body.advance(4); // the correlation id
    Some(body)
}

/// Sends a request and reads the response.
pub(crate) async fn call<T: Decodable>(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    key: ApiKey,
    version: i16,
    request: &impl Encodable,
) -> T {
    connection.write_all(&framed(key, version, &encoded(request, version))).await.unwrap();
    let mut body = within("a response", response(connection)).await.expect("a response");
    if key.response_header_version(version) >= 1 {
        assert_eq!(body.get_u8(), 0, "no tagged fields");
    }
    let response = T::decode(&mut body, version).unwrap();
    assert_eq!(body.len(), 0, "{key:?} {version}: bytes are left");
    response
}
