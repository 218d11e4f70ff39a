//! `groups describe`.

use std::collections::BTreeMap;
use std::fmt;

use clap::Args;
use serde_json::{Value, json};

use super::lag::{Extents, Group};
use super::list;
use super::members::GroupState;
use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use crate::client::groups::committed;
use crate::client::records::offsets::Offsets;
use crate::client::topics::{TopicPartition, unknown};
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::output::table::Table;
use crate::commands::transactions::blocking::{BlockedPartitions, pending_offsets};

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
        let extents = Extents::find(cluster, &topics, &groups, &mut errors).await;
        let blocked = BlockedPartitions::find(cluster, &topics, &extents.ends).await;
        let mut described = Vec::new();
        for group in groups {
            let lags = extents.lags(&group);
            let offsets = offsets(&group.partitions, [&group.committed, &extents.ends, &lags], &group.state);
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
            match existing(cluster, name).await {
                Ok(group) => groups.push(group),
                Err(error) if self.groups.len() == 1 => return Err(error),
                Err(error) => errors.push(error),
            }
        }
        Ok((groups, errors))
    }
}

async fn existing(cluster: &mut Cluster, name: String) -> Result<Group, ClientError> {
    let group = Group::read(cluster, name).await?;
    if group.state.is_dead()
        && group.committed.is_empty()
        && committed::pending(cluster, &group.name).await.unwrap_or_default().is_empty()
    {
        let (groups, _) = list::all(cluster).await;
        return Err(unknown("group", &group.name, groups.keys().map(String::as_str)));
    }
    Ok(group)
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
            "is_share_group": self.group.state.is_shared(),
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
        let kind = if self.group.state.is_shared() { " (share group)" } else { "" };
        write!(f, "{name}{kind}: {state}, members: {}\n{}", members.len(), self.offsets)?;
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
    [committed, next, lags]: [&Offsets; 3],
    state: &GroupState,
) -> Table {
    const COLUMNS: &[&str] =
        &["topic", "partition", "offset", "end", "lag", "client", "host", "member", "target"];
    if let Some(sharers) = &state.sharers {
        return starts(partitions, [committed, next, lags], sharers);
    }
    let shown = COLUMNS.len() - usize::from(state.targets.is_none());
    let mut table = Table::new(&COLUMNS[..shown]);
    for key in partitions {
        let (committed, next) = (committed.get(key).copied(), next.get(key).copied());
        let lag = lags.get(key).copied().filter(|lag| committed.is_some() || *lag > 0);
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

/// The same for a share group. All records before its offset are done.
fn starts(
    partitions: &[TopicPartition],
    columns: [&Offsets; 3],
    sharers: &BTreeMap<TopicPartition, usize>,
) -> Table {
    let mut table = Table::new(&["topic", "partition", "offset", "end", "lag", "members"]);
    for key in partitions {
        let [start, end, lag] = columns.map(|it| it.get(key).copied());
        table.row([
            key.0.clone().into(),
            key.1.into(),
            start.into(),
            end.into(),
            start.and(lag).into(),
            sharers.get(key).copied().unwrap_or(0).into(),
        ]);
    }
    table
}
