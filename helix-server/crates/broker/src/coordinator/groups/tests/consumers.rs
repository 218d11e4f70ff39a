//! Groups of the consumer protocol.

use helix_kafka::pattern::PatternError;
use helix_platform::ids::NodeId;
use helix_raft::{Incarnation, ReplicaId};
use helix_replication::controller::commands::{BaseCommand, BrokerRegistration, NewTopic};

use super::super::consumer::call::{Beat, ConsumerHeartbeat, JOINS, LEAVES, PAUSES, Sight};
use super::super::consumer::member::{Partitions, Pattern};
use super::*;

pub(super) const TOPIC: Uuid = Uuid::from_u128(1);

/// A client, which acts on each response at once.
#[derive(Debug, Clone, Default)]
pub(super) struct Client {
    pub(super) id: &'static str,
    pub(super) epoch: i32,
    pub(super) owned: Partitions,
    pub(super) instance: Option<&'static str>,
    pub(super) rack: Option<String>,
    pub(super) more_topics: Vec<String>,
    /// A pattern in place of the topic, and a topic that the client may not see.
    pub(super) pattern: Option<(&'static str, &'static str)>,
}

impl Client {
    pub(super) fn named(id: &'static str) -> Self {
        Self { id, ..Self::default() }
    }

    pub(super) fn numbers(&self) -> Vec<i32> {
        self.owned.iter().map(|(_, number)| *number).collect()
    }
}

impl World {
    /// With a topic of four partitions.
    pub(super) fn with_topic() -> Self {
        let mut world = Self::new();
        let (node, replica, incarnation) = (NodeId(1), ReplicaId(1), Incarnation(1));
        let broker =
            BrokerRegistration { node, replica, incarnation, host: "host".into(), port: 1, rack: None };
        world.change_metadata(BaseCommand::RegisterBroker(broker));
        world.create("topic", TOPIC, 4);
        world
    }

    fn change_metadata(&mut self, command: BaseCommand) {
        let mut cluster = self.cluster.lock();
        Arc::make_mut(&mut cluster.image).apply(command).unwrap();
        cluster.metadata_index += 1;
    }

    pub(super) fn create(&mut self, name: &str, topic_id: Uuid, partitions: i32) {
        let (name, configs) = (name.to_owned(), BTreeMap::new());
        let topic =
            NewTopic { name, topic_id, partitions, replication_factor: 1, assignments: None, configs };
        self.change_metadata(BaseCommand::CreateTopic(topic));
    }

    pub(super) fn send_beat(&mut self, client: &Client) -> Answer<Result<Beat, GroupError>> {
        let hidden = client.pattern.map_or("", |(_, hidden)| hidden);
        let request = ConsumerHeartbeat {
            group: GROUP.to_owned(),
            member: client.id.to_owned(),
            epoch: client.epoch,
            instance: client.instance.map(str::to_owned),
            rack: client.rack.clone(),
            client_id: "client".to_owned(),
            client_host: "/127.0.0.1".to_owned(),
            rebalance_timeout_ms: Some(REBALANCE_MS),
            topics: (client.pattern.is_none() || !client.more_topics.is_empty())
                .then(|| Arc::new(client.more_topics.iter().cloned().chain(["topic".to_owned()]).collect())),
            matched: None,
            pattern: client
                .pattern
                .map(|(text, _)| Pattern { text: text.to_owned(), principal: hidden.to_owned() }),
            assignor: None,
            owned: Some(client.owned.clone()),
            sight: Sight {
                metadata_index: self.cluster.lock().metadata_index,
                grounds: None,
                sees: Arc::new(move |it| it != hidden),
            },
        };
        self.call(|reply| GroupCall::ConsumerHeartbeat(request, reply))
    }

    /// A second later, so that a target is due.
    pub(super) fn beat(&mut self, client: &mut Client) -> Result<(), GroupError> {
        self.wait_ms(1000);
        let answer = self.send_beat(client);
        self.run_searches();
        self.commit();
        let beat = answer.now()?;
        client.epoch = beat.epoch;
        client.owned = beat.partitions.unwrap_or_default();
        Ok(())
    }

    pub(super) fn settle<const N: usize>(&mut self, mut clients: [Client; N]) -> [Client; N] {
        for number in (0..N).cycle().take(4 * N) {
            self.beat(&mut clients[number]).unwrap();
            let all: Vec<_> = clients.iter().flat_map(|client| &client.owned).collect();
            assert_eq!(all.len(), BTreeSet::from_iter(&all).len(), "{clients:?}");
        }
        assert_eq!(self.listed().unwrap().0, "Stable");
        clients
    }

    fn commit_as(&mut self, client: &Client, partition: i32) -> Option<GroupError> {
        let new = NewOffset { key: OffsetKey { partition, ..key("topic") }, ..offset("topic", 7) };
        let answer = self.commit_offset(client.id, client.epoch, new);
        self.commit();
        answer.now().remove(0).1
    }
}

