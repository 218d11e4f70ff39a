//! Brings the marker of a decided transaction to each of its partitions.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use helix_kafka::batch::Marker;
use helix_platform::ids::NodeId;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use helix_replication::partition::append::request::Role;

use super::state::Member;
use crate::coordinator::groups::GroupCall;
use crate::coordinator::groups::topic::GroupCoordinators;
use crate::coordinator::node_call::{CALL_BACKOFF, Callee};

/// Returns once every partition has committed the marker, or is deleted.
pub(super) async fn deliver(groups: &GroupCoordinators, marker: Marker, mut members: Vec<Member>) {
    let (broker, mut backoff) = (groups.broker(), CALL_BACKOFF);
    loop {
        let image = broker.image();
        let mut by_leader: BTreeMap<Option<NodeId>, Vec<Member>> = BTreeMap::new();
        for member in members.into_iter().filter(|it| !image.was_deleted(&it.topic, it.partition, it.group)) {
            by_leader.entry(broker.running_leader(member.group)).or_default().push(member);
        }
        let calls = by_leader.into_iter().map(|(leader, members)| send(groups, leader, marker, members));
        members = join_all(calls).await.concat();
        if members.is_empty() {
            return;
        }
        backoff.pause().await;
    }
}

/// Returns the partitions that may still lack the marker.
async fn send(
    groups: &GroupCoordinators,
    leader: Option<NodeId>,
    marker: Marker,
    mut members: Vec<Member>,
) -> Vec<Member> {
    let written: Vec<bool> = match leader {
        Some(node) if node == groups.broker().node() => write_here(groups, marker, &members).await,
        Some(node) => {
            Callee::new(groups.broker(), node).end(marker, members.clone()).await.unwrap_or_default()
        }
        None => Vec::new(),
    };
    let mut written = written.into_iter();
    members.retain(|_| written.next() != Some(true));
    members
}

/// Writes the marker to those of the partitions that this node leads. Says for each whether that is
/// committed.
pub async fn write_here(groups: &GroupCoordinators, marker: Marker, members: &[Member]) -> Vec<bool> {
    join_all(members.iter().map(|member| write(groups, marker, member))).await
}

async fn write(groups: &GroupCoordinators, marker: Marker, member: &Member) -> bool {
    let broker = groups.broker();
    if member.topic == GROUPS_TOPIC {
        // The groups must have the offsets before the transaction counts as complete.
        let call = |reply| GroupCall::EndTransaction(marker, reply);
        return groups.call_partition(member.partition as usize, member.group, call).await == Ok(true);
    }
    let Some(view) = broker.partition(member.group) else { return false };
    broker.append_own(&view, marker.batch(broker.env().stamp_ms()), Role::Marker(marker), None).await.is_ok()
}
