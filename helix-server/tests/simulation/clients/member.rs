//! A member of a consumer group: joins, shares the partitions with the others, commits offsets, leaves and
//! comes back.
//! In some groups it chooses its protocol anew each time, so that they migrate.
//!
//! It reads no records. Each commit adds one to the last committed offset, so lost or reverted commits show.

#[path = "member/consumer.rs"]
mod consumer;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_platform::watch;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, ConsumerProtocolAssignment, ConsumerProtocolSubscription, FindCoordinatorRequest,
    FindCoordinatorResponse, GroupId, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use rand::RngExt;

use super::admin;
use super::call::{Connection, Nodes, topic_name};
use super::offsets::Offsets;

/// The topic with the groups.
pub(crate) const GROUPS_TOPIC: &str = "__consumer_offsets";
const FIND_VERSION: i16 = 3;
const JOIN_VERSION: i16 = 7;
const SYNC_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 4;
const LEAVE_VERSION: i16 = 4;
const COMMIT_VERSION: i16 = 8;
const COMMIT_BY_ID_VERSION: i16 = 10;
const FETCH_VERSION: i16 = 7;
const PROTOCOL: &str = "share";
const PROTOCOL_TYPE: &str = "consumer";
const SESSION_TIMEOUT_MS: i32 = 3000;
const REBALANCE_TIMEOUT_MS: i32 = 4000;

/// Why a member has to join again.
enum Lost {
    /// It joins again with its member id.
    Rebalance,
    /// The group no longer has its member id.
    Membership,
    /// Its coordinator may have changed.
    Coordinator,
}

/// A subscription or an assignment in version 0.
fn embedded(message: &impl Encodable) -> Bytes {
    let mut out = vec![0, 0];
    message.encode(&mut out, 0).expect("it fits its version");
    out.into()
}

/// A running member.
pub(crate) struct Member {
    nodes: Nodes,
    offsets: Arc<Offsets>,
    group: String,
    topic: String,
    partitions: i32,
    id: StrBytes,
    generation: i32,
    coordinator: Option<Connection>,
    /// Its partitions, each with the next offset to commit and the step in which it got it.
    owned: Vec<(i32, i64, u64)>,
    /// The group has members of both protocols.
    is_mixed: bool,
}

impl Member {
    pub(crate) fn new(
        nodes: Nodes,
        offsets: Arc<Offsets>,
        group: &str,
        topic: &str,
        partitions: i32,
        is_mixed: bool,
    ) -> Self {
        Self {
            nodes,
            offsets,
            group: group.to_owned(),
            topic: topic.to_owned(),
            partitions,
            id: StrBytes::default(),
            generation: -1,
            coordinator: None,
            owned: Vec::new(),
            is_mixed,
        }
    }

    /// Runs until `stop` is true, and then until it has once more been in a stable group and has fetched its
    /// offsets, and every partition has had an owner.
    pub(crate) async fn run(mut self, stop: watch::Receiver<bool>) {
        loop {
            let last = stop.get();
            let is_classic =
                !self.is_mixed || !self.id.is_empty() || self.nodes.random(|random| random.random_bool(0.5));
            let worked = if is_classic { self.take_part(&stop).await } else { self.consume(&stop).await };
            self.owned.clear();
            match worked {
                Ok(()) if last && self.all_are_served() => break,
                Ok(()) | Err(Lost::Rebalance) => {}
                Err(Lost::Membership) => self.id = StrBytes::default(),
                Err(Lost::Coordinator) => self.coordinator = None,
            }
            self.pause(200).await;
        }
        tracing::debug!(member = &*self.id, "a member has finished");
        // The others miss a member that does not leave for one session timeout.
        if self.nodes.random(|random| random.random_bool(0.5)) {
            let left = self.leave().await;
            tracing::debug!(left = left.is_ok(), "a member has gone");
        }
    }

    /// A pause in simulated time, like that of a real client between two calls or attempts.
    async fn pause(&self, most_ms: u64) {
        let pause_ms = self.nodes.random(|random| random.random_range(0..=most_ms));
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }

