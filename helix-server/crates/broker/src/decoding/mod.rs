//! Decides how the key and the value of a record are read, for the console and for `consume`. Pure.

pub mod guess;

use clap::ValueEnum;
use helix_kafka::batch::codec::Record;
use helix_kafka::schema_framing::{Framed, ID_HEADERS};
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use serde::Deserialize;
use serde::de::IgnoredAny;
use uuid::Uuid;

use crate::coordinator::{groups, transactions};

/// The JSON of an internal record is built as a tree, which is many times as large.
const MAX_INTERNAL_BYTES: usize = 256 << 10;

/// How the user wants keys or values to be read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Decoding {
    #[default]
    Auto,
    Text,
    Json,
    #[value(alias = "hexadecimal")]
    Hex,
    Short,
    #[value(alias = "int")]
    Integer,
    Long,
    Float,
    Double,
    Uuid,
    Schema,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Key,
    Value,
}

impl Side {
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The subject that serializers use by default.
    pub fn subject(self, topic: &str) -> String {
        [topic, self.name()].join("-")
    }

    /// The header in which Confluent's serializers can put the id of the schema.
    pub const fn schema_header(self) -> &'static str {
        ID_HEADERS[self as usize]
    }
}

/// A key or a value, with what else decides its meaning.
#[derive(Clone, Copy)]
pub struct Part<'a> {
    pub side: Side,
    pub bytes: &'a [u8],
    key: &'a [u8],
    schema_header: Option<&'a [u8]>,
}

impl<'a> Part<'a> {
    /// `None` if the record lacks it.
    pub fn of(
        side: Side,
        key_and_value: [Option<&'a [u8]>; 2],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<Self> {
        let header = headers.filter(|(name, _)| *name == side.schema_header().as_bytes()).last();
        let (bytes, key) = (key_and_value[side as usize]?, key_and_value[0].unwrap_or_default());
        Some(Self { side, bytes, key, schema_header: header.and_then(|(_, value)| value) })
    }

    pub fn of_record(side: Side, record: &'a Record) -> Option<Self> {
        let headers = record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
        Self::of(side, [record.key.as_deref(), record.value.as_deref()], headers)
    }

    pub fn framed(self) -> Option<Framed<'a>> {
        self.schema_header
            .and_then(|it| Framed::by_header(it, self.bytes))
            .or_else(|| Framed::by_prefix(self.bytes))
    }
}

/// What a key or value is.
#[derive(Debug, PartialEq, Eq)]
pub enum Content<'a> {
    /// Nothing says so, which leaves a [`guess`].
    Unknown,
    Text,
    Hex,
    Number(String),
    Uuid(Uuid),
    Json(std::borrow::Cow<'a, str>),
    Schema(Framed<'a>),
}

/// The user's choices, for the key and for the value.
#[derive(Debug, Clone, Copy, Default)]
pub struct Decodings(pub [Decoding; 2]);

impl Decodings {
    /// # Errors
    /// Says why the bytes can't be what the user has chosen.
    pub fn read<'a>(self, topic: &str, part: Part<'a>) -> Result<Content<'a>, String> {
        let bytes = part.bytes;
        Ok(match self.0[part.side as usize] {
            Decoding::Auto if [GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic) => {
                Content::Json(internal(topic, part)?.into())
            }
            Decoding::Auto => part.framed().map_or(Content::Unknown, Content::Schema),
            Decoding::Schema => Content::Schema(part.framed().ok_or("it has no schema id")?),
            Decoding::Text => Content::Text,
            Decoding::Hex => Content::Hex,
            Decoding::Json => {
                let json =
                    Framed::by_prefix(bytes).map_or(guess::without_mark(bytes), |framed| framed.payload);
                let text =
                    str::from_utf8(json).ok().filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
                Content::Json(text.ok_or("it is not JSON")?.into())
            }
            Decoding::Short => number(bytes, "a short", i16::from_be_bytes)?,
            Decoding::Integer => number(bytes, "an integer", i32::from_be_bytes)?,
            Decoding::Long => number(bytes, "a long", i64::from_be_bytes)?,
            Decoding::Float => number(bytes, "a float", f32::from_be_bytes)?,
            Decoding::Double => number(bytes, "a double", f64::from_be_bytes)?,
            // Kafka's serializer writes a text, and many others write 16 bytes.
            Decoding::Uuid => Content::Uuid(
                Uuid::from_slice(bytes)
                    .or_else(|_| Uuid::try_parse_ascii(bytes))
                    .map_err(|_| "it is no UUID")?,
            ),
        })
    }

    /// The long that a key or value may be, although it begins like the id of a schema.
    pub fn rival_long(self, part: Part<'_>) -> Option<i64> {
        let is_open = self.0[part.side as usize] == Decoding::Auto && part.schema_header.is_none();
        guess::integer(part.bytes).filter(|_| is_open)
    }
}

fn number<T: std::fmt::Debug, const N: usize>(
    bytes: &[u8],
    name: &str,
    read: fn([u8; N]) -> T,
) -> Result<Content<'static>, String> {
    let whole = bytes.try_into().map_err(|_| format!("{name} has {N} bytes, not {}", bytes.len()))?;
    Ok(Content::Number(format!("{:?}", read(whole))))
}

fn internal(topic: &str, Part { side, bytes, key, .. }: Part<'_>) -> Result<String, String> {
    if bytes.len() > MAX_INTERNAL_BYTES {
        return Err("it is too large to decode".to_owned());
    }
    let json = match (topic == GROUPS_TOPIC, side) {
        (true, Side::Key) => groups::shown::key(key),
        (true, Side::Value) => groups::shown::value(key, bytes),
        (false, Side::Key) => transactions::records::shown_key(key),
        (false, Side::Value) => transactions::records::shown_value(bytes),
    };
    json.map(|json| json.to_string())
}
