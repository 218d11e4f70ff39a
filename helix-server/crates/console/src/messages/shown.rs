//! Makes the bytes of keys, values and headers readable. The page shows every result as text.

use helix_broker::decoding::{Content, Part, Side, guess};
use helix_kafka::batch::codec::Record;
use helix_kafka::schema_framing::{Framed, SchemaId};
use serde::Serialize;

use super::decoder::{Decoder, Undecoded};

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
    /// A big-endian number, as Kafka's own serializers write it.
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
    /// Why it is not what the user has chosen.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
    /// What else it could be, if the text is a guess.
    #[serde(skip_serializing_if = "Option::is_none")]
    rival: Option<String>,
}

/// The schema that a value names.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct SchemaNote {
    id: SchemaId,
    /// `None` if the value couldn't be decoded.
    format: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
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
            key: show_decoded(Side::Key, record, cut, decoder),
            value: show_decoded(Side::Value, record, cut, decoder),
            headers: headers.collect(),
        }
    }
}

impl Shown {
    fn new(kind: Kind, text: String, size: usize) -> Self {
        Self { kind, text, size, is_cut: false, schema: None, problem: None, rival: None }
    }

    /// At most `limit` of these bytes, as digits or as text.
    fn cut(kind: Kind, bytes: &[u8], limit: usize) -> Self {
        let text = match kind {
            Kind::Bytes => guess::hexadecimal(&bytes[..bytes.len().min(limit)]),
            _ => guess::escaped(start(bytes, limit)),
        };
        Self { is_cut: bytes.len() > limit, ..Self::new(kind, text, bytes.len()) }
    }
}

/// It ends between two characters.
fn start(bytes: &[u8], limit: usize) -> &[u8] {
    let is_between = |at: &usize| bytes.get(*at).is_none_or(|byte| byte & 0xC0 != 0x80);
    &bytes[..(0..=limit).rev().take(4).find(is_between).unwrap_or(limit).min(bytes.len())]
}

fn show_decoded(side: Side, record: &Record, cut: Cut, decoder: &mut Decoder) -> Shown {
    let Some(part) = Part::of_record(side, record) else {
        return show(None, 0);
    };
    let (bytes, size, limit) = (part.bytes, part.bytes.len(), cut.stored_bytes);
    match decoder.read(part) {
        Ok(Content::Unknown) => show(Some(bytes), limit),
        Ok(Content::Text) => Shown::cut(Kind::Text, bytes, limit),
        Ok(Content::Hex) => Shown::cut(Kind::Bytes, bytes, limit),
        Ok(Content::Number(text)) => Shown::new(Kind::Number, text, size),
        Ok(Content::Uuid(uuid)) => Shown::new(Kind::Text, uuid.to_string(), size),
        Ok(Content::Json(json)) => {
            Shown { size, ..Shown::cut(Kind::Json, json.as_bytes(), cut.decoded_bytes) }
        }
        Ok(Content::Schema(framed)) => show_framed(part, framed, cut, decoder),
        Err(problem) => Shown { problem: Some(problem), ..show(Some(bytes), limit) },
    }
}

fn show_framed(part: Part<'_>, framed: Framed<'_>, cut: Cut, decoder: &mut Decoder) -> Shown {
    let (id, long) = (framed.id, decoder.decodings.rival_long(part));
    match decoder.decode(part.side, framed) {
        Ok(decoded) => Shown {
            size: part.bytes.len(),
            schema: Some(SchemaNote {
                id,
                format: Some(decoded.format),
                message: decoded.remarks.message,
                problem: None,
                is_loading: false,
            }),
            rival: decoded.remarks.rival.or(long.map(|long| format!("the long {long}"))),
            ..Shown::cut(Kind::Json, decoded.json, cut.decoded_bytes)
        },
        Err(why) => {
            let (problem, is_loading) = (Some(why.reason().to_owned()), why == Undecoded::NotLoaded);
            Shown {
                schema: Some(SchemaNote { id, format: None, message: None, problem, is_loading }),
                ..show(Some(part.bytes), cut.stored_bytes)
            }
        }
    }
}

/// Shows at most `limit` bytes of a value as what they look like.
fn show(value: Option<&[u8]>, limit: usize) -> Shown {
    let Some(value) = value else { return Shown::new(Kind::Null, String::new(), 0) };
    if let Some(number) = guess::integer(value) {
        let as_text = guess::is_text(value).then(|| format!("the text {}", guess::escaped(value)));
        let rival = guess::double(value).map(|double| format!("the double {double}")).or(as_text);
        return Shown { rival, ..Shown::new(Kind::Number, number.to_string(), value.len()) };
    }
    let kind = match start(value, limit) {
        start if !guess::is_text(start) => Kind::Bytes,
        start if is_json(guess::without_mark(start), value.len() > limit) => Kind::Json,
        _ => Kind::Text,
    };
    Shown::cut(kind, value, limit)
}

/// A text that was cut counts as JSON if it begins like an object or a list.
fn is_json(text: &[u8], is_cut: bool) -> bool {
    matches!(text.trim_ascii_start(), [b'{' | b'[', ..])
        && (is_cut || serde_json::from_slice::<serde::de::IgnoredAny>(text).is_ok())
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
            (b"\x1b[31min K\xF6ln", Kind::Text, "\x1b[31min K\\xf6ln"),
        ] {
            assert_eq!(show(value), (kind, text.to_owned()));
        }
        assert_eq!(super::show(None, 10).kind, Kind::Null);
    }

    #[test]
    fn a_long_value_is_cut_between_characters() {
        let shown = show(Some("{\"ä\": 1}".as_bytes()), 3);
        assert_eq!(shown, Shown { is_cut: true, ..Shown::new(Kind::Json, "{\"".to_owned(), 9) });
    }
}
