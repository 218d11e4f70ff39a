//! Avro. Apache's library parses schemas. Records become JSON here, because the library's decoder has no limit
//! for depth, and builds a tree that is too slow for searches.

mod decode;
mod types;

use serde_json::Value;

use super::source::{SchemaError, Source};
use types::{Names, Type};

#[derive(Debug)]
pub(super) struct Avro {
    root: Type,
    /// The definitions behind [`Type::Named`].
    named: Vec<Type>,
}

impl Avro {
    pub(super) fn parse(text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        let references: Vec<String> =
            references.iter().map(|one| without_defaults(&one.text)).collect::<Result<_, _>>()?;
        let (root, others) = apache_avro::Schema::parse_str_with_list(&without_defaults(text)?, references)
            .map_err(SchemaError::new)?;
        let mut names = Names::default();
        for other in &others {
            names.add(other);
        }
        Ok(Self { root: names.add(&root), named: names.into_definitions()? })
    }

    pub(super) fn write_json(&self, payload: &[u8], out: &mut Vec<u8>) -> Result<(), SchemaError> {
        decode::write_json(&self.root, &self.named, payload, out)
    }
}

/// Registries hold schemas with wrong defaults, which the library refuses. Decoding needs none.
fn without_defaults(text: &str) -> Result<String, SchemaError> {
    fn remove(value: &mut Value) {
        match value {
            Value::Object(fields) => {
                fields.remove("default");
                fields.values_mut().for_each(remove);
            }
            Value::Array(items) => items.iter_mut().for_each(remove),
            _ => {}
        }
    }
    let mut schema = serde_json::from_str(text).map_err(SchemaError::new)?;
    remove(&mut schema);
    Ok(schema.to_string())
}
