//! What nodes ask each other about transactions, schemas and share groups, and for the console.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use helix_raft::GroupId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::groups::share::call::{LeaderCall, LeaderResponse};
use super::groups::share::progress::Ends;
use super::schema_registry::Forwarded;
use super::share::given_up::GivenUpRun;
use super::share::held::Held;
use super::transactions::call::{Join, Request, TransactionError};
use super::transactions::state::Member;
use crate::backoff::Backoff;
use crate::broker::Broker;
use crate::ids::NodeId;
use crate::ops::journal::ReportCall;
use crate::ops::node_access::NodeAccess;
use crate::ops::transaction_report::BlockingTransaction;
use crate::partition::batch::Marker;
use crate::schemas::rest::RestResponse;
use crate::versioned;

/// The pauses between the attempts of a call.
pub(super) const CALL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(320));

/// A partition, and an offset in it.
pub(crate) type Place = (GroupId, i64);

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
    WrittenAt(Vec<Place>),
    /// For what the console shows of the node.
    Report(ReportCall),
    /// From the former coordinator of this transactional id, with its leader epoch. The response is as for
    /// `Join`.
    PassOn(String, Request, i32),
    /// For what consumers have yet to read of these partitions.
    Unread(BTreeSet<GroupId>),
    /// To the leader of `_schemas`. Only some may be repeated.
    Schemas(Forwarded),
    /// From a partition's leader to the coordinator of this share group.
    Progress(String, Member, LeaderCall),
    /// A batch for the leader of this partition. The response says why it may not be written.
    DeadLetters(Member, Vec<u8>),
    /// For the open records of this share group in these topics.
    Held(String, BTreeSet<String>),
    /// For the offsets after the last records of those of these partitions that the node leads.
    RecordsEnds(Vec<GroupId>),
    /// To the replicas of a partition: where it ended when this share group first fetched, until that is
    /// stored.
    FirstFetch(String, GroupId, Option<Ends>),
    /// For the last records that this share group has given up in these topics.
    GivenUp(String, BTreeSet<String>),
    /// For what only the node knows of its users and ports.
    Access,
}

/// The response to [`NodeCall::Unread`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UnreadOnNode {
    pub(crate) first: BTreeMap<GroupId, i64>,
    /// How many coordinators of groups have contributed.
    pub(crate) coordinators: usize,
}

/// Another node, with a method for each [`NodeCall`]. Each returns `None` without a response.
pub(crate) struct Callee<'a> {
    broker: &'a Broker,
    node: NodeId,
}

impl<'a> Callee<'a> {
    pub(crate) const fn new(broker: &'a Broker, node: NodeId) -> Self {
        Self { broker, node }
    }

    pub(crate) async fn join(self, id: &str, join: Join) -> Option<Result<u64, TransactionError>> {
        self.ask(NodeCall::Join(id.to_owned(), join)).await
    }

    pub(super) async fn pass_on(
        self,
        id: &str,
        request: Request,
        epoch: i32,
    ) -> Option<Result<u64, TransactionError>> {
        self.ask(NodeCall::PassOn(id.to_owned(), request, epoch)).await
    }

    pub(crate) async fn unread(self, groups: BTreeSet<GroupId>) -> Option<UnreadOnNode> {
        self.ask(NodeCall::Unread(groups)).await
    }

    pub(crate) async fn end(self, marker: Marker, members: Vec<Member>) -> Option<Vec<bool>> {
        self.ask(NodeCall::End(marker, members)).await
    }

    pub(crate) async fn may_be_open(self, partition: Member, producer_id: i64) -> Option<bool> {
        self.ask(NodeCall::MayBeOpen(partition, producer_id)).await
    }

    pub(crate) async fn blocking(self) -> Option<Vec<BlockingTransaction>> {
        self.ask(NodeCall::Blocking).await
    }

    pub(crate) async fn ids(self, producer_ids: BTreeSet<i64>) -> Option<Vec<(i64, String)>> {
        self.ask(NodeCall::Ids(producer_ids)).await
    }

    pub(crate) async fn empty_ends(self, groups: Vec<GroupId>) -> Option<Vec<(GroupId, Range<i64>)>> {
        self.ask(NodeCall::EmptyEnds(groups)).await
    }

    pub(crate) async fn written_at(self, places: Vec<Place>) -> Option<Vec<(Place, i64)>> {
        self.ask(NodeCall::WrittenAt(places)).await
    }

    pub(super) async fn schemas(self, call: Forwarded, limit: Duration) -> Option<Option<RestResponse>> {
        let body = versioned::encode(&NodeCall::Schemas(call)).into();
        versioned::decode(&self.broker.call_node_within(self.node, body, limit).await?).ok()
    }

    pub(super) async fn progress(
        self,
        group: &str,
        partition: Member,
        call: LeaderCall,
    ) -> Option<LeaderResponse> {
        self.ask(NodeCall::Progress(group.to_owned(), partition, call)).await
    }

    pub(super) async fn dead_letters(self, partition: Member, batch: Vec<u8>) -> Option<Result<(), String>> {
        self.ask(NodeCall::DeadLetters(partition, batch)).await
    }

    pub(crate) async fn held(self, group: &str, topics: BTreeSet<String>) -> Option<Held> {
        self.ask(NodeCall::Held(group.to_owned(), topics)).await
    }

    pub(crate) async fn first_fetch(self, group: &str, partition: GroupId, ends: Option<Ends>) -> Option<()> {
        self.ask(NodeCall::FirstFetch(group.to_owned(), partition, ends)).await
    }

    pub(crate) async fn given_up(self, group: &str, topics: BTreeSet<String>) -> Option<Vec<GivenUpRun>> {
        self.ask(NodeCall::GivenUp(group.to_owned(), topics)).await
    }

    pub(crate) async fn access(self) -> Option<NodeAccess> {
        self.ask(NodeCall::Access).await
    }

    pub(crate) async fn records_ends(self, groups: Vec<GroupId>) -> Option<Vec<(GroupId, i64)>> {
        self.ask(NodeCall::RecordsEnds(groups)).await
    }

    /// Still encoded: `monitor::reports` has the types, and a function for each.
    pub(crate) async fn report(self, call: ReportCall) -> Option<Bytes> {
        self.send(NodeCall::Report(call)).await
    }

    async fn ask<T: DeserializeOwned>(self, call: NodeCall) -> Option<T> {
        versioned::decode(&self.send(call).await?).ok()
    }

    async fn send(self, call: NodeCall) -> Option<Bytes> {
        self.broker.call_node(self.node, versioned::encode(&call).into()).await
    }
}
