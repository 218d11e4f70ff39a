//! The handshake: who opens a connection, its lane, and whether the node accepts it. Pure.

use bytes::{BufMut, Bytes, BytesMut};
use helix_platform::config::HostPort;
use helix_platform::ids::{ClusterId, Incarnation, NodeId, ReplicaId};
use helix_platform::levels::{Level, SupportedLevels};
use helix_platform::ops::reports::recovery_plan::{REFUSED_DIRECTORY_ADVICE, REMOVED_DIRECTORY_ADVICE};
use helix_raft::planted;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::peers::codec::frame::{self, FrameError, FrameKind};

const MAGIC: [u8; 4] = *b"HLXP";
/// The number that follows the magic. Later releases keep this format and only append fields, which earlier
/// ones ignore.
const FORMAT: u16 = 4;
/// The format of the first release, whose hellos end before the [`Introduction`].
pub(crate) const FIRST_FORMAT: u16 = 3;

/// The rest of a sentence about a node whose [`Abilities::is_outdated`].
pub const OUTDATED: &str = "runs a release before 0.4.0, which this release does not talk to: stop all \
    nodes to migrate, or upgrade the cluster to 0.4.0 first (docs/upgrading.md)";

/// A version of the messages between nodes. Two nodes use the highest one that both know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Protocol(pub u16);

impl Protocol {
    /// That of 0.4.0, the oldest release that this one talks to.
    pub const OLDEST: Self = Self(17);
    /// Adds the calls that keep default settings safe, such as the question about hanging transactions.
    pub const SAFE_DEFAULTS: Self = Self(18);
    /// Adds the question how far lost partitions may have got.
    pub const GAPS: Self = Self(19);
    /// Adds the question whether a node may migrate.
    pub const MIGRATION: Self = Self(20);
    /// Adds the question about the usage of one topic.
    pub const TOPIC_USAGE: Self = Self(21);
    /// The newest version that this release knows.
    pub const NEWEST: Self = Self::TOPIC_USAGE;
}

/// What the release of a node knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abilities {
    /// The lowest version of the messages between nodes.
    pub lowest: Protocol,
    /// The highest version.
    pub highest: Protocol,
    /// The feature levels.
    pub levels: SupportedLevels,
}

impl Abilities {
    /// Those of a node of this release that supports these feature levels.
    #[must_use]
    pub const fn with_levels(levels: SupportedLevels) -> Self {
        Self { lowest: Protocol::OLDEST, highest: Protocol::NEWEST, levels }
    }

    /// Whether they are those of a release before 0.4.0.
    #[must_use]
    pub(crate) fn is_outdated(&self) -> bool {
        self.highest < Protocol::OLDEST
    }

    /// The version that two nodes use; `None` if they have none in common.
    #[must_use]
    pub(crate) fn common_protocol(&self, other: &Self) -> Option<Protocol> {
        let highest = self.highest.min(other.highest);
        (highest >= self.lowest.max(other.lowest)).then_some(highest)
    }
}

/// Largest hello, and largest response to one.
pub const MAX_HELLO_BYTES: usize = 1024;

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lane {
    /// Heartbeats, votes and other messages that must never wait for data.
    Control,
    /// Log entries and their responses.
    Data,
    /// Large payloads of messages on the data lane.
    Bulk,
}

/// The identity of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The node's id.
    pub node: NodeId,
    /// The id of its disk.
    pub replica: ReplicaId,
    /// The number of starts on this disk.
    pub incarnation: Incarnation,
    /// The cluster of the node; `None` if it belongs to none yet.
    pub cluster: Option<ClusterId>,
}

impl Identity {
    /// Whether both belong to the same cluster. Otherwise they may only exchange messages about founding one.
    #[must_use]
    pub(crate) fn shares_cluster_with(&self, other: &Self) -> bool {
        self.cluster.is_some() && self.cluster == other.cluster
    }
}

/// The last process that was seen on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierRun {
    /// Its incarnation.
    pub(crate) incarnation: Incarnation,
    /// Its [`Introduction::process`].
    pub(crate) process: u64,
    /// Its last [`Introduction::mark`].
    pub(crate) mark: u64,
}

