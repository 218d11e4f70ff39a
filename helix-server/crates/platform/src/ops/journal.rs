//! What a node remembers of the recent past, for the console: samples of the last hour, and events. Pure.
//!
//! Nodes copy each other's entries. The past of a node therefore outlives it, as long as another one runs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::reports::via_store::SharedRates;
use crate::ids::NodeId;
use crate::ordered::OrderBy;

/// All nodes take their samples at the multiples of this time.
pub const SAMPLE_INTERVAL_MS: i64 = 10_000;
/// For how long samples are kept.
pub(crate) const HISTORY_MS: i64 = 3_600_000;
/// The most changes that are kept, and the most other events. A flood of changes displaces no outage.
const MAX_EVENTS: usize = 500;

/// The offset of a group in a partition in which it has not committed.
pub const NO_COMMIT: i64 = -1;
pub const MAX_STALLS: usize = 1000;
/// A stall is remembered for this time, in which its group can get another coordinator.
const STALL_MEMORY_MS: i64 = 60_000;

/// Traffic in each second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Rates {
    pub records_in: f64,
    pub bytes_in: f64,
    pub bytes_out: f64,
}

impl Rates {
    pub fn plus(self, more: Self) -> Self {
        Self {
            records_in: self.records_in + more.records_in,
            bytes_in: self.bytes_in + more.bytes_in,
            bytes_out: self.bytes_out + more.bytes_out,
        }
    }
}

/// The bytes in each second that leave the rack of a node.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct RackRates {
    pub to_nodes: f64,
    pub to_consumers: f64,
    /// The receivers name no rack, so these bytes may or may not leave it.
    pub to_unknown: f64,
}

/// What one node has measured in one interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    pub at_ms: i64,
    pub node: NodeId,
    /// The nodes that the cluster had, so that a missing sample is noticed. A node that is cut off gives the
    /// largest number: its figures may contradict those of the others.
    pub cluster_size: usize,
    pub rates: Rates,
    /// 99 % of the produce requests took at most this time; `None` without any.
    pub produce_p99_us: Option<u64>,
    /// Of the groups that the node coordinates; `None` if a part of it is unknown.
    pub lag: Option<u64>,
    pub under_replicated: u64,
    pub without_leader: u64,
    pub log_bytes: u64,
}

/// Something that a node has seen or done.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Event {
    pub at_ms: i64,
    /// The node that reports it.
    pub node: NodeId,
    pub what: Happening,
}

/// The kinds of events. Other releases read them, so new ones go to the end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Happening {
    Started,
    Down(NodeId),
    Back(NodeId),
    Joined(NodeId),
    Left(NodeId),
    LeadsMetadata,
    /// The node has won elections in this many partitions, with these names.
    Elected(usize, String),
    /// A line of the audit log.
    Changed {
        action: String,
        details: Vec<(String, String)>,
        user: String,
        host: String,
    },
    /// Others take the replicas of this node. Only from level 10 on.
    Healing(NodeId),
}

/// A partition in which a group has unread messages, and its members don't get further.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub age_ms: i64,
}

/// Entries for another node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Excerpt {
    /// The sender's time.
    now_ms: i64,
    pub samples: Vec<Sample>,
    pub events: Vec<Event>,
}

/// The memory of one node.
#[derive(Debug, Default)]
pub struct Journal {
    samples: BTreeMap<(i64, NodeId), Sample>,
    changes: BTreeSet<Event>,
    other_events: BTreeSet<Event>,
    /// When each node last sent its entries, by its own clock.
    copied_ms: BTreeMap<NodeId, i64>,
    /// The traffic of the topics that had any on this node in the last interval; `None` before the first.
    pub topic_rates: Option<Vec<(String, Rates)>>,
    /// Of the last interval; `None` before the first, and on a node without a rack.
    pub rack_rates: Option<RackRates>,
    /// Of the last interval; `None` before the first.
    pub shared_rates: Option<SharedRates>,
    /// Each with the time at which its coordinator has last reported it.
    stalls: Vec<(Stall, i64)>,
}

impl Stall {
    pub fn place(&self) -> (&str, &str, i32) {
        (&self.group, &self.topic, self.partition)
    }

    /// The oldest first. Those without a commit are less certain, and come last.
    pub const fn rank(&self) -> (bool, i64) {
        (self.offset == NO_COMMIT, -self.age_ms)
    }
}

impl Journal {
    /// Takes stalls from their coordinator.
    pub fn add_stalls(&mut self, stalls: impl IntoIterator<Item = Stall>, now_ms: i64) {
        self.stalls.retain(|(_, at_ms)| now_ms - at_ms < STALL_MEMORY_MS);
        self.stalls.splice(..0, stalls.into_iter().map(|stall| (stall, now_ms)));
        self.stalls.order_by(|(one, _), (other, _)| one.place().cmp(&other.place()));
        self.stalls.dedup_by(|(one, _), (other, _)| one.place() == other.place());
        self.stalls.order_by_key(|(stall, _)| stall.rank());
        // Groups take turns, so that one with many partitions displaces no other.
        let mut counts = BTreeMap::<String, usize>::new();
        let mut turn =
            |stall: &Stall| *counts.entry(stall.group.clone()).and_modify(|it| *it += 1).or_default();
        let mut turns = Vec::from_iter(self.stalls.drain(..).map(|it| (turn(&it.0), it)));
        turns.order_by_key(|(turn, _)| *turn);
        self.stalls.extend(turns.into_iter().take(MAX_STALLS).map(|(_, it)| it));
    }

