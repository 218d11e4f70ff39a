//! Reads the messages of a topic: from an offset or a time on, the newest ones, or those that hold a text.
//!
//! An answer says how far it has read each partition. The next question continues there: for the next page,
//! for a longer search, and to follow new messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::offsets::{self, Partitions, Spot};
use super::refusal::Refusal;
use super::shown::{self, Shown};
use super::viewer::Viewer;
use crate::controller::image::TopicImage;
use crate::ids::NodeId;
use crate::partition::batch::codec::{Record, read_committed};
use crate::security::acl::Operation;

const FETCH_VERSION: i16 = 12;
/// Any rack: followers serve only clients that name one.
const RACK: &str = "helix-console";
/// Bytes of one request to a node, and of all requests for one answer.
const FETCH_BYTES: usize = 2 << 20;
const MAX_READ_BYTES: usize = 32 << 20;
/// The largest batch that is shown, without compression.
const MAX_BATCH_BYTES: u64 = 32 << 20;
/// An answer comes after this time, even if the search could go on.
const MAX_READ_TIME: Duration = Duration::from_secs(2);
/// Messages in an answer.
const MAX_MESSAGES: usize = 200;
/// A search among the newest messages begins this many before the end.
const NEWEST_SEARCHED: usize = 10_000;
/// Markers and aborted messages have offsets too. If the newest offsets have too few messages, this many
/// times as many are read.
const NEWEST_FACTORS: [i64; 2] = [4, 100];
/// The most of one value that an answer holds.
const WHOLE_BYTES: usize = 1 << 20;

/// Where to begin.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Start {
    #[default]
    Newest,
    Oldest,
    Offset(i64),
    /// In milliseconds since 1970.
    Time(i64),
}

/// Asks for messages.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MessagesQuestion {
    topic: String,
    /// All partitions if it is missing.
    partition: Option<i32>,
    #[serde(default)]
    start: Start,
    /// Where the last answer ended; overrides `start`.
    positions: Option<BTreeMap<i32, i64>>,
    /// Only messages with this text, in any case.
    #[serde(default)]
    search: String,
    #[serde(default = "default_limit")]
    limit: usize,
    /// Show whole values.
    #[serde(default)]
    whole: bool,
    /// Also show the messages of aborted and open transactions.
    #[serde(default)]
    uncommitted: bool,
}

const fn default_limit() -> usize {
    50
}

#[derive(Debug, Serialize)]
pub(super) struct Messages {
    /// The oldest first.
    messages: Vec<Message>,
    /// The next offset of each partition.
    positions: BTreeMap<i32, i64>,
    /// All partitions were read to their end.
    is_end: bool,
    /// Offsets that were left out because an open transaction precedes them, or has them.
    held_back: i64,
    /// Messages read, also those without the text.
    searched: usize,
    /// Batches that can't be shown.
    unreadable: usize,
    /// Why partitions are missing.
    missing: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Message {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    key: Shown,
    value: Shown,
    headers: Vec<(Shown, Shown)>,
}

/// The batches of a partition.
struct Fetched {
    batches: Bytes,
    /// The first offsets and the producers of their aborted transactions.
    aborted: Vec<(i64, i64)>,
}

/// What was read so far.
struct Reading<'a> {
    viewer: &'a Viewer,
    topic: &'a TopicImage,
    search: String,
    is_committed_only: bool,
    held_back: i64,
    /// The offsets that were to be read at the beginning, if older ones exist.
    offsets_after_older: Option<i64>,
    /// Next offsets.
    positions: BTreeMap<i32, i64>,
    /// Where to stop: the ends at the beginning. Later messages come with the next answer.
    ends: BTreeMap<i32, i64>,
    found: Vec<(i32, Record)>,
    searched: usize,
    unreadable: usize,
    read_bytes: usize,
    missing: BTreeMap<i32, String>,
}