impl EarlierRun {
    /// The same as [`Self::is_missing_in`]. Above the first level every run keeps the marks, so further
    /// starts hide nothing.
    pub(crate) fn is_missing_at(&self, level: Level, from: &Identity, about: &Introduction) -> bool {
        self.is_missing_in(from, about)
            || (level > Level::FIRST
                && self.incarnation < from.incarnation
                && about.process != 0
                && about.mark < self.mark)
    }

    /// Whether the disk was replaced by a copy of an earlier state since that run. A copy lacks records, and
    /// votes.
    #[must_use]
    pub(crate) const fn is_missing_in(&self, from: &Identity, about: &Introduction) -> bool {
        if self.incarnation.get() == from.incarnation.get() {
            // Every start on a disk has a number of its own.
            return self.process != about.process && self.process != 0 && about.process != 0;
        }
        // The first release tells no mark, and leaves none. A run in between may have been one of it.
        about.process != 0 && self.incarnation.get() + 1 == from.incarnation.get() && about.mark < self.mark
    }
}

/// What a node says of itself besides its identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// What its release knows.
    pub abilities: Abilities,
    /// A random number for each process; 0 if unknown.
    pub process: u64,
    /// The last mark on its disk when it started. A running node marks its disk from time to time.
    pub mark: u64,
}

impl Introduction {
    /// That of the first release, which sends none.
    fn of_first_release() -> Self {
        let (only, levels) = (Protocol(FIRST_FORMAT), SupportedLevels::up_to(Level::FIRST));
        Self { abilities: Abilities { lowest: only, highest: only, levels }, process: 0, mark: 0 }
    }
}

/// The first frame of every connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The lane of the connection.
    pub lane: Lane,
    /// The node that connects.
    pub from: Identity,
    /// The node that it expects at the address.
    pub to: NodeId,
    /// What the node that connects says of itself.
    pub about: Introduction,
    /// Where it is reached, for nodes that don't know it yet.
    pub address: Option<String>,
}

/// The last fields of a hello, which most lack.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HelloEnd {
    pub(crate) stream: usize,
    /// The sender has heard that it was given up, but its majority has served without a break.
    pub(crate) is_of_majority: bool,
}

/// The response to a hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HelloResponse {
    /// The connection is accepted. Holds the identity of the responding node, and what it says of itself.
    Welcome(Identity, Introduction),
    /// The connection is refused and closed.
    Refused(Refusal),
}

/// A [`HelloResponse`] as it is sent.
#[derive(Serialize, Deserialize)]
enum SentResponse {
    Welcome(Identity, Introduction),
    /// The encoded [`Refusal`], which the receiver may not know.
    Refused(Vec<u8>),
}

