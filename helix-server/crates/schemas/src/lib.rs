//! Avro, Protobuf and JSON Schema: decodes and encodes keys and values in Confluent's wire format, and checks
//! and compares schemas. The built-in registry's state is in `helix-broker`.
//!
//! * `Schema` decodes a record, and `Encoder` writes one.
//! * `Definition` is a schema as the registry checks and compares it.
//! * `Registry` fetches schemas by their ids, and keeps them.
//! * `avro`, `protobuf` and `json` each do that for one format.
//!
//! It may use `helix-platform` and `helix-kafka`. Start reading at `schema.rs`.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "only the crates of helix-server use this one")]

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
mod input;
mod json;
pub mod names;
mod protobuf;
mod registry;
pub mod rest;
mod schema;
mod source;
#[cfg(test)]
mod tests;

pub use self::decimal::Decimal;
pub use self::definition::{Definition, Kind};
pub use self::encoder::Encoder;
#[doc(hidden)]
pub use self::encoder::encode_record;
pub use self::findings::Findings;
pub use self::protobuf::{Client, Indexes, Leniency};
pub use self::registry::Registry;
pub use self::schema::Schema;
pub use self::source::{Remarks, Source, TYPE_FIELD};
