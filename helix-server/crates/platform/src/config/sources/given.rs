//! Values that the operator has set, and where, so that messages can name the place.

use std::path::Path;

use crate::config::ConfigError;

const HIDDEN_NAME: &str =
    "(a line that is not name=value; to continue a value, end the line before with a backslash)";

fn is_of_names(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '-' | '_')
}

/// The source of a value, in ascending order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A default of the container image.
    Image,
    /// The file of `--config`.
    File,
    /// A variable of the environment.
    Environment,
    /// `--set name=value`.
    Set,
    /// The setting's own flag.
    Flag,
}

/// A value that the operator has set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Given {
    /// The source, which decides the precedence.
    pub source: Source,
    /// Name of a property or setting.
    pub name: String,
    /// The value as text.
    pub value: String,
    /// Where it was set, in the operator's terms.
    pub place: String,
}

impl Given {
    /// A value of the setting's own flag.
    pub fn by_flag(name: &str, value: impl Into<String>) -> Self {
        Self { source: Source::Flag, name: name.to_owned(), value: value.into(), place: format!("--{name}") }
    }

    /// A value of `--set`.
    pub fn by_set(name: &str, value: &str) -> Self {
        let (name, value) = (name.trim().to_owned(), value.trim().to_owned());
        Self { source: Source::Set, place: format!("--set {name}"), name, value }
    }

    /// A value on a line of a file.
    pub(super) fn in_file(path: &Path, line: usize, name: String, value: String) -> Self {
        // A stray line of a key or a password is read as a name.
        let has_value = !value.trim_matches('=').is_empty();
        let is_name = name.chars().all(is_of_names) && (has_value || name.contains(['.', '-']));
        let place = format!("{}:{line}: {}", path.display(), if is_name { &name } else { HIDDEN_NAME });
        Self { source: Source::File, name, value, place }
    }

    /// The same for a line without `=` or `:`, which may be a stray password.
    pub(super) fn on_bare_line(path: &Path, line: usize, name: String, value: String) -> Self {
        if name.contains('.') && !value.is_empty() {
            return Self::in_file(path, line, name, value);
        }
        Self { source: Source::File, name, value, place: format!("{}:{line}: {HIDDEN_NAME}", path.display()) }
    }

    /// The same value under another name.
    pub(super) fn renamed(&self, name: &str, value: impl Into<String>) -> Self {
        Self { name: name.to_owned(), value: value.into(), ..self.clone() }
    }
}

/// Parses the `name=value` of `--set`.
///
/// # Errors
/// If there is no `=`.
pub fn parse_assignment(text: &str) -> Result<Given, ConfigError> {
    // What follows the name may be a secret, even one with `=` in it.
    let name_alone = text.trim().split(|character| !is_of_names(character)).next().unwrap_or_default();
    let assignment = text.split_once('=').filter(|(name, _)| name.trim() == name_alone);
    let (name, value) =
        assignment.ok_or_else(|| ConfigError::NotAnAssignment { text: name_alone.to_owned() })?;
    Ok(Given::by_set(name, value))
}
