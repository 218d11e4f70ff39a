//! A schema of any format.

use super::avro::Avro;
use super::json;
use super::protobuf::Protobuf;
use super::source::{SchemaError, Source, check_size};

/// The id of the schema, if a key or value begins as Confluent's wire format does.
#[must_use]
pub fn schema_id(bytes: &[u8]) -> Option<u32> {
    split(bytes).map(|(id, _)| id)
}

/// Registries count from 1, so a small binary number, which begins with five zeros, has no schema.
fn split(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (id, payload) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::try_from(i32::from_be_bytes(*id)).ok().filter(|id| *id > 0)?, payload))
}

/// A schema that is ready to decode.
#[derive(Debug)]
pub struct Schema(Format);

#[derive(Debug)]
enum Format {
    Avro(Avro),
    Protobuf(Protobuf),
    Json,
}

impl Schema {
    /// Parses a schema. `kind` is the registry's `schemaType`; `references` also has the indirect ones, each
    /// after those that it refers to.
    ///
    /// # Errors
    /// If it is not valid, lacks a reference, or would take too much memory or time.
    pub fn parse(kind: &str, text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        check_size(references.len(), references.iter().fold(text.len(), |sum, one| sum + one.text.len()))?;
        Ok(Self(match kind {
            "AVRO" => Format::Avro(Avro::parse(text, references)?),
            "PROTOBUF" => Format::Protobuf(Protobuf::parse(text, references)?),
            "JSON" => Format::Json,
            other => return Err(SchemaError::new(format_args!("its type {other:?} is unknown"))),
        }))
    }

    /// An upper estimate of the memory that it holds.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        match &self.0 {
            Format::Avro(schema) => schema.memory_bytes,
            Format::Protobuf(schema) => schema.memory_bytes,
            Format::Json => 0,
        }
    }

    /// The name of its format.
    #[must_use]
    pub fn format(&self) -> &'static str {
        match self.0 {
            Format::Avro(_) => "Avro",
            Format::Protobuf(_) => "Protobuf",
            Format::Json => "JSON Schema",
        }
    }

    /// Replaces `out` with a whole key or value as compact JSON. Numbers have all their digits, unions show
    /// just their value, and bytes are in Base64.
    ///
    /// # Errors
    /// If the bytes don't match the schema, or are too deep or too large.
    pub fn write_json(&self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), SchemaError> {
        out.clear();
        let (_, payload) = split(bytes).ok_or_else(|| SchemaError::new("it has no schema id"))?;
        match &self.0 {
            Format::Avro(schema) => schema.write_json(payload, out),
            Format::Protobuf(schema) => schema.write_json(payload, out),
            Format::Json => json::write_compact(payload, out),
        }
    }
}
