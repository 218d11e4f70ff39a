//! The clean sections of a shard's replicas: changes them, and deletes the cleaned segments that no snapshot
//! names any more.
//!
//! The order is always the same. New cleaned segments are durable first, then the snapshot, and only then do
//! old segments go.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use helix_platform::entry::Command;
use helix_platform::env::Event;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, Index, Message, MessageBody};
use helix_wal::{Offset, RecoveredGroup, Wal};

use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegment, CleanedSegmentId};
use crate::partition::reader::clean_section::is_complete;
use crate::shard::compaction::copied::Goal;
use crate::shard::compaction::snapshot_transfer::Need;
use crate::shard::core::Shard;
use crate::shard::log::checkpoint::{GroupCheckpoint, stored_section};
use crate::shard::log::entries::delete_cleaned_segments;
use crate::shard::mailbox::{NewSection, SectionCause, SectionMessage};

/// The cleaned segments that the stored snapshot of each group names, or a later one that may be stored.
pub type NamedSegments = HashMap<GroupId, BTreeSet<CleanedSegmentId>>;

/// The cleaned segments that the snapshots of recovered groups name.
pub fn named_segments(recovered: &HashMap<GroupId, RecoveredGroup>) -> NamedSegments {
    let sections = recovered
        .iter()
        .filter_map(|(group, found)| Some((*group, stored_section(found).filter(CleanSection::exists)?)));
    sections
        .map(|(group, section)| (group, section.segments.iter().map(|segment| segment.id).collect()))
        .collect()
}

/// Deletes the cleaned segments that a crash has left without a snapshot, unless an unreadable snapshot may
/// name them.
pub fn delete_unnamed(
    wal: &Wal,
    mut segments: BTreeSet<CleanedSegmentId>,
    recovered: &HashMap<GroupId, RecoveredGroup>,
) {
    if segments.is_empty() {
        return;
    }
    for found in recovered.values() {
        let Some(section) = stored_section(found) else { return };
        section.segments.iter().for_each(|segment| _ = segments.remove(&segment.id));
    }
    delete_cleaned_segments(wal, segments);
}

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
            SectionMessage::GroupDeleted { obsolete } => self.delete_obsolete(group, &obsolete),
            SectionMessage::Allow { end } => self.guarded(group, |shard| shard.allow_up_to(group, end)),
            SectionMessage::Change { new, first_kept, reply } => {
                self.guarded(group, |shard| _ = reply.send(shard.change_clean_section(*new, first_kept)));
            }
        }
    }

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

    /// Takes the result of a pass or a snapshot transfer. If the change ends in the log, `first_kept` is the
    /// entry after it. Returns false, and deletes the new cleaned segments, if the replica has changed
    /// meanwhile.
    fn change_clean_section(&mut self, new: NewSection, first_kept: Option<(Index, Offset)>) -> bool {
        let NewSection { view, change, cause } = new;
        let group = view.group;
        let is_current = self.context.partitions.get(group).is_some_and(|now| Arc::ptr_eq(&now, &view));
        let applied = self.replicas.get(group).map_or(Index::ZERO, |replica| replica.applied());
        // Entries after the last applied one have no records, or they would not lie before the first kept one.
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
        let is_named =
            |id: &CleanedSegmentId| self.named_segments.get(&group).is_some_and(|named| named.contains(id));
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

    /// A snapshot with this clean section is about to be written. Returns the cleaned segments that can go
    /// once it is durable.
    pub(crate) fn name_segments(&mut self, group: GroupId, section: &CleanSection) -> Vec<CleanedSegmentId> {
        let now: BTreeSet<CleanedSegmentId> = section.segments.iter().map(|segment| segment.id).collect();
        if now.is_empty() && !self.named_segments.contains_key(&group) {
            return Vec::new();
        }
        let named = self.named_segments.entry(group).or_default();
        named.extend(&now);
        named.difference(&now).copied().collect()
    }

    /// A snapshot without these cleaned segments is durable.
    pub(crate) fn delete_obsolete(&mut self, group: GroupId, segments: &[CleanedSegmentId]) {
        if let Some(named) = self.named_segments.get_mut(&group) {
            // A deleted group has no directory any more.
            let segments = Vec::from_iter(segments.iter().copied().filter(|segment| named.remove(segment)));
            self.context
                .dirs
                .online()
                .for_each(|dir| delete_cleaned_segments(&dir.wal, segments.iter().copied()));
            if named.is_empty() {
                self.named_segments.remove(&group);
            }
        }
        if let Some(view) = self.context.partitions.get(group) {
            view.compaction_status().has_removed = true;
        }
    }
}
