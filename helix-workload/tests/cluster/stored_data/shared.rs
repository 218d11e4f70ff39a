//! A share group with an accepted record, and one whose delivery has failed.

use std::fs::File;
use std::process::Command;
use std::time::Duration;

use helix_workload::cluster::Cluster;
use helix_workload::server_binary::server_binary;
use helix_workload::wait;

use super::assigned::run;
use super::contents::MESSAGES;
use crate::support::OrPanic;

/// The lowest format version with share groups.
pub(crate) const FROM: u32 = 15;
const CONSUME: [&str; 6] = ["consume", "plain", "--share-group", "workers", "--follow", "-n1"];

pub(crate) fn write(cluster: &Cluster) {
    run(
        cluster,
        &["groups", "reset-offsets", "workers", "--share", "--topic", "plain:0", "--to=-2", "--execute"],
    );
    run(cluster, &["configs", "set", "--group", "workers", "share.delivery.count.limit=2"]);
    assert_eq!(run(cluster, &CONSUME)["offset"], MESSAGES - 2);
    fail_a_delivery(cluster);
}

fn fail_a_delivery(cluster: &Cluster) {
    let (mut command, full) =
        (Command::new(server_binary().or_panic()), File::create("/dev/full").or_panic());
    let output = command.args(CONSUME).args(["-b", &cluster.bootstrap()]).stdout(full).output().or_panic();
    assert!(String::from_utf8_lossy(&output.stderr).contains("No space"), "{output:?}");
}

/// The second failure is the last only if the first one was stored.
pub(crate) fn check(cluster: &Cluster) {
    let start = || run(cluster, &["groups", "describe", "workers"])["offsets"][0]["offset"].take();
    assert_eq!(start(), MESSAGES - 1);
    fail_a_delivery(cluster);
    wait::until("the limit", Duration::from_secs(60), || {
        if start() == MESSAGES { Ok(()) } else { Err(start().to_string()) }
    })
    .or_panic();
}
