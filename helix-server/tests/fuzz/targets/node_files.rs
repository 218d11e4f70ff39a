//! All files of a node except the frames of its log: the state file, terms and votes, memberships,
//! checkpoints, and commands and image of the cluster's metadata. A decoded value encodes to the same value
//! again.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use helix_platform::durable::arrival_times::ArrivalTimes;
use helix_platform::durable::founded::Founding;
use helix_platform::durable::partition_names;
use helix_platform::durable::state::suspect::Recovering;
use helix_platform::durable::state::{BootId, MountedFileSystem, NodeState, WriteMode};
use helix_platform::durable::votes::slot::{
    Half, SLOT_BYTES, SlotValue, encode_header, encode_slot, slot_position,
};
use helix_platform::durable::votes::{StoredVote, VoteChange, VoteStore};
use helix_platform::entry::{decode_membership, encode_membership};
use helix_platform::ids::{GroupId, Incarnation, Index, NodeId, ReplicaId, Term};
use helix_platform::levels::{HELIX_VERSION, Level, SupportedLevels};
use helix_platform::{versioned, watch};
use helix_raft::{HardState, Membership};
use helix_replication::cluster::health::read_health_report;
use helix_replication::controller::commands::{
    BaseCommand, BrokerRegistration, ClientListener, ConfigChange, ConfigOperation, ConfigSubject,
    LevelChange, ListChange, NewTopic, NodeRegistration,
};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::machine::MetadataMachine;
use helix_replication::partition::checkpoint::PartitionCheckpoint;
use helix_replication::partition::epochs::EpochCache;
use helix_replication::partition::producers::{ProducerBatch, ProducerTable};
use helix_wal::disk::{Disk, FaultyDisk, NoteFile};
use uuid::Uuid;

use crate::support::allocations::within;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "node_files", run, seeds };

/// The kinds of input, selected by the first byte.
const STATE: u8 = 0;
const STATE_BODY: u8 = 1;
const VOTES: u8 = 2;
const MEMBERSHIP: u8 = 3;
const CHECKPOINT: u8 = 4;
const PRODUCERS: u8 = 5;
const EPOCHS: u8 = 6;
const COMMANDS: u8 = 7;
const IMAGE: u8 = 8;
const KINDS: u8 = 9;

const STATE_MAGIC: &[u8; 8] = b"HELIXND\0";
/// Pairs of slots in the file of terms and votes.
const PAIRS: u8 = 16;
/// Bytes of the input that describe one slot.
const SLOT_DESCRIPTION_BYTES: usize = 20;

fn run(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    arrivals(rest);
    notes(rest);
    partition_names(rest);
    within(max_allocated(rest), || read_health_report(rest));
    match kind % KINDS {
        STATE => state(rest),
        STATE_BODY => (1..=2).for_each(|version| state(&state_file(version, rest))),
        VOTES => votes(rest),
        MEMBERSHIP => membership(rest),
        CHECKPOINT => drop(within(max_allocated(rest), || PartitionCheckpoint::decode(rest, 0))),
        PRODUCERS => producers(rest),
        EPOCHS => epochs(rest),
        COMMANDS => commands(rest),
        _ => image(rest),
    }
}

/// The inventory, the ids of log directories, and all marks.
fn notes(body: &[u8]) {
    let (disk, body) = (FaultyDisk::new(0), &body[..body.len() / 8 * 8]);
    let head = [crc32fast::hash(body).into(), body.len() as u64 / 8].map(u64::to_le_bytes);
    for (name, bytes) in [("raw", body), ("owner", &[head.as_flattened(), body].concat())] {
        disk.create(name, 0).and_then(|file| file.write_at(bytes, 0)).expect("the disk works");
        let numbers = within(max_allocated(body), || NoteFile::read(&disk, name)).expect("the disk works");
        let loss = helix_wal::inspect::find_loss(&disk, &numbers).expect("the disk works");
        assert_eq!(loss.is_some(), numbers.len() > 3);
    }
    assert_eq!(helix_platform::durable::log_dirs::secondary::is_secondary(&disk), body.len() == 5 * 8);
}

fn partition_names(bytes: &[u8]) {
    let rewritten = within(max_allocated(bytes), || partition_names::rewrite(bytes));
    assert_eq!(partition_names::rewrite(&rewritten), rewritten);
}

fn arrivals(body: &[u8]) {
    let file = [&crc32fast::hash(body).to_le_bytes()[..], body].concat();
    if let Some(mut times) = within(max_allocated(body), || ArrivalTimes::decode(&file)) {
        times.note(helix_wal::Lsn(1 << 40), 1 << 40);
        assert_eq!(ArrivalTimes::decode(&times.encode()), Some(times));
    }
}

