//! Checks a schema, and resolves its names. It keeps docs, defaults and custom properties.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde_json::{Map, Value, json};

use crate::cost::{Cost, MAX_SYNTAX_BYTES, tree_bytes};
use crate::source::{SchemaError, Source};

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const MAX_NAME_BYTES: usize = 1024;

pub(crate) type Outcome<T = Value> = Result<T, SchemaError>;
type Object = Map<String, Value>;

/// A schema in which the full name stands for each record, enum and fixed.
pub(crate) struct Resolved {
    pub(super) root: Value,
    definitions: BTreeMap<String, Value>,
    /// The names that the text defines itself.
    own: BTreeSet<String>,
    pub(crate) flaw: Option<SchemaError>,
    cost: Cost,
}

/// The kind of a type, or its name.
pub(super) fn kind(schema: &Value) -> &str {
    match schema.get("type").unwrap_or(schema).as_str() {
        Some("error") if schema.is_object() => "record",
        kind => kind.unwrap_or("union"),
    }
}

pub(super) fn simple_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

pub(super) fn java_double(text: &str) -> Option<f64> {
    let is_word = matches!(text.trim_start_matches(['+', '-']), "NaN" | "Infinity");
    let number = text.trim().trim_end_matches(['d', 'D', 'f', 'F']).parse().ok();
    number.filter(|it: &f64| it.is_finite() || is_word)
}

fn lacks(whose: &str, key: &str) -> SchemaError {
    SchemaError::new(format_args!("{whose} lacks a valid \"{key}\""))
}

impl Resolved {
    pub(crate) fn parse(text: &str, references: &[Source]) -> Outcome<Self> {
        let (root, definitions, own, flaw) = Default::default();
        let mut this = Self { root, definitions, own, flaw, cost: Cost::up_to(MAX_SYNTAX_BYTES) };
        for text in references.iter().map(|it| it.text.as_str()).chain([text]) {
            (this.own, this.flaw) = Default::default();
            this.cost.add(text.bytes().map(tree_bytes).sum())?;
            this.root = this.any(serde_json::from_str(text).map_err(SchemaError::new)?, "")?;
        }
        Ok(this)
    }

    pub(crate) fn normal_form(&self) -> String {
        self.own
            .iter()
            .map(|name| &self.definitions[name])
            .chain([&self.root])
            .map(Value::to_string)
            .collect()
    }

    /// The definition of a name, or the type itself.
    pub(super) fn define<'a>(&'a self, schema: &'a Value) -> &'a Value {
        schema.as_str().and_then(|name| self.definitions.get(name)).unwrap_or(schema)
    }

    fn any(&mut self, schema: Value, namespace: &str) -> Outcome {
        let mut object = match schema {
            Value::String(name) => return self.find(name, namespace),
            Value::Array(variants) => return self.union(variants, namespace),
            Value::Object(object) => object,
            _ => return Err(SchemaError::new("a type is missing, or is no name, object or list")),
        };
        let inner = match object.get("type").and_then(Value::as_str) {
            Some("record" | "error" | "enum" | "fixed") => return self.named(object, namespace),
            Some("array") => "items",
            Some("map") => "values",
            Some(name) if PRIMITIVES.contains(&name) && object.len() > 1 => return Ok(object.into()),
            name => {
                self.need(name.is_some(), "the \"type\" of a type must be a name");
                let is_primitive = name.is_some_and(|it| PRIMITIVES.contains(&it));
                self.need(
                    is_primitive,
                    "Java can't read a named type within {\"type\": ...}: write just its name",
                );
                return self.any(object.remove("type").unwrap_or_default(), namespace);
            }
        };
        let inner = object.get_mut(inner).ok_or_else(|| lacks("a type", inner))?;
        *inner = self.any(inner.take(), namespace)?;
        Ok(object.into())
    }

    fn union(&mut self, variants: Vec<Value>, namespace: &str) -> Outcome {
        let variants = variants.into_iter().map(|it| self.any(it, namespace)).collect::<Outcome<Vec<_>>>()?;
        if variants.iter().any(Value::is_array) {
            return Err(SchemaError::new("it has a union in a union"));
        }
        self.distinct("a union", variants.iter().map(kind));
        Ok(variants.into())
    }

    fn find(&mut self, name: String, namespace: &str) -> Outcome {
        if PRIMITIVES.contains(&name.as_str()) {
            return Ok(name.into());
        }
        let names = [self.full_name(&name, namespace)?, name];
        let found = names.iter().find(|it| self.definitions.contains_key(*it));
        found
            .map(|it| json!(it))
            .ok_or_else(|| SchemaError::new(format_args!("the type {} is not defined", names[1])))
    }