pub(super) async fn show(viewer: &Viewer, question: &MessagesQuestion) -> Result<Messages, Refusal> {
    let topic = viewer.topic(Operation::Read, &question.topic)?;
    let numbers = partitions(&topic, question.partition)?;
    let limit = question.limit.clamp(1, MAX_MESSAGES);
    let is_newest = question.positions.is_none() && matches!(question.start, Start::Newest);
    let mut reading = Reading::begin(viewer, &topic, question, &numbers, limit, 1).await;
    if reading.positions.is_empty() {
        let reason = reading.missing.into_values().next();
        return Err(Refusal::unavailable(
            reason.unwrap_or_else(|| "no partition can be read now".to_owned()),
        ));
    }
    // Of the newest messages the last ones count, so all have to be read first.
    reading.run(if is_newest { usize::MAX } else { limit }).await?;
    for factor in NEWEST_FACTORS {
        if is_newest && reading.has_skipped_too_much(limit) {
            reading = Reading::begin(viewer, &topic, question, &numbers, limit, factor).await;
            reading.run(usize::MAX).await?;
        }
    }
    let order = |(partition, record): &(i32, Record)| (record.timestamp_ms, *partition, record.offset);
    reading.found.sort_by_key(order);
    let skipped = reading.found.len().saturating_sub(if is_newest { limit } else { usize::MAX });
    let limit_bytes = if question.whole { WHOLE_BYTES } else { shown::EXCERPT_BYTES };
    let is_end = reading.is_end();
    let messages = reading.found.into_iter().skip(skipped);
    Ok(Messages {
        messages: messages.map(|(partition, record)| Message::of(partition, &record, limit_bytes)).collect(),
        positions: reading.positions,
        is_end,
        held_back: reading.held_back,
        searched: reading.searched,
        unreadable: reading.unreadable,
        missing: reading
            .missing
            .into_iter()
            .map(|(number, why)| format!("partition {number}: {why}"))
            .collect(),
    })
}

fn partitions(topic: &TopicImage, named: Option<i32>) -> Result<BTreeSet<i32>, Refusal> {
    let all = 0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    match named {
        None => Ok(all.collect()),
        Some(number) if all.contains(&number) => Ok([number].into()),
        Some(number) => Err(Refusal::unknown(format!("topic {} has no partition {number}", topic.name))),
    }
}

/// How many of its newest messages each partition contributes. Messages may be unevenly spread, so it is more
/// than an equal share.
fn newest_per_partition(wanted: usize, partitions: usize) -> i64 {
    let share = (10 * wanted).div_ceil(partitions.max(1));
    i64::try_from(share.min(wanted)).unwrap_or(i64::MAX)
}

impl<'a> Reading<'a> {
    async fn begin(
        viewer: &'a Viewer,
        topic: &'a TopicImage,
        question: &MessagesQuestion,
        numbers: &BTreeSet<i32>,
        limit: usize,
        newest_factor: i64,
    ) -> Self {
        let wanted = Partitions::from([(topic.name.clone(), numbers.clone())]);
        let find = async |spot| {
            let found = offsets::find(viewer, &wanted, spot).await;
            found.into_iter().map(|((_, number), offset)| (number, offset)).collect::<BTreeMap<_, _>>()
        };
        let (oldest, all_ends) = (find(Spot::Oldest).await, find(Spot::Newest).await);
        let ends = if question.uncommitted { all_ends.clone() } else { find(Spot::Stable).await };
        let held_back =
            ends.iter().filter_map(|(number, end)| Some((all_ends.get(number)? - end).max(0))).sum();
        let since = match question.start {
            Start::Time(time_ms) => find(Spot::Time(time_ms)).await,
            _ => BTreeMap::new(),
        };
        let newest = if question.search.is_empty() { limit } else { NEWEST_SEARCHED };
        let newest = newest_factor * newest_per_partition(newest, numbers.len());
        let begin = |(number, end): (&i32, &i64)| {
            let first = *oldest.get(number)?;
            let continued = question.positions.as_ref().and_then(|known| known.get(number).copied());
            let begin = continued.unwrap_or(match question.start {
                Start::Newest => end - newest,
                Start::Oldest => first,
                Start::Offset(offset) => offset,
                Start::Time(_) => *since.get(number)?,
            });
            Some((*number, begin.clamp(first, (*end).max(first))))
        };
        let positions: BTreeMap<i32, i64> = ends.iter().filter_map(begin).collect();
        let has_older = positions.iter().any(|(number, begin)| oldest[number] < *begin);
        let offsets_after_older =
            has_older.then(|| positions.iter().map(|(number, begin)| ends[number] - begin).sum());
        let missing = numbers.iter().filter(|number| !positions.contains_key(number));
        let why = |number: &i32| {
            let group = topic.partitions[*number as usize].group;
            offsets::source(viewer, group)
                .err()
                .map_or("it doesn't answer".to_owned(), |refusal| refusal.reason)
        };
        let missing = missing.map(|number| (*number, why(number))).collect();
        let search = question.search.to_lowercase();
        Self {
            viewer,
            topic,
            search,
            is_committed_only: !question.uncommitted,
            held_back,
            offsets_after_older,
            positions,
            ends,
            found: Vec::new(),
            searched: 0,
            unreadable: 0,
            read_bytes: 0,
            missing,
        }
    }

