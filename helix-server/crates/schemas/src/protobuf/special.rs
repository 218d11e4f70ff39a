//! Messages whose JSON is not simply their fields.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

pub(super) const ANY: &str = "google.protobuf.Any";
/// The field with the content of an `Any` whose type the schema lacks.
pub(super) const BYTES_FIELD: &str = "@base64";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Special {
    Any,
    Decimal,
    /// The library knows its JSON.
    WellKnown,
}

impl Special {
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        let has = |kinds: &[Kind]| {
            let fields = message.fields().map(|it| (it.number(), it.kind(), it.is_list()));
            fields.eq((1..).zip(kinds).map(|(number, kind)| (number, kind.clone(), false)))
        };
        match message.full_name() {
            ANY => has(&[Kind::String, Kind::Bytes]).then_some(Self::Any),
            "confluent.type.Decimal" => {
                has(&[Kind::Bytes, Kind::Uint32, Kind::Int32]).then_some(Self::Decimal)
            }
            name => {
                let name = name.strip_prefix("google.protobuf.")?;
                let is_known = matches!(name, "Timestamp" | "Duration" | "FieldMask" | "Struct" | "Empty")
                    || (name.ends_with("Value") && name != "EnumValue");
                is_known.then_some(Self::WellKnown)
            }
        }
    }
}

/// Whether a well-known type shows its fields if it has no text, as with milliseconds in place of seconds.
pub(super) fn has_plain_form(message: &MessageDescriptor) -> bool {
    matches!(message.name(), "Timestamp" | "Duration" | "FieldMask")
}

/// The type of what an `Any` holds.
pub(super) fn content_of(any: &MessageDescriptor, type_url: &str) -> Option<MessageDescriptor> {
    any.parent_pool().get_message_by_name(type_url.rsplit_once('/')?.1)
}

/// The key and the value of a map's entry. Registries may spell a map out as a list of entries, and some drop
/// the option that says so. So the shape decides.
pub(super) fn entry_fields(message: &MessageDescriptor) -> Option<[FieldDescriptor; 2]> {
    if !message.name().ends_with("Entry") || message.fields().len() != 2 {
        return None;
    }
    let field = |number, name| message.get_field(number).filter(|it| it.name() == name && !it.is_list());
    let (key, value) = (field(1, "key")?, field(2, "value")?);
    let is_key =
        !matches!(key.kind(), Kind::Message(_) | Kind::Enum(_) | Kind::Bytes | Kind::Float | Kind::Double);
    is_key.then_some([key, value])
}

/// The same of a field that is a map, whose entry is named after it.
pub(super) fn map_fields(field: &FieldDescriptor) -> Option<[FieldDescriptor; 2]> {
    let Kind::Message(entry) = field.kind() else { return None };
    let is_spelled_out = || {
        entry
            .name()
            .strip_suffix("Entry")
            .is_some_and(|it| it.eq_ignore_ascii_case(&camel_case(field.name())))
            && entry.parent_message().as_ref() == Some(field.parent_message())
    };
    entry_fields(&entry).filter(|_| field.is_map() || (field.is_list() && is_spelled_out()))
}

pub(super) fn camel_case(name: &str) -> String {
    let mut camel = String::new();
    for (at, word) in name.split('_').enumerate() {
        let mut letters = word.chars();
        camel.extend(letters.next().map(|first| if at > 0 { first.to_ascii_uppercase() } else { first }));
        camel.extend(letters);
    }
    camel
}
