//! A stored mirror with a copied offset, and a promoted one with local records.

use helix_workload::cluster::Cluster;

use super::assigned::run;
use super::contents::{self, MESSAGES, PARTITIONS};
use crate::support::start_cluster;

/// The lowest format version with mirrors.
pub(crate) const FROM: u32 = 12;
const TOPICS: [&str; 2] = ["mirror", "promoted"];
const FIRST_KEPT: i64 = 3;

pub(crate) fn write(cluster: &Cluster) {
    let source = start_cluster("stored-source", 1, &[("log.retention.ms", "-1")]);
    for topic in TOPICS {
        run(&source, &["topics", "create", topic, "--partitions", &PARTITIONS.to_string()]);
        contents::write(&source, topic, 0);
        run(&source, &["topics", "delete-records", topic, "--before", &FIRST_KEPT.to_string()]);
    }
    run(&source, &["groups", "reset-offsets", "copied", "--topic", "mirror", "--to", "5", "--execute"]);
    run(cluster, &["mirror", "run", "--once", "--source", &source.bootstrap()]);
    run(cluster, &["mirror", "promote", "promoted", "--force", "--no-gap"]);
    contents::write(cluster, "promoted", 1);
}

pub(crate) fn check(cluster: &Cluster) {
    let offsets = run(cluster, &["groups", "describe", "copied"]).to_string();
    assert_eq!(offsets.matches("\"offset\":5,").count(), PARTITIONS as usize, "{offsets}");
    let ends = run(cluster, &["mirror", "promote", "mirror", "promoted", "--force", "--no-gap"]).to_string();
    assert_eq!(ends.matches(&format!("\"end\":{MESSAGES}")).count(), 2 * PARTITIONS as usize, "{ends}");
    contents::write(cluster, "mirror", 1);
    for topic in TOPICS {
        (0..PARTITIONS)
            .for_each(|partition| contents::read(cluster, topic, partition, FIRST_KEPT..2 * MESSAGES));
    }
}
