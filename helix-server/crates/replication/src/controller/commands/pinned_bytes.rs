//! Pins the bytes of the metadata's commands and their results. Logs store them, and other releases read
//! them. Postcard encodes the position of a variant, so a failure here means a changed format: append
//! instead.

use std::collections::BTreeMap;

use helix_platform::config::agreement::Declared;
use helix_platform::ids::{ClusterId, NodeId};
use helix_platform::levels::{Level, SupportedLevels};
use helix_platform::security::acl::{Acl, Operation, PatternKind, Permission, ResourceKind};
use helix_platform::security::login::scram::ScramHash;
use helix_platform::security::oidc::Identity;
use helix_platform::security::quota::{EntityName, QuotaChange, QuotaEntity, QuotaKey, Rate};
use helix_platform::variants::assert_pinned;
use helix_raft::{GroupId, Incarnation, Index, Position, ReplicaId, Takeover, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;
use uuid::Uuid;

use super::proposed::Proposed;
use super::{
    BaseCommand, BrokerRegistration, ClientListener, Command, CommandError, CommandOutcome, ConfigChange,
    ConfigOperation, ConfigSubject, LevelChange, ListChange, NewTopic, NodeRegistration,
};
use crate::controller::access::{AclChange, UserChange};
use crate::controller::image::attachments::{Attachment, Folder};
use crate::controller::image::console_sessions::SessionChange;
use crate::controller::image::group_configs::GroupConfigChange;
use crate::controller::moves::{Arrival, Reason, Reassignment};
use crate::controller::nodes::states::NodeState;
use crate::controller::pairs::{Vote, VoteRequest};
use crate::controller::recovery::takeovers::ProposedTakeover;

const NODE: NodeId = NodeId(1);
const DISK: ReplicaId = ReplicaId(9);
const GROUP: GroupId = GroupId(7);
const TOPIC_ID: Uuid = Uuid::from_bytes([b'T'; 16]);
const TOPIC_ID_BYTES: &[u8] = b"\x10TTTTTTTTTTTTTTTT";

fn text(letter: char) -> String {
    letter.to_string()
}

fn bytes(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).unwrap()
}

/// Checks both directions.
#[track_caller]
fn pin(command: &Command, parts: &[&[u8]]) {
    assert_eq!(command.encode(), parts.concat());
    assert_eq!(&Command::decode(&parts.concat(), Level::NEWEST).unwrap(), command);
}

#[track_caller]
fn pin_base(command: BaseCommand, parts: &[&[u8]]) {
    pin(&Command::Base(command), parts);
}

/// Checks that the variants have the positions 0, 1, 2 and so on, and that there are no others.
#[track_caller]
fn pin_positions<T: Serialize + DeserializeOwned>(variants: &[T]) {
    assert_pinned::<T>(variants.len());
    let positions: Vec<u8> = variants.iter().map(|variant| bytes(variant)[0]).collect();
    assert_eq!(positions, Vec::from_iter((0..).take(variants.len())));
}

fn new_topic() -> NewTopic {
    NewTopic {
        name: text('t'),
        topic_id: TOPIC_ID,
        partitions: 2,
        replication_factor: 3,
        assignments: Some(vec![vec![NODE]]),
        configs: [(text('k'), text('v'))].into(),
    }
}

fn new_topic_bytes() -> Vec<u8> {
    [&[1, b't'], TOPIC_ID_BYTES, &[4, 6, 1, 1, 1, 2, 1, 1, b'k', 1, b'v']].concat()
}

fn registration() -> NodeRegistration {
    NodeRegistration {
        node: NODE,
        disk: DISK,
        incarnation: Incarnation(3),
        process: 4,
        peer: Some((text('p'), 5)),
        listeners: vec![ClientListener { name: text('n'), protocol: text('s'), host: text('h'), port: 6 }],
        rack: Some(text('r')),
        release: text('0'),
        can: SupportedLevels::up_to(Level(24)),
    }
}

