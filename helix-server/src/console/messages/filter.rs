//! Decides which messages a search finds. It looks at the stored bytes, and decodes only what may match.

use memchr::memmem::Finder;
use serde::Deserialize;
use serde_json::{Number, Value};

use super::decoder::{Decoder, Undecoded, schema_id};
use super::shown;
use crate::partition::batch::BatchHeader;
use crate::partition::batch::codec::Record;
use crate::partition::batch::thin::StoredRecord;

/// Where a search looks.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Scope {
    /// A part of the key, the value or a header, in any case.
    #[default]
    Text,
    /// The whole key.
    Key,
    /// `NAME`, or `NAME=VALUE`.
    Header,
    /// `PATH=VALUE`, in a value that is JSON or has a schema.
    Field,
}

#[derive(Debug)]
pub(super) enum Filter {
    All,
    Text(Text),
    Key { text: String, quoted: String, number: Option<i64> },
    Header { name: String, value: Option<String>, hint: Box<Finder<'static>> },
    Field { path: String, value: String, number: Option<Number>, hint: Box<Finder<'static>> },
}

/// A text in any case.
#[derive(Debug)]
pub(super) struct Text {
    /// Its spellings in ASCII, in lower case. JSON may have escapes for all other characters.
    spellings: Vec<Finder<'static>>,
    /// In lower case, if it has such characters.
    beyond_ascii: Option<String>,
    number: Option<i64>,
}

/// What a search needs besides the filter, and what it couldn't look into.
#[derive(Debug, Default)]
pub(super) struct Workspace {
    pub(super) decoder: Decoder,
    lower_case: Vec<u8>,
    /// Keys and values whose schema was missing, and the last reason.
    pub(super) undecoded: Option<(usize, Undecoded)>,
}

impl Workspace {
    pub(super) fn new(decoder: Decoder) -> Self {
        Self { decoder, ..Self::default() }
    }

    /// Tests a key or value as JSON, if it has a schema.
    fn test_decoded(&mut self, bytes: Option<&[u8]>, test: impl FnOnce(&[u8], &mut Vec<u8>) -> bool) -> bool {
        let Some((bytes, id)) = bytes.zip(bytes.and_then(schema_id)) else { return false };
        match self.decoder.decode(id, bytes) {
            Ok((_, json)) => return test(json, &mut self.lower_case),
            // It is shown as a number, which it most likely is.
            Err(_) if shown::number(bytes).is_some() => {}
            Err(why) => self.undecoded = Some((self.undecoded.as_ref().map_or(0, |it| it.0) + 1, why)),
        }
        false
    }
}

fn finder(text: &str) -> Finder<'static> {
    Finder::new(text).into_owned()
}

impl Filter {
    /// # Errors
    /// Says how to write the search.
    pub(super) fn new(scope: Scope, search: &str) -> Result<Self, &'static str> {
        let parts = search.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
        Ok(match scope {
            _ if search.is_empty() => Self::All,
            Scope::Text => Self::Text(Text::new(search)),
            Scope::Key => {
                let quoted = Value::from(search).to_string();
                Self::Key { text: search.to_owned(), quoted, number: search.parse().ok() }
            }
            Scope::Header => {
                let (name, value) = parts.map_or((search.trim(), None), |(name, value)| (name, Some(value)));
                let hint = Box::new(finder(value.unwrap_or(name)));
                Self::Header { name: name.to_owned(), value: value.map(str::to_owned), hint }
            }
            Scope::Field => {
                let parts = parts.filter(|(path, _)| !path.is_empty());
                let (path, value) = parts.ok_or("write the field and its value like this: customer.id=42")?;
                let value = serde_json::from_str::<String>(value).unwrap_or_else(|_| value.to_owned());
                let number = value.parse::<Number>().ok();
                let hint = Box::new(finder(certain_part(&value, number.is_some())));
                Self::Field { path: path.trim_start_matches("$.").to_owned(), value, number, hint }
            }
        })
    }

