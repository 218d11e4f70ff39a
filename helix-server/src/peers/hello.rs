//! The handshake: who opens a connection, its lane, and whether the node accepts it. Pure.

use bytes::{BufMut, Bytes, BytesMut};
use helix_raft::planted;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::frame::{self, FrameError, FrameKind};
use crate::config::HostPort;
use crate::ids::{ClusterId, Incarnation, NodeId, ReplicaId};
use crate::levels::{Level, SupportedLevels};
use crate::ops::recovery_plan::{REFUSED_DIRECTORY_ADVICE, REMOVED_DIRECTORY_ADVICE};

const MAGIC: [u8; 4] = *b"HLXP";

/// A version of the messages between nodes. Two nodes use the highest one that both know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Protocol(pub u16);

impl Protocol {
    /// The first release. Its nodes accept no other version, and nothing that they don't know.
    pub const FIRST: Self = Self(3);
    /// Nodes ignore messages that they don't know.
    pub const TOLERANT: Self = Self(4);
    /// Adds requests in the name of users, and those for high watermarks.
    pub const QUERIES: Self = Self(5);
    /// Adds questions about nodes that the sender doesn't reach.
    pub const WITNESSES: Self = Self(6);
    /// Adds the question about logs that precedes a forced takeover.
    pub const TAKEOVERS: Self = Self(7);
    /// Adds invitations, the addresses of nodes, and the question about a node's load.
    pub const MOVES: Self = Self(8);
    /// Adds the question about a node's disk.
    pub const HEALING: Self = Self(9);
    /// Adds the question about a node's conditions and clock.
    pub const CONDITIONS: Self = Self(10);
    /// Adds what a node sees in the store of tiered topics.
    pub const STORES: Self = Self(11);
    /// Adds the question about what a node knows of the sender's leaderships.
    pub const DIGESTS: Self = Self(12);
    /// Adds further connections of the data and bulk lanes.
    pub const STREAMS: Self = Self(13);
    /// Adds the questions about replicas whose log directory is offline or full.
    pub const LOG_DIRS: Self = Self(14);
    /// Adds sizes in object storage, and requests about settings and deletions in the name of users.
    pub const ADMINISTRATION: Self = Self(15);
    /// Adds probes of the speed of a link.
    pub const PROBES: Self = Self(16);
    /// Adds probes in the other direction, and the questions of a recovery.
    pub const RECOVERY: Self = Self(17);
    /// Adds the calls that keep default settings safe, such as the question about hanging transactions.
    pub const SAFE_DEFAULTS: Self = Self(18);
    /// Adds the question how far lost partitions may have got.
    pub const GAPS: Self = Self(19);
    /// The newest version that this release knows.
    pub const NEWEST: Self = Self::GAPS;
}

/// The format of a hello and of its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HelloFormat {
    /// That of [`Protocol::FIRST`].
    First,
    /// Names what the sender knows. Later releases keep this format and only append fields, which earlier
    /// ones ignore.
    Extensible,
}

impl HelloFormat {
    const fn number(self) -> u16 {
        match self {
            Self::First => Protocol::FIRST.0,
            Self::Extensible => Protocol::TOLERANT.0,
        }
    }

    fn of(number: u16) -> Option<Self> {
        [Self::First, Self::Extensible].into_iter().find(|format| format.number() == number)
    }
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
        Self { lowest: Protocol::FIRST, highest: Protocol::NEWEST, levels }
    }

    /// Those of the first release, which does not name them.
    #[must_use]
    pub fn of_first_release() -> Self {
        let only = Protocol::FIRST;
        Self { lowest: only, highest: only, levels: SupportedLevels::up_to(Level::FIRST) }
    }

    /// The version that two nodes use; `None` if they have none in common.
    #[must_use]
    pub fn common_protocol(&self, other: &Self) -> Option<Protocol> {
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
    pub fn shares_cluster_with(&self, other: &Self) -> bool {
        self.cluster.is_some() && self.cluster == other.cluster
    }
}

/// The last process that was seen on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierRun {
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Its [`Introduction::process`].
    pub process: u64,
    /// Its last [`Introduction::mark`].
    pub mark: u64,
}

impl EarlierRun {
    /// The same as [`Self::is_missing_in`]. Above the first level every run keeps the marks, so further
    /// starts hide nothing.
    pub(super) fn is_missing_at(&self, level: Level, from: &Identity, about: &Introduction) -> bool {
        self.is_missing_in(from, about)
            || (level > Level::FIRST
                && self.incarnation < from.incarnation
                && about.process != 0
                && about.mark < self.mark)
    }

    /// Whether the disk was replaced by a copy of an earlier state since that run. A copy lacks records, and
    /// votes.
    #[must_use]
    pub const fn is_missing_in(&self, from: &Identity, about: &Introduction) -> bool {
        if self.incarnation.get() == from.incarnation.get() {
            // Every start on a disk has a number of its own.
            return self.process != about.process && self.process != 0 && about.process != 0;
        }
        // The first release tells no mark, and leaves none. A run in between may have been one of it.
        about.process != 0 && self.incarnation.get() + 1 == from.incarnation.get() && about.mark < self.mark
    }
}