    /// Takes part in one generation, from joining to its end, or for a random time.
    async fn take_part(&mut self, stop: &watch::Receiver<bool>) -> Result<(), Lost> {
        let assigned = self.join_and_sync().await?;
        if !self.is_mixed {
            // The generations of other groups begin again when they change their protocol.
            self.offsets.owns(&self.group, self.generation, &assigned, &self.id);
        }
        self.take(assigned, stop).await?;
        let rounds = self.nodes.random(|random| random.random_range(1..30));
        for _ in 0..rounds {
            self.pause(400).await;
            if self.nodes.random(|random| random.random_bool(0.6)) {
                self.commit().await?;
            } else {
                self.heartbeat().await?;
            }
            if stop.get() {
                break;
            }
        }
        self.fetch().await?;
        match self.nodes.random(|random| random.random_range(0..4)) {
            0 if !stop.get() => {
                self.leave().await?;
                Err(Lost::Membership)
            }
            // It ends without leaving, and comes back as a new member.
            1 if !stop.get() => Err(Lost::Membership),
            _ => Ok(()),
        }
    }

    /// Adds partitions, and continues at their committed offsets.
    async fn take(&mut self, assigned: Vec<i32>, stop: &watch::Receiver<bool>) -> Result<(), Lost> {
        let since = self.offsets.step();
        let committed = self.fetch().await?;
        self.offsets.served(&self.group, assigned.iter().copied().filter(|_| stop.get()));
        self.owned.extend(assigned.into_iter().map(|number| (number, committed[number as usize] + 1, since)));
        Ok(())
    }

    fn all_are_served(&self) -> bool {
        self.offsets.served(&self.group, []) == self.partitions as usize
    }

    async fn join_and_sync(&mut self) -> Result<Vec<i32>, Lost> {
        let joined = self.join().await?;
        let members: Vec<StrBytes> = joined.members.into_iter().map(|member| member.member_id).collect();
        let share = |(at, id): (usize, &StrBytes)| {
            let mine = (0..self.partitions).filter(|number| *number as usize % members.len() == at);
            let mine =
                TopicPartition::default().with_topic(topic_name(&self.topic)).with_partitions(mine.collect());
            let bytes = embedded(&ConsumerProtocolAssignment::default().with_assigned_partitions(vec![mine]));
            SyncGroupRequestAssignment::default().with_member_id(id.clone()).with_assignment(bytes)
        };
        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_protocol_type(Some(StrBytes::from_static_str(PROTOCOL_TYPE)))
            .with_protocol_name(Some(StrBytes::from_static_str(PROTOCOL)))
            .with_assignments(members.iter().enumerate().map(share).collect());
        let response: SyncGroupResponse = self.ask(ApiKey::SyncGroup, SYNC_VERSION, &request).await?;
        self.check(response.error_code, "SyncGroup")?;
        let mut bytes = response.assignment.get(2..).unwrap_or_default();
        let topics =
            ConsumerProtocolAssignment::decode(&mut bytes, 0).unwrap_or_default().assigned_partitions;
        Ok(topics.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    async fn join(&mut self) -> Result<JoinGroupResponse, Lost> {
        loop {
            let protocol = JoinGroupRequestProtocol::default()
                .with_name(StrBytes::from_static_str(PROTOCOL))
                .with_metadata(embedded(
                    &ConsumerProtocolSubscription::default().with_topics(vec![topic_name(&self.topic).0]),
                ));
            let request = JoinGroupRequest::default()
                .with_group_id(self.group_id())
                .with_session_timeout_ms(SESSION_TIMEOUT_MS)
                .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
                .with_member_id(self.id.clone())
                .with_protocol_type(StrBytes::from_static_str(PROTOCOL_TYPE))
                .with_protocols(vec![protocol]);
            let response: JoinGroupResponse = self.ask(ApiKey::JoinGroup, JOIN_VERSION, &request).await?;
            if response.error_code == ResponseError::MemberIdRequired.code() {
                self.id = response.member_id;
                continue;
            }
            self.check(response.error_code, "JoinGroup")?;
            self.id = response.member_id.clone();
            self.generation = response.generation_id;
            return Ok(response);
        }
    }

    async fn heartbeat(&mut self) -> Result<(), Lost> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        let response: HeartbeatResponse = self.ask(ApiKey::Heartbeat, HEARTBEAT_VERSION, &request).await?;
        self.check(response.error_code, "Heartbeat")
    }

    async fn leave(&mut self) -> Result<(), Lost> {
        let me = MemberIdentity::default().with_member_id(self.id.clone());
        let request = LeaveGroupRequest::default().with_group_id(self.group_id()).with_members(vec![me]);
        let response: LeaveGroupResponse = self.ask(ApiKey::LeaveGroup, LEAVE_VERSION, &request).await?;
        self.check(response.error_code, "LeaveGroup")
    }

    /// Commits the offsets of all its partitions.
    async fn commit(&mut self) -> Result<(), Lost> {
        if self.owned.is_empty() {
            return self.heartbeat().await;
        }
        let partition = |(number, offset, _): &(i32, i64, u64)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*number)
                .with_committed_offset(*offset)
                .with_committed_metadata(Some(StrBytes::from_string(format!("by {}", &*self.id))))
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(self.owned.iter().map(partition).collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        let is_by_id = self.coordinator.is_some() && self.nodes.random(|random| random.random_ratio(1, 4));
        let id = if is_by_id { self.nodes.topic_id(&self.topic).await } else { None };
        let sent = self.offsets.step();
        let response: OffsetCommitResponse = match id {
            Some(id) => self.commit_by_id(request, id).await.ok_or(Lost::Coordinator)?,
            None => self.ask(ApiKey::OffsetCommit, COMMIT_VERSION, &request).await?,
        };
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            self.check(partition.error_code, "OffsetCommit")?;
        }
        for (number, offset, since) in &mut self.owned {
            self.offsets.held(&self.group, *number, (*since, sent), &self.id);
            self.offsets.acknowledged(&self.group, *number, *offset);
            *offset += 1;
        }
        Ok(())
    }

