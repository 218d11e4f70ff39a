//! Reads the configuration file: TOML with flat (`"num.partitions" = 3`) or dotted keys (`num.partitions =
//! 3`), or Kafka's `server.properties`.

use std::path::Path;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::properties_file;
use crate::config::{ConfigError, Given};
use crate::ordered::OrderBy;
use crate::text_file;

/// The settings in a file, and its errors.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) given: Vec<Given>,
    pub(super) problems: Vec<ConfigError>,
}

pub(super) fn read(path: &Path) -> Contents {
    let text = match text_file::read(path) {
        Ok(text) => text,
        Err(source) => {
            let problems = vec![ConfigError::FileUnreadable { path: path.to_owned(), source }];
            return Contents { given: Vec::new(), problems };
        }
    };
    parse(path, &text).with_encoding_checked()
}

impl Contents {
    /// The encoding matters only in names and values, not in comments.
    pub(super) fn with_encoding_checked(mut self) -> Self {
        let is_misread = |given: &&Given| {
            [&given.name, &given.value].iter().any(|text| text.contains(char::REPLACEMENT_CHARACTER))
        };
        self.problems.extend(self.given.iter().filter(is_misread).map(|given| ConfigError::InFile {
            place: given.place.clone(),
            reason: "some characters are in another encoding: save the file as UTF-8".to_owned(),
        }));
        self
    }
}

/// Parses a file as TOML if possible: a file that is valid in both formats means the same in both.
fn parse(path: &Path, text: &str) -> Contents {
    let as_toml = read_toml(path, text);
    let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
    let looks_like_toml = || {
        let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        lines.any(|line| line.starts_with('[') || line.ends_with(['"', '\'']))
    };
    let is_toml = as_toml.problems.is_empty()
        || extension.eq_ignore_ascii_case("toml")
        || !extension.eq_ignore_ascii_case("properties") && looks_like_toml();
    if is_toml { as_toml } else { properties_file::read(path, text) }
}

fn read_toml(path: &Path, text: &str) -> Contents {
    let (table, errors) = DeTable::parse_recoverable(text);
    let mut reader = TomlReader { path, text, given: Vec::new(), problems: Vec::new() };
    for error in errors {
        let line = line(text, error.span().map_or(0, |span| span.start));
        let reason = format!("not valid TOML: {}", error.message());
        let place = format!("{}:{line}", path.display());
        reader.problems.push((line, ConfigError::InFile { place, reason }));
    }
    reader.flatten("", table.get_ref());
    // The table is sorted by name. Report in the order of lines.
    reader.given.order_by_key(|(line, _)| *line);
    reader.problems.order_by_key(|(line, _)| *line);
    Contents {
        given: reader.given.into_iter().map(|(_, given)| given).collect(),
        problems: reader.problems.into_iter().map(|(_, problem)| problem).collect(),
    }
}

/// The line number of a byte.
fn line(text: &str, at: usize) -> usize {
    text.as_bytes()[..at.min(text.len())].iter().filter(|byte| **byte == b'\n').count() + 1
}

struct TomlReader<'a> {
    path: &'a Path,
    text: &'a str,
    /// The settings with their lines.
    given: Vec<(usize, Given)>,
    problems: Vec<(usize, ConfigError)>,
}

impl TomlReader<'_> {
    /// Joins the names of nested tables: `[log.retention]` with `ms` in it is `log.retention.ms`.
    fn flatten(&mut self, prefix: &str, table: &DeTable<'_>) {
        for (key, value) in table {
            let name = if prefix.is_empty() {
                key.get_ref().to_string()
            } else {
                format!("{prefix}.{}", key.get_ref())
            };
            if let DeValue::Table(inner) = value.get_ref() {
                self.flatten(&name, inner);
                continue;
            }
            let line = line(self.text, key.span().start);
            match scalar(value.get_ref()).or_else(|| list(value.get_ref())) {
                Some(value) => self.given.push((line, Given::in_file(self.path, line, name, value))),
                None => {
                    let place = format!("{}:{line}: {name}", self.path.display());
                    let found = value.get_ref().type_str();
                    let reason =
                        format!("it must be text, a number, true or false, not a {found}: put it in quotes");
                    self.problems.push((line, ConfigError::InFile { place, reason }));
                }
            }
        }
    }
}

fn scalar(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => {
            let plain = i64::from_str_radix(number.as_str(), number.radix());
            Some(plain.map_or_else(|_| number.to_string(), |plain| plain.to_string()))
        }
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(truth) => Some(truth.to_string()),
        DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

/// Converts a list into text with commas, which is the form in all other sources.
fn list(value: &DeValue<'_>) -> Option<String> {
    let DeValue::Array(values) = value else { return None };
    let words: Option<Vec<String>> = values.iter().map(Spanned::get_ref).map(scalar).collect();
    Some(words?.join(","))
}
