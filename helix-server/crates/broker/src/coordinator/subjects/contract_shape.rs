//! The JSON of metadata and rule sets, as clients can read it.

use helix_platform::ordered::OrderBy;
use serde_json::Value;

use self::Shape::{Fields, Flag, List, Map, Set, Text, Word};

/// For settings, and for metadata with rules. Their trees take far more memory than their texts.
pub(super) const MAX_SETTINGS_BYTES: usize = 64 << 10;

#[derive(Clone, Copy)]
pub(super) enum Shape {
    Text,
    Flag,
    /// One of these, and the default.
    Word(&'static [&'static str], Option<&'static str>),
    /// Of texts.
    Set,
    List(&'static Shape),
    Map(&'static Shape),
    /// In the order in which they make a GUID. Clients skip others.
    Fields(&'static [(&'static str, Shape)]),
}

pub(super) const METADATA: Shape =
    Fields(&[("tags", Map(&Set)), ("properties", Map(&Text)), ("sensitive", Set)]);
pub(super) const RULE_SET: Shape = Fields(&[
    ("migrationRules", List(&RULE)),
    ("domainRules", List(&RULE)),
    ("encodingRules", List(&RULE)),
    ("enableOnlyAt", PLACE),
    ("enableAt", PLACE),
]);
const PLACE: Shape = Word(&["ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"], None);
const RULE: Shape = Fields(&[
    ("name", Text),
    ("doc", Text),
    ("kind", Word(&["TRANSFORM", "CONDITION"], Some("TRANSFORM"))),
    ("mode", Word(&["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"], Some("WRITEREAD"))),
    ("type", Text),
    ("tags", Set),
    ("params", Map(&Text)),
    ("expr", Text),
    ("onSuccess", Text),
    ("onFailure", Text),
    ("disabled", Flag),
]);

impl Shape {
    pub(super) fn read(self, text: &str) -> Result<Value, String> {
        let text = Some(text).filter(|it| it.len() <= MAX_SETTINGS_BYTES).ok_or(" has more than 64 KiB")?;
        let mut value = serde_json::from_str(text).map_err(|_| " is not valid")?;
        self.conform(&mut value).map(|()| value)
    }

    /// Spells a value as Java's client does. An error continues the path to that value.
    pub(super) fn conform(self, value: &mut Value) -> Result<(), String> {
        let within = |name: &dyn std::fmt::Display, error| format!(".{name:.60}{error}");
        match (self, &mut *value) {
            (Text, Value::String(_)) | (Flag, Value::Bool(_)) => {}
            (Text, Value::Number(_) | Value::Bool(_)) => *value = value.to_string().into(),
            (Word(words, _), Value::String(word)) if words.contains(&word.as_str()) => {}
            (Set, Value::Array(items)) => {
                items
                    .iter_mut()
                    .try_for_each(|it| Text.conform(it))
                    .map_err(|_| " must be a list of texts")?;
                items.order_by_key(|it| it.as_str().map(java_order));
                items.dedup();
            }
            (List(shape), Value::Array(items)) => {
                for (at, item) in items.iter_mut().enumerate() {
                    shape.conform(item).map_err(|error| within(&at, error))?;
                }
            }
            (Map(shape), Value::Object(entries)) => {
                for (name, item) in entries.iter_mut().filter(|(_, it)| !it.is_null()) {
                    shape.conform(item).map_err(|error| within(name, error))?;
                }
            }
            (Fields(fields), Value::Object(given)) => {
                for &(name, shape) in fields {
                    let default = if let Word(_, default) = shape { default.map(Value::from) } else { None };
                    if let Some(mut item) =
                        given.remove(name).filter(|it| !it.is_null() && it != "").or(default)
                    {
                        shape.conform(&mut item).map_err(|error| within(&name, error))?;
                        given.insert(name.to_owned(), item);
                    }
                }
            }
            _ => return Err(format!(" must be {}", self.description())),
        }
        Ok(())
    }

    fn description(self) -> String {
        match self {
            Text => "a text".to_owned(),
            Flag => "true or false".to_owned(),
            Word(words, _) => format!("one of {}", words.join(", ")),
            Set | List(_) => "a list".to_owned(),
            Map(_) | Fields(_) => "an object".to_owned(),
        }
    }

    /// The parts of a conforming value that make a GUID.
    pub(super) fn each_text(self, value: &Value, see: &mut dyn FnMut(&str)) {
        match (self, value) {
            (_, Value::String(text)) => see(text),
            (Flag, Value::Bool(true)) => see("\u{1}"),
            (Set, Value::Array(items)) => items.iter().for_each(|it| Text.each_text(it, see)),
            (List(shape), Value::Array(items)) => items.iter().for_each(|it| shape.each_text(it, see)),
            (Fields(fields), _) => fields.iter().for_each(|(name, shape)| shape.each_text(&value[name], see)),
            (Map(shape), Value::Object(entries)) => {
                let mut entries = Vec::from_iter(entries);
                entries.order_by_key(|(name, _)| java_order(name));
                for (name, item) in entries {
                    see(name);
                    shape.each_text(item, see);
                }
            }
            _ => {}
        }
    }
}

fn java_order(text: &str) -> Vec<u16> {
    text.encode_utf16().collect()
}
