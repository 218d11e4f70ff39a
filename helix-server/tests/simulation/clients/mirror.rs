//! Clients of a mirror: two copiers that never learn of its promotion, a producer that doesn't wait for it,
//! and a reader. The log must have a prefix of the source at the same offsets, and then only local records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use helix_platform::{versioned, watch};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    ApiKey, FetchResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    ListOffsetsRequest, ListOffsetsResponse, ProduceResponse,
};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use uuid::Uuid;

use super::call::{Connection, Nodes, topic_name};
use super::copies::{self, Note, tagged};
use super::ledger::{Ledger, Partition};
use super::message::{self, MessageId, NOT_IDEMPOTENT, Producer};
use super::{admin, mirror_offsets, producer, reader};
use crate::witness::Path;

const TOPIC: &str = "mirror";
/// The lanes of messages. The number of a copied one is its offset in the source.
const COPIED: u32 = 1;
const LOCAL: u32 = 2;

struct Mirror {
    nodes: Nodes,
    ledger: Arc<Ledger>,
    id: Uuid,
    may_be_promoted: AtomicBool,
    /// The notes that acknowledged copies have replaced. No note is written twice.
    replaced: Mutex<BTreeSet<Option<Note>>>,
    /// The highest end that a copier was told.
    copied_end: Mutex<i64>,
}

fn partition() -> Partition {
    Partition { topic: TOPIC.to_owned(), number: 0 }
}

/// The offsets of the source's batch after the one that ends here.
fn next_batch(end: i64) -> std::ops::Range<i64> {
    let mut random = SmallRng::seed_from_u64(end as u64);
    let base = end + [0, 0, 0, 1, 70, 2_000_000_000][random.random_range(0..6)];
    base..base + random.random_range(1..5)
}

pub(crate) async fn run(nodes: Nodes, ledger: Arc<Ledger>, stop: watch::Receiver<bool>) {
    admin::create_with(&nodes, &ledger, TOPIC, (1, 3), &[copies::PIN]).await;
    ledger.witness().keep_payloads(ledger.group(&partition()));
    let id = nodes
        .services()
        .iter()
        .find_map(|it| Some(it.broker.image().topic_named(TOPIC)?.topic_id))
        .expect("a node has just shown it");
    let (may_be_promoted, replaced, copied_end) = Default::default();
    let mirror = Mirror { nodes, ledger, id, may_be_promoted, replaced, copied_end };
    let copy = || async {
        while !stop.get() {
            mirror.copy().await;
            mirror.pause(150).await;
        }
    };
    let use_it = async {
        while mirror.write_and_read().await != Some(true) || !stop.get() {
            mirror.pause(500).await;
        }
    };
    futures_util::join!(copy(), copy(), use_it, mirror.promote(&stop));
    mirror.check(mirror.judge());
}

impl Mirror {
    /// In simulated time, as real clients wait between requests.
    async fn pause(&self, longest_ms: u64) {
        tokio::time::sleep(Duration::from_millis(self.nodes.random(|it| it.random_range(0..=longest_ms))))
            .await;
    }

    fn check(&self, outcome: Result<(), String>) {
        if let Err(text) = outcome
            && !self.ledger.has_lost(&partition())
        {
            self.ledger.report_violation(format!("mirror: {text}"));
        }
    }

    fn note_end(&self, end: i64) {
        let mut known = self.copied_end.lock();
        *known = end.max(*known);
    }

