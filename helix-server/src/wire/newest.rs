//! Decodes the requests whose newest version the `kafka-protocol` crate lacks, into the types of the version
//! before. A topic that is sent as an id gets the name of `id_name`.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, OffsetCommitRequest, OffsetFetchRequest, TopicName, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::{Decodable, StrBytes};
use uuid::Uuid;

use super::fields::{self, short};

/// First version of OffsetCommit and OffsetFetch that names topics by id (KIP-848).
pub(crate) const OFFSETS_BY_ID_FROM: i16 = 10;
/// First version of TxnOffsetCommit that does so (KIP-1319).
pub(crate) const TXN_OFFSETS_BY_ID_FROM: i16 = 6;
/// First version of ApiVersions that names the node which the client expects (KIP-1242).
pub(crate) const EXPECTED_NODE_FROM: i16 = 5;

/// No name of a topic has this character.
const ID_PREFIX: char = '#';

/// The memory of an [`id_name`] and its reference count.
pub(super) type IdName = [u8; 128];

type Decoded<T> = Result<T, String>;

/// Stands for a topic whose name is not known.
pub(crate) fn id_name(id: Uuid) -> TopicName {
    let mut name = String::with_capacity(1 + uuid::fmt::Simple::LENGTH);
    name.push(ID_PREFIX);
    name.push_str(id.simple().encode_lower(&mut Uuid::encode_buffer()));
    TopicName(StrBytes::from_string(name))
}

/// The reverse of [`id_name`].
pub(crate) fn id_in(name: &str) -> Option<Uuid> {
    Uuid::try_parse(name.strip_prefix(ID_PREFIX)?).ok()
}

/// Whether `body` begins with a request of this API's newest version. Advances `body` past it.
#[doc(hidden)]
pub fn skip_request(key: ApiKey, body: &mut Bytes) -> bool {
    match key {
        ApiKey::OffsetCommit => offset_commit(body).is_ok(),
        ApiKey::OffsetFetch => offset_fetch(body).is_ok(),
        ApiKey::TxnOffsetCommit => txn_offset_commit(body).is_ok(),
        ApiKey::ApiVersions => api_versions(body).is_ok(),
        _ => false,
    }
}

pub(crate) fn offset_commit(body: &mut Bytes) -> Decoded<OffsetCommitRequest> {
    let topic = |body: &mut Bytes| {
        Ok(OffsetCommitRequestTopic::default()
            .with_name(topic_id(body)?)
            .with_partitions(array(body, unchanged(OFFSETS_BY_ID_FROM))?)
            .with_unknown_tagged_fields(tags(body)?))
    };
    Ok(OffsetCommitRequest::default()
        .with_group_id(text(body)?.into())
        .with_generation_id_or_member_epoch(int32(body)?)
        .with_member_id(text(body)?)
        .with_group_instance_id(optional_text(body)?)
        .with_topics(array(body, topic)?)
        .with_unknown_tagged_fields(tags(body)?))
}

pub(crate) fn offset_fetch(body: &mut Bytes) -> Decoded<OffsetFetchRequest> {
    let topic = |body: &mut Bytes| {
        Ok(OffsetFetchRequestTopics::default()
            .with_name(topic_id(body)?)
            .with_partition_indexes(array(body, int32)?)
            .with_unknown_tagged_fields(tags(body)?))
    };
    let group = |body: &mut Bytes| {
        Ok(OffsetFetchRequestGroup::default()
            .with_group_id(text(body)?.into())
            .with_member_id(optional_text(body)?)
            .with_member_epoch(int32(body)?)
            .with_topics(optional_array(body, topic)?)
            .with_unknown_tagged_fields(tags(body)?))
    };
    Ok(OffsetFetchRequest::default()
        .with_groups(array(body, group)?)
        .with_require_stable(body.try_get_u8().map_err(short)? != 0)
        .with_unknown_tagged_fields(tags(body)?))
}

