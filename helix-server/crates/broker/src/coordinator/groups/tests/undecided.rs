//! Writes that are in flight while something else happens to their group.

use super::*;

impl World {
    /// Commits the first write in flight.
    pub(super) fn commit_one(&mut self) {
        let write = self.writes.remove(0);
        for record in &write.records {
            self.groups.replay(record).expect("just written");
        }
        self.log.extend(write.records);
        self.groups.committed(write.continuation, self.now, &mut Effects::new());
    }

    pub(super) fn topics_deleted(&mut self, topic: &str) {
        let call = GroupCall::TopicsDeleted(vec![topic.to_owned()]);
        self.step(|groups, now, effects| groups.handle(call, now, effects));
    }

    /// A client that is not a member commits an offset for one incarnation of a partition.
    fn commit_for(&mut self, topic: &str, at: i64, incarnation: u64) -> Answer<call::OffsetResults> {
        let new = NewOffset { incarnation: Some(GroupId(incarnation)), ..offset(topic, at) };
        self.commit_offset("", -1, new)
    }
}

#[test]
fn an_offset_with_a_commit_in_flight_does_not_expire() {
    let mut world = World::new();
    for topic in ["topic", "other"] {
        world.commit_offset("", -1, offset(topic, 5));
    }
    world.commit();
    world.wait_ms(1_199_000);
    world.commit();
    assert_eq!(world.committed("topic"), Some(5), "not yet");
    world.wait_ms(600_000);
    let answer = world.commit_offset("", -1, offset("topic", 6));
    assert_eq!(world.committed("topic"), Some(5));
    world.wait_ms(1000);
    world.commit();
    assert_eq!(answer.now(), [(key("topic"), None)]);
    assert_eq!((world.committed("topic"), world.committed("other")), (Some(6), None));
    world.fail_over();
    assert_eq!(world.committed("topic"), Some(6));
}

#[test]
fn deleting_a_topic_deletes_commits_in_flight() {
    let mut world = World::new();
    world.commit_offset("", -1, offset("topic", 5));
    world.topics_deleted("topic");
    world.commit();
    assert_eq!(world.committed("topic"), None);
}

#[test]
fn deleting_a_group_deletes_commits_in_flight() {
    let mut world = World::new();
    world.commit_offset("", -1, offset("topic", 5));
    world.commit();
    world.commit_offset("", -1, offset("other", 5));
    let deleted = world.delete();
    world.commit();
    assert_eq!(deleted.now(), Ok(()));
    assert_eq!((world.committed("topic"), world.committed("other"), world.listed()), (None, None, None));
    world.fail_over();
    assert_eq!(world.listed(), None);
}

#[test]
fn deleting_an_offset_deletes_a_commit_in_flight() {
    let mut world = World::new();
    world.commit_offset("", -1, offset("topic", 5));
    let request = DeleteOffsets { group: GROUP.to_owned(), keys: vec![key("topic")] };
    let deleted = world.call(|reply| GroupCall::DeleteOffsets(request, reply));
    world.commit();
    assert_eq!(deleted.now(), Ok(vec![(key("topic"), None)]));
    assert_eq!(world.committed("topic"), None);
}

#[test]
fn a_late_notification_of_a_deleted_topic_spares_offsets_of_its_successor() {
    let mut world = World::new();
    world.commit_for("topic", 5, 1);
    world.commit();
    world.gone.store(1, Ordering::Relaxed);
    let mut answer = world.commit_for("topic", 1, 2);
    world.topics_deleted("topic");
    assert!(answer.is_open());
    world.commit();
    assert_eq!(world.committed("topic"), Some(1), "this offset belongs to the new topic");
    world.topics_deleted("topic");
    world.commit();
    assert_eq!(world.committed("topic"), Some(1));
}

#[test]
fn a_commit_that_the_deletion_of_its_topic_has_overtaken_is_refused() {
    let mut world = World::new();
    world.gone.store(1, Ordering::Relaxed);
    world.commit_for("topic", 1, 2);
    world.commit();
    assert_eq!(world.commit_for("topic", 5, 1).now()[0].1, Some(GroupError::TopicDeleted));
    assert_eq!(world.committed("topic"), Some(1));
}

#[test]
fn offsets_of_a_deleted_topic_are_hidden_before_they_are_deleted() {
    let mut world = World::new();
    world.commit_for("topic", 5, 1);
    world.commit();
    world.gone.store(1, Ordering::Relaxed);
    assert_eq!((world.committed("topic"), world.fetched("topic")), (Some(5), None));
}

#[test]
fn offsets_are_deleted_if_their_topic_was_deleted_while_no_coordinator_ran() {
    let mut world = World::new();
    world.commit_for("topic", 5, 1);
    world.commit_for("other", 5, 2);
    world.commit();
    world.gone.store(1, Ordering::Relaxed);
    world.fail_over();
    world.refuse();
    assert_eq!(world.committed("topic"), Some(5), "the deletion was refused and is retried later");
    world.wait_for_retention_check();
    assert_eq!((world.committed("topic"), world.committed("other")), (None, Some(5)));
    world.gone.store(2, Ordering::Relaxed);
    world.fail_over();
    world.commit();
    assert_eq!(world.committed("other"), None);
}

#[test]
fn a_group_is_hidden_while_its_first_commit_is_in_flight() {
    let mut world = World::new();
    let refused = world.commit_offset("", -1, offset("topic", 5));
    assert_eq!((world.listed(), world.state()), (None, None), "the commit may be refused");
    world.refuse();
    assert!(refused.now()[0].1.is_some());
    assert!(world.groups.groups.is_empty(), "the group must be dropped");
    world.commit_offset("", -1, offset("topic", 5));
    world.commit();
    assert_eq!(world.state(), Some("Empty"));
}

#[test]
fn a_group_is_kept_while_a_write_of_it_is_in_flight() {
    let mut world = World::new();
    let first = world.newcomer("a");
    world.wait_ms(3000);
    let first = first.joined();
    world.commit();
    assert_eq!(world.leave(&first.member, None), None);
    world.commit();
    // The deletion is in flight, and a member joins and leaves meanwhile.
    let deleted = world.delete();
    let second = world.newcomer("b");
    world.wait_ms(3000);
    let second = second.joined();
    world.sync(&second, &[(&second.member, "first assignment")]);
    assert_eq!(world.leave(&second.member, None), None);
    world.commit_one();
    assert_eq!(deleted.now(), Ok(()));
    let third = world.newcomer("c");
    world.wait_ms(3000);
    let third = third.joined();
    assert!(third.generation > second.generation, "{} after {}", third.generation, second.generation);
    let mut synced = world.sync(&third, &[(&third.member, "second assignment")]);
    world.commit_one();
    assert!(synced.is_open(), "its assignment is not stored yet");
    world.commit();
    assert_eq!(synced.now().expect("assigned").assignment, "second assignment");
    world.fail_over();
    assert_eq!(world.heartbeat(&third.member, third.generation), Ok(()));
}

#[test]
fn a_group_without_members_is_dropped_if_its_record_was_refused() {
    let mut world = World::new();
    let ask = JoinGroup { requires_known_member_id: true, ..joining("client", "") };
    assert_eq!(world.join(ask).refused().error, GroupError::MemberIdRequired);
    world.refuse();
    world.wait_for_retention_check();
    assert!(world.groups.groups.is_empty() && world.groups.wake.is_empty());
}
