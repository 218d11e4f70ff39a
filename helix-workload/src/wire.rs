//! Encodes requests and decodes responses. A produce request is encoded once; only its correlation id changes
//! when it is sent again. The requests of consumer groups are in [`groups`](crate::groups).

use std::collections::BTreeMap;
use std::error::Error;
use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, MetadataResponse, ProduceResponse, RequestHeader, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes, encode_request_header_into_buffer};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

/// The last version of Produce that identifies topics by name; old and new brokers support it.
const PRODUCE_VERSION: i16 = 9;
pub(crate) const METADATA_VERSION: i16 = 9;
/// Identifies topics by name too, and needs no session.
pub(crate) const FETCH_VERSION: i16 = 11;
pub(crate) const PRODUCE_TIMEOUT_MS: i32 = 30_000;
const CLIENT_ID: &str = "helix-workload";
/// The position of a request's correlation id, after length, API and version.
pub(crate) const CORRELATION_ID_AT: usize = 8;
/// The length field of a batch counts the bytes after this position.
pub(crate) const LENGTH_ENDS_AT: usize = 12;
pub(crate) const LAST_OFFSET_DELTA_AT: usize = 23;
/// A longer response can't belong to one of our requests.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The address of a partition's leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeaderAddress {
    /// The partition.
    pub(crate) partition: i32,
    /// `HOST:PORT`, if there is a leader.
    pub(crate) leader: Option<String>,
}

pub(crate) fn invalid_data(reason: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

pub(crate) fn topic_name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// Encodes a request with its length prefix.
fn framed(api: ApiKey, version: i16, body: &impl Encodable) -> io::Result<BytesMut> {
    framed_as(CLIENT_ID, api, version, |buffer| body.encode(buffer, version).map_err(invalid_data))
}

/// Encodes a request with its length prefix, client id `client` and correlation id 0.
pub(crate) fn framed_as(
    client: &'static str,
    api: ApiKey,
    version: i16,
    body: impl FnOnce(&mut BytesMut) -> io::Result<()>,
) -> io::Result<BytesMut> {
    let header = RequestHeader::default()
        .with_request_api_key(api as i16)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str(client)));
    let mut buffer = BytesMut::new();
    buffer.put_u32(0);
    encode_request_header_into_buffer(&mut buffer, &header).map_err(invalid_data)?;
    body(&mut buffer)?;
    let length = u32::try_from(buffer.len() - 4).map_err(invalid_data)?;
    buffer[..4].copy_from_slice(&length.to_be_bytes());
    Ok(buffer)
}

/// Encodes a request with its length prefix and this correlation id.
pub(crate) fn request_with_id(
    api: ApiKey,
    version: i16,
    body: &impl Encodable,
    correlation_id: i32,
) -> io::Result<Bytes> {
    let mut framed = framed(api, version, body)?;
    framed[CORRELATION_ID_AT..CORRELATION_ID_AT + 4].copy_from_slice(&correlation_id.to_be_bytes());
    Ok(framed.freeze())
}

/// Decodes a response after checking its correlation id.
pub(crate) fn decode_response<T: Decodable>(
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    mut response: Bytes,
) -> io::Result<T> {
    let header =
        ResponseHeader::decode(&mut response, api.response_header_version(version)).map_err(invalid_data)?;
    if header.correlation_id != correlation_id {
        return Err(invalid_data(format!(
            "received response {} instead of {correlation_id}",
            header.correlation_id
        )));
    }
    T::decode(&mut response, version).map_err(invalid_data)
}

/// A request for the leaders of `topic`.
pub(crate) fn metadata_request(topic: &str) -> io::Result<Bytes> {
    framed(ApiKey::Metadata, METADATA_VERSION, &topic_metadata(topic)).map(BytesMut::freeze)
}

/// The same request without header.
pub(crate) fn topic_metadata(topic: &str) -> MetadataRequest {
    let wanted = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    MetadataRequest::default().with_topics(Some(vec![wanted])).with_allow_auto_topic_creation(false)
}

/// Decodes the response to [`metadata_request`]: the leader of each partition of the topic.
pub(crate) fn leaders(response: Bytes) -> io::Result<Vec<LeaderAddress>> {
    leaders_in(&decode_response(ApiKey::Metadata, METADATA_VERSION, 0, response)?)
}