/// What a node says of itself besides its identity. The first release says nothing.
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
    /// That of a node of the first release.
    #[must_use]
    pub fn of_first_release() -> Self {
        Self { abilities: Abilities::of_first_release(), process: 0, mark: 0 }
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
    /// Where it is reached, for nodes that don't know it yet. Earlier releases don't say.
    pub address: Option<String>,
}

/// The last fields of a hello, which most lack.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HelloEnd {
    pub(super) stream: usize,
    /// The sender has heard that it was given up, but its majority has served without a break.
    pub(super) is_of_majority: bool,
}

/// The response to a hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HelloResponse {
    /// The connection is accepted. Holds the identity of the responding node, and what it says of itself.
    Welcome(Identity, Introduction),
    /// The connection is refused and closed.
    Refused(Refusal),
}

/// A response in [`HelloFormat::First`].
#[derive(Serialize, Deserialize)]
enum FirstResponse {
    Welcome(Identity),
    Refused(Refusal),
}

/// A response in [`HelloFormat::Extensible`].
#[derive(Serialize, Deserialize)]
enum ExtensibleResponse {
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
pub(super) fn admit_stranger(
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
pub fn encode_hello(hello: &Hello, format: HelloFormat) -> Result<Bytes, FrameError> {
    encode_stream_hello(hello, HelloEnd::default(), format)
}

/// The first stream is not named.
pub(super) fn encode_stream_hello(
    hello: &Hello,
    HelloEnd { stream, is_of_majority }: HelloEnd,
    format: HelloFormat,
) -> Result<Bytes, FrameError> {
    let Hello { lane, from, to, about, address } = hello;
    let meta = match format {
        HelloFormat::First => encode(format, &(lane, from, to)),
        HelloFormat::Extensible if is_of_majority => {
            encode(format, &(lane, from, to, about, address, stream, true))
        }
        HelloFormat::Extensible if stream > 0 => encode(format, &(lane, from, to, about, address, stream)),
        HelloFormat::Extensible => encode(format, &(lane, from, to, about, address)),
    };
    frame::encode(FrameKind::Hello, &meta)
}

/// Encodes a response as a frame, in the format of the hello.
///
/// # Errors
/// Never in practice, because a response is short.
pub fn encode_answer(response: &HelloResponse, format: HelloFormat) -> Result<Bytes, FrameError> {
    let meta = match (format, response) {
        (HelloFormat::First, HelloResponse::Welcome(identity, _)) => {
            encode(format, &FirstResponse::Welcome(*identity))
        }
        (HelloFormat::First, HelloResponse::Refused(refusal)) => {
            encode(format, &FirstResponse::Refused(refusal.for_first_release()))
        }
        (HelloFormat::Extensible, HelloResponse::Welcome(identity, about)) => {
            encode(format, &ExtensibleResponse::Welcome(*identity, about.clone()))
        }
        (HelloFormat::Extensible, HelloResponse::Refused(refusal)) => {
            encode(format, &ExtensibleResponse::Refused(to_bytes(refusal)))
        }
    };
    frame::encode(FrameKind::HelloResponse, &meta)
}

impl Refusal {
    /// The reason that the first release knows and that leads its operator to the same action.
    const fn for_first_release(self) -> Self {
        match self {
            Self::BelowLevel { .. }
            | Self::NodeIsRunning { .. }
            | Self::RestoredCopy { .. }
            | Self::Removed { .. }
            | Self::NeedsTls
            | Self::TooEarly { .. }
            | Self::Unknown => Self::OtherVersion,
            known => known,
        }
    }
}

/// Decodes the meta of a hello frame.
///
/// # Errors
/// If it is not a hello, or only a later release could read it.
pub fn decode_hello(meta: &[u8]) -> Result<(Hello, HelloFormat), HelloError> {
    decode_stream_hello(meta).map(|(hello, _, format)| (hello, format))
}

pub(super) fn decode_stream_hello(meta: &[u8]) -> Result<(Hello, HelloEnd, HelloFormat), HelloError> {
    let ((format, body), mut end) = (split(meta)?, HelloEnd::default());
    let hello = match format {
        HelloFormat::First => {
            let (lane, from, to) = whole(body)?;
            Hello { lane, from, to, about: Introduction::of_first_release(), address: None }
        }
        HelloFormat::Extensible => {
            let ((lane, from, to, about), rest) =
                postcard::take_from_bytes(body).map_err(|_| HelloError::Foreign)?;
            end.stream = beginning::<(Option<&str>, usize)>(rest).map_or(0, |(_, stream)| stream);
            end.is_of_majority = beginning::<(Option<&str>, usize, bool)>(rest).is_ok_and(|(.., it)| it);
            let address = beginning::<Option<String>>(rest).ok().flatten();
            let address = address.filter(|address| address.parse::<HostPort>().is_ok());
            Hello { lane, from, to, about, address }
        }
    };
    Ok((hello, end, format))
}

/// Decodes the meta of a response frame.
///
/// # Errors
/// If it is not a response, or only a later release could read it.
pub fn decode_answer(meta: &[u8]) -> Result<HelloResponse, HelloError> {
    let (format, body) = split(meta)?;
    Ok(match format {
        HelloFormat::First => match whole(body)? {
            FirstResponse::Welcome(identity) => {
                HelloResponse::Welcome(identity, Introduction::of_first_release())
            }
            FirstResponse::Refused(refusal) => HelloResponse::Refused(refusal),
        },
        HelloFormat::Extensible => match beginning(body)? {
            ExtensibleResponse::Welcome(identity, about) => HelloResponse::Welcome(identity, about),
            ExtensibleResponse::Refused(refusal) => {
                HelloResponse::Refused(beginning(&refusal).unwrap_or(Refusal::Unknown))
            }
        },
    })
}

fn to_bytes<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("numbers, short texts and enums always encode")
}

fn encode<T: Serialize>(format: HelloFormat, value: &T) -> BytesMut {
    let body = to_bytes(value);
    let mut meta = BytesMut::with_capacity(6 + body.len());
    meta.put_slice(&MAGIC);
    meta.put_u16_le(format.number());
    meta.put_slice(&body);
    meta
}

fn split(meta: &[u8]) -> Result<(HelloFormat, &[u8]), HelloError> {
    let (magic, rest) = meta.split_first_chunk().ok_or(HelloError::Foreign)?;
    let (number, body) = rest.split_first_chunk().ok_or(HelloError::Foreign)?;
    let number = u16::from_le_bytes(*number);
    if *magic != MAGIC {
        return Err(HelloError::Foreign);
    }
    Ok((HelloFormat::of(number).ok_or(HelloError::Version(number))?, body))
}

/// Decodes a value that fills `body`.
fn whole<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, HelloError> {
    match postcard::take_from_bytes(body) {
        Ok((value, [])) => Ok(value),
        _ => Err(HelloError::Foreign),
    }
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
        let frame = encode_hello(&new, HelloFormat::Extensible).unwrap();
        assert_eq!(decode_hello(meta(&frame)), Ok((new, HelloFormat::Extensible)));
    }

