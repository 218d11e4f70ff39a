//! The export format: a JSON object for each record, from which every byte can be restored.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer};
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

/// A line as it is read. Other fields are ignored.
#[derive(Deserialize)]
struct Line {
    partition: Option<i32>,
    timestamp_ms: Option<i64>,
    key: Option<String>,
    key_base64: Option<String>,
    /// A missing field is no `null`, which would delete the key.
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<String>>,
    value_base64: Option<String>,
    headers: Option<Vec<Header>>,
}

#[derive(Deserialize)]
struct Header {
    name: String,
    value: Option<String>,
    value_base64: Option<String>,
}

fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(field).map(Some)
}

/// A record, and the partition that it came from. One without a timestamp gets `now_ms`.
pub(crate) fn from_json(line: &[u8], now_ms: i64) -> Result<(Record, Option<i32>), String> {
    let line: Line = serde_json::from_slice(line).map_err(|error| {
        let reason = error.to_string().replace("line 1 column", "column");
        format!("it is not what `consume --json` prints: {reason}")
    })?;
    if line.value.is_none() && line.value_base64.is_none() {
        return Err("it has no `value`; for a record without one, write null".to_owned());
    }
    let timestamp_ms = line.timestamp_ms.unwrap_or(now_ms);
    if timestamp_ms < -1 {
        return Err("`timestamp_ms` is negative".to_owned());
    }
    let header = |it: Header| Ok((it.name, bytes_of(it.value, it.value_base64)?));
    let headers = line.headers.into_iter().flatten().map(header).collect::<Result<_, String>>()?;
    let (key, value) =
        (bytes_of(line.key, line.key_base64)?, bytes_of(line.value.flatten(), line.value_base64)?);
    Ok((Record { offset: 0, timestamp_ms, key, value, headers }, line.partition))
}

fn bytes_of(text: Option<String>, base64: Option<String>) -> Result<Option<Bytes>, String> {
    let decoded = base64.map(|base64| STANDARD.decode(base64)).transpose();
    let decoded = decoded.map_err(|error| format!("its Base64 is not valid: {error}"))?;
    Ok(decoded.map(Bytes::from).or(text.map(Bytes::from)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_is_read_back() {
        let bytes = |bytes: &'static [u8]| Some(Bytes::from_static(bytes));
        for field in [None, bytes(b""), bytes("ä\0\r\n".as_bytes()), bytes(b"\0\xFF")] {
            let headers = vec![("a".to_owned(), field.clone()), ("a".to_owned(), None)];
            let record = Record { offset: 0, timestamp_ms: -1, key: field.clone(), value: field, headers };
            assert_eq!(from_json(to_json("t", 3, &record).to_string().as_bytes(), 7), Ok((record, Some(3))));
        }
    }

    #[test]
    fn other_json_is_no_record() {
        for line in [
            r#"{"key":"k"}"#,
            r#"{"value":{}}"#,
            r#"{"value_base64":"!"}"#,
            r#"{"value":"","timestamp_ms":-2}"#,
        ] {
            assert!(from_json(line.as_bytes(), 0).is_err(), "{line}");
        }
    }
}