const REGISTRATION_BYTES: &[u8] =
    b"\x02\x09\x03\x04\x01\x01p\x05\x01\x01n\x01s\x01h\x06\x01\x01r\x010\x01\x0dhelix.version\x01\x18";

#[test]
fn every_command_and_result_is_pinned() {
    assert_pinned::<BaseCommand>(17);
    assert_pinned::<Command>(26);
    assert_pinned::<SessionChange>(2);
    assert_pinned::<CommandOutcome>(4);
}

#[test]
fn commands_of_the_first_level_keep_their_bytes() {
    let broker = BrokerRegistration {
        node: NODE,
        replica: DISK,
        incarnation: Incarnation(3),
        host: text('h'),
        port: 6,
        rack: Some(text('r')),
    };
    pin_base(BaseCommand::RegisterBroker(broker), &[&[1, 0, 2, 9, 3, 1, b'h', 6, 1, 1, b'r']]);
    pin_base(BaseCommand::CreateTopic(new_topic()), &[&[1, 1], &new_topic_bytes()]);
    pin_base(BaseCommand::DeleteTopic { topic_id: TOPIC_ID }, &[&[1, 2], TOPIC_ID_BYTES]);
    let more = BaseCommand::CreatePartitions { topic_id: TOPIC_ID, total: 3, assignments: None };
    pin_base(more, &[&[1, 3], TOPIC_ID_BYTES, &[6, 0]]);
    pin_base(BaseCommand::AllocateProducerIds { count: 5 }, &[&[1, 4, 5]]);
    let list = ListChange { words: vec![text('w')], inherited: text('i') };
    let values = [(text('k'), ConfigOperation::Append(list))].into();
    let change = ConfigChange { subject: ConfigSubject::Broker(NODE), replace: true, values };
    pin_base(BaseCommand::AlterConfigs(change), &[&[1, 5, 1, 2, 1, 1, 1, b'k', 2, 1, 1, b'w', 1, b'i']]);
}

#[test]
fn commands_of_levels_2_to_4_keep_their_bytes() {
    pin_base(BaseCommand::RegisterNode(registration()), &[&[2, 2, 0, 6], REGISTRATION_BYTES]);
    let levels = LevelChange { levels: [("f", Level(4))].into_iter().collect(), voters: vec![DISK] };
    pin_base(BaseCommand::SetLevels(levels), &[&[2, 2, 0, 7, 1, 1, b'f', 4, 1, 9]]);
    let user = UserChange { name: text('u'), removed: vec![ScramHash::Sha512], set: Vec::new() };
    pin_base(BaseCommand::AlterUser(user), &[&[2, 3, 0, 8, 1, b'u', 1, 1, 0]]);
    let acl = Acl {
        kind: ResourceKind::Cluster,
        pattern: PatternKind::Prefixed,
        name: text('n'),
        principal: text('p'),
        host: text('h'),
        operation: Operation::Delete,
        permission: Permission::Deny,
    };
    let acls = BaseCommand::AlterAcls(AclChange { removed: Vec::new(), added: vec![acl] });
    pin_base(acls, &[&[2, 3, 0, 9, 0, 1, 2, 1, 1, b'n', 1, b'p', 1, b'h', 4, 0]]);
    let entity = QuotaEntity {
        user: Some(EntityName::Named(text('u'))),
        client_id: Some(EntityName::Default),
        ip: None,
    };
    let quotas = QuotaChange { entity, values: [(QuotaKey::RequestTime, Rate::new(2.0))].into() };
    let rate = 2.0_f64.to_le_bytes();
    pin_base(BaseCommand::AlterQuotas(quotas), &[&[2, 4, 0, 10, 1, 1, 1, b'u', 1, 0, 0, 1, 2, 1], &rate]);
}

