//! How far a source has come, and whether it has gone back since. Pure.
//!
//! Terms and offsets are not enough: a restored cluster uses them again, and may pass the old ones before a
//! copier looks. So Helix also tells what its log has at that offset. The log may be trimmed, so it tells the
//! starts of each node too, each with a random number.

use std::collections::BTreeMap;

use helix_platform::ops::reports::mirror_fields::{Fingerprint, Lineage, Run, Start};
use helix_raft::{Term, is_takeover_between};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A point has to fit in a report.
const MAX_RUNS: usize = 100;
const MAX_LOGS: i32 = 250;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Point {
    pub(crate) metadata: Option<Reached>,
    pub(super) offsets: OffsetLogs,
}

/// A place in the log of the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reached {
    term: u64,
    /// The index after the last entry.
    end: u64,
    runs: Vec<Run>,
    entry: Option<Fingerprint>,
}

/// The partitions of `__consumer_offsets`. Groups may rewind, so only these logs show a loss of offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OffsetLogs {
    pub(super) topic_id: Uuid,
    /// An epoch of each, and the high watermark in it.
    ends: BTreeMap<i32, (i32, i64)>,
}

/// The response to DescribeQuorum.
pub(super) struct Quorum {
    pub(super) term: u64,
    pub(super) end: u64,
    pub(super) is_helix: bool,
    /// Kafka and earlier releases don't tell.
    pub(super) lineage: Option<Lineage>,
    /// Of all nodes that respond, if any has restarted.
    pub(super) others: Vec<Lineage>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Sound,
    /// The source does not tell, or one node lags.
    Unsure(String),
    /// A deposed leader answers so too, but not for long.
    OlderTerm,
    WentBack(String),
}

impl Verdict {
    /// The graver of the two, or else this one.
    pub(super) fn and(self, other: Self) -> Self {
        let gravity = |it: &Self| match it {
            Self::Sound => 0,
            Self::Unsure(_) => 1,
            Self::OlderTerm => 2,
            Self::WentBack(_) => 3,
        };
        if gravity(&other) > gravity(&self) { other } else { self }
    }
}

impl Point {
    pub(super) fn entry_index(&self) -> Option<u64> {
        Some(self.metadata.as_ref()?.entry?.index)
    }

    pub(super) fn has_other_runs(&self, now: &Lineage) -> bool {
        self.metadata.as_ref().is_some_and(|known| known.runs.iter().any(|it| !now.runs.contains(it)))
    }

    /// Moves on if the source is sound.
    pub(super) fn note(&mut self, now: Quorum) -> Verdict {
        let verdict = self.metadata.as_ref().map_or(Verdict::Sound, |known| known.compare(&now));
        if verdict == Verdict::Sound {
            // A trimmed log leaves the last entry unknown. An earlier one is evidence too.
            let entry = now
                .lineage
                .as_ref()
                .and_then(|it| it.last_entry)
                .or(self.metadata.as_ref().and_then(|it| it.entry));
            let (applied_end, mut runs) = now.lineage.map_or((now.end, Vec::new()), |it| (it.end, it.runs));
            runs.truncate(MAX_RUNS);
            self.metadata = Some(Reached { term: now.term, end: now.end.min(applied_end), runs, entry });
        }
        verdict
    }
}

impl Reached {
    fn compare(&self, now: &Quorum) -> Verdict {
        let lineage = now.lineage.as_ref();
        let all = || lineage.into_iter().chain(&now.others);
        if now.is_helix && is_takeover_between(Term(self.term), Term(now.term)) {
            Verdict::WentBack("its metadata was recovered by force".to_owned())
        } else if all().any(|it| self.is_undone_by(&it.starts) || self.has_run_of_same_number(&it.runs)) {
            Verdict::WentBack("a node has started from an older state of its disk".to_owned())
        } else if all().filter_map(|it| it.asked_entry).any(|it| self.entry.is_some_and(|known| known != it))
        {
            Verdict::WentBack("its metadata has lost a change".to_owned())
        } else if now.term < self.term {
            Verdict::OlderTerm
        } else if now.end < self.end {
            Verdict::WentBack(format!(
                "its metadata had reached offset {}, and ends at {}",
                self.end, now.end
            ))
        } else if lineage.is_some_and(|it| it.end < self.end) {
            Verdict::Unsure("the source's node lags behind the metadata of its cluster".to_owned())
        } else {
            Verdict::Sound
        }
    }

