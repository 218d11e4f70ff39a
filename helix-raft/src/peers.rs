//! The state of the other nodes, shared by all groups.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::config::MultiRaftConfig;
use crate::quorum;
use crate::types::{GroupId, Incarnation, Membership, ReplicaId};

/// Whether the node of a replica is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Liveness {
    /// A message from it arrived within the election timeout.
    pub heard: bool,
    /// It responded to a message that was sent within the election timeout.
    pub round_trip: bool,
}

/// A replica counts as live until its liveness is reported.
const ASSUMED: Liveness = Liveness { heard: true, round_trip: true };

#[derive(Clone, Debug)]
struct Peer {
    incarnation: Incarnation,
    liveness: Liveness,
}

/// The effect of an observed incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IncarnationChange {
    Same,
    First,
    Restarted,
    Old,
}

/// The settings and the state of the other nodes. All groups read them.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) config: MultiRaftConfig,
    peers: BTreeMap<ReplicaId, Peer>,
    /// Replicas that should lead only if no other can.
    pub(crate) demoted: Vec<ReplicaId>,
    /// The campaigns that the loss of leaders has started since the last tick.
    pub(crate) campaigns: usize,
    /// Replicas that are silent although their nodes are alive.
    pub(crate) offline: BTreeSet<(GroupId, ReplicaId)>,
}

impl Context {
    pub(crate) const fn new(config: MultiRaftConfig) -> Context {
        Context {
            config,
            peers: BTreeMap::new(),
            demoted: Vec::new(),
            campaigns: 0,
            offline: BTreeSet::new(),
        }
    }

    pub(crate) const fn me(&self) -> ReplicaId {
        self.config.me
    }

    fn peer_mut(&mut self, replica: ReplicaId) -> &mut Peer {
        self.peers.entry(replica).or_insert(Peer { incarnation: Incarnation::UNKNOWN, liveness: ASSUMED })
    }

    pub(crate) fn incarnation_of(&self, replica: ReplicaId) -> Incarnation {
        self.peers.get(&replica).map_or(Incarnation::UNKNOWN, |peer| peer.incarnation)
    }

    pub(crate) fn liveness_of(&self, replica: ReplicaId) -> Liveness {
        if replica == self.config.me {
            return Liveness { heard: true, round_trip: true };
        }
        self.peers.get(&replica).map_or(ASSUMED, |peer| peer.liveness)
    }

    pub(crate) fn hears(&self, replica: ReplicaId) -> bool {
        self.liveness_of(replica).heard
    }

    pub(crate) fn reaches(&self, replica: ReplicaId) -> bool {
        self.liveness_of(replica).round_trip
    }

    /// Records an incarnation of `replica`.
    pub(crate) fn observe_incarnation(
        &mut self,
        replica: ReplicaId,
        incarnation: Incarnation,
    ) -> IncarnationChange {
        let known = self.peer_mut(replica).incarnation;
        if incarnation < known {
            return IncarnationChange::Old;
        }
        if incarnation == known {
            return IncarnationChange::Same;
        }
        self.peer_mut(replica).incarnation = incarnation;
        if known == Incarnation::UNKNOWN { IncarnationChange::First } else { IncarnationChange::Restarted }
    }

    /// Sets the liveness of `replica` and returns the previous one.
    pub(crate) fn set_liveness(&mut self, replica: ReplicaId, liveness: Liveness) -> Liveness {
        std::mem::replace(&mut self.peer_mut(replica).liveness, liveness)
    }

    /// Whether this replica should campaign first: no voter before it is alive. Demoted ones come last.
    pub(crate) fn is_first_live_voter(&self, membership: &Membership) -> bool {
        let live = membership.all_voters().into_iter().filter(|voter| self.hears(*voter));
        live.min_by_key(|voter| self.demoted.contains(voter)) == Some(self.me())
    }

    /// Whether this replica is demoted, and the other voters can elect a leader without it.
    pub(crate) fn stands_back(&self, membership: &Membership) -> bool {
        let is_willing = |voter| self.hears(voter) && !self.demoted.contains(&voter);
        self.demoted.contains(&self.me()) && quorum::has_majority(membership, is_willing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incarnation_is_new_known_or_old() {
        let mut cx = Context::new(MultiRaftConfig::new(ReplicaId(1), Incarnation(1), 1));
        let mut see = |incarnation| cx.observe_incarnation(ReplicaId(2), Incarnation(incarnation));
        assert_eq!(
            [see(0), see(3), see(3), see(2)],
            [
                IncarnationChange::Same,
                IncarnationChange::First,
                IncarnationChange::Same,
                IncarnationChange::Old
            ]
        );
        assert_eq!((see(4), see(3)), (IncarnationChange::Restarted, IncarnationChange::Old));
        assert_eq!(cx.incarnation_of(ReplicaId(2)), Incarnation(4));
    }
}
