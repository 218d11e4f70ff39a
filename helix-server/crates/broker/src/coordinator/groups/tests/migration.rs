//! Groups that change their protocol.

use helix_platform::config::group::assignment::MigrationPolicy;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicName, consumer_protocol_assignment,
    consumer_protocol_subscription,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::super::consumer::call::{LEAVES, PAUSES};
use super::consumers::Client;
use super::*;

fn embedded(message: &impl Encodable) -> Bytes {
    let mut out = BytesMut::from(&3_i16.to_be_bytes()[..]);
    message.encode(&mut out, 3).unwrap();
    out.freeze()
}

impl World {
    fn kind(&mut self) -> &'static str {
        self.call(GroupCall::List).now()[0].kind
    }

    /// A cooperative consumer joins.
    fn join_owning(&mut self, member: &str, owned: &[i32]) -> Joined {
        let owned = consumer_protocol_subscription::TopicPartition::default()
            .with_topic(TopicName("topic".into()))
            .with_partitions(owned.to_vec());
        let metadata = embedded(
            &ConsumerProtocolSubscription::default()
                .with_topics(vec!["topic".into()])
                .with_owned_partitions(vec![owned]),
        );
        self.join_with(JoinGroup {
            protocols: vec![Protocol { name: "sticky".to_owned(), metadata }],
            ..joining("client", member)
        })
    }

    fn join_with(&mut self, request: JoinGroup) -> Joined {
        let answer = self.join(request);
        self.commit();
        self.wait_ms(3000);
        answer.joined()
    }

    /// Returns the member's partitions. As a leader, it gives itself these.
    fn sync_with(&mut self, joined: &Joined, own: &[i32]) -> Vec<i32> {
        let own = consumer_protocol_assignment::TopicPartition::default()
            .with_topic(TopicName("topic".into()))
            .with_partitions(own.to_vec());
        self.sync_as(joined, &ConsumerProtocolAssignment::default().with_assigned_partitions(vec![own]))
    }

    fn sync_as(&mut self, joined: &Joined, own: &ConsumerProtocolAssignment) -> Vec<i32> {
        let own = embedded(own);
        let (group, member, assignments) =
            (GROUP.to_owned(), joined.member.clone(), vec![(joined.member.clone(), own)]);
        let request = SyncGroup {
            group,
            generation: joined.generation,
            member,
            instance: None,
            protocol_type: None,
            protocol: None,
            assignments,
        };
        let answer = self.call(|reply| GroupCall::Sync(request, reply));
        self.commit();
        let assignment =
            ConsumerProtocolAssignment::decode(&mut answer.now().unwrap().assignment.slice(2..), 0).unwrap();
        assignment.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    /// A classic group whose only member has all partitions and has committed an offset.
    fn classic() -> (Self, Joined) {
        let mut world = Self::with_topic();
        let joined = world.join_owning("", &[]);
        world.sync_with(&joined, &[0, 1, 2, 3]);
        let _committed = world.commit_offset(&joined.member, joined.generation, offset("topic", 7));
        world.commit();
        (world, joined)
    }

    /// A classic group of the static members "one", which has these partitions, and "two", which has none.
    fn with_static_members(partitions: &[i32]) -> (Self, Joined) {
        let mut world = Self::with_topic();
        let one = world.join(static_consumer("one"));
        let two = world.join(static_consumer("two"));
        world.commit();
        // The first rebalance waits once more after the second member.
        world.wait_ms(3000);
        world.wait_ms(3000);
        let (one, two) = (one.joined(), two.joined());
        world.sync_with(&one, partitions);
        world.sync(&two, &[]).now().unwrap();
        (world, two)
    }

    /// Restarts "one" with the consumer protocol.
    fn upgrade_one(&mut self) -> Client {
        let more_topics = vec!["later".to_owned()];
        let mut one = Client { instance: Some("one"), more_topics, ..Client::named("new") };
        self.beat(&mut one).unwrap();
        one
    }
}

