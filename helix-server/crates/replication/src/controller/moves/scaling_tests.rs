//! The rules for nodes that join, leave and die, on images alone.

use std::time::Duration;

use helix_platform::config::agreement::Declared;
use helix_platform::ids::NodeId;
use helix_platform::levels::{HELIX_VERSION, Level};
use helix_raft::{GroupId, Position, ReplicaId};
use uuid::Uuid;

use super::healing::{self, Restraint};
use super::room::{Allotment, Room};
use super::{Arrival, Reason, Reassignment};
use crate::controller::commands::{
    BaseCommand, Command, ConfigChange, ConfigOperation, ConfigSubject, LevelChange, NewTopic,
    NodeRegistration,
};
use crate::controller::image::ClusterImage;
use crate::controller::nodes::registration::tests::node;
use crate::controller::nodes::states::NodeState;
use crate::controller::nodes::voters;

const TOPIC: Uuid = Uuid::max();
const GROUP: GroupId = GroupId(1);

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

fn register(id: i32, disk: u64, rack: char, guards: &[&str]) -> Command {
    let BaseCommand::RegisterNode(plain) = node(id, disk, 1, Level::NEWEST) else { unreachable!() };
    let declared =
        Declared { guards: guards.iter().map(ToString::to_string).collect(), ..Declared::default() };
    Command::Register(NodeRegistration { rack: Some(rack.into()), ..plain }, declared)
}

struct Cluster(ClusterImage);

impl Cluster {
    /// Node 1 is in the first rack, and so on. The first three vote.
    fn new(racks: &str, partitions: &[&[i32]]) -> Self {
        let mut image = ClusterImage::empty();
        (1..)
            .zip(racks.chars())
            .for_each(|(id, rack)| _ = register(id, id as u64, rack, &[]).apply_to(&mut image).unwrap());
        let (levels, voters) =
            ([(HELIX_VERSION, Level::HEALING)].into_iter().collect(), [1, 2, 3].map(ReplicaId).into());
        image.apply(BaseCommand::SetLevels(LevelChange { levels, voters })).unwrap();
        let assignments = Some(partitions.iter().map(|nodes| ids(nodes)).collect());
        let topic = NewTopic {
            name: "t".into(),
            topic_id: TOPIC,
            partitions: -1,
            replication_factor: -1,
            assignments,
            configs: [].into(),
        };
        image.apply(BaseCommand::CreateTopic(topic)).unwrap();
        Self(image)
    }

    /// Command and image also pass their encodings.
    fn apply(&mut self, command: &Command) -> &mut Self {
        Command::decode(&command.encode(), Level::NEWEST).unwrap().apply_to(&mut self.0).unwrap();
        assert_eq!(ClusterImage::decode(&self.0.encode()).unwrap(), self.0);
        self
    }

    fn set(&mut self, node: i32, state: NodeState) -> &mut Self {
        self.apply(&Command::Base(BaseCommand::SetNode { node: NodeId(node), state }))
    }

    /// No nodes cancel.
    fn aim(&mut self, partition: u32, reason: Reason, nodes: &[i32]) -> &mut Self {
        let replicas = Some(ids(nodes)).filter(|nodes| !nodes.is_empty());
        let partitions = vec![Reassignment { topic_id: TOPIC, partition, replicas, expected: None }];
        self.apply(&Command::Base(BaseCommand::Move { reason, partitions }))
    }

    fn arrive(&mut self) -> &mut Self {
        let arrival = Arrival {
            group: GROUP,
            number: self.0.moves().of(GROUP).unwrap().number,
            floor: Position::default(),
        };
        self.apply(&Command::Base(BaseCommand::Moved(vec![arrival])))
    }

    fn target(&self) -> Vec<NodeId> {
        self.0.topic(TOPIC).unwrap().partitions[0].target_nodes()
    }

    fn is_by_hand(&self) -> bool {
        self.0.intents().by_hand.contains(&GROUP)
    }

    fn voters(&self, down: &[i32]) -> Option<Vec<NodeId>> {
        voters::next(&self.0, |node| !down.contains(&node.get()))
    }
}

