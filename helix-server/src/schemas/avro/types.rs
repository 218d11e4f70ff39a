//! An Avro schema in the form that decoding needs: no look-ups by name, and names that are JSON already.

use std::collections::HashMap;

use apache_avro::Schema;
use apache_avro::schema::{InnerDecimalSchema, Name, UuidSchema};
use serde_json::Value;

use crate::schemas::source::SchemaError;

#[derive(Debug)]
pub(super) enum Type {
    Null,
    Boolean,
    Long,
    Float,
    Double,
    /// Bytes, with their number if the schema fixes it.
    Bytes(Option<usize>, Meaning),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    Record(Vec<(String, Type)>),
    Enum(Vec<String>),
    /// The place of its definition.
    Named(usize),
}

/// What bytes stand for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Meaning {
    Binary,
    Text,
    Uuid,
    Decimal { scale: i64 },
    BigDecimal,
}

/// Collects the named types.
#[derive(Default)]
pub(super) struct Names {
    places: HashMap<String, usize>,
    definitions: Vec<Option<Type>>,
}

fn quoted(name: &str) -> String {
    Value::from(name).to_string()
}

impl Names {
    /// Converts a schema, and remembers the types that it defines.
    pub(super) fn add(&mut self, schema: &Schema) -> Type {
        let (name, definition) = match schema {
            Schema::Ref { name } => return Type::Named(self.place(name)),
            Schema::Record(record) => {
                let fields = record.fields.iter().map(|field| (quoted(&field.name), self.add(&field.schema)));
                (&record.name, Type::Record(fields.collect()))
            }
            Schema::Enum(it) => (&it.name, Type::Enum(it.symbols.iter().map(|one| quoted(one)).collect())),
            Schema::Fixed(it) | Schema::Duration(it) => {
                (&it.name, Type::Bytes(Some(it.size), Meaning::Binary))
            }
            Schema::Uuid(UuidSchema::Fixed(it)) => (&it.name, Type::Bytes(Some(it.size), Meaning::Uuid)),
            Schema::Decimal(decimal) => {
                let meaning = Meaning::Decimal { scale: i64::try_from(decimal.scale).unwrap_or(i64::MAX) };
                match &decimal.inner {
                    InnerDecimalSchema::Fixed(it) => (&it.name, Type::Bytes(Some(it.size), meaning)),
                    InnerDecimalSchema::Bytes => return Type::Bytes(None, meaning),
                }
            }
            Schema::Array(array) => return Type::Array(Box::new(self.add(&array.items))),
            Schema::Map(map) => return Type::Map(Box::new(self.add(&map.types))),
            Schema::Union(it) => return Type::Union(it.variants().iter().map(|one| self.add(one)).collect()),
            Schema::Null => return Type::Null,
            Schema::Boolean => return Type::Boolean,
            Schema::Float => return Type::Float,
            Schema::Double => return Type::Double,
            Schema::Bytes => return Type::Bytes(None, Meaning::Binary),
            Schema::String | Schema::Uuid(UuidSchema::String) => return Type::Bytes(None, Meaning::Text),
            Schema::Uuid(UuidSchema::Bytes) => return Type::Bytes(None, Meaning::Uuid),
            Schema::BigDecimal => return Type::Bytes(None, Meaning::BigDecimal),
            Schema::Int
            | Schema::Long
            | Schema::Date
            | Schema::TimeMillis
            | Schema::TimeMicros
            | Schema::TimestampMillis
            | Schema::TimestampMicros
            | Schema::TimestampNanos
            | Schema::LocalTimestampMillis
            | Schema::LocalTimestampMicros
            | Schema::LocalTimestampNanos => return Type::Long,
        };
        let place = self.place(name);
        self.definitions[place] = Some(definition);
        Type::Named(place)
    }

    fn place(&mut self, name: &Name) -> usize {
        *self.places.entry(name.fullname(None)).or_insert_with(|| {
            self.definitions.push(None);
            self.definitions.len() - 1
        })
    }

    pub(super) fn into_definitions(self) -> Result<Vec<Type>, SchemaError> {
        match self.places.iter().find(|(_, place)| self.definitions[**place].is_none()) {
            Some((name, _)) => Err(SchemaError::new(format_args!("it lacks the definition of {name}"))),
            None => Ok(self.definitions.into_iter().flatten().collect()),
        }
    }
}
