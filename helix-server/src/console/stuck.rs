//! Groups whose members don't get past a message.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::alarms::{Alarm, Level, Link};
use super::described_groups::{Described, describe};
use super::turns::Turns;
use super::viewer::Viewer;
use super::words::age;
use crate::ids::NodeId;
use crate::monitor::{Affected, reports};
use crate::ops::journal::Stall;
use crate::security::acl::{Operation, ResourceKind};

/// The most groups that have an alarm of their own.
const MAX_ALARMS: usize = 5;

/// The stalls that the user may see, by group, the oldest first.
pub(super) type Stalls = BTreeMap<String, Vec<Stall>>;

pub(super) async fn stalls(viewer: &Viewer) -> Stalls {
    stalls_after(viewer, async {}).await
}

/// The same for a question without a turn. It waits for one only if there are groups to describe.
pub(super) async fn stalls_in_turn(viewer: &Viewer, turns: &Turns) -> Stalls {
    stalls_after(viewer, turns.take_after(viewer.name(), async {})).await
}

async fn stalls_after(viewer: &Viewer, turn: impl Future<Output: Send>) -> Stalls {
    let reported = reports::stalls(&viewer.services).await;
    if reported.values().flatten().all(Vec::is_empty) {
        return Stalls::new();
    }
    let _turn = turn.await;
    let checked = reported.into_iter().filter_map(|(node, stalls)| Some(confirmed(viewer, node, stalls?)));
    let mut all = Stalls::new();
    for stall in join_all(checked).await.into_iter().flatten() {
        all.entry(stall.group.clone()).or_default().push(stall);
    }
    all
}

/// Leaves out old commits in partitions that the members no longer read. The coordinator checks the right to
/// see each group.
async fn confirmed(viewer: &Viewer, node: NodeId, mut stalls: Vec<Stall>) -> Vec<Stall> {
    stalls.retain(|stall| {
        viewer.sees(Operation::Describe, ResourceKind::Topic, &stall.topic)
            && viewer.sees(Operation::Describe, ResourceKind::Group, &stall.group)
    });
    let mut ids: Vec<String> = stalls.iter().map(|stall| stall.group.clone()).collect();
    ids.sort_unstable();
    ids.dedup();
    if !ids.is_empty() {
        let groups = describe(viewer, node, &ids).await.unwrap_or_default();
        let is_read = |group: &Described, stall: &Stall| {
            (group.topics().next().is_none() && !group.has_hidden_topics)
                || group.reader(&stall.topic, stall.partition).is_some()
        };
        stalls.retain(|stall| groups.get(&stall.group).into_iter().flatten().any(|it| is_read(it, stall)));
    }
    stalls
}

/// An alarm for each of the groups that have been stuck longest.
pub(super) fn alarms(stalls: &Stalls) -> Vec<Alarm> {
    let mut groups: Vec<&Vec<Stall>> = stalls.values().collect();
    groups.sort_by_key(|stalls| -stalls[0].age_ms);
    let mut alarms: Vec<Alarm> = groups.iter().take(MAX_ALARMS).map(|stalls| alarm(stalls)).collect();
    if groups.len() > MAX_ALARMS {
        let title = format!("{} groups are stuck in all", groups.len());
        alarms.push(Alarm::new(Level::Warning, title, "The list of groups marks them.".to_owned()));
    }
    alarms
}

fn alarm(stalls: &[Stall]) -> Alarm {
    let Stall { group, topic, partition, offset, age_ms } = stalls[0].clone();
    let mut places = Affected::default();
    stalls.iter().for_each(|stall| places.add(&stall.topic, stall.partition.unsigned_abs() as usize));
    let advice = format!(
        "It has not moved past offset {offset} of {topic}-{partition} for {}, although messages are waiting. \
         Check that message and the consumer's log.",
        age(age_ms)
    );
    let title = format!("Group {group} is stuck in {}", places.names());
    let links = vec![Link::Message { topic, partition, offset }, Link::Group { group }];
    Alarm { links, ..Alarm::new(Level::Warning, title, advice) }
}