/// How much decoding may allocate: serde reserves up to 1 MiB for each nested list.
fn max_allocated(bytes: &[u8]) -> usize {
    (4 << 20) + 128 * bytes.len()
}

fn state(bytes: &[u8]) {
    let file = [&crc32c::crc32c(bytes).to_le_bytes()[..], bytes].concat();
    let damaged = within(max_allocated(bytes), || Recovering::decode(&file));
    assert_eq!(Recovering::decode(&damaged.encode()), damaged);
    if let Ok(state) = within(max_allocated(bytes), || NodeState::decode(bytes)) {
        assert_eq!(NodeState::decode(&state.encode()), Ok(state));
    }
}

/// A state file with this body.
fn state_file(version: u32, body: &[u8]) -> Vec<u8> {
    let words = [version.to_le_bytes(), u32::try_from(body.len()).unwrap().to_le_bytes()].concat();
    let checksum = crc32fast::hash(&[&words, body].concat());
    [&STATE_MAGIC[..], &words, &checksum.to_le_bytes(), body].concat()
}

/// Opens a file of terms and votes with the described slots, writes to it, and opens it again.
fn votes(descriptions: &[u8]) {
    let mut file = encode_header();
    file.resize(usize::try_from(slot_position(u32::from(PAIRS), Half::First)).unwrap(), 0);
    for description in descriptions.as_chunks::<SLOT_DESCRIPTION_BYTES>().0 {
        put_slot(&mut file, description);
    }
    let disk = FaultyDisk::new(1);
    disk.create("votes", 0).unwrap().write_at(&file, 0).unwrap();
    let (mut store, loaded) = VoteStore::open(&disk).expect("the header is valid");
    let highest = loaded.states().values().map(|state| state.term.0).max().unwrap_or_default();
    let groups = (0..PAIRS).map(|group| GroupId(u64::from(group)));
    let stored = HardState { term: Term(highest.saturating_add(1)), vote: Some(ReplicaId(1)) };
    let changes: Vec<_> = groups.clone().map(|group| VoteChange::Persist(group, stored)).collect();
    store.persist(&changes).expect("the disk works");
    let (_, loaded) = VoteStore::open(&disk).expect("it could be opened before");
    for group in groups {
        let StoredVote::Promised(found) = loaded.of(group) else {
            panic!("term and vote of {group} are lost")
        };
        assert!(found.covers(&stored), "{group} had stored {stored:?}, but {found:?} is left");
    }
}

/// Writes a slot. The description has pair and flags, then sequence, group, term and vote.
fn put_slot(file: &mut [u8], description: &[u8]) {
    let long = |at: usize| u64::from_le_bytes(*description[at..].first_chunk().unwrap());
    let (pair, flags) = (u32::from(description[0] % PAIRS), description[1]);
    let vote = (flags & 1 != 0).then(|| ReplicaId(u64::from(description[18])));
    let value = SlotValue {
        sequence: long(2),
        group: GroupId(u64::from(description[19])),
        state: (flags & 2 != 0).then(|| HardState { term: Term(long(10)), vote }),
    };
    let position = usize::try_from(slot_position(pair, Half::of(value.sequence))).unwrap();
    let slot = &mut file[position..position + SLOT_BYTES];
    slot.copy_from_slice(&encode_slot(&value, pair));
    if flags & 4 != 0 {
        slot[usize::from(description[19])] ^= 1;
    }
}

fn membership(bytes: &[u8]) {
    if let Ok(membership) = within(max_allocated(bytes), || decode_membership(bytes)) {
        assert_eq!(encode_membership(&membership), bytes, "a membership has one encoding");
    }
}

fn producers(bytes: &[u8]) {
    if let Ok(table) = within(max_allocated(bytes), || ProducerTable::decode(bytes, 0)) {
        assert_eq!(ProducerTable::decode(&table.encode().concat(), 0), Ok(table));
    }
}

fn epochs(bytes: &[u8]) {
    if let Ok(epochs) = within(max_allocated(bytes), || EpochCache::decode(bytes)) {
        let mut again = Vec::new();
        epochs.encode(&mut again);
        assert_eq!(again, bytes, "leader epochs have one encoding");
    }
}

/// A node's copy of the metadata, and the image that requests see.
struct Node {
    machine: MetadataMachine,
    published: Arc<ArcSwap<ClusterImage>>,
}

impl Node {
    fn new() -> Self {
        let published = Arc::new(ArcSwap::from_pointee(ClusterImage::empty()));
        let machine = MetadataMachine::new(
            Arc::clone(&published),
            watch::Sender::new(Index(0)),
            SupportedLevels::default(),
        );
        Self { machine, published }
    }
}

/// Applies commands, each with its length before it. A node that starts from a checkpoint must then see the
/// same as the one that applied them.
fn commands(input: &[u8]) {
    let mut node = Node::new();
    if apply(&mut node, input) {
        survives_checkpoint(&node);
    }
}

