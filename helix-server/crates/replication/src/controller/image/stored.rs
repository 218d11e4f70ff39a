//! Checkpoints of the image. The level in force decides the format, so that nodes of earlier releases can
//! read what they may still have to open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use helix_platform::ids::NodeId;
use helix_platform::levels::{Level, Levels};
use helix_platform::security::quota::QuotaTable;
use helix_platform::versioned::{self, VersionedError, decode_rest, encode_as};
use helix_raft::{GroupId, ReplicaId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::encoded_parts::{EncodedParts, bytes};
use super::topics::Topics;
use super::{ClusterImage, TopicImage};
use crate::controller::access::Access;
use crate::controller::commands::{BrokerRegistration, ConfigSubject};
use crate::controller::moves::Moves;
use crate::controller::nodes::registration::{Disk, NodeDetails};
use crate::controller::nodes::states::{NodeState, NodeStates};
use crate::controller::recovery::takeovers::Takeovers;

/// Upper bounds that no cluster ever reaches: a checkpoint with larger ids is damaged.
const GROUPS_END: u64 = 1 << 62;
const PRODUCER_IDS_END: i64 = 1 << 62;

/// The version that holds everything of level 1.
const WHOLE: u8 = 2;
/// The version from level 2 on: parts, each with a version of its own.
const IN_PARTS: u8 = 3;

/// One part of a checkpoint. Later releases add parts, and raise the versions of those that they change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[repr(u8)]
enum Part {
    Ids = 1,
    Nodes = 2,
    Disks = 3,
    Topics = 4,
    Configs = 5,
    Levels = 6,
    Voters = 7,
    /// Users and ACLs, from level 3 on.
    Access = 8,
    /// From level 4 on.
    Quotas = 9,
    /// From level 5 on.
    Takeovers = 10,
    /// From level 8 on.
    GroupConfigs = 11,
    /// Moves and the states of nodes, from level 9 on.
    Moves = 12,
    /// The settings of nodes, and why partitions are where they are, from level 10 on.
    Intents = 13,
    /// Demoted nodes and the last term, from level 16 on.
    Demotions = 14,
    /// From level 17 on.
    Attachments = 15,
    /// From level 20 on.
    Arbiter = 16,
    /// From level 21 on.
    ForgottenGroups = 17,
    /// From level 22 on.
    DeletedTopics = 18,
    /// From level 23 on.
    ConsoleSessions = 19,
    /// From level 25 on.
    HistoryDeletions = 20,
    /// From level 26 on.
    Recoveries = 21,
}

impl Part {
    const ALL: [Self; 21] = [
        Self::Ids,
        Self::Nodes,
        Self::Disks,
        Self::Topics,
        Self::Configs,
        Self::Levels,
        Self::Voters,
        Self::Access,
        Self::Quotas,
        Self::Takeovers,
        Self::GroupConfigs,
        Self::Moves,
        Self::Intents,
        Self::Demotions,
        Self::Attachments,
        Self::Arbiter,
        Self::ForgottenGroups,
        Self::DeletedTopics,
        Self::ConsoleSessions,
        Self::HistoryDeletions,
        Self::Recoveries,
    ];
    /// The version of every part so far.
    const VERSION: u8 = 1;

    /// The parts at a level above the first.
    fn at(level: Level) -> &'static [Self] {
        match level {
            Level::FIRST | Level::SECOND => &Self::ALL[..7],
            Level::THIRD => &Self::ALL[..8],
            Level::FOURTH => &Self::ALL[..9],
            Level::TAKEOVERS | Level::COMPACTION | Level::TRANSACTIONS => &Self::ALL[..10],
            Level::CONSUMER_PROTOCOL => &Self::ALL[..11],
            Level::MOVES => &Self::ALL[..12],
            _ if level < Level::DEMOTIONS => &Self::ALL[..13],
            Level::DEMOTIONS => &Self::ALL[..14],
            _ if level < Level::ARBITRATION => &Self::ALL[..15],
            Level::ARBITRATION => &Self::ALL[..16],
            Level::FORGOTTEN_GROUPS => &Self::ALL[..17],
            Level::DELETED_TOPICS => &Self::ALL[..18],
            _ if level < Level::SAFE_DEFAULTS => &Self::ALL[..19],
            Level::SAFE_DEFAULTS => &Self::ALL[..20],
            _ => &Self::ALL,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Ids {
    next_group: u64,
    next_producer_id: i64,
    /// The first group whose leader epochs begin at 0.
    epochs_from_zero: GroupId,
}

#[derive(Serialize, Deserialize)]
struct Disks {
    known: BTreeMap<ReplicaId, Disk>,
    /// Disks that were replaced at level 1.
    retired: BTreeSet<ReplicaId>,
}

type Configs = BTreeMap<ConfigSubject, BTreeMap<String, String>>;

/// A checkpoint of version 2.
#[derive(Serialize)]
struct WholeImage<'a> {
    brokers: &'a BTreeMap<NodeId, BrokerRegistration>,
    topics: &'a Topics,
    next_group: u64,
    next_producer_id: i64,
    retired: &'a BTreeSet<ReplicaId>,
    broker_configs: &'a Configs,
}

/// What all versions hold.
#[derive(Deserialize)]
struct Stored {
    brokers: BTreeMap<NodeId, BrokerRegistration>,
    topics: BTreeMap<Uuid, Arc<TopicImage>>,
    next_group: u64,
    next_producer_id: i64,
    retired: BTreeSet<ReplicaId>,
    broker_configs: Configs,
}

/// A checkpoint of version 1, without broker configurations.
#[derive(Deserialize)]
struct StoredV1 {
    brokers: BTreeMap<NodeId, BrokerRegistration>,
    topics: BTreeMap<Uuid, Arc<TopicImage>>,
    next_group: u64,
    next_producer_id: i64,
    retired: BTreeSet<ReplicaId>,
}

impl From<StoredV1> for Stored {
    fn from(first: StoredV1) -> Self {
        let StoredV1 { brokers, topics, next_group, next_producer_id, retired } = first;
        Self { brokers, topics, next_group, next_producer_id, retired, broker_configs: BTreeMap::new() }
    }
}

impl Stored {
    /// Restores the image; `None` if no sequence of commands leads to such an image.
    fn restored(self) -> Option<ClusterImage> {
        let is_valid = self.topics.values().all(|topic| has_replicas(topic))
            && self.brokers.iter().all(|(node, broker)| *node == broker.node)
            && self.next_group < GROUPS_END
            && (0..PRODUCER_IDS_END).contains(&self.next_producer_id)
            && self
                .broker_configs
                .iter()
                .all(|(subject, configs)| !matches!(subject, ConfigSubject::Topic(_)) && !configs.is_empty());
        let Self { brokers, topics, next_group, next_producer_id, retired, broker_configs } = self;
        let topics = is_valid.then(|| Topics::from_stored(topics)).flatten()?;
        let image = ClusterImage::default();
        Some(ClusterImage { brokers, topics, next_group, next_producer_id, retired, broker_configs, ..image })
    }
}

/// Whether the topic has partitions, and each of them has a replica.
fn has_replicas(topic: &TopicImage) -> bool {
    !topic.partitions.is_empty() && topic.partitions.iter().all(|partition| !partition.replicas.is_empty())
}

impl ClusterImage {
    /// Encodes the image as a checkpoint.
    pub(crate) fn encode_with(&self, encoded: &mut EncodedParts) -> Vec<Bytes> {
        if self.levels.helix() == Level::FIRST {
            let whole = encode_as(
                WHOLE,
                &WholeImage {
                    brokers: &self.brokers,
                    topics: &self.topics,
                    next_group: self.next_group,
                    next_producer_id: self.next_producer_id,
                    retired: &self.retired,
                    broker_configs: &self.broker_configs,
                },
            );
            return vec![whole.into()];
        }
        // The bytes are those of a list with the number, the version and the bytes of each part.
        let parts = Part::at(self.levels.helix());
        let mut chunks = vec![encode_as(IN_PARTS, &parts.len()).into()];
        for &part in parts {
            let content = self.encode_part(part, encoded);
            chunks.push(bytes(&(part as u8, Part::VERSION, content.iter().map(Bytes::len).sum::<usize>())));
            chunks.extend(content);
        }
        chunks
    }

    #[cfg(test)]
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.encode_with(&mut EncodedParts::default()).concat()
    }

    fn encode_part(&self, part: Part, encoded: &mut EncodedParts) -> Vec<Bytes> {
        vec![match part {
            Part::Ids => {
                let Self { next_group, next_producer_id, epochs_from_zero, .. } = *self;
                let epochs_from_zero = epochs_from_zero.unwrap_or(GroupId(next_group));
                bytes(&Ids { next_group, next_producer_id, epochs_from_zero })
            }
            Part::Nodes => bytes(&(&self.brokers, &self.details)),
            Part::Disks => bytes(&(&self.disks, &self.retired)),
            Part::Topics => return encoded.topics(&self.topics),
            Part::Configs => bytes(&self.broker_configs),
            Part::Levels => bytes(&self.levels),
            Part::Voters => bytes(&self.voters),
            Part::Access => return encoded.access(&self.access),
            Part::Quotas => encoded.quotas(&self.quotas),
            Part::Takeovers => bytes(&self.takeovers),
            Part::GroupConfigs => bytes(&self.group_configs),
            Part::Moves => bytes(&(&self.moves, &self.nodes)),
            Part::Intents => bytes(&(&self.settings, &self.intents)),
            Part::Attachments => bytes(&self.attachments),
            Part::Arbiter => bytes(&self.arbiter),
            Part::ForgottenGroups => bytes(&self.forgotten),
            Part::DeletedTopics => bytes(&self.deleted),
            Part::ConsoleSessions => bytes(&self.sessions),
            Part::HistoryDeletions => bytes(&self.history_deletions),
            Part::Recoveries => bytes(&self.recoveries),
            Part::Demotions => bytes(&(&self.demoted, self.term)),
        }]
    }

    /// Decodes a checkpoint of this release or an earlier one.
    ///
    /// # Errors
    /// If a later release wrote it, the bytes are damaged, or no sequence of commands leads to such an image.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, VersionedError> {
        let image = match versioned::split(bytes)? {
            (1, rest) => Stored::from(decode_rest::<StoredV1>(rest)?).restored(),
            (WHOLE, rest) => decode_rest::<Stored>(rest)?.restored(),
            (IN_PARTS, rest) => decode_parts(&decode_rest::<Vec<_>>(rest)?)?,
            (found, _) => return Err(VersionedError::Version { found, newest: IN_PARTS }),
        };
        image.ok_or(VersionedError::Contradiction)
    }
}

