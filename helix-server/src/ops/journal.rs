//! What a node remembers of the recent past, for the console: samples of the last hour, and events. Pure.
//!
//! Nodes copy each other's entries. The past of a node therefore outlives it, as long as another one runs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;

/// All nodes take their samples at the multiples of this time.
pub(crate) const SAMPLE_INTERVAL_MS: i64 = 10_000;
/// For how long samples are kept.
pub(crate) const HISTORY_MS: i64 = 3_600_000;
/// The most changes that are kept, and the most other events. A flood of changes displaces no outage.
const MAX_EVENTS: usize = 500;

/// Traffic in each second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rates {
    pub(crate) records_in: f64,
    pub(crate) bytes_in: f64,
    pub(crate) bytes_out: f64,
}

impl Rates {
    pub(crate) fn plus(self, more: Self) -> Self {
        Self {
            records_in: self.records_in + more.records_in,
            bytes_in: self.bytes_in + more.bytes_in,
            bytes_out: self.bytes_out + more.bytes_out,
        }
    }
}

/// What one node has measured in one interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sample {
    pub(crate) at_ms: i64,
    pub(crate) node: NodeId,
    /// The nodes that the cluster had, so that a missing sample is noticed.
    pub(crate) cluster_size: usize,
    pub(crate) rates: Rates,
    /// 99 % of the produce requests took at most this time; `None` without any.
    pub(crate) produce_p99_us: Option<u64>,
    /// Of the groups that the node coordinates; `None` if a part of it is unknown.
    pub(crate) lag: Option<u64>,
    pub(crate) under_replicated: u64,
    pub(crate) without_leader: u64,
    pub(crate) log_bytes: u64,
}

/// Something that a node has seen or done.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) at_ms: i64,
    /// The node that reports it.
    pub(crate) node: NodeId,
    pub(crate) what: Happening,
}

/// The kinds of events. Other releases read them, so new ones go to the end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Happening {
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
pub(crate) struct Stall {
    pub(crate) group: String,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) age_ms: i64,
}

/// What a node asks another one for the console.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum ReportCall {
    /// For an [`Excerpt`]: its own entries since this time, or else all that it knows.
    History(Option<i64>),
    /// For the [`Stall`]s of its groups.
    Stalls,
    /// For what fills its disk, and its traffic.
    Usage,
}

/// Entries for another node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Excerpt {
    /// The sender's time.
    now_ms: i64,
    pub(crate) samples: Vec<Sample>,
    pub(crate) events: Vec<Event>,
}

/// The memory of one node.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    samples: BTreeMap<(i64, NodeId), Sample>,
    changes: BTreeSet<Event>,
    other_events: BTreeSet<Event>,
    /// When each node last sent its entries, by its own clock.
    copied_ms: BTreeMap<NodeId, i64>,
    /// The traffic of the topics that had any on this node in the last interval; `None` before the first.
    pub(crate) topic_rates: Option<Vec<(String, Rates)>>,
    pub(crate) stalls: Vec<Stall>,
}

impl Journal {
    pub(crate) fn add_event(&mut self, event: Event) {
        let is_change = matches!(event.what, Happening::Changed { .. });
        let events = if is_change { &mut self.changes } else { &mut self.other_events };
        events.insert(event);
        if events.len() > MAX_EVENTS {
            events.pop_first();
        }
    }

    /// Adds samples, and forgets those that are too old or come from a clock that is far ahead.
    pub(crate) fn add_samples(&mut self, samples: impl IntoIterator<Item = Sample>, now_ms: i64) {
        self.samples.extend(samples.into_iter().map(|sample| ((sample.at_ms, sample.node), sample)));
        self.samples.retain(|(at_ms, _), _| at_ms.abs_diff(now_ms) <= HISTORY_MS.unsigned_abs());
    }

    /// The entries of one node since a time, or all. Both lists begin with the oldest.
    pub(crate) fn excerpt(&self, only: Option<(NodeId, i64)>, now_ms: i64) -> Excerpt {
        let is_wanted = |node, at_ms| only.is_none_or(|(only, since_ms)| node == only && at_ms >= since_ms);
        let samples = self.samples.values().filter(|one| is_wanted(one.node, one.at_ms));
        let events = self.changes.union(&self.other_events).filter(|one| is_wanted(one.node, one.at_ms));
        Excerpt { now_ms, samples: samples.cloned().collect(), events: events.cloned().collect() }
    }

    /// The request for what this journal lacks of another node. A sample is added later than its time.
    pub(crate) fn wanted_from(&self, node: NodeId) -> ReportCall {
        ReportCall::History(self.copied_ms.get(&node).map(|at_ms| at_ms - 2 * SAMPLE_INTERVAL_MS))
    }

    /// Adds the entries that another node has sent.
    pub(crate) fn copy(&mut self, from: NodeId, excerpt: Excerpt, now_ms: i64) {
        self.copied_ms.insert(from, excerpt.now_ms);
        self.add_samples(excerpt.samples, now_ms);
        excerpt.events.into_iter().for_each(|event| self.add_event(event));
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn sample(node: i32, at_ms: i64) -> Sample {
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
        assert!(matches!(restarted.wanted_from(NodeId(2)), ReportCall::History(None)));
        restarted.copy(NodeId(2), other.excerpt(None, 100_000), 100_000);
        let ReportCall::History(Some(since_ms)) = restarted.wanted_from(NodeId(2)) else { panic!() };
        let news = other.excerpt(Some((NodeId(2), since_ms)), 100_000);
        assert_eq!(news.samples, [sample(2, 90_000)]);
        restarted.copy(NodeId(2), news, 100_000);
        assert_eq!(restarted.excerpt(None, 0).samples.len(), 3);
        restarted.add_samples([], HISTORY_MS + 1);
        assert_eq!(restarted.excerpt(None, 0).samples, [sample(2, 90_000)]);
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
