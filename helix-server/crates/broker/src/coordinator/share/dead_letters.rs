//! Dead-letter records (KIP-1191). A record is first stored as archived, then written to the dead-letter
//! topic, then done. So a dead-letter record may repeat, but none is missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use helix_kafka::batch::codec::{self, Record, Sequence, committed_batches};
use helix_kafka::batch::stored::{StoredRecord, Visited, for_each_within};
use helix_kafka::batch::{BATCH_HEADER_BYTES, BatchError, ProduceRules, StoredCompression, validate_produce};
use helix_platform::ordered::CollectOrdered;
use helix_replication::partition::append::request::Role;
use kafka_protocol::ResponseError;

use super::queue::Queue;
use super::read::read;
use crate::broker::Broker;
use crate::coordinator::groups::share::progress::Fate;
use crate::coordinator::node_call::{CALL_BACKOFF, Callee};
use crate::coordinator::transactions::state::Member;

/// The usual limit of a batch of dead-letter records, and of a read for them.
const BATCH_BYTES: usize = 256 << 10;
/// A dead-letter record that would be larger has no copy, whatever its topic allows.
const MAX_DEAD_LETTER_BYTES: usize = 16 << 20;
const HEADER_PREFIX: &str = "__dlq.errors.";
const WITHHELD: &str = "A reader of this topic may not read the original.";
const PRODUCE_VERSION: i16 = 13;

/// Dead-letter records, by the offsets of their original records.
type DeadLetters = BTreeMap<i64, Record>;

/// Returns when the queue has ended.
pub(super) async fn send_all(queue: &Queue) -> ResponseError {
    loop {
        queue.has_dead_letters.notified().await;
        let mut backoff = CALL_BACKOFF;
        while let Some((dead_letters, version)) = due(queue) {
            if let Err(reason) = queue.await_stored(version).await {
                return reason;
            }
            let sent = Box::pin(send(queue, dead_letters)).await;
            queue.update(|state| {
                sent.iter().flatten().for_each(|offset| state.window.bury(*offset));
                state.obstacle = sent.as_ref().err().cloned();
            });
            if let Err(reason) = &sent
                && queue.log.admit().is_some()
            {
                tracing::warn!(group = &*queue.group, reason, "can't write dead letters; trying again");
            }
            if !sent.is_ok_and(|it| !it.is_empty()) {
                backoff.pause().await;
            }
        }
    }
}

/// The next dead-letter records, and the version of the window that has them.
fn due(queue: &Queue) -> Option<(DeadLetters, u64)> {
    let state = queue.lock();
    let dead = state.window.open().filter(|(_, it)| it.is_dead());
    let dead_letters = dead.flat_map(|(offsets, it)| {
        offsets.map(move |offset| (offset, dead_letter(queue, offset, it.failures, it.fate)))
    });
    // One is enough to find out whether an obstacle has gone.
    let dead_letters = first_within(dead_letters, if state.obstacle.is_some() { 0 } else { BATCH_BYTES });
    (!dead_letters.is_empty()).then_some((dead_letters, state.window.version))
}

/// At least one.
fn first_within(dead_letters: impl IntoIterator<Item = (i64, Record)>, max_bytes: usize) -> DeadLetters {
    let mut bytes = 0;
    dead_letters
        .into_iter()
        .take_while(|(_, it)| {
            bytes += it.size();
            bytes <= max_bytes.max(it.size())
        })
        .collect_map()
}

fn dead_letter(queue: &Queue, offset: i64, deliveries: u8, fate: Fate) -> Record {
    // Applications tell the causes apart by Kafka's texts.
    let cause = if fate == Fate::Rejected {
        "Offset rejected by client."
    } else {
        "Offset delivery count exceeded the threshold."
    };
    let headers = [
        ("topic", queue.partition.topic.clone()),
        ("partition", queue.partition.partition.to_string()),
        ("offset", offset.to_string()),
        ("group", queue.group.to_string()),
        ("delivery.count", deliveries.to_string()),
        ("message", cause.to_owned()),
    ];
    let headers = headers.map(|(name, value)| (format!("{HEADER_PREFIX}{name}"), Some(value.into()))).into();
    Record { timestamp_ms: queue.broker.env().stamp_ms(), headers, ..Record::default() }
}

/// Writes the first of the dead-letter records, and returns their offsets.
async fn send(queue: &Queue, mut dead_letters: DeadLetters) -> Result<Vec<i64>, String> {
    let (broker, settings) = (&queue.broker, queue.lock().window.settings.clone());
    // A dead-letter record about another one would come back for ever.
    let Some(name) = settings.dead_letter_topic.filter(|it| *it != queue.partition.topic) else {
        return Ok(dead_letters.into_keys().collect());
    };
    let (topic, config) = broker.dead_letter_topic(&name)?;
    let partition = Member::of(&topic, queue.partition.partition % topic.partitions.len() as i32);
    let silent = || format!("the leader of {name} does not respond: start the nodes that are down");
    let (leader, partition) =
        partition.and_then(|it| Some((broker.running_leader(it.group)?, it))).ok_or_else(silent)?;
    let max_bytes = config
        .max_message_bytes
        .min(config.segment_bytes)
        .min(MAX_DEAD_LETTER_BYTES)
        .saturating_sub(BATCH_HEADER_BYTES);
    let mut memory = broker.budgets().slow_fetch.acquire(4 * BATCH_BYTES).await;
    if settings.copies_records && may_copy(queue, &name) {
        dead_letters = with_copies(queue, dead_letters, max_bytes).await?;
    } else if settings.copies_records {
        // Otherwise it would look like the copy of a record without a value.
        let reason = (format!("{HEADER_PREFIX}copy.withheld"), Some(WITHHELD.into()));
        dead_letters.values_mut().for_each(|it| it.headers.push(reason.clone()));
    }
    let (offsets, records): (Vec<_>, Vec<_>) = first_within(dead_letters, max_bytes).into_iter().unzip();
    if !records.is_empty() {
        let batch = codec::encode(&records, Sequence::NONE, StoredCompression::Uncompressed);
        memory.resize(3 * batch.len());
        let written = match leader == broker.node() {
            true => write_here(broker, &partition, batch).await,
            false => {
                Callee::new(broker, leader).dead_letters(partition, batch.into()).await.ok_or_else(silent)?
            }
        };
        written.map_err(|reason| format!("{name} refuses them: {reason}"))?;
    }
    Ok(offsets)
}

