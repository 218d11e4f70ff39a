//! Consumer groups with their members and their lag.

mod archived;
mod described;
mod held;
mod lag;
pub(crate) mod members;
pub(crate) mod resets;
pub(crate) mod stuck;
mod survey;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use helix_broker::coordinator::share::held::Held;
use helix_kafka::wire::described::SHARE;
use helix_platform::ids::NodeId;
use helix_platform::ordered::OrderBy;
use helix_platform::security::acl::Operation;
use serde::{Deserialize, Serialize};

use self::archived::Archived;
use self::described::{Described, Member};
use self::lag::{Commits, Extents, Lag};
use self::stuck::Stuck;
use self::survey::Surveyed;
use super::cluster::alarms::Alarm;
use super::cluster::transactions;
use super::http::pages::{Order, Page, Wanted};
use super::http::refusal::Refusal;
use super::login::viewer::Viewer;

/// The groups that the user may see.
#[derive(Debug, Serialize)]
pub(super) struct Groups {
    #[serde(flatten)]
    list: Page<GroupRow>,
    /// Why the list may lack groups.
    missing: Vec<String>,
}

/// What the coordinator doesn't tell is `None`.
#[derive(Debug, Serialize)]
pub(super) struct GroupRow {
    group: String,
    state: Option<String>,
    protocol: Option<&'static str>,
    members: Option<usize>,
    #[serde(flatten)]
    lag: Lag,
    /// The lag leaves out topics that the user may not see.
    has_hidden_topics: bool,
    /// The partitions of the topics that it reads.
    partitions: Option<usize>,
    is_stuck: bool,
    coordinator: NodeId,
}

#[derive(Debug, Serialize)]
pub(super) struct Group {
    group: String,
    state: String,
    protocol: &'static str,
    coordinator: NodeId,
    #[serde(flatten)]
    lag: Lag,
    /// The lag leaves out topics that the user may not see.
    has_hidden_topics: bool,
    is_stuck: bool,
    members: Vec<Member>,
    offsets: Page<OffsetRow>,
    topics: Vec<String>,
    /// Where it is stuck, and transactions that hold up the topics that it reads.
    alarms: Vec<Alarm>,
    /// Only in a share group.
    held: Option<Held>,
    given_up: Option<Archived>,
}

#[derive(Debug, Serialize)]
struct OffsetRow {
    topic: String,
    partition: i32,
    committed: Option<i64>,
    /// The first offset that it has not read and that still exists.
    next: Option<i64>,
    newest: Option<i64>,
    lag: Option<i64>,
    is_stuck: bool,
    /// The client id of the member that has the partition.
    reader: Option<String>,
}

/// Asks for one group and a page of its offsets.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupQuestion {
    group: String,
    #[serde(default)]
    page: usize,
    #[serde(default)]
    sort: Order,
}

/// Asks for the groups that read a topic.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConsumersQuestion {
    topic: String,
    #[serde(default)]
    page: usize,
}

pub(super) async fn list(viewer: &Viewer, wanted: &Wanted) -> Groups {
    let (mut ids, missing) = survey::ids(viewer).await;
    ids.retain(|(id, _)| wanted.names(id));
    if wanted.sort == Order::Lag {
        let all = rows(viewer, survey::groups(viewer, ids).await).await;
        return Groups { list: Page::of(by_lag(all), wanted.page), missing };
    }
    let Page { rows: ids, page, pages, total } = Page::of(ids, wanted.page);
    let rows = rows(viewer, survey::groups(viewer, ids).await).await;
    Groups { list: Page { rows, page, pages, total }, missing }
}

/// The groups that read a topic, each with its lag there.
pub(super) async fn consumers(viewer: &Viewer, question: &ConsumersQuestion) -> Result<Groups, Refusal> {
    let topic = viewer.topic(Operation::Describe, &question.topic)?;
    let (ids, mut missing) = survey::ids(viewer).await;
    let mut groups = survey::groups(viewer, ids).await;
    missing.extend(groups.iter().find_map(|group| group.commits.as_ref().err()).map(|it| it.reason.clone()));
    groups.retain_mut(|group| {
        group.commits.as_mut().is_ok_and(|commits| {
            commits.retain(|name, _| *name == topic.name);
            !commits.is_empty()
        })
    });
    let list = Page::of(by_lag(rows(viewer, groups).await), question.page);
    Ok(Groups { list: list.map(|row| GroupRow { has_hidden_topics: false, ..row }), missing })
}

/// An unknown lag may be the largest.
fn by_lag(mut rows: Vec<GroupRow>) -> Vec<GroupRow> {
    let unknown = |row: &GroupRow| if row.partitions == Some(0) { 0 } else { i64::MAX };
    rows.order_by_key(|row| Reverse(row.lag.lag.unwrap_or_else(|| unknown(row))));
    rows
}

