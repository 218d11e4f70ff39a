//! Parses one `.proto` file into what decoding needs.

use std::sync::LazyLock;

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use regex::Regex;

use crate::cost::Cost;
use crate::source::{MAX_DEPTH, SchemaError};

/// What a token adds to the parser's trees, and what each level of nesting adds to that.
pub(super) const TOKEN_BYTES: usize = 640;
pub(super) const LEVEL_BYTES: usize = 16;
/// The library takes stack for each character of a text, and copies the name after `extend` for each field.
pub(super) const MAX_TOKEN_BYTES: usize = 1024;

/// Comments and texts match even without their end. Otherwise each would be searched to the end of the file.
pub(super) static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    let comment = r"//.*|#.*|/\*(?s:.*?)(?:\*/|\z)";
    let text = r#""(?:\\.|[^"\\\n])*"?|'(?:\\.|[^'\\\n])*'?"#;
    Regex::new(&format!("{comment}|{text}|0[xX][[:xdigit:]]+|[0-9]+|[[:word:]]+|[^[:space:]]"))
        .expect("a valid pattern")
});

pub(super) fn parse(name: &str, text: &str, cost: &mut Cost) -> Result<FileDescriptorProto, SchemaError> {
    let mut file = protox_parse::parse(name, &essentials(text, cost)?).map_err(SchemaError::new)?;
    (file.source_code_info, file.service, file.extension) = Default::default();
    file.message_type.iter_mut().for_each(strip_message);
    file.enum_type.iter_mut().for_each(strip_enum);
    Ok(file)
}

/// The tokens without comments and options, one on each line. The parser takes quadratic time for nested
/// comments, and copies options for each range of extensions. The definitions of options may be missing too.
fn essentials(text: &str, cost: &mut Cost) -> Result<String, SchemaError> {
    let mut tokens = TOKEN
        .find_iter(text.trim_start_matches('\u{FEFF}'))
        .map(|token| token.as_str())
        .filter(|token| !is_comment(token));
    let (mut kept, mut previous, mut depth) = (String::new(), ";", 0_usize);
    let mut name_bytes = 0;
    while let Some(token) = tokens.next() {
        name_bytes = token.len() + if token == "." || previous == "." { name_bytes } else { 0 };
        match token {
            "[" => skip_past("]", &mut tokens)?,
            "option" if matches!(previous, ";" | "{" | "}") => skip_past(";", &mut tokens)?,
            "{" if depth == MAX_DEPTH / 2 => return Err(SchemaError::new("it is nested too deeply")),
            _ if name_bytes > MAX_TOKEN_BYTES => {
                return Err(SchemaError::new(format_args!("a name has more than {MAX_TOKEN_BYTES} bytes")));
            }
            // The parser would keep an error for each.
            _ if token.contains(['\\', '\0']) => {
                return Err(SchemaError::new("a name has an invalid character"));
            }
            _ => {
                depth = (depth + usize::from(token == "{")).saturating_sub(usize::from(token == "}"));
                cost.add(TOKEN_BYTES + depth * LEVEL_BYTES + 8 * token.len())?;
                kept.extend([token, "\n"]);
                previous = token;
            }
        }
    }
    Ok(kept)
}

pub(super) fn is_comment(token: &str) -> bool {
    ["//", "/*", "#"].iter().any(|start| token.starts_with(start))
}

/// Skips to the first `end` outside of braces.
fn skip_past<'a>(end: &str, tokens: &mut impl Iterator<Item = &'a str>) -> Result<(), SchemaError> {
    let mut depth = 0;
    let has_end = tokens.any(|token| {
        depth += i32::from(token == "{") - i32::from(token == "}");
        depth == 0 && token == end
    });
    has_end.then_some(()).ok_or_else(|| SchemaError::new("an option has no end"))
}

/// The library would compare each field with each range, and keep an error for each pair.
fn strip_message(message: &mut DescriptorProto) {
    (message.reserved_range, message.reserved_name) = Default::default();
    (message.extension_range, message.extension) = Default::default();
    // Without their options, the derived names could collide.
    message.field.iter_mut().for_each(|field| field.json_name = field.name.clone());
    message.nested_type.iter_mut().for_each(strip_message);
    message.enum_type.iter_mut().for_each(strip_enum);
}

fn strip_enum(of: &mut EnumDescriptorProto) {
    (of.reserved_range, of.reserved_name) = Default::default();
    of.options.get_or_insert_default().allow_alias = Some(true);
}
