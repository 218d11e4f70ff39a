//! Transactions on a whole node.

use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use helix_kafka::batch::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, ApiKey, DeleteTopicsRequest, DeleteTopicsResponse,
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, EndTxnResponse, FetchRequest, FetchResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, InitProducerIdResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListTransactionsRequest, ListTransactionsResponse, OffsetFetchResponse, ProduceResponse, ProducerId,
    TopicName, TransactionalId, TxnOffsetCommitResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::program::Cluster;
use crate::support::node::{Node, call, free_address, response, until};
use crate::support::process::program;
use crate::support::requests::{encoded, framed};
use crate::support::transactional::{END_TXN, INPUT, PRODUCE, Sender, TXN_OFFSET_COMMIT};

const TOPIC: &str = INPUT;

fn start(directory: &Path) -> Node {
    let settings = ["--set", "offsets.topic.num.partitions=1", "--set", "log.retention.ms=-1"];
    Node::start(directory, [&free_address(), &free_address()], &settings)
}

struct Client {
    connection: TcpStream,
    sender: Sender,
    sequence: i32,
}

impl Client {
    /// A producer that has replaced all earlier ones.
    async fn new(node: &Node, raises_epoch: bool) -> Self {
        let sender = Sender { id: "id".to_owned(), producer: Producer { id: -1, epoch: -1 }, raises_epoch };
        let mut client = Self { connection: node.connect_to(TOPIC).await, sender, sequence: 0 };
        for key_type in [0, 1] {
            let request = FindCoordinatorRequest::default().with_key("id".into()).with_key_type(key_type);
            client
                .ask((ApiKey::FindCoordinator, 3), &request, |it: &FindCoordinatorResponse| it.error_code)
                .await
                .unwrap();
        }
        client.offset().await;

        let request = client.sender.init(false, 600_000);
        let response = client
            .ask((ApiKey::InitProducerId, 4), &request, |it: &InitProducerIdResponse| it.error_code)
            .await
            .unwrap();
        client.sender.producer = Producer { id: response.producer_id.0, epoch: response.producer_epoch };
        client
    }

    /// Repeats a request while its error is temporary.
    async fn ask<T: Decodable>(
        &mut self,
        (key, version): (ApiKey, i16),
        request: &impl Encodable,
        code: impl Fn(&T) -> i16,
    ) -> Result<T, ResponseError> {
        until("a final response", async || {
            let response = call(&mut self.connection, key, version, request).await;
            match ResponseError::try_from_code(code(&response)) {
                Some(error) if error.is_retriable() || error == ResponseError::ConcurrentTransactions => None,
                error => Some(error.map_or(Ok(response), Err)),
            }
        })
        .await
    }

    async fn write(&mut self) -> Result<i64, ResponseError> {
        if !self.sender.raises_epoch {
            let code = |it: &AddPartitionsToTxnResponse| {
                it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            };
            self.ask((ApiKey::AddPartitionsToTxn, 3), &self.sender.add_partition(TOPIC), code).await?;
        }
        self.produce().await
    }

    async fn produce(&mut self) -> Result<i64, ResponseError> {
        let request = self.sender.produce(TOPIC, self.sequence, vec![(Bytes::new(), Bytes::new())]);
        let code = |it: &ProduceResponse| it.responses[0].partition_responses[0].error_code;
        let response = self.ask(self.sender.version(PRODUCE), &request, code).await?;
        self.sequence += 1;
        Ok(response.responses[0].partition_responses[0].base_offset)
    }

    async fn commit_offset(&mut self, offset: i64) {
        if !self.sender.raises_epoch {
            let code = |it: &AddOffsetsToTxnResponse| it.error_code;
            self.ask((ApiKey::AddOffsetsToTxn, 3), &self.sender.add_offsets(), code).await.unwrap();
        }
        let code = |it: &TxnOffsetCommitResponse| it.topics[0].partitions[0].error_code;
        self.ask(self.sender.version(TXN_OFFSET_COMMIT), &self.sender.commit_offset(offset), code)
            .await
            .unwrap();
    }

    async fn end(&mut self, is_commit: bool) -> Result<(), ResponseError> {
        let code = |it: &EndTxnResponse| it.error_code;
        let response = self.ask(self.sender.version(END_TXN), &self.sender.end(is_commit), code).await?;
        if self.sender.raises_epoch {
            (self.sender.producer.epoch, self.sequence) = (response.producer_epoch, 0);
        }
        Ok(())
    }

    /// The committed offset, as it is now.
    async fn offset(&mut self) -> i64 {
        let request = self.sender.fetch_offset().with_require_stable(false);
        let response =
            self.ask((ApiKey::OffsetFetch, 7), &request, |it: &OffsetFetchResponse| it.error_code).await;
        response.unwrap().topics[0].partitions[0].committed_offset
    }

