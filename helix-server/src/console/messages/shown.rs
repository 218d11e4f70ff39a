//! Makes the bytes of keys, values and headers readable. The page shows every result as text.

use bytes::Bytes;
use serde::Serialize;

use super::decoder::{Decoder, Undecoded, schema_id};
use crate::partition::batch::codec::Record;

/// Bytes of a value that a list shows. The rest comes on request.
const EXCERPT_BYTES: usize = 2048;
/// The most of one value that an answer holds.
const WHOLE_BYTES: usize = 4 << 20;

/// How much of each value a page shows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cut {
    stored_bytes: usize,
    /// A schema can expand a value far beyond what the page has counted for it.
    decoded_bytes: usize,
}

impl Cut {
    pub(super) fn new(is_whole: bool, messages: usize) -> Self {
        let stored_bytes = if is_whole { WHOLE_BYTES } else { EXCERPT_BYTES };
        Self { stored_bytes, decoded_bytes: stored_bytes.min(WHOLE_BYTES / messages.max(1)) }
    }
}

/// What a value looks like.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    /// There is no value. In a compacted topic it deletes the key.
    Null,
    Text,
    Json,
    /// A big-endian integer, as Kafka's own serializers write it.
    Number,
    /// Anything else, in hexadecimal digits.
    Bytes,
}

/// A value for people.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Shown {
    pub(super) kind: Kind,
    pub(super) text: String,
    /// The size of the whole value.
    pub(super) size: usize,
    /// The text has only the beginning.
    pub(super) is_cut: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<SchemaNote>,
}

/// The schema that a value names.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct SchemaNote {
    id: u32,
    /// `None` if the value couldn't be decoded.
    format: Option<&'static str>,
    problem: Option<String>,
    /// The registry may still answer.
    is_loading: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct Message {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    key: Shown,
    value: Shown,
    headers: Vec<(Shown, Shown)>,
}

impl Message {
    pub(super) fn of(partition: i32, record: &Record, cut: Cut, decoder: &mut Decoder) -> Self {
        let headers = record.headers.iter().map(|(name, value)| {
            (show(Some(name.as_bytes()), cut.stored_bytes), show(value.as_deref(), cut.stored_bytes))
        });
        Self {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: show_decoded(record.key.as_ref(), cut, decoder),
            value: show_decoded(record.value.as_ref(), cut, decoder),
            headers: headers.collect(),
        }
    }
}

/// Shows a value through its schema, if it names one.
fn show_decoded(value: Option<&Bytes>, cut: Cut, decoder: &mut Decoder) -> Shown {
    let Cut { stored_bytes: limit, decoded_bytes } = cut;
    let value = value.map(|value| &value[..]);
    let Some((bytes, id)) = value.zip(value.and_then(schema_id)) else { return show(value, limit) };
    match decoder.decode(id, bytes) {
        Ok((format, json)) => {
            let schema = Some(SchemaNote { id, format: Some(format), problem: None, is_loading: false });
            let text = String::from_utf8_lossy(&json[..json.len().min(decoded_bytes)]).into_owned();
            Shown { kind: Kind::Json, text, size: bytes.len(), is_cut: json.len() > decoded_bytes, schema }
        }
        Err(why) => {
            let (problem, is_loading) = (Some(why.reason().to_owned()), why == Undecoded::NotLoaded);
            Shown { schema: Some(SchemaNote { id, format: None, problem, is_loading }), ..show(value, limit) }
        }
    }
}

/// Shows at most `limit` bytes of a value.
fn show(value: Option<&[u8]>, limit: usize) -> Shown {
    let Some(value) = value else {
        return Shown { kind: Kind::Null, text: String::new(), size: 0, is_cut: false, schema: None };
    };
    let (size, is_cut) = (value.len(), value.len() > limit);
    let start = &value[..size.min(limit)];
    let (kind, text) = match text(start, is_cut) {
        Some(text) if is_json(text, is_cut) => (Kind::Json, text.to_owned()),
        Some(text) => (Kind::Text, text.to_owned()),
        None => match number(value) {
            Some(number) => (Kind::Number, number.to_string()),
            None => (Kind::Bytes, hexadecimal(start)),
        },
    };
    Shown { kind, text, size, is_cut, schema: None }
}

/// The bytes as text, unless they have control characters. A cut may have split the last character.
fn text(bytes: &[u8], is_cut: bool) -> Option<&str> {
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) if is_cut && error.error_len().is_none() => {
            std::str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    let is_readable = |c: char| !c.is_control() || matches!(c, '\n' | '\r' | '\t');
    text.chars().all(is_readable).then_some(text)
}

/// A text that was cut counts as JSON if it begins like an object or a list.
fn is_json(text: &str, is_cut: bool) -> bool {
    text.trim_start().starts_with(['{', '['])
        && (is_cut || serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok())
}

/// The integer that four or eight bytes are shown as, unless they are text.
pub(super) fn number(value: &[u8]) -> Option<i64> {
    match value.len() {
        4 | 8 if text(value, false).is_some() => None,
        4 => Some(i32::from_be_bytes(value.try_into().ok()?).into()),
        8 => Some(i64::from_be_bytes(value.try_into().ok()?)),
        _ => None,
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    use std::fmt::Write;
    bytes.iter().fold(String::with_capacity(3 * bytes.len()), |mut text, byte| {
        let space = if text.is_empty() { "" } else { " " };
        write!(text, "{space}{byte:02x}").expect("writing to a string does not fail");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_value_is_recognised() {
        let show = |value: &'static [u8]| {
            let shown = show(Some(value), EXCERPT_BYTES);
            (shown.kind, shown.text)
        };
        for (value, kind, text) in [
            (&b"<script>alert(1)</script>"[..], Kind::Text, "<script>alert(1)</script>"),
            (b"{\"a\": [1]}", Kind::Json, "{\"a\": [1]}"),
            (b"{not json}", Kind::Text, "{not json}"),
            (&[0, 0, 1, 0], Kind::Number, "256"),
            (&[255; 8], Kind::Number, "-1"),
            (b"12345678", Kind::Text, "12345678"),
            (&[0, 255, 16], Kind::Bytes, "00 ff 10"),
            (b"", Kind::Text, ""),
        ] {
            assert_eq!(show(value), (kind, text.to_owned()));
        }
        assert_eq!(super::show(None, 10).kind, Kind::Null);
    }

    #[test]
    fn a_long_value_is_cut_between_characters() {
        let shown = show(Some("{\"ä\": 1}".as_bytes()), 3);
        assert_eq!(
            shown,
            Shown { kind: Kind::Json, text: "{\"".to_owned(), size: 9, is_cut: true, schema: None }
        );
    }
}
