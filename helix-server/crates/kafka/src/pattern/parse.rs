//! Reads the syntax of RE2/J. The library's own differs in quoting, escapes, braces and classes.

use std::collections::BTreeSet;

use regex_syntax::hir::{Capture, Class, ClassUnicode, Hir, HirKind, Look, Repetition};

use super::classes::{self, Alphabet};
use super::error::PatternError::{self, Syntax, TooLarge};

/// RE2/J's limit for `{n,m}`.
const MAX_COUNT: u32 = 1000;
/// The most groups and repeats within each other. Parser and compiler recurse.
const MAX_DEPTH: usize = 100;
/// The most ranges of characters with all repeats written out, and the most look-ups for building classes.
const MAX_SIZE: usize = 250_000;

pub(super) type Parsed<T> = Result<T, PatternError>;

pub(super) fn parse(text: &str, alphabet: Alphabet) -> Parsed<Hir> {
    let mut parser =
        Parser { rest: text, alphabet, flags: Flags::default(), names: BTreeSet::new(), lookups: 0 };
    let node = parser.alternatives(0)?;
    if parser.rest.is_empty() { Ok(node.tree) } else { Err(Syntax("a ) without a (")) }
}

/// A part of the pattern, and what it expands to.
struct Node {
    tree: Hir,
    size: usize,
    depth: usize,
}

impl Node {
    fn look(look: Look) -> Self {
        Self { tree: Hir::look(look), size: 1, depth: 0 }
    }

    fn joined(nodes: Vec<Self>, join: fn(Vec<Hir>) -> Hir) -> Parsed<Self> {
        let size = nodes.iter().fold(1, |sum, node| node.size.saturating_add(sum));
        let depth = nodes.iter().map(|node| node.depth).max().unwrap_or(0);
        Self { tree: join(nodes.into_iter().map(|node| node.tree).collect()), size, depth }.checked()
    }

    fn repeated(self, (min, max): (u32, Option<u32>)) -> Parsed<Self> {
        let tree = Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(self.tree) });
        Self { tree, size: self.size * max.unwrap_or(min).max(1) as usize, depth: self.depth + 1 }.checked()
    }

    fn checked(self) -> Parsed<Self> {
        if self.size <= MAX_SIZE && self.depth <= MAX_DEPTH { Ok(self) } else { Err(TooLarge) }
    }
}

/// The capture keeps the library from merging alternatives, which takes quadratic time.
fn alternative(parts: Vec<Hir>) -> Hir {
    match Hir::concat(parts) {
        tree if matches!(tree.kind(), HirKind::Literal(_)) => tree,
        tree => Hir::capture(Capture { index: 1, name: None, sub: Box::new(tree) }),
    }
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
}