/// Returns whether a cluster can have this history. No leader appends a command above the level in force,
/// whose checkpoints have no place for its effect.
fn apply(node: &mut Node, input: &[u8]) -> bool {
    let (mut rest, mut is_possible) = (input, true);
    for index in 1.. {
        let Some((length, behind)) = rest.split_first_chunk() else { break };
        let (command, next) = behind.split_at(usize::from(u16::from_le_bytes(*length)).min(behind.len()));
        let before = node.machine.checkpoint().concat();
        let is_early = node.machine.is_above_level(command);
        if matches!(node.machine.apply(Index(index), command), Ok(Ok(_))) {
            is_possible &= !is_early;
        } else {
            assert_eq!(node.machine.checkpoint().concat(), before, "a refused command changed something");
        }
        node.machine.publish(Index(index));
        rest = next;
    }
    is_possible
}

fn survives_checkpoint(node: &Node) {
    let checkpoint = node.machine.checkpoint().concat();
    let mut restored = Node::new();
    restored.machine.restore(Index(1), &checkpoint).expect("its own checkpoint");
    assert_eq!(restored.machine.checkpoint().concat(), checkpoint);
    assert_eq!(*restored.published.load(), *node.published.load());
}

/// Restores the image of a checkpoint, and applies commands to it.
fn image(input: &[u8]) {
    let Some((length, rest)) = input.split_first_chunk() else { return };
    let (checkpoint, rest) = rest.split_at(usize::from(u16::from_le_bytes(*length)).min(rest.len()));
    let mut node = Node::new();
    if within(max_allocated(checkpoint), || node.machine.restore(Index(1), checkpoint)).is_ok() {
        survives_checkpoint(&node);
        // A command may raise a counter from the highest accepted value to an invalid one, so no checkpoint
        // is taken here.
        apply(&mut node, rest);
    }
}