    /// The partitions that have more.
    fn unread(&self) -> impl Iterator<Item = (i32, i64)> {
        let has_more = move |(number, next): &(i32, i64)| {
            !self.missing.contains_key(number) && self.ends.get(number).is_some_and(|end| next < end)
        };
        self.positions.iter().map(|(number, next)| (*number, *next)).filter(has_more)
    }

    fn is_end(&self) -> bool {
        self.unread().next().is_none()
    }

    /// Whether offsets without a message have left fewer than `limit`, and older offsets may have more.
    fn has_skipped_too_much(&self, limit: usize) -> bool {
        let has_skipped = self.offsets_after_older.is_some_and(|offsets| (self.searched as i64) < offsets);
        has_skipped && self.searched < limit && self.is_end()
    }

    /// Reads until there are `limit` messages, until the end, or for as long as an answer may take.
    async fn run(&mut self, limit: usize) -> Result<(), Refusal> {
        let deadline = Instant::now() + MAX_READ_TIME;
        while self.found.len() < limit && self.read_bytes < MAX_READ_BYTES && Instant::now() < deadline {
            let before = (self.positions.clone(), self.missing.len());
            let mut by_node: BTreeMap<NodeId, Vec<(i32, i64)>> = BTreeMap::new();
            let unread: Vec<(i32, i64)> = self.unread().collect();
            if unread.is_empty() {
                return Ok(());
            }
            // Each partition adds its share, so that one of them doesn't displace the others.
            let share = (limit - self.found.len()).div_ceil(unread.len());
            for (number, next) in unread {
                match offsets::source(self.viewer, self.topic.partitions[number as usize].group) {
                    Ok(node) => by_node.entry(node).or_default().push((number, next)),
                    Err(refusal) => drop(self.missing.insert(number, refusal.reason)),
                }
            }
            let asked = by_node.into_iter().map(|(node, partitions)| self.fetch(node, partitions));
            let answered = join_all(asked).await;
            for fetched in answered {
                for (number, batches) in fetched? {
                    self.take(number, batches, share, limit).await?;
                }
            }
            if (&self.positions, self.missing.len()) == (&before.0, before.1) {
                // Retention has removed the messages, or the user has used up a quota.
                return Ok(());
            }
        }
        Ok(())
    }

    /// Fetches batches of these partitions from a node.
    async fn fetch(
        &self,
        node: NodeId,
        partitions: Vec<(i32, i64)>,
    ) -> Result<Vec<(i32, Result<Fetched, String>)>, Refusal> {
        let each = (FETCH_BYTES / partitions.len()).max(64 << 10);
        let partition = |(number, next): &(i32, i64)| {
            FetchPartition::default()
                .with_partition(*number)
                .with_fetch_offset(*next)
                .with_partition_max_bytes(i32::try_from(each).unwrap_or(i32::MAX))
        };
        let name = TopicName(StrBytes::from_string(self.topic.name.clone()));
        let topic = FetchTopic::default()
            .with_topic(name)
            .with_partitions(partitions.iter().map(partition).collect());
        let request = FetchRequest::default()
            .with_max_bytes(FETCH_BYTES as i32)
            .with_isolation_level(self.is_committed_only.into())
            .with_session_epoch(-1)
            .with_rack_id(StrBytes::from_static_str(if node == self.viewer.node() { RACK } else { "" }))
            .with_topics(vec![topic]);
        let response = self.viewer.call_on(node, FETCH_VERSION, &request).await?;
        Refusal::check(response.error_code, None)?;
        let answered = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let fetched = answered.map(|partition| {
            let aborted = partition.aborted_transactions.iter().flatten();
            let aborted = aborted.map(|aborted| (aborted.first_offset, aborted.producer_id.0)).collect();
            let batches = match Refusal::check(partition.error_code, None) {
                Ok(()) => Ok(Fetched { batches: partition.records.unwrap_or_default(), aborted }),
                Err(refusal) => Err(refusal.reason),
            };
            (partition.partition_index, batches)
        });
        Ok(fetched.collect())
    }