    /// The decoded record, if it matches.
    pub(super) fn find(
        &self,
        batch: &BatchHeader,
        stored: &StoredRecord<'_>,
        work: &mut Workspace,
    ) -> Option<Record> {
        let decoded = |is_match: bool| if is_match { stored.decode(batch) } else { None };
        match self {
            Self::All => decoded(true),
            Self::Text(text) => {
                let fields = [stored.key, stored.value];
                let is_number = text.number.is_some()
                    && fields.iter().flatten().any(|it| shown::number(it) == text.number);
                let candidate = decoded(text.is_in(stored.encoded, &mut work.lower_case));
                candidate.filter(|record| text.is_in_record(record, &mut work.lower_case)).or_else(|| {
                    let mut is_inside =
                        |field| work.test_decoded(field, |json, spare| text.is_in(json, spare));
                    decoded(is_number || is_inside(stored.key) || is_inside(stored.value))
                })
            }
            Self::Key { text, quoted, number } => decoded(stored.key.is_some_and(|key| {
                key == text.as_bytes()
                    || (number.is_some() && shown::number(key) == *number)
                    || work.test_decoded(Some(key), |json, _| {
                        json == text.as_bytes() || json == quoted.as_bytes()
                    })
            })),
            Self::Header { name, value, hint } => {
                decoded(hint.find(stored.encoded).is_some()).filter(|record| {
                    let has = |found: &Option<_>| {
                        value
                            .as_ref()
                            .is_none_or(|it| found.as_ref().is_some_and(|found: &bytes::Bytes| found == it))
                    };
                    record.headers.iter().any(|(known, found)| known == name && has(found))
                })
            }
            Self::Field { path, value, number, hint } => {
                let is_wanted = |found: &Value| is_equal(found, value, number.as_ref());
                let test = |json: &[u8]| {
                    hint.find(json).is_some()
                        && serde_json::from_slice(json).is_ok_and(|json| has_field(&json, path, &is_wanted))
                };
                decoded(
                    work.test_decoded(stored.value, |json, _| test(json)) || stored.value.is_some_and(test),
                )
            }
        }
    }
}

impl Text {
    fn new(search: &str) -> Self {
        let lower = search.to_lowercase();
        let mut spellings = vec![escaped(search), escaped(&lower)];
        spellings.dedup();
        Self {
            spellings: spellings.iter().map(|spelling| finder(spelling)).collect(),
            beyond_ascii: (!lower.is_ascii()).then_some(lower),
            number: search.parse().ok(),
        }
    }

    fn is_in(&self, bytes: &[u8], lower_case: &mut Vec<u8>) -> bool {
        bytes.clone_into(lower_case);
        lower_case.make_ascii_lowercase();
        self.spellings.iter().any(|spelling| spelling.find(lower_case).is_some())
            || self.beyond_ascii.as_ref().is_some_and(|text| {
                !bytes.is_ascii() && String::from_utf8_lossy(bytes).to_lowercase().contains(text)
            })
    }

    /// The stored bytes also have lengths and offsets, which must not match.
    fn is_in_record(&self, record: &Record, lower_case: &mut Vec<u8>) -> bool {
        let names = record.headers.iter().map(|(name, _)| name.as_bytes());
        let values = record.headers.iter().map(|(_, value)| value).chain([&record.key, &record.value]);
        names.chain(values.filter_map(Option::as_deref)).any(|field| self.is_in(field, lower_case))
    }
}

/// In lower case, and with JSON's escapes for what is not ASCII.
fn escaped(text: &str) -> String {
    let units = text.encode_utf16().map(|unit| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte.to_ascii_lowercase()).to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    units.collect()
}

/// The longest part of a value that every JSON text with it has, however it is escaped or padded with zeros.
fn certain_part(value: &str, is_number: bool) -> &str {
    if is_number {
        return if value.contains('.') { value.trim_end_matches('0').trim_end_matches('.') } else { value };
    }
    let runs = value.split(|c: char| !c.is_ascii_alphanumeric() && !"-_. ".contains(c));
    runs.max_by_key(|run| run.len()).unwrap_or_default()
}

/// Follows names that are joined by dots. In a list, a number chooses an element; otherwise any may match.
fn has_field(json: &Value, path: &str, is_wanted: &impl Fn(&Value) -> bool) -> bool {
    let inside = |name: &str, inner: &Value| match path.strip_prefix(name) {
        Some("") => has_field(inner, "", is_wanted),
        Some(rest) => rest.strip_prefix('.').is_some_and(|rest| has_field(inner, rest, is_wanted)),
        None => false,
    };
    match json {
        // Trying both readings would take exponential time in nested lists.
        Value::Array(all) => {
            let (first, rest) = path.split_once('.').unwrap_or((path, ""));
            match first.parse().ok().and_then(|at: usize| all.get(at)) {
                Some(chosen) => has_field(chosen, rest, is_wanted),
                None => all.iter().any(|one| has_field(one, path, is_wanted)),
            }
        }
        _ if path.is_empty() => is_wanted(json),
        Value::Object(fields) => fields.iter().any(|(name, inner)| inside(name, inner)),
        _ => false,
    }
}

