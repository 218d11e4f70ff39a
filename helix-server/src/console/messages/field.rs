//! Looks for a field in JSON, in one pass and without building a tree. Pure.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Number;

/// No list is longer. The limit keeps a long path from being read again for each list.
const MAX_INDEX_DIGITS: usize = 10;

/// A field with a value.
#[derive(Debug)]
pub(super) struct Field {
    /// Names that are joined by dots. In a list, a number chooses an element; otherwise any may match.
    path: String,
    text: String,
    number: Option<Number>,
}

impl Field {
    pub(super) fn new(path: &str, text: String) -> Self {
        Self { path: path.to_owned(), number: text.parse().ok(), text }
    }

    pub(super) fn is_in(&self, json: &[u8]) -> bool {
        let mut parser = serde_json::Deserializer::from_slice(json);
        let found = Walk { field: self, path: &self.path }.deserialize(&mut parser);
        found.unwrap_or(false) && parser.end().is_ok()
    }

    /// Two integers have to agree in all their digits.
    fn is_number(&self, found: &Number) -> bool {
        self.number.as_ref().is_some_and(|number| match number.is_f64() || found.is_f64() {
            true => number.as_f64() == found.as_f64(),
            false => number == found,
        })
    }
}

/// Decides whether a value has the field at the rest of its path.
#[derive(Clone, Copy)]
struct Walk<'a> {
    field: &'a Field,
    path: &'a str,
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
        value.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.field.text == "null")
    }

    fn visit_bool<E>(self, found: bool) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.field.text.parse() == Ok(found))
    }

    fn visit_str<E>(self, found: &str) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.field.text == found)
    }

    fn visit_i64<E>(self, found: i64) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.field.is_number(&found.into()))
    }

    fn visit_u64<E>(self, found: u64) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.field.is_number(&found.into()))
    }

    fn visit_f64<E>(self, found: f64) -> Result<bool, E> {
        Ok(self.path.is_empty() && Number::from_f64(found).is_some_and(|found| self.field.is_number(&found)))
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
            ("a", "null", r#"{"a": null}"#, true),
            ("a", "1000000000000000001", r#"{"a": 1000000000000000001}"#, true),
            ("a", "1000000000000000001", r#"{"a": 1000000000000000002}"#, false),
            ("1", "x", r#"[{"1": "x"}]"#, true),
            ("1", "x", r#"[{"1": "x"}, "y", "x"]"#, false),
            ("a", "7", r#"{"a": {"": 7}}"#, false),
            ("a", "7", r#"{"a": 7} more"#, false),
        ] {
            assert_eq!(Field::new(path, value.to_owned()).is_in(json.as_bytes()), is_found, "{json}");
        }
    }
}
