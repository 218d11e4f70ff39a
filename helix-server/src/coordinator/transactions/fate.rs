//! What a coordinator knows of a transaction that has been open in a partition for long. Pure.
//!
//! A partition doesn't store the number of an open transaction, so the coordinator has to tell by the
//! producer's epoch, the partition's last marker and the age whether its own last transaction is the same.

use std::collections::HashMap;
use std::time::Duration;

use helix_raft::GroupId;
use serde::{Deserialize, Serialize};

use super::state::{Phase, RaisedBy, Transaction};
use crate::partition::batch::Producer;

/// An open transaction, as the leader of its partition knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Overdue {
    pub(crate) group: GroupId,
    pub(crate) producer: Producer,
    /// The number of the producer's last transaction with a marker in the partition, or 0.
    pub(crate) last_ended: u64,
    /// The transaction is at least this old.
    pub(crate) age: Duration,
}

/// What becomes of an [`Overdue`] transaction. Of the responses of all coordinators, the highest counts.
/// Nodes send it, so the variants never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Fate {
    /// The coordinator has forgotten it, or has aborted it.
    Abandoned,
    /// The producer's last transaction is committed, and may be this one.
    MayBeCommitted,
    /// It is committed, and the partition has lost the marker.
    Committed,
    /// The coordinator may still send a marker.
    Pending,
}

/// The fate of each of `overdue`, according to the states of one coordinator.
pub(super) fn of_all<'a>(
    states: impl Iterator<Item = &'a Transaction>,
    overdue: &[Overdue],
    now_ms: i64,
) -> Vec<Fate> {
    let mut by_producer: HashMap<i64, Option<&Transaction>> =
        overdue.iter().map(|it| (it.producer.id, None)).collect();
    for state in states {
        let previous = state.previous.map(|(producer, _)| producer.id);
        for id in previous.into_iter().chain([state.producer.id]) {
            by_producer.entry(id).and_modify(|known| *known = Some(state));
        }
    }
    let fate =
        |it: &Overdue| by_producer[&it.producer.id].map_or(Fate::Abandoned, |state| of(state, it, now_ms));
    overdue.iter().map(fate).collect()
}

fn of(state: &Transaction, overdue: &Overdue, now_ms: i64) -> Fate {
    let age = Duration::from_millis(now_ms.saturating_sub(state.started_ms).try_into().unwrap_or(0));
    // Only in transaction version 2 does a transaction end with a new epoch, so that the epoch identifies it.
    let has_ended_that_epoch = state.previous == Some((overdue.producer, RaisedBy::End));
    let may_be_same = (has_ended_that_epoch || state.producer == overdue.producer)
        && state.number > overdue.last_ended
        && age >= overdue.age;
    let has_partition = state.members.iter().any(|member| member.group == overdue.group);
    match state.phase {
        phase if phase.is_open() && (has_partition || may_be_same) => Fate::Pending,
        Phase::Complete { is_commit: true } if may_be_same && has_ended_that_epoch => Fate::Committed,
        Phase::Complete { is_commit: true } if may_be_same => Fate::MayBeCommitted,
        _ => Fate::Abandoned,
    }
}

#[cfg(test)]
mod tests {
    use super::super::state::Member;
    use super::*;

    const PRODUCER: Producer = Producer { id: 7, epoch: 3 };
    const NEXT: Producer = Producer { epoch: 4, ..PRODUCER };
    const OVERDUE: Overdue =
        Overdue { group: GroupId(5), producer: PRODUCER, last_ended: 10, age: Duration::from_secs(60) };
    const COMMITTED: Phase = Phase::Complete { is_commit: true };

    /// Transaction 11 of the producer, which began 70 s ago.
    fn state(phase: Phase) -> Transaction {
        Transaction {
            producer: PRODUCER,
            next_producer_id: None,
            previous: None,
            timeout_ms: 900_000,
            phase,
            number: 11,
            members: [].into(),
            started_ms: 30_000,
            updated_ms: 30_000,
        }
    }

    fn fate(state: &Transaction) -> Fate {
        of_all([state].into_iter(), &[OVERDUE], 100_000)[0]
    }

    #[test]
    fn a_transaction_that_may_get_a_marker_is_pending() {
        let members = [Member { topic: "t".to_owned(), partition: 0, group: OVERDUE.group }];
        for phase in [Phase::Ongoing, Phase::Prepare { is_commit: true }, Phase::Prepare { is_commit: false }]
        {
            let later = Transaction { producer: NEXT, started_ms: 99_000, ..state(phase) };
            assert_eq!(fate(&Transaction { members: members.clone().into(), ..later }), Fate::Pending);
            assert_eq!(
                fate(&state(phase)),
                Fate::Pending,
                "the coordinator may have lost only the partition"
            );
        }
    }

    #[test]
    fn later_transactions_in_other_partitions_keep_none_pending() {
        assert_eq!(fate(&Transaction { started_ms: 99_000, ..state(Phase::Ongoing) }), Fate::Abandoned);
        assert_eq!(fate(&Transaction { producer: NEXT, ..state(Phase::Ongoing) }), Fate::Abandoned);
    }

    #[test]
    fn only_the_same_transaction_counts_as_committed() {
        let ended =
            Transaction { producer: NEXT, previous: Some((PRODUCER, RaisedBy::End)), ..state(COMMITTED) };
        assert_eq!(fate(&ended), Fate::Committed);
        let with_new_id = Transaction { producer: Producer { id: 8, epoch: 0 }, ..ended.clone() };
        assert_eq!(fate(&with_new_id), Fate::Committed);
        assert_eq!(fate(&state(COMMITTED)), Fate::MayBeCommitted, "version 1 shares the epoch");
        assert_eq!(
            fate(&Transaction { number: 10, ..state(COMMITTED) }),
            Fate::Abandoned,
            "it has its marker"
        );
        assert_eq!(
            fate(&Transaction { started_ms: 99_000, ..ended }),
            Fate::Abandoned,
            "the epoch is reused"
        );
    }

    #[test]
    fn a_forgotten_or_aborted_transaction_is_abandoned() {
        assert_eq!(fate(&state(Phase::Empty)), Fate::Abandoned);
        assert_eq!(fate(&state(Phase::Complete { is_commit: false })), Fate::Abandoned);
        let of_another = Transaction { producer: Producer { id: 8, epoch: 3 }, ..state(Phase::Ongoing) };
        assert_eq!(fate(&of_another), Fate::Abandoned);
    }
}
