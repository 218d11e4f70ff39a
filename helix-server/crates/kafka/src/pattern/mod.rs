//! Regular expressions from clients. As in Kafka, they have the syntax of RE2/J and match whole names. Pure.
//!
//! Sizes bound the work of compiling. The caller bounds that of matching, which also depends on the names.

mod classes;
mod error;
mod parse;

use std::sync::OnceLock;

use regex_automata::Anchored;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::start;
use regex_syntax::hir::{Hir, Look};

pub use self::classes::Alphabet;
pub use self::error::PatternError;

const MAX_TEXT_BYTES: usize = 32 << 10;
const MAX_COMPILED_BYTES: usize = 4 << 20;
/// The memory for the states that one search has visited.
const CACHE_BYTES: usize = 4 << 20;
/// A search asks whether to go on after this many steps, which take about a millisecond at most.
const STEPS_PER_CHECK: usize = 100_000;
/// What a name counts by itself: the caller checks a right for each.
const STEPS_PER_NAME: usize = 100;

/// A regular expression. Its first search compiles it.
#[derive(Debug)]
pub struct Expression {
    text: String,
    alphabet: Alphabet,
    compiled: OnceLock<Result<DFA, PatternError>>,
}

impl Expression {
    pub fn new(text: &str, alphabet: Alphabet) -> Self {
        if text.len() > MAX_TEXT_BYTES {
            return Self { text: String::new(), alphabet, compiled: Err(PatternError::TooLong).into() };
        }
        Self { text: text.to_owned(), alphabet, compiled: OnceLock::new() }
    }

    /// The memory that it takes now.
    pub fn bytes(&self) -> usize {
        let compiled = self.compiled.get().into_iter().flatten().map(|dfa| dfa.get_nfa().memory_usage());
        size_of::<Self>() + self.text.len() + compiled.sum::<usize>()
    }

    /// Begins a search, which fails once `goes_on` returns false.
    pub fn search<'a>(&'a self, goes_on: &'a mut dyn FnMut() -> bool) -> Result<Search<'a>, PatternError> {
        let dfa = self.compiled.get_or_init(|| self.compile()).as_ref().map_err(|error| *error)?;
        Ok(Search { dfa, cache: dfa.create_cache(), steps: 0, goes_on })
    }

    fn compile(&self) -> Result<DFA, PatternError> {
        let tree = Hir::concat(vec![parse::parse(&self.text, self.alphabet)?, Hir::look(Look::End)]);
        let config = thompson::Config::new()
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(MAX_COMPILED_BYTES));
        let nfa = thompson::Compiler::new()
            .configure(config)
            .build_from_hir(&tree)
            .map_err(|_| PatternError::TooLarge)?;
        let config = DFA::config().cache_capacity(CACHE_BYTES).skip_cache_capacity_check(true);
        DFA::builder().configure(config).build_from_nfa(nfa).map_err(|_| PatternError::TooLarge)
    }
}

/// Matches one expression against many names.
pub struct Search<'a> {
    dfa: &'a DFA,
    cache: Cache,
    /// An upper bound of the work since the last call of `goes_on`.
    steps: usize,
    goes_on: &'a mut dyn FnMut() -> bool,
}

impl Search<'_> {
    /// Whether the client `sees` the name, and it matches. Hidden names never meet the expression, so the
    /// time of a search tells nothing of their spelling.
    pub fn selects(&mut self, name: &str, sees: impl FnOnce(&str) -> bool) -> Result<bool, PatternError> {
        self.count(STEPS_PER_NAME + name.len())?;
        if !sees(name) {
            return Ok(false);
        }
        let (dfa, start) = (self.dfa, start::Config::new().anchored(Anchored::Yes));
        let size = dfa.get_nfa().states().len();
        let mut state = dfa.start_state(&mut self.cache, &start).map_err(|_| PatternError::TooSlow)?;
        for byte in name.bytes() {
            if state.is_dead() {
                return Ok(false);
            }
            // A transition that is not in the cache may visit the whole expression.
            if state.is_tagged() || dfa.next_state_untagged(&self.cache, state, byte).is_unknown() {
                self.count(size)?;
            }
            state = dfa.next_state(&mut self.cache, state, byte).map_err(|_| PatternError::TooSlow)?;
        }
        self.count(size)?;
        Ok(dfa.next_eoi_state(&mut self.cache, state).map_err(|_| PatternError::TooSlow)?.is_match())
    }

    fn count(&mut self, steps: usize) -> Result<(), PatternError> {
        self.steps += steps;
        if self.steps < STEPS_PER_CHECK {
            return Ok(());
        }
        self.steps = 0;
        if (self.goes_on)() { Ok(()) } else { Err(PatternError::TooSlow) }
    }
}

/// For the fuzzer: whether a pattern for topics, or for transactional ids, matches a name. `None` if the
/// pattern is refused, or needs more than a million steps.
#[must_use]
pub fn match_pattern(text: &str, name: &str, is_topic: bool) -> Option<bool> {
    let expression = Expression::new(text, if is_topic { Alphabet::Ascii } else { Alphabet::Unicode });
    let mut checks = 0..1_000_000 / STEPS_PER_CHECK;
    expression.search(&mut || checks.next().is_some()).ok()?.selects(name, |_| true).ok()
}

#[cfg(test)]
mod tests;
