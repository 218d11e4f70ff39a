//! An Apache Kafka cluster on loopback, run from the published jar files. Each node is broker and controller.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::client::ClusterClient;
use crate::cluster::{ClusterError, free_ports};
use crate::wait::{self, TimedOut};

/// The same on all nodes; any 16 bytes in base64 will do.
const CLUSTER_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";
const DEADLINE: Duration = Duration::from_secs(120);

/// Apache Kafka could not be run.
#[derive(Debug, thiserror::Error)]
pub enum ApacheKafkaError {
    /// An operation on a file or a process failed.
    #[error("{operation}: {source}; is Java installed?")]
    Io {
        /// The operation.
        operation: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The storage of a node could not be formatted.
    #[error("formatting {directory:?} failed:\n{output}")]
    Format {
        /// The directory of the cluster.
        directory: PathBuf,
        /// The output of Kafka's storage tool.
        output: String,
    },
    /// There are no free ports.
    #[error(transparent)]
    Ports(#[from] Box<ClusterError>),
    /// The cluster did not become ready in time.
    #[error("{source}; the logs are in {directory:?}")]
    TimedOut {
        /// The condition that was waited for.
        source: TimedOut,
        /// The directory of the logs.
        directory: PathBuf,
    },
}

/// Options of a cluster.
#[derive(Debug, Clone)]
pub(crate) struct KafkaOptions {
    /// The directory with the jar files.
    pub(crate) libs: PathBuf,
    /// The directory for logs and data; emptied first.
    pub(crate) directory: PathBuf,
    /// The number of nodes, with ids from 1. Topics have as many replicas.
    pub(crate) nodes: usize,
    /// The heap size of each node's JVM, as in `-Xmx`.
    pub(crate) heap: &'static str,
    /// The folder with `keystore.pem`, for a listener with TLS.
    pub(crate) certificates: Option<PathBuf>,
    /// Additional lines of `server.properties`.
    pub(crate) settings: Vec<(&'static str, String)>,
}

/// A running cluster. Dropping it kills all nodes and removes their data.
#[derive(Debug)]
pub(crate) struct KafkaCluster {
    options: KafkaOptions,
    directory: PathBuf,
    bootstrap: String,
    tls_bootstrap: String,
    /// In the order of their ids, from 1.
    nodes: Vec<Child>,
}

impl KafkaCluster {
    /// Starts all nodes and waits until each of them knows all others.
    pub(crate) fn start(options: &KafkaOptions) -> Result<Self, ApacheKafkaError> {
        let KafkaOptions { directory, nodes, .. } = options;
        if directory.exists() {
            fs::remove_dir_all(directory).map_err(io_error("emptying", directory))?;
        }
        fs::create_dir_all(directory).map_err(io_error("creating", directory))?;
        let ports = free_ports(3 * nodes).map_err(Box::new)?;
        let (brokers, others) = ports.split_at(*nodes);
        let (controllers, encrypted) = others.split_at(*nodes);
        let addresses = |ports: &[u16]| {
            let addresses: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
            addresses.join(",")
        };
        let voters: Vec<String> =
            (1..).zip(controllers).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
        let mut cluster = Self {
            options: options.clone(),
            directory: directory.clone(),
            bootstrap: addresses(brokers),
            tls_bootstrap: addresses(encrypted),
            nodes: Vec::new(),
        };
        for (id, ((broker, controller), encrypted)) in
            (1..).zip(brokers.iter().zip(controllers).zip(encrypted))
        {
            let text = properties(id, [*broker, *controller, *encrypted], &voters.join(","), options);
            format_node(options, id, &text)?;
        }
        // A node gives up after a minute without a quorum, so on a slow core it must not wait for formatting.
        for id in 1..=*nodes {
            cluster.nodes.push(start_node(options, id)?);
        }
        cluster.await_ready()?;
        Ok(cluster)
    }

    /// The Kafka addresses of all nodes.
    pub(crate) fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// The same of the listener with TLS, if there is one.
    pub(crate) fn tls_bootstrap(&self) -> &str {
        &self.tls_bootstrap
    }

    /// The release, from the name of the broker's jar file: `kafka_SCALA-RELEASE.jar`.
    pub(crate) fn version(&self) -> Option<String> {
        fs::read_dir(&self.options.libs).ok()?.flatten().find_map(|entry| {
            let name = entry.file_name();
            let (_, release) =
                name.to_str()?.strip_prefix("kafka_")?.strip_suffix(".jar")?.split_once('-')?;
            Some(release.to_owned())
        })
    }

    /// The process ids of all nodes.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Child::id).collect()
    }

    /// Kills a node (SIGKILL) and waits for its process to end.
    pub(crate) fn kill(&mut self, id: u32) -> Result<(), ApacheKafkaError> {
        let directory = self.directory.clone();
        let node = self.node(id)?;
        node.kill().and_then(|()| node.wait()).map_err(io_error("killing a node in", &directory))?;
        Ok(())
    }

    /// Restarts a killed node and waits until every node knows all others.
    pub(crate) fn restart(&mut self, id: u32) -> Result<(), ApacheKafkaError> {
        let started = start_node(&self.options, id as usize)?;
        *self.node(id)? = started;
        self.await_ready()
    }

    fn node(&mut self, id: u32) -> Result<&mut Child, ApacheKafkaError> {
        let node = (id as usize).checked_sub(1).and_then(|index| self.nodes.get_mut(index));
        node.ok_or_else(|| ApacheKafkaError::Io {
            operation: format!("looking for node {id}"),
            source: io::ErrorKind::NotFound.into(),
        })
    }

    fn await_ready(&self) -> Result<(), ApacheKafkaError> {
        for address in self.bootstrap.split(',') {
            wait::until(format!("Apache Kafka at {address} to know all nodes"), DEADLINE, || {
                let client = ClusterClient::new(address).map_err(|error| error.to_string())?;
                let brokers = client.brokers().map_err(|error| error.to_string())?;
                if brokers.len() == self.nodes.len() { Ok(()) } else { Err(format!("it knows {brokers:?}")) }
            })
            .map_err(|source| ApacheKafkaError::TimedOut { source, directory: self.directory.clone() })?;
        }
        Ok(())
    }
}

impl Drop for KafkaCluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // The node may have ended already; an error changes nothing here.
            let _ = node.kill();
            let _ = node.wait();
        }
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn properties(
    id: usize,
    [broker, controller, encrypted]: [u16; 3],
    voters: &str,
    options: &KafkaOptions,
) -> String {
    let KafkaOptions { directory, nodes, settings, certificates, .. } = options;
    let additional: String = settings.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    let tls = certificates.as_ref().map(|folder| {
        let keystore = folder.join("keystore.pem");
        (
            format!(",SSL://127.0.0.1:{encrypted}"),
            format!(
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT\n\
                 ssl.keystore.type=PEM\nssl.keystore.location={}\n",
                keystore.display()
            ),
        )
    });
    let (tls_listener, tls_settings) = tls.unwrap_or_default();
    format!(
        "process.roles=broker,controller\n\
         node.id={id}\n\
         controller.quorum.voters={voters}\n\
         listeners=PLAINTEXT://127.0.0.1:{broker},CONTROLLER://127.0.0.1:{controller}{tls_listener}\n\
         advertised.listeners=PLAINTEXT://127.0.0.1:{broker}{tls_listener}\n\
         controller.listener.names=CONTROLLER\n\
         inter.broker.listener.name=PLAINTEXT\n\
         log.dirs={}\n\
         default.replication.factor={nodes}\n\
         offsets.topic.replication.factor={nodes}\n\
         min.insync.replicas={}\n{tls_settings}{additional}",
        directory.join(format!("data-{id}")).display(),
        nodes / 2 + 1,
    )
}

fn properties_file(directory: &Path, id: usize) -> PathBuf {
    directory.join(format!("{id}.properties"))
}

/// Formats the storage of a node.
fn format_node(options: &KafkaOptions, id: usize, properties: &str) -> Result<(), ApacheKafkaError> {
    let KafkaOptions { libs, directory, .. } = options;
    let path = properties_file(directory, id);
    fs::write(&path, properties).map_err(io_error("writing", &path))?;
    let formatted = Command::new("java")
        .arg("-cp")
        .arg(libs.join("*"))
        .args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"])
        .arg(&path)
        .output()
        .map_err(io_error("starting java for", &path))?;
    if formatted.status.success() {
        return Ok(());
    }
    let output = [formatted.stdout, formatted.stderr].concat();
    let output = String::from_utf8_lossy(&output).into_owned();
    Err(ApacheKafkaError::Format { directory: directory.clone(), output })
}

fn start_node(options: &KafkaOptions, id: usize) -> Result<Child, ApacheKafkaError> {
    let KafkaOptions { libs, directory, heap, .. } = options;
    let path = properties_file(directory, id);
    let log_path = directory.join(format!("{id}.log"));
    let log =
        File::options().create(true).append(true).open(&log_path).map_err(io_error("opening", &log_path))?;
    let stderr = log.try_clone().map_err(io_error("opening", &log_path))?;
    Command::new("java")
        .args([format!("-Xmx{heap}"), format!("-Xms{heap}")])
        // Kafka's own start script chooses this collector. On one core, the JVM would choose another.
        .arg("-XX:+UseG1GC")
        .arg("-cp")
        .arg(libs.join("*"))
        .arg("kafka.Kafka")
        .arg(&path)
        .stdin(Stdio::null())
        .stdout(log)
        .stderr(stderr)
        .spawn()
        .map_err(io_error("starting java for", &path))
}

fn io_error(operation: &str, path: &Path) -> impl FnOnce(io::Error) -> ApacheKafkaError {
    let operation = format!("{operation} {}", path.display());
    move |source| ApacheKafkaError::Io { operation, source }
}
