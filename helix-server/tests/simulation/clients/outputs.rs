//! The topics that transactors write, and their readers. The committed logs tell the fate of each record.
//!
//! A reader with `read_committed` gets exactly the records of committed transactions, from every replica. At
//! the end, both topics have each input once, and as many as the committed offset says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Buf, Bytes};
use helix_api::handlers::Services;
use helix_kafka::batch::{BatchHeader, Marker};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{ApiKey, FetchResponse};
use kafka_protocol::records::{Record, RecordBatchDecoder};
use parking_lot::Mutex;
use rand::RngExt;

use super::call::Nodes;
use super::ledger::{Ledger, Partition};
use super::member::GROUPS_TOPIC;
use super::transactor::{Target, connect_to_coordinator};
use super::{admin, reader};
use crate::network::Place;
use crate::plan::GROUPS_PARTITIONS;
use crate::witness::Path;

const LOG: &str = "output-log";
const TABLE: &str = "output-table";
pub(crate) const TOPICS: [&str; 2] = [LOG, TABLE];
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";
const KEYS: i64 = 7;

/// A record in a committed log.
#[derive(Debug, Clone)]
struct Output {
    key: Bytes,
    value: Bytes,
    /// Whether its transaction has committed; `None` while that is open.
    fate: Option<bool>,
}

/// What is committed in one topic.
#[derive(Default)]
struct Log {
    entries: usize,
    records: BTreeMap<i64, Output>,
    /// The offsets of each producer's open transaction.
    open: BTreeMap<i64, Vec<i64>>,
    /// Producer id and number of each marker.
    ended: BTreeSet<(i64, u64)>,
}

#[derive(Default)]
struct Known {
    logs: BTreeMap<&'static str, Log>,
    attempts: u32,
    /// By attempt, whether the coordinator has acknowledged a commit or an abort.
    outcomes: BTreeMap<u32, bool>,
    /// By transactor, the highest offset whose commit was acknowledged.
    offsets: BTreeMap<u32, i64>,
    /// The transactors that have given up, and wait for the end of all transactions.
    waiting: i32,
}

pub(crate) struct Outputs {
    nodes: Nodes,
    ledger: Arc<Ledger>,
    known: Mutex<Known>,
}

fn partition(topic: &str, number: i32) -> Partition {
    Partition { topic: topic.to_owned(), number }
}

