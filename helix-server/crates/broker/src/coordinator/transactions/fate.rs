//! What a coordinator knows of a transaction that is open in a partition. Pure.
//!
//! A partition doesn't store the number of an open transaction, so the coordinator has to tell by the
//! producer's epoch, the partition's last marker and the age which of its own transactions is the same.

use std::collections::HashMap;
use std::time::Duration;

use helix_kafka::batch::Producer;
use helix_raft::GroupId;
use serde::{Deserialize, Serialize};

use super::decisions::{Decision, Decisions};
use super::state::{Phase, RaisedBy, Transaction};

/// An open transaction, as the leader of its partition knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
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
pub enum Fate {
    /// The coordinator has forgotten it, or has aborted it.
    Abandoned,
    /// A committed transaction of the producer may be this one.
    MayBeCommitted,
    /// It is committed, and the partition has lost the marker.
    Committed,
    /// The coordinator may still send a marker.
    Pending,
}

/// What a coordinator has of one producer id.
#[derive(Default)]
struct Known<'a> {
    state: Option<&'a Transaction>,
    /// The oldest first.
    decisions: Vec<&'a Decision>,
}

/// The fate of each of `overdue`, according to one coordinator.
pub(super) fn of_all<'a>(
    states: impl Iterator<Item = &'a Transaction>,
    decisions: &'a Decisions,
    overdue: &[Overdue],
    now_ms: i64,
) -> Vec<Fate> {
    let mut by_producer: HashMap<i64, Known> =
        overdue.iter().map(|it| (it.producer.id, Known::default())).collect();
    for state in states {
        let previous = state.previous.map(|(producer, _)| producer.id);
        for id in previous.into_iter().chain([state.producer.id]) {
            by_producer.entry(id).and_modify(|known| known.state = Some(state));
        }
    }
    for decision in decisions.iter() {
        by_producer.entry(decision.producer.id).and_modify(|known| known.decisions.push(decision));
    }
    overdue.iter().map(|it| of(&by_producer[&it.producer.id], it, now_ms)).collect()
}

fn of(known: &Known, overdue: &Overdue, now_ms: i64) -> Fate {
    let decided = by_decisions(&known.decisions, overdue);
    let Some(state) = known.state else { return decided };
    let previous = state.previous.map(|(producer, _)| producer);
    let shares_epoch = state.producer == overdue.producer || previous == Some(overdue.producer);
    let is_decided = known.decisions.last().is_some_and(|it| it.number == state.number);
    match by_state(state, overdue, now_ms) {
        // The partition refuses the batches of a later epoch. So that transaction would time out, and its
        // marker would abort this one.
        Fate::Pending if decided == Fate::Committed && !shares_epoch => decided,
        Fate::Pending => Fate::Pending,
        // The decision also names the partitions.
        _ if is_decided => decided,
        fate => fate.max(decided),
    }
}

/// A partition gets the marker of one transaction before the records of the next. So the open one is the
/// first with this partition after its last marker.
fn by_decisions(decisions: &[&Decision], overdue: &Overdue) -> Fate {
    let unmarked =
        || decisions.iter().filter(|it| it.number > overdue.last_ended && it.groups.contains(&overdue.group));
    let commits = |it: &&Decision| it.is_commit && it.producer == overdue.producer;
    // A partition without a marker may have forgotten the producer, and the coordinator its last transaction.
    let knows_all_since_marker = overdue.last_ended > 0
        && decisions.first().is_some_and(|it| it.number <= overdue.last_ended.saturating_add(1));
    if !unmarked().any(commits) {
        Fate::Abandoned
    } else if unmarked().any(|it| commits(it) && it.ends_epoch)
        || (knows_all_since_marker && unmarked().all(commits))
    {
        Fate::Committed
    } else {
        Fate::MayBeCommitted
    }
}

fn by_state(state: &Transaction, overdue: &Overdue, now_ms: i64) -> Fate {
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
        fate_after(&[], state, OVERDUE)
    }

    fn fate_after(earlier: &[Transaction], state: &Transaction, overdue: Overdue) -> Fate {
        let mut decisions = Decisions::default();
        earlier.iter().chain([state]).for_each(|it| decisions.note(it));
        of_all([state].into_iter(), &decisions, &[overdue], 100_000)[0]
    }

    /// The decision of a transaction of version 1 in one partition.
    fn decided(number: u64, is_commit: bool, group: GroupId) -> Transaction {
        let members = [Member { topic: "t".to_owned(), partition: 0, group }].into();
        Transaction { number, members, ..state(Phase::Prepare { is_commit }) }
    }

    const HERE: GroupId = OVERDUE.group;
    const ELSEWHERE: GroupId = GroupId(6);

    #[test]
    fn a_commit_outlasts_what_its_producer_does_next() {
        let first = decided(11, true, HERE);
        let second =
            Transaction { producer: NEXT, previous: Some((PRODUCER, RaisedBy::End)), ..first.clone() };
        let restarted = Transaction { producer: NEXT, ..state(Phase::Empty) };
        let replaced = Transaction { producer: Producer { id: 8, epoch: 0 }, ..restarted.clone() };
        let waiting = Transaction { producer: NEXT, phase: Phase::Ongoing, ..decided(12, true, HERE) };
        let gone_on = Transaction { number: 12, ..state(Phase::Complete { is_commit: false }) };
        for commit in [[first], [second]] {
            for next in [&restarted, &replaced, &waiting, &gone_on] {
                assert_eq!(fate_after(&commit, next, OVERDUE), Fate::Committed, "{commit:?} {next:?}");
            }
            assert_eq!(fate(&commit[0]), Fate::Pending, "its marker is on its way");
        }
    }

    #[test]
    fn a_commit_in_other_partitions_is_another_transaction() {
        let first_here = Overdue { last_ended: 0, ..OVERDUE };
        let earlier = [decided(11, true, ELSEWHERE)];
        assert_eq!(fate_after(&earlier, &state(COMMITTED), first_here), Fate::Abandoned);
    }

    #[test]
    fn a_shared_epoch_proves_a_commit_only_with_all_decisions_since_the_marker() {
        let last = Transaction { number: 13, ..state(COMMITTED) };
        let fate = |earlier: &[Transaction]| {
            fate_after(&[earlier, &[decided(13, true, HERE)]].concat(), &last, OVERDUE)
        };
        assert_eq!(fate(&[decided(11, false, ELSEWHERE), decided(12, true, HERE)]), Fate::Committed);
        assert_eq!(fate(&[decided(11, false, HERE), decided(12, true, HERE)]), Fate::MayBeCommitted);
        assert_eq!(fate(&[decided(12, true, HERE)]), Fate::MayBeCommitted, "11 is unknown");
        let unmarked = Overdue { last_ended: 0, ..OVERDUE };
        assert_eq!(fate_after(&[decided(1, true, HERE)], &last, unmarked), Fate::MayBeCommitted);
        let joined = Transaction { phase: Phase::Ongoing, ..decided(12, true, HERE) };
        assert_eq!(fate_after(&[decided(11, true, HERE)], &joined, OVERDUE), Fate::Pending);
    }

    #[test]
    fn old_decisions_are_forgotten() {
        let later = (12..10_000).map(|number| decided(number, true, ELSEWHERE));
        let all = Vec::from_iter([decided(11, true, HERE)].into_iter().chain(later));
        assert_eq!(fate_after(&all[..1000], &state(Phase::Empty), OVERDUE), Fate::Committed);
        assert_eq!(fate_after(&all, &state(Phase::Empty), OVERDUE), Fate::Abandoned);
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
