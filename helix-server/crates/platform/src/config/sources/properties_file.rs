//! Parses Kafka's `server.properties`: `name=value` on each line, as Java reads it.

use std::path::Path;

use super::file::Contents;
use crate::config::{ConfigError, ConfigErrors, Given};
use crate::secrets::is_secret;
use crate::text_file;

/// Reads a file of properties that is not a node's configuration, such as a client's.
///
/// # Errors
/// If the file can't be read, or Java would read a value that nobody can mean.
pub fn read_properties(path: &Path) -> Result<Vec<Given>, ConfigErrors> {
    let text = text_file::read(path).map_err(|source| {
        ConfigErrors(vec![ConfigError::FileUnreadable { path: path.to_owned(), source }])
    })?;
    let Contents { given, problems } = read(path, &text).with_encoding_checked();
    if problems.is_empty() { Ok(given) } else { Err(ConfigErrors(problems)) }
}

pub(super) fn read(path: &Path, text: &str) -> Contents {
    let mut contents = Contents::default();
    let mut lines = text.lines().enumerate();
    while let Some((at, first)) = lines.next() {
        let first = first.trim_start();
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let (mut whole, mut swallows_secret) = (first.to_owned(), false);
        while is_continued(&whole) {
            whole.pop();
            let Some((_, next)) = lines.next() else { break };
            swallows_secret |= is_secret(&split(next.trim_start()).0) && next.contains(['=', ':']);
            whole.push_str(next.trim_start());
        }
        let (name, value) = split(&whole);
        let after_name = whole.trim_start_matches(|one: char| !one.is_whitespace() && !"=:".contains(one));
        let is_assignment = after_name.trim_start().starts_with(['=', ':']);
        let new = if is_assignment { Given::in_file } else { Given::on_bare_line };
        let given = new(path, at + 1, name, unquoted(value.trim()).to_owned());
        let swallowed = (swallows_secret && !is_secret(&given.name)).then(|| {
            "a backslash at the end of the line makes the next property a part of this value: remove it"
                .to_owned()
        });
        match swallowed.or_else(|| misread(&given)) {
            Some(reason) => contents.problems.push(ConfigError::InFile { place: given.place, reason }),
            None => contents.given.push(given),
        }
    }
    contents
}

/// Explains why the operator cannot mean the value that Java would read here.
fn misread(given: &Given) -> Option<String> {
    let value = &given.value;
    // The value of an unknown name may be a secret, so the reasons quote nothing.
    if is_secret(&given.name) {
        None
    } else if value.contains([' ', '\t'])
        && value.split_whitespace().skip(1).any(|word| word.starts_with('#'))
    {
        Some("the value contains a comment: put the comment on a line of its own".to_owned())
    } else if value.contains("${") {
        Some("the value contains a variable, which Helix does not replace: write the value itself".to_owned())
    } else {
        None
    }
}

/// Whether a line ends with a backslash that is not itself escaped.
fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a line into name and value. The name ends at the first `=`, `:` or blank.
fn split(line: &str) -> (String, String) {
    let (mut name, mut rest) = (String::new(), line.chars());
    while let Some(next) = rest.clone().next() {
        if next == '=' || next == ':' || next.is_whitespace() {
            break;
        }
        rest.next();
        name.push(if next == '\\' { escaped(&mut rest) } else { next });
    }
    let rest = rest.as_str().trim_start();
    let mut rest = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start().chars();
    let mut value = String::new();
    while let Some(next) = rest.next() {
        value.push(if next == '\\' { escaped(&mut rest) } else { next });
    }
    (name, value)
}

/// Reads the rest of an escape sequence after its backslash.
fn escaped(rest: &mut std::str::Chars<'_>) -> char {
    match rest.next() {
        Some('t') => '\t',
        Some('n') => '\n',
        Some('r') => '\r',
        Some('f') => '\u{c}',
        Some('u') => {
            let digits: String = rest.by_ref().take(4).collect();
            u32::from_str_radix(&digits, 16)
                .ok()
                .and_then(char::from_u32)
                .unwrap_or(char::REPLACEMENT_CHARACTER)
        }
        Some(other) => other,
        None => '\\',
    }
}

/// Removes quotes around a value: they are never meant as part of it.
fn unquoted(value: &str) -> &str {
    let inner = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_parsed_like_in_java() {
        let text = "# a comment\n! another\n\n  num.partitions = 3\nbroker.rack:a\\u0020b\nlog.dirs /x\n\
                    log.cleanup.policy=delete,\\\n    compact\nis.empty=\nquoted=\"/y\"\nlast\\=one=1";
        let contents = read(Path::new("server.properties"), text);
        assert!(contents.problems.is_empty());
        let shown = |given: &Given| format!("{} {}={}", given.place, given.name, given.value);
        let shown: Vec<String> = contents.given.iter().map(shown).collect();
        assert_eq!(
            shown,
            [
                "server.properties:4: num.partitions num.partitions=3",
                "server.properties:5: broker.rack broker.rack=a b",
                "server.properties:6: log.dirs log.dirs=/x",
                "server.properties:7: log.cleanup.policy log.cleanup.policy=delete,compact",
                "server.properties:9: is.empty is.empty=",
                "server.properties:10: quoted quoted=/y",
                "server.properties:11: (a line that is not name=value; to continue a value, end the line \
                 before with a backslash) last=one=1",
            ]
        );
    }

    #[test]
    fn a_comment_after_a_value_is_an_error() {
        let contents =
            read(Path::new("p"), "broker.rack=a # the first one\nlog.dirs=/x\t# data\nnode.id=${ID}");
        assert!(contents.given.is_empty());
        let problems: Vec<String> = contents.problems.iter().map(ToString::to_string).collect();
        for (problem, start) in
            problems.iter().zip(["p:1: broker.rack: ", "p:2: log.dirs: ", "p:3: node.id: "])
        {
            assert!(problem.starts_with(start), "{problem}");
        }
        assert_eq!(problems.len(), 3);
    }
}