#[test]
fn a_partition_moves_once_its_member_has_given_it_up() {
    let mut world = World::with_topic();
    let ([mut a], mut b) = (world.settle([Client::named("a")]), Client::named("b"));
    let before = a.clone();
    world.beat(&mut b).unwrap();
    world.beat(&mut a).unwrap();
    assert_eq!((a.epoch, a.numbers()), (before.epoch, vec![0, 1]));
    world.beat(&mut before.clone()).unwrap();
    world.beat(&mut b).unwrap();
    assert_eq!((b.numbers(), world.commit_as(&before, 3)), (vec![], None));
    world.beat(&mut a).unwrap();
    world.beat(&mut b).unwrap();
    assert_eq!((a.epoch, b.numbers()), (b.epoch, vec![2, 3]));
    assert_eq!([1, 3].map(|it| world.commit_as(&before, it)), [None, Some(GroupError::StaleMemberEpoch)]);
    assert_eq!(world.beat(&mut before.clone()), Err(GroupError::FencedMemberEpoch));
    assert_eq!(world.beat(&mut Client { epoch: before.epoch, ..a }), Ok(()), "a response was lost");
}

#[test]
fn heartbeats_during_a_write_see_its_changes_and_share_the_next() {
    let mut world = World::with_topic();
    let [a] = world.settle([Client::named("a")]);
    world.wait_ms(1000);
    let mut answers = ["b", "c", "d"].map(|id| world.send_beat(&Client::named(id)));
    assert!(world.writes.len() == 1 && answers.iter_mut().all(Answer::is_open));
    world.refuse();
    assert!(answers.into_iter().all(|answer| matches!(answer.now(), Err(GroupError::NotStored(_)))));
    assert_eq!(world.send_beat(&a).now().unwrap().partitions, Some(a.owned), "nothing is left of them");
    let answers =
        ["b", "c"].map(|id| world.send_beat(&Client { pattern: Some(("t.*", "")), ..Client::named(id) }));
    world.wait_ms(1000);
    let last = world.send_beat(&Client::named("d"));
    world.commit();
    for answer in answers.into_iter().chain([last]) {
        assert_eq!(answer.now().unwrap().partitions, Some(Partitions::new()));
    }
}

#[test]
fn large_subscriptions_take_turns_and_one_that_is_too_large_stops_nobody() {
    let mut world = World::with_topic();
    world.settle([Client::named("a")]);
    let of_mib = |id, mib: usize| Client { rack: Some("r".repeat(mib << 20)), ..Client::named(id) };
    let answers = [of_mib("b", 3), of_mib("c", 3), of_mib("d", 3), of_mib("e", 17), of_mib("f", 0)]
        .map(|it| world.send_beat(&it));
    world.commit();
    let (later, never) = (GroupError::NotStored(AppendError::Overloaded), GroupError::SubscriptionTooLarge);
    assert_eq!(answers.map(|answer| answer.now().err()), [None, None, Some(later), Some(never), None]);
}

#[test]
fn a_new_coordinator_changes_nothing_even_with_old_metadata() {
    let mut world = World::with_topic();
    let mut clients = world.settle(["a", "b"].map(Client::named));
    let before = clients.clone().map(|it| (it.epoch, it.owned));
    // As compaction leaves it, and in another order.
    let newest: BTreeMap<_, _> = world.log.drain(..).map(|record| (record.key.clone(), record)).collect();
    world.log.extend(newest.into_values().rev());
    world.fail_over();
    let current = world.cluster.lock().clone();
    *world.cluster.lock() =
        Cluster { metadata_index: 1, image: Arc::new(ClusterImage::empty()), ..current.clone() };
    clients = world.settle(clients);
    *world.cluster.lock() = current;
    assert_eq!(world.settle(clients).map(|it| (it.epoch, it.owned)), before);
}

#[test]
fn members_that_are_silent_or_keep_their_partitions_are_removed() {
    for is_silent in [true, false] {
        let mut world = World::with_topic();
        let ([a], mut b) = (world.settle([Client::named("a")]), Client::named("b"));
        for _ in 0..if is_silent { 44 } else { 30 } {
            world.beat(&mut b).unwrap();
            assert!(b.owned.is_empty() && (is_silent || world.beat(&mut a.clone()).is_ok()));
        }
        world.wait_ms(2000);
        world.beat(&mut b).unwrap();
        assert_eq!((b.owned.len(), world.beat(&mut a.clone())), (4, Err(GroupError::UnknownMemberId)));
    }
}

#[test]
fn a_static_member_comes_back_to_its_partitions() {
    let mut world = World::with_topic();
    let fixed = |id| Client { instance: Some("instance"), ..Client::named(id) };
    let [a, b] = world.settle([fixed("a"), Client::named("b")]);
    assert_eq!(world.beat(&mut fixed("twin")), Err(GroupError::UnreleasedInstanceId));
    world.beat(&mut Client { epoch: PAUSES, ..a.clone() }).unwrap();
    world.fail_over();
    let [again, other] = world.settle([fixed("again"), b.clone()]);
    assert_eq!((&again.owned, other.epoch), (&a.owned, b.epoch));
    assert_eq!(world.beat(&mut a.clone()), Err(GroupError::FencedInstanceId));
}