    /// Whether another process has registered with the disk and the incarnation of a known one.
    fn has_run_of_same_number(&self, runs: &[Run]) -> bool {
        let is_other = |known: &Run, run: &Run| {
            (known.disk, known.incarnation) == (run.disk, run.incarnation)
                && known.process != run.process
                && ![known.process, run.process].contains(&0)
        };
        self.runs.iter().any(|known| runs.iter().any(|run| is_other(known, run)))
    }

    /// Whether a node with these starts can't have passed this place.
    fn is_undone_by(&self, starts: &[Start]) -> bool {
        let Some(last) = starts.last() else { return false };
        let Some(known) = self.runs.iter().find(|it| it.disk == last.run.disk) else { return false };
        let contradicts = |it: &Start| {
            if it.run.incarnation == known.incarnation {
                return known.process != 0 && it.run.process != known.process;
            }
            // A later start registers after this place. A later term adds an entry of its own before that.
            let entries = 1 + u64::from(it.term > self.term);
            it.run.incarnation > known.incarnation && it.end < self.end.saturating_add(entries)
        };
        last.run.incarnation < known.incarnation
            || starts.iter().filter(|it| it.run.disk == known.disk).any(contradicts)
    }
}

impl OffsetLogs {
    pub(super) fn of_topic(topic_id: Uuid) -> Self {
        Self { topic_id, ends: BTreeMap::new() }
    }

    /// The epoch whose end [`Self::note`] needs.
    pub(super) fn epoch(&self, index: i32) -> Option<i32> {
        self.ends.get(&index).map(|(epoch, _)| *epoch)
    }

