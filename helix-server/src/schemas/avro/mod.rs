//! Avro. Apache's library parses schemas. Records become JSON here, because the library's decoder has no
//! limit for depth, and builds a tree that is too slow for searches.

mod decode;
mod types;

use apache_avro::Schema;
use serde_json::{Value, json};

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
        // As fields of one record, the references are defined in order. The library's own way would nest
        // them.
        let texts = references.iter().map(|one| one.text.as_str()).chain([text]);
        let field = |(at, text)| Ok(json!({ "name": format!("f{at}"), "type": without_defaults(text)? }));
        let fields: Vec<Value> = texts.enumerate().map(field).collect::<Result<_, SchemaError>>()?;
        let all = json!({ "type": "record", "name": "HelixSchemaWithReferences", "fields": fields });
        let Schema::Record(all) = Schema::parse(&all).map_err(SchemaError::new)? else {
            unreachable!("it is a record")
        };
        let mut names = Names::default();
        let root = all.fields.iter().fold(Type::Null, |_, field| names.add(&field.schema));
        Ok(Self { root, named: names.into_definitions()? })
    }

    pub(super) fn write_json(&self, payload: &[u8], out: &mut Vec<u8>) -> Result<(), SchemaError> {
        decode::write_json(&self.root, &self.named, payload, out)
    }
}

/// Registries hold schemas with wrong defaults, which the library refuses. Decoding needs none.
fn without_defaults(text: &str) -> Result<Value, SchemaError> {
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
    Ok(schema)
}
