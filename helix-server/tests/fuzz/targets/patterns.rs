//! Regular expressions of clients. The first line is the pattern, and the rest is a name. A `#` in front of
//! either repeats it up to the greatest length.

use helix_kafka::pattern::match_pattern;

use super::cost::at_most;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "patterns", run, seeds };

fn expanded(text: &str) -> String {
    text.strip_prefix('#').map_or_else(|| text.to_owned(), |part| part.repeat((32 << 10) / part.len().max(1)))
}

fn run(input: &[u8]) {
    let input = String::from_utf8_lossy(input);
    let (pattern, name) = input.split_once('\n').unwrap_or((&input, ""));
    let (pattern, name) = (expanded(pattern), expanded(name));
    let answers =
        [true, false].map(|is_topic| at_most(32 << 20, 2000, || match_pattern(&pattern, &name, is_topic)));
    if let [Some(as_topic), Some(as_id)] = answers {
        assert!(as_topic == as_id || !name.is_ascii());
    }
}

fn seeds() -> Vec<Vec<u8>> {
    [
        "(?i)^(?P<n>a|[[:^upper:]\\x{e9}\\056])+?\\b\\P{Greek}$\nAa.",
        "(.*a.{999}){9}\n#ab",
        "(a{1000}){1000}\na",
        "#(?i)[\\s\\S\\pL]\na",
        "#(\n",
    ]
    .map(Vec::from)
    .into()
}
