//! Applies configuration changes to the replicas of a live topic.

use std::sync::Arc;

use helix_platform::config::topic::TopicConfig;
use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_raft::{GroupId, planted};
use tracing::{debug, warn};

use crate::shard::core::Shard;
use crate::shard::log::durability::{Relaxation, required_durability};
use crate::shard::replicas::record::Contents;
use crate::shard::replicas::replica::Machine;

impl Shard {
    /// Applies a changed configuration of a group's topic, or of the broker.
    pub(super) fn configure(&mut self, group: GroupId, config: &Arc<TopicConfig>) {
        let Some(record) = self.replicas.find_mut(group) else { return };
        if let Some(topic) = &mut record.assignment.topic {
            topic.config = Arc::clone(config);
        }
        let machine = match &record.contents {
            Contents::Nothing | Contents::Recovered(_) => return,
            Contents::Prepared(prepared) => &prepared.machine,
            Contents::Open(replica) => &replica.machine,
        };
        if let Machine::Partition(partition) = machine {
            partition.configure(Arc::clone(config));
        }
        self.apply_durability(group);
    }

    /// Applies the write durability that the topic of a group configures, or else the node's. If neither
    /// names one, the group syncs while it has one voter.
    pub(super) fn apply_durability(&mut self, group: GroupId) {
        let is_only_replica = self.replicas.targets(group) == [self.context.me];
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let Some(config) = replica.partition().map(|partition| partition.view().config()) else { return };
        replica.unsynced.limits = config.flush;
        let named = config.write_durability.or(self.context.config.started().named_durability());
        self.raft.set_sole_voter_syncs(group, named.is_none() && !planted("only-replica-unsynced"));
        let required = required_durability(named, self.context.required, is_only_replica);
        if !self.relaxation.allows(self.context.required, required) {
            return self.request_relaxation();
        }
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.min_durability = required;
        }
        if self.raft.set_required(group, required) {
            debug!(%group, ?required, "changed the durability that entries need");
        }
    }

    fn request_relaxation(&mut self) {
        if !self.relaxation.request() {
            return;
        }
        let (shards, number) = (self.context.shards.clone(), self.context.number);
        let recorded = Box::new(move || shards.relaxation_recorded(number));
        if self.context.findings.send(SuspectLogUpdate::Relaxed { recorded }).is_err() {
            warn!("the node is stopping; it syncs data before acknowledging it until its next start");
        }
    }

    /// The node's state file records that this node may acknowledge unsynced data.
    pub(super) fn on_relaxation_recorded(&mut self) {
        self.relaxation = Relaxation::Recorded;
        for group in self.replicas.groups() {
            self.guarded(group, |shard| shard.apply_durability(group));
        }
    }
}
