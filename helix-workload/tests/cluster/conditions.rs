//! What operators see and do when a node is demoted or lacks files.

use std::fs::{self, File};
use std::process::Command;

use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::wait;

use crate::support::{OrPanic, await_can_stop, await_newest_level, start_cluster};

/// Runs a command at node 1. Returns whether it has succeeded, and all of its output.
fn run(cluster: &Cluster, line: &str, input: &str) -> (bool, String) {
    let path = cluster.directory().join("input");
    fs::write(&path, input).or_panic();
    let mut command = Command::new(cluster.binary());
    command.args(line.split(' ')).args(["--bootstrap", &cluster.kafka_address(1)]);
    let output = command.stdin(File::open(path).or_panic()).output().or_panic();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn succeed(cluster: &Cluster, line: &str, input: &str) -> String {
    let (is_ok, said) = run(cluster, line, input);
    assert!(is_ok, "{line}: {said}");
    said
}

fn await_health(cluster: &Cluster, verdict: &str, detail: &str) {
    let found = wait::until(format!("{verdict}, {detail}"), DEADLINE, || {
        let (_, said) = run(cluster, "cluster health", "");
        if said.starts_with(verdict) && said.contains(detail) { Ok(()) } else { Err(said) }
    });
    found.or_panic();
}

#[test]
fn a_demoted_node_is_a_warning_and_refused_writes_are_an_outage() {
    let mut cluster = start_cluster("demoted", 3, &[]);
    await_newest_level(&cluster);
    succeed(&cluster, "topics create strict --partitions 6 --config min.insync.replicas=3", "");
    assert!(succeed(&cluster, "node demote 2", "").contains("leads nothing"));
    await_health(&cluster, "healthy", "node demote 2 --cancel");

    succeed(&cluster, "node demote 3", "");
    let (is_ok, said) = run(&cluster, "node demote 1", "");
    assert!(!is_ok && said.contains("no other node could lead"), "{said}");

    // Waiting would not cure it.
    let answer = await_can_stop(&cluster, 2, 200);
    assert!(answer.contains("min.insync.replicas"), "{answer}");
    cluster.stop(2).or_panic();
    await_health(&cluster, "unavailable", "6 partitions are below min.insync.replicas");
}

#[test]
fn a_new_topic_gets_no_records_of_a_topic_that_the_metadata_has_lost() {
    let mut cluster = start_cluster("lost-metadata", 1, &[("helix.wal.segment.bytes", "4194304")]);
    await_newest_level(&cluster);
    succeed(&cluster, "topics create bulk --partitions 1", "");
    succeed(&cluster, "topics create payroll --partitions 1", "");
    succeed(&cluster, "produce bulk", &format!("{}\n", "x".repeat(65_000)).repeat(160));
    succeed(&cluster, "produce payroll", "salary\n");
    cluster.stop(1).or_panic();

    let files = fs::read_dir(cluster.data_directory(1).join("wal")).or_panic().map(|it| it.or_panic().path());
    let oldest = files.filter(|path| path.extension().is_some_and(|kind| kind == "wal")).min();
    fs::remove_file(oldest.expect("the node has segments")).or_panic();
    fs::write(cluster.data_directory(1).join("accept-loss"), "").or_panic();
    cluster.start_all().or_panic();
    await_newest_level(&cluster);

    assert!(!succeed(&cluster, "topics list", "").contains("payroll"));
    for topic in ["first", "second"] {
        succeed(&cluster, &format!("topics create {topic} --partitions 1"), "");
        succeed(&cluster, &format!("produce {topic}"), "fresh\n");
        assert_eq!(succeed(&cluster, &format!("consume {topic}"), "").lines().next(), Some("fresh"));
    }
}
