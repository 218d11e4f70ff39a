//! What nodes ask each other about transactions, schemas and share groups, and for the console.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::Marker;
use helix_platform::backoff::Backoff;
use helix_platform::ids::NodeId;
use helix_platform::ops::journal::{Excerpt, RackRates, Stall};
use helix_platform::ops::reports::force_election::Forced;
use helix_platform::ops::reports::node_access::NodeAccess;
use helix_platform::ops::reports::transactions::BlockingTransaction;
use helix_platform::ops::reports::via_store::SharedRates;
use helix_platform::versioned;
use helix_raft::{GroupId, ReplicaId};
use helix_replication::controller::levels::migration::Consent;
use helix_replication::controller::recovery::rules::{Readings, Survey};
use helix_replication::peers::handshake::hello::Protocol;
use helix_schemas::rest::RestResponse;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::groups::share::call::{LeaderCall, LeaderResponse};
use super::groups::share::progress::Ends;
use super::schema_registry::Forwarded;
use super::share::archived::ArchivedRun;
use super::share::held::Held;
use super::transactions::call::{Join, Request, TransactionError};
use super::transactions::fate::{Fate, Overdue};
use super::transactions::state::Member;
use crate::broker::Broker;
use crate::broker::calls::node_calls::RESPONSE_TIMEOUT;
use crate::broker::calls::returns::Returns;
use crate::broker::usage::{RemoteUsage, Usage};

/// The pauses between the attempts of a call.
pub(super) const CALL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(320));

/// A partition, and an offset in it.
pub type Place = (GroupId, i64);

/// A request to another node, which may be repeated and may arrive late. A variant and its response never
/// change, and new variants are appended.
#[derive(Serialize, Deserialize)]
pub enum NodeCall {
    /// A partition's leader adds partitions to the transaction of this transactional id, or verifies them.
    /// The coordinator responds with the transaction's number.
    Join(String, Join, Returns<Result<u64, TransactionError>>),
    /// A coordinator sends a marker to the leader of these partitions. The response says for each partition
    /// whether it has the marker.
    End(Marker, Vec<Member>, Returns<Vec<bool>>),
    /// Asks the leader of this partition of `__transaction_state` whether this producer id may have an open
    /// transaction there.
    MayBeOpen(Member, i64, Returns<bool>),
    /// Asks for the transactions that hold up consumers of the partitions that the node leads.
    Blocking(Returns<Vec<BlockingTransaction>>),
    /// Asks for the transactional ids of these producer ids.
    Ids(BTreeSet<i64>, Returns<Vec<(i64, String)>>),
    /// Asks for the offsets without a record at the ends of these partitions.
    EmptyEnds(Vec<GroupId>, Returns<Vec<(GroupId, Range<i64>)>>),
    /// Asks for the times at which the records at these offsets were written.
    WrittenAt(Vec<Place>, Returns<Vec<(Place, i64)>>),
    /// Asks for what the console shows of the node. Each report declares its own response.
    Report(ReportCall),
    /// The former coordinator of this transactional id forwards a request, with its leader epoch. The new
    /// coordinator responds with the transaction's number.
    PassOn(String, Request, i32, Returns<Result<u64, TransactionError>>),
    /// Asks what consumers have yet to read of these partitions. Only 0.4.0 and earlier releases send it.
    Unread(BTreeSet<GroupId>, Returns<UnreadOnNode>),
    /// Forwards a request of the schema registry to the leader of `_schemas`. Only some of these requests may
    /// be repeated.
    Schemas(Forwarded, Returns<Option<RestResponse>>),
    /// A partition's leader loads or stores its progress at the coordinator of this share group.
    Progress(String, Member, LeaderCall, Returns<LeaderResponse>),
    /// Sends a batch to the leader of this partition. An error says why the batch may not be written.
    DeadLetters(Member, Vec<u8>, Returns<Result<(), String>>),
    /// Asks for the open records of this share group in these topics.
    Held(String, BTreeSet<String>, Returns<Held>),
    /// Asks for the offsets after the last records of those of these partitions that the node leads.
    RecordsEnds(Vec<GroupId>, Returns<Vec<(GroupId, i64)>>),
    /// Tells a replica where its partition ended when this share group first fetched. The replica remembers
    /// those offsets until they are stored.
    FirstFetch(String, GroupId, Option<Ends>, Returns<()>),
    /// Asks for the last records that this share group has archived in these topics.
    Archived(String, BTreeSet<String>, Returns<Vec<ArchivedRun>>),
    /// Asks for what only the node knows of its users and ports.
    Access(Returns<NodeAccess>),
    /// Carries bytes without a meaning, so that the caller learns how long they take.
    Probe(String, Returns<()>),
    /// Asks for how long the nodes have been down that the node misses.
    Outages(Returns<Vec<(ReplicaId, Option<Duration>)>>),
    /// Asks where the readable part of a compacted partition would go on, if this offset is corrupt there.
    DamageEnd(GroupId, i64, Returns<Option<i64>>),
    /// Asks for so many bytes without a meaning.
    FetchProbe(u32, Returns<String>),
    /// Asks the coordinator of this partition whether it has committed the last transaction of this producer.
    HasCommitted(Member, i64, Returns<bool>),
    /// Asks for the node's replicas that have no leader.
    Survey(Returns<Survey>),
    /// Forces these groups without the replicas of these lost nodes. It may be repeated.
    Force(Vec<GroupId>, BTreeSet<NodeId>, Returns<Result<Vec<(GroupId, Forced)>, String>>),
    /// Asks for the node's files of a bug report.
    BugReport(Returns<BTreeMap<String, String>>),
    /// Lets the damaged replicas of these groups vote in forced elections. It may be repeated.
    AllowVotes(Vec<GroupId>, Returns<Result<(), String>>),
    /// Asks the coordinator of this partition what becomes of these transactions.
    Fates(Member, Vec<Overdue>, Returns<Option<Vec<Fate>>>),
    /// Asks how far these partitions may have got before they lost records.
    Readings(BTreeSet<GroupId>, Returns<Readings>),
    /// Asks whether the node has served without a break since it lost this one.
    HasOutlasted(NodeId, Returns<bool>),
    /// Asks whether the node may migrate data of an earlier feature level.
    Consent(Returns<Consent>),
}

