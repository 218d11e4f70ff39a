//! Avro. Apache's library (0.23) limits decoding, but not parsing: it copies a type for each alias, so memory
//! grows with the square of a schema's size. `tests/memory.rs` shows that. It also refuses defaults of the
//! wrong type, which registries accept.

mod clock;
mod compare;
mod decode;
mod encode;
mod essence;
mod parse;
mod resolve;
mod types;

pub(super) use self::compare::reads;
pub(super) use self::essence::Essence;
use self::parse::Parser;
pub(super) use self::resolve::Resolved;
use self::types::{Named, Type};
use super::input::{Checked, Input};
use super::source::{SchemaError, Source};

#[derive(Debug)]
pub(super) struct Avro {
    root: Type,
    /// The definitions behind [`Type::Named`].
    named: Vec<Named>,
    pub(super) memory_bytes: usize,
}

impl Avro {
    pub(super) fn parse(text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        let mut parser = Parser::new();
        for reference in references {
            parser.parse(&reference.text)?;
        }
        Ok(Self { root: parser.parse(text)?, named: parser.named, memory_bytes: parser.cost.bytes() })
    }

    pub(super) fn encode(&self, input: Input<'_>, out: &mut Vec<u8>) -> Checked {
        encode::write(&self.root, &self.named, input, out)
    }

    pub(super) fn write_json(&self, payload: &[u8], out: &mut Vec<u8>) -> Result<(), SchemaError> {
        decode::write_json(&self.root, &self.named, payload, out)
    }
}
