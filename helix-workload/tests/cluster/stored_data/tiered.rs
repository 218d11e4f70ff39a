//! A topic whose first records are only in the store, which is a folder beside the nodes.

use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::wait;

use super::assigned::run;
use super::contents::{self, MESSAGES, PARTITIONS};
use crate::support::OrPanic;

/// The lowest format version with tiered topics.
pub(crate) const FROM: u32 = 13;
pub(crate) const FOLDER: &str = "store";
const TOPIC: &str = "tiered";

pub(crate) fn write(cluster: &Cluster) {
    create(cluster, TOPIC);
}

pub(crate) fn create(cluster: &Cluster, topic: &str) {
    run(cluster, &["topics", "create", topic, "--partitions", &PARTITIONS.to_string()]);
    run(
        cluster,
        &[
            "configs",
            "set",
            "--topic",
            topic,
            "remote.storage.enable=true",
            "segment.ms=1",
            "local.retention.ms=0",
        ],
    );
    write_round(cluster, topic, 0);
}

fn write_round(cluster: &Cluster, topic: &str, round: i64) {
    contents::write(cluster, topic, round);
    let trimmed = format!("\"local_start\":{},", (round + 1) * MESSAGES);
    wait::until("the trim", DEADLINE, || {
        let found = run(cluster, &["topics", "describe", topic]).to_string();
        if found.matches(&trimmed).count() == PARTITIONS as usize { Ok(()) } else { Err(found) }
    })
    .or_panic();
}

pub(crate) fn check(cluster: &Cluster) {
    write_round(cluster, TOPIC, 1);
    (0..PARTITIONS).for_each(|partition| contents::read(cluster, TOPIC, partition, 0..2 * MESSAGES));
}
