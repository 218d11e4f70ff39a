//! A member of a consumer group, with the classic protocol, which every cluster has.

use std::collections::BTreeSet;
use std::time::Duration;

use helix_platform::ordered::{CollectOrdered, OrderBy};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use super::assignment::{MemberReader, assign_ranges, write_assignment, write_subscription};
use super::committed;
use crate::client::cluster::{Cluster, text};
use crate::client::error::{ClientError, check};
use crate::client::records::offsets::Offsets;
use crate::client::topics::TopicPartition;

/// Also the time for joining again. A read may take 15 seconds while partitions change their leaders.
const SESSION_TIMEOUT_MS: i32 = 30_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Membership {
    group: String,
    topics: Vec<String>,
    /// Empty until the coordinator has given one.
    member_id: StrBytes,
    generation: i32,
    next_heartbeat: Instant,
}

impl Membership {
    pub(crate) fn new(group: &str, topics: &[String]) -> Self {
        let (group, topics) = (group.to_owned(), topics.to_vec());
        Self { group, topics, member_id: StrBytes::default(), generation: -1, next_heartbeat: Instant::now() }
    }

    /// Joins the group, or joins it again. Returns the partitions of this member.
    pub(crate) async fn join(&mut self, cluster: &mut Cluster) -> Result<Vec<TopicPartition>, ClientError> {
        loop {
            let joined = self.try_join(cluster).await;
            if let Some(partitions) = self.unless_rebalancing(joined)? {
                return Ok(partitions);
            }
        }
    }

    async fn try_join(&mut self, cluster: &mut Cluster) -> Result<Vec<TopicPartition>, ClientError> {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(write_subscription(&self.topics));
        let request = JoinGroupRequest::default()
            .with_group_id(self.id())
            .with_member_id(self.member_id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(SESSION_TIMEOUT_MS)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        let joined = cluster.group(&self.group, &request, 1..=5, |it| it.error_code).await?;
        if !joined.member_id.is_empty() {
            self.member_id = joined.member_id;
        }
        self.check(joined.error_code)?;
        self.generation = joined.generation_id;
        let request = SyncGroupRequest::default()
            .with_group_id(self.id())
            .with_member_id(self.member_id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assign(cluster, joined.members).await?);
        let synced = cluster.group(&self.group, &request, 0..=3, |it| it.error_code).await?;
        self.check(synced.error_code)?;
        MemberReader::default().assignment(&synced.assignment)
    }

    /// Sends a heartbeat if one is due. Returns whether the member still has its partitions.
    pub(crate) async fn keep_alive(&mut self, cluster: &mut Cluster) -> Result<bool, ClientError> {
        if Instant::now() < self.next_heartbeat {
            return Ok(true);
        }
        self.next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        let request = HeartbeatRequest::default()
            .with_group_id(self.id())
            .with_member_id(self.member_id.clone())
            .with_generation_id(self.generation);
        let response = cluster.group(&self.group, &request, 0..=3, |it| it.error_code).await;
        let outcome = response.and_then(|response| self.check(response.error_code));
        Ok(self.unless_rebalancing(outcome)?.is_some())
    }

    /// Returns false if the member has lost its partitions, so that the offsets may not be committed.
    pub(crate) async fn commit(
        &mut self,
        cluster: &mut Cluster,
        offsets: &Offsets,
    ) -> Result<bool, ClientError> {
        let member = Some((&self.member_id, self.generation));
        let outcome = committed::write(cluster, &self.group, member, offsets).await;
        Ok(self.unless_rebalancing(outcome)?.is_some())
    }

    /// Lets the others have the partitions at once. If that fails, they get them when the session expires.
    pub(crate) async fn leave(&self, cluster: &mut Cluster) {
        if !self.member_id.is_empty() {
            let request =
                LeaveGroupRequest::default().with_group_id(self.id()).with_member_id(self.member_id.clone());
            let _left = cluster.group(&self.group, &request, 0..=2, |it| it.error_code).await;
        }
    }

    /// Turns the errors after which a member joins again into `None`.
    fn unless_rebalancing<T>(&mut self, outcome: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
        use ResponseError::{IllegalGeneration, MemberIdRequired, RebalanceInProgress, UnknownMemberId};
        match outcome.as_ref().err().and_then(ClientError::kafka_error) {
            Some(UnknownMemberId) => self.member_id = StrBytes::default(),
            Some(IllegalGeneration | MemberIdRequired | RebalanceInProgress) => {}
            _ => return outcome.map(Some),
        }
        Ok(None)
    }

    fn check(&self, code: i16) -> Result<(), ClientError> {
        check(&format!("group {}", self.group), code, None)
    }

    fn id(&self) -> GroupId {
        GroupId(text(&self.group))
    }
}

/// Assigns the partitions to the members. Only the leader of a group is told about them.
async fn assign(
    cluster: &mut Cluster,
    mut members: Vec<JoinGroupResponseMember>,
) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
    members.order_by(|one, other| one.member_id.cmp(&other.member_id));
    let mut reader = MemberReader::default();
    let subscriptions: Vec<BTreeSet<String>> =
        members.iter().map(|member| reader.subscription(&member.metadata)).collect::<Result<_, _>>()?;
    let names: BTreeSet<String> = subscriptions.iter().flatten().cloned().collect();
    let topics = cluster.metadata(Some(&Vec::from_iter(names))).await?.topics;
    let counts =
        topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic.partitions.len())));
    let assigned = assign_ranges(&subscriptions, &counts.collect_map());
    let assignments = members.into_iter().zip(assigned).map(|(member, partitions)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id)
            .with_assignment(write_assignment(&partitions))
    });
    Ok(assignments.collect())
}
