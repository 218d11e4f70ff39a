//! What nodes ask each other about transactions, and for the console.

use std::collections::BTreeSet;
use std::time::Duration;

use helix_raft::GroupId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::transactions::call::Join;
use super::transactions::state::Member;
use crate::broker::Broker;
use crate::ids::NodeId;
use crate::ops::journal::ReportCall;
use crate::partition::batch::Marker;
use crate::versioned;

const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(320);

/// A request. Each may be repeated, and may arrive late.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NodeCall {
    /// From a partition's leader to the coordinator of this transactional id. The response is the
    /// transaction's number.
    Join(String, Join),
    /// From a coordinator to the leader of these partitions. The response says for each whether it has the
    /// marker.
    End(Marker, Vec<Member>),
    /// To the leader of this partition of `__transaction_state`. The response says whether this producer id
    /// may have an open transaction there.
    MayBeOpen(Member, i64),
    /// For the transactions that hold up consumers of the partitions that the node leads.
    Blocking,
    /// For the transactional ids of these producer ids.
    Ids(BTreeSet<i64>),
    /// For the offsets without a record at the ends of these partitions.
    EmptyEnds(Vec<GroupId>),
    /// For the times at which the records at these offsets were written.
    WrittenAt(Vec<(GroupId, i64)>),
    /// For what the console shows of the node.
    Report(ReportCall),
}

impl NodeCall {
    /// Sends it to another node; `None` without a response.
    pub(crate) async fn send<T: DeserializeOwned>(&self, broker: &Broker, to: NodeId) -> Option<T> {
        versioned::decode(&broker.call_node(to, versioned::encode(self).into()).await?).ok()
    }
}

/// The pauses between the attempts of a call.
pub(super) struct Backoff(Duration);

impl Backoff {
    pub(super) const fn new() -> Self {
        Self(FIRST_PAUSE)
    }

    pub(super) async fn pause(&mut self) {
        tokio::time::sleep(self.0).await;
        self.0 = LONGEST_PAUSE.min(2 * self.0);
    }
}
