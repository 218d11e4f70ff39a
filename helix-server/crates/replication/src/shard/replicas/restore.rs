//! Builds the state machine of a replica, from its checkpoint or empty.

use std::sync::Arc;

use helix_platform::entry::ToRaft;
use helix_platform::versioned::VersionedError;
use helix_raft::{GroupId, Index, Membership};
use helix_wal::{Bounds, Offset, RecoveredGroup, StoredRecord};

use super::Replicas;
use super::record::{Assignment, TopicSettings};
use super::replica::Machine;
use crate::controller::machine::MetadataMachine;
use crate::partition::Partition;
use crate::partition::append::batcher::BatcherLimits;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::extras::Extras;
use crate::shard::compaction::clean_section::opened_section;
use crate::shard::context::ShardContext;
use crate::shard::log::checkpoint::GroupCheckpoint;

/// Where a recovered replica continues to apply entries, according to its checkpoint and the bounds of its
/// log.
pub(super) struct Resume {
    /// The last entry that the checkpoint includes.
    pub(super) applied: Index,
    pub(super) next_offset: Offset,
    /// The state of the metadata in the checkpoint, if there is one.
    state: Option<Vec<u8>>,
    /// The configuration in the checkpoint.
    pub(super) membership: Option<Membership>,
}

/// Builds the state machine of one group.
pub(super) struct Restorer<'a> {
    context: &'a ShardContext,
    group: GroupId,
    assignment: &'a Assignment,
}

impl<'a> Restorer<'a> {
    pub(super) fn new(context: &'a ShardContext, replicas: &'a Replicas, group: GroupId) -> Self {
        Self { context, group, assignment: &replicas.record(group).assignment }
    }

    /// The state as of the newest checkpoint that the WAL has recovered.
    pub(super) fn restore(&self, recovered: Option<&RecoveredGroup>) -> Result<(Resume, Machine), String> {
        match &self.assignment.topic {
            Some(topic) => self.restore_partition(topic, recovered),
            None => self.restore_metadata(recovered),
        }
    }

    /// The state before the first entry.
    pub(super) fn empty(&self) -> Machine {
        match &self.assignment.topic {
            Some(topic) => {
                Machine::Partition(Box::new(self.partition_from(topic, PartitionCheckpoint::default())))
            }
            None => Machine::metadata(self.empty_metadata(), Index::ZERO),
        }
    }

    fn restore_metadata(&self, recovered: Option<&RecoveredGroup>) -> Result<(Resume, Machine), String> {
        let resume = resume_metadata(recovered)?;
        let mut machine = self.empty_metadata();
        if let Some(state) = &resume.state {
            machine.restore(resume.applied, state).map_err(|error| error.to_string())?;
        }
        let machine = Machine::metadata(machine, resume.applied);
        Ok((resume, machine))
    }

    fn restore_partition(
        &self,
        topic: &TopicSettings,
        recovered: Option<&RecoveredGroup>,
    ) -> Result<(Resume, Machine), String> {
        let (resume, checkpoint, extras) = resume_partition(recovered, self.context.env.stamp_ms())?;
        let section = recovered.map(|recovered| opened_section(recovered, &checkpoint));
        let partition = self.partition_from(topic, checkpoint);
        partition.view().set_clean_section(section.unwrap_or_default());
        extras.publish(partition.view());
        Ok((resume, Machine::Partition(Box::new(partition))))
    }

    fn empty_metadata(&self) -> MetadataMachine {
        let levels = self.context.config.started().levels.clone();
        MetadataMachine::new(Arc::clone(&self.context.image), self.context.applied.clone(), levels)
    }

    fn partition_from(&self, topic: &TopicSettings, checkpoint: PartitionCheckpoint) -> Partition {
        let broker = self.context.config.get();
        let limits = BatcherLimits {
            linger: broker.batch_linger(),
            max_bytes: broker.batch_max_bytes,
            max_requests: broker.batch_max_requests,
        };
        Partition::new(self.group, Arc::clone(&topic.config), limits, checkpoint)
            .with_numbering(topic.numbering)
    }
}

/// The newest checkpoint of a group in the WAL.
fn newest_checkpoint(recovered: &RecoveredGroup) -> Result<Option<(Index, GroupCheckpoint)>, String> {
    let decode = |stored: &StoredRecord| {
        let checkpoint = GroupCheckpoint::decode(&stored.record.payload.to_bytes())?;
        Ok((stored.record.index.to_raft(), checkpoint))
    };
    recovered.checkpoint.as_ref().map(decode).transpose().map_err(|damage: VersionedError| damage.to_string())
}

fn resume_metadata(recovered: Option<&RecoveredGroup>) -> Result<Resume, String> {
    let next_offset = Offset(0);
    let without_checkpoint = |applied| Resume { applied, next_offset, state: None, membership: None };
    let Some(recovered) = recovered else { return Ok(without_checkpoint(Index::ZERO)) };
    Ok(match newest_checkpoint(recovered)? {
        None => without_checkpoint(recovered.bounds.start_index.to_raft()),
        Some((applied, GroupCheckpoint { membership, state })) => {
            Resume { applied, next_offset, state: Some(state), membership: Some(membership) }
        }
    })
}

/// The state of a partition before the first entry of its log.
fn initial_checkpoint(bounds: &Bounds) -> PartitionCheckpoint {
    let next_offset = bounds.start_offset.0 as i64;
    PartitionCheckpoint {
        applied: bounds.start_index.to_raft(),
        next_offset,
        ..PartitionCheckpoint::default()
    }
}

fn resume_partition(
    recovered: Option<&RecoveredGroup>,
    now_ms: i64,
) -> Result<(Resume, PartitionCheckpoint, Extras), String> {
    let Some(recovered) = recovered else {
        let next_offset = Offset(0);
        let resume = Resume { applied: Index::ZERO, next_offset, state: None, membership: None };
        return Ok((resume, PartitionCheckpoint::default(), Extras::default()));
    };
    let (checkpoint, extras, membership) = match newest_checkpoint(recovered)? {
        Some((index, GroupCheckpoint { membership, state })) => {
            let (checkpoint, extras) =
                PartitionCheckpoint::decode_state(&state, now_ms).map_err(|error| error.to_string())?;
            if checkpoint.applied != index {
                return Err(format!(
                    "the checkpoint record at {index} holds the state as of {}",
                    checkpoint.applied
                ));
            }
            (checkpoint, extras, Some(membership))
        }
        None => (initial_checkpoint(&recovered.bounds), Extras::default(), None),
    };
    let resume = Resume {
        applied: checkpoint.applied,
        next_offset: Offset(checkpoint.next_offset as u64),
        state: None,
        membership,
    };
    Ok((resume, checkpoint, extras))
}
