//! Offsets in transactions.

use helix_kafka::batch::{Marker, Producer};
use helix_replication::partition::append::request::Role;
use helix_replication::partition::transactions::Permission;

use super::super::committed::{FetchedOffset, InTransaction};
use super::*;

impl World {
    /// Commits an offset in a producer's transaction. Returns the error, if any.
    fn commit_pending(&mut self, id: i64, member: (&str, i32), value: i64) -> Option<GroupError> {
        let permission = Permission { producer: Producer { id, epoch: 0 }, number: 1, starts_at_zero: false };
        let request = CommitOffsets {
            group: GROUP.to_owned(),
            generation: member.1,
            member: member.0.to_owned(),
            instance: None,
            retention_ms: None,
            offsets: vec![offset("topic", value)],
            transaction: Some(InTransaction { permission, sender: None, is_first: false }),
        };
        let answer = self.call(|reply| GroupCall::CommitOffsets(request, reply));
        for write in std::mem::take(&mut self.writes) {
            assert_eq!(write.role, Role::Permitted(permission));
            write.records.iter().for_each(|record| self.groups.replay_pending(id, record).unwrap());
            self.groups.committed(write.continuation, self.now, &mut Effects::new());
        }
        answer.now().remove(0).1
    }

    fn end_transaction(&mut self, id: i64, is_commit: bool) {
        let marker = Marker {
            producer: Producer { id, epoch: 0 },
            coordinator_epoch: 0,
            is_commit,
            number: 1,
            first_offset: None,
        };
        let mut answer = self.call(|reply| GroupCall::EndTransaction(marker, reply));
        assert!(answer.is_open(), "the groups don't have the marker yet");
        self.groups.replay_marker(id, is_commit);
        self.commit();
        assert!(answer.now());
    }

    fn is_stable(&mut self) -> bool {
        let partitions = Some(BTreeMap::from([("topic".into(), BTreeSet::from([0]))]));
        let request = FetchOffsets {
            member: None,
            group: GROUP.to_owned(),
            partitions,
            requires_stable: true,
            lists_pending: false,
        };
        let fetched = self.call(|reply| GroupCall::FetchOffsets(request, reply)).now().unwrap();
        !matches!(fetched["topic"][0].1, FetchedOffset::Unstable(_))
    }
}

const NOBODY: (&str, i32) = ("", -1);

#[test]
fn an_offset_takes_effect_with_the_commit_of_its_transaction() {
    let mut world = World::new();
    for (value, is_commit, expected) in [(3, false, None), (5, true, Some(5)), (7, false, Some(5))] {
        let before = world.committed("topic");
        assert_eq!(world.commit_pending(1, NOBODY, value), None);
        assert_eq!((world.committed("topic"), world.is_stable()), (before, false));
        world.end_transaction(1, is_commit);
        assert_eq!((world.committed("topic"), world.is_stable()), (expected, true));
    }
}

#[test]
fn the_newest_record_wins_and_not_the_newest_marker() {
    let mut world = World::new();
    [(1, 5), (2, 6)]
        .into_iter()
        .for_each(|(id, value)| assert_eq!(world.commit_pending(id, NOBODY, value), None));
    [2, 1].into_iter().for_each(|id| world.end_transaction(id, true));
    assert_eq!((world.committed("topic"), world.commit_pending(1, NOBODY, 7)), (Some(6), None));
    world.commit_offset("", -1, offset("topic", 9));
    world.commit();
    world.end_transaction(1, true);
    assert_eq!((world.committed("topic"), world.commit_pending(1, NOBODY, 10)), (Some(9), None));
    world.delete();
    world.commit();
    world.end_transaction(1, true);
    assert_eq!((world.committed("topic"), world.state()), (None, None));
}

#[test]
fn a_member_of_an_earlier_generation_is_fenced() {
    let mut world = World::new();
    let joined = world.stable(1).remove(0);
    assert_eq!(
        world.commit_pending(1, (&joined.member, joined.generation - 1), 5),
        Some(GroupError::IllegalGeneration)
    );
    assert_eq!(world.commit_pending(1, (&joined.member, joined.generation), 5), None);
    assert_eq!(world.commit_pending(1, NOBODY, 5), None, "older versions name no member");
}

#[test]
fn without_room_one_transaction_at_a_time_moves_a_known_offset() {
    let mut world = World::new();
    world.commit_offset("", -1, offset("topic", 1));
    world.commit();
    world.limit_kib(1, 1);
    let before = world.config.limits.node.used();
    for is_commit in [true, false] {
        assert_eq!([2, 3].map(|value| world.commit_pending(1, NOBODY, value)), [None, None]);
        assert!(matches!(world.commit_pending(2, NOBODY, 4), Some(GroupError::NoRoom { .. })));
        assert!(world.config.limits.node.used() > before);
        world.end_transaction(1, is_commit);
        assert_eq!((world.committed("topic"), world.config.limits.node.used()), (Some(3), before));
    }
}
