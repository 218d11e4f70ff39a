//! The state that only a leader keeps.

use std::collections::BTreeMap;

use crate::inflights::Inflights;
use crate::log::RaftLog;
use crate::peers::Context;
use crate::progress::Progress;
use crate::types::{Incarnation, Index, Payload, ReplicaId};

#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    pub(super) to: ReplicaId,
    pub(super) ticks_left: u32,
    /// Ticks until the leader repeats `TimeoutNow`; `None` before the first one.
    pub(super) retry_ticks: Option<u32>,
    /// After half of the time, the target campaigns with the entries that it has.
    pub(super) is_urgent: bool,
}

/// The state that only a leader keeps.
#[derive(Clone, Debug)]
pub(super) struct LeaderState {
    pub(super) progress: BTreeMap<ReplicaId, Progress>,
    /// Removed replicas that may not know of their removal yet, and the number of ticks for which they still
    /// receive messages.
    pub(super) departing: BTreeMap<ReplicaId, u32>,
    /// The highest sequence number sent to any replica that was dropped. A replica that is added again
    /// continues after it.
    pub(super) last_seq: u64,
    /// The first entry of this term.
    pub(super) first_index: Index,
    /// The last index at the election, if too few voters were verified. Until an entry of this term is
    /// committed, the log of any other replica counts as verified once it matches through this index.
    pub(super) unclean_last: Option<Index>,
    /// Ticks during which too few voters were verified to commit an entry of this term.
    pub(super) stuck_ticks: u32,
    /// The first entry of this term is committed and handed out to be applied.
    pub(super) ready: bool,
    pub(super) transfer: Option<Transfer>,
    /// Ticks until this leader steps down because no majority responds.
    pub(super) contact_ticks_left: Option<u32>,
    pub(super) rounds: Rounds,
    /// There was a tick since the group last replicated.
    pub(super) ticked: bool,
}

impl LeaderState {
    pub(super) fn set_members(&mut self, cx: &Context, members: &[ReplicaId], next: Index) {
        for replica in self.progress.keys().filter(|replica| !members.contains(replica)) {
            self.departing.entry(*replica).or_insert(2 * cx.config.election_timeout_ticks);
        }
        for member in members {
            if self.departing.remove(member).is_some() {
                // It may have deleted its log in the meantime.
                self.forget(*member);
            }
        }
        for member in members.iter().filter(|member| **member != cx.me()) {
            self.admit(cx, *member, next);
        }
    }

    /// `replica` does not know that it was removed: sends to it for a while.
    pub(super) fn track_removed(&mut self, cx: &Context, replica: ReplicaId, next: Index) {
        self.departing.entry(replica).or_insert(2 * cx.config.election_timeout_ticks);
        self.admit(cx, replica, next);
    }

    fn admit(&mut self, cx: &Context, replica: ReplicaId, next: Index) {
        self.progress.entry(replica).or_insert_with(|| {
            let inflights = Inflights::new(cx.config.max_inflight_appends, cx.config.max_inflight_bytes);
            Progress::new(next, cx.incarnation_of(replica), inflights).with_seq_after(self.last_seq)
        });
    }

    fn forget(&mut self, replica: ReplicaId) {
        if let Some(progress) = self.progress.remove(&replica) {
            self.last_seq = self.last_seq.max(progress.seq);
        }
    }

    /// Drops removed replicas that know the configuration at `index`, which excludes them, or that had enough
    /// time to learn it. Returns whether there were any.
    pub(super) fn drop_informed(&mut self, index: Index) -> bool {
        let informed = |replica: &ReplicaId| {
            self.progress.get(replica).is_none_or(|progress| progress.commit_known >= index)
        };
        let gone: Vec<ReplicaId> = self
            .departing
            .iter()
            .filter(|(replica, ticks)| **ticks == 0 || informed(replica))
            .map(|(replica, _)| *replica)
            .collect();
        for replica in &gone {
            self.departing.remove(replica);
            self.forget(*replica);
        }
        !gone.is_empty()
    }

    /// Records the incarnation in a message of `replica`. A new one means that its process has restarted.
    pub(super) fn observe_incarnation(&mut self, replica: ReplicaId, incarnation: Incarnation) {
        let Some(progress) = self.progress.get_mut(&replica) else { return };
        if progress.incarnation == Incarnation::UNKNOWN {
            progress.incarnation = incarnation;
        } else if incarnation > progress.incarnation {
            progress.reset(incarnation);
        }
    }

    pub(super) fn is_active<P: Payload>(&self, cx: &Context, log: &RaftLog<P>) -> bool {
        let (last, committed) = (log.last().index, log.committed());
        self.transfer.is_some()
            || self.contact_ticks_left.is_some()
            || self.rounds.is_pending()
            || !self.departing.is_empty()
            || self
                .progress
                .iter()
                .any(|(replica, progress)| cx.hears(*replica) && !progress.is_up_to_date(last, committed))
    }

    pub(super) fn progress(&self) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        self.progress.iter().map(|(replica, progress)| (*replica, progress))
    }

    /// The index through which a recovering replica must match from now on to become verified.
    pub(super) fn verification_point(&self, committed: Index) -> Option<Index> {
        if committed >= self.first_index { Some(committed) } else { self.unclean_last }
    }

    /// The node of `replica` is no longer heard from.
    pub(super) fn mark_disconnected(&mut self, replica: ReplicaId) {
        if let Some(progress) = self.progress.get_mut(&replica) {
            progress.lag.mark_disconnected();
        }
    }

    pub(super) fn transferring_to(&self) -> Option<ReplicaId> {
        self.transfer.map(|transfer| transfer.to)
    }

    pub(super) fn begin_transfer(&mut self, cx: &Context, to: ReplicaId) {
        let ticks_left = cx.config.election_timeout_ticks.max(1);
        self.transfer = Some(Transfer { to, ticks_left, retry_ticks: None, is_urgent: false });
    }
}

/// The confirmation rounds of one term of leadership, numbered from 1.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rounds {
    pub(super) requested: u64,
    pub(super) started: u64,
    pub(super) confirmed: u64,
    /// The last round that the driver knows to be confirmed.
    pub(super) reported: u64,
    /// Ticks until the heartbeats of the current round are sent again.
    pub(super) retry_ticks: u32,
}

impl Rounds {
    /// Whether a requested round is not confirmed yet.
    pub(super) const fn is_pending(&self) -> bool {
        self.confirmed < self.requested
    }
}
