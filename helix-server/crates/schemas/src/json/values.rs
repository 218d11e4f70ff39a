//! The keywords of JSON Schema that contain no schemas.

use std::cmp::Ordering;
use std::collections::HashSet;

use serde_json::{Number, Value};

use crate::decimal::Decimal;
use crate::input::{Checked, Invalid, Work};

/// `schema` has the `keyword` with this `rule`. Unknown keywords, and those for other types, demand nothing.
pub(super) fn check(
    schema: &Value,
    (keyword, rule): (&str, &Value),
    value: &Value,
    work: &mut Work,
) -> Checked {
    let size = |size: usize| match rule.as_f64() {
        Some(limit) if keyword.starts_with("min") => size as f64 >= limit,
        limit => limit.is_none_or(|limit| size as f64 <= limit),
    };
    let fits = match (keyword, rule, value) {
        ("type", Value::Array(names), _) => {
            work.step(names.len(), 0).map(|()| names.iter().any(|it| has_type(value, it)))?
        }
        ("type", ..) => has_type(value, rule),
        ("const", ..) => canonical(rule, work)? == canonical(value, work)?,
        ("enum", Value::Array(all), Value::String(text)) => {
            work.step((8 + text.len() / 8) * all.len(), 0).map(|()| all.contains(value))?
        }
        ("enum", Value::Array(all), _) => distinct(all, work)?.contains(&canonical(value, work)?),
        ("uniqueItems", Value::Bool(true), Value::Array(all)) => distinct(all, work)?.len() == all.len(),
        ("minLength" | "maxLength", _, Value::String(text)) => {
            work.step(text.len(), 0).map(|()| size(text.chars().count()))?
        }
        ("minItems" | "maxItems", _, Value::Array(items)) => size(items.len()),
        ("minProperties" | "maxProperties", _, Value::Object(fields)) => size(fields.len()),
        ("required", Value::Array(names), Value::Object(fields)) => {
            return names.iter().map(|name| name.as_str().unwrap_or_default()).try_for_each(|name| {
                work.step(name.len(), 0)?;
                fields.get(name).map(drop).ok_or_else(|| Invalid::missing(name))
            });
        }
        (_, Value::Number(limit), Value::Number(number)) => is_within(schema, keyword, limit, number),
        _ => true,
    };
    if fits { Ok(()) } else { Err(broken((keyword, rule), work)) }
}

pub(super) fn broken((keyword, rule): (&str, &Value), work: &mut Work) -> Invalid {
    let rule = rule.to_string();
    let refused = || Invalid::new(format_args!("breaks the rule \"{keyword}\": {rule:.100}"));
    work.step(rule.len(), 0).err().unwrap_or_else(refused)
}

fn has_type(value: &Value, name: &Value) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(it) => {
            name == "number" || (name == "integer" && it.as_f64().is_some_and(|it| it.fract() == 0.0))
        }
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}

fn is_within(schema: &Value, keyword: &str, limit: &Number, number: &Number) -> bool {
    let order = match number.as_i128().zip(limit.as_i128()) {
        Some((number, limit)) => number.cmp(&limit),
        None => number.as_f64().partial_cmp(&limit.as_f64()).unwrap_or(Ordering::Equal),
    };
    match keyword {
        // In draft 4, a flag makes a limit exclusive.
        "minimum" if schema["exclusiveMinimum"] != true => order.is_ge(),
        "maximum" if schema["exclusiveMaximum"] != true => order.is_le(),
        "minimum" | "exclusiveMinimum" => order.is_gt(),
        "maximum" | "exclusiveMaximum" => order.is_lt(),
        "multipleOf" => exact(number).is_multiple_of(&exact(limit)),
        _ => true,
    }
}

fn exact(number: &Number) -> Decimal {
    Decimal::parse(&number.to_string()).unwrap_or_default()
}

fn distinct(all: &[Value], work: &mut Work) -> Checked<HashSet<String>> {
    all.iter().map(|value| canonical(value, work)).collect()
}

/// A text that equal values share, such as `[1]` and `[1.0]`.
fn canonical(value: &Value, work: &mut Work) -> Checked<String> {
    let text = match value {
        Value::Number(number) => format!("{:?}", exact(number)),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(|it| canonical(it, work)).collect::<Checked<String>>()?)
        }
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, it)| Ok(format!("{name:?}{}", canonical(it, work)?)));
            let mut fields: Vec<String> = fields.collect::<Checked<_>>()?;
            fields.sort_unstable();
            format!("{{{}}}", fields.concat())
        }
        other => other.to_string(),
    };
    work.step(8 * text.len(), 0).map(|()| text)
}
