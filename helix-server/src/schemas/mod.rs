//! Decodes keys and values in Confluent's wire format: a zero, the id of a schema, then Avro, Protobuf or
//! JSON.

mod avro;
mod bounded;
mod cost;
mod json;
mod protobuf;
mod registry;
mod schema;
mod source;
#[cfg(test)]
mod tests;

pub use registry::Registry;
pub use schema::{Schema, schema_id};
pub use source::{SchemaError, Source};
