//! JSON Schema: checks and compares schemas, and validates records. Those are JSON already, and need no
//! decoding.

mod compare;
mod compare_keywords;
mod documents;
mod outline;
mod types;
mod validate;
mod values;

use serde::de::IgnoredAny;

pub(super) use self::compare::reads;
pub(super) use self::documents::Documents;
pub(super) use self::outline::check;
pub(super) use self::validate::validate;
use super::source::{MAX_DEPTH, SchemaError, max_json_bytes};

/// Copies JSON without its white space. Parsing it would round its numbers.
pub(super) fn write_compact(payload: &[u8], out: &mut Vec<u8>) -> Result<(), SchemaError> {
    if payload.len() > max_json_bytes(payload.len()) {
        return Err(SchemaError::too_large());
    }
    let text = str::from_utf8(payload).map_err(SchemaError::mismatch)?;
    serde_json::from_str::<IgnoredAny>(text).map_err(SchemaError::mismatch)?;
    strip_spaces(payload, MAX_DEPTH, out)
}

/// The same for a schema that has been parsed.
pub(super) fn compact(text: &str) -> Result<String, SchemaError> {
    let mut out = Vec::new();
    strip_spaces(text.as_bytes(), usize::MAX, &mut out)?;
    String::from_utf8(out).map_err(SchemaError::new)
}

fn strip_spaces(payload: &[u8], max_depth: usize, out: &mut Vec<u8>) -> Result<(), SchemaError> {
    let (mut is_in_text, mut is_escaped, mut depth) = (false, false, 0);
    for byte in payload {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_text = !is_in_text,
            _ if is_in_text => {}
            b'{' | b'[' if depth == max_depth => return Err(SchemaError::too_deep()),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ if byte.is_ascii_whitespace() => continue,
            _ => {}
        }
        out.push(*byte);
    }
    Ok(())
}
