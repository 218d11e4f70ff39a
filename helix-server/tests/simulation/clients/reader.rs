//! A consumer of one partition. It reads from the first record on, never goes back, and sees no gaps except
//! those of retention. It reads from the leader, or from a replica in its rack.

use std::sync::{Arc, Weak};
use std::time::Duration;

use helix_api::handlers::Services;
use helix_platform::watch;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    ApiKey, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use kafka_protocol::protocol::StrBytes;
use rand::RngExt;

use super::call::{Connection, Nodes, topic_name};
use super::fetch_session::FetchSession;
use super::ledger::{Ledger, Partition};
use super::{keyed, message};
use crate::witness::Path;

pub(crate) const FETCH_VERSION: i16 = 12;
const LIST_VERSION: i16 = 7;
/// The timestamp that stands for the log start offset.
const EARLIEST: i64 = -2;
/// The same for the end offset.
const LATEST: i64 = -1;

/// The settings of a consumer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Habits {
    /// Whether old records are removed.
    pub(crate) retention: bool,
    pub(crate) has_session: bool,
    /// It falls behind, so that it reads from the disk while the log start moves.
    pub(crate) lags: bool,
}

/// A running consumer.
pub(crate) struct Reader {
    nodes: Nodes,
    ledger: Arc<Ledger>,
    partition: Partition,
    position: watch::Sender<i64>,
    epoch: i32,
    connection: Option<Connection>,
    /// The last process that responded, and its high watermark.
    high_watermark: Option<(Weak<Services>, i64)>,
    habits: Habits,
    session: FetchSession,
}

impl Reader {
    pub(crate) fn new(nodes: Nodes, ledger: Arc<Ledger>, partition: Partition, habits: Habits) -> Self {
        let position = watch::Sender::new(0);
        let (epoch, connection, high_watermark) = (0, None, None);
        Self {
            nodes,
            ledger,
            partition,
            position,
            epoch,
            connection,
            high_watermark,
            habits,
            session: FetchSession::default(),
        }
    }

    /// The next offset to read.
    pub(crate) fn position(&self) -> watch::Receiver<i64> {
        self.position.subscribe()
    }

