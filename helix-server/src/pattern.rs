//! Regular expressions from clients. As in Kafka, one must match a whole name.

use regex::{Error, Regex, RegexBuilder};

/// The most memory of one compiled expression.
const MAX_COMPILED_BYTES: usize = 1 << 20;

pub(crate) fn compile(pattern: &str) -> Result<Regex, Error> {
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(MAX_COMPILED_BYTES).build();
    // By itself first: `a)|(b` would be valid between the parentheses.
    build(pattern)?;
    build(&format!("^(?:{pattern})$"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_valid_by_itself_and_matches_whole_names() {
        let pattern = compile("a|b+").unwrap();
        assert_eq!(["a", "bb", "ab", "ba"].map(|name| pattern.is_match(name)), [true, true, false, false]);
        assert!(compile("a)|(b").is_err() && compile("(a{1000}){1000}").is_err());
    }
}
