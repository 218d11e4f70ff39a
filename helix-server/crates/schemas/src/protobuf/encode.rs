//! Turns JSON into a Protobuf record. It reads what `print` writes, and Protobuf's own JSON.

use helix_kafka::varint;
use prost_reflect::prost::Message;
use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, Syntax, Value,
};

use super::special::{
    BYTES_FIELD, Special, camel_case, content_of, entry_fields, has_plain_form, map_fields,
};
use crate::input::{Checked, Fields, Input, Invalid, Work};
use crate::source::TYPE_FIELD;

/// A message in the tree counts as so much work, which bounds the tree's memory.
const MESSAGE_BYTES: usize = 2048;
/// The same for each byte of JSON that the library reads.
const LIBRARY_FACTOR: usize = 512;

/// Writes the message that the input names, or else the first one of the file.
pub(super) fn write(file: &FileDescriptor, input: Input<'_>, out: &mut Vec<u8>) -> Checked {
    let mut given = input.object()?;
    let of = match given.remove(TYPE_FIELD) {
        Some(name) => {
            let names =
                [name.unquoted().0.to_owned(), format!("{}.{}", file.package_name(), name.unquoted().0)];
            let found = names.iter().find_map(|name| file.parent_pool().get_message_by_name(name));
            let found = found.filter(|it| it.parent_file() == *file && !it.is_map_entry());
            found.ok_or_else(|| name.expected("a message of the schema").within(TYPE_FIELD))?
        }
        None => file.messages().next().ok_or_else(|| Invalid::unchecked("the schema has no message"))?,
    };
    let path = Some(path_to(&of)).filter(|path| *path != [0]).unwrap_or_default();
    [path.len()].iter().chain(&path).for_each(|number| varint::put_i64(out, *number as i64));
    out.extend(Builder(Work::new()).fields(&of, given)?.encode_to_vec());
    Ok(())
}

/// Maps are not counted, as in Confluent's serializer for Java.
fn path_to(message: &MessageDescriptor) -> Vec<usize> {
    let Some(parent) = message.parent_message() else {
        return vec![message.parent_file().messages().take_while(|it| it != message).count()];
    };
    let earlier =
        parent.child_messages().take_while(|it| it != message).filter(|it| entry_fields(it).is_none());
    [path_to(&parent), vec![earlier.count()]].concat()
}

/// It goes only as deep as the JSON.
struct Builder(Work);

impl Builder {
    fn message(&mut self, of: &MessageDescriptor, input: Input<'_>) -> Checked<DynamicMessage> {
        self.0.step(MESSAGE_BYTES, 0)?;
        match Special::of(of) {
            Some(Special::Any) if input.0 != "{}" => self.any(of, input.object()?),
            Some(Special::Decimal) if !input.0.starts_with('{') => {
                let (unscaled, scale) = input.decimal()?;
                let precision = unscaled.magnitude().to_string().len() as u32;
                numbered(
                    of,
                    [
                        Value::Bytes(unscaled.to_signed_bytes_be().into()),
                        Value::U32(precision),
                        Value::I32(scale),
                    ],
                )
            }
            Some(Special::WellKnown) if !(has_plain_form(of) && input.0.starts_with('{')) => {
                self.0.step(LIBRARY_FACTOR * input.0.len(), 0)?;
                DynamicMessage::deserialize(of.clone(), &mut serde_json::Deserializer::from_str(input.0))
                    .map_err(|_| input.expected(format_args!("a {}", of.full_name())))
            }
            _ => self.fields(of, input.object()?),
        }
    }

    fn any(&mut self, of: &MessageDescriptor, mut given: Fields<'_>) -> Checked<DynamicMessage> {
        let url = given.remove(TYPE_FIELD).ok_or_else(|| Invalid::missing(TYPE_FIELD))?;
        let only = |name| given.get(name).copied().filter(|_| given.len() == 1);
        let content = match (only(BYTES_FIELD), only("value"), content_of(of, &url.text()?)) {
            (Some(bytes), ..) => bytes.base64()?,
            (_, Some(value), Some(inner)) if Special::of(&inner).is_some() => {
                self.message(&inner, value)?.encode_to_vec()
            }
            (.., Some(inner)) => self.fields(&inner, given)?.encode_to_vec(),
            (.., None) => return Err(url.expected("a type that the schema imports").within(TYPE_FIELD)),
        };
        numbered(of, [Value::String(url.text()?), Value::Bytes(content.into())])
    }