    /// Keeps up to `share` of the fetched messages that hold the text.
    async fn take(
        &mut self,
        number: i32,
        batches: Result<Fetched, String>,
        share: usize,
        limit: usize,
    ) -> Result<(), Refusal> {
        let Fetched { batches, aborted } = match batches {
            Ok(fetched) => fetched,
            Err(reason) => {
                self.missing.insert(number, reason);
                return Ok(());
            }
        };
        let Some(next) = self.positions.get_mut(&number) else { return Ok(()) };
        self.read_bytes += batches.len();
        let (from, search) = (*next, self.search.clone());
        // Decompression and search take long.
        let read = self.viewer.broker().env().spawn_blocking(move || {
            let mut read = read_committed(batches, from, MAX_BATCH_BYTES, aborted);
            let matches: Vec<bool> = read.records.iter().map(|record| holds(record, &search)).collect();
            (std::mem::take(&mut read.records).into_iter().zip(matches).collect::<Vec<_>>(), read)
        });
        let (records, rest) = read.await.map_err(|error| Refusal::unavailable(error.to_string()))?;
        self.unreadable += rest.errors.len();
        let room = share.min(limit.saturating_sub(self.found.len()));
        let mut kept = 0;
        for (record, matches) in records {
            if kept == room {
                return Ok(());
            }
            *next = record.offset + 1;
            self.searched += 1;
            if matches {
                kept += 1;
                self.found.push((number, record));
            }
        }
        *next = rest.next_offset.unwrap_or(*next).max(*next);
        Ok(())
    }
}

/// Whether key, value or a header holds a text; `search` is in lower case.
fn holds(record: &Record, search: &str) -> bool {
    let has = |bytes: &Bytes| String::from_utf8_lossy(bytes).to_lowercase().contains(search);
    search.is_empty()
        || record.key.iter().chain(&record.value).any(has)
        || record
            .headers
            .iter()
            .any(|(name, value)| name.to_lowercase().contains(search) || value.iter().any(has))
}

impl Message {
    fn of(partition: i32, record: &Record, limit_bytes: usize) -> Self {
        let show = |value: Option<&Bytes>| shown::show(value, limit_bytes);
        let headers = record.headers.iter().map(|(name, value)| {
            let name = Bytes::copy_from_slice(name.as_bytes());
            (show(Some(&name)), show(value.as_ref()))
        });
        Self {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: show(record.key.as_ref()),
            value: show(record.value.as_ref()),
            headers: headers.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_looks_at_key_value_and_headers() {
        let text = |text: &'static str| Bytes::from_static(text.as_bytes());
        let record = Record {
            offset: 0,
            timestamp_ms: 0,
            key: Some(text("Key")),
            value: None,
            headers: vec![("trace".to_owned(), Some(text("A-17")))],
        };
        for (search, expected) in
            [("", true), ("key", true), ("trace", true), ("a-17", true), ("value", false)]
        {
            assert_eq!(holds(&record, search), expected, "{search}");
        }
    }

    #[test]
    fn the_newest_messages_come_from_all_partitions() {
        assert_eq!(newest_per_partition(50, 1), 50);
        assert_eq!(newest_per_partition(50, 10), 50);
        assert_eq!(newest_per_partition(50, 1000), 1);
    }
}