/// Why a connection is refused. Both sides log it.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Another node responds at the address.
    #[error(
        "node {asked} was expected at this address, but node {there} responds: \
         check the addresses in --peers"
    )]
    WrongNode {
        /// The expected node.
        asked: NodeId,
        /// The node that responds.
        there: NodeId,
    },
    /// The connecting node is not in the other one's `--peers`.
    #[error(
        "node {node} is not in the --peers of node {there}: nodes that found a cluster need the same list, and a \
         single node takes only new nodes that its list names"
    )]
    UnknownNode {
        /// The connecting node.
        node: NodeId,
        /// The responding node.
        there: NodeId,
    },
    /// The nodes belong to different clusters.
    #[error(
        "node {there} belongs to cluster {theirs}, not to {asked}: check the addresses in \
         --peers and --data-dir"
    )]
    WrongCluster {
        /// The responding node.
        there: NodeId,
        /// Cluster of the responding node.
        theirs: ClusterId,
        /// Cluster of the connecting node.
        asked: ClusterId,
    },
    /// Both nodes run on copies of one disk.
    #[error("both nodes run on copies of the same data directory: give one of them a blank --data-dir")]
    SameDisk,
    /// The process has been replaced by a newer one, or its disk was reset to an earlier state.
    #[error(
        "start number {asked} of this data directory is older than number {known}, which has already \
         connected: if it was restored from a copy, start with a blank --data-dir instead. \
         {REFUSED_DIRECTORY_ADVICE}"
    )]
    OldIncarnation {
        /// Incarnation of the connecting process.
        asked: u64,
        /// Newest incarnation known of this disk.
        known: u64,
    },
    /// The nodes have no version of their messages in common.
    #[error("the releases of the two nodes do not understand each other: upgrade the older one")]
    OtherVersion,
    /// The lane is only open to nodes of the same cluster.
    #[error("at least one of the nodes does not belong to a cluster yet")]
    NoCluster,
    /// The connecting node does not support the feature level in force.
    #[error(
        "the cluster uses level {level} of helix.version, which node {node} does not support: upgrade it"
    )]
    BelowLevel {
        /// The level in force.
        level: Level,
        /// The connecting node.
        node: NodeId,
    },
    /// Another process with the same node id, but with another disk, is running.
    #[error(
        "node {node} is running with another data directory: stop it first, or give this one another --node-id"
    )]
    NodeIsRunning {
        /// The id of both.
        node: NodeId,
    },
    /// The disk lacks records that an earlier process on it had written.
    #[error(
        "this data directory lacks records that node {node} had stored: it was restored from a copy, without its \
         latest votes; start the node with a blank --data-dir, and the other nodes will fill it. \
         {REFUSED_DIRECTORY_ADVICE}"
    )]
    RestoredCopy {
        /// The connecting node.
        node: NodeId,
    },
    /// A reason that only a newer release knows.
    #[error("for a reason that this release does not know: see the log of the other node")]
    Unknown,
    /// The disk belongs to a node that has left the cluster.
    #[error(
        "node {node} has left the cluster: keep it stopped, or give it a blank --data-dir to let it join again. \
         {REMOVED_DIRECTORY_ADVICE}"
    )]
    Removed {
        /// The connecting node.
        node: NodeId,
    },
    /// A new node would get all credentials, and nothing proves who it is.
    #[error("clients need a login or rights, so new nodes need helix.peer.security=tls on every node")]
    NeedsTls,
    /// The cluster takes no new nodes yet.
    #[error(
        "new nodes need level 9 of helix.version, but the cluster uses level {level}: upgrade all its nodes, \
         then wait for the level or raise it"
    )]
    TooEarly {
        /// The level in force.
        level: Level,
    },
}

/// What a node knows about another one that connects.
#[derive(Clone, Copy, Debug)]
pub struct Known {
    /// Whether it is in `--peers` or in the cluster, or may join it.
    pub is_listed: bool,
    /// The newest incarnation of its disk.
    pub incarnation: Option<Incarnation>,
    /// Whether a process with the same node id and another disk is running.
    pub other_disk_runs: bool,
    /// The last process that was seen on its disk.
    pub earlier: Option<EarlierRun>,
    /// The feature level in force.
    pub level: Level,
}

/// Decides whether to accept a connection.
///
/// # Errors
/// The reason for refusing the connection.
pub fn admit(me: &Identity, hello: &Hello, known: &Known) -> Result<(), Refusal> {
    let (from, there) = (&hello.from, me.node);
    if hello.to != me.node {
        return Err(Refusal::WrongNode { asked: hello.to, there });
    }
    if from.replica == me.replica {
        return Err(Refusal::SameDisk);
    }
    if !known.is_listed {
        return Err(Refusal::UnknownNode { node: from.node, there });
    }
    if let (Some(theirs), Some(asked)) = (me.cluster, from.cluster)
        && theirs != asked
    {
        return Err(Refusal::WrongCluster { there, theirs, asked });
    }
    if hello.about.abilities.is_outdated() {
        return Err(Refusal::OtherVersion);
    }
    if let Some(newest) = known.incarnation.filter(|newest| *newest > from.incarnation) {
        return Err(Refusal::OldIncarnation { asked: from.incarnation.get(), known: newest.get() });
    }
    if hello.about.abilities.levels.newest() < known.level {
        return Err(Refusal::BelowLevel { level: known.level, node: from.node });
    }
    if known.earlier.is_some_and(|earlier| earlier.is_missing_at(known.level, from, &hello.about)) {
        return Err(Refusal::RestoredCopy { node: from.node });
    }
    if known.other_disk_runs {
        return Err(Refusal::NodeIsRunning { node: from.node });
    }
    match hello.lane {
        Lane::Control => Ok(()),
        Lane::Data | Lane::Bulk if from.shares_cluster_with(me) => Ok(()),
        Lane::Data | Lane::Bulk => Err(Refusal::NoCluster),
    }
}

