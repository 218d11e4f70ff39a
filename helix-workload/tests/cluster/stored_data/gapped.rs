//! A restored topic whose partitions continue after a gap.

use helix_workload::cluster::Cluster;

use super::assigned::run;
use super::contents::{MESSAGES, PARTITIONS};
use crate::support::OrPanic;

/// The lowest format version with losses on record.
pub(crate) const FROM: u32 = 26;
const TOPIC: &str = "gapped";
/// Two entries lead over it.
const GAP: i64 = 3_000_000_000;

pub(crate) fn write(cluster: &Cluster) {
    let folder = tempfile::tempdir().or_panic();
    let url = format!("file://{}", folder.path().display());
    run(cluster, &["backup", "run", &url, "--once", "--topics", "attached", "--allow-missing-users"]);
    let restore =
        ["backup", "restore", &url, "--topic", "attached", "--as", TOPIC, "--gap", &GAP.to_string()];
    run(cluster, &[&restore[..], &["--config", "remote.storage.enable=false"]].concat());
}

pub(crate) fn check(cluster: &Cluster) {
    let found = &run(cluster, &["topics", "describe", TOPIC])[0];
    for number in 0..PARTITIONS as usize {
        let (loss, next) = (&found["losses"][number], &found["partitions"][number]["next_offset"]);
        assert!(loss["lost_from"] == MESSAGES && loss["continues_at"] == MESSAGES + GAP, "{found}");
        assert_eq!(*next, MESSAGES + GAP, "{found}");
    }
}
