//! The result of a run: as text for a terminal, and as a table in a page.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::io;
use std::path::Path;

use super::difference::Difference;
use super::explain::{Explanation, Kind};

/// The names in the markers of the parts of the page that are written here; the rest is left unchanged.
const WITH_RIGHTS: &str = "differential";
const WITHOUT_RIGHTS: &str = "differential without rights";
const NEW_PAGE: &str = "# Compatibility\n\n";
/// The largest number of names in a cell of the table.
const NAMES_SHOWN: usize = 3;
/// The largest number of characters of each name.
const NAME_CHARACTERS: usize = 40;

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// The number of responses compared.
    pub(super) responses: usize,
    /// The release of Apache Kafka, if it is known.
    pub(super) kafka_version: Option<String>,
    /// APIs that Helix supports but the script does not test.
    pub(super) without_cases: Vec<String>,
    /// Whether the whole script was run, with all rights. Only then are unused explanations reported.
    pub(super) whole: bool,
    /// Whether the clients lacked rights.
    pub(super) without_rights: bool,
    explained: Vec<(Explanation, Vec<Difference>)>,
    unexplained: Vec<Difference>,
}

impl Report {
    pub(super) fn new(differences: Vec<Difference>, explanations: Vec<Explanation>) -> Self {
        let mut explained: Vec<_> = explanations.into_iter().map(|one| (one, Vec::new())).collect();
        let mut unexplained = Vec::new();
        for difference in differences {
            match explained.iter_mut().find(|(explanation, _)| explanation.explains(&difference)) {
                Some((_, differences)) => differences.push(difference),
                None => unexplained.push(difference),
            }
        }
        Self {
            responses: 0,
            kafka_version: None,
            without_cases: Vec::new(),
            whole: true,
            without_rights: false,
            explained,
            unexplained,
        }
    }

    /// The number of differences without an explanation.
    pub fn unexplained(&self) -> usize {
        self.unexplained.len()
    }

    /// Writes the table to a page, between its markers. Creates the page, or appends the markers, if they do
    /// not exist.
    ///
    /// # Errors
    /// If the page can't be read or written.
    pub fn write_into(&self, path: &Path) -> io::Result<()> {
        let page = match fs::read_to_string(path) {
            Ok(page) => page,
            Err(error) if error.kind() == io::ErrorKind::NotFound => NEW_PAGE.to_owned(),
            Err(error) => return Err(error),
        };
        let part = if self.without_rights { WITHOUT_RIGHTS } else { WITH_RIGHTS };
        fs::write(path, insert_table(&page, part, &self.table()))
    }

    fn introduction(&self) -> String {
        let version = self.kafka_version.as_deref().unwrap_or("(unknown version)");
        if self.without_rights {
            return format!(
                "## Differences for a client without rights\n\n\
                 This section is written by `scripts/differential --without-rights`. Helix and Apache Kafka {version} enforce ACLs. \
                 One client has no right at all. For transactions and groups of the consumer protocol, further clients lack one right each. \
                 {} responses were compared, and {} fields differ without an explanation.\n",
                self.responses,
                self.unexplained.len()
            );
        }
        format!(
            "## Differences from Apache Kafka\n\n\
             This section is written by `scripts/differential`, which sends the same requests to a Helix node and an Apache Kafka {version} \
             node and compares the responses field by field: {} responses, every version of every API below. It ignores addresses, times, random ids, \
             the wording of messages and the order of lists.\n",
            self.responses
        )
    }

    /// One row for each reason, which several explanations may share.
    fn rows(&self, kind: Kind) -> Vec<String> {
        let mut reasons: Vec<(&str, Vec<&Difference>)> = Vec::new();
        let used = self.explained.iter().filter(|(one, found)| one.kind == kind && !found.is_empty());
        for (explanation, found) in used {
            let why = explanation.why.as_str();
            match reasons.iter_mut().find(|(known, _)| *known == why) {
                Some((_, all)) => all.extend(found),
                None => reasons.push((why, found.iter().collect())),
            }
        }
        reasons.iter().map(|(why, found)| row(why, found)).collect()
    }

    fn table(&self) -> String {
        let mut out = self.introduction();
        for (kind, title) in [(Kind::Gap, "To be closed"), (Kind::Deliberate, "Deliberate")] {
            let rows = self.rows(kind);
            if !rows.is_empty() {
                out +=
                    &format!("\n### {title}\n\n| API | Versions | Request | Field | Helix | Kafka | Why |\n");
                out += &format!("|--|--|--|--|--|--|--|\n{}\n", rows.join("\n"));
            }
        }
        if !self.unexplained.is_empty() {
            out += "\n### Without an explanation\n\n";
            self.unexplained
                .iter()
                .for_each(|one| out += &format!("* {}\n", one.to_string().replace('|', "\\|")));
        }
        out
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for difference in &self.unexplained {
            writeln!(f, "  DIFFERENT  {difference}")?;
        }
        for (explanation, found) in &self.explained {
            if found.is_empty() && self.whole {
                writeln!(
                    f,
                    "  NO LONGER  {} {} {}: {}",
                    explanation.api, explanation.case, explanation.field, explanation.why
                )?;
            }
        }
        for api in &self.without_cases {
            writeln!(f, "  NO CASES   {api} is supported, but the script does not test it")?;
        }
        let explained: usize = self.explained.iter().map(|(_, found)| found.len()).sum();
        writeln!(
            f,
            "  {} responses compared; {explained} fields differ for known reasons, {} for unknown ones",
            self.responses,
            self.unexplained.len()
        )
    }
}

