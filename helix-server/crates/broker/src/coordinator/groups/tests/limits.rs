//! The limits on the memory of groups.

use helix_platform::config::state_limits::Limit;

use super::super::consumer::call::LEAVES;
use super::consumers::Client;
use super::*;
use crate::coordinator::room::Room;

const GROUP_IS_FULL: GroupError = GroupError::NoRoom { property: "group", is_final: true };
const MEMBER_WAITS: GroupError = GroupError::NoRoom { property: "group", is_final: false };
const NODE_IS_FULL: GroupError = GroupError::NoRoom { property: "node", is_final: false };

impl World {
    /// Starts again with these limits.
    pub(super) fn limit_kib(&mut self, group: usize, node: usize) {
        let room = |property, kib: usize| Room::new(Limit { property, bytes: kib << 10 });
        self.config.limits = Limits { group: room("group", group), node: room("node", node) };
        self.fail_over();
    }
}

fn with_topics(id: &'static str, prefix: &str) -> Client {
    Client { more_topics: (0..1000).map(|number| format!("{prefix}{number}")).collect(), ..Client::named(id) }
}

fn with_metadata(kib: usize, member: &str) -> JoinGroup {
    let protocol = |name: &str| Protocol { name: name.to_owned(), metadata: vec![0; kib << 9].into() };
    JoinGroup { protocols: vec![protocol("range"), protocol("sticky")], ..joining("client", member) }
}

#[test]
fn equal_subscriptions_share_their_room_and_free_it() {
    let mut world = World::with_topic();
    world.limit_kib(220, 1024);
    let [a, b, c] = world.settle(["a", "b", "c"].map(|id| with_topics(id, "x")));
    let mut other = with_topics("d", "y");
    assert_eq!(world.beat(&mut other), Err(GROUP_IS_FULL));
    assert_eq!(
        world.beat(&mut Client { more_topics: other.more_topics.clone(), ..a.clone() }),
        Err(MEMBER_WAITS)
    );
    for client in world.settle([a, b, c]) {
        world.beat(&mut Client { epoch: LEAVES, ..client }).unwrap();
    }
    assert_eq!(world.beat(&mut other), Ok(()));
}

#[test]
fn consumers_beyond_the_limit_load_and_rebalance_but_gain_no_topics() {
    let mut world = World::with_topic();
    let [a, b] =
        world.settle([with_topics("a", "x"), Client { pattern: Some(("to.*", "")), ..Client::named("b") }]);
    world.limit_kib(1, 1);
    world.create("token", Uuid::from_u128(2), 1);
    let [a, b] = world.settle([a, b]);
    world.beat(&mut Client { epoch: LEAVES, ..b }).unwrap();
    let [mut a] = world.settle([a]);
    world.create("x1", Uuid::from_u128(3), 1);
    world.beat(&mut a).unwrap();
    assert_eq!((a.owned.len(), world.listed().unwrap().0), (4, "Assigning"));
    world.limit_kib(1024, 1024);
    assert_eq!(world.settle([a])[0].owned.len(), 5);
}

#[test]
fn a_full_group_with_a_new_topic_still_takes_over_the_partitions_of_a_member_that_leaves() {
    let mut world = World::with_topic();
    let [mut a, mut b] = world.settle(["a", "b"].map(|id| with_topics(id, "x")));
    world.limit_kib(1, 1);
    world.create("x1", Uuid::from_u128(3), 1);
    world.beat(&mut a).unwrap();
    b.epoch = LEAVES;
    world.beat(&mut b).unwrap();
    world.beat(&mut a).unwrap();
    assert_eq!((a.numbers(), world.listed().unwrap().0), (vec![0, 1, 2, 3], "Assigning"));
}

#[test]
fn a_full_group_does_not_match_an_unchanged_pattern_at_each_heartbeat() {
    let mut world = World::with_topic();
    let [a] = world.settle([Client { pattern: Some(("to.*", "")), ..Client::named("a") }]);
    world.limit_kib(1, 1);
    let [a] = world.settle([a]);
    world.send_beat(&a);
    assert!(world.matchings.is_empty());
}

#[test]
fn a_known_group_has_room_for_one_member_of_either_protocol() {
    let mut world = World::with_topic();
    for partition in 0..4 {
        world.commit_offset(
            "",
            -1,
            NewOffset { key: OffsetKey { partition, ..key("topic") }, ..offset("", 1) },
        );
    }
    world.commit();
    world.limit_kib(1024, 1);
    let [a] = world.settle([Client::named("a")]);
    assert_eq!((a.numbers(), world.beat(&mut Client::named("b"))), (vec![0, 1, 2, 3], Err(NODE_IS_FULL)));
    world.beat(&mut Client { epoch: LEAVES, ..a }).unwrap();
    let first = world.newcomer("c");
    world.commit();
    assert_eq!(world.newcomer("d").refused().error, NODE_IS_FULL);
    world.wait_ms(10_000);
    world.assign(&[first.joined()]);
}

#[test]
fn classic_metadata_and_assignments_count_and_members_go_on_beyond_the_limit() {
    let mut world = World::new();
    world.limit_kib(128, 1024);
    let first = world.join(with_metadata(60, ""));
    assert_eq!(world.join(with_metadata(60, "")).refused().error, GROUP_IS_FULL);
    world.wait_ms(3000);
    let first = first.joined();
    assert_eq!(world.sync(&first, &[(&first.member, &"a".repeat(60_000))]).now(), Err(MEMBER_WAITS));
    for _ in 0..2 {
        let again = world.join(with_metadata(60, &first.member)).joined();
        world.assign(&[again]);
        world.limit_kib(1, 1);
    }
    assert_eq!(world.join(with_metadata(200, &first.member)).refused().error, MEMBER_WAITS);
}