/// What a node asks another one for the console.
#[derive(Serialize, Deserialize)]
pub enum ReportCall {
    /// Asks for the node's own journal entries since this time. Without a time, asks for all that it knows.
    History(Option<i64>, Returns<Excerpt>),
    /// Asks for the stalled consumers that the node knows of.
    Stalls(Returns<Vec<Stall>>),
    /// Asks for the node's disk usage and traffic. [`Self::WholeUsage`] has taken its place.
    Usage(Returns<Usage>),
    /// Asks for the traffic that leaves the node's rack.
    Racks(Returns<Option<RackRates>>),
    /// Asks for the node's disk usage and traffic, and for what its replicas have in object storage.
    WholeUsage(Returns<(Usage, RemoteUsage)>),
    /// Asks what replication through the store saves and costs on the node.
    SharedObjects(Returns<Option<SharedRates>>),
    /// The same as [`Self::WholeUsage`] for the topic with this name, and without the disk.
    TopicUsage(String, Returns<(Usage, RemoteUsage)>),
}

impl NodeCall {
    /// The protocol version below which no node knows this call. Such nodes don't get the call.
    const fn since(&self) -> Protocol {
        match self {
            Self::Join(..)
            | Self::End(..)
            | Self::MayBeOpen(..)
            | Self::Blocking(_)
            | Self::Ids(..)
            | Self::EmptyEnds(..)
            | Self::WrittenAt(..)
            | Self::Report(
                ReportCall::History(..)
                | ReportCall::Stalls(_)
                | ReportCall::Usage(_)
                | ReportCall::Racks(_)
                | ReportCall::WholeUsage(_)
                | ReportCall::SharedObjects(_),
            )
            | Self::PassOn(..)
            | Self::Unread(..)
            | Self::Schemas(..)
            | Self::Progress(..)
            | Self::DeadLetters(..)
            | Self::Held(..)
            | Self::RecordsEnds(..)
            | Self::FirstFetch(..)
            | Self::Archived(..)
            | Self::Access(_)
            | Self::Probe(..)
            | Self::Outages(_)
            | Self::DamageEnd(..)
            | Self::FetchProbe(..)
            | Self::HasCommitted(..)
            | Self::Survey(_)
            | Self::Force(..)
            | Self::AllowVotes(..)
            | Self::BugReport(_) => Protocol::OLDEST,
            Self::Fates(..) => Protocol::SAFE_DEFAULTS,
            Self::Readings(..) | Self::HasOutlasted(..) => Protocol::GAPS,
            Self::Consent(_) => Protocol::MIGRATION,
            Self::Report(ReportCall::TopicUsage(..)) => Protocol::TOPIC_USAGE,
        }
    }
}

