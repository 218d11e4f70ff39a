//! The export format: a JSON object for each record, from which every byte can be restored.

use std::fmt::{self, Display};

use base64::Engine;
use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use super::codec::Record;

type HeaderBytes<'a> = (&'a [u8], Option<&'a [u8]>);

/// A record with all its fields. It is written as a stream, because JSON can be many times its size.
pub struct Exported<'a, H> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: H,
}

impl<'a, H: Iterator<Item = HeaderBytes<'a>> + Clone> Exported<'a, H> {
    pub fn add_to<M: SerializeMap>(&self, object: &mut M) -> Result<(), M::Error> {
        object.serialize_entry("headers", &Headers(self.headers.clone()))?;
        add_bytes(object, "key", self.key)?;
        object.serialize_entry("offset", &self.offset)?;
        object.serialize_entry("partition", &self.partition)?;
        object.serialize_entry("timestamp_ms", &self.timestamp_ms)?;
        object.serialize_entry("topic", self.topic)?;
        add_bytes(object, "value", self.value)
    }
}

impl<'a, H: Iterator<Item = HeaderBytes<'a>> + Clone> Serialize for Exported<'a, H> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut object = out.serialize_map(None)?;
        self.add_to(&mut object)?;
        object.end()
    }
}

/// [`Exported`] for a decoded record.
pub fn to_json(topic: &str, partition: i32, record: &Record) -> Value {
    let headers = record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
    let (key, value) = (record.key.as_deref(), record.value.as_deref());
    let exported = Exported {
        topic,
        partition,
        offset: record.offset,
        timestamp_ms: record.timestamp_ms,
        key,
        value,
        headers,
    };
    json!(exported)
}

/// Bytes that are not UTF-8 are also in a second field, in Base64.
fn add_bytes<M: SerializeMap>(object: &mut M, name: &str, bytes: Option<&[u8]>) -> Result<(), M::Error> {
    let Some(bytes) = bytes else { return object.serialize_entry(name, &()) };
    if let Ok(text) = str::from_utf8(bytes) {
        return object.serialize_entry(name, text);
    }
    object.serialize_entry(name, &format_args!("{}", Lossy(bytes)))?;
    object
        .serialize_entry(&format!("{name}_base64"), &format_args!("{}", Base64Display::new(bytes, &STANDARD)))
}

struct Headers<H>(H);

impl<'a, H: Iterator<Item = HeaderBytes<'a>> + Clone> Serialize for Headers<H> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_seq(self.0.clone().map(ExportedHeader))
    }
}

struct ExportedHeader<'a>(HeaderBytes<'a>);

impl Serialize for ExportedHeader<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let (mut object, (name, value)) = (out.serialize_map(None)?, self.0);
        object.serialize_entry("name", &format_args!("{}", Lossy(name)))?;
        add_bytes(&mut object, "value", value)?;
        object.end()
    }
}

/// Shows bytes as [`String::from_utf8_lossy`] does, without a copy.
pub struct Lossy<'a>(pub &'a [u8]);

impl Display for Lossy<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.utf8_chunks().try_for_each(|chunk| {
            out.write_str(chunk.valid())?;
            if chunk.invalid().is_empty() { Ok(()) } else { out.write_str("\u{FFFD}") }
        })
    }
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
pub fn from_json(line: &[u8], now_ms: i64) -> Result<(Record, Option<i32>), String> {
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
