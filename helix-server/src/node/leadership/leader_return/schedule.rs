//! Decides when leaderships may return. Each return interrupts the clients of a partition for a moment. So a
//! replica that doesn't keep its leadership, or a node that doesn't take over, has to wait longer each time.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use helix_platform::invariant::impossible;
use helix_raft::{GroupId, ReplicaId};
use tokio::time::Instant;

/// The wait doubles with each attempt, but not more often than this.
const MAX_DOUBLINGS: u32 = 6;

/// A partition that this node leads, or led lately, and whose preferred leader is another replica.
#[derive(Debug)]
struct Candidate {
    preferred: ReplicaId,
    /// Since when the preferred leader could take over; `None` while it can't, or while it leads.
    fit_since: Option<Instant>,
    attempts: u32,
    last_attempt: Option<Instant>,
}

/// A disk whose replicas get no leadership for now.
#[derive(Debug)]
struct Pause {
    until: Instant,
    /// Transfers that it has not taken, in a row.
    failures: u32,
}

#[derive(Debug)]
pub(super) struct Schedule {
    delay: Duration,
    candidates: BTreeMap<GroupId, Candidate>,
    pauses: HashMap<ReplicaId, Pause>,
}

impl Schedule {
    /// Leaderships return after `delay` at first.
    pub(super) fn new(delay: Duration) -> Self {
        Self { delay, candidates: BTreeMap::new(), pauses: HashMap::new() }
    }

    /// The wait after a number of attempts.
    fn wait(&self, attempts: u32) -> Duration {
        self.delay * (1 << attempts.min(MAX_DOUBLINGS))
    }

    /// Updates the partitions that this node leads and whose preferred leader could take over now.
    pub(super) fn observe(&mut self, now: Instant, fit: impl IntoIterator<Item = (GroupId, ReplicaId)>) {
        let mut others = std::mem::take(&mut self.candidates);
        for (group, preferred) in fit {
            let known = others.remove(&group).filter(|candidate| candidate.preferred == preferred);
            let mut candidate =
                known.unwrap_or(Candidate { preferred, fit_since: None, attempts: 0, last_attempt: None });
            candidate.fit_since.get_or_insert(now);
            self.candidates.insert(group, candidate);
        }
        let memory = self.wait(MAX_DOUBLINGS);
        others.retain(|_, other| other.last_attempt.is_some_and(|at| now - at < memory));
        others.values_mut().for_each(|other| other.fit_since = None);
        self.candidates.append(&mut others);
    }

    /// The leaderships that may return now, and the replicas that should get them.
    pub(super) fn due(&self, now: Instant) -> impl Iterator<Item = (GroupId, ReplicaId)> {
        let is_due = move |candidate: &Candidate| {
            let has_waited =
                candidate.fit_since.is_some_and(|since| now - since >= self.wait(candidate.attempts));
            has_waited && self.pauses.get(&candidate.preferred).is_none_or(|pause| pause.until <= now)
        };
        let due = self.candidates.iter().filter(move |(_, candidate)| is_due(candidate));
        due.map(|(group, candidate)| (*group, candidate.preferred))
    }

    /// The node of this disk has been ready for only this long.
    pub(super) fn not_ready(&mut self, disk: ReplicaId, now: Instant, ready_for: Duration) {
        let until = now + self.delay.saturating_sub(ready_for);
        self.pauses.entry(disk).or_insert(Pause { until, failures: 0 }).until = until;
    }

    /// Records that a transfer could not start. No client was interrupted.
    pub(super) fn refused(&mut self, group: GroupId) {
        if let Some(candidate) = self.candidates.get_mut(&group) {
            candidate.fit_since = None;
        }
    }

    /// The preferred leader has taken over.
    pub(super) fn returned(&mut self, group: GroupId, now: Instant) {
        if let Some(disk) = self.note_attempt(group, now) {
            self.pauses.remove(&disk);
        }
    }

    /// The preferred leader has not taken over, and the partition had no leader meanwhile.
    pub(super) fn failed(&mut self, group: GroupId, now: Instant) {
        let Some(disk) = self.note_attempt(group, now) else {
            impossible!("only a due candidate is transferred, and it stays until the next observation");
            return;
        };
        let failures = self.pauses.get(&disk).map_or(0, |pause| pause.failures) + 1;
        self.pauses.insert(disk, Pause { until: now + self.wait(failures), failures });
    }

