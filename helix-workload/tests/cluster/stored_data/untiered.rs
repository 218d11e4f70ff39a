//! A topic whose history was deleted when its tiering was switched off.

use helix_workload::cluster::Cluster;

use super::assigned::run;
use super::contents::{MESSAGES, PARTITIONS};
use super::tiered;

/// The lowest format version in which `remote.log.delete.on.disable` deletes.
pub(crate) const FROM: u32 = 25;
const TOPIC: &str = "untiered";

pub(crate) fn write(cluster: &Cluster) {
    tiered::create(cluster, TOPIC);
    let settings = ["remote.storage.enable=false", "remote.log.delete.on.disable=true"];
    run(cluster, &["configs", "set", "--topic", TOPIC, settings[0], settings[1]]);
}

pub(crate) fn check(cluster: &Cluster) {
    let found = run(cluster, &["topics", "describe", TOPIC]).to_string();
    assert_eq!(
        found.matches(&format!("\"first_offset\":{MESSAGES},")).count(),
        PARTITIONS as usize,
        "{found}"
    );
}
