//! Decides which messages a search finds: those that match as they are stored, or as they are shown.

use helix_broker::decoding::{Content, Part, Side, guess};
use helix_kafka::batch::stored::StoredRecord;
use serde::Deserialize;

use super::decoder::{Decoder, Undecoded};
use super::field::Field;
use super::found;
use super::text::Text;

const MAX_CONDITIONS: usize = 8;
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

#[derive(Debug, Default)]
pub(super) struct Filter {
    conditions: Vec<Condition>,
    from_ms: Option<i64>,
    until_ms: Option<i64>,
}

#[derive(Debug)]
enum Condition {
    Text(Text),
    Key(Text),
    Header { name: Box<Text>, value: Option<Text> },
    Field(Field),
}

/// Whether something matches, or why that is not known.
type Verdict = Result<bool, Undecoded>;

/// What a search needs besides the filter, and what it couldn't look into.
#[derive(Debug, Default)]
pub(super) struct Workspace {
    pub(super) decoder: Decoder,
    lower_case: Vec<u8>,
    /// Messages that might have matched, and the last reason.
    pub(super) undecoded: Option<(usize, Undecoded)>,
}

/// How a key or value appears on the page.
enum Seen<'a> {
    Guessed(&'a [u8]),
    Hex(&'a [u8]),
    Text(&'a [u8]),
    Json(&'a [u8]),
}

impl Workspace {
    pub(super) fn new(decoder: Decoder) -> Self {
        Self { decoder, ..Self::default() }
    }

    fn test(
        &mut self,
        side: Side,
        stored: &StoredRecord<'_>,
        test: impl Fn(Seen<'_>, &mut Vec<u8>) -> Verdict,
    ) -> Verdict {
        let Some(part) = Part::of(side, [stored.key, stored.value], stored.headers()) else {
            return Ok(false);
        };
        let mut test = |seen: Seen<'_>| test(seen, &mut self.lower_case);
        let is_long = self.decoder.decodings.rival_long(part).is_some();
        let why = match self.decoder.read(part) {
            Ok(Content::Unknown) => return test(Seen::Guessed(part.bytes)),
            Ok(Content::Hex) => return test(Seen::Hex(part.bytes)),
            Ok(Content::Text) => return test(Seen::Text(part.bytes)),
            Ok(Content::Number(text)) => return test(Seen::Text(text.as_bytes())),
            Ok(Content::Uuid(uuid)) => return test(Seen::Text(uuid.to_string().as_bytes())),
            Ok(Content::Json(json)) => return test(Seen::Json(json.as_bytes())),
            Ok(Content::Schema(framed)) => match self.decoder.decode(side, framed) {
                Ok(decoded) => match (test(Seen::Json(decoded.json))?, decoded.remarks.rival) {
                    (false, Some(rival)) => {
                        return Err(Undecoded::Failed(format!("it could be {rival}").into()));
                    }
                    (is_found, _) => return Ok(is_found),
                },
                // It is shown as a number, which it most likely is.
                Err(Undecoded::NoRegistry) if is_long => return test(Seen::Guessed(part.bytes)),
                Err(why) => why,
            },
            Err(reason) => Undecoded::Failed(reason.into()),
        };
        if test(Seen::Guessed(part.bytes)) == Ok(true) { Ok(true) } else { Err(why) }
    }
}

impl Filter {
    /// # Errors
    /// Says how to write the search.
    pub(super) fn new<'a>(
        searches: impl IntoIterator<Item = (Scope, &'a str)>,
        from_ms: Option<i64>,
        until_ms: Option<i64>,
    ) -> Result<Self, &'static str> {
        let searches = Vec::from_iter(searches.into_iter().filter(|(_, search)| !search.is_empty()));
        if searches.len() > MAX_CONDITIONS {
            return Err("a search can have eight conditions");
        }
        if searches.iter().map(|(_, search)| search.len()).sum::<usize>() > MAX_SEARCH_BYTES {
            return Err("the search is longer than 64 KiB");
        }
        if until_ms.is_some() && until_ms <= from_ms {
            return Err("the end must be later than the start");
        }
        Ok(Self {
            conditions: searches.into_iter().map(Condition::new).collect::<Result<_, _>>()?,
            from_ms,
            until_ms,
        })
    }

    pub(super) fn is_search(&self) -> bool {
        !self.conditions.is_empty() || self.from_ms.or(self.until_ms).is_some()
    }

    pub(super) fn matches(&self, stored: &StoredRecord<'_>, time_ms: i64, work: &mut Workspace) -> bool {
        if Some(time_ms) < self.from_ms || self.until_ms.is_some_and(|until_ms| time_ms >= until_ms) {
            return false;
        }
        let verdict = decide(false, self.conditions.iter().map(|condition| condition.test(stored, work)));
        verdict.unwrap_or_else(|why| {
            work.undecoded = Some((work.undecoded.as_ref().map_or(0, |it| it.0) + 1, why));
            false
        })
    }
}

/// One verdict that is `decisive` makes those that are unknown irrelevant.
fn decide(decisive: bool, verdicts: impl Iterator<Item = Verdict>) -> Verdict {
    let mut all = Ok(!decisive);
    for verdict in verdicts {
        if verdict == Ok(decisive) {
            return verdict;
        }
        all = all.and(verdict);
    }
    all
}

impl Condition {
    fn new((scope, search): (Scope, &str)) -> Result<Self, &'static str> {
        let parts = search.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
        Ok(match scope {
            Scope::Text => Self::Text(Text::new(search)),
            Scope::Key => Self::Key(Text::new(search)),
            Scope::Header => {
                let (name, value) = parts.map_or((search.trim(), None), |(name, value)| (name, Some(value)));
                Self::Header { name: Box::new(Text::new(name)), value: value.map(Text::new) }
            }
            Scope::Field => {
                let parts = parts.filter(|(path, _)| !path.is_empty());
                let (path, value) = parts.ok_or("write the field and its value like this: customer.id=42")?;
                let value = serde_json::from_str::<String>(value)
                    .unwrap_or_else(|_| guess::escaped(&guess::unescaped(value)));
                Self::Field(Field::new(path.trim_start_matches("$."), value))
            }
        })
    }

    fn test(&self, stored: &StoredRecord<'_>, work: &mut Workspace) -> Verdict {
        let is_whole = |text: &Text, bytes: &[u8]| text.is(bytes) || text.is_guessed_digits_of(bytes, true);
        match self {
            Self::Text(text) => anywhere(text, stored, work),
            Self::Key(text) if stored.key.is_some_and(|key| is_whole(text, key)) => Ok(true),
            Self::Key(text) => work.test(Side::Key, stored, |seen, _| {
                Ok(match seen {
                    Seen::Guessed(_) => false,
                    Seen::Hex(bytes) => text.is_digits_of(bytes, true),
                    Seen::Text(shown) => text.is(shown),
                    Seen::Json(json) => text.is_json(json),
                })
            }),
            Self::Header { name, value } => Ok(stored.headers().any(|(known, found)| {
                is_whole(name, known)
                    && value.as_ref().is_none_or(|value| found.is_some_and(|it| is_whole(value, it)))
            })),
            Self::Field(field) => work.test(Side::Value, stored, |seen, _| match seen {
                Seen::Json(json) if !matches!(json.trim_ascii_start(), [b'{' | b'[', ..]) => Ok(false),
                Seen::Guessed(json) | Seen::Hex(json) | Seen::Text(json) | Seen::Json(json) => {
                    field.is_in(json).ok_or(Undecoded::Failed("the value is not JSON with fields".into()))
                }
            }),
        }
    }
}

fn anywhere(text: &Text, stored: &StoredRecord<'_>, work: &mut Workspace) -> Verdict {
    // The stored bytes also have lengths and offsets, which must not match.
    let may_be_stored = text.is_in(stored.encoded, &mut work.lower_case);
    if found::fields(stored)
        .any(|it| text.is_number(it) || (may_be_stored && text.is_in(it, &mut work.lower_case)))
        || stored.headers().filter_map(|(_, value)| value).any(|it| text.is_guessed_digits_of(it, false))
    {
        return Ok(true);
    }
    let test = |seen: Seen<'_>, spare: &mut Vec<u8>| {
        Ok(match seen {
            Seen::Guessed(bytes) => text.is_guessed_digits_of(bytes, false),
            Seen::Hex(bytes) => text.is_digits_of(bytes, false),
            Seen::Text(shown) | Seen::Json(shown) => text.is_in(shown, spare),
        })
    };
    decide(true, Side::BOTH.into_iter().map(|side| work.test(side, stored, test)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use helix_kafka::batch::codec::{Record, Sequence, encode};
    use helix_kafka::batch::{BatchError, StoredCompression, stored};
    use proptest::prelude::{any, proptest};

    use super::*;

    fn finds(scope: Scope, search: &str, key: &[u8], value: &[u8]) -> (bool, Option<(usize, Undecoded)>) {
        let [key, value] = [key, value].map(|bytes| Some(Bytes::copy_from_slice(bytes)));
        let headers = vec![("trace".to_owned(), Some("A-17".into()))];
        let batch = encode(
            &[Record { key, value, headers, ..Record::default() }],
            Sequence::NONE,
            StoredCompression::Lz4,
        );
        let (mut work, mut found) = (Workspace::default(), false);
        let Ok(filter) = Filter::new([(scope, search)], None, None) else { return (false, None) };
        let visited = stored::for_each_record::<BatchError>(&batch, |stored| {
            found = filter.matches(&stored, 0, &mut work);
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
        assert!(Filter::new([(Scope::Field, "who.id")], None, None).is_err());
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

    #[test]
    fn what_is_shown_is_found() {
        for (key, shown) in [
            (&b"\0\xFF\x10"[..], "00 ff 10"),
            (&[0xAB; 16], "abababab-abab-abab-abab-abababababab"),
            (&10.5_f64.to_be_bytes(), "10.5"),
            (b"\x1b[1mK\xF6ln \xE2\x80\xAE", r"\x1b[1mK\xf6ln \u202e"),
        ] {
            assert!(finds(Scope::Key, shown, key, b"").0 && finds(Scope::Text, shown, b"", key).0, "{shown}");
        }
        assert!(finds(Scope::Field, r"n=a\u202eb", b"", "{\"n\":\"a\u{202e}b\"}".as_bytes()).0);
        assert!(!finds(Scope::Text, "42", b"B", &[0, 0, 0, 0x42]).0);
        for value in [&br#"{"id": 42, "score": NaN}"#[..], b"\x08\x2a"] {
            assert_eq!(finds(Scope::Field, "id=42", b"", value).1.unwrap().0, 1);
        }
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