/// The leader of each partition of the requested topic.
pub(crate) fn leaders_in(response: &MetadataResponse) -> io::Result<Vec<LeaderAddress>> {
    let addresses: BTreeMap<i32, String> = response
        .brokers
        .iter()
        .map(|broker| (broker.node_id.0, format!("{}:{}", broker.host.as_str(), broker.port)))
        .collect();
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let leaders: Vec<LeaderAddress> = partitions
        .map(|one| LeaderAddress {
            partition: one.partition_index,
            leader: addresses.get(&one.leader_id.0).cloned(),
        })
        .collect();
    if leaders.is_empty() {
        Err(invalid_data("the broker does not know the topic yet; try again"))
    } else {
        Ok(leaders)
    }
}

/// A request to append `records` to each of the partitions, with acks=all.
pub(crate) fn produce_request(topic: &str, partitions: &[i32], records: &Bytes) -> io::Result<Bytes> {
    framed_produce(topic, partitions, records).map(BytesMut::freeze)
}

fn framed_produce(topic: &str, partitions: &[i32], records: &Bytes) -> io::Result<BytesMut> {
    let data = partitions.iter().map(|partition| {
        PartitionProduceData::default().with_index(*partition).with_records(Some(records.clone()))
    });
    let data = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(data.collect());
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(PRODUCE_TIMEOUT_MS)
        .with_topic_data(vec![data]);
    framed(ApiKey::Produce, PRODUCE_VERSION, &request)
}

/// A request for everything in these partitions from offset 0 on.
pub(crate) fn fetch_request(topic: &str, partitions: &[i32], correlation_id: i32) -> io::Result<Bytes> {
    let partitions = partitions.iter().map(|partition| {
        FetchPartition::default().with_partition(*partition).with_partition_max_bytes(i32::MAX)
    });
    let topic = FetchTopic::default().with_topic(topic_name(topic)).with_partitions(partitions.collect());
    let request =
        FetchRequest::default().with_session_epoch(-1).with_max_bytes(i32::MAX).with_topics(vec![topic]);
    request_with_id(ApiKey::Fetch, FETCH_VERSION, &request, correlation_id)
}

/// A produce request that can be sent any number of times.
#[derive(Debug, Clone)]
pub(crate) struct ProduceTemplate {
    head: Vec<u8>,
    tail: Bytes,
}

/// The part of a request that is copied each time it is sent; the rest is shared.
const HEAD_BYTES: usize = 128;

impl ProduceTemplate {
    /// A request to append `records` to each of the partitions with acks=all.
    pub(crate) fn new(topic: &str, partitions: &[i32], records: &Bytes) -> io::Result<Self> {
        let mut whole = framed_produce(topic, partitions, records)?;
        let tail = whole.split_off(HEAD_BYTES.min(whole.len())).freeze();
        Ok(Self { head: whole.to_vec(), tail })
    }

    /// The request with this correlation id: its own short head and the shared tail.
    pub(crate) fn with_correlation_id(&mut self, correlation_id: i32) -> (&[u8], Bytes) {
        self.head[CORRELATION_ID_AT..CORRELATION_ID_AT + 4].copy_from_slice(&correlation_id.to_be_bytes());
        (&self.head, self.tail.clone())
    }
}

/// A record batch with `messages` random, and so incompressible, values of `bytes` bytes each.
pub(crate) fn records(messages: u32, bytes: u32, seed: u64) -> io::Result<Bytes> {
    use rand::{RngExt, SeedableRng};
    let mut rng = rand::rngs::SmallRng::seed_from_u64(seed);
    let records: Vec<Record> = (0..i64::from(messages))
        .map(|offset| {
            let mut value = vec![0; bytes as usize];
            rng.fill(&mut value[..]);
            record(offset, value.into())
        })
        .collect();
    batch(&records)
}

/// Encodes records without compression.
pub(crate) fn batch(records: &[Record]) -> io::Result<Bytes> {
    let mut buffer = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut buffer, records, &options).map_err(invalid_data)?;
    Ok(buffer.freeze())
}

pub(crate) fn record(offset: i64, value: Bytes) -> Record {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset,
        // None. The encoder would start a new batch at each record if their sequences were not consecutive.
        sequence: offset as i32 - 1,
        timestamp: now.as_millis() as i64,
        key: None,
        value: Some(value),
        headers: kafka_protocol::indexmap::IndexMap::new(),
    }
}