#[test]
fn a_pattern_follows_the_topics_that_its_user_may_see() {
    let mut world = World::with_topic();
    let with = |id, hidden| Client { pattern: Some(("to.*", hidden)), ..Client::named(id) };
    let clients = world.settle([with("a", "topic"), with("b", "token")]);
    assert_eq!(clients.clone().map(|it| it.owned.len()), [0, 4]);
    world.create("token", Uuid::from_u128(2), 1);
    world.create("stop", Uuid::from_u128(3), 1);
    let clients = world.settle(clients);
    assert_eq!(clients.clone().map(|it| it.owned.len()), [1, 4]);
    world.change_metadata(BaseCommand::CreatePartitions { topic_id: TOPIC, total: 6, assignments: None });
    world.change_metadata(BaseCommand::DeleteTopic { topic_id: Uuid::from_u128(2) });
    assert_eq!(world.settle(clients).map(|it| it.owned.len()), [0, 6]);
}

#[test]
fn a_pattern_is_matched_only_against_new_names() {
    let mut world = World::with_topic();
    let [client] = world.settle([Client { pattern: Some(("to.*", "")), ..Client::named("a") }]);
    world.change_metadata(BaseCommand::AllocateProducerIds { count: 1 });
    world.send_beat(&client);
    assert!(world.matchings.is_empty());
    world.create("token", Uuid::from_u128(2), 1);
    world.send_beat(&client);
    world.matchings[0].sight.sees = Arc::new(|name| name == "token" || panic!("{name} is matched again"));
    world.run_searches();
    assert_eq!(world.settle([client])[0].owned.len(), 5);
}

#[test]
fn a_stored_pattern_is_compiled_once_and_no_heartbeat_waits_for_it() {
    let mut world = World::with_topic();
    let clients =
        world.settle(["a", "b"].map(|id| Client { pattern: Some(("to.{1,999}", "")), ..Client::named(id) }));
    world.fail_over();
    let before = world.config.limits.node.used();
    let [first, second] = [2, 3].map(|number| {
        world.create(&format!("other{number}"), Uuid::from_u128(number), 1);
        assert!(clients.iter().all(|client| world.send_beat(client).now().is_ok()));
        assert_eq!(world.matchings.len(), 1);
        let expression = Arc::clone(&world.matchings[0].expression);
        world.run_searches();
        expression
    });
    assert!(Arc::ptr_eq(&first, &second) && first.bytes() > 20_000);
    assert_eq!(world.config.limits.node.used(), before + first.bytes());
}

#[test]
fn a_stored_pattern_of_the_earlier_syntax_keeps_the_topics_that_its_user_may_see() {
    let mut world = World::with_topic();
    let answer = |world: &mut World, client: &Client, topics, is_seen| {
        world.send_beat(client);
        world.commit();
        let mut matching = world.matchings.remove(0);
        matching.sight.sees = Arc::new(move |_| is_seen);
        world.call::<()>(|_| GroupCall::Matched(Matched { matching, topics }));
        world.commit();
    };
    let client = Client { pattern: Some(("(?x) to.*", "")), ..Client::named("a") };
    answer(&mut world, &client, Ok(["topic".to_owned()].into()), true);
    world.fail_over();
    let [client] = world.settle([client]);
    assert_eq!(client.owned.len(), 4);
    world.fail_over();
    answer(&mut world, &client, Err(PatternError::TooSlow), false);
    assert_eq!(world.settle([client])[0].owned.len(), 0);
}

#[test]
fn offsets_stay_while_there_are_members_and_all_records_go_with_the_group() {
    for is_deleted in [true, false] {
        let mut world = World::with_topic();
        let [mut a] = world.settle([Client::named("a")]);
        assert_eq!(world.commit_as(&a, 0), None);
        (0..1500).for_each(|_| world.beat(&mut a).unwrap());
        assert_eq!(world.delete().now(), Err(GroupError::NonEmptyGroup));
        assert_eq!(world.delete_offset("topic").unwrap()[0].1, Some(GroupError::GroupSubscribedToTopic));
        let _left = world.send_beat(&Client { epoch: LEAVES, ..a.clone() });
        if is_deleted {
            let deleted = world.delete();
            world.commit();
            assert_eq!(deleted.now(), Ok(()));
        } else {
            world.commit();
            world.wait_for_retention_check();
            assert_eq!(world.committed("topic"), Some(7), "the time runs from when the member left");
            (0..2).for_each(|_| world.wait_for_retention_check());
        }
        assert_eq!((world.listed(), world.groups.snapshot()), (None, vec![]));
        assert_eq!(world.beat(&mut a), Err(GroupError::UnknownMemberId));
        assert_eq!(world.beat(&mut Client { epoch: JOINS, owned: Partitions::new(), ..a }), Ok(()));
    }
}