pub(crate) fn txn_offset_commit(body: &mut Bytes) -> Decoded<TxnOffsetCommitRequest> {
    let topic = |body: &mut Bytes| {
        Ok(TxnOffsetCommitRequestTopic::default()
            .with_name(topic_id(body)?)
            .with_partitions(array(body, unchanged(TXN_OFFSETS_BY_ID_FROM))?)
            .with_unknown_tagged_fields(tags(body)?))
    };
    Ok(TxnOffsetCommitRequest::default()
        .with_transactional_id(text(body)?.into())
        .with_group_id(text(body)?.into())
        .with_producer_id(body.try_get_i64().map_err(short)?.into())
        .with_producer_epoch(body.try_get_i16().map_err(short)?)
        .with_generation_id_or_member_epoch(int32(body)?)
        .with_member_id(text(body)?)
        .with_group_instance_id(optional_text(body)?)
        .with_topics(array(body, topic)?)
        .with_unknown_tagged_fields(tags(body)?))
}

/// An ApiVersions request, and the node that its client means to reach.
#[derive(Debug, Default)]
pub(crate) struct Greeting {
    pub(crate) request: ApiVersionsRequest,
    pub(crate) cluster_id: Option<StrBytes>,
    pub(crate) node_id: Option<i32>,
}

pub(crate) fn api_versions(body: &mut Bytes) -> Decoded<Greeting> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text(body)?)
        .with_client_software_version(text(body)?);
    let (cluster_id, node_id) = (optional_text(body)?, Some(int32(body)?).filter(|id| *id != -1));
    Ok(Greeting { request: request.with_unknown_tagged_fields(tags(body)?), cluster_id, node_id })
}

/// Decodes a structure that is the same in `version` as in the one before.
fn unchanged<T: Decodable>(version: i16) -> impl Fn(&mut Bytes) -> Decoded<T> {
    move |body| T::decode(body, version - 1).map_err(|error| error.to_string())
}

fn int32(body: &mut Bytes) -> Decoded<i32> {
    body.try_get_i32().map_err(short)
}

fn topic_id(body: &mut Bytes) -> Decoded<TopicName> {
    Ok(id_name(Uuid::from_u128(body.try_get_u128().map_err(short)?)))
}

/// The length of a string or an array; `None` for null.
fn length(body: &mut Bytes) -> Decoded<Option<usize>> {
    Ok((fields::varint(body)? as usize).checked_sub(1))
}

fn take(body: &mut Bytes, bytes: usize) -> Decoded<Bytes> {
    fields::take(&mut &body[..], bytes)?;
    Ok(body.split_to(bytes))
}

fn optional_text(body: &mut Bytes) -> Decoded<Option<StrBytes>> {
    let Some(bytes) = length(body)? else { return Ok(None) };
    StrBytes::from_utf8(take(body, bytes)?).map(Some).map_err(|error| error.to_string())
}

/// Null counts as empty.
pub(super) fn text(body: &mut Bytes) -> Decoded<StrBytes> {
    Ok(optional_text(body)?.unwrap_or_default())
}

fn optional_array<T>(
    body: &mut Bytes,
    element: impl Fn(&mut Bytes) -> Decoded<T>,
) -> Decoded<Option<Vec<T>>> {
    let Some(count) = length(body)? else { return Ok(None) };
    let mut all = Vec::with_capacity(count.min(body.len()));
    for _ in 0..count {
        all.push(element(body)?);
    }
    Ok(Some(all))
}

/// Null counts as empty.
pub(super) fn array<T>(body: &mut Bytes, element: impl Fn(&mut Bytes) -> Decoded<T>) -> Decoded<Vec<T>> {
    Ok(optional_array(body, element)?.unwrap_or_default())
}

pub(super) fn tags(body: &mut Bytes) -> Decoded<BTreeMap<i32, Bytes>> {
    let mut all = BTreeMap::new();
    for _ in 0..fields::varint(body)? {
        let (tag, bytes) = (fields::varint(body)?, fields::varint(body)?);
        all.insert(tag.cast_signed(), take(body, bytes as usize)?);
    }
    Ok(all)
}