/// Rights and subscriptions change after a group is configured, so each batch is checked. Without a copy, the
/// headers still lead to the original.
fn may_copy(queue: &Queue, dead_letter_topic: &str) -> bool {
    let topic = &queue.partition.topic;
    let Some(principal) = queue.broker.outside_reader(topic, dead_letter_topic) else { return true };
    if queue.withheld_log.admit().is_some() {
        tracing::warn!(
            group = &*queue.group,
            topic,
            dead_letter_topic,
            principal,
            "dead letters get no copy of their records, because a reader of the dead-letter topic may not read \
             the original: allow this principal Read on both topics, or on neither"
        );
    }
    false
}

/// The dead-letter records that one read covers. Those whose originals are deleted or too large stay without
/// a copy.
async fn with_copies(
    queue: &Queue,
    mut dead_letters: DeadLetters,
    max_bytes: usize,
) -> Result<DeadLetters, String> {
    let (first, log_start) = (dead_letters.keys().next().copied().unwrap_or(0), queue.view.log_start());
    if first < log_start {
        dead_letters.retain(|offset, _| *offset < log_start);
        return Ok(dead_letters);
    }
    let (slice, batches) = read(queue, first, BATCH_BYTES, false).await?;
    dead_letters.retain(|offset, _| batches.last().is_some_and(|last| *offset < last.offsets.end));
    let batches =
        slice.only(|it| dead_letters.range(it.base_offset..it.next_offset()).next().is_some()).into_bytes();
    unpacking(&queue.broker, move || copy(batches, dead_letters, max_bytes)).await
}

fn copy(batches: Bytes, mut dead_letters: DeadLetters, max_bytes: usize) -> DeadLetters {
    let mut copied_bytes = 0;
    for batch in committed_batches(batches, Vec::new()).flatten() {
        if dead_letters.range(batch.header.base_offset..).next().is_none() {
            break;
        }
        // A batch that can't be unpacked may be the very reason for the dead-letter records.
        let _unpacked = for_each_within::<BatchError>(&batch.bytes, max_bytes, |visited| {
            let Visited::Whole(record) = visited else { return Ok(()) };
            let bytes: usize = [record.key, record.value].iter().flatten().map(|it| it.len()).sum();
            if copied_bytes >= BATCH_BYTES {
                drop(dead_letters.split_off(&record.offset));
            } else if let Some(dead_letter) =
                dead_letters.get_mut(&record.offset).filter(|it| it.size() + bytes <= max_bytes)
            {
                [dead_letter.key, dead_letter.value] =
                    [record.key, record.value].map(|it| it.map(Bytes::copy_from_slice));
                copied_bytes += bytes + add_headers(dead_letter, &record, max_bytes);
            }
            Ok(())
        });
    }
    dead_letters
}

/// Adds those of the record, if they fit. Returns their memory.
fn add_headers(dead_letter: &mut Record, record: &StoredRecord<'_>, max_bytes: usize) -> usize {
    let (own, memory_bytes) = (
        dead_letter.headers.len(),
        record.decoded_bytes() - record.encoded.len() + record.encoded_headers.len(),
    );
    // The record may have been a dead-letter record before.
    let headers = record.headers().filter(|(name, _)| {
        memory_bytes <= MAX_DEAD_LETTER_BYTES && !name.starts_with(HEADER_PREFIX.as_bytes())
    });
    dead_letter.headers.extend(headers.map(|(name, value)| {
        (String::from_utf8_lossy(name).into_owned(), value.map(Bytes::copy_from_slice))
    }));
    if dead_letter.size() > max_bytes {
        dead_letter.headers.truncate(own);
    }
    memory_bytes
}

async fn unpacking<T: Send + 'static>(
    broker: &Broker,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let thread = broker.budgets().costly_search.acquire(1).await;
    let work = move || {
        let _thread = thread;
        work()
    };
    broker.env().spawn_blocking(work).await.map_err(|_| "the node is stopping".to_owned())
}

/// Appends a batch of dead-letter records to a partition that this node leads.
pub async fn write_here(broker: &Arc<Broker>, partition: &Member, batch: Bytes) -> Result<(), String> {
    let (_, config) = broker.dead_letter_topic(&partition.topic)?;
    let view = broker.partition(partition.group).ok_or("its partition has moved")?;
    let rules = ProduceRules {
        max_batch_bytes: config.max_message_bytes,
        segment_bytes: config.segment_bytes,
        timestamps: config.timestamps,
        compression: config.compression,
        keyed: false,
        now_ms: broker.env().stamp_ms(),
        produce_version: PRODUCE_VERSION,
    };
    let batch = unpacking(broker, move || validate_produce(&batch, &rules))
        .await?
        .map_err(|error| error.to_string())?;
    broker.append_own(&view, batch, Role::Plain, None).await.map(drop).map_err(|error| error.to_string())
}
