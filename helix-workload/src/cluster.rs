//! Real `helix-server` processes on loopback: started, stopped, killed and restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use rustix::process::{Pid, Signal, kill_process};

use crate::client::{ClientError, ClusterClient};
use crate::metrics::{self, HttpError, Samples};
use crate::wait::{self, TimedOut};

/// How long starting, stopping or recovering may take before it counts as a failure.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// Runs a program with the soft limit of open files that shells and service managers usually set, even if
/// this process has a higher one.
const WITH_USUAL_LIMIT: &str = r#"ulimit -S -n 1024; exec "$0" "$@""#;

/// What a node says when it is started with a disk that the cluster has removed.
const REMOVED_MESSAGE: &str = "has left the cluster";

/// Options of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// The `helix-server` to run.
    pub binary: PathBuf,
    /// Directory for logs and data; emptied first.
    pub directory: PathBuf,
    /// Number of nodes, with ids from 1.
    pub nodes: u32,
    /// `--write-durability`, if not the server's default.
    pub write_durability: Option<String>,
    /// `--set name=value`.
    pub settings: Vec<(String, String)>,
}

/// An error of a cluster.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// An operation on a file or a process failed.
    #[error("{operation}: {source}")]
    Io {
        /// The operation.
        operation: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A node ended unexpectedly.
    #[error("node {node} ended unexpectedly ({status}); the end of {log:?}:\n{tail}")]
    Died {
        /// The node.
        node: u32,
        /// Its exit status.
        status: String,
        /// The path of its log.
        log: PathBuf,
        /// The last lines of it.
        tail: String,
    },
    /// An operation took too long.
    #[error("{source}; the end of the logs in {directory:?}:\n{tails}")]
    TimedOut {
        /// The operation.
        source: TimedOut,
        /// The directory of the logs.
        directory: PathBuf,
        /// The last lines of each log.
        tails: String,
    },
    /// A client's request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A node's HTTP endpoint did not respond.
    #[error(transparent)]
    Http(#[from] HttpError),
}

#[derive(Debug, Clone, Copy)]
struct Ports {
    kafka: u16,
    peers: u16,
    http: u16,
}

/// Whether a node belongs to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// It has not joined, or has left.
    Spare,
    Member,
    /// It is being drained, so its process may end.
    Leaving,
    /// It was restarted during its drain, so the cluster may refuse it.
    Returning,
}

/// One node: its directories, its ports, and its process while it runs.
#[derive(Debug)]
struct Node {
    id: u32,
    standing: Standing,
    ports: Ports,
    directory: PathBuf,
    data: PathBuf,
    /// Addresses of peers where this node should not use their own.
    routes: BTreeMap<u32, String>,
    environment: Vec<(OsString, OsString)>,
    /// `--set name=value`, after those of the cluster.
    settings: Vec<(String, String)>,
    /// The `helix-server` of this node, if not the cluster's.
    binary: Option<PathBuf>,
    process: Option<Child>,
}

impl Node {
    fn new(id: u32, ports: Ports, directory: PathBuf) -> Self {
        let data = directory.join("data");
        Self {
            id,
            standing: Standing::Spare,
            ports,
            directory,
            data,
            routes: BTreeMap::new(),
            environment: Vec::new(),
            settings: Vec::new(),
            binary: None,
            process: None,
        }
    }

    fn runs_and_stays(&self) -> bool {
        self.process.is_some() && self.standing == Standing::Member
    }

    fn may_end_with(&self, status: ExitStatus) -> bool {
        let is_refused = || self.log_tail().lines().last().is_some_and(|it| it.contains(REMOVED_MESSAGE));
        match self.standing {
            Standing::Spare | Standing::Member => false,
            Standing::Leaving => status.success(),
            Standing::Returning => status.success() || is_refused(),
        }
    }

    fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    fn http(&self) -> String {
        format!("127.0.0.1:{}", self.ports.http)
    }

    fn log_tail(&self) -> String {
        let log = fs::read(self.log()).unwrap_or_default();
        let text = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(30)..].join("\n")
    }
}

/// A running cluster. Dropping it kills all running nodes and removes their data, unless the thread is
/// panicking or [`Cluster::keep_files`] was called.
#[derive(Debug)]
pub struct Cluster {
    options: ClusterOptions,
    nodes: Vec<Node>,
    /// The nodes in `--peers`.
    peers: Vec<u32>,
    /// `--join`.
    only_joins: bool,
    keeps_files: bool,
}

