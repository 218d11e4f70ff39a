//! The schema of a request: its fields on the wire, as data.

/// The fields of a structure, in the order in which they are sent.
#[derive(Debug)]
pub struct Schema {
    pub(super) name: &'static str,
    pub(super) fields: &'static [Field],
    /// Fields that flexible versions send as tagged fields, with their tags.
    pub(super) tagged: &'static [(u32, Field)],
}

/// One field.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// Whether the decoder accepts null.
    pub(super) nullable: bool,
    /// Whether readers copy it for each element of the next array.
    pub(super) is_copied: bool,
    pub(super) since: i16,
    pub(super) until: i16,
}

/// The type of a field or of the elements of an array.
#[derive(Debug)]
pub(super) enum Kind {
    /// Always this many bytes.
    Fixed(usize),
    /// A string: a compact length in flexible versions, else 16 bits.
    Text,
    /// A string with a 16-bit length even in flexible versions.
    OldText,
    /// Bytes: a compact length in flexible versions, else 32 bits.
    Blob,
    /// An embedded structure.
    Struct(&'static Schema),
    /// An embedded structure after a byte that says whether it is present. If it is not, the value is null.
    OptionalStruct(&'static Schema),
    /// An array. Each element takes `decoded_bytes` once decoded, which may include its part of the response.
    Array { element: &'static Kind, decoded_bytes: usize },
}

impl Schema {
    /// A structure without defined tagged fields. A request may still contain unknown ones.
    pub(super) const fn new(name: &'static str, fields: &'static [Field]) -> Self {
        Self { name, fields, tagged: &[] }
    }

    pub(super) const fn tagged(self, tagged: &'static [(u32, Field)]) -> Self {
        Self { tagged, ..self }
    }
}

impl Field {
    pub(super) const fn new(name: &'static str, kind: Kind) -> Self {
        Self { name, kind, nullable: false, is_copied: false, since: 0, until: i16::MAX }
    }

    pub(super) const fn nullable(mut self) -> Self {
        self.nullable = true;
        self
    }

    /// Sets the first version with this field.
    pub(super) const fn since(mut self, version: i16) -> Self {
        self.since = version;
        self
    }

    /// Sets the last version with this field.
    pub(super) const fn until(mut self, version: i16) -> Self {
        self.until = version;
        self
    }

    pub(super) fn is_in(&self, version: i16) -> bool {
        (self.since..=self.until).contains(&version)
    }
}

pub(super) const fn int8(name: &'static str) -> Field {
    Field::new(name, Kind::Fixed(1))
}

pub(super) const fn boolean(name: &'static str) -> Field {
    Field::new(name, Kind::Fixed(1))
}

pub(super) const fn int16(name: &'static str) -> Field {
    Field::new(name, Kind::Fixed(2))
}

pub(super) const fn int32(name: &'static str) -> Field {
    Field::new(name, Kind::Fixed(4))
}

pub(super) const fn int64(name: &'static str) -> Field {
    Field::new(name, Kind::Fixed(8))
}

pub(super) const fn uuid(name: &'static str) -> Field {
    Field::new(name, Kind::Fixed(16))
}

pub(super) const fn text(name: &'static str) -> Field {
    Field::new(name, Kind::Text)
}

/// An array of topics that are sent as ids. Each is decoded into a value of type `T`, and gets a name.
pub(super) const fn topics_by_id<T>(element: &'static Kind) -> Field {
    /// The memory of the name for an unknown id, with its reference count.
    type Name = [u8; 128];
    array::<(T, Name)>("topics", element)
}

/// The name of a topic in a response. Readers copy it for each partition.
pub(super) const fn topic(name: &'static str) -> Field {
    Field { is_copied: true, ..text(name) }
}

pub(super) const fn blob(name: &'static str) -> Field {
    Field::new(name, Kind::Blob)
}

/// An array whose elements are decoded into values of type `T`.
pub(super) const fn array<T>(name: &'static str, element: &'static Kind) -> Field {
    Field::new(name, Kind::Array { element, decoded_bytes: size_of::<T>() })
}

/// An array whose elements are decoded into values of type `T`, and whose response has a value of type `A`
/// for each. A few bytes may cause a hundred in the response, even if it only says that nothing was found.
pub(super) const fn answered_array<T, A>(name: &'static str, element: &'static Kind) -> Field {
    Field::new(name, Kind::Array { element, decoded_bytes: size_of::<T>() + size_of::<A>() })
}
