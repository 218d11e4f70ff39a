//! A member of a share group. It asks one leader at a time, so it never holds more records than it wants.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use helix_kafka::wire::RECORD_LIMIT;
use kafka_protocol::ResponseError::{
    FencedMemberEpoch, InvalidShareSessionEpoch, ShareSessionNotFound, UnknownMemberId, UnknownTopicId,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{GroupId, MetadataRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::client::cluster::{Cluster, text, topic_name};
use crate::client::connection::Connection;
use crate::client::error::{ClientError, check};
use crate::client::retry::Retry;
use crate::client::topics::TopicPartition;

/// How long all leaders together wait for new records.
const MAX_WAIT_MS: i32 = 250;
const MAX_BYTES: i32 = 1 << 20;
const ACCEPT: i8 = 1;

/// Whole batches, and those of their offsets that the member holds.
pub(crate) struct Delivery {
    pub(crate) partition: TopicPartition,
    pub(crate) batches: Bytes,
    pub(crate) acquired: Vec<Range<i64>>,
    topic_id: Uuid,
}

/// It has its own connection, with which its locks end.
struct Session {
    leader: i32,
    partitions: Vec<(Uuid, i32)>,
    connection: Option<Connection>,
    epoch: i32,
}

pub(crate) struct ShareConsumer {
    heartbeat: ShareGroupHeartbeatRequest,
    heartbeat_at: Instant,
    assigned: Vec<(Uuid, i32)>,
    names: HashMap<Uuid, String>,
    /// The first has made the last delivery.
    sessions: Vec<Session>,
    /// The leaders have to be looked up again.
    is_stale: bool,
    /// The fetches since the last delivery.
    idle: usize,
}

impl ShareConsumer {
    pub(crate) fn new(group: &str, topics: &[String]) -> Self {
        let mut id = [0; 16];
        aws_lc_rs::rand::fill(&mut id).expect("the system has random numbers");
        let heartbeat = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_member_id(URL_SAFE_NO_PAD.encode(id).into())
            .with_subscribed_topic_names(Some(topics.iter().map(|it| topic_name(it)).collect()));
        Self {
            heartbeat,
            heartbeat_at: Instant::now(),
            assigned: Vec::new(),
            names: HashMap::new(),
            sessions: Vec::new(),
            is_stale: false,
            idle: 0,
        }
    }

    /// For how long its leaders have had nothing.
    pub(crate) fn idle_time(&self) -> Duration {
        Duration::from_millis(
            (self.idle.checked_div(self.sessions.len()).unwrap_or(0) * MAX_WAIT_MS as usize) as u64,
        )
    }

    /// The next records. There may be none, after a short wait.
    pub(crate) async fn poll(
        &mut self,
        cluster: &mut Cluster,
        max_records: i32,
    ) -> Result<Vec<Delivery>, ClientError> {
        let mut retry = Retry::new();
        loop {
            let error = match self.fetch(cluster, max_records).await {
                Ok(deliveries) => return Ok(deliveries),
                Err(error) => error,
            };
            let is_expelled = matches!(error.kafka_error(), Some(UnknownMemberId | FencedMemberEpoch));
            let has_ended = matches!(
                error.kafka_error(),
                Some(ShareSessionNotFound | InvalidShareSessionEpoch | UnknownTopicId)
            );
            if is_expelled {
                self.heartbeat.member_epoch = 0;
            }
            self.is_stale = true;
            let is_retriable = is_expelled || has_ended || error.is_retriable_if_idempotent();
            retry.after(error, is_retriable).await?;
        }
    }

    /// Accepts offsets of the last poll.
    pub(crate) async fn accept(
        &mut self,
        cluster: &mut Cluster,
        deliveries: &[Delivery],
    ) -> Result<(), ClientError> {
        let batch = |it: &Range<i64>| {
            AcknowledgementBatch::default()
                .with_first_offset(it.start)
                .with_last_offset(it.end - 1)
                .with_acknowledge_types(vec![ACCEPT])
        };
        let all = deliveries.iter().filter(|it| !it.acquired.is_empty());
        let request = self
            .request(all.map(|it| ((it.topic_id, it.partition.1), it.acquired.iter().map(batch).collect())));
        if request.topics.is_empty() {
            return Ok(());
        }
        let results = self.sessions[0].call(cluster, request).await?;
        results.iter().try_for_each(|(_, it)| {
            check("accepting", it.acknowledge_error_code, it.acknowledge_error_message.as_ref())
        })
    }

    pub(crate) async fn leave(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.sessions.clear();
        self.heartbeat.member_epoch = -1;
        self.beat(cluster).await
    }

    async fn beat(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let group = self.heartbeat.group_id.as_str();
        let response = cluster.group(group, &self.heartbeat, 1..=1, |it| it.error_code).await?;
        check(&format!("group {group}"), response.error_code, response.error_message.as_ref())?;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            let assigned = Vec::from_iter(
                topics.flat_map(|it| it.partitions.iter().map(|number| (it.topic_id, *number))),
            );
            if assigned != self.assigned {
                (self.assigned, self.is_stale, self.idle) = (assigned, true, 0);
            }
        }
        let pause_ms =
            if self.assigned.is_empty() { 0 } else { response.heartbeat_interval_ms.unsigned_abs() };
        (self.heartbeat.member_epoch, self.heartbeat_at) =
            (response.member_epoch, Instant::now() + Duration::from_millis(pause_ms.into()));
        Ok(())
    }

    async fn find_leaders(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let names = self.heartbeat.subscribed_topic_names.iter().flatten();
        let topics = names.map(|it| MetadataRequestTopic::default().with_name(Some(it.clone()))).collect();
        let request =
            MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(false);
        let (mut ids, mut partitions) = (BTreeMap::new(), Vec::new());
        for topic in cluster.any(&request, 10..=12).await?.topics {
            let name = topic.name.unwrap_or_default().to_string();
            check(&format!("topic {name}"), topic.error_code, None)?;
            partitions.extend(
                self.assigned
                    .iter()
                    .filter(|(id, _)| *id == topic.topic_id)
                    .map(|(_, number)| (name.clone(), *number)),
            );
            ids.insert(name, topic.topic_id);
        }
        let session = |(leader, led): (_, Vec<TopicPartition>)| Session {
            leader,
            partitions: led.iter().map(|(name, number)| (ids[name], *number)).collect(),
            connection: None,
            epoch: 0,
        };
        self.sessions = cluster.leaders(&partitions).await?.into_iter().map(session).collect();
        (self.names, self.is_stale) = (ids.into_iter().map(|(name, id)| (id, name)).collect(), false);
        Ok(())
    }

    async fn fetch(&mut self, cluster: &mut Cluster, max_records: i32) -> Result<Vec<Delivery>, ClientError> {
        if self.heartbeat_at <= Instant::now() {
            self.beat(cluster).await?;
        }
        if self.is_stale {
            self.find_leaders(cluster).await?;
        }
        let leaders = self.sessions.len();
        if leaders == 0 {
            sleep(Duration::from_millis(MAX_WAIT_MS as u64)).await;
            return Ok(Vec::new());
        }
        self.sessions.rotate_left(1);
        let request = self
            .request(self.sessions[0].partitions.iter().map(|it| (*it, Vec::new())))
            .with_max_wait_ms(if self.idle < leaders { 0 } else { MAX_WAIT_MS / leaders as i32 })
            .with_min_bytes(1)
            .with_max_bytes(MAX_BYTES)
            .with_max_records(max_records)
            .with_batch_size(max_records);
        let (mut deliveries, mut outcome) = (Vec::new(), Ok(()));
        for (topic_id, it) in self.sessions[0].call(cluster, request).await? {
            let partition = (self.names.get(&topic_id).cloned().unwrap_or_default(), it.partition_index);
            outcome = outcome.and(check(
                &format!("partition {} of {}", partition.1, partition.0),
                it.error_code,
                None,
            ));
            let acquired = Vec::from_iter(
                it.acquired_records.iter().map(|it| it.first_offset..it.last_offset.saturating_add(1)),
            );
            if !acquired.is_empty() {
                deliveries.push(Delivery {
                    partition,
                    batches: it.records.unwrap_or_default(),
                    acquired,
                    topic_id,
                });
            }
        }
        (self.is_stale, self.idle) =
            (outcome.is_err(), if deliveries.is_empty() { self.idle + 1 } else { 0 });
        if deliveries.is_empty() {
            outcome?;
        }
        Ok(deliveries)
    }

    /// One that acquires nothing.
    fn request(
        &self,
        all: impl Iterator<Item = ((Uuid, i32), Vec<AcknowledgementBatch>)>,
    ) -> ShareFetchRequest {
        let mut topics: BTreeMap<Uuid, Vec<FetchPartition>> = BTreeMap::new();
        for ((id, number), batches) in all {
            topics.entry(id).or_default().push(
                FetchPartition::default().with_partition_index(number).with_acknowledgement_batches(batches),
            );
        }
        let topics =
            topics.into_iter().map(|(id, all)| FetchTopic::default().with_topic_id(id).with_partitions(all));
        ShareFetchRequest::default()
            .with_group_id(Some(self.heartbeat.group_id.clone()))
            .with_member_id(Some(self.heartbeat.member_id.clone()))
            .with_max_bytes(0)
            .with_topics(topics.collect())
    }
}

impl Session {
    async fn call(
        &mut self,
        cluster: &mut Cluster,
        request: ShareFetchRequest,
    ) -> Result<Vec<(Uuid, PartitionData)>, ClientError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => cluster.take(self.leader).await?,
        };
        let request = request.with_share_session_epoch(self.epoch).with_share_acquire_mode(RECORD_LIMIT);
        let response = connection.call(&request, 2..=2).await?;
        (self.connection, self.epoch) = (Some(connection), self.epoch.checked_add(1).unwrap_or(1));
        check("reading", response.error_code, response.error_message.as_ref())?;
        Ok(response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions.into_iter().map(move |it| (topic.topic_id, it)))
            .collect())
    }
}
