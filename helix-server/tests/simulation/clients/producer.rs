//! A producer for one partition. Like real ones, it sends several batches at a time, and sends those that
//! were not acknowledged again, in order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_platform::watch;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse,
};
use rand::RngExt;

use super::call::{Connection, Nodes, PendingResponse, topic_name};
use super::ledger::{Ledger, Partition};
use super::message::{self, MessageId, NOT_IDEMPOTENT, Producer};
use crate::witness::Path;

pub(crate) const PRODUCE_VERSION: i16 = 11;
const INIT_VERSION: i16 = 4;

/// The settings of a producer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Habits {
    pub(crate) idempotent: bool,
    /// Most batches that may wait for their responses.
    pub(crate) in_flight: usize,
    /// Maximum pause between two rounds.
    pub(crate) pause_ms: u64,
    /// Maximum size of a message.
    pub(crate) message_bytes: usize,
}

/// A batch that is not acknowledged yet.
struct Batch {
    first: MessageId,
    count: u32,
    message_bytes: usize,
    sequence: i32,
}

/// A running producer.
pub(crate) struct Lane {
    nodes: Nodes,
    ledger: Arc<Ledger>,
    partition: Partition,
    habits: Habits,
    lane: u32,
    producer: Option<Producer>,
    next_number: u64,
    next_sequence: i32,
    unacknowledged: VecDeque<Batch>,
    connection: Option<Connection>,
}

/// The result of a batch.
#[derive(Debug)]
enum Verdict {
    Acknowledged(i64),
    /// It was not stored, or that is unknown: try again.
    Again,
    /// The producer's state is invalid: it needs a new id.
    Fatal(ResponseError),
}

impl Lane {
    pub(crate) fn new(
        nodes: Nodes,
        ledger: Arc<Ledger>,
        partition: Partition,
        habits: Habits,
        lane: u32,
    ) -> Self {
        ledger.begin_lane(lane, habits.idempotent);
        Self {
            nodes,
            ledger,
            partition,
            habits,
            lane,
            producer: (!habits.idempotent).then_some(NOT_IDEMPOTENT),
            next_number: 0,
            next_sequence: 0,
            unacknowledged: VecDeque::new(),
            connection: None,
        }
    }