#[test]
fn a_cancelled_drain_undoes_only_its_own_moves() {
    let mut cluster = Cluster::new("abcab", &[&[1]]);
    cluster.aim(0, Reason::Operator, &[1, 2, 3]).set(1, NodeState::Draining).aim(
        0,
        Reason::Nodes,
        &[2, 3, 4],
    );
    cluster.set(2, NodeState::Draining).aim(0, Reason::Nodes, &[3, 4, 5]);
    assert_eq!(cluster.set(1, NodeState::Joining).target(), ids(&[3, 1, 5]));
    assert_eq!(cluster.set(2, NodeState::Joining).target(), ids(&[1, 2, 3]));
    assert!(cluster.arrive().is_by_hand());
}

#[test]
fn a_partition_stays_placed_by_hand_until_it_is_released_or_its_node_dies() {
    let mut cluster = Cluster::new("abca", &[&[4, 2, 3]]);
    assert!(
        !cluster.aim(0, Reason::Operator, &[1, 2, 3]).aim(0, Reason::Operator, &[]).arrive().is_by_hand()
    );
    assert!(cluster.aim(0, Reason::Operator, &[1, 2, 3]).arrive().is_by_hand());
    assert!(!cluster.apply(&Command::Release(vec![TOPIC])).is_by_hand());
    assert!(cluster.aim(0, Reason::Operator, &[2, 1, 3]).is_by_hand());
    let [dies, returns] = [true, false].map(|is_dead| Command::SetDead(NodeId(3), is_dead));
    assert!(cluster.apply(&dies).aim(0, Reason::Nodes, &[2, 1, 4]).apply(&returns).arrive().is_by_hand());
    assert_eq!((cluster.target(), cluster.0.node_state(NodeId(3))), (ids(&[2, 1, 3]), NodeState::Joining));
    assert!(!cluster.apply(&dies).aim(0, Reason::Nodes, &[2, 1, 4]).arrive().is_by_hand());
    assert!(cluster.0.intents().crowded.contains_key(&GROUP));
    cluster.apply(&returns).aim(0, Reason::Balance, &[2, 1, 3]).arrive();
    assert_eq!(*cluster.0.intents(), Default::default());
    assert!(
        cluster
            .aim(0, Reason::Balance, &[2, 4, 3])
            .aim(0, Reason::Operator, &[2, 1, 3])
            .arrive()
            .is_by_hand()
    );
}

#[test]
fn voters_spread_over_racks_and_keep_a_live_majority() {
    assert_eq!(Cluster::new("aaabbcc", &[&[1]]).voters(&[]), Some(ids(&[1, 2, 5, 4, 6])));
    assert_eq!(Cluster::new("aaab", &[&[1]]).voters(&[2]), Some(ids(&[1, 4, 3])));
    let mut four = Cluster::new("aaaa", &[&[1]]);
    assert_eq!(four.voters(&[2]), None);
    assert_eq!(four.apply(&Command::SetDead(NodeId(2), true)).voters(&[2]), Some(ids(&[1, 4, 3])));
    let mut five = Cluster::new("aaaaa", &[&[1]]);
    five.apply(&Command::Base(BaseCommand::SetVoters(ids(&[1, 2, 3, 4, 5])))).set(3, NodeState::Draining);
    assert_eq!((five.voters(&[4, 5]), five.voters(&[5])), (None, Some(ids(&[1, 2, 4, 5]))));
    let mut racks = Cluster::new("abcac", &[&[1]]);
    racks.apply(&Command::Base(BaseCommand::SetVoters(ids(&[1, 2, 3, 4, 5])))).set(3, NodeState::Draining);
    assert_eq!(racks.voters(&[]), Some(ids(&[1, 2, 5])));
}

