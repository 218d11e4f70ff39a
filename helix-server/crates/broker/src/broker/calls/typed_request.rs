//! The requests on the control lane that declare the type of their response.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::env::clock::Reading;
use helix_platform::ops::readiness::Turn;
use helix_platform::ops::reports::tier::{StoreReport, TierReport, TierSample};
use helix_platform::versioned;
use helix_raft::{GroupId, Incarnation, ReplicaId};
use helix_replication::cluster::health::{HealthReport, Impaired};
use helix_replication::peers::handshake::hello::Protocol;
use helix_replication::tier::via_store::layout::Portion;
use helix_replication::tier::via_store::transfer::Failure;
use serde::{Deserialize, Serialize};

use super::returns::Returns;
use crate::broker::moves::load::{Detail, DiskLoad};

/// The version byte of an encoded [`TypedRequest`].
pub(super) const TYPED: u8 = 2;

/// A request to another node. A variant and its response never change, and new variants are appended.
#[derive(Serialize, Deserialize)]
pub(crate) enum TypedRequest {
    /// Report the size and the traffic of the node's replicas, and the room on its disk.
    Load(Detail, Returns<DiskLoad>),
    /// Report the tiering state of these partitions.
    TierReports(BTreeSet<GroupId>, Returns<Vec<(GroupId, TierReport)>>),
    /// Report the tiering state of the whole node.
    TierSample(Returns<TierSample>),
    /// Report the leader epoch and the log start of those of these partitions that the node leads.
    LogStarts(Vec<GroupId>, Returns<BTreeMap<GroupId, (i32, i64)>>),
    /// Report the node's conditions and clock. [`Self::HealthWithStore`] has taken its place.
    Health(Returns<(HealthReport, Reading)>),
    /// Accept the last step of the node's clock.
    AcceptClock(Returns<()>),
    /// Report the node's conditions and clock, and what the node sees in object storage.
    HealthWithStore(Returns<(HealthReport, Reading, Option<StoreReport>)>),
    /// This process on this disk is stopping.
    Stopping(ReplicaId, Incarnation, Returns<()>),
    /// Report a digest of the leaderships of this disk, as the node knows them.
    LeadersDigest(ReplicaId, Returns<u64>),
    /// Name the replicas whose log directory is offline or full.
    Impaired(Returns<Impaired>),
    /// Report which of this disk's listed offline replicas may be copied anew, with the size of each.
    Refill(ReplicaId, Vec<GroupId>, Returns<Vec<(GroupId, u64)>>),
    /// Download a part of a shared object, for the references that follow.
    Download(Portion, Returns<Result<(), Failure>>),
    /// Report how far the node is with its stop, and for how many milliseconds it has been ready, if it is.
    StopTurn(Returns<(Turn, Option<u64>)>),
}

impl TypedRequest {
    /// The protocol version below which no node knows this request. Such nodes don't get the request.
    pub(super) const fn since(&self) -> Protocol {
        match self {
            Self::Load(..)
            | Self::TierReports(..)
            | Self::TierSample(_)
            | Self::LogStarts(..)
            | Self::Health(_)
            | Self::AcceptClock(_)
            | Self::HealthWithStore(_)
            | Self::Stopping(..)
            | Self::LeadersDigest(..)
            | Self::Impaired(_)
            | Self::Refill(..)
            | Self::Download(..) => Protocol::OLDEST,
            Self::StopTurn(_) => Protocol::SAFE_DEFAULTS,
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        versioned::encode_as(TYPED, self)
    }
}

#[cfg(test)]
mod tests {
    use helix_kafka::batch::reference::{ObjectId, Reference};
    use helix_platform::variants::assert_pinned;

    use super::*;

    const GROUP: GroupId = GroupId(7);
    const DISK: ReplicaId = ReplicaId(9);

    /// Encodes a request, and checks that the serving node can decode it.
    fn bytes<T>(request: impl FnOnce(Returns<T>) -> TypedRequest) -> Vec<u8> {
        let bytes = Returns::request(request).encode();
        assert_eq!(versioned::decode_rest::<TypedRequest>(&bytes[1..]).unwrap().encode(), bytes);
        bytes
    }

    #[test]
    fn typed_requests_keep_their_bytes() {
        assert_pinned::<TypedRequest>(13);
        assert_eq!(bytes(|it| TypedRequest::Load(Detail::Sizes, it)), [2, 0, 1]);
        assert_eq!(bytes(|it| TypedRequest::TierReports([GROUP].into(), it)), [2, 1, 1, 7]);
        assert_eq!(bytes(TypedRequest::TierSample), [2, 2]);
        assert_eq!(bytes(|it| TypedRequest::LogStarts(vec![GROUP], it)), [2, 3, 1, 7]);
        assert_eq!(bytes(TypedRequest::Health), [2, 4]);
        assert_eq!(bytes(TypedRequest::AcceptClock), [2, 5]);
        assert_eq!(bytes(TypedRequest::HealthWithStore), [2, 6]);
        assert_eq!(bytes(|it| TypedRequest::Stopping(DISK, Incarnation(3), it)), [2, 7, 9, 3]);
        assert_eq!(bytes(|it| TypedRequest::LeadersDigest(DISK, it)), [2, 8, 9]);
        assert_eq!(bytes(TypedRequest::Impaired), [2, 9]);
        assert_eq!(bytes(|it| TypedRequest::Refill(DISK, vec![GROUP], it)), [2, 10, 9, 1, 7]);
        assert_eq!(bytes(TypedRequest::StopTurn), [2, 12]);
        assert_eq!(versioned::encode(&[Turn::Stays, Turn::Waits, Turn::Stops]), [1, 0, 1, 2]);
        let range = Reference { object: ObjectId([5; 16]), position: 1, length: 2 };
        let download = bytes(|it| TypedRequest::Download(Portion { range, crc32: 3, own_bytes: 4 }, it));
        assert_eq!(download, [&[2, 11][..], &[5; 16], &[1, 2, 3, 4]].concat());
    }

    #[test]
    fn a_response_is_a_version_byte_and_its_value() {
        let request = versioned::decode_rest::<TypedRequest>(&[3, 1, 7]).unwrap();
        let TypedRequest::LogStarts(_, returns) = request else { panic!("another request") };
        assert_eq!(returns.encode(&BTreeMap::from([(GROUP, (2, 3))])).into_bytes(), [1, 1, 7, 4, 6]);
    }
}
