//! `groups describe`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use clap::Args;
use serde_json::{Value, json};

use super::blocking::{BlockedPartitions, pending_offsets};
use super::members::GroupState;
use super::{list, members};
use crate::client::cluster::Cluster;
use crate::client::committed;
use crate::client::error::ClientError;
use crate::client::offsets::{Isolation, LATEST, Offsets};
use crate::client::topics::{TopicPartition, exists, unknown};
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
        let (groups, mut errors) = self.groups(cluster).await?;
        let topics = cluster.all_topics().await?;
        // Groups keep the offsets of deleted topics for a while.
        let read = groups.iter().flat_map(|group| &group.partitions).filter(|it| exists(&topics, it));
        let read = Vec::from_iter(read.cloned().collect::<BTreeSet<_>>());
        let (ends, missing) = cluster.offsets_now(&read, LATEST, Isolation::Uncommitted).await;
        errors.extend(missing);
        let blocked = BlockedPartitions::find(cluster, &topics, &ends).await;
        let mut described = Vec::new();
        for group in groups {
            let records_ends = cluster.records_ends(&group.committed, &ends).await?;
            let offsets = offsets(&group.partitions, [&group.committed, &ends, &records_ends], &group.state);
            let pending = pending_offsets(cluster, &topics, &group.name, &mut errors).await;
            described.push(Described {
                offsets,
                pending,
                transactions: blocked.table(&group.partitions),
                group,
            });
        }
        match (&described[..], output.is_json()) {
            ([only], true) if self.groups.len() == 1 => output.json(&only.to_json())?,
            ([only], false) if self.groups.len() == 1 => output.text(&only.to_string())?,
            (all, true) => output.json(&all.iter().map(Described::to_json).collect())?,
            (all, false) => all.iter().try_for_each(|group| output.text(&format!("{group}\n")))?,
        }
        Failure::because("the result is partial", &errors)
    }

    /// The groups, and why some may be missing.
    async fn groups(&self, cluster: &mut Cluster) -> Result<(Vec<Group>, Vec<ClientError>), ClientError> {
        let (names, mut errors) = match &self.groups[..] {
            [] => {
                let (groups, errors) = list::all(cluster).await;
                (groups.into_keys().collect(), errors)
            }
            names => (names.to_vec(), Vec::new()),
        };
        let mut groups = Vec::new();
        for name in names {
            match Group::read(cluster, name).await {
                Ok(group) => groups.push(group),
                Err(error) if self.groups.len() == 1 => return Err(error),
                Err(error) => errors.push(error),
            }
        }
        Ok((groups, errors))
    }
}

/// What its coordinator knows of a group.
struct Group {
    name: String,
    state: GroupState,
    committed: Offsets,
    /// Those with an offset or a member, in order.
    partitions: Vec<TopicPartition>,
}

impl Group {
    async fn read(cluster: &mut Cluster, name: String) -> Result<Self, ClientError> {
        let state = members::describe(cluster, &name).await?;
        let committed = committed::read(cluster, &name).await?;
        if state.is_dead()
            && committed.is_empty()
            && committed::pending(cluster, &name).await.unwrap_or_default().is_empty()
        {
            let (groups, _) = list::all(cluster).await;
            return Err(unknown("group", &name, groups.keys().map(String::as_str)));
        }
        let assigned = state.readers.keys().chain(state.targets.iter().flat_map(BTreeMap::keys));
        let partitions: BTreeSet<TopicPartition> = committed.keys().chain(assigned).cloned().collect();
        Ok(Self { name, state, committed, partitions: Vec::from_iter(partitions) })
    }
}

/// A group, and what the leaders of its partitions add.
struct Described {
    group: Group,
    offsets: Table,
    transactions: Table,
    pending: Table,
}

impl Described {
    fn to_json(&self) -> Value {
        json!({
            "group": self.group.name,
            "state": self.group.state.state,
            "members": self.group.state.members.len(),
            "offsets": self.offsets.to_json(),
            "open_transactions": self.transactions.to_json(),
            "pending_offsets": self.pending.to_json(),
        })
    }
}

impl fmt::Display for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let GroupState { state, members, .. } = &self.group.state;
        let name = self.group.name.replace(char::is_control, "?");
        write!(f, "{name}: {state}, members: {}\n{}", members.len(), self.offsets)?;
        if self.transactions.is_empty() && self.pending.is_empty() {
            return Ok(());
        }
        let tables = [
            ("Consumers with read_committed wait for these open transactions", &self.transactions),
            ("Consumers that start wait for the offsets in these open transactions", &self.pending),
        ];
        for (title, table) in tables.into_iter().filter(|(_, table)| !table.is_empty()) {
            write!(f, "\n{title}:\n{table}")?;
        }
        writeln!(f, "If one stays, `helix-server transactions list` says whether it hangs.")
    }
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
