//! What all formats share: the text of a schema, errors and limits.

use helix_kafka::varint;
use thiserror::Error;

/// The field of a JSON object that names its record or message.
pub const TYPE_FIELD: &str = "@type";

/// Limits the stack for schemas and records.
pub(super) const MAX_DEPTH: usize = 64;
const MAX_REFERENCES: usize = 64;
/// For a schema with all its references.
const MAX_TEXT_BYTES: usize = 1 << 20;

/// The text of a schema, under the name by which others refer to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The name of an Avro type, or of a Protobuf file.
    pub name: String,
    /// The schema.
    pub text: String,
}

/// What the JSON of a record doesn't tell.
#[derive(Debug, Default)]
pub struct Remarks {
    /// The name of a Protobuf message that is not the first of its schema.
    pub message: Option<String>,
    /// What else the record could be, if the JSON is a guess.
    pub rival: Option<String>,
}

/// Why a key or value can't be decoded, in words for users.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct SchemaError(String);

impl SchemaError {
    /// Libraries may quote a whole schema, and errors are cached.
    const MAX_CHARACTERS: usize = 400;

    pub(super) fn new(reason: impl std::fmt::Display) -> Self {
        Self(reason.to_string().chars().take(Self::MAX_CHARACTERS).collect())
    }

    pub(super) fn mismatch(reason: impl std::fmt::Display) -> Self {
        Self::new(format_args!("the bytes don't match their schema: {reason}"))
    }

    pub(super) fn unknown_kind(kind: &str) -> Self {
        Self::new(format_args!("its type {kind:?} is unknown"))
    }

    pub(super) fn too_deep() -> Self {
        Self::new(format_args!("it is nested more than {MAX_DEPTH} levels deep"))
    }

    pub(super) fn too_large() -> Self {
        Self::new("it is too large to decode")
    }
}

pub(super) fn check_size(references: usize, text_bytes: usize) -> Result<(), SchemaError> {
    if references > MAX_REFERENCES || text_bytes > MAX_TEXT_BYTES {
        let mib = MAX_TEXT_BYTES >> 20;
        return Err(SchemaError::new(format_args!(
            "it has more than {MAX_REFERENCES} references, or more than {mib} MiB with them"
        )));
    }
    Ok(())
}

/// The most JSON for a record of this size. Without a limit, a few bytes could stand for billions of nulls.
pub(super) fn max_json_bytes(record_bytes: usize) -> usize {
    record_bytes.saturating_mul(256).saturating_add(64 << 10).min(8 << 20)
}

/// Takes a zigzag varint.
pub(super) fn take_long(bytes: &mut &[u8]) -> Result<i64, SchemaError> {
    varint::take_i64(bytes).ok_or_else(|| SchemaError::mismatch("a number has no end"))
}
