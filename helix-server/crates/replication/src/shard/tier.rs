//! A shard's part in tiering: it proposes segments, trims logs, and keeps replicas whose records the store
//! may lack.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_platform::config::topic::tier::is_enabled;
use helix_raft::{GroupId, Membership, ReplicaId, planted};

use crate::controller::moves::Move;
use crate::partition::Fate;
use crate::partition::reader::trimmed_end;
use crate::partition::view::PartitionView;
use crate::shard::core::Shard;
use crate::shard::mailbox::TierMessage;

impl Shard {
    pub(super) fn on_tier_message(&mut self, view: &Arc<PartitionView>, message: TierMessage) {
        let group = view.group;
        let is_current = self.context.partitions.get(group).is_some_and(|now| Arc::ptr_eq(&now, view));
        let Some(replica) = self.replicas.get(group).filter(|_| is_current) else { return };
        match message {
            TierMessage::Trim { end } => self.move_log_start(group, replica, end),
            TierMessage::Attach(history) => {
                // Otherwise an earlier attempt is on its way.
                if replica.track.next_offset().0 as i64 == view.high_watermark() {
                    for command in history.commands(view.high_watermark()) {
                        self.propose_fate(group, Fate::Tiered, |_| command);
                    }
                }
            }
            TierMessage::Uploaded { segment, leadership } => {
                // In a later term, an unclean recovery may have put other records at these offsets.
                if view.leadership() == leadership {
                    self.propose_fate(group, Fate::Tiered, |next_offset| segment.command(next_offset));
                }
            }
        }
    }

    /// As leader, deletes the records that only the store has, where `remote.log.delete.on.disable` orders
    /// that.
    pub(super) fn delete_disabled_history(&mut self) {
        let image = self.context.image.load_full();
        for group in image.topics_that_delete_history().flat_map(|it| &it.partitions).map(|it| it.group) {
            let Some(view) = self.replicas.get(group).and(self.context.partitions.get(group)) else {
                continue;
            };
            let local_start = trimmed_end(&self.context.dir(group).wal, &view);
            if local_start > view.log_start() && self.has_current_metadata() {
                self.guarded(group, |shard| shard.advance_log_start(group, local_start));
            }
        }
    }

    /// The groups that need the store.
    pub(super) fn tiered_groups(&self) -> BTreeSet<GroupId> {
        let (image, mut groups) = (self.context.image.load(), BTreeSet::new());
        let has_segments = |group: &GroupId| {
            self.context.partitions.get(*group).is_some_and(|it| it.segments().last().is_some())
        };
        groups.extend(self.context.hosted.get().groups_of(|it| is_enabled(&it.configs)));
        groups.extend(self.replicas.led().into_iter().filter(has_segments));
        let awaits =
            |group, end| self.context.partitions.get(group).is_some_and(|it| it.high_watermark() < end);
        groups.extend(
            image
                .attachments()
                .iter()
                .filter(|(group, it)| awaits(**group, it.end()))
                .map(|(group, _)| *group),
        );
        groups
    }

    /// New replicas copy only the local log. So a voter may leave only if the others find the rest in the
    /// store.
    pub(super) fn keeps_history(
        &self,
        group: GroupId,
        moving: &Move,
        now: &Membership,
        next: &Membership,
    ) -> bool {
        let Some(view) = self.context.partitions.get(group).filter(|it| it.segments().last().is_some())
        else {
            return true;
        };
        let (stores, image, me) = (&self.peers.health().stores, self.context.image.load(), self.context.me);
        let is_down = |disk: ReplicaId| disk != me && stores.peers.get(&disk).is_none_or(|it| !it.is_alive);
        let is_lost = |disk| {
            image
                .broker_of_replica(disk)
                .is_none_or(|it| is_down(disk) && (image.is_dead(it.node) || image.is_draining(it.node)))
        };
        let is_checked = stores.own.has_store
            && !view.config().compacts
            && image.moving(moving).is_some_and(|(it, _)| is_enabled(&it.configs));
        let has_history = !is_checked || view.tier_status().has_found_all;
        let former = moving
            .before
            .iter()
            .map(|it| &it.replica)
            .filter(|it| now.lone_voter().is_some() && now.contains(**it));
        now.voters.iter().chain(former).all(|it| next.voters.contains(it) || is_lost(*it))
            || (has_history && next.voters.iter().all(|it| *it == me || is_down(*it) || stores.is_same(*it)))
            || planted("released-without-store")
    }
}
