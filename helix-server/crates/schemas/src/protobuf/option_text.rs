//! Writes the options of a descriptor as a `.proto` file has them, always in the same order.

use prost_reflect::{DynamicMessage, Kind, ReflectMessage, Value};

use crate::cost::Cost;
use crate::source::SchemaError;

pub(super) type Outcome<T = String> = Result<T, SchemaError>;

/// `name = value` for each option of a file, a message, a field or the like.
pub(super) fn options(of: &DynamicMessage, cost: &mut Cost) -> Outcome<Vec<String>> {
    let options = of.get_field_by_name("options").filter(|_| of.has_field_by_name("options"));
    options
        .as_deref()
        .and_then(Value::as_message)
        .map_or(Ok(Vec::new()), |it| assignments(it, ["(", ")", " ="], cost))
}

fn assignments(
    message: &DynamicMessage,
    [open, close, sign]: [&str; 3],
    cost: &mut Cost,
) -> Outcome<Vec<String>> {
    let own = message.fields().map(|(it, value)| (it.name().to_owned(), it.kind(), value));
    let custom = message
        .extensions()
        .map(|(it, value)| (format!("{open}{}{close}", it.full_name()), it.kind(), value));
    let mut lines = Vec::new();
    for (name, kind, value) in own.chain(custom) {
        for value in literals(value, &kind, cost)? {
            cost.add(name.len())?;
            lines.push(format!("{name}{sign} {value}"));
        }
    }
    Ok(lines)
}

fn literals(value: &Value, kind: &Kind, cost: &mut Cost) -> Outcome<Vec<String>> {
    match (value, kind) {
        (Value::List(values), _) => values.iter().map(|it| literal(it, kind, cost)).collect(),
        (Value::Map(entries), Kind::Message(entry)) => {
            let (mut texts, kind) = (Vec::new(), entry.map_entry_value_field().kind());
            for (key, value) in entries {
                texts.push(format!(
                    "{{ key: {}, value: {} }}",
                    literal(&key.clone().into(), &kind, cost)?,
                    literal(value, &kind, cost)?
                ));
            }
            texts.sort_unstable();
            Ok(texts)
        }
        _ => Ok(vec![literal(value, kind, cost)?]),
    }
}

fn literal(value: &Value, kind: &Kind, cost: &mut Cost) -> Outcome {
    let text = match value {
        Value::String(text) => quoted(text),
        Value::Message(message) => {
            cost.add(message.descriptor().extensions().len())?;
            format!("{{ {} }}", assignments(message, ["[", "]", ":"], cost)?.join(", "))
        }
        Value::EnumNumber(number) => kind
            .as_enum()
            .and_then(|it| it.get_value(*number))
            .map_or(number.to_string(), |it| it.name().to_owned()),
        other => other.to_string(),
    };
    cost.add(text.len()).map(|()| text)
}

pub(super) fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|it| match it {
        '"' | '\\' => format!("\\{it}"),
        _ if it.is_ascii_control() => format!("\\{:03o}", u32::from(it)),
        _ => it.to_string(),
    });
    format!("\"{}\"", String::from_iter(escaped))
}
