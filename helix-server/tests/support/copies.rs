//! The requests of a copier for partition 0, written without the copier's code.

use std::collections::BTreeMap;

use bytes::Bytes;
use helix_platform::versioned;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use serde::Serialize;
use uuid::Uuid;

pub(crate) const TAG: i32 = 0x485B;
pub(crate) const PIN: (&str, &str) = ("helix.mirror", "cluster/topic");

/// The end of what may be compacted, and the copier's own bytes.
pub(crate) type Note = (i64, Vec<u8>);

pub(crate) fn tagged(value: &impl Serialize) -> BTreeMap<i32, Bytes> {
    [(TAG, versioned::encode(value).into())].into()
}

/// For version 13. `expected` has the end and the note.
pub(crate) fn copy(
    topic_id: Uuid,
    expected: (i64, Option<&Note>),
    note: &Note,
    log_start: i64,
    batches: Bytes,
) -> ProduceRequest {
    let data = PartitionProduceData::default()
        .with_records(Some(batches))
        .with_unknown_tagged_fields(tagged(&(expected, note, log_start)));
    let topic = TopicProduceData::default().with_topic_id(topic_id).with_partition_data(vec![data]);
    ProduceRequest::default()
        .with_acks(-1)
        .with_topic_data(vec![topic])
        .with_unknown_tagged_fields(tagged(&()))
}

/// The batch with another base offset.
pub(crate) fn at(offset: i64, batch: &[u8]) -> Bytes {
    [&offset.to_be_bytes(), &batch[8..]].concat().into()
}
