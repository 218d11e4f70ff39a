//! The messages of the control lane, besides Raft messages.

use bytes::Bytes;
use helix_platform::durable::founded::{FoundedCluster, Founding};
use helix_platform::ids::{GroupId, NodeId, ReplicaId, Term};
use helix_raft::{Heartbeat, HeartbeatResponse};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::frame::{self, FrameError, FrameKind};

/// A message on the control lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlMessage {
    /// The sender's state in founding a cluster. Only this message and its response may pass between nodes
    /// that do not share a cluster yet.
    Founding(FoundingStatus),
    /// Shows that the sender is alive, with digests of the groups that it leads.
    Heartbeat(Heartbeat),
    /// Acknowledges a heartbeat.
    HeartbeatResponse(HeartbeatResponse),
    /// The leaders of these groups. If two messages differ about a group, the higher term wins.
    Leaders(Vec<LeaderDelta>),
    /// A metadata command for the receiver to propose.
    Request {
        /// Identifies the request in the reply; chosen by the sender.
        id: u64,
        /// The command, as the controller encodes it.
        command: Vec<u8>,
    },
    /// The result of a [`Self::Request`].
    Reply {
        /// Number of the request.
        id: u64,
        /// The result, as the controller encodes it.
        outcome: Vec<u8>,
    },
    /// A request to the leader of a group.
    LeaderRequest {
        /// Identifies the request in the response; chosen by the sender.
        id: u64,
        /// The request, as the broker encodes it.
        question: Vec<u8>,
    },
    /// The response to an [`Self::LeaderRequest`].
    LeaderResponse {
        /// Number of the request.
        id: u64,
        /// The response, as the broker encodes it.
        answer: Vec<u8>,
    },
    /// The sender has marked its disk. Shows later whether the disk was replaced by an older copy.
    Marked {
        /// The number of the mark.
        mark: u64,
    },
    /// The sender doesn't reach the node with this disk, and asks whether the receiver does.
    Missing(ReplicaId),
    /// The answer to [`Self::Missing`] of a node that does.
    Witnessed(Testimony),
    /// The response to [`Self::Founding`] if the receiver may join the sender's cluster.
    Invitation(FoundedCluster),
    /// The other nodes of the cluster with their addresses, for a node that lacks current metadata.
    Nodes(Vec<(NodeId, String)>),
}

/// What a node knows of one that the receiver doesn't reach.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Testimony {
    /// The disk of that node.
    pub replica: ReplicaId,
    /// How many other nodes the sender reaches.
    pub reached: u32,
    /// Groups that the node leads, or may have stopped leading. Further messages may have more.
    pub leaders: Vec<LeaderDelta>,
}

/// The leadership of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderDelta {
    /// The group.
    pub group: GroupId,
    /// The term.
    pub term: Term,
    /// The leader; `None` if it has just stepped down.
    pub leader: Option<ReplicaId>,
    /// The replicas that are in sync according to `replica.lag.time.max.ms`.
    pub in_sync: Vec<ReplicaId>,
}

impl ControlMessage {
    /// Whether this message may pass between nodes that do not share a cluster.
    #[must_use]
    pub(crate) const fn is_founding(&self) -> bool {
        matches!(self, Self::Founding(_) | Self::Invitation(_))
    }
}

/// A control message that only a later release knows. It is ignored.
#[derive(Debug, Error, PartialEq, Eq)]
#[error("a control message of a later release")]
pub struct UnknownControl;

/// Encodes a message as a frame.
///
/// # Errors
/// If the frame would exceed 4 GiB.
pub fn encode(message: &ControlMessage) -> Result<Bytes, FrameError> {
    let meta = postcard::to_vec(message).expect("messages of numbers, lists and enums always encode");
    frame::encode(FrameKind::Control, &meta)
}

/// Decodes the meta of a control frame.
///
/// # Errors
/// If it is not a message of this version.
pub fn decode(meta: &[u8]) -> Result<ControlMessage, UnknownControl> {
    match postcard::take_from_bytes(meta) {
        Ok((message, [])) => Ok(message),
        _ => Err(UnknownControl),
    }
}