    /// Once the log ends at `end`: the last stable offset, and the first offsets of the aborted transactions
    /// before it.
    async fn read(&mut self, end: i64) -> (i64, Vec<i64>) {
        let partitions = vec![FetchPartition::default().with_partition_max_bytes(1 << 20)];
        let topics =
            vec![FetchTopic::default().with_topic(TopicName(TOPIC.into())).with_partitions(partitions)];
        let request = FetchRequest::default().with_isolation_level(1).with_topics(topics);
        let mut fetch = async || {
            let response: FetchResponse = call(&mut self.connection, ApiKey::Fetch, 12, &request).await;
            response.responses[0].partitions[0].clone()
        };
        until("the markers", async || (fetch().await.high_watermark == end).then_some(())).await;
        let data = fetch().await;
        let partitions = vec![ListOffsetsPartition::default().with_timestamp(-1)];
        let topics =
            vec![ListOffsetsTopic::default().with_name(TopicName(TOPIC.into())).with_partitions(partitions)];
        let request = ListOffsetsRequest::default().with_isolation_level(1).with_topics(topics);
        let code = |it: &ListOffsetsResponse| it.topics[0].partitions[0].error_code;
        let listed = self.ask((ApiKey::ListOffsets, 7), &request, code).await.unwrap();
        assert_eq!(listed.topics[0].partitions[0].offset, data.last_stable_offset);
        (
            data.last_stable_offset,
            data.aborted_transactions.unwrap().iter().map(|it| it.first_offset).collect(),
        )
    }
}

#[tokio::test]
async fn transactions_of_both_protocols_stay_whole_through_a_restart() {
    for raises_epoch in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let node = start(directory.path());
        let mut client = Client::new(&node, raises_epoch).await;
        for (offset, outcome) in [(0, Some(true)), (2, Some(false)), (4, None)] {
            assert_eq!(client.write().await, Ok(offset));
            client.commit_offset(100 + offset).await;
            if let Some(is_commit) = outcome {
                client.end(is_commit).await.unwrap();
            }
        }
        assert_eq!((client.read(5).await, client.offset().await), ((4, vec![2]), 100));
        node.end().await;
        let node = start(directory.path());
        client.connection = node.connect_to(TOPIC).await;
        assert_eq!((client.read(5).await, client.offset().await), ((4, vec![2]), 100));
        let mut successor = Client::new(&node, raises_epoch).await;
        assert_eq!((successor.read(6).await, successor.offset().await), ((6, vec![2, 4]), 100));
        assert_eq!(client.produce().await, Err(ResponseError::InvalidProducerEpoch));
        assert_eq!(client.end(true).await, Err(ResponseError::ProducerFenced));
        node.end().await;
    }
}

#[tokio::test]
async fn a_late_end_does_not_commit_half_of_the_next_transaction() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path());
    let mut client = Client::new(&node, false).await;
    assert_eq!(
        client.produce().await,
        Err(ResponseError::TransactionAbortable),
        "the partition is not added"
    );
    client.write().await.unwrap();
    let mut given_up = std::mem::replace(&mut client.connection, node.connect().await);
    client.end(true).await.unwrap();
    assert_eq!(client.write().await, Ok(2));
    given_up.write_all(&framed(ApiKey::EndTxn, 4, &encoded(&client.sender.end(true), 4))).await.unwrap();
    assert_eq!(response(&mut given_up).await, None);
    client.end(false).await.unwrap();
    assert_eq!(client.read(4).await, (4, vec![2]));
    node.end().await;
}

#[tokio::test]
async fn operators_see_an_open_transaction_and_cannot_break_it() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path());
    let mut client = Client::new(&node, true).await;
    client.write().await.unwrap();
    let request = ListTransactionsRequest::default().with_state_filters(vec!["Ongoing".into()]);
    let listed = client
        .ask((ApiKey::ListTransactions, 1), &request, |it: &ListTransactionsResponse| it.error_code)
        .await;
    let (connection, Producer { id, epoch }) = (&mut client.connection, client.sender.producer);
    for (pattern, expected) in
        [("i.", (0, 1)), ("i", (0, 0)), ("(", (ResponseError::InvalidRegularExpression.code(), 0))]
    {
        let request = ListTransactionsRequest::default().with_transactional_id_pattern(Some(pattern.into()));
        let found: ListTransactionsResponse = call(connection, ApiKey::ListTransactions, 2, &request).await;
        assert_eq!((found.error_code, found.transaction_states.len()), expected, "{pattern}");
    }
    assert_eq!(listed.unwrap().transaction_states[0].producer_id, id);
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId("id".into())]);
    let described: DescribeTransactionsResponse =
        call(connection, ApiKey::DescribeTransactions, 0, &request).await;
    let state = &described.transaction_states[0];
    assert_eq!((state.transaction_state.as_str(), state.topics[0].topic.as_str()), ("Ongoing", TOPIC));
    let topic = TopicRequest::default().with_name(TopicName(TOPIC.into())).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let producers: DescribeProducersResponse = call(connection, ApiKey::DescribeProducers, 0, &request).await;
    assert_eq!(producers.topics[0].partitions[0].active_producers[0].current_txn_start_offset, 0);
    let topic =
        WritableTxnMarkerTopic::default().with_name(TopicName(TOPIC.into())).with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default().with_producer_id(ProducerId(id)).with_producer_epoch(epoch);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker.with_topics(vec![topic])]);
    let aborted: WriteTxnMarkersResponse = call(connection, ApiKey::WriteTxnMarkers, 1, &request).await;
    assert_eq!(aborted.markers[0].topics[0].partitions[0].error_code, ResponseError::InvalidTxnState.code());
    let topic = DeleteTopicState::default().with_name(Some(TopicName("__transaction_state".into())));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]);
    let deleted: DeleteTopicsResponse = call(connection, ApiKey::DeleteTopics, 6, &request).await;
    assert_eq!(deleted.responses[0].error_code, ResponseError::InvalidRequest.code());
    node.end().await;
}