/// The rows, by name.
async fn rows(viewer: &Viewer, groups: Vec<Surveyed>) -> Vec<GroupRow> {
    let topics = groups.iter().flat_map(|group| &group.commits).flat_map(BTreeMap::keys).collect();
    let (extents, stalls) = tokio::join!(survey::extents(viewer, topics), stuck::stalls(viewer));
    let row = |group: Surveyed| {
        // Without the members, topics that they have not committed in would be missing from the lag.
        let (described, commits) = group.described.ok().zip(group.commits.ok()).unzip();
        let read = |commits| read_topics(commits, &extents);
        let is_read =
            |Stuck { stall, .. }: &Stuck| commits.as_ref().is_some_and(|it| it.contains_key(&stall.topic));
        GroupRow {
            protocol: described.as_ref().map(|it| it.protocol),
            members: described.as_ref().map(|it| it.members.len()),
            has_hidden_topics: described.as_ref().is_some_and(|it| it.has_hidden_topics),
            state: described.map(|it| it.state),
            lag: commits.as_ref().map(|it| total_lag(it, &extents)).unwrap_or_default(),
            partitions: commits.as_ref().map(|it| read(it).map(|(.., all)| all.partitions.len()).sum()),
            is_stuck: stalls.get(&group.id).is_some_and(|stalls| stalls.iter().any(is_read)),
            coordinator: group.coordinator,
            group: group.id,
        }
    };
    let mut rows: Vec<GroupRow> = groups.into_iter().map(row).collect();
    rows.order_by(|one, other| one.group.cmp(&other.group));
    rows
}

/// The topics of a group that still exist.
fn read_topics<'a>(
    commits: &'a BTreeMap<String, Commits>,
    extents: &'a BTreeMap<String, Extents>,
) -> impl Iterator<Item = (&'a String, &'a Commits, &'a Extents)> {
    commits.iter().filter_map(|(topic, commits)| Some((topic, commits, extents.get(topic)?)))
}

fn total_lag(commits: &BTreeMap<String, Commits>, extents: &BTreeMap<String, Extents>) -> Lag {
    read_topics(commits, extents).fold(Lag::default(), |sum, (_, commits, all)| sum.plus(all.lag(commits)))
}

pub(super) async fn show(viewer: &Viewer, question: &GroupQuestion) -> Result<Group, Refusal> {
    let Surveyed { id, coordinator, described, commits } = survey::group(viewer, &question.group).await?;
    let (described, commits) = (described?, commits?);
    if described.is_dead() && commits.is_empty() {
        return Err(Refusal::unknown(format!("there is no group {id}")));
    }
    let (extents, mut stalls, blocking) = tokio::join!(
        survey::extents(viewer, commits.keys().collect()),
        stuck::stalls(viewer),
        transactions::alarms(viewer, |topic| commits.contains_key(topic)),
    );
    stalls.retain(|group, _| *group == id);
    let stalled = stalls.get(&id).map_or(&[][..], Vec::as_slice);
    let rows =
        read_topics(&commits, &extents).flat_map(|(topic, one, all)| offset_rows(topic, one, all, stalled));
    let mut rows: Vec<OffsetRow> = rows.collect();
    if question.sort == Order::Lag {
        rows.order_by_key(|row| Reverse((row.is_stuck, row.lag.unwrap_or(i64::MAX))));
    }
    let offsets = Page::of(rows, question.page).map(|row| row.with_reader(&described));
    let (held, unfinished) = if described.protocol == SHARE {
        Some(held::find(viewer, &id, extents.keys().cloned().collect()).await)
    } else {
        None
    }
    .unzip();
    let given_up = match held {
        Some(_) => Some(Archived::find(viewer, &id, extents.keys().cloned().collect()).await),
        None => None,
    };
    let dropped = Vec::from_iter(given_up.as_ref().and_then(|it| it.alarm(viewer)));
    Ok(Group {
        held,
        given_up,
        alarms: [stuck::alarms(&stalls), blocking, unfinished.unwrap_or_default(), dropped].concat(),
        state: described.state,
        is_stuck: !stalls.is_empty(),
        protocol: described.protocol,
        coordinator,
        lag: total_lag(&commits, &extents),
        has_hidden_topics: described.has_hidden_topics,
        members: described.members,
        offsets,
        topics: extents.into_keys().collect(),
        group: id,
    })
}

/// A row for every partition of a topic, with or without a commit.
fn offset_rows(topic: &str, commits: &Commits, extents: &Extents, stalls: &[Stuck]) -> Vec<OffsetRow> {
    let rows = (0..).zip(&extents.partitions).map(|(partition, extent)| {
        let commit = commits.get(&partition).copied();
        let committed = commit.map(|it| it.offset);
        OffsetRow {
            topic: topic.to_owned(),
            partition,
            committed,
            next: extent.as_ref().map(|extent| extent.oldest.max(committed.unwrap_or(0))),
            newest: extent.as_ref().map(|extent| extent.newest),
            lag: extent.as_ref().map(|extent| extent.lag(commit)),
            is_stuck: stalls
                .iter()
                .any(|Stuck { stall, .. }| stall.partition == partition && stall.topic == topic),
            reader: None,
        }
    });
    rows.collect()
}

impl OffsetRow {
    fn with_reader(self, group: &Described) -> Self {
        Self { reader: group.reader(&self.topic, self.partition).map(|member| member.client.clone()), ..self }
    }
}
