//! Groups whose members don't get past a message.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use axum::http::StatusCode;
use helix_api::monitor::{Affected, reports};
use helix_platform::ops::journal::{NO_COMMIT, Stall};
use helix_platform::ordered::OrderBy;
use helix_platform::security::acl::{Operation, ResourceKind};

use super::survey::{self, Surveyed};
use crate::cluster::alarms::{Alarm, Level, Link};
use crate::http::turns::Turns;
use crate::login::viewer::Viewer;
use crate::words::age;

/// The most groups that have an alarm of their own.
const MAX_ALARMS: usize = 5;

/// The stalls that the user may see, by group, the oldest first.
pub(crate) type Stalls = BTreeMap<String, Vec<Stuck>>;

pub(crate) struct Stuck {
    pub(super) stall: Stall,
    /// The first offset that the group has not read.
    unread: i64,
}

pub(super) async fn stalls(viewer: &Viewer) -> Stalls {
    stalls_after(viewer, async {}).await
}

/// The same for a question without a turn. It waits for one only if there are groups to describe.
pub(crate) async fn stalls_in_turn(viewer: &Viewer, turns: &Turns) -> Stalls {
    stalls_after(viewer, turns.take_after(viewer.name(), async {})).await
}

async fn stalls_after(viewer: &Viewer, turn: impl Future<Output: Send>) -> Stalls {
    let mut reported = reports::stalls(&viewer.services).await;
    reported.retain(|stall| {
        viewer.sees(Operation::Describe, ResourceKind::Topic, &stall.topic)
            && viewer.sees(Operation::Describe, ResourceKind::Group, &stall.group)
    });
    if reported.is_empty() {
        return Stalls::new();
    }
    let _turn = turn.await;
    let ids = BTreeSet::from_iter(reported.iter().map(|stall| &stall.group)).into_iter();
    let ids = ids.filter_map(|id| Some((id.clone(), viewer.services.groups.node_of(id)?))).collect();
    let uncommitted = reported.iter().filter(|it| it.offset == NO_COMMIT).map(|it| &it.topic).collect();
    let (groups, extents) = tokio::join!(survey::groups(viewer, ids), survey::extents(viewer, uncommitted));
    let groups = groups.iter().map(|group| (&group.id, group)).collect::<HashMap<_, _>>();
    let mut all = Stalls::new();
    for stall in reported.into_iter().filter(|it| groups.get(&it.group).is_none_or(|group| lasts(it, group)))
    {
        let extent =
            extents.get(&stall.topic).and_then(|it| it.partitions.get(stall.partition as usize)?.as_ref());
        let unread = match (stall.offset, extent) {
            (NO_COMMIT, Some(extent)) if extent.lag(None) > 0 => extent.oldest,
            (NO_COMMIT, _) => continue,
            (offset, _) => offset,
        };
        all.entry(stall.group.clone()).or_default().push(Stuck { stall, unread });
    }
    all
}

/// Not if the group has moved on, or no longer reads the partition. A silent coordinator ends no alarm.
fn lasts(stall: &Stall, group: &Surveyed) -> bool {
    let (described, commits) = match (&group.described, &group.commits) {
        (Ok(described), Ok(commits)) => (described, commits),
        (Err(refusal), _) | (_, Err(refusal)) => return refusal.status != StatusCode::FORBIDDEN,
    };
    let offset =
        commits.get(&stall.topic).and_then(|it| it.get(&stall.partition)).map_or(NO_COMMIT, |it| it.offset);
    let is_unassigned =
        described.topics().next().is_none() && !described.has_hidden_topics && !described.is_dead();
    offset == stall.offset && (is_unassigned || described.reader(&stall.topic, stall.partition).is_some())
}

/// An alarm for each of the groups that have been stuck longest.
pub(crate) fn alarms(stalls: &Stalls) -> Vec<Alarm> {
    let mut groups: Vec<&Vec<Stuck>> = stalls.values().collect();
    // Nodes differ a little on ages, which must not change the order with each answer.
    groups.order_by_key(|stalls| (stalls[0].stall.offset == NO_COMMIT, -stalls[0].stall.age_ms / 60_000));
    let mut alarms: Vec<Alarm> = groups.iter().take(MAX_ALARMS).map(|stalls| alarm(stalls)).collect();
    if groups.len() > MAX_ALARMS {
        let title = format!("{} groups are stuck in all", groups.len());
        alarms.push(Alarm::new(Level::Warning, title, "The list of groups marks them.".to_owned()));
    }
    alarms
}

fn alarm(stalls: &[Stuck]) -> Alarm {
    let Stall { group, topic, partition, offset: committed, age_ms } = stalls[0].stall.clone();
    let offset = stalls[0].unread;
    let mut places = Affected::default();
    stalls
        .iter()
        .for_each(|Stuck { stall, .. }| places.add(&stall.topic, stall.partition.unsigned_abs() as usize));
    let mut advice = format!(
        "It has not moved past offset {offset} of {topic}-{partition} for {}, although messages are waiting. \
         Check that message and the consumer's log.",
        age(age_ms)
    );
    if committed == NO_COMMIT {
        advice += " It has never committed there, so it may instead have begun at the end, or keep its offsets elsewhere. A commit ends this alarm.";
    }
    let title = format!("Group {group} is stuck in {}", places.names());
    let links = vec![Link::Message { topic, partition, offset }, Link::Group { group }];
    Alarm { links, ..Alarm::new(Level::Warning, title, advice) }
}