    fn named(&mut self, mut object: Object, outer: &str) -> Outcome {
        let given = object.remove("namespace").unwrap_or_default();
        let mut schema = Value::from(object);
        let name = schema["name"].as_str().ok_or_else(|| lacks("a type", "name"))?;
        let name = self.full_name(name, given.as_str().unwrap_or(outer))?;
        if PRIMITIVES.contains(&name.as_str()) || !self.own.insert(name.clone()) {
            return Err(SchemaError::new(format_args!("the type {name} is defined twice")));
        }
        self.check_name(simple_name(&name))?;
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        // A record may refer to itself.
        self.definitions.insert(name.clone(), Value::Null);
        self.aliases(&mut schema, namespace)?;
        match kind(&schema) {
            "record" => self.fields(&mut schema, &name, namespace)?,
            "enum" => self.symbols(&schema, &name)?,
            _ if schema["size"].is_u64() => {
                self.need(
                    schema["size"].as_u64() < Some(1 << 31),
                    format_args!("the size of {name} must be below 2 GiB"),
                );
            }
            _ => return Err(lacks(&name, "size")),
        }
        schema["name"] = json!(name);
        self.definitions.insert(name.clone(), schema);
        Ok(name.into())
    }

    fn fields(&mut self, record: &mut Value, name: &str, namespace: &str) -> Outcome<()> {
        let fields = record["fields"].as_array_mut().ok_or_else(|| lacks(name, "fields"))?;
        for field in &mut *fields {
            self.check_name(
                field["name"].as_str().ok_or_else(|| lacks(&format!("a field of {name}"), "name"))?,
            )?;
            field["type"] = self.any(field["type"].take(), namespace)?;
            self.aliases(field, "")?;
            self.check_field(field);
            if field["order"] == "ascending"
                && let Some(field) = field.as_object_mut()
            {
                field.remove("order");
            }
        }
        self.distinct(name, fields.iter().filter_map(|it| it["name"].as_str()));
        Ok(())
    }

    /// Java's parser fails on these, whatever its settings.
    fn check_field(&mut self, field: &Value) {
        let name = &field["name"];
        let order = field.get("order").map(|it| it.as_str().unwrap_or_default().to_lowercase());
        let is_known = order.is_none_or(|it| ["ascending", "descending", "ignore"].contains(&it.as_str()));
        self.need(is_known, format_args!("the order of {name} must be ascending, descending or ignore"));
        let default =
            field["default"].as_str().filter(|_| matches!(kind(&field["type"]), "float" | "double"));
        self.need(
            default.is_none_or(|it| java_double(it).is_some()),
            format_args!("the default of {name} must be a number"),
        );
    }

    fn symbols(&mut self, schema: &Value, name: &str) -> Outcome<()> {
        let symbols = schema["symbols"].as_array().ok_or_else(|| lacks(name, "symbols"))?;
        for symbol in symbols {
            self.check_name(symbol.as_str().ok_or_else(|| lacks(name, "symbols"))?)?;
        }
        self.distinct(name, symbols.iter().filter_map(Value::as_str));
        let default = &schema["default"];
        self.need(
            !default.is_string() || symbols.contains(default),
            format_args!("the default of {name} is none of its symbols"),
        );
        Ok(())
    }

    fn aliases(&mut self, schema: &mut Value, namespace: &str) -> Outcome<()> {
        let Some(given) = schema.as_object_mut().and_then(|it| it.remove("aliases")) else { return Ok(()) };
        let names = serde_json::from_value::<Vec<String>>(given);
        self.need(names.is_ok(), "\"aliases\" must be a list of names");
        let names = names
            .iter()
            .flatten()
            .map(|it| self.full_name(it, namespace))
            .collect::<Outcome<BTreeSet<_>>>()?;
        if !names.is_empty() {
            schema["aliases"] = json!(names);
        }
        Ok(())
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Outcome<String> {
        if namespace.len() + name.len() > MAX_NAME_BYTES {
            return Err(SchemaError::new(format_args!("a name has more than {MAX_NAME_BYTES} bytes")));
        }
        self.cost.add(4 * (namespace.len() + name.len()))?;
        Ok(super::parse::full_name(name, namespace))
    }

    fn check_name(&mut self, name: &str) -> Outcome<()> {
        let is_valid = name.starts_with(|it: char| !it.is_numeric())
            && name.chars().all(|it| it.is_alphanumeric() || it == '_');
        self.need(
            is_valid,
            format_args!("the name {name:?} must have only letters, digits and _, and no digit first"),
        );
        self.full_name(name, "").map(drop)
    }

    fn distinct<'a>(&mut self, whose: &str, names: impl Iterator<Item = &'a str>) {
        let mut seen = BTreeSet::new();
        names.for_each(|name| self.need(seen.insert(name), format_args!("{whose} has {name} twice")));
    }

    fn need(&mut self, holds: bool, flaw: impl Display) {
        if !holds {
            self.flaw.get_or_insert_with(|| SchemaError::new(flaw));
        }
    }
}
