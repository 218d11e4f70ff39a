//! The structure of a JSON Schema: its subschemas, where its references lead, and whether it is well-formed.

use std::collections::HashMap;

use serde_json::Value;

use super::documents::Documents;
use super::types;
use crate::source::SchemaError;

/// Keywords with one subschema, with a list of them, and with a map.
const SINGLE: [&str; 11] = [
    "additionalItems",
    "additionalProperties",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];
const LISTS: [&str; 5] = ["allOf", "anyOf", "oneOf", "items", "prefixItems"];
const MAPS: [&str; 6] =
    ["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

pub(super) fn entries(object: &Value) -> impl Iterator<Item = (&str, &Value)> + Clone {
    object.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// A schema and all those in it.
pub(super) fn subschemas(root: &Value) -> impl Iterator<Item = &Value> {
    let mut waiting = vec![root];
    std::iter::from_fn(move || {
        let schema = waiting.pop()?;
        for (keyword, value) in entries(schema) {
            if LISTS.contains(&keyword) && value.is_array() {
                waiting.extend(items(value));
            } else if SINGLE.contains(&keyword) {
                waiting.push(value);
            } else if MAPS.contains(&keyword) {
                waiting.extend(
                    entries(value).map(|(_, it)| it).filter(|it| keyword != "dependencies" || !it.is_array()),
                );
            }
        }
        Some(schema)
    })
}

/// Follows references, also to anchors and embedded ids.
pub(super) struct Outline<'a> {
    pub(super) documents: &'a Documents,
    /// By document and name.
    anchors: HashMap<(*const Value, &'a str), &'a Value>,
}

impl<'a> Outline<'a> {
    pub(super) fn of(documents: &'a Documents) -> Self {
        let mut anchors = HashMap::new();
        for document in documents.references.iter().map(|(_, it)| it).chain([&documents.root]) {
            for schema in subschemas(document) {
                let names = ["id", "$id", "$anchor", "$dynamicAnchor"]
                    .into_iter()
                    .filter_map(|it| schema[it].as_str());
                anchors.extend(
                    names.map(|name| ((std::ptr::from_ref(document), name.trim_matches('#')), schema)),
                );
            }
        }
        Self { documents, anchors }
    }

    /// The document and the schema that a reference names.
    pub(super) fn follow(&self, document: &'a Value, reference: &'a str) -> Option<(&'a Value, &'a Value)> {
        let anchor =
            |document: &Value, name| self.anchors.get(&(std::ptr::from_ref(document), name)).copied();
        self.documents.resolve(document, reference).ok().or_else(|| {
            let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
            match self.documents.resolve(document, name) {
                Ok((other, _)) => Some((other, anchor(other, fragment)?)),
                Err(_) => Some((document, anchor(document, name)?.pointer(fragment)?)),
            }
        })
    }
}

pub(crate) fn check(documents: &Documents) -> Result<(), SchemaError> {
    let (outline, root) = (Outline::of(documents), &documents.root);
    for schema in subschemas(root) {
        if !schema.is_object() && !schema.is_boolean() {
            return Err(SchemaError::new(format_args!(
                "a schema must be an object, true or false, not {schema}"
            )));
        }
        if let Some((keyword, value)) = entries(schema).find(|(keyword, value)| !is_valid(keyword, value)) {
            return Err(SchemaError::new(format_args!("\"{keyword}\" can't be {value}")));
        }
        // Validators have the meta-schemas built in.
        let is_known = |it| outline.follow(root, it).is_some() || it.contains("://json-schema.org/");
        if let Some(reference) = schema["$ref"].as_str().filter(|it| !is_known(it)) {
            return Err(SchemaError::new(format_args!(
                "the $ref {reference} is neither in it nor among its references"
            )));
        }
    }
    Ok(())
}

fn is_valid(keyword: &str, value: &Value) -> bool {
    match keyword {
        "type" => types::named(value) != 0 && items(value).iter().all(|it| types::named(it) != 0),
        "required" => value.is_array() && items(value).iter().all(Value::is_string),
        "enum" | "allOf" | "anyOf" | "oneOf" | "prefixItems" => value.is_array(),
        "$ref" | "pattern" => value.is_string(),
        "minimum" | "maximum" | "multipleOf" | "minLength" | "maxLength" | "minItems" | "maxItems"
        | "minProperties" | "maxProperties" => value.is_number(),
        _ => !MAPS.contains(&keyword) || value.is_object(),
    }
}
