//! Clients of a compacted topic. A writer puts and deletes a few keys, and readers restore the table from the
//! start of any replica. Each record that they get is a committed one, and at the end they have the newest
//! value of each key, no deleted key, and every value that is younger than `segment.ms`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use helix_kafka::batch::BatchHeader;
use helix_platform::watch;
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::messages::{ApiKey, FetchResponse};
use kafka_protocol::records::{
    Compression, NO_SEQUENCE, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions,
    TimestampType,
};
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time::Instant;

use super::call::Nodes;
use super::ledger::{Ledger, Partition};
use super::{admin, producer, reader};
use crate::network::Place;
use crate::plan::Compaction;
use crate::witness::Path;

pub(crate) const TABLE: &str = "table";
/// A day before the simulation begins, so that no record is young on a clock that is behind.
pub(crate) const PAST_MS: i64 = 1_800_000_000_000 - 86_400_000;
/// Half an hour after it begins. Topics accept up to one.
pub(crate) const FUTURE_MS: i64 = 1_800_000_000_000 + 1_800_000;
const NEVER: &str = "9223372036854775807";
const FAST: &str = "100000000";
/// A reader gives up after this many fetches without a record.
const MAX_EMPTY_FETCHES: u32 = 5;

/// The key and the value of a record.
pub(crate) type Change = (Option<Bytes>, Option<Bytes>);
/// Records by their offsets.
pub(crate) type Records = BTreeMap<i64, Change>;

/// The clients of the topic.
#[derive(Clone)]
pub(crate) struct Keyed {
    pub(crate) nodes: Nodes,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) plan: Compaction,
    pub(crate) node_count: usize,
    /// Each value begins with the milliseconds from here to its writing.
    pub(crate) begun: Instant,
}

pub(crate) fn partition() -> Partition {
    Partition { topic: TABLE.to_owned(), number: 0 }
}

const fn policy(plan: Compaction) -> &'static str {
    if plan.deletes { "compact,delete" } else { "compact" }
}

/// Creates the topic, and has the witness keep its records.
pub(crate) async fn create(nodes: &Nodes, ledger: &Ledger, plan: Compaction, replicas: i16) {
    let mut configs = vec![("cleanup.policy", policy(plan)), ("segment.ms", plan.segment_ms())];
    if plan.is_eager {
        configs.push(("min.cleanable.dirty.ratio", "0"));
    }
    admin::create_with(nodes, ledger, TABLE, (1, replicas), &configs).await;
    ledger.witness().keep_payloads(ledger.group(&partition()));
}

impl Keyed {
    fn now_ms(&self) -> u64 {
        self.begun.elapsed().as_millis() as u64
    }

    async fn pause(&self, longest_ms: u64) {
        let pause_ms = self.nodes.random(|random| random.random_range(0..=longest_ms));
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }

    /// Writes until `stop` is true. Then every replica must show the table, compacted if the plan is eager.
    pub(crate) async fn write(self, stop: watch::Receiver<bool>) {
        let writing = async {
            while !self.write_batch().await || !stop.get() {
                self.pause(60).await;
            }
        };
        futures_util::future::join(writing, self.change_settings(&stop)).await;
        for place in 0..self.node_count {
            while !self.ledger.has_lost(&partition()) && !self.is_done(place).await {
                tracing::debug!(place, "a replica of the table is not compacted yet");
                // A change may have arrived late.
                self.restore_settings().await;
                self.pause(500).await;
            }
        }
    }