#[test]
fn commands_of_levels_5_to_9_keep_their_bytes() {
    let takeover = ProposedTakeover {
        topic_id: TOPIC_ID,
        partition: 2,
        assigned: vec![DISK],
        previous: Some(Term(3)),
        takeover: Takeover { term: Term(4), replica: DISK, forced: true },
    };
    let takeover = BaseCommand::TakeOver(vec![takeover]);
    pin_base(takeover, &[&[2, 5, 0, 11, 1], TOPIC_ID_BYTES, &[2, 1, 9, 1, 3, 4, 9, 1]]);
    let configs = GroupConfigChange { group: text('g'), replace: true, values: [(text('k'), None)].into() };
    pin_base(BaseCommand::AlterGroupConfigs(configs), &[&[2, 8, 0, 12, 1, b'g', 1, 1, 1, b'k', 0]]);
    let partition =
        Reassignment { topic_id: TOPIC_ID, partition: 3, replicas: Some(vec![NODE]), expected: None };
    let moves = BaseCommand::Move { reason: Reason::Balance, partitions: vec![partition] };
    pin_base(moves, &[&[2, 9, 0, 13, 2, 1], TOPIC_ID_BYTES, &[3, 1, 1, 2, 0]]);
    let arrival = Arrival { group: GROUP, number: 2, floor: Position::new(Index(3), Term(4)) };
    pin_base(BaseCommand::Moved(vec![arrival]), &[&[2, 9, 0, 14, 1, 7, 2, 3, 4]]);
    pin_base(BaseCommand::SetNode { node: NODE, state: NodeState::Gone }, &[&[2, 9, 0, 15, 2, 3]]);
    pin_base(BaseCommand::SetVoters(vec![NODE]), &[&[2, 9, 0, 16, 1, 2]]);
}

#[test]
fn commands_of_levels_10_to_16_keep_their_bytes() {
    let one = |name, value| BTreeMap::from([(text(name), text(value))]);
    let declared = Declared { values: one('a', 'b'), compared: one('c', 'd'), guards: [text('g')].into() };
    let declared_bytes = [1, 1, b'a', 1, b'b', 1, 1, b'c', 1, b'd', 1, 1, b'g'];
    pin(&Command::Register(registration(), declared), &[&[2, 10, 0, 1], REGISTRATION_BYTES, &declared_bytes]);
    let inherited = [(text('k'), (text('v'), NodeId(3)))].into();
    pin(&Command::Inherit(NODE, inherited), &[&[2, 10, 0, 2, 2, 1, 1, b'k', 1, b'v', 6]]);
    pin(&Command::ByHand(BaseCommand::CreateTopic(new_topic())), &[&[2, 10, 0, 3, 1], &new_topic_bytes()]);
    pin(&Command::Release(vec![TOPIC_ID]), &[&[2, 10, 0, 4, 1], TOPIC_ID_BYTES]);
    pin(&Command::SetDead(NODE, true), &[&[2, 10, 0, 5, 2, 1]]);
    pin(&Command::SetDemoted(NODE, true), &[&[2, 16, 0, 6, 2, 1]]);
    pin(&Command::SkipGroups(GROUP), &[&[2, 16, 0, 7, 7]]);
}