    /// Produces until `stop` is true, and then waits until everything is acknowledged.
    pub(crate) async fn run(mut self, stop: watch::Receiver<bool>) {
        loop {
            if !stop.get() {
                self.write_more();
            } else if self.unacknowledged.is_empty() {
                return;
            }
            let progress = self.round().await;
            let pause_ms = if progress { self.habits.pause_ms } else { 100 };
            let pause_ms = self.nodes.random(|random| random.random_range(0..=pause_ms));
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// Produces one round of batches, and waits until they are acknowledged.
    pub(crate) async fn write_once(mut self) {
        self.write_more();
        self.run(watch::channel(true).1).await;
    }

    fn write_more(&mut self) {
        while self.unacknowledged.len() < self.habits.in_flight {
            let largest = self.habits.message_bytes;
            let (count, message_bytes) =
                self.nodes.random(|random| (random.random_range(1..=3), random.random_range(0..=largest)));
            let first = MessageId { lane: self.lane, number: self.next_number };
            let sequence = self.next_sequence;
            self.next_number += u64::from(count);
            self.next_sequence += count as i32;
            self.unacknowledged.push_back(Batch { first, count, message_bytes, sequence });
        }
    }

    /// Sends everything that is not acknowledged, and waits for all responses. Returns whether anything was
    /// acknowledged.
    async fn round(&mut self) -> bool {
        if !self.has_producer_id().await {
            return false;
        }
        if self.connection.is_none() {
            let Partition { topic, number } = &self.partition;
            self.connection = self.nodes.connect_to_leader(topic, *number).await;
        }
        let Some(connection) = self.connection.take() else { return false };
        let mut responses: Vec<Option<PendingResponse<ProduceResponse>>> = Vec::new();
        for batch in &self.unacknowledged {
            let request = self.request(batch);
            let response = connection.send(ApiKey::Produce, PRODUCE_VERSION, &request).await;
            let lost = response.is_none();
            responses.push(response);
            if lost {
                break;
            }
        }
        let responses = futures_util::future::join_all(responses.into_iter().map(|response| async {
            match response {
                Some(response) => response.await,
                None => None,
            }
        }))
        .await;
        let sent = self.unacknowledged.len();
        let all = self.take_responses(responses);
        if all {
            self.connection = Some(connection);
        }
        self.unacknowledged.len() < sent
    }

    /// Handles the responses, and returns whether everything was acknowledged.
    fn take_responses(&mut self, responses: Vec<Option<ProduceResponse>>) -> bool {
        let mut again = VecDeque::new();
        // Responses arrive in order: after a lost one, all later ones are lost too.
        let mut responses = responses.into_iter().map_while(|response| response).fuse().enumerate();
        while let Some(batch) = self.unacknowledged.pop_front() {
            let Some((place, response)) = responses.next() else {
                again.push_back(batch);
                continue;
            };
            if response.throttle_time_ms > 0 {
                self.ledger.witness().reach(Path::ClientThrottled);
            }
            let verdict = verdict(&response);
            let Batch { first, sequence, .. } = &batch;
            tracing::debug!(lane = self.lane, ?first, sequence, ?verdict, "produced");
            match verdict {
                Verdict::Acknowledged(offset) => {
                    self.ledger.acknowledged(&self.partition, offset, batch.first, batch.count);
                }
                Verdict::Again => again.push_back(batch),
                Verdict::Fatal(error) => {
                    self.give_up_producer_id(error, place, &batch);
                    again.push_back(batch);
                }
            }
        }
        let all = again.is_empty() && self.unacknowledged.is_empty();
        again.append(&mut self.unacknowledged);
        self.unacknowledged = again;
        all
    }

    /// Brokers may only forget a producer's state in an unclean recovery.
    fn give_up_producer_id(&mut self, error: ResponseError, place: usize, batch: &Batch) {
        if !self.ledger.has_lost(&self.partition) {
            self.ledger.report_violation(format!(
                "{:?}: batch {place} of lane {}, sequence {}, is refused with {error:?}",
                self.partition, self.lane, batch.sequence
            ));
        }
        self.producer = None;
    }

    async fn has_producer_id(&mut self) -> bool {
        if self.producer.is_some() {
            return true;
        }
        let request =
            InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
        let Some(connection) = self.nodes.connect_to_any() else { return false };
        let response: Option<InitProducerIdResponse> =
            connection.ask(ApiKey::InitProducerId, INIT_VERSION, &request).await;
        let Some(response) = response.filter(|response| response.error_code == 0) else { return false };
        self.producer = Some(Producer { id: response.producer_id.0, epoch: response.producer_epoch });
        // The sequences of a new producer id start at 0.
        self.next_sequence = 0;
        for batch in &mut self.unacknowledged {
            batch.sequence = self.next_sequence;
            self.next_sequence += batch.count as i32;
        }
        true
    }

    fn request(&self, batch: &Batch) -> ProduceRequest {
        let producer = self.producer.unwrap_or(NOT_IDEMPOTENT);
        let sequence = if self.habits.idempotent { batch.sequence } else { -1 };
        let records: Bytes =
            message::batch(batch.first, batch.count, batch.message_bytes, producer, sequence);
        request(&self.partition, records)
    }
}

pub(crate) fn request(partition: &Partition, records: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition.number).with_records(Some(records));
    let topic =
        TopicProduceData::default().with_name(topic_name(&partition.topic)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(10_000).with_topic_data(vec![topic])
}

/// Sends one message that belongs to no lane. Returns the error code of the response, if one arrives.
pub(crate) async fn write_plain(connection: &Connection, partition: &Partition) -> Option<i16> {
    let records = message::batch(MessageId { lane: u32::MAX, number: 0 }, 1, 2000, NOT_IDEMPOTENT, -1);
    write(connection, partition, records).await
}

/// The same with any batch.
pub(crate) async fn write(connection: &Connection, partition: &Partition, records: Bytes) -> Option<i16> {
    let request = request(partition, records);
    let response: ProduceResponse = connection.ask(ApiKey::Produce, PRODUCE_VERSION, &request).await?;
    Some(response.responses.first()?.partition_responses.first()?.error_code)
}

fn verdict(response: &ProduceResponse) -> Verdict {
    let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
    let Some(partition) = partition else { return Verdict::Again };
    match ResponseError::try_from_code(partition.error_code) {
        None => Verdict::Acknowledged(partition.base_offset),
        Some(error) if error.is_retriable() || error == ResponseError::UnknownTopicOrPartition => {
            Verdict::Again
        }
        Some(error) => Verdict::Fatal(error),
    }
}
