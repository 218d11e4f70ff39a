//! Mirrors between two nodes, with the program as the copier.

mod access;
mod backups;
mod caveats;
mod copying;
mod gaps;
mod losses;
mod msk;
mod refusals;
mod rollbacks;
mod standby;
mod troubles;

use std::path::Path;

use helix_platform::levels::Level;
use serde_json::Value;

use crate::program::{Cluster, Ran, assert_has};
use crate::support::node::{Node, assignments, free_address, until};
use crate::support::process::{Process, program};
use crate::support::writer::FEW_COORDINATORS;

const SETTINGS: [&str; 5] = [
    FEW_COORDINATORS,
    "offsets.topic.num.partitions=2",
    "group.initial.rebalance.delay.ms=0",
    "log.cleaner.backoff.ms=100",
    "log.retention.check.interval.ms=100",
];

struct Pair {
    source: Cluster,
    helix: Cluster,
}

/// Waits until the node serves.
async fn ready(node: Node) -> Cluster {
    node.connect().await;
    Cluster { node }
}

async fn in_directory(directory: &Path) -> Cluster {
    ready(Node::of_release(
        Level::NEWEST,
        directory,
        [&free_address(), &free_address()],
        &assignments(&SETTINGS),
    ))
    .await
}

impl Pair {
    /// Only the source keeps records for ever by default.
    async fn start() -> Self {
        let nodes =
            [Node::alone(&[&SETTINGS[..], &["log.retention.ms=-1"]].concat()), Node::alone(&SETTINGS)];
        let [source, helix] = nodes.map(ready);
        Self { source: source.await, helix: helix.await }
    }

    fn mirror(&self, line: &str) -> Ran {
        self.helix.run(&format!("mirror {line} --source {}", self.source.node.kafka))
    }

    /// A running copier, and the address of its metrics.
    fn copier(&self) -> (Process, String) {
        self.copier_with(&[])
    }

    fn copier_with(&self, flags: &[&str]) -> (Process, String) {
        let (source, helix, http) = (&self.source.node.kafka, &self.helix.node.kafka, free_address());
        (
            Process::start(
                program(&["mirror", "run", "--source", source, "-b", helix, "--metrics-listen", &http])
                    .args(flags),
            ),
            http,
        )
    }

    /// Creates a topic in the source if it is missing, and writes a record for each word.
    fn write(&self, topic: &str, words: &str) {
        self.source.run(&format!("topics create {topic} --if-not-exists")).ok();
        self.source.run_with(&format!("produce {topic} --partition 0"), &words.replace(' ', "\n")).ok();
    }

    /// The status of partition 0.
    fn status(&self, topic: &str) -> Value {
        self.mirror(&format!("status {topic} --json")).json()[0].take()
    }

    /// Waits until the mirror has exactly these records.
    async fn until_copied(&self, topic: &str, expected: &str) {
        until("the copies", async || (records(&self.helix, topic) == expected).then_some(())).await;
    }
}

/// `OFFSET:VALUE` for each record.
fn records(cluster: &Cluster, topic: &str) -> String {
    let lines = cluster.run(&format!("consume {topic} --json")).out;
    let records = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    Vec::from_iter(records.map(|it| format!("{}:{}", it["offset"], it["value"].as_str().unwrap_or("null"))))
        .join(" ")
}
