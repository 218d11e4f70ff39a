//! Parses one `.proto` file with all its options. It keeps from the library what that can't take in bounded
//! time, memory and stack.

use std::sync::LazyLock;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use regex::Regex;

use super::syntax::{LEVEL_BYTES, MAX_TOKEN_BYTES, TOKEN, TOKEN_BYTES, is_comment};
use crate::cost::Cost;
use crate::source::SchemaError;

const MAX_LEVELS: usize = 32;
/// Each part of an option's name is a level of its value.
const MAX_NAME_PARTS: usize = 32;
/// The library compares each range with each field and range, and may keep an error for each pair.
const PAIR_BYTES: usize = 512;
/// Longer texts are split into adjacent ones.
const TEXT_BYTES: usize = 256;

pub(super) type Outcome<T = ()> = Result<T, SchemaError>;

pub(super) fn parse(name: &str, text: &str, cost: &mut Cost) -> Outcome<FileDescriptorProto> {
    let text = without_comments(text, cost)?;
    if ["edition", r#"syntax = "editions""#].iter().any(|it| text.trim_start().starts_with(it)) {
        return Err(SchemaError::new("Helix lacks Protobuf editions: use proto2 or proto3"));
    }
    let mut file = protox_parse::parse(name, &text).map_err(|error| {
        let near =
            error.span().and_then(|span| text.get(span.start.saturating_sub(30)..)).unwrap_or("the end");
        SchemaError::new(format_args!("{error}, near `{near:.50}`"))
    })?;
    file.source_code_info = None;
    check_types(&file.message_type, &file.enum_type, cost).map(|()| file)
}

/// The tokens, with a space where there was a gap.
fn without_comments(text: &str, cost: &mut Cost) -> Outcome<String> {
    let (mut kept, mut end, mut depth) = (String::new(), 0, 0_usize);
    let (mut name_bytes, mut parts, mut copies, mut is_range) = (0, 0, 1, false);
    for found in TOKEN.find_iter(text).filter(|it| !is_comment(it.as_str())) {
        let token = found.as_str();
        if std::mem::replace(&mut end, found.end()) != found.start() {
            kept.push(' ');
        }
        let is_text = token.starts_with(['"', '\'']);
        match token {
            "{" | "<" | "[" => depth += 1,
            "}" | ">" | "]" => depth = depth.saturating_sub(1),
            "." => parts += 1,
            _ if !is_text => name_bytes += token.len(),
            _ => {}
        }
        if ["{", "[", ";", ",", "=", ":"].contains(&token) {
            (name_bytes, parts) = (0, 0);
        }
        // The parser copies options for each range of extensions.
        is_range = token == "extensions" || is_range && !["[", ";", "="].contains(&token);
        copies += usize::from(is_range && token == ",");
        if depth > MAX_LEVELS || parts > MAX_NAME_PARTS || name_bytes > MAX_TOKEN_BYTES {
            return Err(SchemaError::new("it is nested too deeply, or a name is too long"));
        }
        cost.add(copies * (TOKEN_BYTES + depth * LEVEL_BYTES + 8 * token.len()))?;
        if is_text { push_text(token, &mut kept)? } else { kept.push_str(token) }
    }
    Ok(kept)
}

fn push_text(literal: &str, kept: &mut String) -> Outcome {
    static PIECE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"^(?:[^\\\x00]{1,16}|\\(?:[0-7]{1,3}|[xXuU][[:xdigit:]]{1,8}|[abfnrtv?\\'"]))"#)
            .expect("a valid pattern")
    });
    let invalid = || SchemaError::new(format_args!("the text {literal:.50} is not valid"));
    let (quote, rest) = literal.split_at(1);
    let (mut rest, mut start) = (rest.strip_suffix(quote).ok_or_else(invalid)?, kept.len());
    kept.push_str(quote);
    while !rest.is_empty() {
        let piece;
        (piece, rest) = rest.split_at(PIECE.find(rest).ok_or_else(invalid)?.end());
        if kept.len() > start + TEXT_BYTES {
            kept.extend([quote, " ", quote]);
            start = kept.len();
        }
        kept.push_str(piece);
    }
    kept.push_str(quote);
    Ok(())
}

fn check_types(messages: &[DescriptorProto], enums: &[EnumDescriptorProto], cost: &mut Cost) -> Outcome {
    let pairs = |ranges: usize, names: usize| ranges * (ranges + names) * PAIR_BYTES;
    enums.iter().try_for_each(|it| cost.add(pairs(it.reserved_range.len(), it.value.len())))?;
    for message in messages {
        cost.add(pairs(message.reserved_range.len() + message.extension_range.len(), message.field.len()))?;
        let mut names =
            message.options.iter().flat_map(|it| &it.uninterpreted_option).flat_map(|it| &it.name);
        if names.any(|it| it.name_part == "map_entry") && !is_entry(message) {
            return Err(SchemaError::new(format_args!("{} is no valid map_entry", message.name())));
        }
        check_types(&message.nested_type, &message.enum_type, cost)?;
    }
    Ok(())
}

/// Some registries spell out the entries of maps.
fn is_entry(message: &DescriptorProto) -> bool {
    let [key, value] = &message.field[..] else { return false };
    (key.number(), value.number()) == (1, 2)
        && ![key.label(), value.label()].contains(&Label::Repeated)
        && key.type_name.is_none()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
}