/// Creates the topics, the internal ones too.
pub(crate) async fn create(nodes: &Nodes, ledger: &Ledger, replicas: i16) {
    let compacted = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1")];
    for (topic, configs) in
        [(LOG, &[("retention.bytes", "20000"), ("retention.ms", "-1")][..]), (TABLE, &compacted)]
    {
        admin::create_with(nodes, ledger, topic, (1, replicas), configs).await;
        ledger.witness().keep_payloads(ledger.group(&partition(topic, 0)));
    }
    for (target, topic) in [(Target::Group, GROUPS_TOPIC), (Target::Transaction, TRANSACTIONS_TOPIC)] {
        while connect_to_coordinator(nodes, target, "any").await.is_none() {
            // Real clients wait before they try again.
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        admin::note_groups(nodes, ledger, topic).await;
    }
}

/// The batches in these bytes, each with its header and its records.
fn batches(mut bytes: Bytes) -> impl Iterator<Item = (BatchHeader, Bytes, Vec<Record>)> {
    std::iter::from_fn(move || {
        let header = BatchHeader::parse(&bytes).ok()?;
        let batch = bytes.split_to(header.total_bytes());
        Some((
            header,
            batch.clone(),
            RecordBatchDecoder::decode(&mut batch.clone()).expect("a valid batch").records,
        ))
    })
}

impl Log {
    fn add(&mut self, entry: Bytes) -> Result<(), String> {
        self.entries += 1;
        for (header, batch, records) in batches(entry) {
            if let Some(marker) = Marker::decode(&batch) {
                for offset in self.open.remove(&header.producer_id).unwrap_or_default() {
                    self.records.entry(offset).and_modify(|output| output.fate = Some(marker.is_commit));
                }
                if !self.ended.insert((header.producer_id, marker.number)) {
                    return Err(format!("{marker:?} is written twice"));
                }
                continue;
            }
            for Record { offset, key, value, .. } in records {
                self.open.entry(header.producer_id).or_default().push(offset);
                self.records.insert(
                    offset,
                    Output { key: key.unwrap_or_default(), value: value.unwrap_or_default(), fate: None },
                );
            }
        }
        Ok(())
    }

    /// Checks what a reader has got from these offsets. Only a newer value of its key excuses a missing
    /// record.
    fn check_read(
        &self,
        offsets: std::ops::Range<i64>,
        read: &BTreeSet<i64>,
        is_compacted: bool,
    ) -> Result<(), String> {
        for (offset, output) in self.records.range(offsets) {
            let is_superseded = || {
                self.records.range(offset + 1..).any(|(_, it)| it.key == output.key && it.fate == Some(true))
            };
            match (output.fate, read.contains(offset)) {
                (Some(true), true) | (Some(false), false) => {}
                (Some(true), false) if is_compacted && is_superseded() => {}
                (fate, is_read) => {
                    return Err(format!("offset {offset}: committed {fate:?}, read {is_read}"));
                }
            }
        }
        Ok(())
    }
}

/// What a client makes of a response: the offsets of the records that it delivers, and where it continues.
fn delivered(data: &PartitionData, position: i64) -> (BTreeSet<i64>, i64) {
    let mut coming = data.aborted_transactions.iter().flatten().peekable();
    let (mut aborting, mut read, mut next) = (BTreeSet::new(), BTreeSet::new(), position);
    for (header, _, records) in batches(data.records.clone().unwrap_or_default()) {
        while let Some(aborted) = coming.next_if(|aborted| aborted.first_offset < header.next_offset()) {
            aborting.insert(aborted.producer_id.0);
        }
        if header.is_control() {
            aborting.remove(&header.producer_id);
        } else if !(header.is_transactional() && aborting.contains(&header.producer_id)) {
            read.extend(records.iter().map(|record| record.offset));
        }
        next = header.next_offset();
    }
    (read, next)
}

impl Outputs {
    pub(crate) fn new(nodes: Nodes, ledger: Arc<Ledger>) -> Arc<Self> {
        Arc::new(Self { nodes, ledger, known: Mutex::default() })
    }

    /// The key and the value for an input.
    pub(crate) fn record(transactor: u32, attempt: u32, input: i64) -> (Bytes, Bytes) {
        let value =
            [&transactor.to_be_bytes()[..], &attempt.to_be_bytes(), &input.to_be_bytes(), &[0; 100]].concat();
        (format!("{transactor}-{}", input % KEYS).into(), value.into())
    }

    /// Whether an unclean recovery has taken anything that transactions depend on. Nothing is promised then.
    pub(crate) fn has_lost(&self) -> bool {
        let topics = [LOG, TABLE, GROUPS_TOPIC, TRANSACTIONS_TOPIC].into_iter();
        topics
            .flat_map(|topic| (0..GROUPS_PARTITIONS).map(move |number| partition(topic, number)))
            .any(|it| self.ledger.has_lost(&it))
    }

    /// Whether a leader may doubt that its log has the end of every transaction.
    pub(crate) fn may_be_cut(&self) -> bool {
        let seen = self.ledger.witness().seen();
        seen.count(Path::ForcedTakeover) + seen.count(Path::UncleanRecovery) > 0
            || seen.count(Path::Takeover) > 1
    }

    pub(crate) async fn lost(&self) {
        while !self.has_lost() {
            // The witness has no notification for this.
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    pub(crate) fn note_waiting(&self, change: i32) {
        self.known.lock().waiting += change;
    }

    pub(crate) fn has_ended_all(&self) -> Result<(), String> {
        match self.known.lock().waiting {
            0 => Ok(()),
            _ => Err("a transaction stays open".to_owned()),
        }
    }

    /// Whether the leader of a topic has no open transaction; `None` without a response.
    pub(crate) async fn is_stable(&self, topic: &str) -> Option<bool> {
        let (node, partition) = (self.nodes.connect_to_leader(topic, 0).await?, partition(topic, 0));
        let request = reader::request(&partition, reader::log_start(&node, &partition).await?, 1);
        let mut response: FetchResponse = node.ask(ApiKey::Fetch, reader::FETCH_VERSION, &request).await?;
        let data = response.responses.pop()?.partitions.pop()?;
        (data.error_code == 0).then_some(data.last_stable_offset == data.high_watermark)
    }

    pub(crate) fn report(&self, text: &str) {
        if !self.has_lost() {
            self.ledger.report_violation(format!("transactions: {text}"));
        }
    }

    pub(crate) fn reach(&self, path: Path) {
        self.ledger.witness().reach(path);
    }

    pub(crate) fn note_write(&self, transactional_id: &str) {
        self.reach(Path::TransactionalWrite);
        *self.ledger.witness().last_writer.lock() = Some(transactional_id.to_owned());
    }

    pub(crate) fn next_attempt(&self) -> u32 {
        let mut known = self.known.lock();
        known.attempts += 1;
        known.attempts
    }

    /// The coordinator has acknowledged a commit with this offset, or an abort.
    pub(crate) fn note_end(&self, transactor: u32, attempt: u32, offset: Option<i64>) {
        self.reach(if offset.is_some() { Path::TransactionCommitted } else { Path::TransactionAborted });
        let mut known = self.known.lock();
        known.outcomes.insert(attempt, offset.is_some());
        let highest = known.offsets.entry(transactor).or_default();
        *highest = offset.unwrap_or(0).max(*highest);
    }

    pub(crate) fn acknowledged(&self, transactor: u32) -> i64 {
        self.known.lock().offsets.get(&transactor).copied().unwrap_or(0)
    }

    /// Runs a check on all that a topic has committed so far.
    fn check(
        &self,
        topic: &'static str,
        check: impl FnOnce(&Log, &BTreeMap<u32, bool>) -> Result<(), String>,
    ) {
        let entries = self.ledger.witness().payloads(self.ledger.group(&partition(topic, 0)));
        let Known { logs, outcomes, .. } = &mut *self.known.lock();
        let log = logs.entry(topic).or_default();
        let added = entries.into_iter().skip(log.entries).try_for_each(|entry| log.add(entry));
        if let Err(text) = added.and_then(|()| check(log, outcomes)) {
            self.report(&format!("{topic}: {text}"));
        }
    }

    /// Checks that a transactor without an open transaction has copied these many inputs, each once.
    pub(crate) fn check_whole(&self, transactor: u32, copied: i64) {
        let check = |log: &Log, outcomes: &BTreeMap<u32, bool>| {
            let mut inputs = Vec::new();
            for (offset, Output { value, fate, .. }) in &log.records {
                let mut value = value.clone();
                let (of, attempt, input) = (value.get_u32(), value.get_u32(), value.get_i64());
                if of == transactor
                    && (fate.is_none() || outcomes.get(&attempt).is_some_and(|it| Some(*it) != *fate))
                {
                    return Err(format!(
                        "offset {offset}: committed {fate:?}, acknowledged {:?}",
                        outcomes.get(&attempt)
                    ));
                }
                inputs.extend((of == transactor && *fate == Some(true)).then_some(input));
            }
            if inputs.iter().copied().eq(0..copied) {
                Ok(())
            } else {
                Err(format!("offset {copied} is committed with {inputs:?}"))
            }
        };
        TOPICS.into_iter().for_each(|topic| self.check(topic, check));
    }

    /// Reads a topic from one replica after the other, sometimes from its start again.
    pub(crate) async fn read(self: Arc<Self>, topic: &'static str, node_count: usize) {
        let (mut position, mut stable) = (0, BTreeMap::new());
        loop {
            let (place, restarts, pause_ms) = self.nodes.random(|it| {
                (it.random_range(0..node_count), it.random_ratio(1, 8), it.random_range(0..300))
            });
            position = self
                .fetch(topic, place, if restarts { 0 } else { position }, &mut stable)
                .await
                .unwrap_or(position);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// Returns the next position. `stable` has the last stable offset that each process has reported, and its
    /// high watermark.
    async fn fetch(
        &self,
        topic: &'static str,
        place: Place,
        position: i64,
        stable: &mut BTreeMap<Place, (Weak<Services>, i64, i64)>,
    ) -> Option<i64> {
        let (node, partition) = (self.nodes.connect(place)?, partition(topic, 0));
        let max_bytes = self.nodes.random(|random| [300, 2000, 1 << 20][random.random_range(0..3)]);
        let request = reader::request(&partition, position, max_bytes).with_isolation_level(1);
        let mut response: FetchResponse = node.ask(ApiKey::Fetch, reader::FETCH_VERSION, &request).await?;
        let data = response.responses.pop()?.partitions.pop()?;
        if data.error_code != 0 {
            return Some(reader::log_start(&node, &partition).await?.max(position));
        }
        let (last_stable, high_watermark) = (data.last_stable_offset, data.high_watermark);
        let before = stable.insert(place, (node.process.clone(), last_stable, high_watermark));
        // A replica that is reset begins again.
        let has_gone_back = before
            .is_some_and(|it| it.0.ptr_eq(&node.process) && last_stable < it.1 && high_watermark >= it.2);
        if last_stable > high_watermark || has_gone_back {
            self.report(&format!(
                "{topic} on node {}: last stable offset {last_stable} at {high_watermark}",
                place + 1
            ));
        }
        if data.aborted_transactions.as_ref().is_some_and(|aborted| !aborted.is_empty()) {
            self.reach(Path::AbortedRead);
        }
        let (read, next) = delivered(&data, position);
        self.check(topic, |log, _| {
            log.check_read(position..next, &read, topic == TABLE)
                .map_err(|text| format!("node {}, {text}", place + 1))
        });
        Some(next)
    }
}
