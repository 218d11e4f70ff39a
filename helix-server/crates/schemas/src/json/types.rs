//! Sets of the types of JSON, as bits.

use serde_json::Value;

pub(super) type Types = u8;

pub(super) const NAMES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];
pub(super) const INTEGER: Types = 4;
/// Integers and fractions.
pub(super) const NUMBER: Types = INTEGER | 8;
pub(super) const STRING: Types = 16;
pub(super) const ARRAY: Types = 32;
pub(super) const OBJECT: Types = 64;
pub(super) const ALL: Types = 127;

/// The types that a value of the keyword `type` names.
pub(super) fn named(names: &Value) -> Types {
    match names {
        Value::Array(names) => names.iter().fold(0, |all, it| all | named(it)),
        _ if names == "number" => NUMBER,
        _ => NAMES.iter().position(|it| names == it).map_or(0, |at| 1 << at),
    }
}

pub(super) fn of_value(value: &Value) -> Types {
    match value {
        Value::Null => 1,
        Value::Bool(_) => 2,
        Value::Number(number) if number.is_f64() => NUMBER,
        Value::Number(_) => INTEGER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

/// The only values of a schema, if it lists them.
pub(super) fn listed(schema: &Value) -> Option<&[Value]> {
    schema.get("const").map(std::slice::from_ref).or_else(|| Some(schema["enum"].as_array()?))
}

/// The types that a schema allows by its own keywords.
pub(super) fn allowed(schema: &Value) -> Types {
    let of_values = listed(schema).map_or(ALL, |values| values.iter().fold(0, |all, it| all | of_value(it)));
    if *schema == false { 0 } else { of_values & schema.get("type").map_or(ALL, named) }
}

/// The types that a keyword restricts.
pub(super) fn restricted_by(keyword: &str) -> Types {
    match keyword {
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => NUMBER,
        "minLength" | "maxLength" | "pattern" => STRING,
        "items" | "prefixItems" | "minItems" | "maxItems" | "uniqueItems" | "contains"
        | "unevaluatedItems" => ARRAY,
        "properties"
        | "patternProperties"
        | "additionalProperties"
        | "unevaluatedProperties"
        | "required"
        | "minProperties"
        | "maxProperties"
        | "propertyNames"
        | "dependencies"
        | "dependentRequired"
        | "dependentSchemas" => OBJECT,
        "type" | "enum" | "const" | "allOf" | "anyOf" | "oneOf" | "not" | "if" | "$ref" | "$dynamicRef"
        | "$recursiveRef" => ALL,
        _ => 0,
    }
}