impl Cluster {
    /// Starts all nodes and waits until the cluster is ready.
    pub fn start(options: ClusterOptions) -> Result<Self, ClusterError> {
        let mut cluster = Self::prepare(options)?;
        cluster.start_all()?;
        Ok(cluster)
    }

    /// Creates the directories and chooses the ports, without starting any node.
    pub fn prepare(options: ClusterOptions) -> Result<Self, ClusterError> {
        if options.directory.exists() {
            fs::remove_dir_all(&options.directory)
                .map_err(|source| io_error("emptying", &options.directory, source))?;
        }
        let (count, peers) = (options.nodes, (1..=options.nodes).collect());
        let mut cluster = Self { options, nodes: Vec::new(), peers, only_joins: false, keeps_files: false };
        cluster.add_spares(count)?;
        cluster.nodes.iter_mut().for_each(|node| node.standing = Standing::Member);
        Ok(cluster)
    }

    /// Creates the directories and chooses the ports of nodes that may join later. They get the next ids.
    pub fn add_spares(&mut self, count: u32) -> Result<(), ClusterError> {
        let ports = free_ports(count as usize * 3)?;
        for (id, &[kafka, peers, http]) in (self.nodes.len() as u32 + 1..).zip(ports.as_chunks().0) {
            let directory = self.options.directory.join(id.to_string());
            fs::create_dir_all(&directory).map_err(|source| io_error("creating", &directory, source))?;
            self.nodes.push(Node::new(id, Ports { kafka, peers, http }, directory));
        }
        Ok(())
    }

    /// Starts a spare node with a blank disk.
    pub fn join(&mut self, id: u32) -> Result<(), ClusterError> {
        if self.data_directory(id).exists() {
            self.lose_disk(id)?;
        }
        self.node_mut(id).standing = Standing::Member;
        self.start_node(id)
    }

    /// Sets whether a node is being drained. If so, its process may end with exit code 0.
    pub fn set_leaving(&mut self, id: u32, is_leaving: bool) {
        self.node_mut(id).standing = if is_leaving { Standing::Leaving } else { Standing::Member };
    }

    /// Waits for the process of a drained node to end by itself. The node is a spare afterwards.
    pub fn await_left(&mut self, id: u32) -> Result<(), ClusterError> {
        let ended =
            wait::until(format!("node {id} to end after its drain"), DEADLINE, || match self.check_alive() {
                Ok(()) if self.is_running(id) => Err("still running".into()),
                outcome => Ok(outcome),
            });
        self.node_mut(id).standing = Standing::Spare;
        ended.map_err(|source| self.timed_out(source))?
    }

    /// Sets the nodes in `--peers` from each node's next start on. At first these are the founders.
    pub fn set_peers(&mut self, ids: Vec<u32>) {
        self.peers = ids;
    }

    /// Gives each node `--join` from its next start on.
    pub fn only_join(&mut self) {
        self.only_joins = true;
    }

    /// Starts every node that does not run, and waits until the cluster is ready.
    pub fn start_all(&mut self) -> Result<(), ClusterError> {
        for id in self.ids() {
            self.start_node(id)?;
        }
        self.await_ready()
    }

    /// Sets the address that `from` uses for its peer `to` from its next start on, instead of the peer's own.
    pub fn set_route(&mut self, from: u32, to: u32, address: String) {
        self.node_mut(from).routes.insert(to, address);
    }

    /// Adds a variable to a node's environment from its next start on.
    pub fn set_environment(&mut self, id: u32, name: impl Into<OsString>, value: impl Into<OsString>) {
        self.node_mut(id).environment.push((name.into(), value.into()));
    }

    /// Sets `--set name=value` for one node from its next start on, besides those of the cluster. `listeners`
    /// takes the place of `--listen`.
    pub fn set_settings(&mut self, id: u32, settings: Vec<(String, String)>) {
        self.node_mut(id).settings = settings;
    }

    /// Sets the `helix-server` that a node runs from its next start on.
    pub fn set_binary(&mut self, id: u32, binary: PathBuf) {
        self.node_mut(id).binary = Some(binary);
    }

    /// Sets a node's data directory from its next start on.
    pub fn set_data_directory(&mut self, id: u32, directory: PathBuf) {
        self.node_mut(id).data = directory;
    }

    /// A node's data directory.
    pub fn data_directory(&self, id: u32) -> &Path {
        &self.node(id).data
    }

    /// The directory of a node's log and, by default, its data.
    pub fn node_directory(&self, id: u32) -> &Path {
        &self.node(id).directory
    }

    /// Keeps logs and data when the cluster is dropped.
    pub fn keep_files(&mut self) {
        self.keeps_files = true;
    }

