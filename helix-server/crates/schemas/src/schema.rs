//! A schema of any format.

use helix_kafka::schema_framing::Framed;

use super::avro::Avro;
use super::json;
use super::protobuf::Protobuf;
use super::source::{Remarks, SchemaError, Source, check_size};

/// A schema that is ready to decode.
#[derive(Debug)]
pub struct Schema {
    format: Format,
    /// A subject of the same topic in another context, in which its id means something else.
    rival: Option<String>,
}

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
        let format = match kind {
            "AVRO" => Format::Avro(Avro::parse(text, references)?),
            "PROTOBUF" => Format::Protobuf(Protobuf::parse(text, references)?),
            "JSON" => Format::Json,
            other => return Err(SchemaError::unknown_kind(other)),
        };
        Ok(Self { format, rival: None })
    }

    pub(super) fn with_rival(self, rival: Option<String>) -> Self {
        Self { rival, ..self }
    }

    /// An upper estimate of the memory that it holds.
    #[must_use]
    pub(crate) fn memory_bytes(&self) -> usize {
        match &self.format {
            Format::Avro(schema) => schema.memory_bytes,
            Format::Protobuf(schema) => schema.memory_bytes,
            Format::Json => 0,
        }
    }

    /// The name of its format.
    #[must_use]
    pub fn format(&self) -> &'static str {
        match self.format {
            Format::Avro(_) => "Avro",
            Format::Protobuf(_) => "Protobuf",
            Format::Json => "JSON Schema",
        }
    }

    /// Replaces `out` with a whole key or value as compact JSON. Numbers have all their digits, and bytes
    /// are in Base64.
    ///
    /// # Errors
    /// If the bytes don't match the schema, or are too deep or too large.
    pub fn write_json(&self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), SchemaError> {
        out.clear();
        let framed = Framed::by_prefix(bytes).ok_or_else(|| SchemaError::new("it has no schema id"))?;
        self.decode(framed, out).map(drop)
    }

    /// The same wherever the id is.
    pub fn decode(&self, framed: Framed<'_>, out: &mut Vec<u8>) -> Result<Remarks, SchemaError> {
        out.clear();
        let remarks = match &self.format {
            Format::Avro(schema) => schema.write_json(framed.payload, out).map(|()| Remarks::default()),
            Format::Protobuf(schema) => schema.write_json(framed, out),
            Format::Json => json::write_compact(framed.payload, out).map(|()| Remarks::default()),
        }?;
        let rival = self.rival.as_ref().map(|it| format!("of the subject {it:.200}, which has this id too"));
        Ok(Remarks { rival: rival.or(remarks.rival), ..remarks })
    }
}
