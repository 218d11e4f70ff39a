//! `groups reset-offsets`.

use std::cmp::Ordering;
use std::io::Write;

use clap::{ArgGroup, Args};
use helix_platform::ops::reports::losses;

use super::{list, members};
use crate::client::cluster::Cluster;
use crate::client::groups::{committed, share_offsets};
use crate::client::losses::Losses;
use crate::client::records::offsets::Offsets;
use crate::client::topics::{TopicPartition, exists, partition_list};
use crate::commands::failure::Failure;
use crate::commands::input::arguments::topic_partitions;
use crate::commands::input::confirm::Confirmation;
use crate::commands::input::position::{Position, limits_now};
use crate::commands::output::table::Table;
use crate::commands::output::{Output, warn};

#[derive(Debug, PartialEq, Eq, Args)]
#[command(group = ArgGroup::new("where").args(["to", "shift"]).required(true))]
#[command(group = ArgGroup::new("which").args(["topic", "all_topics"]).required(true))]
pub(super) struct ResetOffsetsArgs {
    /// The group, which must have no members
    group: String,
    /// The new position: beginning or earliest, end or latest, an offset, -N for N records before the end, or
    /// a time (2026-03-01T12:00:00Z, or 90m for 90 minutes ago)
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
    to: Option<Position>,
    /// Shift the offsets by this many records: forwards, or with -N backwards
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift: Option<i64>,
    /// The topics; TOPIC:0,2 means two of its partitions. Can be repeated
    #[arg(long, value_name = "TOPIC[:PARTITION,...]", value_parser = topic_partitions)]
    topic: Vec<(String, Vec<i32>)>,
    /// All topics for which the group has offsets
    #[arg(long)]
    all_topics: bool,
    /// If the group does not exist yet, create a share group
    #[arg(long)]
    share: bool,
    /// Commit the new offsets
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl ResetOffsetsArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let state = members::describe(cluster, &self.group).await?;
        if !state.members.is_empty() {
            return Err(Failure::new(format!(
                "group {} has members ({}): stop its consumers first",
                self.group, state.state
            )));
        }
        if self.share && !state.is_dead() && !state.is_shared() {
            return Err(Failure::new(format!(
                "{} is a consumer group: leave out --share, or choose another name",
                self.group
            )));
        }
        let is_shared = self.share || state.is_shared();
        let committed = if is_shared {
            share_offsets::read(cluster, &self.group).await?
        } else {
            committed::read(cluster, &self.group).await?
        };
        if state.is_dead() && committed.is_empty() && !self.share {
            list::warn_if_unknown(cluster, &self.group).await;
        }
        let partitions = self.partitions(cluster, &committed).await?;
        let (first, next, errors) = limits_now(cluster, &partitions).await;
        let meaning =
            "nothing is changed; try again later, or name the other partitions with --topic TOPIC:0,2";
        Failure::because(meaning, &errors)?;
        let wanted = match (self.to, self.shift) {
            (Some(position), _) => position.offsets(cluster, &partitions, &first, &next).await?,
            (None, shift) => shifted(
                &partitions,
                &committed,
                &cluster.losses(&partitions).await?,
                shift.unwrap_or_default(),
            )?,
        };
        let new = within(wanted.clone(), &first, &next);
        warn_of_limits(&wanted, &new);
        let mut table = Table::new(&["topic", "partition", "old_offset", "new_offset"]);
        for (key, offset) in &new {
            table.row([
                key.0.clone().into(),
                key.1.into(),
                committed.get(key).copied().into(),
                (*offset).into(),
            ]);
        }
        if self.execute {
            self.confirmation.ask(&format!("This moves group {}:\n{table}", self.group))?;
            if is_shared {
                share_offsets::write(cluster, &self.group, &new).await?;
            } else {
                committed::write(cluster, &self.group, None, &new).await?;
            }
        }
        output.table(&table)?;
        if !self.execute {
            // It is not part of the output, which a program may read.
            let text = "Nothing is changed yet: add --execute to commit the new offsets.";
            let _ = writeln!(std::io::stderr(), "{text}");
        }
        Ok(())
    }

    async fn partitions(
        &self,
        cluster: &mut Cluster,
        committed: &Offsets,
    ) -> Result<Vec<TopicPartition>, Failure> {
        let mut partitions = Vec::new();
        for (topic, wanted) in &self.topic {
            partitions.extend(cluster.partitions(topic, wanted).await?);
        }
        if self.all_topics {
            // Groups keep the offsets of deleted topics for a while.
            let topics = cluster.all_topics().await?;
            partitions.extend(committed.keys().filter(|partition| exists(&topics, partition)).cloned());
        }
        partitions.sort_unstable();
        partitions.dedup();
        if partitions.is_empty() {
            return Err(Failure::new(format!(
                "group {} has no offsets: name its topics with --topic",
                self.group
            )));
        }
        Ok(partitions)
    }
}