    /// The ids of all nodes that belong to the cluster.
    pub fn ids(&self) -> Vec<u32> {
        self.nodes.iter().filter(|node| node.standing != Standing::Spare).map(|node| node.id).collect()
    }

    /// The ids of the nodes that have not joined, or have left.
    pub fn spare_ids(&self) -> Vec<u32> {
        self.nodes.iter().filter(|node| node.standing == Standing::Spare).map(|node| node.id).collect()
    }

    /// The ids of the nodes that run and are not being drained.
    pub fn staying_ids(&self) -> Vec<u32> {
        self.nodes.iter().filter(|node| node.runs_and_stays()).map(|node| node.id).collect()
    }

    /// The Kafka addresses of those nodes.
    pub fn kafka_addresses(&self) -> Vec<String> {
        self.staying_ids().into_iter().map(|id| self.kafka_address(id)).collect()
    }

    /// The `helix-server` of the cluster.
    pub fn binary(&self) -> &Path {
        &self.options.binary
    }

    /// Kafka addresses of all nodes, spares included.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> =
            self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.ports.kafka)).collect();
        addresses.join(",")
    }

    /// The Kafka address of one node.
    pub fn kafka_address(&self, id: u32) -> String {
        format!("127.0.0.1:{}", self.node(id).ports.kafka)
    }

    /// The address of one node for its peers.
    pub fn peer_address(&self, id: u32) -> String {
        format!("127.0.0.1:{}", self.node(id).ports.peers)
    }

    /// The HTTP address of one node.
    pub fn http_address(&self, id: u32) -> String {
        self.node(id).http()
    }

    /// The HTTP addresses of all running nodes.
    pub fn http_addresses(&self) -> Vec<String> {
        self.nodes.iter().filter(|node| node.process.is_some()).map(Node::http).collect()
    }

    /// The process ids of all running nodes.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(|node| node.process.as_ref().map(Child::id)).collect()
    }

    /// The directory of logs and data.
    pub fn directory(&self) -> &Path {
        &self.options.directory
    }

    /// The sums of all running nodes' metrics.
    pub fn metrics(&self) -> Result<Samples, ClusterError> {
        Ok(Samples::fetch_all(&self.http_addresses())?)
    }

    /// Starts a node unless it runs.
    pub fn start_node(&mut self, id: u32) -> Result<(), ClusterError> {
        let mut command = self.command(id)?;
        let binary = self.options.binary.clone();
        let node = self.node_mut(id);
        if node.process.is_none() {
            node.process = Some(command.spawn().map_err(|source| io_error("starting", &binary, source))?);
            if node.standing == Standing::Leaving {
                node.standing = Standing::Returning;
            }
        }
        Ok(())
    }

    /// Kills a node (SIGKILL) and waits for its process to end.
    pub fn kill(&mut self, id: u32) -> Result<(), ClusterError> {
        self.end(id, |process| process.kill())
    }

    /// Simulates the loss of a node's disk: kills the node and removes its data directory.
    pub fn lose_disk(&mut self, id: u32) -> Result<(), ClusterError> {
        self.kill(id)?;
        let data = self.data_directory(id);
        fs::remove_dir_all(data).map_err(|source| io_error("emptying", data, source))
    }

    /// Kills several nodes at once: signals all of them before it waits for any.
    pub fn kill_all(&mut self, ids: &[u32]) -> Result<(), ClusterError> {
        for id in ids {
            if let Some(process) = &mut self.node_mut(*id).process {
                process
                    .kill()
                    .map_err(|source| ClusterError::Io { operation: format!("killing node {id}"), source })?;
            }
        }
        ids.iter().try_for_each(|id| self.kill(*id))
    }

    /// Sends SIGTERM to a node and waits for its process to end.
    pub fn stop(&mut self, id: u32) -> Result<(), ClusterError> {
        self.signal(id, Signal::TERM)?;
        self.await_end(id)
    }

    /// Waits for a node's process to end.
    pub fn await_end(&mut self, id: u32) -> Result<(), ClusterError> {
        let node = self.node_mut(id);
        let Some(process) = &mut node.process else { return Ok(()) };
        let ended = wait::until(format!("node {id} to stop"), DEADLINE, || match process.try_wait() {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err("still running".into()),
            Err(error) => Err(error.to_string()),
        });
        if ended.is_ok() {
            node.process = None;
        }
        ended.map_err(|source| self.timed_out(source))
    }

    /// Whether a node was started and not stopped since.
    pub fn is_running(&self, id: u32) -> bool {
        self.node(id).process.is_some()
    }

    /// A node's whole log.
    pub fn log(&self, id: u32) -> String {
        let log = fs::read(self.node(id).log()).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Stops a node with SIGSTOP: it keeps its connections but does nothing.
    pub fn pause(&mut self, id: u32) -> Result<(), ClusterError> {
        self.signal(id, Signal::STOP)
    }

    /// Continues a paused node (SIGCONT).
    pub fn resume(&mut self, id: u32) -> Result<(), ClusterError> {
        self.signal(id, Signal::CONT)
    }

    /// Fails if a node has ended unexpectedly.
    pub fn check_alive(&mut self) -> Result<(), ClusterError> {
        for node in &mut self.nodes {
            let Some(process) = &mut node.process else { continue };
            if let Ok(Some(status)) = process.try_wait() {
                node.process = None;
                if node.may_end_with(status) {
                    continue;
                }
                let (log, tail) = (node.log(), node.log_tail());
                return Err(ClusterError::Died { node: node.id, status: status.to_string(), log, tail });
            }
        }
        Ok(())
    }

    /// Waits until every node that runs and stays reports that it is ready and knows as many nodes.
    pub fn await_ready(&mut self) -> Result<(), ClusterError> {
        let running = self.staying_ids();
        let expected = running.len();
        for id in running {
            self.await_node(id, expected)?;
        }
        Ok(())
    }

    /// Waits until a node's `/health/ready` returns 200 and its metadata lists at least `brokers` brokers.
    pub fn await_node(&mut self, id: u32, brokers: usize) -> Result<(), ClusterError> {
        let (http, kafka) = (self.node(id).http(), self.kafka_address(id));
        let client = ClusterClient::new(&kafka)?;
        let mut died = None;
        let ready = wait::until(format!("node {id} to be ready"), DEADLINE, || {
            if let Err(error) = self.check_alive() {
                died = Some(error);
                return Ok(());
            }
            let (status, body) = metrics::get(&http, "/health/ready").map_err(|error| error.to_string())?;
            if status != 200 {
                return Err(format!("/health/ready returns {status}: {}", body.trim()));
            }
            let seen = client.brokers().map_err(|error| error.to_string())?;
            if seen.len() >= brokers { Ok(()) } else { Err(format!("it knows brokers {seen:?}")) }
        });
        match died {
            Some(error) => Err(error),
            None => ready.map_err(|source| self.timed_out(source)),
        }
    }

    /// Waits until every Raft group has the members that it should have, so that all lost disks are replaced.
    pub fn await_members(&mut self) -> Result<(), ClusterError> {
        let settled = wait::until("all groups to have their members", DEADLINE, || {
            let samples = self.metrics().map_err(|error| error.to_string())?;
            match samples.value("helix_groups_changing") {
                Some(0.0) => Ok(()),
                changing => Err(format!("groups with a membership change: {changing:?}")),
            }
        });
        settled.map_err(|source| self.timed_out(source))
    }

    /// The last lines of every node's log.
    pub fn log_tails(&self) -> String {
        let tail = |node: &Node| format!("--- node {}, {:?}\n{}", node.id, node.log(), node.log_tail());
        self.nodes.iter().map(tail).collect::<Vec<_>>().join("\n")
    }

    fn timed_out(&self, source: TimedOut) -> ClusterError {
        ClusterError::TimedOut { source, directory: self.options.directory.clone(), tails: self.log_tails() }
    }

    fn node(&self, id: u32) -> &Node {
        self.nodes.iter().find(|node| node.id == id).expect("callers take ids from this cluster")
    }

    fn node_mut(&mut self, id: u32) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).expect("callers take ids from this cluster")
    }

    fn signal(&mut self, id: u32, signal: Signal) -> Result<(), ClusterError> {
        let Some(process) = &self.node(id).process else { return Ok(()) };
        kill_process(Pid::from_child(process), signal).map_err(|errno| ClusterError::Io {
            operation: format!("signalling node {id}"),
            source: errno.into(),
        })
    }

    fn end(&mut self, id: u32, how: impl FnOnce(&mut Child) -> io::Result<()>) -> Result<(), ClusterError> {
        let Some(mut process) = self.node_mut(id).process.take() else { return Ok(()) };
        how(&mut process)
            .and_then(|()| process.wait())
            .map(|_| ())
            .map_err(|source| ClusterError::Io { operation: format!("ending node {id}"), source })
    }

    fn command(&self, id: u32) -> Result<Command, ClusterError> {
        let node = self.node(id);
        let log = open_log(&node.log())?;
        let stderr = log.try_clone().map_err(|source| io_error("opening", &node.log(), source))?;
        let kafka = self.kafka_address(id);
        let mut command = Command::new("sh");
        command
            .args(["-c", WITH_USUAL_LIMIT])
            .arg(node.binary.as_ref().unwrap_or(&self.options.binary))
            .args(["--node-id", &id.to_string()])
            .arg("--data-dir")
            .arg(&node.data)
            .args(["--http-listen", &node.http()])
            .envs(node.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(stderr);
        if node.settings.iter().all(|(name, _)| name != "listeners") {
            command.args(["--listen", &kafka, "--advertise", &kafka]);
        }
        if self.peers.len() > 1 {
            let route_to =
                |other: u32| node.routes.get(&other).cloned().unwrap_or_else(|| self.peer_address(other));
            let peers: Vec<String> =
                self.peers.iter().map(|other| format!("{other}@{}", route_to(*other))).collect();
            command.args(["--peer-listen", &self.peer_address(id)]);
            command.args(["--peers", &peers.join(",")]);
            command.args(self.only_joins.then_some("--join"));
        }
        if let Some(durability) = &self.options.write_durability {
            command.args(["--write-durability", durability]);
        }
        for (name, value) in self.options.settings.iter().chain(&node.settings) {
            command.args(["--set", &format!("{name}={value}")]);
        }
        Ok(command)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            if let Some(mut process) = node.process.take() {
                let _ = process.kill();
                let _ = process.wait();
            }
        }
        if std::thread::panicking() {
            eprintln!("{}", self.log_tails());
            eprintln!("keeping logs and data in {:?}", self.options.directory);
        } else if !self.keeps_files {
            let _ = fs::remove_dir_all(&self.options.directory);
        }
    }
}

