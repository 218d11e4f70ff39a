//! Reads from a schema what decoding and encoding need. Aliases and docs are ignored, even if they are wrong.

use std::collections::HashMap;

use serde_json::Value;

use super::clock::Clock;
use super::types::{Field, Meaning, Named, Type};
use crate::cost::{Cost, MAX_PARSED_BYTES, MAX_SYNTAX_BYTES, tree_bytes};
use crate::source::SchemaError;

/// A type or a name, in a list with spare capacity.
const ITEM_BYTES: usize = 128;

pub(super) type Outcome<T = Type> = Result<T, SchemaError>;

pub(super) struct Parser {
    /// By full name, the place in `named`.
    places: HashMap<String, usize>,
    pub(super) named: Vec<Named>,
    pub(super) cost: Cost,
}

impl Parser {
    pub(super) fn new() -> Self {
        Self { places: HashMap::new(), named: Vec::new(), cost: Cost::up_to(MAX_PARSED_BYTES) }
    }

    /// Parses a schema, and remembers the types that it defines. `serde_json` limits the depth to 128.
    pub(super) fn parse(&mut self, text: &str) -> Outcome {
        Cost::up_to(MAX_SYNTAX_BYTES).add(text.bytes().map(tree_bytes).sum())?;
        self.any(&serde_json::from_str(text).map_err(SchemaError::new)?, "")
    }

    fn any(&mut self, schema: &Value, namespace: &str) -> Outcome {
        self.cost.add(ITEM_BYTES)?;
        let kind = match schema.get("type").unwrap_or(schema) {
            Value::String(kind) => kind.as_str(),
            Value::Array(variants) => return self.union(variants, namespace),
            Value::Object(_) => return self.any(&schema["type"], namespace).map(|it| logical(it, schema)),
            _ => return Err(lacks("a type")),
        };
        Ok(match (kind, schema.is_object()) {
            ("null", _) => Type::Null,
            ("boolean", _) => Type::Boolean,
            ("int", _) => logical(Type::Int(None), schema),
            ("long", _) => logical(Type::Long(None), schema),
            ("float", _) => Type::Float,
            ("double", _) => Type::Double,
            ("string", _) => logical(Type::Bytes(None, Meaning::Text), schema),
            ("bytes", _) => logical(Type::Bytes(None, Meaning::Binary), schema),
            ("array", true) => Type::Array(Box::new(self.any(&schema["items"], namespace)?)),
            ("map", true) => Type::Map(Box::new(self.any(&schema["values"], namespace)?)),
            ("record" | "error" | "enum" | "fixed", true) => self.define(kind, schema, namespace)?,
            (name, _) => self.find(name, namespace)?,
        })
    }

    fn union(&mut self, variants: &[Value], namespace: &str) -> Outcome {
        let variant = |schema| match self.any(schema, namespace)? {
            Type::Union(_) => Err(SchemaError::new("it has a union in a union")),
            other => Ok(other),
        };
        variants.iter().map(variant).collect::<Outcome<_>>().map(Type::Union)
    }

    fn define(&mut self, kind: &str, schema: &Value, namespace: &str) -> Outcome {
        let name = schema["name"].as_str().ok_or_else(|| lacks("the name of a type"))?;
        let name = self.full_name(name, schema["namespace"].as_str().unwrap_or(namespace))?;
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        // A record may refer to itself, so it needs its place first.
        let place = self.named.len();
        self.named.push(Named { name: name.clone(), of: Type::Null });
        self.places.insert(name.clone(), place);
        let missing = |key: &str| lacks(&format!("the {key} of {name}"));
        let list = |key: &str| schema[key].as_array().ok_or_else(|| missing(key));
        self.named[place].of = match kind {
            "record" | "error" => {
                let field = |it: &Value| self.field(it, namespace);
                Type::Record(list("fields")?.iter().map(field).collect::<Outcome<_>>()?)
            }
            "enum" => Type::Enum(list("symbols")?.iter().map(|it| self.quoted(it)).collect::<Outcome<_>>()?),
            _ => {
                let size = schema["size"].as_u64().ok_or_else(|| missing("size"))?;
                logical(Type::Bytes(Some(size as usize), Meaning::Binary), schema)
            }
        };
        Ok(Type::Named(place))
    }

    fn field(&mut self, schema: &Value, namespace: &str) -> Outcome<Field> {
        let default = schema.get("default").map(Value::to_string);
        self.cost.add(default.as_ref().map_or(0, String::capacity))?;
        Ok(Field { name: self.quoted(&schema["name"])?, of: self.any(&schema["type"], namespace)?, default })
    }

    fn find(&mut self, name: &str, namespace: &str) -> Outcome {
        let full_name = self.full_name(name, namespace)?;
        // Java refers to a type without a namespace by its bare name, also from within a namespace.
        let place = self.places.get(&full_name).or_else(|| self.places.get(name));
        place.copied().map(Type::Named).ok_or_else(|| lacks(&format!("the definition of {full_name}")))
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Outcome<String> {
        self.cost.add(2 * (namespace.len() + name.len()))?;
        Ok(full_name(name, namespace))
    }

    fn quoted(&mut self, name: &Value) -> Outcome<String> {
        let json = name.is_string().then(|| name.to_string()).ok_or_else(|| lacks("a name"))?;
        self.cost.add(ITEM_BYTES + json.capacity())?;
        Ok(json)
    }
}

/// Adds the logical type. Avro demands that an invalid one is ignored.
fn logical(plain: Type, schema: &Value) -> Type {
    let name = schema["logicalType"].as_str();
    let size = match (&plain, name) {
        (Type::Int(None), Some(name)) => return Type::Int(Clock::of_int(name)),
        (Type::Long(None), Some(name)) => return Type::Long(Clock::of_long(name)),
        (Type::Bytes(None, Meaning::Text), Some("uuid")) => return Type::Bytes(None, Meaning::UuidText),
        (Type::Bytes(size, Meaning::Binary), _) => *size,
        _ => return plain,
    };
    let precision = schema["precision"].as_i64().unwrap_or(0);
    let scale = schema.get("scale").map_or(Some(0), Value::as_i64);
    let meaning = match (name, size, scale) {
        (Some("decimal"), _, Some(scale @ 0..)) if scale.max(1) <= precision => {
            Meaning::Decimal { precision, scale }
        }
        (Some("big-decimal"), None, _) => Meaning::BigDecimal,
        (Some("uuid"), None | Some(16), _) => Meaning::Uuid,
        _ => Meaning::Binary,
    };
    Type::Bytes(size, meaning)
}

fn lacks(what: &str) -> SchemaError {
    SchemaError::new(format_args!("it lacks {what}"))
}

pub(super) fn full_name(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.strip_prefix('.').unwrap_or(name).to_owned(),
        false => [namespace, name].join("."),
    }
}
