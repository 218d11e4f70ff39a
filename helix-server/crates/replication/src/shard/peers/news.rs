//! What a shard has heard of the other nodes' disks: outages, stops and lags.

use std::collections::BTreeMap;
use std::ops::Range;

use helix_platform::log_limit::LogLimit;
use helix_raft::{Incarnation, ReplicaId};

use crate::cluster::peer_rules::Reach;
use crate::shard::timing::Timing;

/// The least election timeouts for which a partner may be slow. A leader finds out sooner if its own link is
/// the cause, and then the partner continues.
const SLOW_TIMEOUTS: u64 = 40;

/// What the connections have reported, by disk.
#[derive(Default)]
pub(crate) struct PeerNews {
    outages: BTreeMap<ReplicaId, Outage>,
    /// The last process that has announced its stop.
    stopping: BTreeMap<ReplicaId, Incarnation>,
    /// The ticks in which a partner has lagged again and again.
    lagging: BTreeMap<ReplicaId, Range<u64>>,
    slow_warnings: LogLimit,
}

/// The last time that a disk was out of reach.
struct Outage {
    process: Incarnation,
    ended_at_tick: Option<u64>,
}

impl PeerNews {
    pub(crate) fn note_stop(&mut self, disk: ReplicaId, process: Incarnation) {
        let known = self.stopping.entry(disk).or_default();
        *known = process.max(*known);
    }

    pub(crate) fn note_reach(
        &mut self,
        disk: ReplicaId,
        process: Incarnation,
        is_reached: bool,
        now_tick: u64,
    ) {
        match self.outages.get_mut(&disk).filter(|outage| outage.ended_at_tick.is_none()) {
            Some(outage) => outage.ended_at_tick = is_reached.then_some(now_tick),
            None if is_reached => {}
            None => _ = self.outages.insert(disk, Outage { process, ended_at_tick: None }),
        }
    }

    /// The writes of a pair are waiting for this partner. Returns whether a warning about it is due.
    pub(crate) fn note_lag(&mut self, disk: ReplicaId, timing: Timing) -> bool {
        let earlier = self.lagging.get(&disk).filter(|ticks| timing.is_recent(ticks.end));
        let ticks = earlier.map_or(timing.now_tick, |ticks| ticks.start)..timing.now_tick;
        let is_slow = is_slow(&ticks, timing);
        self.lagging.insert(disk, ticks);
        is_slow && self.slow_warnings.admit().is_some()
    }

    /// Judges each disk by its news, and by the process that runs on it now.
    pub(crate) fn reach(&self, timing: Timing, process_of: impl Fn(ReplicaId) -> Incarnation) -> Reach {
        let slow = self.lagging.iter().filter(|(_, ticks)| is_slow(ticks, timing));
        let mut reach = Reach { slow: slow.map(|(disk, _)| *disk).collect(), ..Reach::default() };
        for (&disk, outage) in &self.outages {
            // A new process is trusted at once: a rolling restart waits for it.
            let is_same_process = outage.process == process_of(disk);
            match outage.ended_at_tick {
                None => _ = reach.unreachable.insert(disk),
                Some(end) if is_same_process && timing.is_recent(end) => _ = reach.just_returned.insert(disk),
                Some(_) => {}
            }
        }
        for (&disk, &process) in &self.stopping {
            if process >= process_of(disk) {
                reach.stopping.insert(disk);
            }
        }
        reach
    }
}

fn is_slow(lagging: &Range<u64>, timing: Timing) -> bool {
    let allowed_ticks = timing.max_lag_ticks.max(SLOW_TIMEOUTS * timing.timeout_ticks);
    timing.is_recent(lagging.end) && lagging.end - lagging.start >= allowed_ticks
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISK: ReplicaId = ReplicaId(2);
    const PROCESS: Incarnation = Incarnation(5);
    const NEXT_PROCESS: Incarnation = Incarnation(6);

    /// A partner is steady after 100 ticks, and slow after 400.
    const fn at(now_tick: u64) -> Timing {
        Timing { now_tick, timeout_ticks: 10, max_lag_ticks: 50 }
    }

    #[test]
    fn a_process_is_distrusted_for_a_while_after_its_outage_but_a_new_one_is_not() {
        let mut news = PeerNews::default();
        news.note_reach(DISK, PROCESS, false, 10);
        assert!(news.reach(at(500), |_| PROCESS).unreachable.contains(&DISK));
        news.note_reach(DISK, PROCESS, true, 500);
        let has_just_returned =
            |tick, process| news.reach(at(tick), |_| process).just_returned.contains(&DISK);
        assert!(has_just_returned(599, PROCESS));
        assert!(!has_just_returned(600, PROCESS));
        assert!(!has_just_returned(501, NEXT_PROCESS));
        assert!(news.reach(at(501), |_| PROCESS).unreachable.is_empty());
    }

    #[test]
    fn a_stop_holds_until_a_later_process_runs() {
        let mut news = PeerNews::default();
        news.note_stop(DISK, PROCESS);
        news.note_stop(DISK, Incarnation(1));
        assert!(news.reach(at(0), |_| PROCESS).stopping.contains(&DISK));
        assert!(news.reach(at(0), |_| NEXT_PROCESS).stopping.is_empty());
    }

    #[test]
    fn a_partner_is_slow_only_if_it_lags_without_a_long_break() {
        let is_slow_after = |pause_ticks, last_tick| {
            let mut news = PeerNews::default();
            (0..=last_tick).step_by(pause_ticks).for_each(|tick| _ = news.note_lag(DISK, at(tick)));
            news.reach(at(last_tick), |_| PROCESS).slow.contains(&DISK)
        };
        assert!(is_slow_after(50, 400));
        assert!(!is_slow_after(50, 350));
        assert!(!is_slow_after(100, 1000));
    }
}