/// Puts an image together. A part or version of a later release is an error: a node that ignored it would
/// lose what the part holds.
fn decode_parts(parts: &[(u8, u8, Vec<u8>)]) -> Result<Option<ClusterImage>, VersionedError> {
    let newest = Part::VERSION;
    let is_known = |number: u8| Part::ALL.iter().any(|part| *part as u8 == number);
    if let Some((_, found, _)) =
        parts.iter().find(|(part, version, _)| *version != newest || !is_known(*part))
    {
        return Err(VersionedError::Version { found: (*found).max(newest + 1), newest });
    }
    let are =
        |expected: &[Part]| parts.iter().map(|(part, ..)| *part).eq(expected.iter().map(|part| *part as u8));
    if !(Level::SECOND.0..=Level::NEWEST.0).any(|level| are(Part::at(Level(level)))) {
        return Ok(None);
    }
    let part = |part: Part| &parts[part as usize - 1].2[..];
    let Ids { next_group, next_producer_id, epochs_from_zero } = decode_rest(part(Part::Ids))?;
    let (brokers, details): (_, BTreeMap<NodeId, NodeDetails>) = decode_rest(part(Part::Nodes))?;
    let Disks { known: disks, retired } = decode_rest(part(Part::Disks))?;
    let stored = Stored {
        brokers,
        topics: decode_rest(part(Part::Topics))?,
        next_group,
        next_producer_id,
        retired,
        broker_configs: decode_rest(part(Part::Configs))?,
    };
    let levels: Levels = decode_rest(part(Part::Levels))?;
    let voters: Vec<ReplicaId> = decode_rest(part(Part::Voters))?;
    let access: Access = decode_later(parts, Part::Access)?;
    let quotas: QuotaTable = decode_later(parts, Part::Quotas)?;
    let takeovers: Takeovers = decode_later(parts, Part::Takeovers)?;
    let group_configs = decode_later(parts, Part::GroupConfigs)?;
    let (moves, nodes): (Moves, NodeStates) = decode_later(parts, Part::Moves)?;
    let (settings, intents) = decode_later(parts, Part::Intents)?;
    let (demoted, term) = decode_later(parts, Part::Demotions)?;
    let attachments = decode_later(parts, Part::Attachments)?;
    let arbiter = decode_later(parts, Part::Arbiter)?;
    let forgotten = decode_later(parts, Part::ForgottenGroups)?;
    let deleted = decode_later(parts, Part::DeletedTopics)?;
    let sessions = decode_later(parts, Part::ConsoleSessions)?;
    let history_deletions = decode_later(parts, Part::HistoryDeletions)?;
    let recoveries = decode_later(parts, Part::Recoveries)?;
    let is_changing = |(node, state): (&NodeId, &NodeState)| {
        stored.brokers.contains_key(node) && matches!(state, NodeState::Joining | NodeState::Draining)
    };
    let is_valid = levels.helix() > Level::FIRST
        && moves.is_valid()
        && nodes.changing.iter().all(is_changing)
        && are(Part::at(levels.helix()))
        && access.users.values().all(|credentials| !credentials.is_empty())
        && quotas.is_valid()
        && details.keys().all(|node| stored.brokers.contains_key(node))
        && stored.brokers.values().all(|broker| disks.contains_key(&broker.replica));
    let restored = is_valid.then(|| stored.restored()).flatten();
    let epochs_from_zero = Some(epochs_from_zero);
    Ok(restored.map(|image| ClusterImage {
        details,
        disks,
        levels,
        voters,
        epochs_from_zero,
        access,
        quotas: quotas.into(),
        takeovers,
        group_configs,
        moves,
        nodes,
        settings,
        intents,
        demoted,
        term,
        attachments,
        arbiter,
        forgotten,
        deleted,
        sessions,
        history_deletions,
        recoveries,
        ..image
    }))
}

