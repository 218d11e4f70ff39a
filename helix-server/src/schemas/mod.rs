//! Decodes and encodes keys and values in Confluent's wire format: the id of a schema, then Avro, Protobuf or
//! JSON. Checks and compares schemas for the registry.

mod avro;
mod bounded;
mod cost;
mod decimal;
mod definition;
#[cfg(test)]
mod definition_tests;
mod encoder;
#[cfg(test)]
mod encoder_tests;
mod findings;
pub mod framing;
mod input;
mod json;
pub(crate) mod names;
mod protobuf;
mod registry;
pub(crate) mod rest;
mod schema;
mod source;
#[cfg(test)]
mod tests;

pub(crate) use decimal::Decimal;
pub(crate) use definition::{Definition, Kind};
pub(crate) use encoder::Encoder;
#[doc(hidden)]
pub use encoder::encode_record;
pub(crate) use findings::Findings;
pub(crate) use protobuf::{Client, Indexes, Leniency};
pub use registry::Registry;
pub use schema::Schema;
pub(crate) use source::{Remarks, TYPE_FIELD};
pub use source::{SchemaError, Source};
