//! Bytes from a client, from the length prefix on. The header is found; the guard knows what decoding will
//! allocate; accepted requests are decoded without a panic, and their batches are validated. A produce
//! request that is refused without decoding names the same partitions as a decoded one.

use std::sync::LazyLock;

use bytes::{Buf, Bytes};
use helix_api::handlers::produce::outline::{self, ProduceOutline};
use helix_api::handlers::{self, Outcome, table};
use helix_kafka::wire::frame::{self, RequestHead};
use helix_kafka::wire::reader::FrameReader;
use helix_replication::partition::producers::SentBatch;
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::Decodable;
use tokio::runtime::Runtime;

use super::{batches, record_batches};
use crate::support::allocations::within;
use crate::support::requests::{encoded, every_version, framed, guard_holds, sample};
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "client_frames", run, seeds };

const MAX_FRAME_BYTES: usize = 1 << 20;
/// Number of prefixes that are checked, because a frame may arrive in parts.
const PEEKED_PREFIXES: usize = 80;

fn run(input: &[u8]) {
    let mut rest = input;
    while let Some((prefix, behind)) = rest.split_first_chunk() {
        let Ok(frame_bytes) = frame::frame_bytes(*prefix, MAX_FRAME_BYTES) else { return };
        let (arrived, next) = behind.split_at(frame_bytes.min(behind.len()));
        if let Some(head) = head(arrived, frame_bytes)
            && arrived.len() == frame_bytes
        {
            request(&head, Bytes::copy_from_slice(&arrived[head.body_at..]));
        }
        rest = next;
    }
}

/// Finds the header. The result must not depend on how much of the frame has arrived.
fn head(arrived: &[u8], frame_bytes: usize) -> Option<RequestHead> {
    let whole = within(1024, || frame::peek_head(arrived, frame_bytes));
    for end in 0..arrived.len().min(PEEKED_PREFIXES) {
        let early = frame::peek_head(&arrived[..end], frame_bytes);
        assert!(early == Ok(None) || early == whole, "{early:?} of {end} bytes, {whole:?} of all");
    }
    let head = whole.ok()??;
    assert!(head.body_at <= arrived.len());
    assert!(head.client_id.as_ref().is_none_or(|client_id| client_id.end <= head.body_at));
    let _ = frame::peek_produce(&head, &arrived[head.body_at..]);
    Some(head)
}

fn request(head: &RequestHead, body: Bytes) {
    let Some(served) = table::served(head.api_key) else { return };
    let version = head.api_version;
    if !(served.min..=served.max).contains(&version) {
        return;
    }
    let accepted = guard_holds(served.key, version, &body, &handlers::DECODE_LIMITS);
    if served.key == ApiKey::Produce {
        let refused = refuse(head, &body);
        if accepted && let Some(read) = produce(version, body) {
            assert_eq!(refused, Some(read), "the refused request names other partitions");
        }
    }
}

/// Decodes a produce request and validates its batches. `None` if it can't be decoded, or if bytes are left.
fn produce(version: i16, mut body: Bytes) -> Option<ProduceOutline> {
    let request = ProduceRequest::decode(&mut body, version).ok()?;
    let topics = request.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.into_iter().map(|partition| {
            let records = partition.records.unwrap_or_default();
            record_batches::validate(&records, version);
            (partition.index, SentBatch::in_bytes(&records))
        });
        (topic.name, topic.topic_id, partitions.collect())
    });
    let topics = topics.collect();
    body.is_empty().then_some(topics)
}

/// Refuses a produce request without decoding it, as a broker without memory does.
fn refuse(head: &RequestHead, body: &Bytes) -> Option<ProduceOutline> {
    static RUNTIME: LazyLock<Runtime> =
        LazyLock::new(|| tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap());
    let version = head.api_version;
    // The reader's buffer, and at most a few words for each byte.
    let topics = within((1 << 20) + 64 * body.len(), || {
        let mut reader = FrameReader::new(&body[..]);
        RUNTIME.block_on(outline::read(&mut reader, body.len(), version)).ok()
    })?;
    let Outcome::Response(response) =
        handlers::refused_produce(head.correlation_id, version, topics.clone(), std::time::Duration::ZERO)
    else {
        panic!("a refusal can't be encoded");
    };
    let mut response_body = Bytes::from(response.chunks.concat());
    assert_eq!(response_body.get_i32(), head.correlation_id);
    response_body.advance(usize::from(frame::response_header_version(head.api_key, version) > 0));
    let decoded = ProduceResponse::decode(&mut response_body, version).expect("a refusal can be decoded");
    let answered = decoded.responses.into_iter().map(|topic| {
        let partitions =
            topic.partition_responses.iter().map(|partition| partition.index).collect::<Vec<i32>>();
        (topic.name, topic.topic_id, partitions)
    });
    let named = topics.iter().map(|(name, topic_id, partitions)| {
        (name.clone(), *topic_id, partitions.iter().map(|(index, _)| *index).collect::<Vec<i32>>())
    });
    assert!(answered.eq(named), "another partition is refused");
    Some(topics)
}

/// One request of every API and version, and produce requests with real batches.
fn seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<_> =
        every_version().map(|(key, version)| framed(key, version, &sample(key, version))).collect();
    for batch in batches::examples() {
        let mut request = crate::support::requests::produce(8);
        for topic in &mut request.topic_data {
            topic.partition_data[0].records = Some(batch.clone());
        }
        seeds.push(framed(ApiKey::Produce, 8, &encoded(&request, 8)));
    }
    seeds
}
