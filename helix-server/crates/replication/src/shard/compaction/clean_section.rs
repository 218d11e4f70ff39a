//! Changes the clean sections of a shard's replicas.
//!
//! The order is always the same. New cleaned segments are durable first, then the snapshot, and only then do
//! old segments go.

use std::sync::Arc;

use helix_platform::entry::Command;
use helix_platform::env::Event;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, Index, Message, MessageBody};
use helix_wal::{Offset, RecoveredGroup};

use super::needs::TransferNeeds;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegmentId};
use crate::shard::core::Shard;
use crate::shard::log::checkpoint::stored_section;
use crate::shard::log::entries::delete_cleaned_segments;
use crate::shard::mailbox::{NewSection, SectionCause, SectionMessage};

/// The clean section with which a partition is opened.
pub(crate) fn opened_section(recovered: &RecoveredGroup, state: &PartitionCheckpoint) -> CleanSection {
    let end = recovered.bounds.start_offset.0 as i64;
    let has_one = state.compactable.is_some() && state.log_start < end;
    let stored = stored_section(recovered).filter(|section| section.exists() || !has_one);
    stored.unwrap_or_else(|| if has_one { CleanSection::lost(end) } else { CleanSection::default() })
}

impl Shard {
    pub(crate) fn on_section_message(&mut self, group: GroupId, message: SectionMessage) {
        match message {
            SectionMessage::StartRefused => _ = self.work.refused_starts.insert(group),
            SectionMessage::GroupDeleted { obsolete } => {
                self.named_segments.delete(&self.context, group, &obsolete);
            }
            SectionMessage::Allow { end } => self.guarded(group, |shard| shard.allow_up_to(group, end)),
            SectionMessage::Change { new, first_kept, reply } => {
                self.guarded(group, |shard| _ = reply.send(shard.change_clean_section(*new, first_kept)));
            }
        }
    }

    /// Takes the result of a pass or a snapshot transfer. If the change ends in the log, `first_kept` is the
    /// entry after it. Returns false, and deletes the new cleaned segments, if the replica has changed
    /// meanwhile.
    fn change_clean_section(&mut self, new: NewSection, first_kept: Option<(Index, Offset)>) -> bool {
        let NewSection { view, change, cause } = new;
        let group = view.group;
        let is_current = self.context.partitions.get(group).is_some_and(|now| Arc::ptr_eq(&now, &view));
        let applied = self.replicas.get(group).map_or(Index::ZERO, |replica| replica.applied());
        // Entries after the last applied one have no records, or they would not lie before the first kept
        // one.
        let start =
            first_kept.map_or_else(Default::default, |(index, offset)| (index.prev().min(applied), offset));
        let before = view.clean_section();
        let event = Event::HeadChanged {
            is_filled: matches!(cause, SectionCause::Repair | SectionCause::Install(_)),
            loses_tombstones: change.progress.stamp != before.progress.stamp,
        };
        // After an unclean recovery, a clean section that is of no use may even reach beyond the leader's.
        let is_replaced = matches!(cause, SectionCause::Install(_)) && change.from == 0;
        let base = before.starting_at(if is_replaced { i64::MAX } else { 0 });
        let is_taken = base.after(&change).filter(|_| is_current).is_some_and(|mut section| match cause {
            SectionCause::Install(message) => self.install_transferred(*message, section),
            SectionCause::Pass | SectionCause::Repair => self.write_start(group, start, &section),
            SectionCause::EndOfPass => {
                let retention_ms = view.compactable().map_or(i64::MAX, |allowed| allowed.delete_retention_ms);
                section.progress.note_cleaned(change.to, self.context.env.stamp_ms(), retention_ms);
                self.write_start(group, start, &section)
            }
        });
        if is_taken {
            self.context.env.show(group, &event);
        }
        // Retention may have passed some of them, too.
        let is_named = |id: &CleanedSegmentId| self.named_segments.contains(group, *id);
        delete_cleaned_segments(
            self.context.dirs.wal(&view),
            change.segments.iter().map(|segment| segment.id).filter(|id| !is_named(id)),
        );
        is_taken
    }

    /// Gives the Raft core the snapshot whose clean section is here now. Returns whether it has accepted it.
    fn install_transferred(&mut self, message: Message<Command>, section: CleanSection) -> bool {
        let (group, MessageBody::InstallSnapshot { snapshot }) = (message.group, &message.body) else {
            impossible!("a message without a snapshot was held for its clean section");
            return false;
        };
        let Some(replica) = self.replicas.get_mut(group) else {
            impossible!("group {group} has a view, but is not open");
            return false;
        };
        replica.transferred = Some((snapshot.index, section));
        self.raft.step(message);
        self.process_ready();
        self.replicas.get_mut(group).is_some_and(|replica| replica.transferred.take().is_none())
    }

    /// The clean section that goes with a snapshot from the leader at `index`.
    pub(crate) fn section_to_install(&mut self, group: GroupId, index: Index) -> CleanSection {
        let transferred = self
            .replicas
            .get_mut(group)
            .and_then(|replica| replica.transferred.take_if(|(at, _)| *at == index));
        let none = || self.context.partitions.get(group).map(|view| view.clean_section().discarded());
        transferred.map(|(_, section)| section).or_else(none).unwrap_or_default()
    }

    pub(crate) const fn transfer_needs(&self) -> TransferNeeds<'_> {
        TransferNeeds { context: &self.context, replicas: &self.replicas, raft: &self.raft }
    }
}