/// One input of each kind, written by the server's own encoders.
fn seeds() -> Vec<Vec<u8>> {
    let input = |kind: u8, rest: &[u8]| [&[kind], rest].concat();
    let with_length = |bytes: &[u8]| [&u16::try_from(bytes.len()).unwrap().to_le_bytes(), bytes].concat();
    let state = example_state().encode();
    let replicas = |numbers: &[u64]| numbers.iter().copied().map(ReplicaId).collect();
    let joint =
        Membership { voters: replicas(&[1, 2, 3]), outgoing: replicas(&[1]), learners: replicas(&[4]) };
    let (mut epochs, mut encoded_epochs) = (EpochCache::new(), Vec::new());
    epochs.assign(1, 0);
    epochs.assign(4, 17);
    epochs.encode(&mut encoded_epochs);
    let producers = example_producers();
    let stored: (u64, i64, i64, &[u8], &[u8]) = (9, 20, 3, &producers, &encoded_epochs);
    let commands: Vec<u8> =
        example_commands().iter().flat_map(|command| with_length(&command.encode())).collect();
    let mut machine = Node::new().machine;
    for (index, command) in (1..).zip(example_commands()) {
        let _ = machine.apply(Index(index), &command.encode());
    }
    vec![
        input(STATE, &state),
        input(STATE_BODY, &state[20..]),
        input(VOTES, &example_slots()),
        input(MEMBERSHIP, &encode_membership(&joint)),
        input(CHECKPOINT, &versioned::encode(&stored)),
        input(PRODUCERS, &producers),
        input(EPOCHS, &encoded_epochs),
        input(EPOCHS, br#"{"topic":"a","topic_id":"00000000-0000-0000-0000-000000000005","groups":{"0":7}}"#),
        input(COMMANDS, &commands),
        input(IMAGE, &[with_length(&machine.checkpoint().concat()), commands.clone()].concat()),
        input(
            COMMANDS,
            &extended_commands().iter().flat_map(|command| with_length(command)).collect::<Vec<_>>(),
        ),
    ]
}

/// A history with each command of level 10, whose type is private.
fn extended_commands() -> Vec<Vec<u8>> {
    let [.., create, _, _, _, _, _, _, BaseCommand::SetLevels(raise), BaseCommand::RegisterNode(node), _] =
        &example_commands()[..]
    else {
        unreachable!()
    };
    let (levels, voters) = ([(HELIX_VERSION, Level::HEALING)].into_iter().collect(), raise.voters.clone());
    let mut earlier = example_commands()[..2].to_vec();
    earlier.push(BaseCommand::SetLevels(LevelChange { levels, voters }));
    let later = [
        versioned::encode(&(1_u8, node, vec![("log.retention.ms", "-1")], vec![("a", "b")], vec!["a login"])),
        versioned::encode(&(2_u8, NodeId(2), vec![("num.partitions", "3", NodeId(1))])),
        versioned::encode(&(3_u8, create)),
        versioned::encode(&(4_u8, vec![Uuid::from_u128(5)])),
        versioned::encode(&(5_u8, NodeId(1), true)),
    ];
    earlier.iter().map(BaseCommand::encode).chain(later.map(|it| [&[2, 10, 0], &it[1..]].concat())).collect()
}

fn example_state() -> NodeState {
    NodeState {
        node: NodeId(1),
        replica: ReplicaId(77),
        incarnation: Incarnation(3),
        boot: Some(BootId([9; 16])),
        clean: true,
        written_in: WriteMode::ReplicationOnly,
        recovering: Recovering::Groups([GroupId(1), GroupId(300)].into()),
        founding: Founding::Blank,
        file_system: Some(MountedFileSystem { instance: 19_800, errors: 2 }),
        disk_failed: false,
        mark: 3,
    }
}

/// Both slots of one pair, and one slot of two others, the last of them damaged.
fn example_slots() -> Vec<u8> {
    let slot = |pair: u8, flags: u8, sequence: u64, term: u64, group: u8| {
        [&[pair, flags][..], &sequence.to_le_bytes(), &term.to_le_bytes(), &[2, group]].concat()
    };
    [slot(0, 3, 1, 5, 7), slot(0, 3, 2, 6, 7), slot(1, 2, 1, 1, 8), slot(2, 7, 1, 1, 9)].concat()
}

fn example_producers() -> Vec<u8> {
    let batch = |first_sequence: i32| ProducerBatch {
        producer_id: 4000,
        epoch: 1,
        first_sequence,
        last_sequence: first_sequence + 2,
        base_offset: i64::from(first_sequence),
        last_offset: i64::from(first_sequence) + 2,
        timestamp_ms: 1,
    };
    let mut table = ProducerTable::default();
    table.apply(5, &[batch(0), batch(3)], 0);
    table.remove(6, &[4001]);
    table.encode().concat()
}

fn example_commands() -> Vec<BaseCommand> {
    let register = |node: i32| {
        BaseCommand::RegisterBroker(BrokerRegistration {
            node: NodeId(node),
            replica: ReplicaId(node as u64),
            incarnation: Incarnation(1),
            host: "localhost".to_owned(),
            port: 9092,
            rack: Some("a".to_owned()),
        })
    };
    let topic_id = Uuid::from_u128(5);
    let topic = NewTopic {
        name: "topic".to_owned(),
        topic_id,
        partitions: 3,
        replication_factor: 2,
        assignments: None,
        configs: BTreeMap::from([("retention.ms".to_owned(), "1".to_owned())]),
    };
    let chosen = NewTopic {
        name: "chosen".to_owned(),
        topic_id: Uuid::from_u128(6),
        assignments: Some(vec![vec![NodeId(2), NodeId(1)]]),
        ..topic.clone()
    };
    let alter = |subject, replace| {
        let change = || ListChange { words: vec!["compact".to_owned()], inherited: "delete".to_owned() };
        let values = [
            ("retention.ms", ConfigOperation::Delete),
            ("log.retention.ms", ConfigOperation::Set("1".to_owned())),
            ("cleanup.policy", ConfigOperation::Append(change())),
            ("log.cleanup.policy", ConfigOperation::Subtract(change())),
        ];
        let values = values.map(|(name, operation)| (name.to_owned(), operation));
        BaseCommand::AlterConfigs(ConfigChange { subject, replace, values: values.into() })
    };
    vec![
        register(1),
        register(2),
        BaseCommand::CreateTopic(topic),
        BaseCommand::CreateTopic(chosen),
        BaseCommand::CreatePartitions { topic_id, total: 5, assignments: None },
        BaseCommand::AllocateProducerIds { count: 1000 },
        alter(ConfigSubject::Topic(topic_id), false),
        alter(ConfigSubject::Broker(NodeId(1)), false),
        alter(ConfigSubject::Brokers, true),
        BaseCommand::SetLevels(LevelChange {
            levels: [(HELIX_VERSION, Level::SECOND)].into_iter().collect(),
            voters: vec![ReplicaId(1), ReplicaId(2)],
        }),
        BaseCommand::RegisterNode(NodeRegistration {
            node: NodeId(2),
            disk: ReplicaId(3),
            incarnation: Incarnation(1),
            process: 5,
            peer: Some(("b".to_owned(), 9191)),
            listeners: vec![ClientListener {
                name: "PLAINTEXT".to_owned(),
                protocol: "PLAINTEXT".to_owned(),
                host: "b".to_owned(),
                port: 9092,
            }],
            rack: Some("r".to_owned()),
            release: "0.1.0".to_owned(),
            can: SupportedLevels::default(),
        }),
        BaseCommand::DeleteTopic { topic_id },
    ]
}
