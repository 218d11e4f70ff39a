//! Prints a decoded message as JSON. The library's printer fails at an `Any` of a foreign type, and knows neither
//! Confluent's decimals nor maps that are spelled out.

use helix_platform::ordered::CollectOrdered;
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, ReflectMessage, SerializeOptions, Value};

use super::special::{BYTES_FIELD, Special, content_of, has_plain_form, map_fields};
use crate::bounded::{DepthLimit, SizeLimit};
use crate::decimal;
use crate::source::{MAX_DEPTH, SchemaError, TYPE_FIELD};

const OPTIONS: SerializeOptions = SerializeOptions::new().stringify_64_bit_integers(false);

pub(super) type Outcome = Result<(), SchemaError>;

pub(super) struct Printer<'a>(pub(super) SizeLimit<'a>);

impl Printer<'_> {
    pub(super) fn message(&mut self, message: &DynamicMessage, depth: usize) -> Outcome {
        match Special::of(&message.descriptor()) {
            Some(Special::Any) => self.object(depth, |this| this.any(message, depth + 1)),
            Some(Special::Decimal) => {
                let [unscaled, scale] = [1, 3].map(|number| message.get_field_by_number(number));
                let unscaled = unscaled.as_deref().and_then(Value::as_bytes).map_or(&[][..], |it| it);
                self.0.raw(&decimal::to_json(unscaled, scale.and_then(|it| it.as_i32()).unwrap_or(0).into())?)
            }
            Some(Special::WellKnown) => self.well_known(message, depth),
            None => self.object(depth, |this| this.fields(message, depth + 1)),
        }
    }

    fn well_known(&mut self, message: &DynamicMessage, depth: usize) -> Outcome {
        let start = self.0.out.len();
        let mut json = serde_json::Serializer::with_formatter(&mut self.0, DepthLimit { depth });
        match message.serialize_with_options(&mut json, &OPTIONS) {
            Err(_) if has_plain_form(&message.descriptor()) => {
                self.0.out.truncate(start);
                self.object(depth, |this| this.fields(message, depth + 1))
            }
            printed => printed.map_err(SchemaError::new),
        }
    }

    fn object(&mut self, depth: usize, content: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        if depth >= MAX_DEPTH {
            return Err(SchemaError::too_deep());
        }
        self.0.raw("{")?;
        content(self)?;
        self.0.raw("}")
    }

    fn comma(&mut self) -> Outcome {
        if matches!(self.0.out.last(), Some(b'{' | b'[')) { Ok(()) } else { self.0.raw(",") }
    }

    fn name(&mut self, name: &str) -> Outcome {
        self.comma()?;
        self.0.json(name)?;
        self.0.raw(":")
    }

    fn any(&mut self, message: &DynamicMessage, depth: usize) -> Outcome {
        let Any { type_url, value } = message.transcode_to().map_err(SchemaError::mismatch)?;
        if type_url.is_empty() && value.is_empty() {
            return Ok(());
        }
        self.name(TYPE_FIELD)?;
        self.0.json(&type_url)?;
        let Some(of) = content_of(&message.descriptor(), &type_url) else {
            return self.name(BYTES_FIELD).and_then(|()| self.0.base64(&value));
        };
        let content = DynamicMessage::decode(of.clone(), &value[..]).map_err(SchemaError::mismatch)?;
        match Special::of(&of) {
            Some(_) => self.name("value").and_then(|()| self.message(&content, depth)),
            None => self.fields(&content, depth),
        }
    }

    fn fields(&mut self, message: &DynamicMessage, depth: usize) -> Outcome {
        for field in
            message.descriptor().fields().filter(|it| !it.supports_presence() || message.has_field(it))
        {
            self.name(field.name())?;
            let value = message.get_field(&field);
            match map_fields(&field) {
                Some(fields) => self.object(depth, |this| this.map(&value, &fields, depth + 1))?,
                None => self.value(&value, &field.kind(), depth)?,
            }
        }
        Ok(())
    }

    /// A map that is spelled out keeps its order, and keys that it repeats.
    fn map(&mut self, map: &Value, [keys, values]: &[FieldDescriptor; 2], depth: usize) -> Outcome {
        let mut entry = |key: &Value, value: &Value| {
            let quote = if key.as_str().is_some() { "" } else { "\"" };
            self.comma().and_then(|()| self.0.raw(quote))?;
            self.value(key, &keys.kind(), depth)?;
            self.0.raw(quote).and_then(|()| self.0.raw(":"))?;
            self.value(value, &values.kind(), depth)
        };
        for (key, value) in map.as_map().into_iter().flatten().collect_map() {
            entry(&key.clone().into(), value)?;
        }
        let mut listed = map.as_list().into_iter().flatten().filter_map(Value::as_message);
        listed.try_for_each(|it| entry(&it.get_field(keys), &it.get_field(values)))
    }

    fn value(&mut self, value: &Value, kind: &Kind, depth: usize) -> Outcome {
        match value {
            Value::Bool(it) => self.0.json(it),
            Value::I32(it) => self.0.json(it),
            Value::I64(it) => self.0.json(it),
            Value::U32(it) => self.0.json(it),
            Value::U64(it) => self.0.json(it),
            Value::F32(it) => self.0.float(*it),
            Value::F64(it) => self.0.float(*it),
            Value::String(it) => self.0.json(it),
            Value::Bytes(it) => self.0.base64(it),
            Value::EnumNumber(number) => match kind.as_enum().and_then(|of| of.get_value(*number)) {
                Some(known) if known.full_name() == "google.protobuf.NULL_VALUE" => self.0.raw("null"),
                Some(known) => self.0.json(known.name()),
                None => self.0.json(number),
            },
            Value::Message(message) => self.message(message, depth),
            Value::List(items) => {
                self.0.raw("[")?;
                items
                    .iter()
                    .try_for_each(|item| self.comma().and_then(|()| self.value(item, kind, depth)))?;
                self.0.raw("]")
            }
            Value::Map(_) => Err(SchemaError::new("it has a map that is not valid")),
        }
    }
}
