//! The commands of `helix-server` with which an operator changes the nodes of a [`Cluster`].

use std::fs::{self, File};
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::Deserialize;

use crate::cluster::Cluster;
use crate::wait;

/// Some commands return only when the records of a whole run are copied.
const COMMAND_DEADLINE: Duration = Duration::from_secs(120);

/// A command has failed, or the cluster is not as it should be.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// It could not be run.
    #[error("running a command: {0}")]
    Io(#[from] io::Error),
    /// It has returned an error, or has not returned in time.
    #[error("`helix-server {command}` failed ({status}):\n{output}")]
    Failed {
        /// Its arguments.
        command: String,
        /// Its exit status.
        status: String,
        /// What it has printed.
        output: String,
    },
    /// Its output is not the expected JSON.
    #[error("the output of `helix-server node status --json` is invalid: {0}")]
    Json(#[from] serde_json::Error),
    /// Something moves, or the cluster has other nodes.
    #[error("the cluster should be at rest with the nodes {expected:?}, but reports {status:?}")]
    NotAtRest {
        /// The nodes that it should have.
        expected: Vec<u32>,
        /// What it reports.
        status: Status,
    },
}

/// The output of `node status`.
#[derive(Debug, Deserialize)]
pub struct Status {
    /// All nodes, by id.
    pub nodes: Vec<NodeStatus>,
    /// The number of partitions that are moving.
    pub moving: usize,
}

/// One node of a [`Status`].
#[derive(Debug, Deserialize)]
pub struct NodeStatus {
    /// Its id.
    pub node: u32,
    /// `joining`, `active` or `draining`.
    pub state: String,
    /// Whether it should vote in the metadata group.
    pub votes: bool,
    /// The number of its replicas.
    pub replicas: usize,
}

impl Status {
    /// Whether the node belongs to the cluster.
    pub fn has(&self, node: u32) -> bool {
        self.nodes.iter().any(|one| one.node == node)
    }
}

/// Runs a command against the nodes that run and stay, and returns its standard output.
pub fn run(cluster: &Cluster, arguments: &[&str]) -> Result<String, OperatorError> {
    let [stdout, stderr] = ["command.stdout", "command.stderr"].map(|name| cluster.directory().join(name));
    let mut process = Command::new(cluster.binary())
        .args(arguments)
        .args(["--bootstrap", &cluster.kafka_addresses().join(",")])
        .stdin(Stdio::null())
        .stdout(File::create(&stdout)?)
        .stderr(File::create(&stderr)?)
        .spawn()?;
    let ended = wait::until("its end", COMMAND_DEADLINE, || {
        process.try_wait().map_err(|error| error.to_string())?.ok_or_else(|| "still running".to_owned())
    });
    let status = match ended {
        Ok(status) if status.success() => return Ok(fs::read_to_string(stdout)?),
        Ok(status) => status.to_string(),
        Err(late) => process.kill().and_then(|()| process.wait()).map(|_| late.to_string())?,
    };
    let output = fs::read_to_string(stdout)? + &fs::read_to_string(stderr)?;
    Err(OperatorError::Failed { command: arguments.join(" "), status, output })
}

/// Begins to drain a node, and does not wait.
pub fn begin_drain(cluster: &mut Cluster, node: u32) -> Result<(), OperatorError> {
    cluster.set_leaving(node, true);
    run(cluster, &["node", "drain", &node.to_string(), "--yes", "--no-wait"]).map(drop)
}

/// The nodes and the moves.
pub fn status(cluster: &Cluster) -> Result<Status, OperatorError> {
    Ok(serde_json::from_str(&run(cluster, &["node", "status", "--json"])?)?)
}

/// Waits until no node is joining or draining, and no partition moves. An error tells what they wait for.
pub fn await_rest(cluster: &Cluster) -> Result<(), OperatorError> {
    let mut outcome = run(cluster, &["node", "status", "--wait"]).map(drop);
    if let Err(OperatorError::Failed { output, .. }) = &mut outcome {
        *output += &run(cluster, &["node", "status"]).unwrap_or_else(|error| error.to_string());
    }
    outcome
}

/// Fails unless the cluster reports exactly its nodes, all of them active, and no move.
pub fn check_rest(cluster: &Cluster) -> Result<(), OperatorError> {
    let (expected, status) = (cluster.ids(), status(cluster)?);
    let reported = status.nodes.iter().map(|one| (one.node, one.state.as_str()));
    if status.moving == 0 && reported.eq(expected.iter().map(|node| (*node, "active"))) {
        return Ok(());
    }
    Err(OperatorError::NotAtRest { expected, status })
}
