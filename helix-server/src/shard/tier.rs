//! A shard's part in tiering: it proposes segments, and trims logs.

use std::sync::Arc;

use crate::partition::Fate;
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
            TierMessage::Uploaded { segment, leadership } => {
                // In a later term, an unclean recovery may have put other records at these offsets.
                if view.leadership() == leadership {
                    self.propose_fate(group, Fate::Tiered, |next_offset| segment.command(next_offset));
                }
            }
        }
    }
}