/// Decides whether to link to a node that this one does not know yet. `is_alone` if `--peers` and the cluster
/// have no other node: after the loss of its disk, this one would found another cluster.
///
/// # Errors
/// The reason for refusing the connection.
pub(crate) fn admit_stranger(
    me: &Identity,
    hello: &Hello,
    (level, is_alone, needs_tls): (Level, bool, bool),
) -> Result<(), Refusal> {
    let from = &hello.from;
    let is_blank = from.cluster.is_none();
    if hello.address.is_none() || from.node == me.node || (is_blank && (is_alone || me.cluster.is_none())) {
        Err(Refusal::UnknownNode { node: from.node, there: me.node })
    } else if needs_tls && !planted("stranger-joins") {
        Err(Refusal::NeedsTls)
    } else if is_blank && level < Level::MOVES {
        Err(Refusal::TooEarly { level })
    } else {
        Ok(())
    }
}

/// A hello, or a response to one, that cannot be decoded.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum HelloError {
    /// The other side is not a Helix node.
    #[error("the other side is not a Helix node")]
    Foreign,
    /// The other side accepts only another version.
    #[error(
        "the other side uses version {0} of the protocol between nodes, which this release does not know: \
         upgrade the older of the two nodes"
    )]
    Version(u16),
}

/// Encodes a hello as a frame.
///
/// # Errors
/// Never in practice, because a hello is short.
pub fn encode_hello(hello: &Hello) -> Result<Bytes, FrameError> {
    encode_stream_hello(hello, HelloEnd::default())
}

/// The first stream is not named.
pub(crate) fn encode_stream_hello(hello: &Hello, end: HelloEnd) -> Result<Bytes, FrameError> {
    let Hello { lane, from, to, about, address } = hello;
    let meta = if end.is_of_majority {
        encode(&(lane, from, to, about, address, end.stream, true))
    } else if end.stream > 0 {
        encode(&(lane, from, to, about, address, end.stream))
    } else {
        encode(&(lane, from, to, about, address))
    };
    frame::encode(FrameKind::Hello, &meta)
}

/// Encodes a response as a frame.
///
/// # Errors
/// Never in practice, because a response is short.
pub fn encode_answer(response: &HelloResponse) -> Result<Bytes, FrameError> {
    let sent = match response {
        HelloResponse::Welcome(identity, about) => SentResponse::Welcome(*identity, about.clone()),
        HelloResponse::Refused(refusal) => SentResponse::Refused(to_bytes(refusal)),
    };
    frame::encode(FrameKind::HelloResponse, &encode(&sent))
}

/// Decodes the meta of a hello frame.
///
/// # Errors
/// If it is not a hello, or only a later release could read it.
pub fn decode_hello(meta: &[u8]) -> Result<Hello, HelloError> {
    decode_stream_hello(meta).map(|(hello, _)| hello)
}

pub(crate) fn decode_stream_hello(meta: &[u8]) -> Result<(Hello, HelloEnd), HelloError> {
    match split(meta)? {
        (FORMAT, body) => {
            let ((lane, from, to, about), rest) =
                postcard::take_from_bytes(body).map_err(|_| HelloError::Foreign)?;
            let end = HelloEnd {
                stream: beginning::<(Option<&str>, usize)>(rest).map_or(0, |(_, stream)| stream),
                is_of_majority: beginning::<(Option<&str>, usize, bool)>(rest).is_ok_and(|(.., it)| it),
            };
            let address = beginning::<Option<String>>(rest).ok().flatten();
            let address = address.filter(|address| address.parse::<HostPort>().is_ok());
            Ok((Hello { lane, from, to, about, address }, end))
        }
        // The caller is refused, but a blank node must learn that a cluster is looking for it.
        (FIRST_FORMAT, body) => {
            let (lane, from, to) = beginning(body)?;
            let about = Introduction::of_first_release();
            Ok((Hello { lane, from, to, about, address: None }, HelloEnd::default()))
        }
        (other, _) => Err(HelloError::Version(other)),
    }
}

