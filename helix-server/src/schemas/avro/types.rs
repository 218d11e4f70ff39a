//! An Avro schema in the form that decoding needs: no look-ups by name, and names that are JSON already.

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