fn static_consumer(instance: &str) -> JoinGroup {
    let topics = vec!["topic".into(), "later".into()];
    let metadata = embedded(&ConsumerProtocolSubscription::default().with_topics(topics));
    JoinGroup { protocols: vec![Protocol { name: "range".to_owned(), metadata }], ..static_member(instance) }
}

#[test]
fn a_static_member_changes_the_protocol_and_turns_it_back_without_a_rebalance() {
    for can_skip_assignment in [true, false] {
        let (mut world, two) = World::with_static_members(&[0, 1, 2, 3]);
        let one = world.upgrade_one();
        assert_eq!((world.kind(), one.numbers()), ("consumer", vec![0, 1, 2, 3]));
        assert_eq!(world.heartbeat(&two.member, two.generation), Ok(()));

        world.beat(&mut Client { epoch: PAUSES, ..one }).unwrap();
        let one = world.join_with(JoinGroup { can_skip_assignment, ..static_consumer("one") });
        let is_told = [one.skip_assignment, one.leader == one.member, one.members.len() == 2];
        assert_eq!(is_told, [can_skip_assignment; 3]);
        assert_eq!(world.sync_with(&one, &[]), [0, 1, 2, 3]);
        assert_eq!((world.kind(), world.heartbeat(&two.member, two.generation)), ("classic", Ok(())));
        world.fail_over();
        assert_eq!(world.heartbeat(&two.member, two.generation), Ok(()));
    }
}

#[test]
fn static_members_rebalance_if_a_partition_has_no_owner_when_the_protocol_changes() {
    let (mut world, two) = World::with_static_members(&[0, 1]);
    world.upgrade_one();
    assert_eq!(world.heartbeat(&two.member, two.generation), Err(GroupError::RebalanceInProgress));

    let (mut world, two) = World::with_static_members(&[0, 1, 2, 3]);
    world.upgrade_one();
    let one = world.join_with(static_consumer("one"));
    world.create("later", Uuid::from_u128(2), 1);
    world.sync_with(&one, &[]);
    assert_eq!(world.kind(), "classic");
    assert_eq!(world.heartbeat(&two.member, two.generation), Err(GroupError::RebalanceInProgress));
}

#[test]
fn a_group_changes_its_protocol_and_turns_back_while_its_member_keeps_reading() {
    let ((mut world, old), mut new) = (World::classic(), Client::named("new"));
    world.beat(&mut new).unwrap();
    world.fail_over();
    assert_eq!((world.kind(), new.numbers(), world.state()), ("consumer", vec![], None));
    assert_eq!(world.heartbeat(&old.member, old.generation), Err(GroupError::RebalanceInProgress));
    let revoking = world.join_owning(&old.member, &[0, 1, 2, 3]);
    assert_eq!((revoking.generation, world.sync_with(&revoking, &[])), (old.generation, vec![0, 1]));
    world.beat(&mut new).unwrap();
    assert_eq!(new.numbers(), [0; 0]);
    let old = world.join_owning(&old.member, &[0, 1]);
    assert_eq!(world.sync_with(&old, &[]), [0, 1]);
    world.beat(&mut new).unwrap();
    assert_eq!((new.numbers(), world.heartbeat(&old.member, old.generation)), (vec![2, 3], Ok(())));

    world.beat(&mut Client { epoch: LEAVES, ..new }).unwrap();
    assert_eq!(world.kind(), "classic");
    assert_eq!(world.heartbeat(&old.member, old.generation), Err(GroupError::RebalanceInProgress));
    let leader = world.join_owning(&old.member, &[0, 1]);
    assert_eq!((&leader.leader, leader.generation), (&old.member, old.generation + 1));
    world.fail_over();
    assert_eq!(
        (world.kind(), world.committed("topic"), world.groups.snapshot().len()),
        ("classic", Some(7), 2)
    );
}