/// Decodes the meta of a response frame.
///
/// # Errors
/// If it is not a response, or has another format.
pub fn decode_answer(meta: &[u8]) -> Result<HelloResponse, HelloError> {
    let (format, body) = split(meta)?;
    if format != FORMAT {
        return Err(HelloError::Version(format));
    }
    Ok(match beginning(body)? {
        SentResponse::Welcome(identity, about) => HelloResponse::Welcome(identity, about),
        SentResponse::Refused(refusal) => {
            HelloResponse::Refused(beginning(&refusal).unwrap_or(Refusal::Unknown))
        }
    })
}

fn to_bytes<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("numbers, short texts and enums always encode")
}

fn encode<T: Serialize>(value: &T) -> BytesMut {
    let body = to_bytes(value);
    let mut meta = BytesMut::with_capacity(6 + body.len());
    meta.put_slice(&MAGIC);
    meta.put_u16_le(FORMAT);
    meta.put_slice(&body);
    meta
}

/// Returns the number of the format, and the body.
fn split(meta: &[u8]) -> Result<(u16, &[u8]), HelloError> {
    let (magic, rest) = meta.split_first_chunk().ok_or(HelloError::Foreign)?;
    let (number, body) = rest.split_first_chunk().ok_or(HelloError::Foreign)?;
    if *magic != MAGIC {
        return Err(HelloError::Foreign);
    }
    Ok((u16::from_le_bytes(*number), body))
}

/// Decodes a value that fields of a later release may follow.
fn beginning<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, HelloError> {
    postcard::take_from_bytes(body).map(|(value, _)| value).map_err(|_| HelloError::Foreign)
}

#[cfg(test)]
mod tests {
    use proptest::collection;
    use proptest::prelude::{any, proptest};

    use super::*;

    const CLUSTER: ClusterId = ClusterId::from_bytes([1; 16]);
    const OTHER: ClusterId = ClusterId::from_bytes([2; 16]);

    fn identity(node: i32, cluster: Option<ClusterId>) -> Identity {
        let replica = ReplicaId(u64::from(node.unsigned_abs()) * 100);
        Identity { node: NodeId(node), replica, incarnation: Incarnation(4), cluster }
    }

    fn hello(lane: Lane, cluster: Option<ClusterId>) -> Hello {
        let abilities = Abilities::with_levels(SupportedLevels::default());
        Hello {
            lane,
            from: identity(2, cluster),
            to: NodeId(1),
            about: Introduction { abilities, process: 8, mark: 50 },
            address: None,
        }
    }

    const KNOWN: Known = Known {
        is_listed: true,
        incarnation: None,
        other_disk_runs: false,
        earlier: None,
        level: Level::FIRST,
    };

    fn meta(frame: &[u8]) -> &[u8] {
        &frame[frame::FRAME_HEADER_BYTES..]
    }

    #[test]
    fn strangers_join_only_where_that_is_safe() {
        let (me, there) = (identity(1, Some(CLUSTER)), NodeId(1));
        let new = Hello { address: Some("new:7000".to_owned()), ..hello(Lane::Control, None) };
        let admit = |level, is_alone, needs_tls| admit_stranger(&me, &new, (level, is_alone, needs_tls));
        assert_eq!(admit(Level::MOVES, false, false), Ok(()));
        assert_eq!(admit(Level::MOVES, false, true), Err(Refusal::NeedsTls));
        assert_eq!(admit(Level::MOVES, true, false), Err(Refusal::UnknownNode { node: NodeId(2), there }));
        assert_eq!(admit(Level::SECOND, false, false), Err(Refusal::TooEarly { level: Level::SECOND }));
        let frame = encode_hello(&new).unwrap();
        assert_eq!(decode_hello(meta(&frame)), Ok(new));
    }