    /// The leader of `epoch` has told its high watermark, and then that end, or -1. Moves on unless commits
    /// are lost.
    pub(super) fn note(&mut self, index: i32, epoch: i32, end: i64, epoch_end: i64) -> bool {
        let kept = if epoch_end < 0 { end } else { end.min(epoch_end) };
        let is_whole = self.ends.get(&index).is_none_or(|(_, known)| kept >= *known);
        if is_whole && end > 0 && index < MAX_LOGS {
            self.ends.insert(index, (epoch, end));
        }
        is_whole
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Incarnation, process, term and end.
    type Started = (u64, u64, u64, u64);

    fn helix(term: u64, end: u64, starts: &[Started]) -> Quorum {
        let start = |&(incarnation, process, term, end): &Started| Start {
            run: Run { disk: 7, incarnation, process },
            term,
            end,
        };
        let starts = Vec::from_iter(starts.iter().map(start));
        let runs = Vec::from_iter(starts.last().map(|it| it.run));
        let lineage = Some(Lineage { end, runs, starts, ..Lineage::default() });
        Quorum { term, end, is_helix: true, lineage, others: Vec::new() }
    }

    fn kafka(term: u64, end: u64) -> Quorum {
        Quorum { term, end, is_helix: false, lineage: None, others: Vec::new() }
    }

    fn verdict(known: Quorum, now: Quorum) -> Verdict {
        let mut point = Point::default();
        assert_eq!(point.note(known), Verdict::Sound);
        let (before, verdict) = (point.clone(), point.note(now));
        assert!(verdict == Verdict::Sound || point == before);
        verdict
    }

    #[test]
    fn a_restored_node_shows_however_far_it_has_come_since() {
        let (first, second) = ((1, 11, 1, 3), (2, 22, 2, 12));
        let went_back = |now| matches!(verdict(helix(2, 20, &[first, second]), now), Verdict::WentBack(_));
        for (what, now, expected) in [
            ("unchanged", helix(2, 20, &[first, second]), false),
            ("restarted twice", helix(4, 24, &[first, second, (3, 33, 3, 22), (4, 44, 4, 24)]), false),
            ("restarted as a follower", helix(2, 21, &[first, second, (3, 33, 2, 21)]), false),
            ("its file is lost", helix(3, 22, &[(3, 33, 3, 22)]), false),
            ("restored", helix(2, 99, &[first, (2, 23, 2, 12)]), true),
            ("restored and restarted", helix(3, 99, &[first, (2, 23, 2, 12), (3, 33, 3, 99)]), true),
            ("an earlier start again", helix(2, 99, &[first]), true),
            ("a snapshot that lacks one entry", helix(3, 99, &[first, second, (3, 33, 3, 21)]), true),
            ("recovered by force", helix(100_002, 99, &[first, second]), true),
        ] {
            assert_eq!(went_back(now), expected, "{what}");
        }
    }

    #[test]
    fn a_restore_shows_although_the_node_that_responds_has_no_sign_of_it() {
        let (first, late) = ((1, 11, 1, 3), (2, 22, 3, 40));
        let entry = Fingerprint { index: 19, term: 2, checksum: 5 };
        let went_back = |change: &dyn Fn(&mut Quorum)| {
            let (mut known, mut now) = (helix(2, 20, &[first]), helix(3, 40, &[first, late]));
            known.lineage.as_mut().unwrap().last_entry = Some(entry);
            change(&mut now);
            matches!(verdict(known, now), Verdict::WentBack(_))
        };
        let with_entry = |entry| went_back(&|now| now.lineage.as_mut().unwrap().asked_entry = entry);
        let others = [Fingerprint { term: 3, ..entry }, Fingerprint { checksum: 6, ..entry }].map(Some);
        assert_eq!([None, Some(entry), others[0], others[1]].map(with_entry), [false, false, true, true]);
        assert!(went_back(&|now| now.others.extend(helix(3, 40, &[first, (2, 22, 3, 20)]).lineage)));
        assert!(went_back(
            &|now| now.lineage.as_mut().unwrap().runs[0] = Run { disk: 7, incarnation: 1, process: 12 }
        ));
    }

    #[test]
    fn a_lagging_node_or_a_deposed_leader_proves_nothing() {
        let starts = [(1, 11, 1, 3)];
        let mut lagging = helix(2, 20, &starts);
        lagging.lineage.as_mut().unwrap().end = 19;
        assert!(matches!(verdict(helix(2, 20, &starts), lagging), Verdict::Unsure(_)));
        assert_eq!(verdict(helix(2, 20, &starts), helix(1, 15, &starts)), Verdict::OlderTerm);
    }

    #[test]
    fn kafka_shows_only_its_term_and_offset() {
        assert_eq!(verdict(kafka(2, 20), kafka(100_002, 21)), Verdict::Sound);
        assert_eq!(verdict(kafka(2, 20), kafka(1, 21)), Verdict::OlderTerm);
        assert!(matches!(verdict(kafka(2, 20), kafka(3, 19)), Verdict::WentBack(_)));
    }

    #[test]
    fn lost_commits_show_although_the_log_has_grown_again() {
        for (end, epoch_end, is_whole) in
            [(10, 10, true), (30, 12, true), (10, -1, true), (9, -1, false), (30, 9, false)]
        {
            let mut logs = OffsetLogs::default();
            assert!(logs.note(0, 4, 10, 10));
            assert_eq!(logs.note(0, 5, end, epoch_end), is_whole, "{end} {epoch_end}");
            assert_eq!(logs.epoch(0), Some(if is_whole { 5 } else { 4 }));
        }
    }
}