#[test]
fn groups_and_pending_members_fill_the_node_but_leave_room_for_known_groups() {
    let mut world = World::new();
    world.limit_kib(1024, 128);
    let ask = |world: &mut World, group: usize| {
        let request =
            JoinGroup { group: group.to_string(), requires_known_member_id: true, ..joining("client", "") };
        world.join(request).refused().error
    };
    let groups = (0..100).position(|group| ask(&mut world, group) == NODE_IS_FULL);
    assert_eq!((groups, world.groups.groups.len()), (Some(11), 11));
    assert_eq!((0..100).position(|_| ask(&mut world, 0) == NODE_IS_FULL), Some(5));
    let mut neighbour = World::with(world.config.clone());
    assert_eq!(neighbour.beat(&mut Client::named("a")), Err(NODE_IS_FULL));
    drop(world);
    assert_eq!(neighbour.beat(&mut Client::named("a")), Ok(()));
}

#[test]
fn offsets_count_while_in_flight_and_known_ones_always_move() {
    let mut world = World::new();
    world.limit_kib(16, 1024);
    let mut answers: Vec<_> =
        (0..100).map(|topic| world.commit_offset("", -1, offset(&topic.to_string(), 1))).collect();
    assert_eq!(answers.remove(99).now()[0].1, Some(GROUP_IS_FULL));
    let reserved = world.config.limits.node.used();
    world.commit();
    world.limit_kib(1, 1);
    world.commit_offset("", -1, offset("0", 2));
    world.commit();
    assert_eq!((world.committed("0"), world.config.limits.node.used()), (Some(2), reserved));
}

#[test]
fn static_members_that_restart_in_a_rebalance_share_one_record() {
    let mut world = World::new();
    let join_all = |world: &mut World| ["a", "b", "c"].map(|id| world.join(static_member(id)));
    let answers = join_all(&mut world);
    world.wait_ms(6000);
    world.assign(&answers.map(Answer::joined));
    let _newcomer = world.newcomer("d");
    let mut answers = join_all(&mut world);
    assert!(world.writes.len() == 1 && answers.iter_mut().all(Answer::is_open));
    world.commit();
    assert!(answers.into_iter().all(|answer| answer.now().is_ok()));
}

#[test]
fn further_commits_of_a_known_offset_count_while_in_flight() {
    let mut world = World::new();
    world.commit_offset("", -1, offset("topic", 1));
    world.commit();
    world.limit_kib(1, 1024);
    let [first, second] = [2, 3].map(|at| world.commit_offset("", -1, offset("topic", at)));
    world.commit();
    assert_eq!([first, second].map(|it| it.now().remove(0).1), [None, Some(MEMBER_WAITS)]);
}

#[test]
fn deletions_may_be_larger_than_a_batch() {
    let (mut world, topic) = (World::new(), "t".repeat(32_000));
    world.limit_kib(1 << 20, 1 << 20);
    let fill = |world: &mut World| {
        for partition in 0..600 {
            let new = NewOffset { key: OffsetKey { partition, ..key(&topic) }, ..offset("", 1) };
            world.commit_offset("", -1, new);
        }
        world.commit();
        assert_eq!(world.groups.groups[GROUP].offsets.len(), 600);
    };
    fill(&mut world);
    world.step(|groups, _, effects| groups.delete_orphaned_offsets(std::slice::from_ref(&topic), effects));
    world.commit();
    assert!(world.groups.groups[GROUP].offsets.is_empty());
    fill(&mut world);
    let deleted = world.delete();
    assert_eq!(world.delete().now(), Err(GroupError::NotStored(AppendError::Overloaded)));
    world.commit();
    assert_eq!((deleted.now(), world.config.limits.node.used()), (Ok(()), 0));
}

#[test]
fn members_expire_although_their_keys_are_larger_than_a_batch() {
    let mut world = World::with_topic();
    world.limit_kib(1 << 20, 1 << 20);
    for number in 0..9 {
        world.beat(&mut Client::named(number.to_string().repeat(1 << 20).leak())).unwrap();
    }
    world.fail_over();
    for _ in 0..9 {
        world.wait_ms(60_000);
        world.commit();
    }
    assert_eq!(world.listed().unwrap().0, "Empty");
}

impl World {
    /// Ends the only search with these topics.
    fn find(&mut self, topics: impl IntoIterator<Item = String>) {
        let matched =
            Matched { matching: self.matchings.remove(0), topics: Ok(topics.into_iter().collect()) };
        self.step(|groups, now, effects| groups.handle(GroupCall::Matched(matched), now, effects));
        self.commit();
    }
}

#[test]
fn a_pattern_keeps_its_topics_if_more_do_not_fit_a_batch() {
    let mut world = World::with_topic();
    world.limit_kib(1 << 20, 1 << 20);
    let [a] = world.settle([Client { pattern: Some(("to.*", "")), ..Client::named("a") }]);
    world.create("other", Uuid::from_u128(2), 1);
    world.send_beat(&a);
    world.find(["t".repeat(MAX_BATCH_BYTES)]);
    assert_eq!(world.settle([a])[0].owned.len(), 4);
}

#[test]
fn the_topics_of_a_pattern_need_room_for_each_different_subscription() {
    let mut world = World::with_topic();
    world.limit_kib(4096, 1 << 20);
    let client = |number: usize| Client {
        pattern: Some(("to.*", "")),
        more_topics: vec![number.to_string()],
        ..Client::named(number.to_string().leak())
    };
    for number in 0..100 {
        world.send_beat(&client(number));
        world.commit();
    }
    world.find((0..10_000).map(|number| format!("to{number}")));
    world.beat(&mut client(0)).unwrap();
    assert_eq!(world.listed().unwrap().0, "Assigning");
}
