//! Reads and searches the messages of a topic, from any place on and in both directions.
//!
//! An answer covers a range of offsets in each partition, and names both of its edges. The next question
//! continues at one of them: for an older or a newer page, for a longer search, and to follow new messages.
//! The node keeps nothing in between, so a search stops when the page stops asking.

mod cursor;
mod decoder;
mod field;
mod filter;
mod found;
#[cfg(any(test, feature = "testing"))]
pub(super) mod fuzzed;
mod readers;
mod reading;
mod scan;
mod selection;
mod shown;
mod text;
pub(crate) mod writing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_api::monitor::Affected;
use helix_broker::decoding::Decoding;
use helix_kafka::batch::codec::Record;
use helix_kafka::batch::export;
use helix_platform::config::topic::TopicConfig;
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::Operation;
use helix_replication::controller::image::TopicImage;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::cursor::{PartitionCursor, Source};
use self::filter::{Filter, Scope};
use self::found::{Form, Found, TooLarge};
pub(super) use self::readers::Readers;
use self::reading::{Reading, Tally};
use self::selection::Direction;
use self::shown::{Cut, Message};
use super::http::answer::Answer;
use super::http::refusal::Refusal;
use super::login::viewer::{Awaited, Viewer};
use super::topics::offsets::{self, Spot};

/// Messages in an answer: for the page, and for a file.
const MAX_MESSAGES: usize = 200;
const MAX_EXPORTED: usize = 5000;
/// How long schemas are applied to the messages of a page. The rest appear as they are stored.
const DECODE_TIME: Duration = Duration::from_secs(1);
/// How long a list waits for schemas. After that it shows their ids, and the page asks again.
const SCHEMA_PATIENCE: Duration = Duration::from_millis(300);
/// Older messages may follow the first one that is too new. A search looks for them if no more offsets than these
/// follow. Otherwise it names them as not searched.
const LATE_OFFSETS: i64 = 100_000;
/// The edge of a partition that couldn't be asked yet. It begins at the question's `start` once it can.
const NOT_BEGUN: i64 = -1;

/// By partition, the offset at which a range begins or before which it ends.
type Edges = BTreeMap<i32, i64>;

/// Where to begin. The newest messages are read backwards, all others forwards.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Start {
    #[default]
    Newest,
    Oldest,
    Offset(i64),
    /// In milliseconds since 1970.
    Time(i64),
}

/// Asks for messages.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MessagesQuestion {
    topic: String,
    /// All partitions if it is missing.
    partition: Option<i32>,
    #[serde(default)]
    start: Start,
    /// Continues forwards from these edges of an answer, or backwards from those.
    positions: Option<Edges>,
    before: Option<Edges>,
    #[serde(default)]
    search: String,
    #[serde(default)]
    scope: Scope,
    /// Further searches that a message has to match too.
    #[serde(default)]
    conditions: Vec<Condition>,
    /// Only messages from this time on, and before that one.
    from_ms: Option<i64>,
    until_ms: Option<i64>,
    #[serde(default)]
    key_decoder: Decoding,
    #[serde(default)]
    value_decoder: Decoding,
    #[serde(default = "default_limit")]
    limit: usize,
    /// Show whole values.
    #[serde(default)]
    whole: bool,
    /// Also show the messages of aborted and open transactions.
    #[serde(default)]
    uncommitted: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    #[serde(default)]
    scope: Scope,
    search: String,
}

impl MessagesQuestion {
    fn searches(&self) -> impl Iterator<Item = (Scope, &str)> {
        [(self.scope, &*self.search)]
            .into_iter()
            .chain(self.conditions.iter().map(|it| (it.scope, &*it.search)))
    }

    fn is_search(&self) -> bool {
        self.from_ms.or(self.until_ms).is_some() || self.searches().any(|(_, search)| !search.is_empty())
    }
}

const fn default_limit() -> usize {
    50
}

/// What an answer has covered, and what not.
#[derive(Debug, Serialize)]
struct Coverage {
    /// The lower and the upper edges.
    before: Edges,
    positions: Edges,
    /// The offsets below and above them.
    older: i64,
    newer: i64,
    /// Nothing is left in the direction of reading, except in the `missing` partitions.
    is_end: bool,
    /// The time was over before all partitions had got equally far.
    is_cut_short: bool,
    /// Offsets that were left out because an open transaction precedes them, or has them.
    held_back: i64,
    /// Messages read, also those that don't match, and the size of their batches.
    searched: usize,
    read_bytes: usize,
    /// Batches that can't be shown.
    unreadable: usize,
    /// Messages that belong on the page, or couldn't be searched.
    too_large: Vec<TooLarge>,
    /// Messages that couldn't be searched in full, and why.
    undecoded: Option<(usize, String)>,
    /// Why partitions are missing.
    missing: Vec<String>,
}