    #[test]
    fn hellos_and_responses_survive_encoding() {
        let sent = hello(Lane::Data, Some(CLUSTER));
        assert_eq!(decode_hello(meta(&encode_hello(&sent).unwrap())), Ok(sent.clone()));
        for response in [
            HelloResponse::Welcome(identity(1, None), sent.about),
            HelloResponse::Refused(Refusal::SameDisk),
            HelloResponse::Refused(Refusal::NodeIsRunning { node: NodeId(3) }),
        ] {
            let frame = encode_answer(&response).unwrap();
            assert!(frame.len() < MAX_HELLO_BYTES);
            assert_eq!(decode_answer(meta(&frame)), Ok(response));
        }
    }

    /// 0.4.0 reads these bytes, and sends the same with other abilities.
    #[test]
    fn hellos_and_responses_keep_their_bytes() {
        let mut sent = hello(Lane::Data, None);
        let levels = SupportedLevels::up_to(Level::SHARED_OBJECTS);
        sent.about.abilities = Abilities { lowest: Protocol(3), highest: Protocol(17), levels };
        let about = b"\x03\x11\x01\x0dhelix.version\x01\x18\x08\x32";
        let bytes = [&b"HLXP\x04\0\x01\x04\xc8\x01\x04\0\x02"[..], about, b"\0"].concat();
        assert_eq!(meta(&encode_hello(&sent).unwrap()), bytes);
        let welcome = encode_answer(&HelloResponse::Welcome(sent.from, sent.about)).unwrap();
        assert_eq!(meta(&welcome), [&b"HLXP\x04\0\0\x04\xc8\x01\x04\0"[..], about].concat());
    }

    #[test]
    fn only_releases_from_0_4_0_on_are_accepted() {
        for (highest, verdict) in [(16, Err(Refusal::OtherVersion)), (17, Ok(()))] {
            let mut hello = hello(Lane::Control, Some(CLUSTER));
            (hello.about.abilities.lowest, hello.about.abilities.highest) = (Protocol(3), Protocol(highest));
            assert_eq!(admit(&identity(1, Some(CLUSTER)), &hello, &KNOWN), verdict);
        }
    }

    #[test]
    fn fields_and_refusals_of_later_releases_are_tolerated() {
        let sent = hello(Lane::Control, Some(CLUSTER));
        let mut bytes = meta(&encode_hello(&sent).unwrap()).to_vec();
        bytes.extend(*b"more");
        assert_eq!(decode_hello(&bytes), Ok(sent));
        let later = encode(&SentResponse::Refused(vec![200, 1, 7]));
        assert_eq!(decode_answer(&later), Ok(HelloResponse::Refused(Refusal::Unknown)));
    }

    #[test]
    fn nodes_use_the_newest_version_that_both_know() {
        let abilities = |lowest, highest| Abilities {
            lowest: Protocol(lowest),
            highest: Protocol(highest),
            levels: SupportedLevels::default(),
        };
        assert_eq!(abilities(3, 4).common_protocol(&abilities(3, 3)), Some(Protocol(3)));
        assert_eq!(abilities(3, 4).common_protocol(&abilities(4, 9)), Some(Protocol(4)));
        assert_eq!(abilities(3, 4).common_protocol(&abilities(5, 9)), None);
    }

    #[test]
    fn other_versions_and_other_programs_are_distinguished() {
        let sent = encode_hello(&hello(Lane::Data, None)).unwrap();
        let mut bytes = meta(&sent).to_vec();
        bytes[4] = 9;
        assert_eq!(decode_hello(&bytes), Err(HelloError::Version(9)));
        bytes[0] = b'G';
        assert_eq!(decode_hello(&bytes), Err(HelloError::Foreign));
    }

    #[test]
    fn nodes_of_the_same_cluster_are_accepted() {
        let me = identity(1, Some(CLUSTER));
        for lane in [Lane::Control, Lane::Data] {
            let known = Known { incarnation: Some(Incarnation(4)), ..KNOWN };
            assert_eq!(admit(&me, &hello(lane, Some(CLUSTER)), &known), Ok(()));
        }
    }

