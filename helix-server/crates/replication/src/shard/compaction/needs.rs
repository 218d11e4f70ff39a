//! Finds out which replicas need a snapshot transfer, because they lack a clean section or a part of it.

use std::sync::Arc;

use helix_platform::entry::Command;
use helix_platform::env::Event;
use helix_raft::{GroupId, Index, Message, MessageBody, MultiRaft};

use super::copied::Goal;
use super::snapshot_transfer::Need;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::compaction::clean_section::CleanedSegment;
use crate::partition::reader::clean_section::is_complete;
use crate::shard::context::ShardContext;
use crate::shard::log::checkpoint::GroupCheckpoint;
use crate::shard::replicas::Replicas;

/// Asks for the snapshot transfers that a shard's replicas need.
pub(crate) struct TransferNeeds<'a> {
    pub(crate) context: &'a ShardContext,
    pub(crate) replicas: &'a Replicas,
    pub(crate) raft: &'a MultiRaft<Command>,
}

impl TransferNeeds<'_> {
    /// Asks for a snapshot transfer if a replica that has just been opened lacks pages.
    pub(crate) fn check_clean_section(&self, group: GroupId) {
        let Some(view) = self.context.partitions.get(group) else { return };
        let section = view.clean_section();
        let missing = Vec::from_iter(
            section.segments.iter().filter(|segment| !is_complete(&self.context.dir(group).wal, segment)),
        );
        // A snapshot transfer may have given up cleaned segments on purpose.
        if missing.iter().any(|segment| **segment != CleanedSegment::lost(segment.end)) {
            self.context.env.show(group, &Event::HeadIncomplete);
        }
        if !missing.is_empty() {
            self.context.snapshot_transfers.want(group, Need::CleanSection);
        }
    }

    /// No reachable node has a damaged entry. If that is because they have compacted it, they have its
    /// survivors.
    pub(crate) fn transfer_over_damage(&self, group: GroupId, index: Index) {
        let is_applied =
            self.replicas.get(group).is_some_and(|it| it.starts_after < index && index <= it.applied());
        if is_applied && self.context.partitions.get(group).is_some_and(|view| view.compactable().is_some()) {
            self.context.snapshot_transfers.want(group, Need::Log);
        }
    }

    /// Keeps a snapshot with a clean section from the Raft core until the section is here. Returns all other
    /// messages.
    pub(crate) fn hold_for_transfer(&self, message: Message<Command>) -> Option<Message<Command>> {
        let (group, MessageBody::InstallSnapshot { snapshot }) = (message.group, &message.body) else {
            return Some(message);
        };
        let has_entries = self.raft.committed(group).is_none_or(|committed| snapshot.index <= committed)
            || self.raft.term_at(group, snapshot.index) == Some(snapshot.term);
        let is_partition = self.context.partitions.get(group).is_some();
        let state = || {
            let checkpoint = GroupCheckpoint::decode(&snapshot.payload.payload.to_bytes()).ok()?;
            let state = PartitionCheckpoint::decode(&checkpoint.state, 0).ok()?;
            (state.compactable.is_some() && state.log_start < state.next_offset).then_some(state)
        };
        let Some(state) = (is_partition && !has_entries).then(state).flatten() else { return Some(message) };
        let is_installing = self.replicas.get(group).is_some_and(|it| it.starts_after > it.applied());
        let hard_state = self.replicas.find(group).and_then(|record| record.hard_state);
        let is_outdated = hard_state.is_some_and(|own| message.term < own.term);
        if !is_installing && !is_outdated {
            let is_move =
                self.context.image.load().moves().of(group).is_some_and(|it| it.adds(self.context.me));
            let (start, end, epochs) = (state.log_start, state.next_offset, Arc::new(state.epochs));
            let goal = Goal { start, end, epochs, is_move };
            self.context.snapshot_transfers.want(group, Need::Install(Box::new(message), goal));
        }
        None
    }
}