/// Messages in some form, the oldest first.
#[derive(Debug, Serialize)]
struct Messages<'a, T> {
    messages: Vec<T>,
    #[serde(flatten)]
    coverage: &'a Coverage,
}

/// Records with their partitions.
type Records = Vec<(i32, Record)>;

pub(super) async fn show(
    readers: &Readers,
    viewer: &Viewer,
    question: &MessagesQuestion,
) -> Result<Answer, Refusal> {
    let page = Arc::new(read(readers, viewer, question, Form::Shown).await?);
    let cut = Cut::new(question.whole, page.0.len());
    let present = || {
        let (page, mut decoder) = (Arc::clone(&page), readers.decoder(viewer, question));
        readers.to_show(question).run(viewer, move |awaited| {
            let ((records, coverage), began) = (&*page, Instant::now());
            let messages = records.iter().map(|(at, record)| {
                decoder.is_late = awaited.is_abandoned() || began.elapsed() > DECODE_TIME;
                Message::of(*at, record, cut, &mut decoder)
            });
            (Answer::of(&Messages { messages: messages.collect(), coverage }), decoder.emptied())
        })
    };
    let (answer, decoder) = present().await?;
    if !decoder.lacks_schemas() {
        return answer;
    }
    drop(answer);
    decoder.load_lacking(viewer.broker().env(), SCHEMA_PATIENCE).await;
    present().await?.0
}

/// The same as lines that `helix-server produce` reads back.
pub(super) async fn export(
    readers: &Readers,
    viewer: &Viewer,
    question: &MessagesQuestion,
) -> Result<Answer, Refusal> {
    let (records, coverage) = read(readers, viewer, question, Form::Exported).await?;
    let topic = question.topic.clone();
    let answer = move |_: &Awaited| {
        let lines = records.into_iter().map(|(at, record)| export::to_json(&topic, at, &record).to_string());
        Answer::of(&Messages { messages: lines.collect(), coverage: &coverage })
    };
    readers.searches.run(viewer, answer).await?
}

/// The record at exactly this place.
pub(super) async fn record_at(
    readers: &Readers,
    viewer: &Viewer,
    (topic, partition, offset): (&str, i32, i64),
) -> Result<Record, Refusal> {
    let (topic, partition, start) = (topic.to_owned(), Some(partition), Start::Offset(offset));
    let question =
        MessagesQuestion { topic, partition, start, uncommitted: true, ..MessagesQuestion::default() };
    let (mut records, mut coverage) = read(readers, viewer, &question, Form::Copied).await?;
    if let Some(reason) = coverage.missing.pop() {
        return Err(Refusal::unavailable(reason));
    }
    if let Some(large) = coverage.too_large.pop().filter(|large| large.offset == offset) {
        return Err(Refusal::too_large(large.reason));
    }
    if records.is_empty() && coverage.is_cut_short {
        return Err(Refusal::unavailable("the message couldn't be read in time: try again"));
    }
    let record = records.pop().map(|(_, record)| record).filter(|record| record.offset == offset);
    record.ok_or_else(|| Refusal::unknown(format!("there is no message at offset {offset}")))
}

async fn read(
    readers: &Readers,
    viewer: &Viewer,
    question: &MessagesQuestion,
    form: Form,
) -> Result<(Records, Coverage), Refusal> {
    let topic = viewer.topic(Operation::Read, &question.topic)?;
    let numbers = offsets::chosen(&topic, question.partition)?;
    let filter = Arc::new(
        Filter::new(question.searches(), question.from_ms, question.until_ms).map_err(Refusal::invalid)?,
    );
    let (direction, given) = match (&question.before, &question.positions, question.start) {
        (Some(edges), ..) => (Direction::Backwards, Some(edges)),
        (None, Some(edges), _) => (Direction::Forwards, Some(edges)),
        (None, None, Start::Newest) => (Direction::Backwards, None),
        (None, None, _) => (Direction::Forwards, None),
    };
    let source = Source { viewer, topic: &topic.name, direction, is_committed_only: !question.uncommitted };
    let (pool, max_messages) = match form {
        Form::Shown => (readers.to_show(question), MAX_MESSAGES),
        Form::Exported => (&readers.searches, MAX_EXPORTED),
        Form::Copied => (&readers.searches, 1),
    };
    let (limit, limits) = (question.limit.clamp(1, max_messages), readers.limits(form));
    let max_batch_bytes = TopicConfig::resolve(&topic.configs, &viewer.broker().config()).max_message_bytes;
    let reading = Reading {
        decoder: readers.decoder(viewer, question),
        pool,
        limits,
        max_batch_bytes,
        source,
        filter,
        limit,
    };
    let (mut cursors, held_back) = begin(&reading, &topic, &numbers, question, given).await;
    let begun: BTreeSet<i32> = cursors.iter().map(|cursor| cursor.number).collect();
    let why = |number: &i32| {
        let source = offsets::source(viewer, topic.partitions[*number as usize].group);
        (*number, source.err().map_or("the leader doesn't answer".to_owned(), |refusal| refusal.reason))
    };
    let mut tally = Tally { missing: numbers.difference(&begun).map(why).collect_map(), ..Tally::default() };
    if cursors.is_empty() {
        return Err(Refusal::unavailable(reasons(&topic.name, &tally.missing).join("; ")));
    }
    let (records, too_large) =
        separate(reading.run(&mut cursors, &mut tally).await.into_messages(), question);
    let kept =
        |number: &i32| (*number, given.and_then(|edges| edges.get(number)).copied().unwrap_or(NOT_BEGUN));
    let edges = |edge: fn(i64, i64) -> i64| -> Edges {
        let read = cursors.iter().map(|cursor| (cursor.number, edge(cursor.began, cursor.edge)));
        read.chain(numbers.difference(&begun).map(kept)).collect_map()
    };
    let coverage = Coverage {
        before: edges(i64::min),
        positions: edges(i64::max),
        older: cursors.iter().map(|cursor| cursor.began.min(cursor.edge) - cursor.extent.start).sum(),
        newer: cursors.iter().map(|cursor| cursor.extent.end - cursor.began.max(cursor.edge)).sum(),
        is_end: cursors
            .iter()
            .all(|cursor| cursor.left(direction) == 0 || tally.missing.contains_key(&cursor.number)),
        is_cut_short: tally.is_cut_short,
        held_back,
        searched: tally.searched,
        read_bytes: tally.read_bytes,
        unreadable: tally.unreadable,
        too_large,
        undecoded: tally.undecoded.map(|(count, why)| (count.min(tally.searched), why.reason().to_owned())),
        missing: reasons(&topic.name, &tally.missing),
    };
    Ok((records, coverage))
}

