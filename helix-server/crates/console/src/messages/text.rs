//! What a user has typed into a search, in every form in which it may be stored. Pure.

use helix_broker::decoding::guess;
use memchr::memmem::Finder;

#[derive(Debug)]
pub(super) struct Text {
    typed: String,
    /// The bytes that are shown like this: with escapes, and as hexadecimal digits.
    unescaped: Vec<u8>,
    binary: Option<Finder<'static>>,
    integer: Option<i64>,
    double: Option<f64>,
    /// Its spellings with ASCII in lower case. JSON may have escapes for all other characters.
    spellings: Vec<Finder<'static>>,
    /// In lower case, if it has such characters.
    beyond_ascii: Option<String>,
}

impl Text {
    pub(super) fn new(search: &str) -> Self {
        let (lower, unescaped) = (search.to_lowercase(), guess::unescaped(search));
        let mut spellings =
            vec![escaped(search).into_bytes(), escaped(&lower).into(), unescaped.to_ascii_lowercase()];
        spellings.dedup();
        let finder = |bytes: Vec<u8>| Finder::new(&bytes).into_owned();
        Self {
            typed: search.to_owned(),
            unescaped,
            binary: guess::from_hexadecimal(search).map(finder),
            integer: search.parse().ok(),
            double: search.parse().ok(),
            spellings: spellings.into_iter().map(finder).collect(),
            beyond_ascii: (!lower.is_ascii()).then_some(lower),
        }
    }

    /// Whether it is all of these bytes, read as a text or as a number.
    pub(super) fn is(&self, bytes: &[u8]) -> bool {
        bytes == self.typed.as_bytes() || bytes == self.unescaped || self.is_number(bytes)
    }

    pub(super) fn is_json(&self, json: &[u8]) -> bool {
        self.is(json)
            || (json.starts_with(b"\"")
                && serde_json::from_slice::<String>(json).is_ok_and(|it| self.is(it.as_bytes())))
    }

    pub(super) fn is_number(&self, bytes: &[u8]) -> bool {
        (self.integer.is_some() && guess::integer(bytes) == self.integer)
            || (self.double.is_some() && guess::double(bytes) == self.double)
    }

    /// Whether it is the hexadecimal digits of some of these bytes, or with `is_whole` of all.
    pub(super) fn is_digits_of(&self, bytes: &[u8], is_whole: bool) -> bool {
        self.binary
            .as_ref()
            .is_some_and(|it| if is_whole { it.needle() == bytes } else { it.find(bytes).is_some() })
    }

    /// The same where the digits are shown without being asked for. `42` must not find each `B`.
    pub(super) fn is_guessed_digits_of(&self, bytes: &[u8], is_whole: bool) -> bool {
        let is_binary = |bytes: &[u8]| guess::integer(bytes).is_none() && !guess::is_text(bytes);
        (self.is_digits_of(bytes, true) && guess::flaws(bytes) > 0)
            || (self.is_digits_of(bytes, is_whole) && is_binary(bytes))
    }

    /// Whether it is a part of these bytes, in any case.
    pub(super) fn is_in(&self, bytes: &[u8], lower_case: &mut Vec<u8>) -> bool {
        bytes.clone_into(lower_case);
        lower_case.make_ascii_lowercase();
        self.spellings.iter().any(|spelling| spelling.find(lower_case).is_some())
            || self.beyond_ascii.as_ref().is_some_and(|text| {
                let mut parts = bytes.utf8_chunks().map(|chunk| chunk.valid());
                !bytes.is_ascii() && parts.any(|part| !part.is_ascii() && part.to_lowercase().contains(text))
            })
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