fn io_error(operation: &str, path: &Path, source: io::Error) -> ClusterError {
    ClusterError::Io { operation: format!("{operation} {}", path.display()), source }
}

/// Opens the log for appending, so that a restarted node continues it.
fn open_log(path: &Path) -> Result<File, ClusterError> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .map_err(|source| io_error("opening", path, source))
}

static GIVEN_PORTS: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// Chooses ports that are free, below the range that the system uses for outgoing connections: otherwise a
/// client that keeps trying to reach a killed node could be given that node's own port. A process gets each
/// port only once, because the node that it is for may not listen yet.
pub fn free_ports(count: usize) -> Result<Vec<u16>, ClusterError> {
    let range = port_range()?;
    let mut random = rand::make_rng::<SmallRng>();
    let mut given = GIVEN_PORTS.lock();
    let mut take = || {
        for _ in 0..1_000 {
            let port = random.random_range(range.clone());
            if !given.contains(&port) && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
                given.insert(port);
                return Ok(port);
            }
        }
        let source = io::ErrorKind::AddrInUse.into();
        Err(ClusterError::Io { operation: format!("looking for free ports in {range:?}"), source })
    };
    (0..count).map(|_| take()).collect()
}

/// The environment variable with the range of ports to choose from, `FIRST-LAST`, for machines that reserve
/// others.
const PORTS_VARIABLE: &str = "HELIX_WORKLOAD_PORTS";