/// What a node announces until it belongs to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundingStatus {
    /// The nodes of its `--peers` and itself, sorted; none if it only joins.
    pub peers: Vec<NodeId>,
    /// Its state, which is durable before the node announces it.
    pub founding: Founding,
}

#[cfg(test)]
mod tests {
    use proptest::collection;
    use proptest::prelude::{any, proptest};

    use super::*;

    #[test]
    fn messages_survive_encoding() {
        let delta = LeaderDelta {
            group: GroupId(5),
            term: Term(8),
            leader: Some(ReplicaId(u64::MAX)),
            in_sync: vec![ReplicaId(1), ReplicaId(2)],
        };
        for message in [
            ControlMessage::Missing(ReplicaId(3)),
            ControlMessage::Witnessed(Testimony {
                replica: ReplicaId(3),
                reached: 2,
                leaders: vec![delta.clone()],
            }),
            ControlMessage::Leaders(vec![delta]),
            ControlMessage::Request { id: 7, command: vec![1, 2, 3] },
            ControlMessage::Reply { id: 7, outcome: vec![] },
            ControlMessage::LeaderRequest { id: 8, question: vec![4] },
            ControlMessage::LeaderResponse { id: 8, answer: vec![] },
            ControlMessage::Marked { mark: 9 },
        ] {
            let frame = encode(&message).unwrap();
            assert_eq!(decode(&frame[frame::FRAME_HEADER_BYTES..]), Ok(message));
        }
    }

    #[test]
    fn messages_keep_their_bytes() {
        let (id, disk) = (7, ReplicaId(3));
        let delta = LeaderDelta { group: GroupId(5), term: Term(8), leader: Some(disk), in_sync: vec![disk] };
        let founded = FoundedCluster {
            cluster: helix_platform::ids::ClusterId::from_bytes([0; 16]),
            members: Vec::new(),
        };
        let (incarnation, to_incarnation) = (helix_raft::Incarnation(1), helix_raft::Incarnation(2));
        let heartbeat =
            Heartbeat { incarnation, to_incarnation, sequence: 3, sent_ms: 4, digests: vec![(5, 6)] };
        let response = HeartbeatResponse {
            incarnation,
            to_incarnation,
            sequence: 3,
            echo_sent_ms: 4,
            differing: vec![5],
        };
        let status = FoundingStatus { peers: vec![NodeId(1)], founding: Founding::Blank };
        let pinned: [(ControlMessage, &[u8]); 13] = [
            (ControlMessage::Founding(status), &[0, 1, 2, 0]),
            (ControlMessage::Heartbeat(heartbeat), &[1, 1, 2, 3, 4, 1, 5, 6]),
            (ControlMessage::HeartbeatResponse(response), &[2, 1, 2, 3, 4, 1, 5]),
            (ControlMessage::Leaders(vec![delta]), &[3, 1, 5, 8, 1, 3, 1, 3]),
            (ControlMessage::Request { id, command: vec![9] }, &[4, 7, 1, 9]),
            (ControlMessage::Reply { id, outcome: vec![9] }, &[5, 7, 1, 9]),
            (ControlMessage::LeaderRequest { id, question: vec![9] }, &[6, 7, 1, 9]),
            (ControlMessage::LeaderResponse { id, answer: vec![9] }, &[7, 7, 1, 9]),
            (ControlMessage::Marked { mark: 9 }, &[8, 9]),
            (ControlMessage::Missing(disk), &[9, 3]),
            (
                ControlMessage::Witnessed(Testimony { replica: disk, reached: 2, leaders: Vec::new() }),
                &[10, 3, 2, 0],
            ),
            (ControlMessage::Invitation(founded), &[11, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]),
            (ControlMessage::Nodes(vec![(NodeId(1), "a".to_owned())]), &[12, 1, 2, 1, b'a']),
        ];
        for (message, bytes) in pinned {
            assert_eq!(postcard::to_vec(&message).unwrap(), bytes, "{message:?}");
        }
    }

    proptest! {
        #[test]
        fn decoding_random_bytes_never_panics(bytes in collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(&bytes);
        }
    }
}