    fn note_attempt(&mut self, group: GroupId, now: Instant) -> Option<ReplicaId> {
        let candidate = self.candidates.get_mut(&group)?;
        candidate.attempts += 1;
        (candidate.fit_since, candidate.last_attempt) = (None, Some(now));
        Some(candidate.preferred)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(60);
    const MINUTE: u64 = 60;
    const NODE: ReplicaId = ReplicaId(2);
    const OTHER_NODE: ReplicaId = ReplicaId(3);

    struct Leader {
        schedule: Schedule,
        started: Instant,
    }

    impl Leader {
        fn new() -> Self {
            Self { schedule: Schedule::new(DELAY), started: Instant::now() }
        }

        fn at(&self, second: u64) -> Instant {
            self.started + Duration::from_secs(second)
        }

        /// The groups that are due at that second, if these preferred leaders are fit.
        fn due(&mut self, second: u64, fit: &[(u64, ReplicaId)]) -> Vec<u64> {
            let now = self.at(second);
            self.schedule.observe(now, fit.iter().map(|(group, preferred)| (GroupId(*group), *preferred)));
            self.schedule.due(now).map(|(group, _)| group.0).collect()
        }

        /// The first second after `from` at which group 1 is due, if its preferred leader stays fit.
        fn first_due(&mut self, from: u64) -> u64 {
            let mut seconds = from..from + 100 * MINUTE;
            seconds.find(|second| self.due(*second, &[(1, NODE)]) == [1]).expect("it returns at some time")
        }
    }

    #[test]
    fn a_leadership_returns_once_the_preferred_leader_was_fit_without_a_break() {
        let mut leader = Leader::new();
        assert_eq!(leader.first_due(0), 60);
        let mut leader = Leader::new();
        for second in 0..500 {
            let lags = second % 50 == 0;
            assert!(leader.due(second, if lags { &[] } else { &[(1, NODE)] }).is_empty(), "{second}");
        }
        assert!(leader.due(560, &[(1, OTHER_NODE)]).is_empty(), "the preferred leader has changed");
    }

    #[test]
    fn a_node_that_comes_and_goes_waits_longer_each_time_until_that_is_long_ago() {
        let mut leader = Leader::new();
        let (mut second, mut waits) = (0, Vec::new());
        for _ in 0..8 {
            let due = leader.first_due(second);
            waits.push((due - second) / MINUTE);
            leader.schedule.returned(GroupId(1), leader.at(due));
            assert!(leader.due(due + 1, &[]).is_empty());
            second = due + 5 * MINUTE;
        }
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 64, 64]);
        second += 60 * MINUTE;
        assert!(leader.due(second, &[]).is_empty());
        assert_eq!(leader.first_due(second) - second, MINUTE);
    }

    #[test]
    fn a_node_that_does_not_take_over_is_spared_while_others_are_not() {
        let fit = [(1, NODE), (2, NODE), (3, OTHER_NODE)];
        let mut leader = Leader::new();
        leader.due(0, &fit);
        assert_eq!(leader.due(60, &fit), [1, 2, 3]);
        leader.schedule.failed(GroupId(1), leader.at(60));
        assert_eq!(leader.due(61, &fit), [3]);
        assert_eq!(leader.due(179, &fit), [3]);
        assert_eq!(leader.due(180, &fit), [2, 3], "group 1 has to wait for two minutes since second 61");
        leader.schedule.failed(GroupId(2), leader.at(180));
        assert_eq!(leader.due(419, &fit), [3]);
        assert_eq!(leader.due(420, &fit), [1, 3]);
        leader.schedule.returned(GroupId(1), leader.at(420));
        assert_eq!(leader.due(539, &fit[1..]), [2, 3]);
    }

    #[test]
    fn refusals_and_nodes_that_are_not_ready_cost_one_wait() {
        let fit = [(1, NODE), (2, OTHER_NODE)];
        let mut leader = Leader::new();
        leader.due(0, &fit);
        leader.schedule.not_ready(NODE, leader.at(60), Duration::from_secs(50));
        leader.schedule.refused(GroupId(2));
        assert!(leader.due(69, &fit).is_empty());
        assert_eq!(leader.due(70, &fit), [1]);
        assert_eq!(leader.due(129, &fit), [1, 2]);
    }
}
