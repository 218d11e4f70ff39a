//! Configurations and modes: of a subject, of a context, or of the whole registry.

use helix_platform::security::acl::Operation;
use helix_schemas::names::{scopes, topic_of};
use helix_schemas::rest::{LEVELS, MODES, RestError};
use serde_json::{Map, Value, json};

use super::contract_shape::{MAX_SETTINGS_BYTES, METADATA, RULE_SET, Shape};
use super::errors::{Outcome, no_subject, not_permitted};
use super::question::{Decision, Question};
use super::records::{Key, Name};
use super::state::State;

pub(super) const IMPORT: &str = "IMPORT";
const OVERRIDE: &str = "READONLY_OVERRIDE";

const LEVEL: &str = "compatibilityLevel";
const SHAPES: [(&str, Shape); 5] = [
    ("defaultMetadata", METADATA),
    ("overrideMetadata", METADATA),
    ("defaultRuleSet", RULE_SET),
    ("overrideRuleSet", RULE_SET),
    ("normalize", Shape::Flag),
];

pub(super) type Fields = Map<String, Value>;

pub(super) fn stored(state: &State, key: &Key) -> Option<Fields> {
    let mut fields: Fields = serde_json::from_slice(state.settings.get(key)?).ok()?;
    fields.retain(|name, value| !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str()));
    Some(fields)
}

fn inherited(state: &State, key: fn(Name) -> Key, subject: &str) -> impl Iterator<Item = (String, Value)> {
    scopes(subject).into_iter().rev().filter_map(move |scope| stored(state, &key(scope.into()))).flatten()
}

pub(super) fn config_of(state: &State, subject: &str) -> Value {
    let mut config = json!({ LEVEL: LEVELS[0] });
    inherited(state, Key::Config, subject).for_each(|(name, value)| config[name] = value);
    config
}

fn among(known: &[&'static str], value: &Value) -> Option<&'static str> {
    known.iter().copied().find(|it| value.as_str().is_some_and(|value| value.eq_ignore_ascii_case(it)))
}

/// An unknown level counts as the strictest one.
pub(super) fn level_of(state: &State, subject: &str) -> &'static str {
    among(&LEVELS, &config_of(state, subject)[LEVEL]).unwrap_or("FULL_TRANSITIVE")
}

/// An unknown mode allows no changes.
pub(super) fn mode_of(state: &State, subject: &str) -> &'static str {
    let modes = inherited(state, Key::Mode, subject).filter(|(name, _)| name == "mode");
    modes.fold(
        MODES[0],
        |outer, (_, own)| if outer == OVERRIDE { outer } else { among(&MODES, &own).unwrap_or("READONLY") },
    )
}

pub(super) fn check_writable(state: &State, subject: &str) -> Outcome {
    match mode_of(state, subject) {
        mode @ ("READONLY" | OVERRIDE) => {
            Err(not_permitted(format_args!("the mode is {mode}: set it to READWRITE first")))
        }
        _ => Ok(()),
    }
}

/// The first setting that Helix would not obey.
pub(super) fn unsupported(fields: &Fields) -> Option<&str> {
    let is_unsupported = |(name, value): &(&String, &Value)| match name.as_str() {
        _ if value.is_null() || **value == false || **value == "" => false,
        "alias" | "aliasForDeks" | "compatibilityGroup" | "validateFields" | "validateRules" => true,
        "compatibilityPolicy" => **value != "STRICT",
        "mode" => among(&MODES, value).is_none(),
        LEVEL => among(&LEVELS, value).is_none(),
        _ => false,
    };
    fields.iter().find(is_unsupported).map(|(name, _)| name.as_str())
}

fn check_rights(it: &Question<'_>, method: &str, scope: &str) -> Outcome {
    match topic_of(scope) {
        topic if method != "GET" => it.rights.check(Operation::AlterConfigs, topic),
        topic if topic.is_none() || it.rights.has(Operation::AlterConfigs, topic) => Ok(()),
        _ => it.check(scope, Operation::Read),
    }
}

fn check_size(bytes: usize) -> Outcome {
    if bytes > MAX_SETTINGS_BYTES {
        Err(RestError::new(422, "the settings have more than 64 KiB"))
    } else {
        Ok(())
    }
}

fn requested(it: &Question<'_>) -> Outcome<Value> {
    check_size(it.request.body.len()).and_then(|()| it.request.read())
}