#[test]
fn healing_does_not_begin_in_a_large_outage() {
    let (Cluster(image), minute) = (Cluster::new("aabbcd", &[&[1]]), Duration::from_secs(60));
    for (down, after, verdict) in [
        (&[1, 3][..], Some(minute), Ok(())),
        (&[1, 5], Some(minute), Ok(())),
        (&[1, 2], Some(minute), Err(Restraint::Rack)),
        (&[1, 3, 5], Some(minute), Err(Restraint::ManyNodes)),
        (&[1], Some(3 * minute), Err(Restraint::Early(2 * minute))),
        (&[1], None, Err(Restraint::Off)),
    ] {
        let outages = ids(down).into_iter().map(|node| (node, minute)).collect();
        assert_eq!(healing::check(&image, &outages, after, NodeId(1)), verdict, "{down:?}");
    }
}

#[test]
fn copies_from_all_leaders_share_the_room_of_their_target() {
    let mut cluster = Cluster::new("aaaa", &[&[1], &[2], &[3]]);
    (0..3).for_each(|partition| _ = cluster.aim(partition, Reason::Operator, &[4]));
    let fitting = |room, held: &[(GroupId, u64)]| {
        let sizes = [1, 2, 3].map(|group| [(GroupId(group), 40)]);
        let reports = (1..).zip(&sizes).map(|(node, sizes)| (NodeId(node), Room::default(), &sizes[..]));
        let all = Allotment::of(&cluster.0, reports.chain([(NodeId(4), Room::flat(room), held)]));
        Vec::from_iter(all.permits().into_iter().map(|((group, _), bytes)| (group.0, bytes)))
    };
    assert_eq!(fitting(100, &[]), [(1, 50), (2, 50)]);
    assert_eq!(fitting(70, &[(GroupId(3), 30)]), [(1, 50), (3, 50)]);
    assert_eq!(fitting(9, &[(GroupId(3), 30)]), [], "producers have filled the disk");
}

#[test]
fn a_new_disk_needs_the_guards_that_all_nodes_have() {
    let mut cluster = Cluster::new("aaa", &[&[1]]);
    for (id, guards) in [(1, &["login", "rights"][..]), (2, &["login"]), (3, &["login"])] {
        cluster.apply(&register(id, id as u64, 'a', guards));
    }
    for id in [3, 4] {
        let refusal = register(id, 9, 'a', &["rights"]).apply_to(&mut cluster.0).unwrap_err().to_string();
        assert!(refusal.contains("all other nodes have: login."), "{refusal}");
    }
    cluster.apply(&register(4, 9, 'a', &["login"])).apply(&register(3, 3, 'a', &[]));
}

#[test]
fn an_inherited_value_outlasts_an_altered_one() {
    let alter = |how| {
        let (subject, values) = (ConfigSubject::Broker(NodeId(1)), [("x".to_owned(), how)].into());
        Command::Base(BaseCommand::AlterConfigs(ConfigChange { subject, replace: false, values }))
    };
    let inherit = Command::Inherit(NodeId(1), [("x".to_owned(), ("1".to_owned(), NodeId(2)))].into());
    let count =
        |cluster: &mut Cluster| cluster.0.settings_of(NodeId(1)).unwrap().inherited.as_ref().unwrap().len();
    let mut cluster = Cluster::new("aaa", &[&[1]]);
    cluster.apply(&inherit).apply(&alter(ConfigOperation::Set("2".into()))).apply(&register(1, 1, 'a', &[]));
    assert_eq!(count(cluster.apply(&alter(ConfigOperation::Delete))), 1);
    assert_eq!(count(cluster.apply(&alter(ConfigOperation::Delete)).apply(&inherit)), 0);
}

#[test]
fn a_new_disk_keeps_the_values_of_the_old_one() {
    let Command::Register(old, _) = register(1, 1, 'a', &[]) else { unreachable!() };
    let [values, compared] =
        ["log.retention.ms", "super.users"].map(|name| [(name.into(), "-1".into())].into());
    let mut cluster = Cluster::new("aaa", &[&[1]]);
    cluster.apply(&Command::Inherit(NodeId(1), [].into()));
    cluster
        .apply(&Command::Register(old, Declared { values, compared, guards: [].into() }))
        .apply(&register(1, 9, 'a', &[]));
    let kept = [("log.retention.ms".into(), ("-1".into(), NodeId(1)))].into();
    assert_eq!(cluster.0.settings_of(NodeId(1)).unwrap().inherited, Some(kept));
}