    async fn change_settings(&self, stop: &watch::Receiver<bool>) {
        let one_of =
            |values: &[&'static str]| values[self.nodes.random(|it| it.random_range(0..values.len()))];
        while self.plan.is_restless && !stop.get() {
            let policy = one_of(&[policy(self.plan), policy(self.plan), policy(self.plan), "delete"]);
            self.configure(
                policy,
                one_of(&["0", "0", "1500"]),
                one_of(&["1500", NEVER]),
                one_of(&["10000", "200000", FAST]),
            )
            .await;
            self.pause(4000).await;
        }
        self.restore_settings().await;
    }

    async fn restore_settings(&self) {
        if self.plan.is_restless {
            self.configure(policy(self.plan), "0", NEVER, FAST).await;
        }
    }

    async fn configure(
        &self,
        policy: &'static str,
        min_lag_ms: &'static str,
        max_lag_ms: &'static str,
        move_rate: &'static str,
    ) {
        let configs = [
            ("cleanup.policy", policy),
            ("min.compaction.lag.ms", min_lag_ms),
            ("max.compaction.lag.ms", max_lag_ms),
        ];
        admin::configure(&self.nodes, Some(TABLE), &configs).await;
        admin::configure(&self.nodes, None, &[("helix.move.bytes.per.second", move_rate)]).await;
    }

    async fn write_batch(&self) -> bool {
        let Some(leader) = self.nodes.connect_to_leader(TABLE, 0).await else { return false };
        let batch = self.nodes.random(|random| {
            let is_future = self.plan.is_restless && random.random_ratio(1, 10);
            batch(changes(random, self.plan.keys, self.now_ms()), if is_future { FUTURE_MS } else { PAST_MS })
        });
        let is_written = producer::write(&leader, &partition(), batch).await == Some(0);
        if self.plan.deletes && self.nodes.random(|random| random.random_ratio(1, 40)) {
            let end = self.committed().last_key_value().map_or(0, |(offset, _)| *offset);
            let below = self.nodes.random(|random| random.random_range(0..=end));
            admin::delete_below(&self.nodes, &partition(), below).await;
        }
        is_written
    }

    async fn is_done(&self, place: Place) -> bool {
        let lacks_replica = |image: Arc<ClusterImage>| {
            let nodes = image.topic_named(TABLE).map(|topic| topic.partitions[0].target_nodes());
            nodes.is_some_and(|nodes| nodes.iter().all(|node| node.get() as usize != place + 1))
        };
        if self.nodes.services().iter().map(|services| services.broker.image()).any(lacks_replica) {
            return true;
        }
        let Some(read) = self.restore(place, 0).await else { return false };
        !self.plan.is_eager || newest(&read).len() == read.len()
    }

    /// Restores the table from one replica after the other, some of them slowly.
    pub(crate) async fn read(self) {
        loop {
            let (place, pause_ms) =
                self.nodes.random(|it| (it.random_range(0..self.node_count), it.random_range(0..3) * 150));
            self.restore(place, pause_ms).await;
            self.pause(400).await;
        }
    }

    /// Reads a replica from its start to its end, and checks the result. `None` if that fails on the way.
    pub(crate) async fn restore(&self, place: Place, pause_ms: u64) -> Option<Records> {
        let start = reader::log_start(&self.nodes.connect_to_leader(TABLE, 0).await?, &partition()).await?;
        let node = self.nodes.connect(place)?;
        let (begun, before) = (Instant::now(), self.ledger.witness().seen());
        let (mut read, mut position, mut end, mut empty) = (Records::new(), start, 0, 0);
        let log_start = loop {
            let request = reader::request(&partition(), position, if pause_ms > 0 { 1000 } else { 1 << 20 });
            let mut response: FetchResponse =
                node.ask(ApiKey::Fetch, reader::FETCH_VERSION, &request).await?;
            let data = response.responses.pop()?.partitions.pop().filter(|data| data.error_code == 0)?;
            let batches = data.records.unwrap_or_default();
            empty += u32::from(batches.is_empty());
            read.extend(decode(batches.clone()).split_off(&position));
            position = end_of(&batches).unwrap_or(position);
            // A replica that is reset begins again.
            if data.high_watermark < end.max(position) || empty > MAX_EMPTY_FETCHES {
                return None;
            }
            end = data.high_watermark;
            if position == end {
                break data.log_start_offset.max(start);
            }
            self.pause(pause_ms).await;
        };
        let seen = self.ledger.witness().seen();
        let has_happened = |path| seen.count(path) > before.count(path);
        // A snapshot transfer brings the state of another replica at once, and tombstones age by the node's
        // clock.
        let is_in_time = begun.elapsed() < Duration::from_millis(self.plan.delete_retention_ms)
            || !has_happened(Path::TombstonesRemoved);
        // Readers get a transferred clean section only once its snapshot is stored.
        let jumps = [Path::SectionTransferred, Path::SnapshotInstalled, Path::ClockTurned];
        let sees_tombstones = is_in_time && !jumps.into_iter().any(has_happened);
        if !self.ledger.has_lost(&partition())
            && let Err(text) = check(&read, &self.committed(), log_start..end, sees_tombstones)
                .and_then(|()| self.check_spared(&read, log_start..end))
        {
            self.ledger.report_violation(format!("node {}, compacted topic: {text}", place + 1));
        }
        self.ledger.witness().reach(Path::TableRestored);
        Some(read)
    }

    /// The reader has all young values, unless a maximum lag, a size limit, a short disk or a clock ends
    /// that.
    fn check_spared(&self, read: &Records, range: std::ops::Range<i64>) -> Result<(), String> {
        let (witness, committed) = (self.ledger.witness(), self.committed());
        let seen = witness.seen();
        let is_overridden =
            [Path::CompactedForSpace, Path::ClockTurned].into_iter().any(|it| seen.count(it) > 0);
        if self.plan.is_eager || self.plan.is_restless || self.plan.deletes || is_overridden {
            return Ok(());
        }
        let (segment_ms, newest) = (self.plan.segment_ms().parse::<u64>().expect("a number"), newest(read));
        for (offset, (key, value)) in committed.range(range) {
            let Some(written) = value.as_ref().and_then(|it| it.first_chunk()) else { continue };
            let age_ms = self.now_ms() - u64::from_be_bytes(*written);
            if age_ms < segment_ms && !read.contains_key(offset) {
                return Err(format!("the record at {offset} is compacted after {age_ms} of {segment_ms} ms"));
            }
            if age_ms < segment_ms && newest.get(key).is_some_and(|(last, _)| last > offset) {
                witness.reach(Path::UpdateSpared);
            }
        }
        Ok(())
    }

    fn committed(&self) -> Records {
        self.ledger.witness().payloads(self.ledger.group(&partition())).into_iter().flat_map(decode).collect()
    }
}

fn check(
    read: &Records,
    committed: &Records,
    range: std::ops::Range<i64>,
    sees_tombstones: bool,
) -> Result<(), String> {
    if let Some((offset, _)) = read.iter().find(|(offset, change)| committed.get(offset) != Some(change)) {
        return Err(format!("the record at {offset} is not the committed one"));
    }
    let restored = newest(read);
    for (key, (offset, has_value)) in newest(committed.range(range)) {
        match restored.get(key) {
            found if has_value && found != Some(&(offset, true)) => {
                return Err(format!(
                    "the newest value of {key:?}, at {offset}, is missing; the reader has {found:?}"
                ));
            }
            Some((old, true)) if !has_value && sees_tombstones => {
                return Err(format!("{key:?} is deleted at {offset}, and is back with its value at {old}"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// The offset of the last record of each key, and whether it has a value.
fn newest<'a>(
    records: impl IntoIterator<Item = (&'a i64, &'a Change)>,
) -> BTreeMap<&'a Option<Bytes>, (i64, bool)> {
    records.into_iter().map(|(offset, (key, value))| (key, (*offset, value.is_some()))).collect()
}

/// The offset after the last batch. Clients continue there, even if its last records are gone.
pub(crate) fn end_of(mut batches: &[u8]) -> Option<i64> {
    let mut end = None;
    while let Ok(header) = BatchHeader::parse(batches) {
        end = Some(header.next_offset());
        // The length is the second field, and counts the bytes after it.
        batches = &batches[12 + u32::from_be_bytes(batches[8..12].try_into().ok()?) as usize..];
    }
    end
}

fn decode(mut batches: Bytes) -> Records {
    let sets = RecordBatchDecoder::decode_all(&mut batches).expect("nodes send whole, valid batches");
    sets.into_iter()
        .flat_map(|set| set.records)
        .map(|record| (record.offset, (record.key, record.value)))
        .collect()
}

fn changes(random: &mut SmallRng, keys: u32, now_ms: u64) -> Vec<Change> {
    let count = random.random_range(1..=8);
    let change = |_| {
        let key = random.random_range(0..keys).to_string().into();
        let filling: Vec<u8> = vec![random.random(); random.random_range(0..400)];
        (Some(key), random.random_bool(0.7).then(|| [&now_ms.to_be_bytes()[..], &filling].concat().into()))
    };
    (0..count).map(change).collect()
}

pub(crate) fn batch(changes: Vec<Change>, timestamp: i64) -> Bytes {
    let record = |(offset, (key, value)): (i64, Change)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset,
        // The encoder batches only records with consecutive sequences, and writes only the first.
        sequence: NO_SEQUENCE + offset as i32,
        timestamp,
        key,
        value,
        headers: Default::default(),
    };
    let records: Vec<Record> = (0..).zip(changes).map(record).collect();
    let (mut bytes, options) =
        (BytesMut::new(), RecordEncodeOptions { version: 2, compression: Compression::None });
    RecordBatchEncoder::encode(&mut bytes, &records, &options).expect("valid records");
    bytes.freeze()
}
