//! Numbers and times in sentences.

/// `1 node`, `2 nodes`.
pub(super) fn plural(count: usize, word: &str) -> String {
    format!("{count} {word}{}", if count == 1 { "" } else { "s" })
}

/// A time that has passed, to the second or minute.
pub(super) fn span(time_ms: i64) -> String {
    match usize::try_from(time_ms / 1000).unwrap_or(0) {
        seconds @ ..120 => plural(seconds, "second"),
        seconds => plural(seconds / 60, "minute"),
    }
}

/// A time that is still growing. The text seldom changes, because screen readers repeat it then.
pub(super) fn age(age_ms: i64) -> String {
    match age_ms / 60_000 {
        ..1 => "less than a minute".to_owned(),
        1 => "a minute".to_owned(),
        minutes => format!("{minutes} minutes"),
    }
}

/// Log messages and reasons begin in lower case.
pub(super) fn sentence_case(text: &str) -> String {
    let mut rest = text.chars();
    rest.next().map(|first| first.to_uppercase().to_string()).unwrap_or_default() + rest.as_str()
}
