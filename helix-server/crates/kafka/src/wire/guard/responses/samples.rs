//! Lets tests and the fuzzer compare each schema with the decoder.

use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::{Encodable, Message};

use super::decode::{Guarded, decode_body, take_header};
use crate::wire::guard::schema::{Kind, Schema};

/// More than any structure defines. A tag that only the decoder knows then fails the comparison.
const TAGS: u8 = 6;

/// The response of one API.
#[derive(Debug)]
pub struct ResponseCheck {
    /// The versions of the decoder.
    pub versions: RangeInclusive<i16>,
    /// A body of a version with every field, and with unknown tags.
    pub sample: fn(i16) -> Vec<u8>,
    /// Decodes a body of a version within a limit of memory, and encodes it again.
    pub reencode: fn(i16, Bytes, usize) -> Result<Vec<u8>, String>,
    /// Takes the header of a version.
    pub take_header: fn(i16, &mut Bytes) -> Option<i32>,
}

impl ResponseCheck {
    pub(super) const fn of<R: Guarded>() -> Self {
        Self {
            versions: R::Response::VERSIONS.min..=R::Response::VERSIONS.max,
            sample: |version| Sample { version, is_flexible: R::is_flexible(version) }.structure(R::RESPONSE),
            reencode: |version, body, limit| {
                let mut out = Vec::new();
                let encoded = decode_body::<R>(version, body, limit)?.encode(&mut out, version);
                encoded.map(|()| out).map_err(|error| error.to_string())
            },
            take_header: take_header::<R>,
        }
    }
}

struct Sample {
    version: i16,
    is_flexible: bool,
}

impl Sample {
    fn structure(&self, schema: &Schema) -> Vec<u8> {
        let fields = schema.fields.iter().filter(|field| field.is_in(self.version));
        let mut out: Vec<u8> = fields.flat_map(|field| self.value(&field.kind)).collect();
        if self.is_flexible {
            let tagged: Vec<_> = (0..TAGS).filter_map(|tag| self.tagged(schema, tag)).collect();
            out.put_u8(tagged.len() as u8);
            out.extend(tagged.concat());
        }
        out
    }

    fn tagged(&self, schema: &Schema, tag: u8) -> Option<Vec<u8>> {
        let value = match schema.tagged.iter().find(|(known, _)| *known == u32::from(tag)) {
            Some((_, field)) => field.is_in(self.version).then(|| self.value(&field.kind))?,
            None => Vec::new(),
        };
        Some([vec![tag, value.len() as u8], value].concat())
    }

    fn value(&self, kind: &Kind) -> Vec<u8> {
        let two = |width: usize, item: &[u8]| {
            let length = if self.is_flexible { &[3][..] } else { &[0, 0, 0, 2][4 - width..] };
            [length, item, item].concat()
        };
        match kind {
            Kind::Fixed(bytes) => vec![1; *bytes],
            Kind::Text => two(2, b"t"),
            Kind::OldText => vec![0, 0],
            Kind::Blob => two(4, b"\xFF"),
            Kind::Struct(schema) => self.structure(schema),
            Kind::OptionalStruct(schema) => [vec![1], self.structure(schema)].concat(),
            Kind::Array { element, .. } => two(4, &self.value(element)),
        }
    }
}
