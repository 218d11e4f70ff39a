//! A transactional producer, whose requests are the steps of a scene.

use std::fmt;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiKey, DescribeTransactionsRequest, EndTxnRequest,
    InitProducerIdRequest, ProduceRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::Request;

use super::super::super::case::{Case, call, call_with};
use super::super::super::variables::{MissingVariable, Variables};
use super::super::common::{Timestamps, group, text, then, topic};
use super::super::produce::ProduceCases;
use super::super::records::{Batch, Producer};
use super::scenes::Change;

/// Long enough that no transaction times out during the script; the most that brokers allow.
pub(super) const TIMEOUT_MS: i32 = 900_000;
/// The attribute of a batch in a transaction.
const TRANSACTIONAL: i16 = 0x10;
/// The error that clients retry until the markers of the previous transaction are written.
const CONCURRENT_TRANSACTIONS: &str = "51";

/// How a transaction learns its partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// The client adds them.
    Old,
    /// The broker adds them, and the epoch rises with each transaction (KIP-890).
    New,
}

/// The first version of an API that belongs to the new protocol, if it has one.
fn new_from(api: ApiKey) -> Option<i16> {
    match api {
        ApiKey::Produce => Some(12),
        ApiKey::InitProducerId | ApiKey::TxnOffsetCommit | ApiKey::EndTxn => Some(5),
        _ => None,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Commit,
    Abort,
}

/// Who a request says that it comes from.
#[derive(Debug, Clone)]
pub(super) struct Claim {
    pub(super) id: String,
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
}

/// Partitions by the names of their topics.
pub(super) type Partitions<'a> = &'a [(&'a str, &'a [i32])];

#[derive(Debug, Clone)]
pub(super) struct Transactor {
    /// The transactional id.
    pub(super) id: String,
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The timestamp of its records.
    pub(super) at_ms: i64,
    pub(super) protocol: Protocol,
    /// The API that is tested, and its version. Other APIs use the newest version of the protocol.
    tested: (ApiKey, i16),
    /// Tells its steps and saved values from those of the scene's other producers.
    role: &'static str,
    /// How its requests deviate from what the broker has told it.
    pretence: Option<(&'static str, Change)>,
}

impl Transactor {
    pub(super) fn new(name: &str, api: ApiKey, version: i16, times: &Timestamps) -> Self {
        let is_new = new_from(api).is_some_and(|first| version >= first);
        Self {
            id: name.to_owned(),
            group: name.to_owned(),
            topic: name.to_owned(),
            partition: 0,
            at_ms: times.at(0),
            protocol: if is_new { Protocol::New } else { Protocol::Old },
            tested: (api, version),
            role: "",
            pretence: None,
        }
    }

    pub(super) fn for_partition(&self, partition: i32) -> Self {
        let name = format!("{}-{partition}", self.topic);
        Self { id: name.clone(), group: name, partition, ..self.clone() }
    }

    pub(super) fn using(&self, protocol: Protocol) -> Self {
        Self { protocol, ..self.clone() }
    }

    /// Another producer with the same transactional id.
    pub(super) fn successor(&self) -> Self {
        Self { role: "successor", ..self.clone() }
    }

    /// A producer with another transactional id, for the same partition and group.
    pub(super) fn neighbour(&self, role: &'static str) -> Self {
        Self { id: format!("{}-{role}", self.id), role, ..self.clone() }
    }

    pub(super) fn claiming(&self, what: &'static str, change: Change) -> Self {
        Self { pretence: Some((what, change)), ..self.clone() }
    }

    fn version(&self, api: ApiKey) -> i16 {
        match (new_from(api), self.protocol) {
            _ if api == self.tested.0 => self.tested.1,
            (Some(first), Protocol::New) => first,
            (Some(first), Protocol::Old) => first - 1,
            (None, _) if api == ApiKey::WriteTxnMarkers => 1,
            (None, _) => 3,
        }
    }

    fn step_name(&self, what: &str) -> String {
        let by = if self.role.is_empty() { String::new() } else { format!(" by the {}", self.role) };
        let with = self.pretence.map(|(pretence, _)| format!(" with {pretence}")).unwrap_or_default();
        format!("{what}{by}{with}")
    }

    fn variable(&self, name: &str) -> String {
        format!("{name} of {} {}", self.id, self.role)
    }

    pub(super) fn claim(&self, vars: &Variables) -> Result<Claim, MissingVariable> {
        let mut claim = Claim {
            id: self.id.clone(),
            producer_id: vars.number(&self.variable("producer"))?,
            epoch: vars.number(&self.variable("epoch"))?,
        };
        if let Some((_, change)) = self.pretence {
            change(&mut claim);
        }
        Ok(claim)
    }

    /// A step whose request names the producer.
    pub(super) fn step<R: Request + 'static>(
        &self,
        what: &str,
        request: impl Fn(Claim, &Variables) -> Result<R, MissingVariable> + 'static,
    ) -> Case
    where
        R::Response: fmt::Debug,
    {
        let api = ApiKey::try_from(R::KEY).expect("every request of the library has a known API key");
        let this = self.clone();
        call_with(&self.step_name(what), self.version(api), move |vars| request(this.claim(vars)?, vars))
    }

    /// The producer continues with the id and the epoch of this response.
    pub(super) fn adopting(&self, case: Case) -> Case {
        case.save(&self.variable("producer"), "producer_id").save(&self.variable("epoch"), "producer_epoch")
    }

    pub(super) fn init(&self) -> Case {
        self.adopting(self.init_with_timeout("init", TIMEOUT_MS))
    }

    pub(super) fn init_with_timeout(&self, what: &str, timeout_ms: i32) -> Case {
        let request = init_request(&self.id).with_transaction_timeout_ms(timeout_ms);
        call(&self.step_name(what), self.version(ApiKey::InitProducerId), request)
            .repeat_while("error_code", CONCURRENT_TRANSACTIONS)
    }

    /// Asks for the next epoch, naming the current one (KIP-360).
    pub(super) fn resume(&self) -> Case {
        self.step("resume", |claim, _| {
            let request = init_request(&claim.id).with_producer_id(ProducerId(claim.producer_id));
            Ok(request.with_producer_epoch(claim.epoch))
        })
        .repeat_while("error_code", CONCURRENT_TRANSACTIONS)
    }

    pub(super) fn add_partition(&self) -> Case {
        self.add_partitions("add the partition", &[(&self.topic, &[self.partition])])
    }

    pub(super) fn add_partitions(&self, what: &str, partitions: Partitions<'_>) -> Case {
        let one = |(name, numbers): &(&str, &[i32])| {
            AddPartitionsToTxnTopic::default().with_name(topic(name)).with_partitions(numbers.to_vec())
        };
        let topics: Vec<_> = partitions.iter().map(one).collect();
        self.step(what, move |claim, _| {
            Ok(AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(transactional_id(&claim.id))
                .with_v3_and_below_producer_id(ProducerId(claim.producer_id))
                .with_v3_and_below_producer_epoch(claim.epoch)
                .with_v3_and_below_topics(topics.clone()))
        })
    }

    pub(super) fn add_group(&self) -> Case {
        let of = group(&self.group);
        self.step("add the group", move |claim, _| {
            Ok(AddOffsetsToTxnRequest::default()
                .with_transactional_id(transactional_id(&claim.id))
                .with_producer_id(ProducerId(claim.producer_id))
                .with_producer_epoch(claim.epoch)
                .with_group_id(of.clone()))
        })
    }

    /// Writes two records.
    pub(super) fn write(&self, sequence: i32) -> Case {
        self.write_modified(&format!("write {sequence}"), sequence, TRANSACTIONAL, |request| request)
    }

    pub(super) fn write_changed(
        &self,
        what: &str,
        sequence: i32,
        change: impl Fn(ProduceRequest) -> ProduceRequest + 'static,
    ) -> Case {
        self.write_modified(what, sequence, TRANSACTIONAL, change)
    }

    /// Writes two records as if the producer were only idempotent.
    pub(super) fn write_outside(&self, sequence: i32) -> Case {
        self.write_modified("write outside", sequence, 0, |request| request.with_transactional_id(None))
    }

    fn write_modified(
        &self,
        what: &str,
        sequence: i32,
        attributes: i16,
        change: impl Fn(ProduceRequest) -> ProduceRequest + 'static,
    ) -> Case {
        let produces = ProduceCases { version: self.version(ApiKey::Produce) };
        let Self { topic, partition, at_ms, .. } = self.clone();
        self.step(what, move |claim, vars| {
            let producer = Producer { id: claim.producer_id, epoch: claim.epoch, sequence };
            let batch = Batch::by(producer, &["x", "y"], at_ms).attributes(attributes);
            let data =
                produces.of(&topic, vars.id(&format!("id of {topic}"))?, &[(partition, Some(batch.bytes()))]);
            Ok(change(
                ProduceCases::request(vec![data]).with_transactional_id(Some(transactional_id(&claim.id))),
            ))
        })
    }

    /// Sends an offset for the scene's partition.
    pub(super) fn send_offset(&self, offset: i64) -> Case {
        let partitions: Partitions<'_> = &[(&self.topic, &[self.partition])];
        self.send_offsets(&format!("send offset {offset}"), partitions, offset, |request, _| Ok(request))
    }

    pub(super) fn send_offsets(
        &self,
        what: &str,
        partitions: Partitions<'_>,
        offset: i64,
        change: impl Fn(TxnOffsetCommitRequest, &Variables) -> Result<TxnOffsetCommitRequest, MissingVariable>
        + 'static,
    ) -> Case {
        let partition = |number: &i32| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(*number)
                .with_committed_offset(offset)
        };
        let one = |(name, numbers): &(&str, &[i32])| {
            let partitions = numbers.iter().map(partition).collect();
            TxnOffsetCommitRequestTopic::default().with_name(topic(name)).with_partitions(partitions)
        };
        let request = TxnOffsetCommitRequest::default()
            .with_group_id(group(&self.group))
            .with_topics(partitions.iter().map(one).collect());
        self.step(what, move |claim, vars| {
            let request = request.clone().with_transactional_id(transactional_id(&claim.id));
            change(
                request.with_producer_id(ProducerId(claim.producer_id)).with_producer_epoch(claim.epoch),
                vars,
            )
        })
    }

    pub(super) fn end(&self, outcome: Outcome) -> Case {
        let what = if outcome == Outcome::Commit { "commit" } else { "abort" };
        self.step(what, move |claim, _| {
            Ok(EndTxnRequest::default()
                .with_transactional_id(transactional_id(&claim.id))
                .with_producer_id(ProducerId(claim.producer_id))
                .with_producer_epoch(claim.epoch)
                .with_committed(outcome == Outcome::Commit))
        })
        .repeat_while("error_code", CONCURRENT_TRANSACTIONS)
    }

    /// Describes the transaction, once its markers are written.
    pub(super) fn describe(&self) -> Case {
        let state = "transaction_states[0].transaction_state";
        call(&self.step_name("describe"), 0, describe_request(&[&self.id]))
            .repeat_while(state, "PrepareCommit")
            .repeat_while(state, "PrepareAbort")
            .repeat_while(state, "PrepareEpochFence")
    }

    /// Gets epoch 2, so that the previous epoch is not the first one.
    pub(super) fn started(&self) -> Vec<Case> {
        vec![self.init(), self.init(), self.init()]
    }

    /// Starts, and writes the first batch of a transaction.
    pub(super) fn opened(&self) -> Vec<Case> {
        then(self.started(), self.begin(0))
    }

    /// Writes the first batch of a transaction, as the protocol demands.
    pub(super) fn begin(&self, sequence: i32) -> Vec<Case> {
        let added = (self.protocol == Protocol::Old).then(|| self.add_partition());
        added.into_iter().chain([self.write(sequence)]).collect()
    }

    /// Sends an offset, as the protocol demands.
    pub(super) fn begin_with_offset(&self, offset: i64) -> Vec<Case> {
        then(self.group_added(), [self.send_offset(offset)])
    }

    /// Adds the group if the protocol demands it.
    pub(super) fn group_added(&self) -> Vec<Case> {
        Vec::from_iter((self.protocol == Protocol::Old).then(|| self.add_group()))
    }

    /// Ends the transaction and waits for its markers.
    pub(super) fn finish(&self, outcome: Outcome) -> Vec<Case> {
        let end = self.end(outcome);
        vec![if self.protocol == Protocol::New { self.adopting(end) } else { end }, self.describe()]
    }

    /// The sequence of the next transaction's first batch, after one batch in the first transaction.
    pub(super) fn second_sequence(&self) -> i32 {
        if self.protocol == Protocol::New { 0 } else { 2 }
    }

    /// Lets a transaction time out. It has no records, because a batch could come too late.
    pub(super) fn timed_out(&self) -> Vec<Case> {
        vec![
            self.init(),
            self.init(),
            self.adopting(self.init_with_timeout("init", 1)),
            self.add_partition(),
            self.describe().until("transaction_states[0].transaction_state", "CompleteAbort"),
        ]
    }
}

pub(super) fn transactional_id(id: &str) -> TransactionalId {
    TransactionalId(text(id))
}

pub(super) fn init_request(id: &str) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(transactional_id(id)))
        .with_transaction_timeout_ms(TIMEOUT_MS)
}

pub(super) fn describe_request(ids: &[&str]) -> DescribeTransactionsRequest {
    DescribeTransactionsRequest::default()
        .with_transactional_ids(ids.iter().map(|id| transactional_id(id)).collect())
}
