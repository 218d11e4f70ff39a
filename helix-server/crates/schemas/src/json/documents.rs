//! A JSON Schema with those that it refers to. Nothing is fetched from the addresses in it.

use std::collections::HashMap;

use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use regex_automata::meta::Regex;
use serde_json::Value;

use crate::cost::{Cost, MAX_PARSED_BYTES, tree_bytes};
use crate::input::{Checked, Invalid, Work};
use crate::source::{SchemaError, Source};

const MAX_ID_BYTES: usize = 1024;
const MAX_PATTERN_BYTES: usize = 1024;
const MAX_COMPILED_BYTES: usize = 4 << 20;
const MAX_PATTERNS: usize = 64;
const MATCH_CACHE_BYTES: usize = 128 << 10;
/// At worst, each byte of a text visits each state of a pattern, which takes about so much memory.
const STATE_BYTES: usize = 32;
/// To ignore case, the library looks up each character of a class, up to a million. This is that work.
const FOLDING_BYTES: usize = 1 << 20;
const MAX_FOLDED_CLASSES: usize = 24;

#[derive(Debug)]
pub(crate) struct Documents {
    pub(crate) root: Value,
    pub(super) references: Vec<(String, Value)>,
    patterns: Mutex<HashMap<String, Regex>>,
}

impl Documents {
    pub(crate) fn parse(text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        let mut cost = Cost::up_to(MAX_PARSED_BYTES);
        let mut parse = |text: &str| {
            cost.add(text.bytes().map(tree_bytes).sum())?;
            serde_json::from_str::<Value>(text).map_err(SchemaError::new)
        };
        let root = parse(text)?;
        let references =
            references.iter().map(|it| Ok((it.name.trim_start_matches("./").to_owned(), parse(&it.text)?)));
        Ok(Self {
            root,
            references: references.collect::<Result<_, SchemaError>>()?,
            patterns: Mutex::default(),
        })
    }

    /// The document and the schema that a `$ref` in `document` names.
    pub(super) fn resolve<'a>(
        &'a self,
        document: &'a Value,
        reference: &str,
    ) -> Checked<(&'a Value, &'a Value)> {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let name = name.trim_start_matches("./");
        let base =
            document["$id"].as_str().filter(|id| id.len() <= MAX_ID_BYTES).and_then(|id| id.rsplit_once('/'));
        let absolute = base.map(|(folder, _)| format!("{folder}/{name}"));
        let others = self.references.iter().map(|(name, it)| (name.as_str(), it));
        let mut all = [("", document), ("", &self.root)].into_iter().chain(others);
        let found = all
            .find(|(known, it)| *known == name || it["$id"] == name || Some(*known) == absolute.as_deref());
        let found = found
            .and_then(|(_, it)| Some((it, it.pointer(&percent_decode_str(pointer).decode_utf8_lossy())?)));
        found.ok_or_else(|| Invalid::unchecked(format_args!("Helix can't follow the $ref {reference}")))
    }

    pub(super) fn matches(&self, pattern: &str, text: &str, work: &mut Work) -> Checked<bool> {
        work.step(pattern.len(), 0)?;
        let mut patterns = self.patterns.lock();
        if !patterns.contains_key(pattern) {
            if patterns.len() == MAX_PATTERNS
                || patterns.values().map(Regex::memory_usage).sum::<usize>() > 4 * MAX_COMPILED_BYTES
            {
                patterns.clear();
            }
            let refused = || Invalid::unchecked(format_args!("Helix can't use the pattern {pattern}"));
            work.step(folded_classes(pattern) * FOLDING_BYTES, 0)?;
            patterns.insert(pattern.to_owned(), compile(pattern).ok_or_else(refused)?);
            work.step(MATCH_CACHE_BYTES + patterns[pattern].memory_usage(), 0)?;
        }
        let regex = &patterns[pattern];
        work.step(text.len() * (1 + regex.memory_usage() / STATE_BYTES), 0).map(|()| regex.is_match(text))
    }
}

/// In JSON Schema, digits and words are ASCII.
fn compile(pattern: &str) -> Option<Regex> {
    let classes = [(r"\d", "[0-9]"), (r"\D", "[^0-9]"), (r"\w", "[[:word:]]"), (r"\W", "[[:^word:]]")];
    let narrow =
        |part: &str| classes.iter().fold(part.to_owned(), |part, (wide, ascii)| part.replace(wide, ascii));
    let parts = Some(pattern)
        .filter(|it| it.len() <= MAX_PATTERN_BYTES && folded_classes(it) <= MAX_FOLDED_CLASSES)?
        .split(r"\\");
    let limits = Regex::config()
        .nfa_size_limit(Some(MAX_COMPILED_BYTES))
        .onepass(false)
        .hybrid_cache_capacity(MATCH_CACHE_BYTES);
    Regex::builder().configure(limits).build(&Vec::from_iter(parts.map(narrow)).join(r"\\")).ok()
}

/// An upper bound of the large classes whose case is ignored.
fn folded_classes(pattern: &str) -> usize {
    let has_flag = |rest: &str| rest.chars().take_while(char::is_ascii_alphabetic).any(|it| it == 'i');
    let is_wide = |rest: &str| rest.starts_with(['D', 'P', 'S', 'U', 'W', 'p', 'u', 'x']);
    let may_be_large = !pattern.is_ascii()
        || pattern.rfind('^') > pattern.find('[')
        || pattern.split('\\').skip(1).any(is_wide);
    let operands = [("[", 1), (r"\p", 1), (r"\P", 1), ("&&", 2), ("--", 2), ("~~", 2)];
    match may_be_large && pattern.split('?').skip(1).any(has_flag) {
        true => operands.iter().map(|(sign, count)| count * pattern.matches(sign).count()).sum(),
        false => 0,
    }
}
