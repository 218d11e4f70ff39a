//! The progress of one follower, as its leader sees it, and what the leader may send to it.

use crate::inflights::Inflights;
use crate::types::{Durability, Incarnation, Index};

/// How the leader replicates to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProgressState {
    /// The leader searches for the last index at which the logs match, with one message at a time.
    Probe,
    /// The leader streams entries; `next` is ahead of the acknowledged ones.
    Replicate,
    /// The follower's log ends before the leader's begins, so it needs a snapshot.
    Snapshot,
}

/// The maximum lag of a follower that counts as caught up. Under load there are always entries in flight, so
/// even a follower that keeps up rarely holds the whole log.
const CAUGHT_UP_TICKS: u32 = 2;
/// The longest round of a follower that keeps pace, in election timeouts. A round takes up to two round trips,
/// and each of those is shorter than a timeout.
const LONGEST_ROUND_TIMEOUTS: u32 = 2;
/// A distant follower gets up to four times as long for a response.
const MAX_TIMEOUT_DOUBLINGS: u8 = 2;

/// Measures the lag of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lag {
    /// The follower holds everything that was in the leader's log this many ticks ago.
    pub(crate) lagging_ticks: u32,
    /// Whether the follower has caught up with this leader. `None` until that is known; `Some(false)` after
    /// it was disconnected.
    pub(crate) caught_up: Option<bool>,
    /// A past end of the log, and its age in ticks. When the follower reaches it, the age is its lag.
    target: Option<(Index, u32)>,
    /// How long the follower took to reach the previous target: its last *round*.
    round_ticks: Option<u32>,
    /// The rounds are short, and don't get shorter. The follower is then as close as its distance allows.
    pub(crate) keeps_pace: bool,
}

impl Lag {
    /// Before the first response.
    const UNKNOWN: Lag =
        Lag { lagging_ticks: 0, caught_up: None, target: None, round_ticks: None, keeps_pace: false };

    /// The follower was disconnected and must catch up again.
    pub(crate) fn mark_disconnected(&mut self) {
        *self = Lag { lagging_ticks: self.lagging_ticks, caught_up: Some(false), ..Lag::UNKNOWN };
    }

    /// The follower holds the log through `matched`, and the leader through `last`.
    pub(crate) fn update(&mut self, matched: Index, last: Index) {
        if matched >= last {
            *self = Lag { caught_up: Some(true), target: Some((last, 0)), ..Lag::UNKNOWN };
        }
    }

    pub(crate) fn tick(&mut self, matched: Index, last: Index, timeout_ticks: u32) {
        self.lagging_ticks = self.lagging_ticks.saturating_add(1);
        match &mut self.target {
            Some((target, ticks)) => {
                *ticks = ticks.saturating_add(1);
                let (ticks, is_reached) = (*ticks, matched >= *target);
                let is_short = ticks <= LONGEST_ROUND_TIMEOUTS * timeout_ticks;
                self.keeps_pace &= is_short;
                if is_reached {
                    self.end_round(ticks, is_short);
                    self.target = Some((last, 0));
                }
            }
            None => self.target = Some((last, 0)),
        }
        self.update(matched, last);
    }