fn is_equal(found: &Value, text: &str, number: Option<&Number>) -> bool {
    match (found, number) {
        (Value::String(found), _) => found == text,
        (Value::Number(found), Some(number)) if found.is_f64() || number.is_f64() => {
            found.as_f64() == number.as_f64()
        }
        (Value::Number(found), Some(number)) => found == number,
        (Value::Bool(found), _) => text.parse() == Ok(*found),
        (Value::Null, _) => text == "null",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::{any, proptest};

    use super::*;
    use crate::config::StoredCompression;
    use crate::partition::batch::codec::{Sequence, encode};
    use crate::partition::batch::{BatchError, thin};

    fn finds(scope: Scope, search: &str, key: &[u8], value: &[u8]) -> (bool, Option<(usize, Undecoded)>) {
        let [key, value] = [key, value].map(|bytes| Some(Bytes::copy_from_slice(bytes)));
        let headers = vec![("trace".to_owned(), Some("A-17".into()))];
        let batch = encode(
            &[Record { key, value, headers, ..Record::default() }],
            Sequence::NONE,
            StoredCompression::Lz4,
        );
        let (header, mut work, mut found) =
            (BatchHeader::parse(&batch).unwrap(), Workspace::default(), false);
        let Ok(filter) = Filter::new(scope, search) else { return (false, None) };
        let visited = thin::for_each_record::<BatchError>(&batch, |stored| {
            found = filter.find(&header, &stored, &mut work).is_some();
            Ok(())
        });
        visited.unwrap();
        (found, work.undecoded)
    }

    #[test]
    fn each_scope_finds_what_it_names_and_nothing_else() {
        let value = r#"{"who": {"id": 42, "name": "M\u00fcller", "town": "KÖLN"}, "a.b": true,
                        "items": [{"price": 10.50}, {"price": 123456789012.123456789}]}"#;
        for (scope, found, missed) in [
            (
                Scope::Text,
                &["", "KEY-1", "trace", "a-17", "müller", "köln"][..],
                &["value", "\u{a}trace"][..],
            ),
            (Scope::Key, &["Key-12"], &["Key-1", "key-12", "42"]),
            (Scope::Header, &["trace", "trace = A-17"], &["trace=A-1", "who", "A-17"]),
            (
                Scope::Field,
                &[
                    "who.id=42",
                    "$.who.name=\"Müller\"",
                    "a.b=true",
                    "items.price=10.5",
                    "items.0.price=10.500",
                ],
                &["id=42", "who.id=4", "who=42", "items.1.price=10.5", "items.price=123456789012.123456788"],
            ),
        ] {
            for (searches, expected) in [(found, true), (missed, false)] {
                for search in searches {
                    assert_eq!(finds(scope, search, b"Key-12", value.as_bytes()).0, expected, "{search}");
                }
            }
        }
        assert!(Filter::new(Scope::Field, "who.id").is_err());
        assert!(finds(Scope::Key, "256", &[0, 0, 1, 0], b"").0);
    }

    #[test]
    fn a_search_in_deeply_nested_lists_ends() {
        let value = format!("{}12{}", "[".repeat(100), "]".repeat(100));
        let finds =
            |number| finds(Scope::Field, &format!("{}0={number}", "0.".repeat(50)), b"", value.as_bytes()).0;
        assert_eq!([finds(1), finds(12)], [false, true]);
    }

    #[test]
    fn a_value_that_could_not_be_decoded_is_counted() {
        let value = [0, 0, 0, 0, 7, 84];
        assert_eq!(finds(Scope::Field, "id=42", b"k", &value), (false, Some((1, Undecoded::NoRegistry))));
        assert_eq!(finds(Scope::Key, "other", b"k", &value), (false, None));
    }

    proptest! {
        #[test]
        fn a_text_is_found_between_any_bytes(search in "\\PC{1,9}", before: Vec<u8>, value in any::<Vec<u8>>()) {
            proptest::prop_assume!(!search.contains('Σ'), "its lower case depends on its neighbours");
            assert!(finds(Scope::Text, &search, &[&before, search.as_bytes()].concat(), &value).0);
            for scope in [Scope::Key, Scope::Header, Scope::Field] {
                finds(scope, &search, &before, &value);
            }
        }
    }
}
