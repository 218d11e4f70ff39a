//! Decodes a record into the library's tree, after a walk has found what building and printing it costs.

use prost_reflect::prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value};

use super::special::{ANY, content_of, entry_fields};
use crate::cost::Cost;
use crate::source::SchemaError;

const MESSAGE_BYTES: usize = 704;
const VALUE_BYTES: usize = 128;
/// The first allocation of a list. Unknown fields are kept in lists too.
const LIST_BYTES: usize = 256;
/// Stands for the time of a visit to a field. The library visits all fields of a message to print it, all of
/// a `oneof` to set one, and those in a well-known type once for each level above them.
const VISIT_BYTES: usize = 12;
/// The library's own limit. A level of JSON can take three of these.
const MAX_LEVELS: usize = 100;

pub(super) type Outcome<T = ()> = Result<T, SchemaError>;

pub(super) fn decode(
    of: &MessageDescriptor,
    bytes: &[u8],
    level: usize,
    cost: &mut Cost,
) -> Outcome<DynamicMessage> {
    walk(Some(of), &mut &*bytes, level, cost)?;
    let message = DynamicMessage::decode(of.clone(), bytes).map_err(SchemaError::mismatch)?;
    if of.parent_pool().get_message_by_name(ANY).is_some() {
        unpack(&message, level, cost)?;
    }
    Ok(message)
}

/// Walks to the end of a message or group. Unknown groups have no descriptor.
fn walk(of: Option<&MessageDescriptor>, rest: &mut &[u8], level: usize, cost: &mut Cost) -> Outcome {
    if level > MAX_LEVELS {
        return Err(SchemaError::too_deep());
    }
    cost.add(MESSAGE_BYTES + of.map_or(0, |of| printing_bytes(of, rest.len())))?;
    let mut previous = 0;
    while !rest.is_empty() {
        let (number, wire_type) = decode_key(rest).map_err(SchemaError::mismatch)?;
        if wire_type == WireType::EndGroup {
            break;
        }
        let field = of.and_then(|of| of.get_field(number));
        if std::mem::replace(&mut previous, number) != number
            && field.as_ref().is_none_or(FieldDescriptor::is_list)
        {
            cost.add(LIST_BYTES)?;
        }
        let kind = field.as_ref().map(FieldDescriptor::kind).or_else(|| {
            let extensions = of?.extensions();
            // The library searches them for each value.
            cost.add(extensions.len()).ok()?;
            Some(of?.get_extension(number)?.kind())
        });
        let oneof = field.as_ref().and_then(FieldDescriptor::containing_oneof);
        let value_bytes = VALUE_BYTES + level * VISIT_BYTES;
        cost.add(value_bytes + oneof.map_or(0, |oneof| oneof.fields().len()) * VISIT_BYTES)?;
        match (wire_type, kind) {
            (WireType::StartGroup, kind) if field.as_ref().is_none_or(FieldDescriptor::is_group) => {
                walk(kind.as_ref().and_then(Kind::as_message), rest, level + 1, cost)?;
            }
            (WireType::LengthDelimited, Some(Kind::Message(inner))) => {
                walk(Some(&inner), &mut take_bytes(rest)?, level + 1, cost)?;
            }
            // The library would read a map whatever its wire type says.
            (_, Some(Kind::Message(_))) => return Err(SchemaError::mismatch("a field has another type")),
            (WireType::LengthDelimited, kind) => {
                let bytes = take_bytes(rest)?;
                cost.add(3 * bytes.len() + kind.map_or(0, |kind| packed_values(&kind, bytes)) * value_bytes)?;
            }
            _ => skip_field(wire_type, number, rest, DecodeContext::default())
                .map_err(SchemaError::mismatch)?,
        }
    }
    Ok(())
}

fn printing_bytes(of: &MessageDescriptor, encoded_bytes: usize) -> usize {
    // An entry without a value gets an empty one.
    let value = entry_fields(of).map(|[_, value]| value.kind());
    let fields = value.as_ref().and_then(Kind::as_message).unwrap_or(of).fields().len();
    // The library decodes these again as its own types, whatever fields the schema gives them.
    let is_redefined =
        matches!(of.full_name().strip_prefix("google.protobuf."), Some("Struct" | "Value" | "ListValue"))
            && of.parent_file().name() != "google/protobuf/struct.proto";
    fields * VISIT_BYTES + if is_redefined { encoded_bytes * VALUE_BYTES } else { 0 }
}

fn packed_values(kind: &Kind, bytes: &[u8]) -> usize {
    match kind.wire_type() {
        WireType::Varint => bytes.iter().filter(|byte| **byte < 0x80).count(),
        WireType::ThirtyTwoBit => bytes.len() / 4,
        WireType::SixtyFourBit => bytes.len() / 8,
        _ => 0,
    }
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> Outcome<&'a [u8]> {
    let length = decode_varint(rest).map_err(SchemaError::mismatch)?;
    rest.split_off(..length as usize).ok_or_else(|| SchemaError::mismatch("they end too early"))
}

/// Counts the content of each `Any`, which is decoded again for printing. Only the tree tells its type,
/// because a later part of the record can replace that.
fn unpack(message: &DynamicMessage, level: usize, cost: &mut Cost) -> Outcome {
    let of = message.descriptor();
    if of.full_name() == ANY {
        let any: Any = message.transcode_to().map_err(SchemaError::mismatch)?;
        let inner = content_of(&of, &any.type_url);
        return inner.map_or(Ok(()), |inner| decode(&inner, &any.value, level + 1, cost).map(drop));
    }
    let mut visit = |value: &Value| value.as_message().map_or(Ok(()), |inner| unpack(inner, level + 1, cost));
    message.fields().try_for_each(|(_, value)| match value {
        Value::List(values) => values.iter().try_for_each(&mut visit),
        Value::Map(entries) => entries.values().try_for_each(&mut visit),
        single => visit(single),
    })
}

/// Whether it has unknown fields or extensions, at any depth.
pub(super) fn hides_fields(message: &DynamicMessage) -> bool {
    has(message, &|it| it.unknown_fields().next().is_some() || it.extensions().next().is_some())
}

/// Whether this holds for a message, or for any in it.
pub(super) fn has(message: &DynamicMessage, test: &dyn Fn(&DynamicMessage) -> bool) -> bool {
    let visit = |value: &Value| value.as_message().is_some_and(|inner| has(inner, test));
    let mut values = message.fields().map(|it| it.1).chain(message.extensions().map(|it| it.1));
    test(message)
        || values.any(|value| match value {
            Value::List(values) => values.iter().any(visit),
            Value::Map(entries) => entries.values().any(visit),
            single => visit(single),
        })
}
