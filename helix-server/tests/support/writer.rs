//! A transactional producer for tests that only need its transactions. It follows KIP-890.

use std::path::Path;

use bytes::Bytes;
use helix_kafka::batch::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiKey, EndTxnResponse, FindCoordinatorRequest, FindCoordinatorResponse, InitProducerIdResponse,
    ProduceResponse, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::net::TcpStream;

use super::node::{Node, call, until};
use super::transactional::{END_TXN, PRODUCE, Sender, TXN_OFFSET_COMMIT};

/// On a node with this setting, an open transaction hangs at once.
pub(crate) const ALL_HANG: &str = "transaction.max.timeout.ms=1";
/// Fewer partitions start sooner.
pub(crate) const FEW_COORDINATORS: &str = "transaction.state.log.num.partitions=3";

/// Writes to partition 0 of a topic.
pub(crate) struct Writer {
    pub(crate) sender: Sender,
    topic: &'static str,
    leader: String,
    coordinator: String,
    sequence: i32,
}

/// Repeats a request while its error is temporary.
async fn ask<T: Decodable>(
    address: &str,
    (key, version): (ApiKey, i16),
    request: &impl Encodable,
    code: impl Fn(&T) -> i16,
) -> Result<T, ResponseError> {
    until("a final response", async || {
        let response = call(&mut TcpStream::connect(address).await.ok()?, key, version, request).await;
        match ResponseError::try_from_code(code(&response)) {
            Some(error) if error.is_retriable() || error == ResponseError::ConcurrentTransactions => None,
            error => Some(error.map_or(Ok(response), Err)),
        }
    })
    .await
}

/// The address of the coordinator of a transactional id.
pub(crate) async fn coordinator(node: &Node, id: &str) -> String {
    let request = FindCoordinatorRequest::default().with_key(id.to_owned().into()).with_key_type(1);
    let code = |it: &FindCoordinatorResponse| it.error_code;
    let found = ask(&node.kafka, (ApiKey::FindCoordinator, 3), &request, code).await.unwrap();
    format!("{}:{}", found.host, found.port)
}

impl Writer {
    pub(crate) async fn new(leader: &Node, topic: &'static str, id: &str, timeout_ms: i32) -> Self {
        leader.connect_to(topic).await;
        let coordinator = coordinator(leader, id).await;
        let mut sender =
            Sender { id: id.to_owned(), producer: Producer { id: -1, epoch: -1 }, raises_epoch: true };
        let (request, code) = (sender.init(false, timeout_ms), |it: &InitProducerIdResponse| it.error_code);
        let given = ask(&coordinator, (ApiKey::InitProducerId, 4), &request, code).await.unwrap();
        sender.producer = Producer { id: given.producer_id.0, epoch: given.producer_epoch };
        Self { sender, topic, leader: leader.kafka.clone(), coordinator, sequence: 0 }
    }

    /// Writes a batch of records with this value.
    pub(crate) async fn write(&mut self, value: &str, count: i32) -> Result<(), ResponseError> {
        let records = (0..count).map(|_| (Bytes::new(), Bytes::from(value.to_owned()))).collect();
        let request = self.sender.produce(self.topic, self.sequence, records);
        let code = |it: &ProduceResponse| it.responses[0].partition_responses[0].error_code;
        self.sequence += count;
        ask(&self.leader, self.sender.version(PRODUCE), &request, code).await.map(drop)
    }

    /// On a single node.
    pub(crate) async fn commit_offset(&self, offset: i64) -> Result<(), ResponseError> {
        let code = |it: &TxnOffsetCommitResponse| it.topics[0].partitions[0].error_code;
        ask(&self.leader, self.sender.version(TXN_OFFSET_COMMIT), &self.sender.commit_offset(offset), code)
            .await
            .map(drop)
    }

    pub(crate) async fn end(&mut self, is_commit: bool) -> Result<(), ResponseError> {
        let (request, code) = (self.sender.end(is_commit), |it: &EndTxnResponse| it.error_code);
        let response = ask(&self.coordinator, self.sender.version(END_TXN), &request, code).await?;
        (self.sender.producer.epoch, self.sequence) = (response.producer_epoch, 0);
        Ok(())
    }
}

/// Makes the data directory of a single node in which a transaction is open at offset 0 of a topic.
pub(crate) async fn leave_open(directory: &Path, topic: &'static str, id: &str) {
    let node = Node::single(directory, &["--set", FEW_COORDINATORS, "--set", "log.retention.ms=-1"]);
    Writer::new(&node, topic, id, 600_000).await.write("open", 1).await.unwrap();
    node.end().await;
}
