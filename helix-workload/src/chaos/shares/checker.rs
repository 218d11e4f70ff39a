//! Checks what the members of a share group receive. Pure.
//!
//! The rules are the same in both durability modes. `replication-only` may lose only what a majority of
//! page caches loses, and no fault of a run empties a page cache.

use std::collections::BTreeMap;
use std::fmt;

use crate::chaos::groups::delivered::Delivered;

/// A point in a run: the number of confirmations so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(u32);

const NEVER: Moment = Moment(u32::MAX);

#[derive(Debug, Default)]
struct Partition {
    delivered: Delivered,
    /// By offset: when a broker first confirmed the acceptance.
    confirmed: Vec<Moment>,
}

#[derive(Debug, Default)]
pub(super) struct ShareChecker {
    partitions: BTreeMap<i32, Partition>,
    now: Moment,
    deliveries: u64,
    repeated: u64,
    accepted: u64,
    /// Deliveries after a confirmed acceptance.
    returned: u64,
    first_returned: Option<(i32, u64)>,
}

impl ShareChecker {
    pub(super) fn now(&self) -> Moment {
        self.now
    }

    /// A member has received records. It read `sent` before it sent the fetch.
    pub(super) fn deliver(&mut self, partition: i32, offsets: impl Iterator<Item = u64>, sent: Moment) {
        let state = self.partitions.entry(partition).or_default();
        for offset in offsets {
            self.deliveries += 1;
            self.repeated += u64::from(!state.delivered.add(offset));
            if state.confirmed.get(offset as usize).is_some_and(|confirmed| *confirmed <= sent) {
                self.returned += 1;
                self.first_returned.get_or_insert((partition, offset));
            }
        }
    }

    /// A broker has confirmed the acceptance of records.
    pub(super) fn confirm(&mut self, partition: i32, offsets: impl Iterator<Item = u64>) {
        self.now.0 += 1;
        let confirmed = &mut self.partitions.entry(partition).or_default().confirmed;
        for offset in offsets.map(|offset| offset as usize) {
            confirmed.resize(confirmed.len().max(offset + 1), NEVER);
            if confirmed[offset] == NEVER {
                confirmed[offset] = self.now;
                self.accepted += 1;
            }
        }
    }

    /// The first offset below `end` that no member has received.
    pub(super) fn first_missing(&self, partition: i32, end: u64) -> Option<u64> {
        self.partitions.get(&partition).unwrap_or(&Partition::default()).delivered.first_missing(end)
    }

    /// What is wrong at the end of a run, apart from missing records.
    pub(super) fn violation(&self) -> Option<String> {
        if self.deliveries > 0 && self.accepted == 0 {
            return Some("the brokers confirmed no acceptance".into());
        }
        let ((partition, offset), count) = (self.first_returned?, self.returned);
        Some(format!("{count} accepted records came again, first offset {offset} of partition {partition}"))
    }
}

impl fmt::Display for ShareChecker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { deliveries, repeated, accepted, returned, .. } = self;
        write!(f, "{deliveries} deliveries, {repeated} of them repeated; ")?;
        write!(f, "{accepted} records accepted, {returned} delivered after that")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fetch_sent_after_the_confirmation_must_not_deliver_a_record() {
        let mut checker = ShareChecker::default();
        let before = checker.now();
        checker.deliver(0, 0..5, before);
        assert!(checker.violation().unwrap().contains("no acceptance"));
        checker.confirm(0, 2..4);
        let after = checker.now();
        checker.deliver(0, 0..5, before);
        checker.deliver(0, [0, 1, 4].into_iter(), after);
        checker.deliver(1, 0..5, after);
        assert_eq!(checker.violation(), None);
        // A second confirmation does not hide the first.
        checker.confirm(0, 2..4);
        checker.deliver(0, 0..5, after);
        let expected = "2 accepted records came again, first offset 2 of partition 0";
        assert_eq!(checker.violation().unwrap(), expected);
    }

    #[test]
    fn a_record_is_missing_until_it_is_delivered() {
        let mut checker = ShareChecker::default();
        assert_eq!(checker.first_missing(0, 3), Some(0));
        checker.deliver(0, [0, 2].into_iter(), checker.now());
        assert_eq!(checker.first_missing(0, 3), Some(1));
        checker.deliver(0, 1..2, checker.now());
        assert_eq!(checker.first_missing(0, 3), None);
    }
}