#[tokio::test]
async fn consume_prints_aborted_and_open_transactions_only_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path());
    let mut client = Client::new(&node, true).await;
    for is_commit in [false, true] {
        client.write().await.unwrap();
        client.end(is_commit).await.unwrap();
    }
    assert_eq!(client.write().await, Ok(4));
    for (flag, offsets) in [(None, "2\n"), (Some("--uncommitted"), "0\n2\n4\n")] {
        let mut consume = program(&["consume", TOPIC, "--print", "offset", "--bootstrap", &node.kafka]);
        consume.args(flag);
        assert_eq!(String::from_utf8(consume.output().unwrap().stdout).unwrap(), offsets);
    }
    node.end().await;
}

#[tokio::test]
async fn a_late_batch_does_not_join_the_next_transaction() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path());
    let mut client = Client::new(&node, false).await;
    client.write().await.unwrap();
    let mut old = std::mem::replace(&mut client.connection, node.connect().await);
    client.end(false).await.unwrap();
    assert_eq!(client.write().await, Ok(2));
    let late = client.sender.produce(TOPIC, client.sequence, vec![(Bytes::new(), Bytes::new()); 2]);
    old.write_all(&framed(PRODUCE.0, PRODUCE.1, &encoded(&late, PRODUCE.1))).await.unwrap();
    assert_eq!((response(&mut old).await, client.write().await), (None, Ok(3)));
    node.end().await;
}

#[tokio::test]
async fn a_plain_batch_ignores_the_transactional_id() {
    let node = Node::alone(&[]);
    let mut client = Client::new(&node, false).await;
    let mut request = client.sender.produce(TOPIC, 0, vec![(Bytes::new(), Bytes::new())]).with_acks(1);
    request.topic_data[0].partition_data[0].records = Some(super::batch(&[super::record(0, 1000, None)]));
    let code = |it: &ProduceResponse| it.responses[0].partition_responses[0].error_code;
    assert_eq!(client.ask(PRODUCE, &request, code).await.err(), None);
}

#[tokio::test]
async fn a_group_is_described_with_the_transaction_that_holds_its_offsets() {
    let cluster = Cluster::start(&["offsets.topic.num.partitions=1"]).await;
    let mut client = Client::new(&cluster.node, false).await;
    cluster.run("groups reset-offsets other --topic main --to 0 --execute").ok();
    client.commit_offset(1).await;
    let holder = |group| {
        cluster.run(&format!("groups describe {group} --json")).json()["pending_offsets"][0]["transactional_id"].clone()
    };
    assert_eq!((holder("id").as_str(), holder("other").as_str()), (Some("id"), None));
    client.end(true).await.unwrap();
    until("the marker", async || holder("id").is_null().then_some(())).await;
}

/// Overwrites the key of the abort marker, which has its outcome, with this many bytes.
fn damage_abort_marker(directory: &Path, count: usize) {
    for path in std::fs::read_dir(directory.join("wal")).unwrap().map(|it| it.unwrap().path()) {
        let mut bytes = Vec::new();
        let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
        (&file).take(1 << 20).read_to_end(&mut bytes).unwrap();
        if let Some(at) =
            bytes.windows(15).position(|it| it.starts_with(&[8, 0, 0, 0, 0, 12]) && it[14] == b'h')
        {
            file.write_all_at(&vec![1; count], at as u64 + 4).unwrap();
        }
    }
}

#[tokio::test]
async fn a_transaction_stays_aborted_when_its_corrupt_marker_is_dropped() {
    for damaged_bytes in [1, 20] {
        let directory = tempfile::tempdir().unwrap();
        let node = start(directory.path());
        let mut client = Client::new(&node, false).await;
        for is_commit in [false, true] {
            client.write().await.unwrap();
            client.end(is_commit).await.unwrap();
        }
        client.read(4).await;
        node.end().await;
        damage_abort_marker(directory.path(), damaged_bytes);

        let cluster = Cluster { node: start(directory.path()) };
        cluster.node.connect_to(TOPIC).await;
        let dropped = cluster.run(&format!("topics drop-damaged {TOPIC} --json")).json();
        assert_eq!(
            dropped,
            serde_json::json!([{ "partition": 0, "first_offset": 1, "last_offset": 1, "records": "dropped" }])
        );
        // Without the marker, a consumer would skip the committed record too.
        let read = cluster.run(&format!("consume {TOPIC} --json")).json();
        assert_eq!(read["offset"], 2);
        cluster.node.end().await;
    }
}