fn port_range() -> Result<Range<u16>, ClusterError> {
    let highest = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")
        .ok()
        .and_then(|range| range.split_ascii_whitespace().next()?.parse::<u16>().ok())
        .filter(|lowest_outgoing| *lowest_outgoing > 11_000)
        .unwrap_or(32_768);
    let Ok(wanted) = std::env::var(PORTS_VARIABLE) else { return Ok(10_000..highest) };
    let read = || {
        let (first, last) = wanted.split_once('-')?;
        let range = first.trim().parse().ok()?..last.trim().parse::<u16>().ok()?.checked_add(1)?;
        (!range.is_empty()).then_some(range)
    };
    read().ok_or_else(|| ClusterError::Io {
        operation: format!("reading {PORTS_VARIABLE}={wanted}, expected a range like 25000-25999"),
        source: io::ErrorKind::InvalidInput.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_distinct() {
        let mut ports = [free_ports(9).unwrap(), free_ports(9).unwrap()].concat();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 18);
    }

    #[test]
    fn a_node_that_ends_unexpectedly_is_reported_with_its_log() {
        let directory = tempfile::tempdir().unwrap();
        let error = Cluster::start(ClusterOptions {
            binary: "/bin/false".into(),
            directory: directory.path().join("cluster"),
            nodes: 1,
            write_durability: None,
            settings: Vec::new(),
        })
        .unwrap_err();
        assert!(matches!(error, ClusterError::Died { node: 1, .. }), "{error}");
    }
}