    /// Some of them may have ended within the last minute.
    pub fn stalls(&self, now_ms: i64) -> Vec<Stall> {
        let recent = self.stalls.iter().filter(|(_, at_ms)| now_ms - at_ms < STALL_MEMORY_MS);
        recent
            .map(|(stall, at_ms)| Stall { age_ms: stall.age_ms + now_ms - at_ms, ..stall.clone() })
            .collect()
    }

    pub fn add_event(&mut self, event: Event) {
        let is_change = matches!(event.what, Happening::Changed { .. });
        let events = if is_change { &mut self.changes } else { &mut self.other_events };
        events.insert(event);
        if events.len() > MAX_EVENTS {
            events.pop_first();
        }
    }

    /// Adds samples, and forgets those that are too old or come from a clock that is far ahead.
    pub fn add_samples(&mut self, samples: impl IntoIterator<Item = Sample>, now_ms: i64) {
        self.samples.extend(samples.into_iter().map(|sample| ((sample.at_ms, sample.node), sample)));
        self.samples.retain(|(at_ms, _), _| at_ms.abs_diff(now_ms) <= HISTORY_MS.unsigned_abs());
    }

    /// The entries of one node since a time, or all. Both lists begin with the oldest.
    pub fn excerpt(&self, only: Option<(NodeId, i64)>, now_ms: i64) -> Excerpt {
        let is_wanted = |node, at_ms| only.is_none_or(|(only, since_ms)| node == only && at_ms >= since_ms);
        let samples = self.samples.values().filter(|one| is_wanted(one.node, one.at_ms));
        let events = self.changes.union(&self.other_events).filter(|one| is_wanted(one.node, one.at_ms));
        Excerpt { now_ms, samples: samples.cloned().collect(), events: events.cloned().collect() }
    }

    /// The time from which this journal may lack entries of another node; `None` before the first copy. A
    /// sample is added later than its time.
    pub fn wanted_from(&self, node: NodeId) -> Option<i64> {
        self.copied_ms.get(&node).map(|at_ms| at_ms - 2 * SAMPLE_INTERVAL_MS)
    }

    /// Adds the entries that another node has sent.
    pub fn copy(&mut self, from: NodeId, excerpt: Excerpt, now_ms: i64) {
        self.copied_ms.insert(from, excerpt.now_ms);
        self.add_samples(excerpt.samples, now_ms);
        excerpt.events.into_iter().for_each(|event| self.add_event(event));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(node: i32, at_ms: i64) -> Sample {
        Sample {
            at_ms,
            node: NodeId(node),
            cluster_size: 2,
            rates: Rates { records_in: 1.0, bytes_in: 10.0, bytes_out: 20.0 },
            produce_p99_us: None,
            lag: Some(3),
            under_replicated: 0,
            without_leader: 0,
            log_bytes: 7,
        }
    }

    #[test]
    fn a_restarted_node_gets_its_past_back_and_then_only_news() {
        let (mut other, mut restarted) = (Journal::default(), Journal::default());
        other.add_samples([sample(1, 0), sample(2, 0), sample(2, 90_000)], 100_000);
        assert_eq!(restarted.wanted_from(NodeId(2)), None);
        restarted.copy(NodeId(2), other.excerpt(None, 100_000), 100_000);
        let since_ms = restarted.wanted_from(NodeId(2)).unwrap();
        let news = other.excerpt(Some((NodeId(2), since_ms)), 100_000);
        assert_eq!(news.samples, [sample(2, 90_000)]);
        restarted.copy(NodeId(2), news, 100_000);
        assert_eq!(restarted.excerpt(None, 0).samples.len(), 3);
        restarted.add_samples([], HISTORY_MS + 1);
        assert_eq!(restarted.excerpt(None, 0).samples, [sample(2, 90_000)]);
    }

    #[test]
    fn the_stalls_of_one_group_displace_no_other_group() {
        let stall = |group: &str, partition, age_ms| Stall {
            group: group.to_owned(),
            topic: "t".to_owned(),
            partition,
            offset: 0,
            age_ms,
        };
        let mut journal = Journal::default();
        journal.add_stalls((0..2000).map(|at| stall("wide", at, 9)).chain([stall("young", 0, 1)]), 0);
        assert_eq!((journal.stalls(0).len(), &journal.stalls(2)[1]), (MAX_STALLS, &stall("young", 0, 3)));
    }

    #[test]
    fn a_flood_of_changes_displaces_no_outage() {
        let mut journal = Journal::default();
        let event = |at_ms, what| Event { at_ms, node: NodeId(1), what };
        journal.add_event(event(0, Happening::Down(NodeId(2))));
        for at_ms in 1..2000 {
            let [action, user, host] = Default::default();
            journal.add_event(event(at_ms, Happening::Changed { action, details: Vec::new(), user, host }));
        }
        let events = journal.excerpt(None, 0).events;
        assert_eq!((events.len(), &events[0].what), (MAX_EVENTS + 1, &Happening::Down(NodeId(2))));
    }
}