/// The length of a response, from its first four bytes.
pub(crate) fn response_length(prefix: [u8; 4]) -> io::Result<usize> {
    let length = u32::from_be_bytes(prefix) as usize;
    if length > MAX_RESPONSE_BYTES {
        Err(invalid_data(format!("a response of {length} bytes")))
    } else {
        Ok(length)
    }
}

/// Checks a response's correlation id and returns its error code, 0 for success.
pub(crate) fn produce_error(response: Bytes, correlation_id: i32) -> io::Result<i16> {
    let outcomes = produce_errors(response, correlation_id)?;
    let failed = outcomes.iter().find(|(_, code)| *code != 0).or(outcomes.first());
    failed.map(|(_, code)| *code).ok_or_else(|| invalid_data("a response without a partition"))
}

/// The same for a request to several partitions: each with its error code.
pub(crate) fn produce_errors(response: Bytes, correlation_id: i32) -> io::Result<Vec<(i32, i16)>> {
    let response: ProduceResponse =
        decode_response(ApiKey::Produce, PRODUCE_VERSION, correlation_id, response)?;
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    Ok(partitions.map(|one| (one.index, one.error_code)).collect())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;
    use kafka_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    #[test]
    fn a_template_differs_from_the_request_only_in_its_correlation_id() {
        let records = records(3, 400, 1).unwrap();
        let mut template = ProduceTemplate::new("topic", &[7], &records).unwrap();
        let (head, tail) = template.with_correlation_id(0x0102_0304);
        let whole = [head, &tail].concat();
        assert_eq!(whole.len() - 4, u32::from_be_bytes(whole[..4].try_into().unwrap()) as usize);
        assert_eq!(head.len(), HEAD_BYTES);
        let mut request = Bytes::from(whole).split_off(4);
        let header = RequestHeader::decode(&mut request, ApiKey::Produce.request_header_version(9)).unwrap();
        assert_eq!((header.correlation_id, header.request_api_version), (0x0102_0304, 9));
        let request = ProduceRequest::decode(&mut request, 9).unwrap();
        let data = &request.topic_data[0].partition_data[0];
        assert_eq!((data.index, data.records.as_ref()), (7, Some(&records)));
    }

    #[test]
    fn responses_to_another_request_are_rejected() {
        let mut response = BytesMut::new();
        let header = ResponseHeader::default().with_correlation_id(5);
        header.encode(&mut response, ApiKey::Produce.response_header_version(9)).unwrap();
        ProduceResponse::default().encode(&mut response, 9).unwrap();
        let response = response.freeze();
        assert!(produce_error(response.clone(), 6).unwrap_err().to_string().contains("instead of 6"));
        assert!(produce_error(response, 5).unwrap_err().to_string().contains("without a partition"));
        assert!(response_length([0xFF; 4]).is_err());
    }

    fn metadata_answer(response: &MetadataResponse) -> Bytes {
        let mut bytes = BytesMut::new();
        let version = ApiKey::Metadata.response_header_version(METADATA_VERSION);
        ResponseHeader::default().encode(&mut bytes, version).unwrap();
        response.encode(&mut bytes, METADATA_VERSION).unwrap();
        bytes.freeze()
    }

    #[test]
    fn a_broker_that_does_not_know_the_topic_is_an_error() {
        let response = metadata_answer(&MetadataResponse::default());
        assert!(leaders(response).unwrap_err().to_string().contains("try again"));
    }

    #[test]
    fn a_partition_has_its_leaders_address_or_none() {
        let broker = MetadataResponseBroker::default()
            .with_node_id(BrokerId(3))
            .with_host(StrBytes::from_static_str("host"))
            .with_port(9);
        let partition = |index, leader| {
            MetadataResponsePartition::default().with_partition_index(index).with_leader_id(BrokerId(leader))
        };
        let topic = MetadataResponseTopic::default()
            .with_name(Some(topic_name("topic")))
            .with_partitions(vec![partition(0, 3), partition(1, -1)]);
        let response = MetadataResponse::default().with_brokers(vec![broker]).with_topics(vec![topic]);
        let expected = [
            LeaderAddress { partition: 0, leader: Some("host:9".into()) },
            LeaderAddress { partition: 1, leader: None },
        ];
        assert_eq!(leaders(metadata_answer(&response)).unwrap(), expected);
    }
}
