//! Encodes JSON with a schema of any format.

use helix_kafka::schema_framing::Framed;
use serde::de::IgnoredAny;

use super::avro::Avro;
use super::input::Input;
use super::json::{self, Documents};
use super::protobuf::Protobuf;
use super::source::{SchemaError, Source};

#[derive(Debug)]
pub struct Encoder {
    id: u32,
    format: Format,
}

#[derive(Debug)]
enum Format {
    Avro(Avro),
    Protobuf(Protobuf),
    Json(Documents),
}

impl Encoder {
    pub(super) fn parse(id: u32, kind: &str, text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        let format = match kind {
            "AVRO" => Format::Avro(Avro::parse(text, references)?),
            "PROTOBUF" => Format::Protobuf(Protobuf::parse(text, references)?),
            "JSON" => Format::Json(Documents::parse(text, references)?),
            other => return Err(SchemaError::unknown_kind(other)),
        };
        Ok(Self { id, format })
    }

    fn prefix(&self) -> Vec<u8> {
        [&[0], &self.id.to_be_bytes()[..]].concat()
    }

    /// A stored key or value with the id of this schema, if this reads it as that JSON and that message. It keeps
    /// what JSON doesn't tell, such as unknown fields and the variants of unions.
    pub fn reuse(&self, stored: Framed<'_>, json: &str, message: Option<&str>) -> Option<Vec<u8>> {
        let (mut read, mut wanted) = (Vec::new(), Vec::new());
        let record = [&self.prefix(), stored.in_header.unwrap_or_default(), stored.payload].concat();
        let framed = Framed::by_prefix(&record)?;
        let found = match &self.format {
            Format::Avro(schema) => schema.write_json(framed.payload, &mut read).map(|()| None).ok()?,
            Format::Protobuf(schema) => schema.write_json(framed, &mut read).ok()?.message,
            Format::Json(_) => return None,
        };
        json::write_compact(json.as_bytes(), &mut wanted).ok()?;
        (read == wanted && found.as_deref() == message).then_some(record)
    }

    /// Whether a record would change on its way through JSON.
    pub fn would_lose(&self, stored: Framed<'_>) -> bool {
        // Encoding sorts the keys of maps.
        let sorted = |mut bytes: Vec<u8>| {
            bytes.sort_unstable();
            bytes
        };
        let mut json = Vec::new();
        match &self.format {
            Format::Protobuf(schema) => {
                schema.hides_fields(&[stored.in_header.unwrap_or_default(), stored.payload].concat())
            }
            Format::Avro(schema) if schema.write_json(stored.payload, &mut json).is_ok() => self
                .encode(&json)
                .is_ok_and(|again| sorted(again) != sorted([&self.prefix(), stored.payload].concat())),
            _ => false,
        }
    }

    /// A whole key or value. An error names the field.
    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>, SchemaError> {
        serde_json::from_slice::<IgnoredAny>(json).map_err(|error| {
            SchemaError::new(format_args!(
                "it is not JSON: {}",
                error.to_string().replace("line 1 column", "column")
            ))
        })?;
        // This also limits its size and depth.
        let mut compact = Vec::new();
        json::write_compact(json, &mut compact)?;
        let input = Input(str::from_utf8(&compact).map_err(SchemaError::new)?);
        let mut out = self.prefix();
        let encoded = match &self.format {
            Format::Avro(schema) => schema.encode(input, &mut out),
            Format::Protobuf(schema) => schema.encode(input, &mut out),
            Format::Json(schema) => json::validate(schema, input).map(|()| out.extend(&compact)),
        };
        encoded.map(|()| out).map_err(SchemaError::new)
    }
}

/// For the fuzzer: encodes JSON with a schema that has the id 1.
///
/// # Errors
/// If the schema or the record is not valid.
pub fn encode_record(
    kind: &str,
    text: &str,
    references: &[Source],
    json: &[u8],
) -> Result<Vec<u8>, SchemaError> {
    Encoder::parse(1, kind, text, references)?.encode(json)
}