pub const MAX_PROBE_BYTES: u32 = 4 << 20;

pub fn probe_payload(bytes: u32) -> String {
    " ".repeat(bytes.min(MAX_PROBE_BYTES) as usize)
}

/// The response to [`NodeCall::Unread`].
#[derive(Debug, Serialize, Deserialize)]
pub struct UnreadOnNode {
    pub first: BTreeMap<GroupId, i64>,
    /// How many coordinators of groups have contributed.
    pub coordinators: usize,
}

/// Another node, with a method for each [`NodeCall`]. A method returns `None` if the node is too old for
/// the call, or does not respond.
pub struct Callee<'a> {
    broker: &'a Broker,
    node: NodeId,
    /// How long a direct call waits for its response.
    timeout: Duration,
}

impl<'a> Callee<'a> {
    pub const fn new(broker: &'a Broker, node: NodeId) -> Self {
        Self { broker, node, timeout: RESPONSE_TIMEOUT }
    }

    pub(crate) async fn join(self, id: &str, join: Join) -> Option<Result<u64, TransactionError>> {
        self.ask(|it| NodeCall::Join(id.to_owned(), join, it)).await
    }

    pub(super) async fn pass_on(
        self,
        id: &str,
        request: Request,
        epoch: i32,
    ) -> Option<Result<u64, TransactionError>> {
        self.ask(|it| NodeCall::PassOn(id.to_owned(), request, epoch, it)).await
    }

    pub(crate) async fn end(self, marker: Marker, members: Vec<Member>) -> Option<Vec<bool>> {
        self.ask(|it| NodeCall::End(marker, members, it)).await
    }

    pub(crate) async fn may_be_open(self, partition: Member, producer_id: i64) -> Option<bool> {
        self.ask(|it| NodeCall::MayBeOpen(partition, producer_id, it)).await
    }

    pub async fn blocking(self) -> Option<Vec<BlockingTransaction>> {
        self.ask(NodeCall::Blocking).await
    }

    pub async fn ids(self, producer_ids: BTreeSet<i64>) -> Option<Vec<(i64, String)>> {
        self.ask(|it| NodeCall::Ids(producer_ids, it)).await
    }

    pub(crate) async fn empty_ends(self, groups: Vec<GroupId>) -> Option<Vec<(GroupId, Range<i64>)>> {
        self.ask(|it| NodeCall::EmptyEnds(groups, it)).await
    }

    pub(crate) async fn written_at(self, places: Vec<Place>) -> Option<Vec<(Place, i64)>> {
        self.ask(|it| NodeCall::WrittenAt(places, it)).await
    }

    pub(super) async fn schemas(self, call: Forwarded, limit: Duration) -> Option<Option<RestResponse>> {
        Self { timeout: limit, ..self }.ask(|it| NodeCall::Schemas(call, it)).await
    }

    pub(super) async fn progress(
        self,
        group: &str,
        partition: Member,
        call: LeaderCall,
    ) -> Option<LeaderResponse> {
        self.ask(|it| NodeCall::Progress(group.to_owned(), partition, call, it)).await
    }

    pub(super) async fn dead_letters(self, partition: Member, batch: Vec<u8>) -> Option<Result<(), String>> {
        self.ask(|it| NodeCall::DeadLetters(partition, batch, it)).await
    }

    pub async fn held(self, group: &str, topics: BTreeSet<String>) -> Option<Held> {
        self.ask(|it| NodeCall::Held(group.to_owned(), topics, it)).await
    }

    pub(crate) async fn first_fetch(self, group: &str, partition: GroupId, ends: Option<Ends>) -> Option<()> {
        self.ask(|it| NodeCall::FirstFetch(group.to_owned(), partition, ends, it)).await
    }