    async fn report(&self, leader: &Connection) -> Option<(i64, i64, Option<Note>)> {
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-2)]);
        let request =
            ListOffsetsRequest::default().with_topics(vec![topic]).with_unknown_tagged_fields(tagged(&()));
        let response: ListOffsetsResponse = leader.ask(ApiKey::ListOffsets, 7, &request).await?;
        let report = response.topics[0].partitions[0].unknown_tagged_fields.get(&copies::TAG)?;
        let (start, end, note) = versioned::decode(report).expect("a report");
        self.note_end(end);
        Some((start, end, note))
    }

    async fn copy(&self) -> Option<()> {
        let (start, from, expected) = self.report(&self.nodes.connect_to_leader(TOPIC, 0).await?).await?;
        let (count, bytes, facts, deletes, is_late) = self.nodes.random(|it| {
            (
                it.random_range(0..=2),
                it.random_range(0..500),
                it.random::<[u8; 8]>(),
                it.random_ratio(1, 8),
                it.random_ratio(1, 10),
            )
        });
        let note = expected.clone().filter(|_| facts[0] < 100).unwrap_or((from, facts.to_vec()));
        let (mut batches, mut end) = (Vec::new(), from);
        for _ in 0..count {
            let offsets = next_batch(end);
            let first = MessageId { lane: COPIED, number: offsets.start as u64 };
            let batch = message::batch(
                first,
                (offsets.end - offsets.start) as u32,
                bytes,
                Producer { id: 0, epoch: 0 },
                0,
            );
            batches.extend(copies::at(offsets.start, &batch));
            end = offsets.end;
        }
        let request = copies::copy(
            self.id,
            (from, expected.as_ref()),
            &note,
            if deletes { start.midpoint(end) } else { start },
            batches.into(),
        );
        self.pause(if is_late { 2000 } else { 50 }).await;
        let response: ProduceResponse =
            self.nodes.connect_to_leader(TOPIC, 0).await?.ask(ApiKey::Produce, 13, &request).await?;
        let result = &response.responses[0].partition_responses[0];
        self.check(match ResponseError::try_from_code(result.error_code) {
            None if result.base_offset != end => {
                Err(format!("a copy up to {end} ends at {}", result.base_offset))
            }
            None if expected != Some(note) && !self.replaced.lock().insert(expected) => {
                Err("two copies replace one note".to_owned())
            }
            None => {
                self.note_end(end);
                self.ledger.witness().reach(Path::Copied);
                Ok(())
            }
            Some(ResponseError::OutOfOrderSequenceNumber) => {
                self.ledger.witness().reach(Path::CopyOvertaken);
                Ok(())
            }
            // A node may not know of the feature level yet.
            Some(error) if error.is_retriable() || error == ResponseError::InvalidRequest => Ok(()),
            Some(error) => Err(format!("a copy gets {error:?}")),
        });
        Some(())
    }

    /// Copies offsets for a while, and then promotes the mirror.
    async fn promote(&self, stop: &watch::Receiver<bool>) {
        for round in (0..self.nodes.random(|it| it.random_range(0..20))).take_while(|_| !stop.get()) {
            mirror_offsets::move_group(&self.nodes, &self.ledger, (TOPIC, self.id), round).await;
            self.pause(1000).await;
        }
        self.may_be_promoted.store(true, Relaxed);
        let deletion = AlterableConfig::default().with_name(copies::PIN.0.into()).with_config_operation(1);
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(TOPIC.into())
            .with_configs(vec![deletion])
            .with_unknown_tagged_fields(tagged(&self.id));
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        loop {
            if let Some(node) = self.nodes.connect_to_any()
                && let Some(response) = node
                    .ask::<IncrementalAlterConfigsResponse>(ApiKey::IncrementalAlterConfigs, 1, &request)
                    .await
                && [0, ResponseError::PolicyViolation.code()].contains(&response.responses[0].error_code)
            {
                return;
            }
            self.pause(200).await;
        }
    }

    /// Returns whether a local record was taken.
    async fn write_and_read(&self) -> Option<bool> {
        let leader = self.nodes.connect_to_leader(TOPIC, 0).await?;
        let batch = message::batch(MessageId { lane: LOCAL, number: 0 }, 1, 10, NOT_IDEMPOTENT, -1);
        let is_written = producer::write(&leader, &partition(), batch).await? == 0;
        if is_written {
            self.ledger.witness().reach(Path::WrittenAfterPromotion);
            self.check(
                self.may_be_promoted.load(Relaxed).then_some(()).ok_or("it takes a local record".to_owned()),
            );
        }
        let (start, end, _) = self.report(&leader).await?;
        if start < end {
            self.read(self.nodes.random(|it| it.random_range(start..end))).await;
        }
        Some(is_written)
    }

    /// Any replica must continue after a gap with the source's next record.
    async fn read(&self, offset: i64) -> Option<()> {
        let mut response: FetchResponse = self
            .nodes
            .connect_to_any()?
            .ask(ApiKey::Fetch, reader::FETCH_VERSION, &reader::request(&partition(), offset, 1))
            .await?;
        let messages =
            message::messages(response.responses.pop()?.partitions.pop()?.records?).expect("valid batches");
        let (found, _, id) = *messages.first()?;
        let expected = source().find(|batch| batch.end > offset)?.start;
        let is_right = found == expected && id == MessageId { lane: COPIED, number: found as u64 };
        self.check(
            is_right
                .then_some(())
                .ok_or(format!("a read from {offset} gets {id:?} at {found}, not {expected}")),
        );
        Some(())
    }

    fn judge(&self) -> Result<(), String> {
        let payloads = self.ledger.witness().payloads(self.ledger.group(&partition()));
        let log = message::messages(payloads.concat().into())?;
        let (copied, local) = log.split_at(log.iter().take_while(|(.., id)| id.lane == COPIED).count());
        let end = copied.last().map_or(0, |(offset, ..)| offset + 1);
        if copied
            .iter()
            .zip(source().flatten())
            .any(|((offset, _, id), expected)| [*offset, id.number as i64] != [expected; 2])
        {
            return Err("its records are no prefix of the source".to_owned());
        }
        let (group, nexts) = (self.ledger.group(&partition()), local.iter().map(|(offset, ..)| offset + 1));
        let expected = [end].into_iter().chain(nexts).map(|it| self.ledger.witness().after_gaps(group, it));
        if local
            .iter()
            .zip(expected)
            .any(|((offset, _, id), expected)| *offset != expected || id.lane != LOCAL)
        {
            return Err(format!("not only local records follow offset {end}"));
        }
        let told = *self.copied_end.lock();
        if told == end {
            Ok(())
        } else {
            Err(format!("the copies end at {end}, but a copier was told {told}"))
        }
    }
}

fn source() -> impl Iterator<Item = std::ops::Range<i64>> {
    std::iter::successors(Some(next_batch(0)), |last| Some(next_batch(last.end)))
}