    #[test]
    fn hellos_and_responses_survive_encoding() {
        let sent = hello(Lane::Data, Some(CLUSTER));
        let (first, extensible) = (HelloFormat::First, HelloFormat::Extensible);
        assert_eq!(
            decode_hello(meta(&encode_hello(&sent, extensible).unwrap())),
            Ok((sent.clone(), extensible))
        );
        let from_first = Hello { about: Introduction::of_first_release(), ..sent.clone() };
        assert_eq!(decode_hello(meta(&encode_hello(&sent, first).unwrap())), Ok((from_first, first)));
        for response in [
            HelloResponse::Welcome(identity(1, None), sent.about),
            HelloResponse::Refused(Refusal::SameDisk),
            HelloResponse::Refused(Refusal::NodeIsRunning { node: NodeId(3) }),
        ] {
            let frame = encode_answer(&response, extensible).unwrap();
            assert!(frame.len() < MAX_HELLO_BYTES);
            assert_eq!(decode_answer(meta(&frame)), Ok(response));
        }
    }

    /// These bytes were written by the first release.
    #[test]
    fn the_first_format_does_not_change() {
        let sent = hello(Lane::Data, None);
        let bytes = meta(&encode_hello(&sent, HelloFormat::First).unwrap()).to_vec();
        assert_eq!(bytes, b"HLXP\x03\0\x01\x04\xc8\x01\x04\0\x02");
        let answer = HelloResponse::Refused(Refusal::BelowLevel { level: Level::SECOND, node: NodeId(2) });
        let bytes = meta(&encode_answer(&answer, HelloFormat::First).unwrap()).to_vec();
        assert_eq!(bytes, b"HLXP\x03\0\x01\x05", "reads as a refusal of its version");
    }

    #[test]
    fn fields_and_refusals_of_later_releases_are_tolerated() {
        let sent = hello(Lane::Control, Some(CLUSTER));
        let mut bytes = meta(&encode_hello(&sent, HelloFormat::Extensible).unwrap()).to_vec();
        bytes.extend(*b"more");
        assert_eq!(decode_hello(&bytes), Ok((sent, HelloFormat::Extensible)));
        let later = encode(HelloFormat::Extensible, &ExtensibleResponse::Refused(vec![200, 1, 7]));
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
        let sent = encode_hello(&hello(Lane::Data, None), HelloFormat::Extensible).unwrap();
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
        let old = Hello { about: Introduction::of_first_release(), ..hello.clone() };
        let raised = Known { level: Level::SECOND, ..KNOWN };
        assert!(refusal(&old, &raised).contains("level 2 of helix.version"));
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
            for format in [HelloFormat::First, HelloFormat::Extensible] {
                let framed = [&MAGIC[..], &format.number().to_le_bytes(), &bytes].concat();
                let _ = decode_hello(&framed);
                let _ = decode_answer(&framed);
            }
        }
    }
}