    pub async fn archived(self, group: &str, topics: BTreeSet<String>) -> Option<Vec<ArchivedRun>> {
        self.ask(|it| NodeCall::Archived(group.to_owned(), topics, it)).await
    }

    pub async fn access(self) -> Option<NodeAccess> {
        self.ask(NodeCall::Access).await
    }

    pub async fn send_probe(self, bytes: u32, limit: Duration) -> Option<()> {
        Self { timeout: limit, ..self }.ask(|it| NodeCall::Probe(probe_payload(bytes), it)).await
    }

    pub async fn fetch_probe(self, bytes: u32, limit: Duration) -> Option<()> {
        Self { timeout: limit, ..self }.ask(|it| NodeCall::FetchProbe(bytes, it)).await.map(drop)
    }

    pub(crate) async fn has_committed(self, partition: Member, producer_id: i64) -> Option<bool> {
        self.ask(|it| NodeCall::HasCommitted(partition, producer_id, it)).await
    }

    pub(super) async fn fates(self, partition: Member, overdue: Vec<Overdue>) -> Option<Option<Vec<Fate>>> {
        self.ask(|it| NodeCall::Fates(partition, overdue, it)).await
    }

    pub(crate) async fn has_outlasted(self, other: NodeId, limit: Duration) -> Option<bool> {
        Self { timeout: limit, ..self }.ask(|it| NodeCall::HasOutlasted(other, it)).await
    }

    pub async fn consent(self) -> Option<Consent> {
        self.ask(NodeCall::Consent).await
    }

    pub(crate) async fn readings(self, partitions: BTreeSet<GroupId>, limit: Duration) -> Option<Readings> {
        Self { timeout: limit, ..self }.ask(|it| NodeCall::Readings(partitions, it)).await
    }

    pub(crate) async fn survey(self, limit: Duration) -> Option<Survey> {
        Self { timeout: limit, ..self }.ask(NodeCall::Survey).await
    }

    pub async fn force(
        self,
        groups: Vec<GroupId>,
        lost: BTreeSet<NodeId>,
        limit: Duration,
    ) -> Option<Result<Vec<(GroupId, Forced)>, String>> {
        Self { timeout: limit, ..self }.ask(|it| NodeCall::Force(groups, lost, it)).await
    }

    pub async fn allow_votes(self, groups: Vec<GroupId>) -> Option<Result<(), String>> {
        self.ask(|it| NodeCall::AllowVotes(groups, it)).await
    }

    pub async fn bug_report(self, limit: Duration) -> Option<BTreeMap<String, String>> {
        Self { timeout: limit, ..self }.ask(NodeCall::BugReport).await
    }

    pub async fn outages(self) -> Option<Vec<(ReplicaId, Option<Duration>)>> {
        self.ask(NodeCall::Outages).await
    }

    pub async fn damage_end(self, group: GroupId, offset: i64) -> Option<Option<i64>> {
        self.ask(|it| NodeCall::DamageEnd(group, offset, it)).await
    }

    pub(crate) async fn records_ends(self, groups: Vec<GroupId>) -> Option<Vec<(GroupId, i64)>> {
        self.ask(|it| NodeCall::RecordsEnds(groups, it)).await
    }

    pub async fn report<T: DeserializeOwned>(self, call: impl FnOnce(Returns<T>) -> ReportCall) -> Option<T> {
        self.ask(|it| NodeCall::Report(call(it))).await
    }

    async fn ask<T: DeserializeOwned>(self, call: impl FnOnce(Returns<T>) -> NodeCall) -> Option<T> {
        versioned::decode(&self.send(Returns::request(call)).await?).ok()
    }

    async fn send(self, call: NodeCall) -> Option<Bytes> {
        if self.broker.parts.cluster.is_older(self.node, call.since()) {
            return None;
        }
        let body = versioned::encode(&call).into();
        match call {
            NodeCall::Survey(_) | NodeCall::Force(..) | NodeCall::BugReport(_) => {
                self.broker.call_any_disk(self.node, body, self.timeout).await
            }
            _ => self.broker.call_node(self.node, body, self.timeout).await,
        }
    }
}

#[cfg(test)]
mod tests;
