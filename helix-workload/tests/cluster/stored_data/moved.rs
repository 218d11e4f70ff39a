//! A stored topic whose partitions have moved: two of three nodes have released each of them.

use helix_workload::cluster::Cluster;

use super::assigned::run;
use super::contents::{self, MESSAGES, PARTITIONS};

/// The lowest format version in which partitions move.
pub(crate) const FROM: u32 = 9;
const TOPIC: &str = "moved";

fn resize(cluster: &Cluster, replicas: usize) {
    run(cluster, &["topics", "alter", TOPIC, "--replication-factor", &replicas.to_string()]);
}

pub(crate) fn write(cluster: &Cluster) {
    run(cluster, &["topics", "create", TOPIC, "--partitions", &PARTITIONS.to_string()]);
    contents::write(cluster, TOPIC, 0);
    resize(cluster, 1);
}

/// The partitions return to the nodes that have released them.
pub(crate) fn check(cluster: &Cluster) {
    resize(cluster, cluster.ids().len());
    (0..PARTITIONS).for_each(|partition| contents::read(cluster, TOPIC, partition, 0..MESSAGES));
}
