//! A topic with the history of a lost cluster.

use std::process::Command;

use helix_workload::cluster::Cluster;

use super::assigned::run;
use super::contents::{self, MESSAGES, PARTITIONS};
use super::{prepare, tiered};
use crate::support::{OrPanic, await_newest_level};

/// The lowest format version with attached history.
pub(crate) const FROM: u32 = 17;
const TOPIC: &str = "attached";

pub(crate) fn write(cluster: &Cluster) {
    let mut lost = prepare("stored-lost", 1);
    lost.start_all().or_panic();
    await_newest_level(&lost);
    tiered::create(&lost, TOPIC);
    lost.stop(1).or_panic();
    super::run(
        Command::new("cp").arg("-r").arg(lost.directory().join(tiered::FOLDER)).arg(cluster.directory()),
    );
    let mut folders = std::fs::read_dir(lost.directory().join(tiered::FOLDER)).or_panic();
    let lost_id = folders.next().expect("its folder").or_panic().file_name().to_string_lossy().into_owned();
    let url = format!("file://{}", cluster.directory().join(tiered::FOLDER).display());
    let replicas = cluster.ids().len().to_string();
    run(
        cluster,
        &["tier", "attach", &url, "--no-gap", "--take-over", "--override-owner", &lost_id, "-r", &replicas],
    );
}

pub(crate) fn check(cluster: &Cluster) {
    contents::write(cluster, TOPIC, 1);
    (0..PARTITIONS).for_each(|partition| contents::read(cluster, TOPIC, partition, 0..2 * MESSAGES));
}
