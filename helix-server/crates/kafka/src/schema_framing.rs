//! Where a key or value names its schema: in its first five bytes, or in a header of its record.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// For the key, and for the value.
pub const ID_HEADERS: [&str; 2] = ["__key_schema_id", "__value_schema_id"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SchemaId {
    Number(u32),
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or value that names a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Framed<'a> {
    pub id: SchemaId,
    /// What follows an id in a header: the path to a Protobuf message, which else begins the payload.
    pub in_header: Option<&'a [u8]>,
    pub payload: &'a [u8],
}

impl<'a> Framed<'a> {
    pub fn by_prefix(bytes: &'a [u8]) -> Option<Self> {
        split(bytes).map(|(id, payload)| Self { id: SchemaId::Number(id), in_header: None, payload })
    }

    pub fn by_header(header: &'a [u8], payload: &'a [u8]) -> Option<Self> {
        let (id, rest) = match header {
            [1, rest @ ..] => {
                rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
            }
            _ => split(header).map(|(id, rest)| (SchemaId::Number(id), rest)),
        }?;
        Some(Self { id, in_header: Some(rest), payload })
    }
}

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
