//! Decodes the responses that `kafka-protocol` lacks.

use bytes::{Buf, Bytes};
use kafka_protocol::messages::share_acknowledge_response::{NodeEndpoint, ShareAcknowledgeTopicResponse};
use uuid::Uuid;

use super::super::super::case::decode_body;
use super::super::super::value::Value;

type Decoded<T = Value> = Result<T, Box<dyn std::error::Error>>;
type Read = fn(&mut Bytes) -> Decoded;

const THROTTLE: (&str, Read) = ("throttle_time_ms", int32);
const CODE: (&str, Read) = ("error_code", |bytes| Ok(plain(&bytes.try_get_i16()?)));
const MESSAGE: (&str, Read) = ("error_message", string);

/// Version 2 of ShareAcknowledge adds the duration of locks.
pub(super) fn acknowledged(bytes: &mut Bytes, _: i16) -> Result<Value, String> {
    let topics: Read = |it| list(it, |it| Ok(decode_body::<ShareAcknowledgeTopicResponse>(it, 1)?));
    let nodes: Read = |it| list(it, |it| Ok(decode_body::<NodeEndpoint>(it, 1)?));
    let lock: (&str, Read) = ("acquisition_lock_timeout_ms", int32);
    fields(bytes, &[THROTTLE, CODE, MESSAGE, lock, ("responses", topics), ("node_endpoints", nodes)])
        .map_err(|error| format!("can't decode the response: {error}"))
}

/// Version 1 of DescribeShareGroupOffsets adds the lag.
pub(super) fn offsets(bytes: &mut Bytes, _: i16) -> Result<Value, String> {
    const PARTITION: &[(&str, Read)] = &[
        ("partition_index", int32),
        ("start_offset", int64),
        ("leader_epoch", int32),
        ("lag", int64),
        CODE,
        MESSAGE,
    ];
    const TOPIC: &[(&str, Read)] = &[
        ("topic_name", string),
        ("topic_id", |it| Ok(plain(&Uuid::from_u128(it.try_get_u128()?)))),
        ("partitions", |it| list(it, |it| fields(it, PARTITION))),
    ];
    const GROUP: &[(&str, Read)] =
        &[("group_id", string), ("topics", |it| list(it, |it| fields(it, TOPIC))), CODE, MESSAGE];
    fields(bytes, &[THROTTLE, ("groups", |it| list(it, |it| fields(it, GROUP)))])
        .map_err(|error| format!("can't decode the response: {error}"))
}

fn fields(bytes: &mut Bytes, layout: &[(&str, Read)]) -> Decoded {
    let fields = layout.iter().map(|(name, read)| Ok(((*name).to_owned(), read(bytes)?)));
    let fields = fields.collect::<Decoded<_>>()?;
    if varint(bytes)? == 0 { Ok(Value::Fields(fields)) } else { Err("unknown tagged fields".into()) }
}

fn list(bytes: &mut Bytes, read: Read) -> Decoded {
    let count = varint(bytes)?.checked_sub(1).ok_or("a list is null")?;
    (0..count).map(|_| read(bytes)).collect::<Decoded<_>>().map(Value::List)
}

fn string(bytes: &mut Bytes) -> Decoded {
    let Some(length) = varint(bytes)?.checked_sub(1) else { return Ok(plain(&"null")) };
    let text = (0..length).map(|_| bytes.try_get_u8()).collect::<Result<_, _>>()?;
    Ok(Value::Text(String::from_utf8(text)?))
}

fn varint(bytes: &mut Bytes) -> Decoded<usize> {
    let byte = usize::from(bytes.try_get_u8()?);
    Ok(if byte < 0x80 { byte } else { (byte & 0x7f) | (varint(bytes)? << 7) })
}

fn int32(bytes: &mut Bytes) -> Decoded {
    Ok(plain(&bytes.try_get_i32()?))
}

fn int64(bytes: &mut Bytes) -> Decoded {
    Ok(plain(&bytes.try_get_i64()?))
}

fn plain(value: &impl ToString) -> Value {
    Value::Plain(value.to_string())
}