/// Tells the user where the new offset is not the one that they asked for.
fn warn_of_limits(wanted: &Offsets, new: &Offsets) {
    for (side, limit) in [(Ordering::Less, "beginning"), (Ordering::Greater, "end")] {
        let moved =
            wanted.iter().filter(|(partition, offset)| Some(*offset).cmp(&new.get(*partition)) == side);
        let moved: Vec<(&str, i32)> = moved.map(|((topic, index), _)| (topic.as_str(), *index)).collect();
        if !moved.is_empty() {
            warn(&format!("there is no such offset in {}, so the {limit} is used", partition_list(moved)));
        }
    }
}

/// Moves all offsets by the same number of records.
fn shifted(
    partitions: &[TopicPartition],
    committed: &Offsets,
    lost: &Losses,
    shift: i64,
) -> Result<Offsets, Failure> {
    let moved = partitions.iter().map(|partition| {
        let from = committed.get(partition).ok_or_else(|| {
            let (topic, index) = partition;
            Failure::new(format!("the group has no offset for partition {index} of {topic}: use --to"))
        })?;
        Ok((partition.clone(), losses::shifted(lost.of(partition), *from, shift)))
    });
    moved.collect()
}

/// Moves offsets outside of their partition to its beginning or end, as Kafka's tool does.
fn within(mut offsets: Offsets, first: &Offsets, next: &Offsets) -> Offsets {
    for (partition, offset) in &mut offsets {
        let limit = |limits: &Offsets| limits.get(partition).copied();
        *offset = (*offset).min(limit(next).unwrap_or(i64::MAX)).max(limit(first).unwrap_or(0));
    }
    offsets
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(offsets: &[i64]) -> Offsets {
        offsets.iter().zip(0..).map(|(offset, index)| (("t".to_owned(), index), *offset)).collect()
    }

    #[test]
    fn shifted_offsets_stay_in_their_partition() {
        let committed = offsets(&[5, 90, 50]);
        let partitions: Vec<TopicPartition> = committed.keys().cloned().collect();
        let (first, next) = (offsets(&[10, 0, 0]), offsets(&[100, 100, 100]));
        let moved = |shift| {
            within(shifted(&partitions, &committed, &Losses::default(), shift).unwrap(), &first, &next)
        };
        assert_eq!(moved(20), offsets(&[25, 100, 70]));
        assert_eq!(moved(-60), offsets(&[10, 30, 0]));
        assert!(shifted(&[("other".to_owned(), 0)], &committed, &Losses::default(), 1).is_err());
    }

    #[test]
    fn single_partitions_can_be_named() {
        assert_eq!(topic_partitions("orders"), Ok(("orders".to_owned(), vec![])));
        assert_eq!(topic_partitions("orders:0,2"), Ok(("orders".to_owned(), vec![0, 2])));
        assert!(topic_partitions("orders:a").is_err());
    }
}
