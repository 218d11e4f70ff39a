//! How much a group has not read yet. Pure.

use std::collections::BTreeMap;

use helix_platform::ops::reports::losses::Lost;
use helix_platform::ops::reports::share_offsets::Backlog;
use serde::Serialize;

/// The committed offsets of a group in one topic, by partition.
pub(super) type Commits = BTreeMap<i32, Commit>;

#[derive(Debug, Clone, Copy)]
pub(super) struct Commit {
    pub(super) offset: i64,
    /// Only in a share group.
    pub(super) backlog: Option<Backlog>,
}

/// The offsets of a partition.
#[derive(Debug, Clone)]
pub(super) struct Extent {
    pub(super) oldest: i64,
    pub(super) newest: i64,
    /// After the last record. Only markers and aborted records follow.
    pub(super) end: i64,
    pub(super) losses: Vec<Lost>,
}

impl Extent {
    /// Without a commit, a group may not have read anything.
    pub(super) fn lag(&self, committed: Option<Commit>) -> i64 {
        Backlog::lag(
            committed.and_then(|it| it.backlog),
            committed.map_or(self.oldest, |it| it.offset),
            self.end,
            &self.losses,
        )
    }
}

/// The partitions of a topic; `None` for those that can't be asked.
#[derive(Debug)]
pub(super) struct Extents {
    pub(super) partitions: Vec<Option<Extent>>,
    /// The lag of a group without any commit. With it, a group costs only as much as it has commits.
    untouched: Lag,
}

/// The lag in some partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Lag {
    /// The sum of the known partitions; `None` if there is none.
    pub(super) lag: Option<i64>,
    /// The part of it in partitions without a commit.
    pub(super) uncommitted: i64,
    /// Partitions whose lag is unknown.
    pub(super) unknown: usize,
}

impl Lag {
    pub(super) fn plus(self, more: Self) -> Self {
        Self {
            lag: self.lag.into_iter().chain(more.lag).reduce(|sum, lag| sum + lag),
            uncommitted: self.uncommitted + more.uncommitted,
            unknown: self.unknown + more.unknown,
        }
    }
}

impl Extents {
    pub(super) fn new(partitions: Vec<Option<Extent>>) -> Self {
        let lag = partitions.iter().flatten().map(|extent| extent.lag(None)).reduce(|sum, lag| sum + lag);
        let unknown = partitions.iter().filter(|extent| extent.is_none()).count();
        Self { partitions, untouched: Lag { lag, uncommitted: lag.unwrap_or(0), unknown } }
    }

    /// The lag in all partitions of the topic.
    pub(super) fn lag(&self, commits: &Commits) -> Lag {
        let mut sum = self.untouched;
        for (number, offset) in commits {
            let extent = usize::try_from(*number).ok().and_then(|at| self.partitions.get(at)?.as_ref());
            let Some(extent) = extent else { continue };
            sum.lag = sum.lag.map(|lag| lag - extent.lag(None) + extent.lag(Some(*offset)));
            sum.uncommitted -= extent.lag(None);
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_without_a_commit_count_and_unknown_ones_are_named() {
        let extent = |oldest, end| Some(Extent { oldest, newest: end, end, losses: Vec::new() });
        let topic = Extents::new(vec![extent(0, 40), extent(5, 720), extent(0, 8), None]);
        let at = |offset| Commit { offset, backlog: None };
        let lag = topic.lag(&[(0, at(5)), (2, at(9)), (3, at(1))].into());
        assert_eq!(lag, Lag { lag: Some(750), uncommitted: 715, unknown: 1 });
        let unknown = Extents::new(vec![None]).lag(&[(0, at(5))].into());
        assert_eq!(unknown, Lag { lag: None, uncommitted: 0, unknown: 1 });
        assert_eq!(lag.plus(unknown), Lag { unknown: 2, ..lag });
    }
}