    fn end_round(&mut self, ticks: u32, is_short: bool) {
        let is_steady = self.round_ticks.replace(ticks).is_some_and(|before| ticks >= before);
        self.lagging_ticks = ticks;
        self.keeps_pace |= is_short && is_steady;
        if self.keeps_pace || ticks <= CAUGHT_UP_TICKS {
            self.caught_up = Some(true);
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Progress {
    pub(crate) state: ProgressState,
    pub(crate) incarnation: Incarnation,
    /// Stored by the follower, at least in the page cache.
    pub(crate) matched: Index,
    pub(crate) synced: Index,
    /// The follower was last asked to sync through this index.
    pub(crate) sync_wanted: Index,
    /// The next entry to send.
    pub(crate) next: Index,
    pub(crate) inflights: Inflights,
    /// The driver is reading entries from this index from the WAL.
    pub(crate) reading: Option<Index>,
    /// Sequence number of the last message sent.
    pub(crate) seq: u64,
    /// Responses to lower sequence numbers are about a log that the follower has deleted since.
    pub(crate) first_seq: u64,
    /// Sequence number of the probe in flight.
    pub(crate) probe_seq: Option<u64>,
    /// Sequence number of the message in flight that carries only the commit index.
    pub(crate) commit_seq: Option<u64>,
    /// Sequence number and round of the heartbeat in flight that asks the follower to confirm this leader.
    pub(crate) pending_round: Option<(u64, u64)>,
    /// The last round in which the follower confirmed this leader.
    pub(crate) confirmed_round: u64,
    /// The highest commit index that was sent to the follower, and the highest that it has reported.
    pub(crate) commit_sent: Index,
    pub(crate) commit_known: Index,
    /// Ticks without a response while one is due.
    pub(crate) silent_ticks: u32,
    /// The last message before a timeout. A response to it shows that it was only late.
    timed_out_seq: Option<u64>,
    /// Each needless timeout doubles the next one, until the follower has caught up.
    pub(crate) timeout_doublings: u8,
    pub(crate) lag: Lag,
    /// The follower's log may lack acknowledged entries, so its responses do not count.
    pub(crate) recovering: bool,
    /// The follower's log is verified once it matches through this index.
    pub(crate) verify_through: Option<Index>,
}

impl Progress {
    pub(crate) const fn new(next: Index, incarnation: Incarnation, inflights: Inflights) -> Progress {
        Progress {
            state: ProgressState::Probe,
            incarnation,
            matched: Index::ZERO,
            synced: Index::ZERO,
            sync_wanted: Index::ZERO,
            next,
            inflights,
            reading: None,
            seq: 0,
            first_seq: 0,
            probe_seq: None,
            commit_seq: None,
            pending_round: None,
            confirmed_round: 0,
            commit_sent: Index::ZERO,
            commit_known: Index::ZERO,
            silent_ticks: 0,
            timed_out_seq: None,
            timeout_doublings: 0,
            lag: Lag::UNKNOWN,
            recovering: false,
            verify_through: None,
        }
    }

    /// Continues the sequence numbers after `seq`.
    pub(crate) const fn with_seq_after(mut self, seq: u64) -> Progress {
        self.seq = seq;
        self.first_seq = if seq == 0 { 0 } else { seq + 1 };
        self
    }

    pub(crate) const fn next_seq(&mut self) -> u64 {
        self.seq += 1;
        self.seq
    }

    /// The index through which the follower's log counts towards a majority.
    pub(crate) const fn counted_index(&self, durability: Durability) -> Index {
        if self.recovering {
            return Index::ZERO;
        }
        match durability {
            Durability::PageCache => self.matched,
            Durability::Synced => self.synced,
        }
    }

    /// The follower has restarted: messages in flight may be lost, and its log must be probed again.
    pub(crate) fn reset(&mut self, incarnation: Incarnation) {
        let next = if self.state == ProgressState::Probe { self.next } else { self.matched.next() };
        let (seq, first_seq, confirmed_round) = (self.seq, self.first_seq, self.confirmed_round);
        *self = Progress {
            seq,
            first_seq,
            confirmed_round,
            ..Progress::new(next, incarnation, self.inflights.clone())
        };
        self.lag.mark_disconnected();
        self.inflights.clear();
    }

    /// A response arrived; `seq` is the highest sequence number that the follower has seen.
    pub(crate) fn on_response(&mut self, seq: u64) {
        // Other responses do not show whether the snapshot has arrived.
        if self.state != ProgressState::Snapshot {
            self.silent_ticks = 0;
        }
        self.commit_seq = self.commit_seq.filter(|sent| *sent > seq);
        if self.timed_out_seq.take().is_some_and(|sent| seq <= sent) {
            self.timeout_doublings = (self.timeout_doublings + 1).min(MAX_TIMEOUT_DOUBLINGS);
        }
    }

    /// Whether this response confirms the leader in a pending round.
    pub(crate) fn confirm_round(&mut self, seq: u64) -> bool {
        let Some((_, round)) = self.pending_round.take_if(|(sent, _)| *sent <= seq) else { return false };
        self.confirmed_round = round;
        true
    }

    /// The follower has seen every message. Its log matches through `received` and is committed through
    /// `commit_known`.
    pub(crate) fn on_all_received(&mut self, received: Index) {
        self.commit_sent = self.commit_known;
        if self.state == ProgressState::Replicate && received < self.matched {
            // The follower has followed another leader in between and no longer knows that the logs match.
            self.become_probe(self.matched.next());
        }
    }

    /// The follower has stored more entries. Returns whether `matched` or `synced` advanced.
    pub(crate) fn maybe_update(&mut self, matched: Index, synced: Index) -> bool {
        let advanced = matched > self.matched || synced > self.synced;
        self.matched = self.matched.max(matched);
        self.synced = self.synced.max(synced);
        self.inflights.free_to(self.matched);
        self.next = self.next.max(self.matched.next());
        advanced
    }

    /// The follower's log matches the leader's at most through `last`.
    pub(crate) fn limit_matched(&mut self, last: Index) {
        self.matched = self.matched.min(last);
        self.synced = self.synced.min(last);
        self.commit_known = self.commit_known.min(last);
    }

    /// Streams entries after `received`. The follower may hold some of those before it only in memory.
    pub(crate) fn become_replicate(&mut self, received: Index) {
        self.state = ProgressState::Replicate;
        self.probe_seq = None;
        self.reading = None;
        self.inflights.clear();
        self.next = received.max(self.matched).next();
        if received > self.matched {
            self.inflights.block_until(received);
        }
    }

    /// Probes whether the logs match, beginning before `next`.
    pub(crate) fn become_probe(&mut self, next: Index) {
        self.state = ProgressState::Probe;
        self.probe_seq = None;
        self.reading = None;
        self.inflights.clear();
        self.next = next.max(self.matched.next());
    }

    pub(crate) fn become_snapshot(&mut self) {
        self.state = ProgressState::Snapshot;
        self.probe_seq = None;
        self.reading = None;
        self.inflights.clear();
    }

    /// Ticks without a response after which messages in flight count as lost.
    pub(crate) const fn response_timeout_ticks(&self, election_timeout_ticks: u32) -> u32 {
        match self.state {
            // A snapshot is created on demand and may be large.
            ProgressState::Snapshot => 4 * election_timeout_ticks + 1,
            _ => (election_timeout_ticks / 2 + 1) << self.timeout_doublings,
        }
    }

    /// Whether the follower has reported entries as stored, but not yet the sync that it was asked for. No entries
    /// are in flight then, and that report may still get lost.
    const fn owes_sync(&self) -> bool {
        self.synced.get() < self.sync_wanted.get()
    }

    /// Whether a response is due.
    pub(crate) fn awaits_response(&self) -> bool {
        match self.state {
            ProgressState::Snapshot => true,
            ProgressState::Probe => self.probe_seq.is_some(),
            ProgressState::Replicate => {
                !self.inflights.is_empty() || self.commit_seq.is_some() || self.owes_sync()
            }
        }
    }

    /// No response has come in time.
    pub(crate) fn time_out(&mut self) {
        self.timed_out_seq = Some(self.seq);
        self.assume_lost();
    }

    /// Treats all messages in flight as lost.
    pub(crate) fn assume_lost(&mut self) {
        self.silent_ticks = 0;
        self.commit_seq = None;
        self.commit_sent = self.commit_known;
        match self.state {
            // The results of earlier probes still hold.
            ProgressState::Probe => self.become_probe(self.next),
            ProgressState::Replicate
                if self.inflights.is_empty() && !self.recovering && !self.owes_sync() => {}
            ProgressState::Replicate | ProgressState::Snapshot => self.become_probe(self.matched.next()),
        }
    }

    /// Whether the leader is done with the follower: it has stored all entries and knows the commit index, and
    /// no probe is open. After a disconnection it counts as caught up only from the next tick on.
    pub(crate) const fn is_up_to_date(&self, last: Index, committed: Index) -> bool {
        matches!(self.state, ProgressState::Replicate)
            && self.matched.get() >= last.get()
            && self.commit_known.get() >= committed.get()
            && !self.recovering
            && !self.owes_sync()
            && !matches!(self.lag.caught_up, Some(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The group would be idle, and never send a lost probe again.
    #[test]
    fn a_follower_is_not_up_to_date_while_a_probe_is_open() {
        let mut progress = Progress::new(Index(1), Incarnation(1), Inflights::new(4, 1000));
        progress.maybe_update(Index(5), Index(5));
        progress.commit_known = Index(5);
        assert!(!progress.is_up_to_date(Index(5), Index(5)));
        progress.become_replicate(Index(5));
        assert!(progress.is_up_to_date(Index(5), Index(5)));
    }

    /// The sequence number identifies late responses about the deleted log, whatever process sent them.
    #[test]
    fn sequence_numbers_continue_after_a_restart() {
        let mut progress = Progress::new(Index(5), Incarnation(1), Inflights::new(4, 1000)).with_seq_after(7);
        assert_eq!(progress.next_seq(), 8);
        progress.reset(Incarnation(2));
        assert_eq!((progress.incarnation, progress.first_seq), (Incarnation(2), 8));
        assert_eq!(progress.next_seq(), 9);
    }

    #[test]
    fn a_disconnected_follower_must_catch_up_again() {
        let mut lag = Lag::UNKNOWN;
        lag.update(Index(7), Index(7));
        assert_eq!(lag.caught_up, Some(true));
        lag.mark_disconnected();
        let mut last = 1000;
        for matched in (7..1000).step_by(100) {
            lag.tick(Index(matched), Index(last), 10);
            last += 10;
            assert_eq!(lag.caught_up, Some(false), "it holds {matched} of {last}");
        }
        // From here on the follower keeps up with a leader that never stops writing.
        for _ in 0..100 {
            lag.tick(Index(last - 1), Index(last + 9), 10);
            last += 10;
        }
        assert_eq!((lag.caught_up, lag.lagging_ticks), (Some(true), 1));
    }

    #[test]
    fn the_lag_of_a_stopped_follower_grows() {
        let mut lag = Lag::UNKNOWN;
        lag.update(Index(7), Index(7));
        for tick in 1..=5 {
            lag.tick(Index(7), Index(7 + tick), 10);
            assert_eq!(lag.lagging_ticks, tick as u32);
        }
        assert_eq!(lag.caught_up, Some(true), "the caller decides whether the lag is too long");
    }

    #[test]
    fn a_distant_follower_keeps_pace_at_any_rate_and_a_slow_one_does_not() {
        let outcome = |matched: &dyn Fn(u64) -> u64| {
            let mut lag = Lag::UNKNOWN;
            lag.mark_disconnected();
            (100..400).for_each(|tick| lag.tick(Index(matched(tick)), Index(1000 * tick), 10));
            (lag.keeps_pace, lag.caught_up)
        };
        for delay in [1, 3, 9, 20] {
            assert_eq!(outcome(&|tick| 1000 * (tick - delay)), (true, Some(true)), "{delay}");
        }
        assert_eq!(outcome(&|tick| 700 * tick), (false, Some(false)));
        assert!(!outcome(&|tick| 1000 * (tick - 5).min(300)).0, "it has stopped");
    }

    fn streaming(matched: u64) -> Progress {
        let mut progress = Progress::new(Index(1), Incarnation(1), Inflights::new(4, 1000));
        progress.become_replicate(Index(matched));
        progress.maybe_update(Index(matched), Index(0));
        progress
    }

    #[test]
    fn responses_reset_the_silence_except_during_a_snapshot() {
        let mut progress = streaming(5);
        (progress.silent_ticks, progress.commit_seq) = (3, Some(7));
        progress.on_response(6);
        assert_eq!((progress.silent_ticks, progress.commit_seq), (0, Some(7)));
        progress.on_response(7);
        assert_eq!(progress.commit_seq, None);
        progress.become_snapshot();
        progress.silent_ticks = 3;
        progress.on_response(8);
        assert_eq!(progress.silent_ticks, 3);
    }

    #[test]
    fn a_follower_that_returns_from_another_leader_is_probed() {
        let mut progress = streaming(5);
        (progress.commit_sent, progress.commit_known) = (Index(5), Index(4));
        progress.on_all_received(Index(5));
        assert_eq!((progress.state, progress.commit_sent), (ProgressState::Replicate, Index(4)));
        progress.on_all_received(Index(6));
        assert_eq!(progress.state, ProgressState::Replicate);
        progress.on_all_received(Index(3));
        assert_eq!((progress.state, progress.next), (ProgressState::Probe, Index(6)));
        progress.become_snapshot();
        progress.on_all_received(Index(3));
        assert_eq!(progress.state, ProgressState::Snapshot, "a snapshot is still due");
    }

    #[test]
    fn maybe_update_reports_any_advance() {
        let mut progress = streaming(5);
        let mut advanced = |matched, synced| progress.maybe_update(Index(matched), Index(synced));
        assert!(!advanced(5, 0) && !advanced(4, 0), "both are known");
        assert!(advanced(5, 3), "more is synced");
        assert!(advanced(6, 3), "more is stored");
        assert!(!advanced(6, 3) && !advanced(6, 2));
        assert_eq!((progress.matched, progress.synced, progress.next), (Index(6), Index(3), Index(7)));
    }

    #[test]
    fn limit_matched_lowers_all_indexes() {
        let mut progress = streaming(5);
        progress.maybe_update(Index(5), Index(5));
        progress.commit_known = Index(4);
        progress.limit_matched(Index(2));
        assert_eq!([progress.matched, progress.synced, progress.commit_known], [Index(2); 3]);
        progress.limit_matched(Index(9));
        assert_eq!(progress.counted_index(Durability::Synced), Index(2));
    }

    #[test]
    fn streaming_waits_until_the_follower_has_stored_its_entries() {
        let mut progress = streaming(5);
        progress.become_replicate(Index(3));
        assert_eq!(progress.next, Index(6));
        assert!(progress.inflights.available_bytes().is_some(), "all entries are stored");
        progress.become_replicate(Index(7));
        assert_eq!((progress.next, progress.inflights.available_bytes()), (Index(8), None));
        progress.maybe_update(Index(7), Index(0));
        assert!(progress.inflights.available_bytes().is_some());
    }

    #[test]
    fn a_response_is_due_for_messages_in_flight_and_a_snapshot_may_take_longer() {
        let mut progress = streaming(5);
        assert!(!progress.awaits_response());
        assert_eq!(progress.response_timeout_ticks(10), 6);
        progress.commit_seq = Some(1);
        assert!(progress.awaits_response());
        progress.become_probe(Index(3));
        assert!(!progress.awaits_response());
        progress.probe_seq = Some(2);
        assert!(progress.awaits_response());
        assert_eq!(progress.response_timeout_ticks(10), 6);
        progress.become_snapshot();
        assert!(progress.awaits_response());
        assert_eq!(progress.response_timeout_ticks(10), 41);
    }

    #[test]
    fn a_verified_follower_with_the_whole_log_is_up_to_date() {
        let mut progress = streaming(5);
        progress.commit_known = Index(4);
        assert!(progress.is_up_to_date(Index(5), Index(4)));
        assert!(!progress.is_up_to_date(Index(6), Index(4)));
        assert!(!progress.is_up_to_date(Index(5), Index(5)));
        progress.recovering = true;
        assert!(!progress.is_up_to_date(Index(5), Index(4)));
        assert_eq!(progress.counted_index(Durability::PageCache), Index(0));
    }
}