#[test]
fn commands_of_levels_17_to_23_keep_their_bytes() {
    let folder = Folder { cluster: ClusterId::from_bytes([b'C'; 16]), group: GROUP };
    let attachment = Attachment { origins: vec![(folder, 3)] };
    let attachment_bytes = [&[1][..], &[b'C'; 16], &[7, 6]].concat();
    let attached = Command::CreateAttached(new_topic(), vec![attachment.clone()]);
    pin(&attached, &[&[2, 17, 0, 8], &new_topic_bytes(), &[1], &attachment_bytes]);
    pin(&Command::Attach(vec![(GroupId(5), attachment)]), &[&[2, 17, 0, 9, 1, 5], &attachment_bytes]);
    let vote = Vote { term: Term(4), replica: DISK };
    let request = VoteRequest { topic_id: TOPIC_ID, partition: 2, vote, last_term: Term(3) };
    pin(&Command::Vote(vec![request]), &[&[2, 20, 0, 10, 1], TOPIC_ID_BYTES, &[2, 4, 9, 3]]);
    pin(&Command::SuspendVotes, &[&[2, 20, 0, 11]]);
    pin(&Command::ResumeVotes(vec![(GROUP, Term(4))]), &[&[2, 20, 0, 12, 1, 7, 4]]);
    let identity =
        Identity { user: text('u'), groups: vec![text('g')], has_groups_claim: true, meaning: [6; 32] };
    let begin = Command::Session(SessionChange::Begin { key: [5; 32], identity, now_ms: 1, expires_ms: 2 });
    pin(&begin, &[&[2, 23, 0, 13, 0], &[5; 32], &[1, b'u', 1, 1, b'g', 1], &[6; 32], &[2, 4]]);
    pin(&Command::Session(SessionChange::End([5; 32])), &[&[2, 23, 0, 13, 1], &[5; 32]]);
    pin(&Command::UnlessBanning(BaseCommand::SetVoters(Vec::new())), &[&[2, 23, 0, 14, 16, 0]]);
}

#[test]
fn commands_of_level_26_keep_their_bytes() {
    let (partition, lost) =
        ((Uuid::nil(), 3), helix_platform::ops::reports::losses::Lost { gap: 1..2, at_ms: 3 });
    let id = [&[16][..], &[0; 16], &[3]].concat();
    pin(&Command::SetLosses(vec![(partition, vec![lost])]), &[&[2, 26, 0, 15, 1], &id, &[1, 2, 4, 6]]);
    pin(&Command::KeepFactors(vec![(partition, 5)]), &[&[2, 26, 0, 16, 1], &id, &[5]]);
    pin(&Command::LimitFactors(vec![(partition, 5)]), &[&[2, 26, 0, 17, 1], &id, &[5]]);
    pin(&Command::Reached(vec![(partition, 5)]), &[&[2, 26, 0, 24, 1], &id, &[10]]);
    let extent = helix_platform::ops::reports::losses::Extent { end: 5, losses: Vec::new() };
    pin(&Command::CopyExtents(Uuid::nil(), vec![(3, extent)]), &[&[2, 26, 0, 25], &id[..17], &[1, 3, 10, 0]]);
    pin(&Command::Hold, &[&[2, 26, 0, 22]]);
    pin(&Command::GapBegan(partition, 1..2), &[&[2, 26, 0, 23], &id, &[2, 4]]);
    pin(&Command::WithDefaultFactor(BaseCommand::SetVoters(Vec::new())), &[&[2, 26, 0, 18, 16, 0]]);
    pin(&Command::ReleaseHold, &[&[2, 26, 0, 19]]);
    let created = Command::CreateAttached(new_topic(), Vec::new()).encode();
    pin(
        &Command::CreateAfterLoss(new_topic(), Vec::new(), Vec::new()),
        &[&[2, 26, 0, 20], &created[4..], &[0]],
    );
    let promotion = Command::PromoteAfterLoss(Uuid::nil(), BaseCommand::SetVoters(Vec::new()), Vec::new());
    pin(&promotion, &[&[2, 26, 0, 21], &id[..17], &[16, 0, 0]]);
}

#[test]
fn the_enums_within_commands_keep_their_positions() {
    let list = || ListChange { words: Vec::new(), inherited: String::new() };
    pin_positions(&[
        ConfigOperation::Delete,
        ConfigOperation::Set(text('v')),
        ConfigOperation::Append(list()),
        ConfigOperation::Subtract(list()),
    ]);
    pin_positions(&[ConfigSubject::Topic(TOPIC_ID), ConfigSubject::Broker(NODE), ConfigSubject::Brokers]);
    pin_positions(&[Reason::Operator, Reason::Nodes, Reason::Balance]);
    pin_positions(&[NodeState::Joining, NodeState::Active, NodeState::Draining, NodeState::Gone]);
    pin_positions(&[ScramHash::Sha256, ScramHash::Sha512]);
    pin_positions(&[
        QuotaKey::ProducedBytes,
        QuotaKey::FetchedBytes,
        QuotaKey::RequestTime,
        QuotaKey::Mutations,
        QuotaKey::Connections,
    ]);
    // These have the order of Kafka's codes.
    pin_positions(&Vec::from_iter((2..=7).map(|code| ResourceKind::of_code(code).unwrap())));
    pin_positions(&Vec::from_iter((2..=15).map(|code| Operation::of_code(code).unwrap())));
    pin_positions(&[PatternKind::Literal, PatternKind::Prefixed]);
    pin_positions(&[Permission::Deny, Permission::Allow]);
}

