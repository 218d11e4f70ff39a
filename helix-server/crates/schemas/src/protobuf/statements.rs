//! Splits a valid `.proto` file into statements that keep their comments, so that they can be rearranged.

use std::fmt::{self, Display};

use super::syntax::{TOKEN, is_comment};

#[derive(Default)]
pub(super) struct Statement<'a> {
    /// From the end of the previous one to its `;` or `{`.
    pub(super) head: &'a str,
    /// The tokens of that.
    pub(super) words: Vec<&'a str>,
    pub(super) body: Vec<Self>,
    /// From the end of its body to its `}`.
    pub(super) tail: &'a str,
}

impl<'a> Statement<'a> {
    /// The file, as a statement without a head. Compiling it has limited its size and depth.
    pub(super) fn of_file(text: &'a str) -> Self {
        let (mut open, mut current, mut words) = (Vec::new(), Self::default(), Vec::new());
        let (mut start, mut value_depth) = (0, 0_usize);
        for token in TOKEN.find_iter(text).filter(|it| !is_comment(it.as_str())) {
            let mut take_text = || {
                let end = token.end() + rest_of_line(&text[token.end()..]);
                &text[std::mem::replace(&mut start, end)..end]
            };
            words.push(token.as_str());
            match token.as_str() {
                "[" => value_depth += 1,
                "{" if value_depth > 0 || words[0] == "option" => value_depth += 1,
                "]" | "}" if value_depth > 0 => value_depth -= 1,
                ";" | "{" if value_depth == 0 => {
                    let new =
                        Self { head: take_text(), words: std::mem::take(&mut words), ..Self::default() };
                    match token.as_str() {
                        ";" => current.body.push(new),
                        _ => open.push(std::mem::replace(&mut current, new)),
                    }
                }
                "}" => {
                    let Some(mut outer) = open.pop() else { continue };
                    outer.body.push(Self { tail: take_text(), ..current });
                    (current, words) = (outer, Vec::new());
                }
                _ => {}
            }
        }
        // Nothing may get lost if the compiler has read an option in another way.
        if open.is_empty() {
            Self { tail: &text[start..], ..current }
        } else {
            Self { tail: text, ..Self::default() }
        }
    }

    /// Whether this holds for it, or for any statement in it.
    pub(super) fn has(&self, test: fn(&Self) -> bool) -> bool {
        test(self) || self.body.iter().any(|it| it.has(test))
    }
}

impl Display for Statement<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.head)?;
        self.body.iter().try_for_each(|it| it.fmt(f))?;
        f.write_str(self.tail)
    }
}

/// The length of the line, unless it has more than a comment.
fn rest_of_line(text: &str) -> usize {
    let rest = text.trim_start_matches([' ', '\t', '\r']);
    if rest.starts_with("//") || rest.starts_with('\n') { text.find('\n').map_or(0, |at| at + 1) } else { 0 }
}
