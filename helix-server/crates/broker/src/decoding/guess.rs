//! Guesses what bytes are, and turns any bytes into text and back.

use std::fmt::Write;

/// Text may have one byte in this many that is no printable character, such as a letter of Latin-1.
const BYTES_PER_FLAW: usize = 4;

/// Without a byte order mark.
pub fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{FEFF}".as_bytes()).unwrap_or(bytes)
}

/// The invalid bytes, and the control characters other than white space.
pub fn flaws(bytes: &[u8]) -> usize {
    let is_flaw = |c: &char| c.is_control() && !matches!(c, '\n' | '\r' | '\t');
    bytes
        .utf8_chunks()
        .map(|chunk| chunk.invalid().len() + chunk.valid().chars().filter(is_flaw).count())
        .sum()
}

pub fn is_text(bytes: &[u8]) -> bool {
    !bytes.contains(&0) && flaws(bytes) * BYTES_PER_FLAW <= bytes.len()
}

/// Four or eight bytes as Kafka's serializers write a number, unless they are flawless text.
pub fn integer(bytes: &[u8]) -> Option<i64> {
    let number = match bytes.len() {
        4 => i32::from_be_bytes(bytes.try_into().ok()?).into(),
        _ => i64::from_be_bytes(bytes.try_into().ok()?),
    };
    (flaws(bytes) > 0).then_some(number)
}

/// The same as a double, if that has a usual size.
pub fn double(bytes: &[u8]) -> Option<f64> {
    Some(f64::from_bits(integer(bytes)? as u64)).filter(|number| (1e-9..1e15).contains(&number.abs()))
}

pub fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(3 * bytes.len()), |mut text, byte| {
        let space = if text.is_empty() { "" } else { " " };
        write!(text, "{space}{byte:02x}").expect("writing to a string does not fail");
        text
    })
}

/// Reads pairs of digits, with or without spaces or the dashes of a UUID between them.
pub fn from_hexadecimal(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let pairs =
        text.strip_prefix("0x").unwrap_or(text).split([' ', '-']).flat_map(|part| part.as_bytes().chunks(2));
    let bytes = pairs.map(|pair| Some((16 * digit(&pair[0])? + digit(pair.get(1)?)?) as u8));
    bytes.collect::<Option<Vec<u8>>>().filter(|bytes| !bytes.is_empty())
}

/// Text in which bytes that are not UTF-8 stand as `\xfc`.
pub fn escaped(bytes: &[u8]) -> String {
    bytes.utf8_chunks().fold(String::new(), |mut text, chunk| {
        write!(text, "{}{}", chunk.valid(), chunk.invalid().escape_ascii())
            .expect("writing to a string does not fail");
        text
    })
}

/// The bytes of a text that is shown with `\x1b` and `\u202e`.
pub fn unescaped(text: &str) -> Vec<u8> {
    let mut parts = text.split('\\');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let code = |kind, digits| u32::from_str_radix(part.strip_prefix(kind)?.get(..digits)?, 16).ok();
        let (meant, rest) = match (code('x', 2), code('u', 4).and_then(char::from_u32)) {
            (Some(byte), _) => (vec![byte as u8], &part[3..]),
            (_, Some(character)) => (character.to_string().into(), &part[5..]),
            _ => (vec![b'\\'], part),
        };
        bytes.extend(meant.into_iter().chain(rest.bytes()));
    }
    bytes
}
