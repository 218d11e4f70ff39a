//! Members of the consumer protocol (KIP-848) keep their partitions while nodes restart or others leave.

use std::collections::BTreeSet;

use helix_workload::client::{ClusterClient, TopicSpec};
use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::groups::{ConsumerGroup, MemberStates};

use crate::support::{OrPanic, await_can_stop, await_newest_level, start_cluster};

const NODES: u32 = 3;
/// The session timeout keeps its default, so that a busy machine removes no member.
const SHORT_INTERVALS: [(&str, &str); 3] = [
    ("group.consumer.min.heartbeat.interval.ms", "250"),
    ("group.consumer.heartbeat.interval.ms", "250"),
    ("group.consumer.assignment.interval.ms", "100"),
];

fn stable_group(name: &str, members: usize, partitions: u32) -> (Cluster, ConsumerGroup, MemberStates) {
    let cluster = start_cluster(name, NODES, &SHORT_INTERVALS);
    await_newest_level(&cluster);
    let topic = TopicSpec::new("topic", partitions, Some(NODES));
    ClusterClient::new(&cluster.bootstrap()).or_panic().ensure_topic(&topic, DEADLINE).or_panic();
    let mut group = ConsumerGroup::connect(&cluster.bootstrap(), "group", &topic, members).or_panic();
    group.join();
    let states = group.await_stable(DEADLINE).or_panic();
    (cluster, group, states)
}

#[test]
fn a_rolling_restart_revokes_no_partition() {
    let (mut cluster, mut group, before) = stable_group("groups-rolling-restart", 10, 25);
    for node in cluster.ids() {
        await_can_stop(&cluster, node, 200);
        cluster.stop(node).or_panic();
        assert_eq!(group.await_heartbeats(DEADLINE).or_panic(), before, "without node {node}");
        cluster.start_node(node).or_panic();
        cluster.await_ready().or_panic();
        assert_eq!(group.await_heartbeats(DEADLINE).or_panic(), before, "after the start of node {node}");
    }
    group.await_described_as_stable(DEADLINE).or_panic();
}

#[test]
fn only_the_partitions_of_a_member_that_leaves_move() {
    const LEAVER: usize = 42;
    let (_cluster, mut group, before) = stable_group("groups-member-leaves", 100, 250);
    group.leave([LEAVER]).or_panic();
    let after = group.await_stable(DEADLINE).or_panic();
    group.await_described_as_stable(DEADLINE).or_panic();
    assert_eq!(after.len(), 99);
    let mut moved = BTreeSet::new();
    for (number, now) in &after {
        let earlier = &before[number];
        assert_eq!((now.revoked, now.fenced), (earlier.revoked, 0), "member {number}: {earlier:?}, {now:?}");
        moved.extend(now.partitions.difference(&earlier.partitions).copied());
    }
    assert_eq!(moved, before[&LEAVER].partitions);
}
