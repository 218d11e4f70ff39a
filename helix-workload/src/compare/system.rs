//! The systems to measure, and what a load has to know about a running cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::kafka::KafkaCluster;

/// A system to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum System {
    /// Helix.
    Helix,
    /// Apache Kafka.
    Kafka,
}

impl System {
    pub(super) const ALL: [Self; 2] = [Self::Helix, Self::Kafka];
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Helix => "Helix",
            Self::Kafka => "Apache Kafka",
        })
    }
}

/// The addresses and processes of a cluster.
#[derive(Debug, Clone)]
pub(super) struct ClusterInfo {
    pub(super) bootstrap: String,
    pub(super) pids: Vec<u32>,
    /// `HOST:PORT` of each node's `/metrics`.
    pub(super) metrics: Vec<String>,
}

impl ClusterInfo {
    pub(super) fn of(cluster: &Cluster) -> Self {
        Self { bootstrap: cluster.bootstrap(), pids: cluster.pids(), metrics: cluster.http_addresses() }
    }

    pub(super) fn of_kafka(cluster: &KafkaCluster) -> Self {
        Self { bootstrap: cluster.bootstrap().to_owned(), pids: cluster.pids(), metrics: Vec::new() }
    }
}
