//! Handles news of damage. Asks for the repair of a damaged entry after the checkpoint, and cuts the log if
//! no node has that entry.

use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_raft::{GroupId, Index};
use tracing::warn;

use super::copies::Copies;
use super::rules::may_cut;
use crate::shard::core::Shard;
use crate::shard::mailbox::{Damage, DamageMessage};
use crate::shard::replicas::life_cycle::ReplicaEvent;

impl Shard {
    pub(crate) fn on_damage_message(&mut self, group: GroupId, message: DamageMessage) {
        match message {
            DamageMessage::StateUnreadable => self.rewrite_state(group),
            DamageMessage::Repaired => self.on_repaired(group),
            DamageMessage::NotRepaired { index, lacking } => self.on_not_repaired(group, index, &lacking),
            DamageMessage::CutLog(index) => self.cut_log(group, index),
            DamageMessage::MarkedRecovering => self.on_marked_recovering(group),
        }
    }

    pub(crate) fn request_repair(&self, group: GroupId, damaged: Index) {
        if damaged == Damage::WHOLE_LOG {
            return warn!(%group, "the log of a partition's only replica is unusable: run `helix-server cluster recover`");
        }
        warn!(%group, index = %damaged, "cannot read an entry after the last checkpoint: this replica opens once the entry is readable or repaired from another node");
        self.context.repairs.report(group, damaged);
    }

    /// No reachable node has a damaged entry, and these have said so.
    fn on_not_repaired(&mut self, group: GroupId, index: Index, lacking: &[NodeId]) {
        self.transfer_needs().transfer_over_damage(group, index);
        if group == METADATA_GROUP {
            self.trim_over_damage(index);
        }
        let copies = self.copies(group);
        if group == METADATA_GROUP
            || may_cut(copies.damage(), copies.answers(lacking, self.has_current_metadata()))
        {
            self.cut_log(group, index);
        }
    }

    /// If the replica waits for this entry, its log is truncated before it.
    fn cut_log(&mut self, group: GroupId, index: Index) {
        self.change_state(group, ReplicaEvent::NotRepaired(index));
    }

    pub(crate) const fn copies(&self, group: GroupId) -> Copies<'_> {
        Copies { context: &self.context, replicas: &self.replicas, raft: &self.raft, group }
    }
}