fn store(it: &Question<'_>, key: &Key, scope: &str, mut value: Value, response: &Value) -> Outcome<Decision> {
    value["subject"] = json!(Some(scope).filter(|it| !it.is_empty()));
    let bytes = value.to_string().len();
    check_size(bytes)?;
    // A full registry must be able to leave READONLY, so that schemas can be deleted.
    let is_free = matches!(key, Key::Mode(_)) && it.state.settings.contains_key(key);
    it.check_room(scope, if is_free { 0 } else { bytes })?;
    Ok(Decision::after(vec![key.with(&value)], response))
}

pub(super) fn config(it: &Question<'_>, method: &str, scope: &str) -> Outcome<Decision> {
    check_rights(it, method, scope)?;
    let (key, in_force) = (Key::Config(scope.into()), config_of(it.state, scope));
    let own = stored(it.state, &key);
    let is_unset = own.is_none() && topic_of(scope).is_some();
    if method != "GET" {
        check_writable(it.state, scope)?;
    }
    match method {
        "PUT" => {
            let (mut all, mut changed) = (own.unwrap_or_default(), changes(&requested(it)?)?);
            all.extend(changed.clone());
            let level = changed.remove(LEVEL);
            changed.extend(level.map(|it| ("compatibility".to_owned(), it)));
            store(it, &key, scope, all.into(), &changed.into())
        }
        "DELETE" if is_unset => Err(no_subject(scope)),
        "DELETE" => Ok(Decision::after(it.state.tombstones(key).collect(), &in_force)),
        _ if is_unset && !it.request.flag("defaultToGlobal") => Err(RestError::new(
            40408,
            format_args!("Subject '{scope}' does not have subject-level compatibility configured"),
        )),
        _ => Ok(Decision::of(&in_force)),
    }
}

fn changes(asked: &Value) -> Outcome<Fields> {
    let mut changed = Fields::new();
    if let Some(level) = [&asked["compatibility"], &asked[LEVEL]].into_iter().find(|it| !it.is_null()) {
        let invalid = || {
            RestError::new(
                42203,
                format_args!("Invalid compatibility level: use one of {}", LEVELS.join(", ")),
            )
        };
        changed.insert(LEVEL.to_owned(), among(&LEVELS, level).ok_or_else(invalid)?.into());
    }
    if let Some(name) = asked.as_object().and_then(unsupported) {
        return Err(RestError::new(422, format_args!("Helix lacks the setting {name}: leave it out")));
    }
    for (name, shape) in SHAPES.into_iter().filter(|(name, _)| !asked[name].is_null()) {
        let value = changed.entry(name).or_insert(asked[name].clone());
        shape.conform(value).map_err(|error| RestError::new(422, format_args!("{name}{error}")))?;
    }
    if changed.is_empty() {
        Err(RestError::new(42203, "the request has no setting, such as compatibility"))
    } else {
        Ok(changed)
    }
}

pub(super) fn mode(it: &Question<'_>, method: &str, scope: &str) -> Outcome<Decision> {
    check_rights(it, method, scope)?;
    let (key, in_force) = (Key::Mode(scope.into()), json!({ "mode": mode_of(it.state, scope) }));
    let is_unset = !it.state.settings.contains_key(&key) && topic_of(scope).is_some();
    match method {
        "PUT" => {
            let invalid =
                || RestError::new(42204, format_args!("Invalid mode: use one of {}", MODES.join(", ")));
            let mode = among(&MODES, &requested(it)?["mode"]).ok_or_else(invalid)?;
            if mode == IMPORT {
                check_import(it, scope)?;
            }
            store(it, &key, scope, json!({ "mode": mode }), &json!({ "mode": mode }))
        }
        "DELETE" if is_unset => Err(no_subject(scope)),
        "DELETE" => Ok(Decision::after(it.state.tombstones(key).collect(), &in_force)),
        _ if is_unset && !it.request.flag("defaultToGlobal") => Err(RestError::new(
            40409,
            format_args!("Subject '{scope}' does not have subject-level mode configured"),
        )),
        _ => Ok(Decision::of(&in_force)),
    }
}

fn check_import(it: &Question<'_>, scope: &str) -> Outcome {
    it.rights.check(Operation::Alter, None)?;
    let is_in_use = |name: &Name| {
        scopes(name).iter().any(|it| it == scope) && it.state.versions(name, false).next().is_some()
    };
    if !it.request.flag("force")
        && mode_of(it.state, scope) != IMPORT
        && it.state.subjects.keys().any(is_in_use)
    {
        return Err(not_permitted("there are schemas already: to import beside them, use force"));
    }
    Ok(())
}