    async fn commit_by_id(
        &self,
        mut request: OffsetCommitRequest,
        id: uuid::Uuid,
    ) -> Option<OffsetCommitResponse> {
        request.topics[0].topic_id = id;
        self.coordinator.as_ref()?.ask(ApiKey::OffsetCommit, COMMIT_BY_ID_VERSION, &request).await
    }

    /// Fetches the committed offsets by partition; -1 if there is none.
    async fn fetch(&mut self) -> Result<Vec<i64>, Lost> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partition_indexes((0..self.partitions).collect());
        let request =
            OffsetFetchRequest::default().with_group_id(self.group_id()).with_topics(Some(vec![topic]));
        let before = self.offsets.all_committed(&self.group, self.partitions);
        let response: OffsetFetchResponse = self.ask(ApiKey::OffsetFetch, FETCH_VERSION, &request).await?;
        self.check(response.error_code, "OffsetFetch")?;
        let mut committed = vec![-1; before.len()];
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            committed[partition.partition_index as usize] = partition.committed_offset;
        }
        self.offsets.seen(&self.group, &before, &committed);
        Ok(committed)
    }

    fn group_id(&self) -> GroupId {
        GroupId(StrBytes::from_string(self.group.clone()))
    }

    /// Sends a request to the coordinator.
    async fn ask<T: Decodable + Send + 'static>(
        &mut self,
        key: ApiKey,
        version: i16,
        request: &impl Encodable,
    ) -> Result<T, Lost> {
        if self.coordinator.is_none() {
            self.coordinator = self.find().await;
        }
        let Some(coordinator) = &self.coordinator else { return Err(Lost::Coordinator) };
        coordinator.ask(key, version, request).await.ok_or(Lost::Coordinator)
    }

    async fn find(&self) -> Option<Connection> {
        let request = FindCoordinatorRequest::default().with_key(StrBytes::from_string(self.group.clone()));
        let any = self.nodes.connect_to_any()?;
        let found: FindCoordinatorResponse = any.ask(ApiKey::FindCoordinator, FIND_VERSION, &request).await?;
        if found.error_code != 0 {
            return None;
        }
        admin::note_groups(&self.nodes, self.offsets.ledger(), GROUPS_TOPIC).await;
        self.nodes.connect(usize::try_from(found.node_id.0 - 1).ok()?)
    }

    fn check(&self, code: i16, what: &str) -> Result<(), Lost> {
        tracing::debug!(
            member = &*self.id,
            generation = self.generation,
            what,
            code,
            "a member has a response"
        );
        match ResponseError::try_from_code(code) {
            None => Ok(()),
            Some(ResponseError::RebalanceInProgress | ResponseError::StaleMemberEpoch) => {
                Err(Lost::Rebalance)
            }
            Some(
                ResponseError::UnknownMemberId
                | ResponseError::IllegalGeneration
                | ResponseError::FencedMemberEpoch,
            ) => Err(Lost::Membership),
            Some(
                ResponseError::NotCoordinator
                | ResponseError::CoordinatorNotAvailable
                | ResponseError::UnknownTopicId
                | ResponseError::CoordinatorLoadInProgress,
            ) => Err(Lost::Coordinator),
            Some(error) => {
                self.offsets
                    .ledger()
                    .report_violation(format!("group {}: {what} returns {error:?}", self.group));
                Err(Lost::Coordinator)
            }
        }
    }
}
