//! Protobuf, with the field names of its `.proto` file.

mod bounded;
mod files;

use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, SerializeOptions};

use super::source::{MAX_DEPTH, SchemaError, Source, max_json_bytes, take_long};
use bounded::{DepthLimit, SizeLimit};

/// The library builds a tree, which can take 200 times the bytes of its record.
const MAX_RECORD_BYTES: usize = 512 << 10;

const OPTIONS: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .stringify_64_bit_integers(false)
    .skip_default_fields(false);

#[derive(Debug)]
pub(super) struct Protobuf(FileDescriptor);

impl Protobuf {
    pub(super) fn parse(text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        files::compile(text, references).map(Self)
    }

    pub(super) fn write_json(&self, mut payload: &[u8], out: &mut Vec<u8>) -> Result<(), SchemaError> {
        if payload.len() > MAX_RECORD_BYTES {
            return Err(SchemaError::too_large());
        }
        let message = self.take_message_type(&mut payload)?;
        let message = DynamicMessage::decode(message, payload).map_err(SchemaError::mismatch)?;
        let out = SizeLimit { out, max_bytes: max_json_bytes(payload.len()) };
        let mut json = serde_json::Serializer::with_formatter(out, DepthLimit::default());
        message.serialize_with_options(&mut json, &OPTIONS).map_err(SchemaError::new)
    }

    /// A record begins with the path to its message in the file. An empty path stands for the first one.
    fn take_message_type(&self, payload: &mut &[u8]) -> Result<MessageDescriptor, SchemaError> {
        let missing = || SchemaError::mismatch("it has no such message");
        let mut take = || usize::try_from(take_long(payload)?).map_err(|_| missing());
        let length = take()?;
        if length > MAX_DEPTH {
            return Err(missing());
        }
        let first = if length == 0 { 0 } else { take()? };
        let mut message = self.0.messages().nth(first).ok_or_else(missing)?;
        for _ in 1..length {
            // Confluent's Java serializer doesn't count the entries of maps, which the file doesn't declare.
            let nested = message.child_messages().filter(|one| !one.is_map_entry()).nth(take()?);
            message = nested.ok_or_else(missing)?;
        }
        Ok(message)
    }
}
