//! A connection with a client id of its own. It uses partition 0 of each topic.

use bytes::{Buf, Bytes};
use helix_kafka::batch::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    FetchRequest, InitProducerIdRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest, RequestHeader,
    TopicName,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};
use kafka_protocol::records::{Record, RecordBatchDecoder};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::support::node::{response, until, within};
use crate::support::records::{batch, record};
use crate::support::requests::encoded;
use crate::support::transactional::Sender;

pub(super) const NOT_LEADER: i16 = 6;

pub(super) struct Client {
    connection: TcpStream,
    id: String,
}

pub(super) fn name(topic: &'static str) -> TopicName {
    TopicName(topic.into())
}

/// A batch with one record of this size.
pub(super) fn plain(bytes: usize) -> Bytes {
    batch(&[Record { value: Some(vec![7; bytes].into()), ..record(0, 1, Some("key")) }])
}

/// A batch with one record, whose value is its sequence number.
pub(super) fn numbered(producer: Producer, sequence: i32) -> Bytes {
    let (producer_id, producer_epoch, value) =
        (producer.id, producer.epoch, Some(sequence.to_string().into()));
    batch(&[Record { producer_id, producer_epoch, sequence, value, ..record(0, 1, Some("key")) }])
}

pub(super) fn values(mut log: &[u8]) -> Vec<String> {
    let records = RecordBatchDecoder::decode_all(&mut log).unwrap().into_iter().flat_map(|it| it.records);
    records.filter(|it| !it.control).map(|it| String::from_utf8(it.value.unwrap().into()).unwrap()).collect()
}

pub(super) fn produce(topic: &'static str, records: Bytes) -> ProduceRequest {
    let partition = PartitionProduceData::default().with_records(Some(records));
    let topic = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![partition]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

pub(super) fn fetch(topic: &'static str, offset: i64) -> FetchRequest {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(i32::MAX);
    let topic = FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition]);
    FetchRequest::default().with_topics(vec![topic])
}

pub(super) fn list_offsets(topics: &[&'static str], timestamp: i64) -> ListOffsetsRequest {
    let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
    let topic = |it: &&'static str| {
        ListOffsetsTopic::default().with_name(name(it)).with_partitions(partitions.clone())
    };
    ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics.iter().map(topic).collect())
}

fn is_final(code: i16) -> bool {
    ResponseError::try_from_code(code)
        .is_none_or(|it| !it.is_retriable() && it != ResponseError::ConcurrentTransactions)
}

impl Client {
    pub(super) fn new(connection: TcpStream, id: &str) -> Self {
        Self { connection, id: id.to_owned() }
    }

    pub(super) async fn send<Q: Request>(&mut self, version: i16, request: &Q) {
        let header = RequestHeader::default()
            .with_request_api_key(Q::KEY)
            .with_request_api_version(version)
            .with_client_id(Some(self.id.clone().into()));
        let body = encoded(request, version);
        let frame = [encoded(&header, Q::header_version(version)), body].concat();
        self.connection.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame].concat()).await.unwrap();
    }

    pub(super) async fn receive<Q: Request>(&mut self, version: i16) -> Q::Response {
        let mut body = within("a response", response(&mut self.connection)).await.expect("a response");
        body.advance(Q::Response::header_version(version) as usize); // no tagged fields
        Q::Response::decode(&mut body, version).unwrap()
    }

    pub(super) async fn call<Q: Request>(&mut self, version: i16, request: &Q) -> Q::Response {
        self.send(version, request).await;
        self.receive::<Q>(version).await
    }

    pub(super) async fn metadata(&mut self, topic: &'static str) -> MetadataResponseTopic {
        let topics = vec![MetadataRequestTopic::default().with_name(Some(name(topic)))];
        let request =
            MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(false);
        self.call(12, &request).await.topics.remove(0)
    }

    pub(super) async fn until_sent_to(&mut self, topic: &'static str, node: i32) {
        let is_there = async || (self.metadata(topic).await.partitions[0].leader_id.0 == node).then_some(());
        until(&format!("node {node} as the leader of {topic}"), is_there).await;
    }

    pub(super) async fn produce(&mut self, request: &ProduceRequest) -> PartitionProduceResponse {
        self.call(12, request).await.responses.remove(0).partition_responses.remove(0)
    }

    /// Repeats a request while its error is temporary, and returns the offset.
    pub(super) async fn deliver(&mut self, request: &ProduceRequest) -> i64 {
        let done =
            until("a write", async || Some(self.produce(request).await).filter(|it| is_final(it.error_code)));
        let done = done.await;
        assert_eq!(done.error_code, 0, "{done:?}");
        done.base_offset
    }

    pub(super) async fn write(&mut self, topic: &'static str, records: Bytes) -> i64 {
        self.deliver(&produce(topic, records)).await
    }

    /// Sends numbered batches without waiting in between, and then repeats the last one.
    pub(super) async fn write_in_order(
        &mut self,
        topic: &'static str,
        producer: Producer,
        from: i32,
        count: i32,
    ) {
        for sequence in from..from + count {
            self.send(12, &produce(topic, numbered(producer, sequence))).await;
        }
        for sequence in from..from + count {
            let done = &self.receive::<ProduceRequest>(12).await.responses[0].partition_responses[0];
            assert_eq!((done.error_code, done.base_offset), (0, sequence.into()), "{done:?}");
        }
        let last = from + count - 1;
        assert_eq!(self.write(topic, numbered(producer, last)).await, i64::from(last));
    }

    pub(super) async fn new_producer(&mut self) -> Producer {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let given =
            until("an id", async || Some(self.call(4, &request).await).filter(|it| it.error_code == 0));
        let given = given.await;
        Producer { id: given.producer_id.0, epoch: given.producer_epoch }
    }

    /// Writes the first record of a transaction.
    pub(super) async fn begin(&mut self, sender: &Sender, topic: &'static str, value: &'static str) -> i64 {
        self.deliver(&sender.produce(topic, 0, vec![("key".into(), value.into())])).await
    }

    pub(super) async fn fetch(&mut self, version: i16, request: &FetchRequest) -> PartitionData {
        self.call(version, request).await.responses.remove(0).partitions.remove(0)
    }
}
