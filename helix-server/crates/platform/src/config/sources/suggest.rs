//! Suggests the valid word that is most similar to a mistyped one, but never one with the opposite meaning.

use strsim::osa_distance;

/// How many characters of a mistyped word are compared. A client can send millions, and all known words are
/// shorter than this.
const MAX_COMPARED: usize = 100;
/// The most typing errors in a long word.
const MAX_TYPOS: usize = 4;

/// Pairs of words with opposite meanings.
const OPPOSITES: &[(&str, &str)] = &[
    ("after", "before"),
    ("allow", "deny"),
    ("async", "fsync"),
    ("create", "delete"),
    ("disable", "enable"),
    ("disabled", "enabled"),
    ("exclude", "include"),
    ("first", "last"),
    ("follower", "leader"),
    ("max", "min"),
    ("maximum", "minimum"),
    ("off", "on"),
    ("receive", "send"),
];
/// Units at the end of a name. A value has another meaning in another unit.
const UNITS: &[&str] = &[
    "bytes", "kb", "kib", "mb", "mib", "gb", "gib", "ms", "s", "sec", "secs", "seconds", "minutes", "mins",
    "hours", "days", "weeks",
];
/// Prefixes that negate a word.
const NEGATIONS: &[&str] = &["a", "anti", "de", "dis", "in", "no", "non", "not", "un"];

/// The most similar of `names`, if there is exactly one.
pub(crate) fn nearest(name: &str, names: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    let name = normal(&name.trim_start_matches('-').chars().take(MAX_COMPARED).collect::<String>());
    let typos = (name.len() / 4).clamp(1, MAX_TYPOS);
    let (mut best, mut found) = (typos + 1, None);
    for candidate in names {
        let Some(distance) = distance(&name, &normal(candidate), typos) else { continue };
        if distance < best {
            (best, found) = (distance, Some(candidate));
        } else if distance == best && found != Some(candidate) {
            // Two names are equally similar, so suggest neither.
            found = None;
        }
    }
    found
}

/// Formats a suggestion for the end of an error message.
pub(crate) fn hint(nearest: Option<&str>) -> String {
    nearest.map(|nearest| format!("; did you mean {nearest}?")).unwrap_or_default()
}

/// Guesses the meaning of a text in place of `true` or `false`.
pub(crate) fn truth(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "0" | "disable" | "disabled" | "n" | "never" | "no" | "none" | "off" => return Some(false),
        "1" | "always" | "enable" | "enabled" | "on" | "y" | "yes" => return Some(true),
        _ => {}
    }
    let word: String = text.chars().take(MAX_COMPARED).collect::<String>().to_ascii_lowercase();
    // The first letter must match: "untrue" is more similar to "true" than to "false".
    let meant = |meant: &str| word.starts_with(&meant[..1]) && osa_distance(&word, meant) <= 2;
    match (meant("true"), meant("false")) {
        (true, false) => Some(true),
        (false, true) => Some(false),
        _ => None,
    }
}

fn normal(name: &str) -> String {
    name.replace(['_', '-'], ".").to_ascii_lowercase()
}

/// The number of typing errors between the two, unless there are too many or one of them changes the meaning.
fn distance(name: &str, candidate: &str, typos: usize) -> Option<usize> {
    let is_part = |part: &str, whole: &str| {
        part.contains('.') && whole.strip_suffix(part).is_some_and(|rest| rest.ends_with('.'))
    };
    let distance = if is_part(name, candidate) || is_part(candidate, name) {
        1
    } else if name.len().abs_diff(candidate.len()) > typos {
        return None;
    } else {
        osa_distance(name, candidate)
    };
    (distance <= typos && !is_opposite(name, candidate) && !is_in_another_unit(name, candidate))
        .then_some(distance)
}

fn is_in_another_unit(name: &str, candidate: &str) -> bool {
    let unit = |name: &str| UNITS.iter().position(|unit| name.rsplit('.').next() == Some(*unit));
    matches!((unit(name), unit(candidate)), (Some(written), Some(meant)) if written != meant)
}

