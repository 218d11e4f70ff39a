//! Decides which messages a search finds. It looks at the stored bytes.

use memchr::memmem::Finder;
use serde::Deserialize;
use serde_json::{Number, Value};

use super::decoder::{Decoder, Undecoded, schema_id};
use super::field::Field;
use super::{found, shown};
use crate::partition::batch::thin::StoredRecord;

const MAX_SEARCH_BYTES: usize = 64 << 10;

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
    Header { name: String, value: Option<String> },
    Field { field: Field, hint: Box<Finder<'static>> },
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
            _ if search.len() > MAX_SEARCH_BYTES => return Err("the search is longer than 64 KiB"),
            Scope::Text => Self::Text(Text::new(search)),
            Scope::Key => {
                let quoted = Value::from(search).to_string();
                Self::Key { text: search.to_owned(), quoted, number: search.parse().ok() }
            }
            Scope::Header => {
                let (name, value) = parts.map_or((search.trim(), None), |(name, value)| (name, Some(value)));
                Self::Header { name: name.to_owned(), value: value.map(str::to_owned) }
            }
            Scope::Field => {
                let parts = parts.filter(|(path, _)| !path.is_empty());
                let (path, value) = parts.ok_or("write the field and its value like this: customer.id=42")?;
                let value = serde_json::from_str::<String>(value).unwrap_or_else(|_| value.to_owned());
                let hint = Box::new(finder(certain_part(&value, value.parse::<Number>().is_ok())));
                Self::Field { field: Field::new(path.trim_start_matches("$."), value), hint }
            }
        })
    }

    pub(super) fn matches(&self, stored: &StoredRecord<'_>, work: &mut Workspace) -> bool {
        match self {
            Self::All => true,
            Self::Text(text) => {
                let fields = [stored.key, stored.value];
                text.is_in_record(stored, &mut work.lower_case)
                    || (text.number.is_some()
                        && fields.iter().flatten().any(|it| shown::number(it) == text.number))
                    || fields.iter().any(|it| work.test_decoded(*it, |json, spare| text.is_in(json, spare)))
            }
            Self::Key { text, quoted, number } => stored.key.is_some_and(|key| {
                key == text.as_bytes()
                    || (number.is_some() && shown::number(key) == *number)
                    || work.test_decoded(Some(key), |json, _| {
                        json == text.as_bytes() || json == quoted.as_bytes()
                    })
            }),
            Self::Header { name, value } => stored.headers().any(|(known, found)| {
                known == name.as_bytes() && value.as_ref().is_none_or(|it| found == Some(it.as_bytes()))
            }),
            Self::Field { field, hint } => {
                let test = |json: &[u8]| hint.find(json).is_some() && field.is_in(json);
                work.test_decoded(stored.value, |json, _| test(json)) || stored.value.is_some_and(test)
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
                let mut parts = bytes.utf8_chunks().map(|chunk| chunk.valid());
                !bytes.is_ascii() && parts.any(|part| !part.is_ascii() && part.to_lowercase().contains(text))
            })
    }

    /// The stored bytes also have lengths and offsets, which must not match.
    fn is_in_record(&self, stored: &StoredRecord<'_>, lower_case: &mut Vec<u8>) -> bool {
        self.is_in(stored.encoded, lower_case)
            && found::fields(stored).any(|field| self.is_in(field, lower_case))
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::{any, proptest};

    use super::*;
    use crate::config::StoredCompression;
    use crate::partition::batch::codec::{Record, Sequence, encode};
    use crate::partition::batch::{BatchError, thin};

    fn finds(scope: Scope, search: &str, key: &[u8], value: &[u8]) -> (bool, Option<(usize, Undecoded)>) {
        let [key, value] = [key, value].map(|bytes| Some(Bytes::copy_from_slice(bytes)));
        let headers = vec![("trace".to_owned(), Some("A-17".into()))];
        let batch = encode(
            &[Record { key, value, headers, ..Record::default() }],
            Sequence::NONE,
            StoredCompression::Lz4,
        );
        let (mut work, mut found) = (Workspace::default(), false);
        let Ok(filter) = Filter::new(scope, search) else { return (false, None) };
        let visited = thin::for_each_record::<BatchError>(&batch, |stored| {
            found = filter.matches(&stored, &mut work);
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