    pub(crate) async fn run(mut self) {
        loop {
            let pause_ms = if self.round().await { 20 } else { 150 };
            let pause_ms = if self.habits.lags { 600 } else { pause_ms };
            let pause_ms = self.nodes.random(|random| random.random_range(0..=pause_ms));
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// Begins again from time to time, and so reads what has left the disks.
    pub(crate) async fn run_in_circles(mut self) {
        loop {
            for _ in 0..6 {
                self.round().await;
                tokio::time::sleep(Duration::from_millis(150)).await;
            }
            self.position.send_replace(0);
            (self.epoch, self.connection) = (0, None);
            if self.nodes.random(|random| random.random_ratio(1, 8)) {
                // So slow that the node waits for the store.
                self.round().await;
                tokio::time::sleep(Duration::from_secs(3)).await;
            }
        }
    }

    /// Fetches once, and returns whether the response was useful.
    async fn round(&mut self) -> bool {
        if self.connection.is_none() {
            self.session.reconnect();
            let Partition { topic, number } = &self.partition;
            self.connection = if self.nodes.random(|random| random.random()) {
                self.nodes.connect_to_any()
            } else {
                self.nodes.connect_to_leader(topic, *number).await
            };
        }
        let Some(connection) = self.connection.take() else { return false };
        if self.nodes.random(|random| random.random_ratio(1, 8)) {
            self.check_end(&connection).await;
        }
        let mut request =
            request(&self.partition, self.position.get(), if self.habits.lags { 1 } else { 64 << 10 });
        if self.habits.has_session {
            request = self.session.join(request, self.position.get());
        }
        let response: Option<FetchResponse> = connection.ask(ApiKey::Fetch, FETCH_VERSION, &request).await;
        let Some(mut response) = response else { return false };
        if self.session.is_open() {
            let is_lost = response.error_code != 0;
            self.ledger.witness().reach(if is_lost {
                Path::FetchSessionLost
            } else {
                Path::IncrementalFetch
            });
        }
        self.session.answered(if response.error_code == 0 { response.session_id } else { 0 });
        let data = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let Some(data) = data else {
            // In a session, a response without the partition says that nothing has changed.
            self.connection = (response.error_code == 0 && self.session.is_open()).then_some(connection);
            return false;
        };
        match ResponseError::try_from_code(data.error_code) {
            None => {
                self.take(&data, &connection.process);
                self.connection = Some(connection);
                true
            }
            Some(ResponseError::OffsetOutOfRange) => {
                let log_start = log_start(&connection, &self.partition).await;
                self.out_of_range(&data, log_start);
                false
            }
            Some(error) if error.is_retriable() => false,
            Some(error) => {
                self.ledger
                    .report_violation(format!("{:?}: a fetch is answered with {error:?}", self.partition));
                false
            }
        }
    }

    /// No node may report an end before a record that was acknowledged earlier, not even after a pause.
    async fn check_end(&self, connection: &Connection) {
        let known = self.ledger.end(&self.partition);
        let end = list_offset(connection, &self.partition, LATEST).await;
        if let Some(end) = end.filter(|end| *end < known && !self.ledger.has_lost(&self.partition)) {
            self.ledger
                .report_violation(format!("{:?}: the end goes back from {known} to {end}", self.partition));
        }
    }

    fn take(&mut self, data: &PartitionData, process: &Weak<Services>) {
        if let Some((before, high_watermark)) = &self.high_watermark
            && before.ptr_eq(process)
            && data.high_watermark < *high_watermark
            // A replica that has moved away and back begins again.
            && !self.ledger.witness().was_released(self.ledger.group(&self.partition))
            && !self.ledger.has_lost(&self.partition)
        {
            self.ledger.report_violation(format!(
                "{:?}: the high watermark goes back from {high_watermark} to {}",
                self.partition, data.high_watermark
            ));
        }
        self.high_watermark = Some((Weak::clone(process), data.high_watermark));
        let Some(records) = data.records.clone() else { return };
        // As in Kafka's clients, a batch without records moves the position too.
        let end = keyed::end_of(&records);
        let messages = match message::messages(records) {
            Ok(messages) => messages,
            Err(error) => return self.ledger.report_violation(format!("{:?}: {error}", self.partition)),
        };
        let is_empty = messages.is_empty();
        for (offset, epoch, id) in messages {
            let position = self.position.get();
            // The first batch may begin before the requested offset.
            if offset < position {
                continue;
            }
            let lost = self.ledger.has_lost(&self.partition);
            if offset > self.ledger.witness().after_gaps(self.ledger.group(&self.partition), position)
                && !lost
            {
                self.ledger
                    .report_violation(format!("{:?}: {offset} is read after {position}", self.partition));
            }
            if offset >= data.high_watermark {
                self.ledger.report_violation(format!(
                    "{:?}: {offset} is read with the high watermark at {}",
                    self.partition, data.high_watermark
                ));
            }
            if epoch < self.epoch && !lost {
                self.ledger.report_violation(format!(
                    "{:?}: {offset} has the epoch {epoch} after {}",
                    self.partition, self.epoch
                ));
            }
            self.epoch = epoch;
            self.ledger.read(&self.partition, offset, id);
            self.position.send_replace(offset + 1);
        }
        if let Some(end) = end.filter(|end| *end > self.position.get() && is_empty) {
            self.position.send_replace(end);
        }
    }

    /// Retention may have removed the next records. Otherwise the log never ends before a record that was
    /// read.
    fn out_of_range(&mut self, data: &PartitionData, log_start: Option<i64>) {
        if self.habits.retention {
            match log_start {
                Some(log_start) if log_start > self.position.get() => {
                    self.ledger.witness().reach(Path::ReaderOvertaken);
                    self.ledger.retired(&self.partition, log_start);
                    self.position.send_replace(log_start);
                    return;
                }
                // The node no longer leads, or is gone.
                None => return,
                Some(_) => {}
            }
        }
        if !self.ledger.has_lost(&self.partition) {
            self.ledger.report_violation(format!(
                "{:?}: {} is out of range for a node with the high watermark {}",
                self.partition,
                self.position.get(),
                data.high_watermark
            ));
        }
        self.position.send_replace(0);
    }
}

/// A request without a session. The response has at least one batch, whatever `max_bytes` is.
pub(crate) fn request(partition: &Partition, offset: i64, max_bytes: i32) -> FetchRequest {
    let wanted = FetchPartition::default()
        .with_partition(partition.number)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(max_bytes);
    let topic = FetchTopic::default().with_topic(topic_name(&partition.topic)).with_partitions(vec![wanted]);
    FetchRequest::default()
        .with_max_wait_ms(200)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_rack_id(StrBytes::from_static_str("near"))
        .with_topics(vec![topic])
}

/// The first offset of a partition, according to its leader.
pub(crate) async fn log_start(leader: &Connection, of: &Partition) -> Option<i64> {
    list_offset(leader, of, EARLIEST).await
}

pub(crate) async fn list_offset(connection: &Connection, of: &Partition, timestamp: i64) -> Option<i64> {
    let partition = ListOffsetsPartition::default().with_partition_index(of.number).with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default().with_name(topic_name(&of.topic)).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    let response: ListOffsetsResponse = connection.ask(ApiKey::ListOffsets, LIST_VERSION, &request).await?;
    let partition = response.topics.first()?.partitions.first()?;
    (partition.error_code == 0).then_some(partition.offset)
}
