//! Looks for a field in JSON, in one pass and without building a tree. Pure.

use std::fmt;

use helix_broker::decoding::guess::{is_text, without_mark};
use helix_schemas::Decimal;
use regex::bytes::Regex;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// No list is longer. The limit keeps a long path from being read again for each list.
const MAX_INDEX_DIGITS: usize = 10;
/// Each list at the end of the path has its own parser, so the limit of the library does not apply.
const MAX_LISTS: usize = 64;
const MAX_HINT_BYTES: usize = 20;

/// A field with a value.
#[derive(Debug)]
pub(super) struct Field {
    /// Names that are joined by dots. In a list, a number chooses an element; otherwise any may match.
    path: String,
    text: String,
    number: Option<Decimal>,
    /// All JSON with the value matches this, which is much faster than parsing.
    hint: Regex,
}

impl Field {
    pub(super) fn new(path: &str, text: String) -> Self {
        let number = Decimal::parse(&text);
        let hint = match &number {
            Some(number) => {
                Vec::from_iter(number.digits.chars().take(MAX_HINT_BYTES).map(String::from)).join(r"\.?")
            }
            None => {
                // Other characters may be escaped.
                let runs = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_. ".contains(c));
                let longest = runs.max_by_key(|run| run.len()).unwrap_or_default();
                regex::escape(&longest[longest.len().saturating_sub(MAX_HINT_BYTES)..])
            }
        };
        Self { path: path.to_owned(), text, number, hint: Regex::new(&hint).expect("a short, valid pattern") }
    }

    /// `None` if the bytes can't be searched.
    pub(super) fn is_in(&self, json: &[u8]) -> Option<bool> {
        let json = without_mark(json);
        let has_fields = matches!(json.trim_ascii_start(), [b'{' | b'[', ..]);
        if !self.hint.is_match(json) {
            // Binary data and UTF-16 may have the value in another form.
            return is_text(&json[..json.len().min(if has_fields { 2 } else { 64 })]).then_some(false);
        }
        if !has_fields {
            return None;
        }
        let mut parser = serde_json::Deserializer::from_slice(json);
        let is_found = Walk { field: self, path: &self.path, lists: 0 }.deserialize(&mut parser).ok()?;
        parser.end().ok().map(|()| is_found)
    }
}

/// Decides whether a value has the field at the rest of its path.
#[derive(Clone, Copy)]
struct Walk<'a> {
    field: &'a Field,
    path: &'a str,
    /// The lists around the value, at the end of the path.
    lists: usize,
}

impl Walk<'_> {
    /// Continues below this name, if the path begins with it.
    fn below(self, name: &str) -> Option<Self> {
        let rest = self.path.strip_prefix(name).filter(|_| !self.path.is_empty())?;
        Some(Self { path: if rest.is_empty() { rest } else { rest.strip_prefix('.')? }, ..self })
    }

    /// The element of a list that the path chooses, and how it continues there.
    fn chosen(self) -> Option<(usize, Self)> {
        let digits =
            &self.path[..self.path.bytes().take(MAX_INDEX_DIGITS).take_while(u8::is_ascii_digit).count()];
        digits.parse().ok().zip(self.below(digits))
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<bool, D::Error> {
        if !self.path.is_empty() {
            return value.deserialize_any(self);
        }
        // The library would round a number.
        let (json, Field { text, number, .. }) = (<&RawValue>::deserialize(value)?.get(), self.field);
        let found = match json.as_bytes() {
            [b'[', ..] if self.lists == MAX_LISTS => return Err(Error::custom("too deep")),
            [b'[', ..] => serde_json::Deserializer::from_str(json)
                .deserialize_seq(Self { lists: self.lists + 1, ..self }),
            [b'"', ..] => serde_json::from_str::<String>(json).map(|found| found == *text),
            _ => Ok(json == text || (number.is_some() && Decimal::parse(json) == *number)),
        };
        found.map_err(Error::custom)
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_bool<E>(self, _: bool) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_str<E>(self, _: &str) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_i64<E>(self, _: i64) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_u64<E>(self, _: u64) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_f64<E>(self, _: f64) -> Result<bool, E> {
        Ok(false)
    }

    /// If the list ends before the chosen element, the number counts as a name in any of its elements.
    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<bool, A::Error> {
        let (index, below) = self.chosen().unwrap_or((usize::MAX, self));
        let mut is_in_any = false;
        for _ in 0..index {
            let Some(is_found) = list.next_element_seed(self)? else { return Ok(is_in_any) };
            is_in_any |= is_found;
        }
        let Some(is_found) = list.next_element_seed(below)? else { return Ok(is_in_any) };
        IgnoredAny.visit_seq(list).map(|_| is_found)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<bool, A::Error> {
        let mut is_found = false;
        while let Some(name) = fields.next_key::<String>()? {
            is_found |= match self.below(&name) {
                Some(below) => fields.next_value_seed(below)?,
                None => fields.next_value().map(|IgnoredAny| false)?,
            };
        }
        Ok(is_found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_lead_to_values_of_every_type() {
        for (path, value, json, is_found) in [
            ("a", "-7", r#"{"\u0061": -7}"#, true),
            ("a", "7.0", r#"{"a": [1, [7]]}"#, true),
            ("a", "7", r#"{"a": 7.00}"#, true),
            ("a", "12500000", r#"{"a": 1.25E7}"#, true),
            ("a", "1.25e+1", "\u{FEFF}{\"a\": 12.50}", true),
            ("a", "0", r#"{"a": -0e5}"#, true),
            ("a", "null", r#"{"a": null}"#, true),
            ("a", "1000000000000000001", r#"{"a": 1000000000000000001}"#, true),
            ("a", "1000000000000000001", r#"{"a": 1000000000000000002}"#, false),
            ("1", "x", r#"[{"1": "x"}]"#, true),
            ("1", "x", r#"[{"1": "x"}, "y", "x"]"#, false),
            ("a", "7", r#"{"a": {"": 7}}"#, false),
            ("a", "7", r#"{"a": 7} more"#, false),
        ] {
            assert_eq!(
                Field::new(path, value.to_owned()).is_in(json.as_bytes()) == Some(true),
                is_found,
                "{json}"
            );
        }
    }
}
