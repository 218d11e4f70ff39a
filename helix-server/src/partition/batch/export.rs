//! The export format: a JSON object for each record, from which every byte can be restored.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Value, json};

use super::codec::Record;

/// A record with all its fields. Bytes that are not UTF-8 are in a second field, in Base64.
pub(crate) fn to_json(topic: &str, partition: i32, record: &Record) -> Value {
    let header =
        |(name, value): &(String, Option<Bytes>)| with_bytes(json!({ "name": name }), "value", value);
    let object = json!({
        "topic": topic,
        "partition": partition,
        "offset": record.offset,
        "timestamp_ms": record.timestamp_ms,
        "headers": record.headers.iter().map(header).collect::<Vec<_>>(),
    });
    with_bytes(with_bytes(object, "key", &record.key), "value", &record.value)
}

fn with_bytes(mut object: Value, name: &str, bytes: &Option<Bytes>) -> Value {
    object[name] = bytes.as_deref().map(String::from_utf8_lossy).into();
    if let Some(bytes) = bytes.as_deref().filter(|bytes| str::from_utf8(bytes).is_err()) {
        object[format!("{name}_base64")] = STANDARD.encode(bytes).into();
    }
    object
}
