//! `groups describe`.

use std::collections::BTreeMap;
use std::fmt;

use clap::Args;
use serde_json::{Value, json};

use super::members::GroupState;
use super::{committed, list, members};
use crate::client::cluster::Cluster;
use crate::client::offsets::{LATEST, Offsets};
use crate::client::topics::{Topic, TopicPartition, unknown};
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::table::Table;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DescribeArgs {
    /// The groups [default: all]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,
}

impl DescribeArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let topics = cluster.all_topics().await?;
        if let [group] = &self.groups[..] {
            let described = Described::read(cluster, &topics, group).await?;
            let shown = match output.is_json() {
                true => output.json(&described.to_json()),
                false => output.text(&described.to_string()),
            };
            return Ok(shown?);
        }
        let (names, errors) = match &self.groups[..] {
            [] => {
                let (groups, errors) = list::all(cluster).await;
                (groups.into_keys().collect(), errors)
            }
            names => (names.to_vec(), Vec::new()),
        };
        let mut described = Vec::new();
        for group in &names {
            let group = Described::read(cluster, &topics, group).await?;
            if output.is_json() {
                described.push(group.to_json());
            } else {
                output.text(&format!("{group}\n"))?;
            }
        }
        if output.is_json() {
            output.json(&Value::Array(described))?;
        }
        Failure::of_all(&errors)
    }
}

/// What is known of a group.
struct Described {
    name: String,
    state: GroupState,
    offsets: Table,
}

impl Described {
    async fn read(cluster: &mut Cluster, topics: &[Topic], group: &str) -> Result<Self, Failure> {
        let state = members::describe(cluster, group).await?;
        let committed = committed::read(cluster, group).await?;
        if state.is_dead() && committed.is_empty() {
            let (groups, _) = list::all(cluster).await;
            return Err(unknown("group", group, groups.keys().map(String::as_str)).into());
        }
        let mut partitions: Vec<TopicPartition> = committed
            .keys()
            .chain(state.readers.keys())
            .chain(state.targets.iter().flat_map(BTreeMap::keys))
            .cloned()
            .collect();
        partitions.sort_unstable();
        partitions.dedup();
        let existing = existing(topics, partitions.clone());
        let next = cluster.offsets_at(&existing, LATEST).await?;
        let records_ends = cluster.records_ends(&committed, &next).await?;
        let offsets = offsets(&partitions, [&committed, &next, &records_ends], &state);
        Ok(Self { name: group.to_owned(), state, offsets })
    }

    fn to_json(&self) -> Value {
        json!({
            "group": self.name,
            "state": self.state.state,
            "members": self.state.members.len(),
            "offsets": self.offsets.to_json(),
        })
    }
}

impl fmt::Display for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let GroupState { state, members, .. } = &self.state;
        write!(
            f,
            "{}: {state}, members: {}\n{}",
            self.name.replace(char::is_control, "?"),
            members.len(),
            self.offsets
        )
    }
}

/// Those partitions whose topics still exist. Groups keep the offsets of deleted topics for a while.
fn existing(topics: &[Topic], mut partitions: Vec<TopicPartition>) -> Vec<TopicPartition> {
    partitions.retain(|(name, index)| {
        let mut of_topic =
            topics.iter().filter(|topic| topic.name == *name).flat_map(|topic| &topic.partitions);
        of_topic.any(|partition| partition.index == *index)
    });
    partitions
}

fn offsets(
    partitions: &[TopicPartition],
    [committed, next, records_ends]: [&Offsets; 3],
    state: &GroupState,
) -> Table {
    const COLUMNS: &[&str] =
        &["topic", "partition", "offset", "end", "lag", "client", "host", "member", "target"];
    let shown = COLUMNS.len() - usize::from(state.targets.is_none());
    let mut table = Table::new(&COLUMNS[..shown]);
    for key in partitions {
        let (committed, next) = (committed.get(key).copied(), next.get(key).copied());
        let lag = committed.zip(records_ends.get(key)).map(|(committed, end)| (end - committed).max(0));
        let member = state.readers.get(key).and_then(|at| state.members.get(*at));
        let target = state.targets.as_ref().and_then(|targets| state.members.get(*targets.get(key)?));
        let cells: [Value; 9] = [
            key.0.clone().into(),
            key.1.into(),
            committed.into(),
            next.into(),
            lag.into(),
            member.map(|member| member.client.clone()).into(),
            member.map(|member| member.host.clone()).into(),
            member.map(|member| member.id.clone()).into(),
            target.map(|member| member.id.clone()).into(),
        ];
        table.row(cells.into_iter().take(shown));
    }
    table
}
