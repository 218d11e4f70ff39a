//! Decides which replicas get a batch through the store.

use helix_kafka::batch::reference::Replicas;
use helix_platform::ops::metrics::via_store::Bypass;
use helix_raft::{GroupId, ReplicaId};
use helix_replication::tier::via_store::SharingState;

use crate::broker::Broker;

impl Broker {
    /// The in-sync replicas to which a batch of this size would otherwise cross racks, in order: the leader, if
    /// that is another node, and the followers outside its rack. Counts those that the store can't reach.
    pub(super) fn receivers(&self, group: GroupId, bytes: usize) -> Replicas {
        let Some(known) = self.leaders().get(group) else { return Replicas::new() };
        let (image, health) = (self.parts.image.load(), self.health().view());
        let (me, may_upload) = (self.parts.cluster.own_disk(), self.tier().may_write());
        let rack_of = |disk| image.broker_of_replica(disk)?.rack.as_deref();
        let mut receivers = Replicas::new();
        for replica in known.in_sync {
            let sender = if Some(replica) == known.leader { Some(me) } else { known.leader };
            match (sender.and_then(rack_of), rack_of(replica)) {
                _ if sender == Some(replica) => {}
                (Some(from), Some(to)) if from == to => {}
                (None, _) | (_, None) => self.count_bypass(Bypass::NoRack, bytes),
                _ if may_upload && (replica == me || health.stores.is_same(replica)) => {
                    receivers.push(replica);
                }
                _ => self.count_bypass(Bypass::NoStore, bytes),
            }
        }
        receivers.sort_unstable();
        receivers
    }

    /// Those of these receivers for which a batch of this size waits. Counts the others.
    pub(super) fn awaited(&self, mut receivers: Replicas, bytes: usize, state: &SharingState) -> Replicas {
        let me = self.parts.cluster.own_disk();
        let obstacle =
            |it: &ReplicaId| state.is_closed.then_some(Bypass::HandOver).or(state.suspended.get(it).copied());
        // This node keeps its own copy of an object, but that alone is no reason for an upload.
        let of_all_others =
            || receivers.iter().filter(|it| **it != me).map(obstacle).min_by_key(Option::is_some);
        let own_obstacle = of_all_others().unwrap_or(Some(Bypass::NoStore));
        receivers.retain(|receiver| {
            let Some(reason) = (if *receiver == me { own_obstacle } else { obstacle(receiver) }) else {
                return true;
            };
            self.count_bypass(reason, bytes);
            self.tier().shared.probe_wanted.notify_one();
            false
        });
        receivers
    }
}