/// Whether a word in one name is the opposite of a word in the other.
fn is_opposite(name: &str, candidate: &str) -> bool {
    let only_in = |one: &str, other: &str| -> Vec<String> {
        let others: Vec<&str> = other.split('.').collect();
        one.split('.').filter(|word| !others.contains(word)).map(str::to_owned).collect()
    };
    let (written, meant) = (only_in(name, candidate), only_in(candidate, name));
    let negates = |word: &String| NEGATIONS.contains(&word.as_str());
    written.iter().any(negates)
        || meant.iter().any(negates)
        || written.iter().any(|written| meant.iter().any(|meant| are_opposites(written, meant)))
}

fn are_opposites(written: &str, meant: &str) -> bool {
    let negated = |word: &str, by: &str| NEGATIONS.iter().any(|no| word.strip_prefix(no) == Some(by));
    // The opposite may be mistyped too, so a word that is at least as similar to it counts as the opposite.
    let nearer_to = |opposite: &str| osa_distance(written, opposite) <= osa_distance(written, meant);
    negated(written, meant)
        || negated(meant, written)
        || OPPOSITES
            .iter()
            .any(|(one, other)| (meant == *one && nearer_to(other)) || (meant == *other && nearer_to(one)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typing_errors_are_recognised() {
        let names = || ["retention.ms", "segment.ms", "log.retention.hours", "data-dir"].into_iter();
        assert_eq!(nearest("--retention_mss", names()), Some("retention.ms"));
        assert_eq!(nearest("log.rentention.hours", names()), Some("log.retention.hours"));
        assert_eq!(nearest("retention.hours", names()), Some("log.retention.hours"));
        assert_eq!(nearest("DATA_DIR", names()), Some("data-dir"));
        assert_eq!(nearest("colour", names()), None);
        // Comparing the whole text would take minutes.
        assert_eq!(nearest(&"segment.mss".repeat(10_000_000), names()), None);
    }

    #[test]
    fn opposites_are_never_suggested() {
        let suggested = |name: &str, known: &'static str| nearest(name, [known].into_iter());
        for (name, known) in [
            ("auto.create.topics.disable", "auto.create.topics.enable"),
            ("auto.create.topics.disabel", "auto.create.topics.enable"),
            ("no.auto.create.topics.enable", "auto.create.topics.enable"),
            ("auto.delete.topics.enable", "auto.create.topics.enable"),
            ("clean.leader.election.enable", "unclean.leader.election.enable"),
            ("group.max.session.timeout.ms", "group.min.session.timeout.ms"),
            ("log.message.timestamp.befor.max.ms", "log.message.timestamp.after.max.ms"),
            ("log.retention.days", "log.retention.ms"),
            ("log.retention.gb", "log.retention.ms"),
            ("helix.election.timeout.s", "helix.election.timeout.ms"),
            ("async", "fsync"),
            ("nofsync", "fsync"),
            ("compressed", "uncompressed"),
        ] {
            assert_eq!(suggested(name, known), None, "{name}");
        }
        let sessions = ["group.min.session.timeout.ms", "group.max.session.timeout.ms"];
        assert_eq!(nearest("group.mx.session.timeout.ms", sessions.into_iter()), Some(sessions[1]));
        assert_eq!(
            nearest("group.m.session.timeout.ms", sessions.into_iter()),
            None,
            "both are equally similar"
        );
    }

    #[test]
    fn words_for_false_are_never_read_as_true() {
        for text in ["flase", "fals", "FALSCH", "no", "off", "0", "disabled"] {
            assert_eq!(truth(text), Some(false), "{text}");
        }
        for text in ["treu", "ture", "yes", "on", "1", "TRUEE"] {
            assert_eq!(truth(text), Some(true), "{text}");
        }
        for text in ["untrue", "nottrue", "perhaps", ""] {
            assert_eq!(truth(text), None, "{text}");
        }
    }
}