    fn fields(&mut self, of: &MessageDescriptor, given: Fields<'_>) -> Checked<DynamicMessage> {
        self.0.step(8 * of.fields().len(), 0)?;
        let mut message = DynamicMessage::new(of.clone());
        for (name, input) in given {
            let set = self.find(of, &name).and_then(|field| self.set(&mut message, &field, input));
            set.map_err(|it| it.within(name))?;
        }
        let missing =
            of.fields().find(|it| it.cardinality() == Cardinality::Required && !message.has_field(it));
        missing.map_or(Ok(message), |field| Err(Invalid::missing(field.name())))
    }

    fn find(&mut self, of: &MessageDescriptor, name: &str) -> Checked<FieldDescriptor> {
        if let Some(field) = of.get_field_by_name(name) {
            return Ok(field);
        }
        for field in of.fields() {
            self.0.step(field.name().len(), 0)?;
            if camel_case(field.name()) == name {
                return Ok(field);
            }
        }
        Err(Invalid::unknown())
    }

    fn set(&mut self, message: &mut DynamicMessage, field: &FieldDescriptor, input: Input<'_>) -> Checked {
        let kind = field.kind();
        if input.is_null() && kind.as_message().is_none_or(|it| it.full_name() != "google.protobuf.Value") {
            return Ok(());
        }
        if message.has_field(field) {
            return Err(Invalid::repeated());
        }
        if let Some(other) =
            field.containing_oneof().and_then(|it| it.fields().find(|it| message.has_field(it)))
        {
            return Err(Invalid::new(format_args!("can't be set together with `{}`", other.name())));
        }
        let value = match map_fields(field) {
            Some(fields) if field.is_map() || input.0.starts_with('{') => self.map(&fields, input)?,
            _ if field.is_list() => {
                let item = |(at, item)| self.value(&kind, item).map_err(|it| it.within(at));
                Value::List(input.list()?.into_iter().enumerate().map(item).collect::<Checked<_>>()?)
            }
            _ => self.value(&kind, input)?,
        };
        message.try_set_field(field, value).map_err(Invalid::unchecked)
    }

    fn map(&mut self, [keys, values]: &[FieldDescriptor; 2], input: Input<'_>) -> Checked<Value> {
        let mut entries = Vec::new();
        for (name, input) in input.object()? {
            self.0.step(MESSAGE_BYTES, 0)?;
            let key = match keys.kind() {
                Kind::String => Ok(Value::String(name.clone())),
                other => self.value(&other, Input(&name)),
            };
            let entry = key.and_then(|key| Ok([key, self.value(&values.kind(), input)?]));
            entries.push(entry.map_err(|it| it.within(name))?);
        }
        let (of, entries) = (keys.parent_message(), entries.into_iter());
        Ok(match of.is_map_entry() {
            true => {
                Value::Map(entries.filter_map(|[key, value]| Some((key.into_map_key()?, value))).collect())
            }
            false => {
                Value::List(entries.map(|it| numbered(of, it).map(Value::Message)).collect::<Checked<_>>()?)
            }
        })
    }

    fn value(&mut self, kind: &Kind, input: Input<'_>) -> Checked<Value> {
        self.0.step(8 * size_of::<Value>() + input.0.len(), 0)?;
        let number = input.unquoted();
        Ok(match kind {
            Kind::Double => Value::F64(number.float()?),
            Kind::Float => Value::F32(number.float()?),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(number.integer()?),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(number.integer()?),
            Kind::Uint32 | Kind::Fixed32 => Value::U32(number.integer()?),
            Kind::Uint64 | Kind::Fixed64 => Value::U64(number.integer()?),
            Kind::Bool => Value::Bool(input.boolean()?),
            Kind::String => Value::String(input.text()?),
            Kind::Bytes => Value::Bytes(input.base64()?.into()),
            Kind::Message(of) => Value::Message(self.message(of, input)?),
            Kind::Enum(of) => {
                let known =
                    of.get_value_by_name(number.0).map(|it| it.number()).or_else(|| input.integer().ok());
                let known = known
                    .filter(|it| of.parent_file().syntax() == Syntax::Proto3 || of.get_value(*it).is_some());
                Value::EnumNumber(
                    known.ok_or_else(|| input.expected(format_args!("a value of {}", of.name())))?,
                )
            }
        })
    }
}

/// A message with these values in the fields 1, 2 and so on.
fn numbered<const N: usize>(of: &MessageDescriptor, values: [Value; N]) -> Checked<DynamicMessage> {
    let mut message = DynamicMessage::new(of.clone());
    for (number, value) in (1..).zip(values) {
        message.try_set_field_by_number(number, value).map_err(Invalid::unchecked)?;
    }
    Ok(message)
}