#[test]
fn outcomes_keep_their_bytes() {
    let applied = |outcome| bytes(&Proposed::Applied { index: Index(5), result: Ok(outcome) });
    assert_eq!(applied(CommandOutcome::Done), [0, 5, 0, 0]);
    let created = CommandOutcome::TopicCreated { topic_id: TOPIC_ID, partitions: 2, replication_factor: 3 };
    assert_eq!(applied(created), [&[0, 5, 0, 1], TOPIC_ID_BYTES, &[4, 6]].concat());
    assert_eq!(applied(CommandOutcome::ProducerIds { first: 3, count: 4 }), [0, 5, 0, 2, 6, 4]);
    let refused = vec![(2, CommandError::UnknownTopic)];
    assert_eq!(applied(CommandOutcome::Reassigned { refused }), [0, 5, 0, 3, 1, 2, 1]);
    assert_eq!(bytes(&Proposed::NotLeader), [1]);
}

#[test]
fn errors_keep_their_bytes() {
    let (node, reason, feature) = (NODE, || text('r'), || text('f'));
    let (level, in_force) = (Level(5), Level(4));
    let pinned: [(CommandError, &[u8]); 20] = [
        (CommandError::TopicExists { name: text('t') }, &[0, 1, b't']),
        (CommandError::UnknownTopic, &[1]),
        (CommandError::NotAnIncrease { current: 3, requested: 2 }, &[2, 6, 4]),
        (CommandError::InvalidPartitions { requested: 2 }, &[3, 4]),
        (CommandError::TooManyPartitions { requested: 3, limit: 2 }, &[4, 6, 4]),
        (CommandError::InvalidReplicationFactor { requested: 3, available: 2 }, &[5, 6, 2]),
        (CommandError::InvalidAssignment { reason: reason() }, &[6, 1, b'r']),
        (CommandError::StaleIncarnation { node, known: Incarnation(4), got: Incarnation(3) }, &[7, 2, 4, 3]),
        (CommandError::DiskRetired { node, replica: DISK }, &[8, 2, 9]),
        (CommandError::RestoredCopy { node, incarnation: Incarnation(3) }, &[9, 2, 3]),
        (CommandError::AboveLevel { needed: level, in_force }, &[10, 5, 4]),
        (
            CommandError::LevelNotSupported { feature: feature(), level, node, reason: reason() },
            &[11, 1, b'f', 5, 2, 1, b'r'],
        ),
        (CommandError::LevelLowered { feature: feature(), level, in_force }, &[12, 1, b'f', 5, 4]),
        (CommandError::OfLaterRelease { code: 3, text: text('t') }, &[13, 6, 1, b't']),
        (CommandError::NotMoving, &[14]),
        (CommandError::UnknownNode { node }, &[15, 2]),
        (CommandError::NodeNeeded { node, reason: reason() }, &[16, 2, 1, b'r']),
        (CommandError::JoinRefused { node, reason: reason() }, &[17, 2, 1, b'r']),
        (CommandError::TouchesBans, &[18]),
        (CommandError::Undecodable { reason: reason() }, &[19, 1, b'r']),
    ];
    assert_pinned::<CommandError>(pinned.len());
    for (error, expected) in pinned {
        assert_eq!(bytes(&error), expected, "{error:?}");
    }
}
