//! An application that copies numbered inputs to two topics exactly once. It commits how far it has come as
//! an offset in the same transaction. It aborts, stalls and dies, and its twin has the same transactional id.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use helix_kafka::batch::Producer;
use helix_platform::watch;
use kafka_protocol::ResponseError::{
    self, ConcurrentTransactions, InvalidProducerEpoch, InvalidTxnState, ProducerFenced, TransactionAbortable,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, ApiKey, EndTxnResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, InitProducerIdResponse, OffsetFetchResponse, ProduceResponse,
    TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use rand::RngExt;

use super::call::{Connection, Nodes};
use super::outputs::{Outputs, TOPICS};
use super::transactional::{self as requests, Sender};
use crate::network::Place;
use crate::witness::Path;

/// Short enough for a stalled transaction to time out.
pub(crate) const TIMEOUT_MS: u64 = 4000;

/// Whom a request is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Group,
    Transaction,
    Leader(&'static str),
}

/// The producer must be initialised again.
struct Broken;

/// One process of the application.
pub(crate) struct Transactor {
    nodes: Nodes,
    outputs: Arc<Outputs>,
    /// Tells the application from others.
    number: u32,
    sender: Sender,
    connections: BTreeMap<Target, Connection>,
    sequences: BTreeMap<&'static str, i32>,
}

/// Connects to the node that coordinates a key.
pub(crate) async fn connect_to_coordinator(nodes: &Nodes, target: Target, key: &str) -> Option<Connection> {
    let request = FindCoordinatorRequest::default()
        .with_key(key.to_owned().into())
        .with_key_type(i8::from(target == Target::Transaction));
    let found: FindCoordinatorResponse =
        nodes.connect_to_any()?.ask(ApiKey::FindCoordinator, 3, &request).await?;
    nodes.connect(Place::try_from(found.node_id.0 - 1).ok()?)
}

/// Runs an application and its twin until `stop` is true. Then one more transaction must commit, and all must
/// be whole.
pub(crate) async fn run(
    nodes: Nodes,
    outputs: Arc<Outputs>,
    number: u32,
    raises_epoch: bool,
    stop: watch::Receiver<bool>,
) {
    let process = || Transactor {
        nodes: nodes.clone(),
        outputs: Arc::clone(&outputs),
        number,
        sender: Sender {
            id: format!("copier-{number}"),
            producer: Producer { id: -1, epoch: -1 },
            raises_epoch,
        },
        connections: BTreeMap::new(),
        sequences: BTreeMap::new(),
    };
    let (mut first, mut twin) = (process(), process());
    let work = async {
        futures_util::future::join(first.work(200, &stop), twin.work(8000, &stop)).await;
        loop {
            if let Ok(copied) = first.finish().await {
                return outputs.check_whole(number, copied);
            }
        }
    };
    tokio::select! {
        biased;
        () = outputs.lost() => {}
        () = work => {}
    }
    if !outputs.has_lost() {
        return;
    }
    // After a loss the application gives up. Its transaction must still end, wherever it is open.
    while !stop.get() {
        first.pause(1000).await;
    }
    outputs.note_waiting(1);
    first.await_stable().await;
    outputs.note_waiting(-1);
}

impl Transactor {
    async fn pause(&self, longest_ms: u64) {
        let pause_ms = self.nodes.random(|random| random.random_range(0..=longest_ms));
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }

    fn one_in(&self, times: u32) -> bool {
        self.nodes.random(|random| random.random_ratio(1, times))
    }

    /// Starts again and again, each time after a pause.
    async fn work(&mut self, longest_pause_ms: u64, stop: &watch::Receiver<bool>) {
        let mut is_alive = false;
        while !stop.get() {
            self.pause(longest_pause_ms).await;
            is_alive = self.init(is_alive).await.is_ok();
            while is_alive && !stop.get() && self.copy(true).await.is_ok() {
                self.pause(100).await;
            }
        }
    }

    /// Returns the number of inputs that are copied, once no transaction is open.
    async fn finish(&mut self) -> Result<i64, Broken> {
        self.init(false).await?;
        self.copy(false).await?;
        self.init(true).await?;
        self.position().await
    }

    /// With `goes_on`, it fails if the twin has taken over (KIP-360).
    async fn init(&mut self, goes_on: bool) -> Result<(), Broken> {
        let request = self.sender.init(goes_on, TIMEOUT_MS as i32);
        let code = |it: &InitProducerIdResponse| it.error_code;
        let response = self.ask(Target::Transaction, (ApiKey::InitProducerId, 4), &request, code).await?;
        self.adopt(Producer { id: response.producer_id.0, epoch: response.producer_epoch });
        Ok(())
    }

    fn adopt(&mut self, producer: Producer) {
        self.sender.producer = producer;
        self.sequences.clear();
    }

    /// The next input.
    async fn position(&mut self) -> Result<i64, Broken> {
        let (known, request) = (self.outputs.acknowledged(self.number), self.sender.fetch_offset());
        let code = |it: &OffsetFetchResponse| {
            it.topics.first().map_or(it.error_code, |topic| topic.partitions[0].error_code)
        };
        let response = self.ask(Target::Group, (ApiKey::OffsetFetch, 7), &request, code).await?;
        let position = response.topics[0].partitions[0].committed_offset.max(0);
        if position < known {
            self.outputs.report(&format!(
                "{} has committed offset {known}, and then gets {position}",
                self.sender.id
            ));
        }
        Ok(position)
    }

    /// Returns once no transaction holds up the consumers of the topics, or of the group's offset.
    async fn await_stable(&mut self) {
        for topic in TOPICS {
            while self.outputs.is_stable(topic).await != Some(true) {
                self.pause(500).await;
            }
        }
        while self.position().await.is_err() {
            self.pause(500).await;
        }
    }

    /// Runs one transaction.
    async fn copy(&mut self, may_fail: bool) -> Result<(), Broken> {
        let first = self.position().await?;
        let inputs = first..first + self.nodes.random(|random| random.random_range(1..=4));
        let attempt = self.outputs.next_attempt();
        for topic in TOPICS {
            let middle = self.nodes.random(|random| random.random_range(inputs.clone()));
            for part in [inputs.start..middle, middle..inputs.end].into_iter().filter(|part| !part.is_empty())
            {
                self.produce(topic, attempt, part).await?;
                self.outputs.note_write(&self.sender.id);
            }
            if may_fail && self.one_in(30) {
                self.pause(2 * TIMEOUT_MS).await;
            } else if may_fail && self.one_in(30) {
                return Err(Broken);
            }
        }
        self.commit_offset(inputs.end).await?;
        let is_commit = !(may_fail && self.one_in(4));
        self.end(is_commit).await?;
        self.outputs.note_end(self.number, attempt, is_commit.then_some(inputs.end));
        Ok(())
    }

    async fn produce(
        &mut self,
        topic: &'static str,
        attempt: u32,
        inputs: std::ops::Range<i64>,
    ) -> Result<(), Broken> {
        if !self.sender.raises_epoch {
            let code = |it: &AddPartitionsToTxnResponse| {
                it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            };
            self.ask(
                Target::Transaction,
                (ApiKey::AddPartitionsToTxn, 3),
                &self.sender.add_partition(topic),
                code,
            )
            .await?;
        }
        let records: Vec<_> = inputs.map(|input| Outputs::record(self.number, attempt, input)).collect();
        let sequence = self.sequences.get(topic).copied().unwrap_or(0);
        self.sequences.insert(topic, sequence + records.len() as i32);
        let (request, version) =
            (self.sender.produce(topic, sequence, records), self.sender.version(requests::PRODUCE));
        let code = |it: &ProduceResponse| it.responses[0].partition_responses[0].error_code;
        self.ask(Target::Leader(topic), version, &request, code).await.map(drop)
    }

    async fn commit_offset(&mut self, offset: i64) -> Result<(), Broken> {
        if !self.sender.raises_epoch {
            let code = |it: &AddOffsetsToTxnResponse| it.error_code;
            self.ask(Target::Transaction, (ApiKey::AddOffsetsToTxn, 3), &self.sender.add_offsets(), code)
                .await?;
        }
        let (request, version) =
            (self.sender.commit_offset(offset), self.sender.version(requests::TXN_OFFSET_COMMIT));
        let code = |it: &TxnOffsetCommitResponse| it.topics[0].partitions[0].error_code;
        self.ask(Target::Group, version, &request, code).await.map(drop)
    }

    async fn end(&mut self, is_commit: bool) -> Result<(), Broken> {
        let (request, version) = (self.sender.end(is_commit), self.sender.version(requests::END_TXN));
        let response =
            self.ask(Target::Transaction, version, &request, |it: &EndTxnResponse| it.error_code).await?;
        if self.sender.raises_epoch {
            self.adopt(Producer { id: response.producer_id.0, epoch: response.producer_epoch });
        }
        Ok(())
    }

    /// Repeats a request as clients do. The only final error that they recover from is that of being fenced.
    async fn ask<T: Decodable + Send + 'static>(
        &mut self,
        target: Target,
        (key, version): (ApiKey, i16),
        request: &impl Encodable,
        code: impl Fn(&T) -> i16,
    ) -> Result<T, Broken> {
        loop {
            if let Some(connection) = self.connection(target).await
                && let Some(response) = connection.ask(key, version, request).await
            {
                let error = ResponseError::try_from_code(code(&response));
                tracing::debug!(id = self.sender.id, producer = ?self.sender.producer, ?key, ?error, "transactor");
                if error.is_none_or(|error| error == ConcurrentTransactions) {
                    self.connections.insert(target, connection);
                }
                match error {
                    None => return Ok(response),
                    Some(error) if error.is_retriable() || error == ConcurrentTransactions => {}
                    Some(error) => return Err(self.give_up(key, error)),
                }
            }
            self.pause(100).await;
        }
    }

    fn give_up(&self, key: ApiKey, error: ResponseError) -> Broken {
        match error {
            ProducerFenced | InvalidProducerEpoch => self.outputs.reach(Path::ProducerFenced),
            // The partition can't know whether it has lost the end of this transaction.
            TransactionAbortable | InvalidTxnState if key == ApiKey::Produce && self.outputs.may_be_cut() => {
            }
            // The coordinator has given the twin a new producer id.
            ResponseError::InvalidProducerIdMapping if self.outputs.may_be_cut() => {}
            _ => self.outputs.report(&format!("{:?} gets {error:?} for {key:?}", self.sender)),
        }
        Broken
    }

    async fn connection(&mut self, target: Target) -> Option<Connection> {
        match (self.connections.remove(&target), target) {
            (Some(connection), _) => Some(connection),
            (None, Target::Leader(topic)) => self.nodes.connect_to_leader(topic, 0).await,
            (None, _) => connect_to_coordinator(&self.nodes, target, &self.sender.id).await,
        }
    }
}
