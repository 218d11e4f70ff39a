//! Metadata and rule sets. The registry stores, inherits and returns them; clients execute the rules.

use helix_schemas::rest::RestError;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use super::contract_shape::{METADATA, RULE_SET};
use super::errors::{Outcome, invalid_schema};
use super::records::Stored;

/// With this property, a client asks for a certain version; with 0, for the next one.
const VERSION: &str = "/properties/confluent:version";

/// Metadata and rules, without empty parts: clients differ in which of those they send.
pub(super) fn of(stored: &Stored) -> [Value; 2] {
    [(&stored.metadata, METADATA), (&stored.rule_set, RULE_SET)].map(|(text, shape)| {
        text.as_ref().map_or(Value::Null, |it| shape.read(it.get()).map_or_else(|_| it.get().into(), pruned))
    })
}

fn pruned(value: Value) -> Value {
    let value = match value {
        Value::Object(all) => {
            all.into_iter().map(|(name, it)| (name, pruned(it))).filter(|(_, it)| !it.is_null()).collect()
        }
        Value::Array(all) => all.into_iter().map(pruned).collect(),
        other => other,
    };
    if value == json!({}) || value == json!([]) || value == false { Value::Null } else { value }
}

pub(super) fn check(new: &Stored) -> Outcome {
    check_from(new, "")
}

fn check_from(new: &Stored, advice: &str) -> Outcome {
    for (name, code, text, shape) in
        [("metadata", 42201, &new.metadata, METADATA), ("ruleSet", 42210, &new.rule_set, RULE_SET)]
    {
        if let Some(Err(error)) = text.as_ref().map(|it| shape.read(it.get())) {
            return Err(RestError::new(code, format_args!("Invalid schema: {name}{error}{advice}")));
        }
    }
    Ok(())
}

/// Whether a request means this version. What it leaves out matches anything.
pub(super) fn matches(asked: &Stored, known: &Stored) -> bool {
    let is_given = [asked.metadata.is_some(), asked.rule_set.is_some()];
    is_given == [false; 2]
        || of(asked)
            .iter()
            .zip(&of(known))
            .zip(is_given)
            .all(|((asked, known), is_given)| !is_given || asked == known)
}

/// Gives a new version the defaults, then its own or the previous version's, then the overrides.
pub(super) fn inherit(new: &mut Stored, previous: Option<&Stored>, config: &Value) -> Outcome {
    let asked = of(new)[0].pointer(VERSION).cloned();
    if asked.is_some_and(|it| !["0", "-1", &new.version.to_string()].iter().any(|allowed| it == *allowed)) {
        return Err(invalid_schema(format_args!(
            "its confluent:version is not the next version, {}",
            new.version
        )));
    }
    new.metadata = new.metadata.take().or_else(|| previous?.metadata.clone());
    new.rule_set = new.rule_set.take().or_else(|| previous?.rule_set.clone());
    check_from(new, ". It is inherited from the latest version: send a valid one")?;
    let [metadata, rules] = of(new);
    [new.metadata, new.rule_set] = [(metadata, "Metadata"), (rules, "RuleSet")].map(|(own, kind)| {
        let [mut all, overrides] =
            ["default", "override"].map(|it| pruned(config[format!("{it}{kind}")].clone()));
        [own, overrides].into_iter().for_each(|it| merge(&mut all, it));
        all.pointer_mut(VERSION).into_iter().for_each(|it| *it = new.version.to_string().into());
        to_raw_value(&all).ok().filter(|_| !all.is_null())
    });
    check_from(new, ". It has defaults or overrides from the configuration: correct those")
}

fn merge(base: &mut Value, over: Value) {
    match (base, over) {
        (_, Value::Null) => {}
        (Value::Object(base), Value::Object(over)) => {
            over.into_iter().for_each(|(name, it)| merge(base.entry(name).or_insert(Value::Null), it));
        }
        (Value::Array(base), Value::Array(over)) => {
            // A rule replaces the one of its name.
            let name = |it: &Value| it.get("name").unwrap_or(it).to_string();
            let names = std::collections::BTreeSet::from_iter(over.iter().map(name));
            base.retain(|it| !names.contains(&name(it)));
            base.extend(over);
        }
        (base, over) => *base = over,
    }
}
