//! A stored group of the consumer protocol: its configuration, and a static member that is away.

use std::process::Command;
use std::time::Duration;

use helix_workload::client::reader_config;
use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::server_binary::server_binary;
use helix_workload::wait;
use rdkafka::consumer::{BaseConsumer, Consumer};
use serde_json::Value;

use crate::support::OrPanic;

/// The lowest format version in which clusters store such groups.
pub(crate) const FROM: u32 = 8;
const GROUP: &str = "assigned";

pub(crate) fn run(cluster: &Cluster, arguments: &[&str]) -> Value {
    let mut command = Command::new(server_binary().or_panic());
    let output =
        command.args(arguments).args(["--json", "--bootstrap", &cluster.bootstrap()]).output().or_panic();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).or_panic()
}

pub(crate) fn write(cluster: &Cluster) {
    run(cluster, &["configs", "set", "--group", GROUP, "consumer.heartbeat.interval.ms=7000"]);
    let mut config = reader_config(&cluster.bootstrap());
    config.set("group.id", GROUP).set("group.protocol", "consumer").set("group.instance.id", "away");
    let member: BaseConsumer = config.set("auto.offset.reset", "latest").create().or_panic();
    member.subscribe(&["^pla.*"]).or_panic();
    let assigned = wait::until("an assignment", DEADLINE, || {
        let polled = member.poll(Duration::from_millis(10));
        if member.assignment().or_panic().count() > 0 { Ok(()) } else { Err(format!("{polled:?}")) }
    });
    assigned.or_panic();
}

pub(crate) fn check(cluster: &Cluster) {
    assert_eq!(run(cluster, &["configs", "describe", "--group", GROUP])[0]["value"], "7000");
    let group = run(cluster, &["groups", "describe", GROUP]);
    let row = &group["offsets"][1];
    assert!(
        row["topic"] == "plain" && row["member"].is_string() && row["member"] == row["target"],
        "{group}"
    );
}