fn separate(page: Vec<(i32, Found)>, question: &MessagesQuestion) -> (Records, Vec<TooLarge>) {
    let (mut records, mut too_large) = (Vec::new(), Vec::new());
    for (at, found) in page {
        match found.record {
            Some(record) => records.push((at, record)),
            None => too_large.push(TooLarge::new(&question.topic, at, found.offset, question.uncommitted)),
        }
    }
    (records, too_large)
}

/// A cursor for each partition whose offsets are known, and the offsets that open transactions hold back.
async fn begin(
    reading: &Reading<'_>,
    topic: &TopicImage,
    numbers: &BTreeSet<i32>,
    &MessagesQuestion { start, from_ms, until_ms, .. }: &MessagesQuestion,
    given: Option<&Edges>,
) -> (Vec<PartitionCursor>, i64) {
    let find = |spot| offsets::in_topic(reading.source.viewer, &topic.name, numbers, spot);
    let end = if reading.source.is_committed_only { Spot::Stable } else { Spot::Newest };
    // In this order, messages that arrive meanwhile don't look held back.
    let all_ends = find(Spot::Newest).await;
    let (oldest, ends) = tokio::join!(find(from_ms.map_or(Spot::Oldest, Spot::Time)), find(end));
    let held = ends.iter().filter_map(|(number, end)| Some((all_ends.get(number)? - end).max(0)));
    let held_back = held.sum();
    let is_beginning = given.is_none_or(|edges| edges.values().any(|edge| *edge == NOT_BEGUN));
    let since = match (start, until_ms) {
        (Start::Time(time_ms), _) | (Start::Newest, Some(time_ms)) if is_beginning => {
            find(Spot::Time(time_ms)).await
        }
        _ => Edges::new(),
    };
    let cursor = |(number, end): (&i32, &i64)| {
        let first = *oldest.get(number)?;
        // A partition that is newer than the last answer has only newer messages.
        let continued = given.map(|edges| edges.get(number).copied().unwrap_or(first));
        let edge = match (continued.filter(|edge| *edge != NOT_BEGUN), start) {
            (Some(edge), _) | (None, Start::Offset(edge)) => edge,
            (None, Start::Newest) => {
                *since.get(number).filter(|at| *end - **at > LATE_OFFSETS).unwrap_or(end)
            }
            (None, Start::Oldest) => first,
            (None, Start::Time(_)) => *since.get(number)?,
        };
        let (group, span) = (topic.partitions[*number as usize].group, reading.first_span(numbers.len()));
        Some(PartitionCursor::new(*number, group, first..first.max(*end), edge, span))
    };
    (ends.iter().filter_map(cursor).collect(), held_back)
}

/// One text for all partitions with the same reason.
fn reasons(topic: &str, missing: &BTreeMap<i32, String>) -> Vec<String> {
    let mut by_reason: BTreeMap<&str, Affected> = BTreeMap::new();
    for (number, reason) in missing {
        by_reason.entry(reason).or_default().add(topic, number.unsigned_abs() as usize);
    }
    by_reason.into_iter().map(|(reason, all)| format!("{} can't be read: {reason}", all.names())).collect()
}