struct Parser<'a> {
    rest: &'a str,
    alphabet: Alphabet,
    flags: Flags,
    /// The names of groups.
    names: BTreeSet<&'a str>,
    lookups: usize,
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn take(&mut self, bytes: usize) -> Option<&'a str> {
        let taken;
        (taken, self.rest) = self.rest.split_at_checked(bytes)?;
        Some(taken)
    }

    /// Takes the text before `end`, and skips that.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let taken;
        (taken, self.rest) = self.rest.split_once(end)?;
        Some(taken)
    }

    fn alternatives(&mut self, depth: usize) -> Parsed<Node> {
        if depth > MAX_DEPTH {
            return Err(TooLarge);
        }
        let mut all = vec![self.sequence(depth)?];
        while self.eat("|") {
            all.push(self.sequence(depth)?);
        }
        Node::joined(all, Hir::alternation)
    }

    fn sequence(&mut self, depth: usize) -> Parsed<Node> {
        let (mut nodes, mut follows_repeat) = (Vec::<Node>::new(), false);
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            // RE2/J does not repeat a literal brace either.
            let is_repeat = self.rest.starts_with(['*', '+', '?', '{']);
            if let Some(counts) = self.repeat()? {
                let last = nodes.pop().filter(|_| !follows_repeat);
                nodes.push(last.ok_or(Syntax("a repeat of nothing, or of a repeat"))?.repeated(counts)?);
                // Greed makes no difference for a whole name.
                self.eat("?");
            } else if self.eat(r"\Q") {
                for quoted in self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest)).chars() {
                    nodes.push(self.literal(quoted.into())?);
                }
            } else if self.eat("(") {
                nodes.extend(self.group(depth)?);
            } else {
                nodes.push(self.atom()?);
            }
            follows_repeat = is_repeat;
        }
        Node::joined(nodes, alternative)
    }

    /// The least and the highest count, if a repeat comes next.
    fn repeat(&mut self) -> Parsed<Option<(u32, Option<u32>)>> {
        let before = self.rest;
        let counts = match self.next() {
            Some('*') => Some((0, None)),
            Some('+') => Some((1, None)),
            Some('?') => Some((0, Some(1))),
            Some('{') => self.counts(),
            _ => None,
        };
        match counts {
            Some((min, max)) if !(min..=MAX_COUNT).contains(&max.unwrap_or(min)) => {
                return Err(Syntax("counts above 1000 or in the wrong order"));
            }
            Some(_) => {}
            None => self.rest = before,
        }
        Ok(counts)
    }

    fn counts(&mut self) -> Option<(u32, Option<u32>)> {
        let min = self.number()?;
        if self.eat(",}") {
            return Some((min, None));
        }
        let max = if self.eat(",") { self.number()? } else { min };
        self.eat("}").then_some((min, Some(max)))
    }

    fn number(&mut self) -> Option<u32> {
        let digits = self.take(self.rest.bytes().take_while(u8::is_ascii_digit).count())?;
        matches!(digits.as_bytes(), [b'0'] | [b'1'..=b'9', ..]).then(|| digits.parse().unwrap_or(u32::MAX))
    }

    /// What follows a `(`. `None` if it only sets flags.
    fn group(&mut self, depth: usize) -> Parsed<Option<Node>> {
        let outer = self.flags;
        if self.eat("?P<") || self.eat("?<") {
            let name = self.until(">").unwrap_or_default();
            let is_word = !name.is_empty() && name.bytes().all(|it| it == b'_' || it.is_ascii_alphanumeric());
            if !is_word || !self.names.insert(name) {
                return Err(Syntax("a look-behind, or a group with an invalid or repeated name"));
            }
        } else if self.eat("?") && self.set_flags()? == ')' {
            return Ok(None);
        }
        let node = self.alternatives(depth + 1)?;
        self.flags = outer;
        if self.eat(")") {
            Ok(Some(Node { depth: node.depth + 1, ..node }))
        } else {
            Err(Syntax("a ( without a )"))
        }
    }

    /// Returns the character that ends them.
    fn set_flags(&mut self) -> Parsed<char> {
        let mut is_on = true;
        loop {
            match self.next() {
                Some('i') => self.flags.ignores_case = is_on,
                Some('m') => self.flags.is_multi_line = is_on,
                Some('s') => self.flags.dot_matches_newline = is_on,
                Some('U') => {}
                Some('-') if is_on && !self.rest.starts_with([':', ')']) => is_on = false,
                Some(end @ (':' | ')')) => return Ok(end),
                _ => return Err(Syntax("a look-ahead, or an unknown flag")),
            }
        }
    }

    fn atom(&mut self) -> Parsed<Node> {
        let looks = [
            ("^", if self.flags.is_multi_line { Look::StartLF } else { Look::Start }),
            ("$", if self.flags.is_multi_line { Look::EndLF } else { Look::End }),
            (r"\A", Look::Start),
            (r"\z", Look::End),
            (r"\b", Look::WordAscii),
            (r"\B", Look::WordAsciiNegate),
        ];
        if let Some((_, look)) = looks.into_iter().find(|(text, _)| self.eat(text)) {
            return Ok(Node::look(look));
        }
        let class = if self.eat(".") {
            let newline = classes::range('\n'.into(), '\n'.into());
            negated_if(true, if self.flags.dot_matches_newline { ClassUnicode::empty() } else { newline })
        } else if self.eat("[") {
            self.brackets()?
        } else if let Some(class) = self.escaped_class()? {
            class
        } else {
            return self.character().and_then(|code| self.literal(code));
        };
        Ok(self.leaf(class))
    }

    fn literal(&mut self, code: u32) -> Parsed<Node> {
        self.with_cases(classes::range(code, code)).map(|class| self.leaf(class))
    }

    fn leaf(&self, mut class: ClassUnicode) -> Node {
        if self.alphabet == Alphabet::Ascii {
            class.intersect(&classes::range(0, 0x7F));
        }
        Node { size: class.ranges().len().max(1), tree: Hir::class(Class::Unicode(class)), depth: 0 }
    }

    fn with_cases(&mut self, mut class: ClassUnicode) -> Parsed<ClassUnicode> {
        self.lookups += class.ranges().len();
        if self.flags.ignores_case {
            self.lookups += classes::fold(&mut class);
        }
        if self.lookups <= MAX_SIZE { Ok(class) } else { Err(TooLarge) }
    }

    /// What follows a `[`. A `]` in the first place is a literal.
    fn brackets(&mut self) -> Parsed<ClassUnicode> {
        let (is_negated, mut ranges) = (self.eat("^"), Vec::new());
        loop {
            ranges.extend_from_slice(self.bracket_item()?.ranges());
            if self.eat("]") {
                return Ok(negated_if(is_negated, ClassUnicode::new(ranges)));
            }
        }
    }

    fn bracket_item(&mut self) -> Parsed<ClassUnicode> {
        if self.rest.starts_with("[:") {
            if let Some(name) = self.until(":]") {
                return self.named_class(name.get(2..).unwrap_or_default(), classes::posix);
            }
            // The search has read all the rest.
            self.lookups += self.rest.len() / 16;
        }
        if let Some(class) = self.escaped_class()? {
            return Ok(class);
        }
        let first = self.character()?;
        let last = if !self.rest.starts_with("-]") && self.eat("-") { self.character()? } else { first };
        if first <= last {
            self.with_cases(classes::range(first, last))
        } else {
            Err(Syntax("a range in the wrong order"))
        }
    }

    /// A class such as `\d` or `\p{L}`, if one comes next.
    fn escaped_class(&mut self) -> Parsed<Option<ClassUnicode>> {
        let &[b'\\', letter, ..] = self.rest.as_bytes() else { return Ok(None) };
        let class = if self.eat(r"\p") || self.eat(r"\P") {
            let name = if self.eat("{") { self.until("}") } else { self.take(1) };
            self.named_class(name.unwrap_or_default(), classes::unicode)?
        } else if let Some(class) = classes::perl(letter.to_ascii_lowercase().into()) {
            self.take(2);
            self.with_cases(class)?
        } else {
            return Ok(None);
        };
        Ok(Some(negated_if(letter.is_ascii_uppercase(), class)))
    }

    fn named_class(&mut self, name: &str, find: fn(&str) -> Option<ClassUnicode>) -> Parsed<ClassUnicode> {
        let class = find(name.strip_prefix('^').unwrap_or(name)).ok_or(Syntax("an unknown class"))?;
        Ok(negated_if(name.starts_with('^'), self.with_cases(class)?))
    }

    /// The code point of a character, which may be escaped.
    fn character(&mut self) -> Parsed<u32> {
        match self.next().ok_or(Syntax("a [ without a ]"))? {
            '\\' => self.escape().ok_or(Syntax("an invalid escape, or a back-reference")),
            plain => Ok(plain.into()),
        }
    }

    fn escape(&mut self) -> Option<u32> {
        let octal_digits = self.rest.bytes().take(3).take_while(|it| matches!(it, b'0'..=b'7')).count();
        if octal_digits > 1 || self.rest.starts_with('0') {
            return u32::from_str_radix(self.take(octal_digits)?, 8).ok();
        }
        Some(match self.next()? {
            'x' => {
                let digits = if self.eat("{") { self.until("}") } else { self.take(2) };
                let code = u32::from_str_radix(digits.filter(|it| !it.starts_with('+'))?, 16).ok()?;
                (code <= u32::from(char::MAX)).then_some(code)?
            }
            'a' => 0x07,
            't' => 0x09,
            'n' => 0x0A,
            'v' => 0x0B,
            'f' => 0x0C,
            'r' => 0x0D,
            other if other.is_ascii_alphanumeric() => return None,
            other => other.into(),
        })
    }
}

fn negated_if(is_negated: bool, mut class: ClassUnicode) -> ClassUnicode {
    if is_negated {
        class.negate();
    }
    class
}