#[test]
fn a_group_that_has_turned_back_rebalances_with_whichever_coordinator() {
    let ((mut world, old), mut new) = (World::classic(), Client::named("new"));
    world.beat(&mut new).unwrap();
    world.join_owning(&old.member, &[0, 1, 2, 3]);
    let old = world.join_owning(&old.member, &[0, 1]);
    world.sync_with(&old, &[]);
    world.beat(&mut Client { epoch: LEAVES, ..new }).unwrap();
    world.fail_over();
    assert_eq!(world.kind(), "classic");
    assert_eq!(world.heartbeat(&old.member, old.generation), Err(GroupError::RebalanceInProgress));
    let leader = world.join_owning(&old.member, &[0, 1]);
    assert_eq!((&leader.leader, world.sync_with(&leader, &[0, 1, 2, 3])), (&old.member, vec![0, 1, 2, 3]));
    world.fail_over();
    assert_eq!(world.heartbeat(&leader.member, leader.generation), Ok(()));
}

#[test]
fn a_partition_that_a_classic_member_is_giving_up_stays_with_it() {
    let ((mut world, old), mut new) = (World::classic(), Client::named("new"));
    let old = world.join_owning(&old.member, &[0, 1, 2, 3]);
    world.sync_with(&old, &[0]);
    world.beat(&mut new).unwrap();
    assert_eq!(new.numbers(), [0; 0]);
    world.join_owning(&old.member, &[0]);
    world.beat(&mut new).unwrap();
    assert_eq!(new.numbers().len(), 2);
}

#[test]
fn a_conversion_that_is_not_stored_leaves_the_group_as_it_was() {
    for is_refused in [true, false] {
        let (mut world, old) = World::classic();
        let answer = world.send_beat(&Client::named("new"));
        if is_refused {
            world.refuse();
            assert!(matches!(answer.now(), Err(GroupError::NotStored(_))) && world.writes.is_empty());
        } else {
            world.fail_over();
        }
        assert_eq!((world.state(), world.heartbeat(&old.member, old.generation)), (Some("Stable"), Ok(())));
    }
}

#[test]
fn only_consumers_are_converted_and_only_if_the_policy_allows() {
    let (forbidden, _) = World::classic();
    forbidden.cluster.lock().settings.migration = MigrationPolicy::Downgrade;
    let mut unreadable = World::with_topic();
    unreadable.stable(2);
    for mut world in [forbidden, unreadable] {
        assert!(matches!(world.beat(&mut Client::named("new")), Err(GroupError::NotConverted(_))));
        assert_eq!(world.state(), Some("Stable"));
    }
}

#[test]
fn a_group_without_members_takes_either_protocol() {
    let ((mut world, old), mut new) = (World::classic(), Client::named("new"));
    world.cluster.lock().settings.migration = MigrationPolicy::Disabled;
    world.leave(&old.member, None);
    world.beat(&mut new).unwrap();
    assert_eq!(new.numbers(), [0, 1, 2, 3]);
    let _left = world.send_beat(&Client { epoch: LEAVES, ..new });
    let joined = world.join_owning("", &[]);
    assert_eq!((joined.leader, world.kind(), world.committed("topic")), (joined.member, "classic", Some(7)));
}

#[test]
fn data_in_an_assignment_prevents_a_conversion_unless_the_assignor_is_a_sticky_one() {
    for (assignor, is_converted) in [("cooperative-sticky", true), ("stream", false)] {
        let mut world = World::with_topic();
        let metadata = embedded(&ConsumerProtocolSubscription::default().with_topics(vec!["topic".into()]));
        let protocols = vec![Protocol { name: assignor.to_owned(), metadata }];
        let joined = world.join_with(JoinGroup { protocols, ..joining("client", "") });
        let assignment = ConsumerProtocolAssignment::default().with_user_data(Some("earlier".into()));
        world.sync_as(&joined, &assignment);
        let outcome = world.beat(&mut Client::named("new"));
        assert_eq!(matches!(outcome, Err(GroupError::NotConverted(_))), !is_converted, "{assignor}");
        assert_eq!(world.kind() == "consumer", is_converted, "{assignor}");
    }
}