/// Decodes a part that the checkpoints of lower levels lack.
fn decode_later<T: DeserializeOwned + Default>(
    parts: &[(u8, u8, Vec<u8>)],
    part: Part,
) -> Result<T, VersionedError> {
    parts.get(part as usize - 1).map_or_else(|| Ok(T::default()), |(_, _, bytes)| decode_rest(bytes))
}

#[cfg(test)]
mod tests {
    use helix_platform::ids::Incarnation;
    use helix_platform::levels::HELIX_VERSION;
    use helix_platform::security::acl::{Acl, Operation, PatternKind, Permission, ResourceKind};
    use helix_platform::security::login::scram::{ScramCredential, ScramHash};
    use helix_platform::security::quota::{EntityName, QuotaChange, QuotaEntity, QuotaKey, Rate};
    use helix_raft::{Takeover, Term};

    use super::*;
    use crate::controller::access::{AclChange, UserChange};
    use crate::controller::commands::{BaseCommand, ConfigChange, ConfigOperation, LevelChange, NewTopic};
    use crate::controller::image::group_configs::GroupConfigChange;
    use crate::controller::moves::Reason;

    fn image() -> ClusterImage {
        let mut image = ClusterImage::empty();
        let node = |node: i32| BrokerRegistration {
            node: NodeId(node),
            replica: ReplicaId(node as u64 * 100),
            incarnation: Incarnation(1),
            host: "h".into(),
            port: 9092,
            rack: None,
        };
        let topic = NewTopic {
            name: "a".into(),
            topic_id: Uuid::from_u128(5),
            partitions: 2,
            replication_factor: 1,
            assignments: None,
            configs: BTreeMap::new(),
        };
        let configs = ConfigChange {
            subject: ConfigSubject::Brokers,
            replace: false,
            values: [("message.max.bytes".to_owned(), ConfigOperation::Set("5".to_owned()))].into(),
        };
        for command in [
            BaseCommand::RegisterBroker(node(1)),
            BaseCommand::RegisterBroker(node(2)),
            BaseCommand::CreateTopic(topic),
            BaseCommand::AllocateProducerIds { count: 1000 },
            BaseCommand::AlterConfigs(configs),
        ] {
            image.apply(command).unwrap();
        }
        image
    }

