//! A share session with one leader. It accepts most records, releases some, and ends without notice.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use kafka_protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    ApiKey, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::RecordBatchDecoder;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use uuid::Uuid;

use super::checker::Moment;
use super::shared::{Outcome, Shared, VERSION, check, group_id};
use crate::connection::{Connection, RESPONSE_TIMEOUT};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const MAX_RECORDS: i32 = 1000;
/// A member holds its records for this long, so that faults find locks.
const WORK: Duration = Duration::from_millis(50);
const MAX_FETCHES: u32 = 400;

/// What a session reads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) leader: String,
    pub(super) topic: Uuid,
    pub(super) partitions: Vec<i32>,
}

/// Acknowledgements by partition.
type Batches = BTreeMap<i32, Vec<AcknowledgementBatch>>;

struct Session<'a> {
    shared: &'a Shared,
    member: StrBytes,
    source: Source,
    connection: Connection,
    random: SmallRng,
    epoch: i32,
}

/// Any error ends the session.
pub(super) async fn run(shared: &Shared, member: StrBytes, source: Source, seed: u64) -> Outcome {
    let (connection, random) = (Connection::open(&source.leader).await?, SmallRng::seed_from_u64(seed));
    let mut session = Session { shared, member, source, connection, random, epoch: 0 };
    let mut due = Batches::new();
    for _ in 0..session.random.random_range(1..MAX_FETCHES) {
        due = session.fetch(&due).await?;
        tokio::time::sleep(WORK).await;
        // Otherwise the next fetch carries the acknowledgements.
        if !due.is_empty() && session.random.random() {
            session.acknowledge(&std::mem::take(&mut due)).await?;
        }
    }
    Ok(())
}

impl Session<'_> {
    /// Returns the acknowledgements for the new records.
    async fn fetch(&mut self, due: &Batches) -> Outcome<Batches> {
        let partitions = self.source.partitions.iter().map(|number| {
            let batches = due.get(number).cloned().unwrap_or_default();
            FetchPartition::default().with_partition_index(*number).with_acknowledgement_batches(batches)
        });
        let topic = FetchTopic::default().with_topic_id(self.source.topic);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(group_id()))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(200)
            .with_min_bytes(1)
            .with_max_bytes(4 << 20)
            .with_max_records(MAX_RECORDS)
            .with_batch_size(MAX_RECORDS)
            .with_topics(vec![topic.with_partitions(partitions.collect())]);
        let sent = self.shared.checker.lock().now();
        let response: ShareFetchResponse =
            self.connection.call(ApiKey::ShareFetch, VERSION, &request, RESPONSE_TIMEOUT).await?;
        self.epoch += 1;
        check("ShareFetch", response.error_code)?;
        let (mut next, mut outcome) = (Batches::new(), Ok(()));
        for one in response.responses.iter().flat_map(|topic| &topic.partitions) {
            outcome = outcome
                .and(self.confirm(due, one.partition_index, one.acknowledge_error_code))
                .and(check("ShareFetch of a partition", one.error_code))
                .and(self.receive(one, sent, &mut next));
        }
        outcome.map(|()| next)
    }

    /// A record is delivered if the response both contains and acquires it.
    fn receive(&mut self, data: &PartitionData, sent: Moment, next: &mut Batches) -> Outcome {
        let batches = RecordBatchDecoder::decode_all(&mut data.records.clone().unwrap_or_default())?;
        for acquired in &data.acquired_records {
            let releases = acquired.delivery_count == 1 && self.random.random_ratio(1, 10);
            let batch = AcknowledgementBatch::default()
                .with_first_offset(acquired.first_offset)
                .with_last_offset(acquired.last_offset)
                .with_acknowledge_types(vec![if releases { RELEASE } else { ACCEPT }]);
            let contained = batches.iter().flat_map(|it| &it.records).map(|record| record.offset as u64);
            let delivered = contained.filter(|offset| offsets(&batch).contains(offset));
            self.shared.checker.lock().deliver(data.partition_index, delivered, sent);
            next.entry(data.partition_index).or_default().push(batch);
        }
        Ok(())
    }

    async fn acknowledge(&mut self, due: &Batches) -> Outcome {
        let convert = |batch: &AcknowledgementBatch| {
            share_acknowledge_request::AcknowledgementBatch::default()
                .with_first_offset(batch.first_offset)
                .with_last_offset(batch.last_offset)
                .with_acknowledge_types(batch.acknowledge_types.clone())
        };
        let partitions = due.iter().map(|(number, batches)| {
            let partition = AcknowledgePartition::default().with_partition_index(*number);
            partition.with_acknowledgement_batches(batches.iter().map(convert).collect())
        });
        let topic = AcknowledgeTopic::default().with_topic_id(self.source.topic);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group_id()))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(self.epoch)
            .with_topics(vec![topic.with_partitions(partitions.collect())]);
        let response: ShareAcknowledgeResponse =
            self.connection.call(ApiKey::ShareAcknowledge, VERSION, &request, RESPONSE_TIMEOUT).await?;
        self.epoch += 1;
        check("ShareAcknowledge", response.error_code)?;
        let mut outcome = Ok(());
        for one in response.responses.iter().flat_map(|topic| &topic.partitions) {
            outcome = outcome.and(self.confirm(due, one.partition_index, one.error_code));
        }
        outcome
    }

    fn confirm(&self, due: &Batches, partition: i32, error_code: i16) -> Outcome {
        check("an acknowledgement", error_code)?;
        let accepted =
            due.get(&partition).into_iter().flatten().filter(|it| it.acknowledge_types == [ACCEPT]);
        self.shared.checker.lock().confirm(partition, accepted.flat_map(offsets));
        Ok(())
    }
}

fn offsets(batch: &AcknowledgementBatch) -> RangeInclusive<u64> {
    batch.first_offset as u64..=batch.last_offset as u64
}
