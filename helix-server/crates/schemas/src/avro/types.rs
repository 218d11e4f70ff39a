//! An Avro schema in the form that decoding needs: no look-ups by name, and names that are JSON already.

use super::clock::Clock;

#[derive(Debug)]
pub(super) enum Type {
    Null,
    Boolean,
    Int(Option<Clock>),
    Long(Option<Clock>),
    Float,
    Double,
    /// Bytes, with their number if the schema fixes it.
    Bytes(Option<usize>, Meaning),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    Record(Vec<Field>),
    Enum(Vec<String>),
    /// The place of its definition.
    Named(usize),
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) of: Type,
    /// As JSON. It is checked only when a record needs it.
    pub(super) default: Option<String>,
}

/// A definition with its full name, which is no JSON.
#[derive(Debug)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) of: Type,
}

/// What bytes stand for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Meaning {
    Binary,
    Text,
    Uuid,
    UuidText,
    Decimal { precision: i64, scale: i64 },
    BigDecimal,
}