    #[test]
    fn a_blank_node_may_only_use_the_control_lane() {
        for (mine, yours) in [(None, None), (Some(CLUSTER), None), (None, Some(CLUSTER))] {
            let me = identity(1, mine);
            assert_eq!(admit(&me, &hello(Lane::Control, yours), &KNOWN), Ok(()));
            assert_eq!(admit(&me, &hello(Lane::Data, yours), &KNOWN), Err(Refusal::NoCluster));
        }
    }

    #[test]
    fn refusals_name_their_cause() {
        let me = identity(1, Some(CLUSTER));
        let hello = hello(Lane::Control, Some(CLUSTER));
        let refusal = |hello: &Hello, known: &Known| admit(&me, hello, known).unwrap_err().to_string();

        let wrong_node = Hello { to: NodeId(3), ..hello.clone() };
        assert!(
            refusal(&wrong_node, &KNOWN).contains("node 3 was expected at this address, but node 1 responds")
        );
        let unlisted = Known { is_listed: false, ..KNOWN };
        assert!(refusal(&hello, &unlisted).contains("not in the --peers of node 1"));
        let other_node = Hello { from: identity(2, Some(OTHER)), ..hello.clone() };
        assert!(refusal(&other_node, &KNOWN).contains("belongs to cluster"));
        let copy = Hello { from: Identity { replica: me.replica, ..hello.from }, ..hello.clone() };
        assert!(refusal(&copy, &KNOWN).contains("copies of the same data directory"));
        let newer = Known { incarnation: Some(Incarnation(5)), ..KNOWN };
        assert!(refusal(&hello, &newer).contains("start number 4"));
        let taken = Known { other_disk_runs: true, ..KNOWN };
        assert!(refusal(&hello, &taken).contains("node 2 is running with another data directory"));
        let mut old = hello.clone();
        old.about.abilities.levels = SupportedLevels::up_to(Level::SHARED_OBJECTS);
        let raised = Known { level: Level::SAFE_DEFAULTS, ..KNOWN };
        assert!(refusal(&old, &raised).contains("level 25 of helix.version"));
        assert_eq!(admit(&me, &hello, &raised), Ok(()));
        let other_node = Identity { cluster: None, ..hello.from };
        for lane in [Lane::Data, Lane::Bulk] {
            let other_node = Hello { lane, from: other_node, ..hello.clone() };
            assert!(
                refusal(&other_node, &KNOWN)
                    .contains("at least one of the nodes does not belong to a cluster")
            );
        }
    }

    #[test]
    fn a_disk_that_lacks_a_run_or_its_marks_is_a_restored_copy() {
        let earlier = EarlierRun { incarnation: Incarnation(3), process: 7, mark: 60 };
        let is_copy = |incarnation, process, mark| {
            let from = Identity { incarnation: Incarnation(incarnation), ..identity(2, Some(CLUSTER)) };
            earlier.is_missing_in(&from, &Introduction { process, mark, ..hello(Lane::Data, None).about })
        };
        assert!(is_copy(3, 8, 60), "two processes with the same number of starts");
        assert!(!is_copy(3, 7, 50), "the same process connects again");
        assert!(is_copy(4, 8, 59) && !is_copy(4, 8, 60));
        assert!(!is_copy(4, 0, 0), "the node has gone back to the first release");
        assert!(!is_copy(5, 8, 0), "the run in between may have been one of the first release");
        let me = identity(1, Some(CLUSTER));
        let known = Known { earlier: Some(earlier), ..KNOWN };
        let refused = admit(&me, &hello(Lane::Data, Some(CLUSTER)), &known);
        assert_eq!(refused, Err(Refusal::RestoredCopy { node: NodeId(2) }), "its mark is 50");
    }

    proptest! {
        #[test]
        fn decoding_random_bytes_never_panics(bytes in collection::vec(any::<u8>(), 0..100)) {
            let _ = decode_hello(&bytes);
            for format in [FIRST_FORMAT, FORMAT] {
                let framed = [&MAGIC[..], &format.to_le_bytes(), &bytes].concat();
                let _ = decode_hello(&framed);
                let _ = decode_answer(&framed);
            }
        }
    }
}