    fn raised(level: Level) -> ClusterImage {
        let mut image = image();
        let levels = [(HELIX_VERSION, level)].into_iter().collect();
        let change = LevelChange { levels, voters: vec![ReplicaId(100), ReplicaId(200)] };
        image.apply(BaseCommand::SetLevels(change)).unwrap();
        image
    }

    fn with_access() -> ClusterImage {
        let mut image = raised(Level::THIRD);
        let credential = ScramCredential::of_password(ScramHash::Sha512, "p", vec![1; 24], 4096);
        let change = UserChange { name: "alice".into(), removed: vec![], set: vec![credential] };
        image.apply(BaseCommand::AlterUser(change)).unwrap();
        let acl = Acl {
            kind: ResourceKind::Topic,
            pattern: PatternKind::Prefixed,
            name: "a".into(),
            principal: "User:alice".into(),
            host: "*".into(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        image.apply(BaseCommand::AlterAcls(AclChange { removed: vec![], added: vec![acl] })).unwrap();
        image
    }

    fn with_quotas() -> ClusterImage {
        let mut image = raised(Level::FOURTH);
        let entity = QuotaEntity { user: Some(EntityName::Named("alice".into())), ..QuotaEntity::default() };
        let values = [(QuotaKey::RequestTime, Rate::new(12.5))].into();
        image.apply(BaseCommand::AlterQuotas(QuotaChange { entity, values })).unwrap();
        image
    }

    fn with_takeover() -> ClusterImage {
        let takeover = Takeover { term: Term(100_001), replica: ReplicaId(100), forced: true };
        ClusterImage {
            takeovers: Takeovers(Arc::new([(GroupId(1), takeover)].into())),
            ..raised(Level::TAKEOVERS)
        }
    }

    fn with_group_configs() -> ClusterImage {
        let (mut image, values) =
            (raised(Level::CONSUMER_PROTOCOL), [("name".into(), Some("1".into()))].into());
        image.group_configs.alter(GroupConfigChange { group: "group".into(), replace: false, values });
        image
    }

    fn with_moves() -> ClusterImage {
        let mut image = raised(Level::MOVES);
        let topic = Arc::clone(image.topic_named("a").unwrap());
        let partition = &topic.partitions[0];
        image.moves.begin(partition.group, (topic.topic_id, 0), &partition.replicas, Reason::Operator);
        image.nodes.changing.insert(partition.replicas[0].node, NodeState::Draining);
        image.nodes.removed.insert(ReplicaId(77), NodeId(77));
        image
    }

    #[test]
    fn a_checkpoint_encodes_again_what_has_changed_and_shares_the_rest() {
        let (mut encoded, mut image) = (EncodedParts::default(), with_quotas());
        let (first, second) = (image.encode_with(&mut encoded), image.encode_with(&mut encoded));
        let shared = first.iter().zip(&second).filter(|(a, b)| !a.is_empty() && a.as_ptr() == b.as_ptr());
        assert!(shared.count() > 3, "topics, users, ACLs and quotas");
        image.topics.remove(image.topic_named("a").unwrap().topic_id);
        *Arc::make_mut(&mut image.quotas) = QuotaTable::default();
        image.access = with_access().access;
        assert_eq!(ClusterImage::decode(&image.encode_with(&mut encoded).concat()).unwrap(), image);
    }

    #[test]
    fn a_checkpoint_restores_the_same_image() {
        for (image, version) in [
            (image(), WHOLE),
            (raised(Level::SECOND), IN_PARTS),
            (with_access(), IN_PARTS),
            (with_quotas(), IN_PARTS),
            (with_takeover(), IN_PARTS),
            (with_group_configs(), IN_PARTS),
            (with_moves(), IN_PARTS),
        ] {
            let bytes = image.encode();
            assert_eq!(bytes[0], version);
            let restored = ClusterImage::decode(&bytes).unwrap();
            assert_eq!(restored, image);
            assert!(restored.topic_named("a").is_some());
        }
    }

    #[test]
    fn a_checkpoint_of_version_one_is_decoded() {
        let mut image = image();
        image.broker_configs.clear();
        let mut first = image.encode();
        assert_eq!((first[0], first.pop()), (WHOLE, Some(0)), "the last field is an empty map");
        first[0] = 1;
        assert_eq!(ClusterImage::decode(&first).unwrap(), image);
        first[0] = WHOLE;
        assert!(matches!(ClusterImage::decode(&first), Err(VersionedError::Damaged(_))));
    }

    #[test]
    fn parts_of_later_releases_are_refused_and_not_lost() {
        let parts: Vec<(u8, u8, Vec<u8>)> = decode_rest(&raised(Level::NEWEST).encode()[1..]).unwrap();
        let decoded = |parts: &Vec<_>| ClusterImage::decode(&encode_as(IN_PARTS, parts));
        let mut more = parts.clone();
        more.push((Part::ALL.len() as u8 + 1, 1, vec![1]));
        let mut newer = parts.clone();
        newer[3].1 = 2;
        for later in [more, newer] {
            let error = decoded(&later).unwrap_err().to_string();
            assert!(error.contains("upgrade this node"), "{error}");
        }
        assert!(matches!(decoded(&parts[1..].to_vec()), Err(VersionedError::Contradiction)));
    }
}