/// A row of the table: one reason with all differences that it explains.
fn row(why: &str, found: &[&Difference]) -> String {
    let versions: BTreeSet<i16> = found.iter().map(|one| one.version).collect();
    let versions = match (versions.first(), versions.last()) {
        (Some(first), Some(last)) if first != last => format!("{first} to {last}"),
        (Some(only), _) => only.to_string(),
        _ => String::new(),
    };
    let names = |of: &dyn Fn(&Difference) -> String| {
        let all: BTreeSet<String> = found.iter().copied().map(of).collect();
        let mut shown: Vec<String> = all.iter().take(NAMES_SHOWN).map(|name| cut(name)).collect();
        if all.len() > NAMES_SHOWN {
            shown.push(format!("and {} more", all.len() - NAMES_SHOWN));
        }
        shown.join("; ").replace('|', "\\|").replace('<', "&lt;")
    };
    // All of them, because readers search the page for an API.
    let apis: BTreeSet<&str> = found.iter().map(|one| one.api.as_str()).collect();
    let cells = [
        apis.into_iter().collect::<Vec<_>>().join("; "),
        versions,
        names(&|one| one.case.clone()),
        names(&|one| generalise(&one.field.field)),
        names(&|one| one.field.helix.clone()),
        names(&|one| one.field.kafka.clone()),
        why.to_owned(),
    ];
    format!("| {} |", cells.join(" | "))
}

/// Truncates a text that is too long for a cell.
fn cut(text: &str) -> String {
    match text.char_indices().nth(NAME_CHARACTERS) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

/// Removes the keys in brackets from a path.
fn generalise(path: &str) -> String {
    let mut out = String::new();
    let mut inside = false;
    for c in path.chars() {
        inside = match c {
            '[' => {
                out.push('[');
                true
            }
            ']' => false,
            _ => inside,
        };
        if !inside {
            out.push(c);
        }
    }
    out
}

/// Inserts the table into the page, between its markers.
fn insert_table(page: &str, part: &str, table: &str) -> String {
    let (begin, end) = (format!("<!-- {part}: begin -->"), format!("<!-- {part}: end -->"));
    let marked = format!("{begin}\n{table}{end}");
    let around = page.split_once(&begin).and_then(|(front, rest)| Some((front, rest.split_once(&end)?.1)));
    match around {
        Some((front, back)) => format!("{front}{marked}{back}"),
        None => format!("{}\n\n{marked}\n", page.trim_end()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::diff::FieldDifference;
    use super::*;

    fn difference(field: &str) -> Difference {
        let field = FieldDifference { field: field.into(), helix: "1".into(), kafka: "2".into() };
        Difference { api: "Fetch".into(), version: 4, case: "case".into(), field }
    }

    #[test]
    fn the_rest_of_a_page_is_unchanged() {
        const BEGIN: &str = "<!-- differential: begin -->";
        const END: &str = "<!-- differential: end -->";
        let once = insert_table("# Compatibility\n\nmine\n", WITH_RIGHTS, "table\n");
        assert_eq!(once, format!("# Compatibility\n\nmine\n\n{BEGIN}\ntable\n{END}\n"));
        let twice = insert_table(&format!("{once}\nafter\n"), WITH_RIGHTS, "other\n");
        assert_eq!(twice, format!("# Compatibility\n\nmine\n\n{BEGIN}\nother\n{END}\n\nafter\n"));
        assert!(insert_table(&twice, WITHOUT_RIGHTS, "denied\n").starts_with(&twice));
    }

    #[test]
    fn differences_without_an_explanation_are_counted() {
        let explanation: Explanation =
            toml::from_str("api = 'Fetch'\nfield = 'a[*]'\nkind = 'gap'\nwhy = 'because'").unwrap();
        let report = Report::new(vec![difference("a[x]"), difference("b")], vec![explanation]);
        assert_eq!(report.unexplained(), 1);
        let text = report.to_string();
        assert!(text.contains("DIFFERENT  Fetch v4 \"case\" b: Helix 1, Kafka 2"), "{text}");
        let table = report.table();
        assert!(table.contains("| Fetch | 4 | case | a[] | 1 | 2 | because |"), "{table}");
        assert!(table.contains("Without an explanation"), "{table}");
    }

    #[test]
    fn explanations_with_the_same_reason_share_a_row() {
        let explanations = [("a", "one"), ("b", "other"), ("c", "one")].map(|(field, why)| {
            let text = format!("api = 'Fetch'\nfield = '{field}'\nkind = 'gap'\nwhy = '{why}'");
            toml::from_str::<Explanation>(&text).unwrap()
        });
        let report = Report::new(["a", "b", "c"].map(difference).into(), explanations.into());
        assert_eq!(
            report.rows(Kind::Gap),
            ["| Fetch | 4 | case | a; c | 1 | 2 | one |", "| Fetch | 4 | case | b | 1 | 2 | other |"]
        );
    }

    #[test]
    fn an_unused_explanation_is_reported() {
        let explanation: Explanation = toml::from_str("api = 'X'\nkind = 'gap'\nwhy = 'because'").unwrap();
        assert!(Report::new(Vec::new(), vec![explanation]).to_string().contains("NO LONGER  X"));
    }
}
