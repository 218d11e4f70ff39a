//! Encodes the records of `__transaction_state` in Kafka's formats: keys of version 0 and values of version
//! 1.
//!
//! What Kafka lacks is in one tagged field, which Kafka's tools skip.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use helix_kafka::batch::Producer;
use helix_kafka::varint;
use helix_kafka::wire::fields::{compact_text, ended, put_compact_text, put_text, short, take, text, varint};
use helix_platform::ordered::CollectOrdered;
use helix_platform::versioned;
use helix_raft::GroupId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::state::{Member, Phase, RaisedBy, Transaction};
use crate::coordinator::machine::LogRecord;

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;
const OWN_TAG: u32 = 10_000;

/// The content of [`OWN_TAG`].
#[derive(Serialize, Deserialize)]
struct Own {
    number: u64,
    next_producer_id: Option<i64>,
    previous: Option<(Producer, RaisedBy)>,
    /// The Raft groups of the partitions, in their order.
    groups: Vec<GroupId>,
}

/// `None` deletes the id.
pub(super) fn record(id: &str, state: Option<&Transaction>) -> LogRecord {
    let mut key = BytesMut::new();
    key.put_i16(KEY_VERSION);
    put_text(&mut key, id);
    LogRecord { key: key.freeze(), value: state.map(encode) }
}

fn encode(state: &Transaction) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(VALUE_VERSION);
    out.put_i64(state.producer.id);
    out.put_i16(state.producer.epoch);
    out.put_i32(state.timeout_ms);
    out.put_u8(state.phase.number() as u8);
    put_members(&mut out, &state.members.iter().collect::<Vec<_>>());
    out.put_i64(state.updated_ms);
    out.put_i64(state.started_ms);
    let Transaction { number, next_producer_id, previous, .. } = *state;
    let groups = state.members.iter().map(|member| member.group).collect();
    let own = versioned::encode(&Own { number, next_producer_id, previous, groups });
    for number in [1, OWN_TAG, own.len() as u32] {
        varint::put_u32(&mut out, number);
    }
    out.put_slice(&own);
    out.freeze()
}

fn put_members(out: &mut BytesMut, members: &[&Member]) {
    let topics: Vec<_> = members.chunk_by(|one, next| one.topic == next.topic).collect();
    varint::put_u32(out, topics.len() as u32 + 1);
    for members in topics {
        put_compact_text(out, &members[0].topic);
        varint::put_u32(out, members.len() as u32 + 1);
        members.iter().for_each(|member| out.put_i32(member.partition));
        varint::put_u32(out, 0); // no tagged fields
    }
}

/// # Errors
/// If [`record`] cannot have written it.
pub(super) fn decode(record: &LogRecord) -> Result<(String, Option<Transaction>), String> {
    Ok((decode_key(&record.key)?, record.value.as_deref().map(decode_value).transpose()?))
}

fn decode_key(mut key: &[u8]) -> Result<String, String> {
    expect("the version of the key", key.try_get_i16().map_err(short)?, KEY_VERSION)?;
    let id = text(&mut key)?;
    ended(key)?;
    Ok(id)
}

/// A key as JSON, for people.
pub(crate) fn shown_key(bytes: &[u8]) -> Result<Value, String> {
    decode_key(bytes).map(|id| json!({"transactional_id": id}))
}

pub(crate) fn shown_value(bytes: &[u8]) -> Result<Value, String> {
    let state = decode_value(bytes)?;
    let partitions = state.members.iter().map(|it| format!("{}-{}", it.topic, it.partition));
    Ok(json!({
        "state": state.phase.name(),
        "producer_id": state.producer.id,
        "producer_epoch": state.producer.epoch,
        "timeout_ms": state.timeout_ms,
        "partitions": Value::from_iter(partitions),
        "started_ms": state.started_ms,
        "updated_ms": state.updated_ms,
    }))
}

/// For the fuzzer: decodes a record of `__transaction_state`, and encodes its value again.
///
/// # Errors
/// If a coordinator cannot have written it.
pub fn reencode_transaction(key: Bytes, value: Bytes) -> Result<Option<Bytes>, String> {
    decode(&LogRecord { key, value: Some(value) }).map(|(id, state)| record(&id, state.as_ref()).value)
}

fn decode_value(mut bytes: &[u8]) -> Result<Transaction, String> {
    expect("the version of the value", bytes.try_get_i16().map_err(short)?, VALUE_VERSION)?;
    let producer =
        Producer { id: bytes.try_get_i64().map_err(short)?, epoch: bytes.try_get_i16().map_err(short)? };
    let timeout_ms = bytes.try_get_i32().map_err(short)?;
    let phase =
        Phase::ALL.get(usize::from(bytes.try_get_u8().map_err(short)?)).ok_or("the state is unknown")?.0;
    let topics = topics(&mut bytes)?;
    let (updated_ms, started_ms) = (bytes.try_get_i64().map_err(short)?, bytes.try_get_i64().map_err(short)?);
    expect("the number of tagged fields", varint(&mut bytes)?, 1)?;
    expect("the tag", varint(&mut bytes)?, OWN_TAG)?;
    let own_bytes = varint(&mut bytes)? as usize;
    let Own { number, next_producer_id, previous, groups } =
        versioned::decode(take(&mut bytes, own_bytes)?).map_err(|error| error.to_string())?;
    ended(bytes)?;
    let partitions =
        topics.iter().flat_map(|(topic, numbers)| numbers.iter().map(move |number| (topic, *number)));
    expect("the number of partitions", partitions.clone().count(), groups.len())?;
    let member = |((topic, partition), group): ((&String, i32), GroupId)| Member {
        topic: topic.clone(),
        partition,
        group,
    };
    let members = partitions.zip(groups).map(member).collect_set();
    Ok(Transaction {
        producer,
        next_producer_id,
        previous,
        timeout_ms,
        phase,
        number,
        members,
        started_ms,
        updated_ms,
    })
}

fn topics(bytes: &mut &[u8]) -> Result<Vec<(String, Vec<i32>)>, String> {
    let mut topics = Vec::new();
    for _ in 1..varint(bytes)? {
        let topic = compact_text(bytes)?;
        let numbers = (1..varint(bytes)?).map(|_| bytes.try_get_i32().map_err(short));
        topics.push((topic, numbers.collect::<Result<_, _>>()?));
        expect("the number of a topic's tagged fields", varint(bytes)?, 0)?;
    }
    Ok(topics)
}

fn expect<T: Copy + PartialEq + std::fmt::Display>(what: &str, found: T, expected: T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{what} is {found}, not {expected}")) }
}
