//! Groups that change their protocol.

use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicName};
use kafka_protocol::messages::{consumer_protocol_assignment, consumer_protocol_subscription};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::super::consumer::call::LEAVES;
use super::consumers::Client;
use super::*;
use crate::config::assignment::MigrationPolicy;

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
