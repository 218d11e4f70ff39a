//! Errors in a configuration, with which the server does not start.

use std::fmt;
use std::path::PathBuf;

use thiserror::Error;

use super::sources::given::Given;
use super::sources::suggest;
use crate::secrets;

/// An error in the configuration.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The name is unknown.
    #[error("{place}: unknown setting{}", suggest::hint(*.nearest))]
    UnknownName {
        /// Where it was set.
        place: String,
        /// The most similar valid name.
        nearest: Option<&'static str>,
    },
    /// An environment variable is unknown, but similar to that of a setting.
    #[error("{variable}: unknown setting; did you mean {nearest}?")]
    UnknownVariable {
        /// The name of the variable.
        variable: String,
        /// The most similar valid variable.
        nearest: String,
    },
    /// Helix does not support the setting and must not ignore it.
    #[error("{place}: {reason}")]
    Refused {
        /// Where it was set.
        place: String,
        /// The reason, and what to do.
        reason: String,
    },
    /// The value is invalid.
    #[error("{place}: invalid value {value:?}: {expected}")]
    BadValue {
        /// Where it was set.
        place: String,
        /// The value as written.
        value: String,
        /// The valid values.
        expected: String,
    },
    /// `--set` without `=`.
    #[error("--set {text}: write it as name=value, for instance --set num.partitions=3")]
    NotAnAssignment {
        /// The argument.
        text: String,
    },
    /// The file cannot be read.
    #[error("cannot read the configuration file {}: {source}", path.display())]
    FileUnreadable {
        /// The file.
        path: PathBuf,
        /// The error.
        source: std::io::Error,
    },
    /// A part of the file is invalid.
    #[error("{place}: {reason}")]
    InFile {
        /// The file and the line.
        place: String,
        /// The reason.
        reason: String,
    },
    /// Values contradict each other.
    #[error("{0}")]
    Contradiction(String),
}

impl ConfigError {
    /// Hides the user and password of an address in this value, if the error is about the value.
    pub(super) fn hide_user_info_of(&mut self, given: &Given) {
        let hide = |text: &mut String| *text = secrets::without_user_info_of(&given.value, text);
        match self {
            Self::BadValue { place, value, expected } if *place == given.place => {
                hide(value);
                hide(expected);
            }
            Self::Refused { place, reason } if *place == given.place => hide(reason),
            _ => {}
        }
    }
}

/// All errors, so that the operator can correct them at once. Their text has no secrets.
#[derive(Debug)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [one] = &self.0[..] {
            return f.write_str(&secrets::hidden_in(&one.to_string()));
        }
        write!(f, "{} problems with the configuration:", self.0.len())?;
        self.0.iter().try_for_each(|problem| write!(f, "\n  {}", secrets::hidden_in(&problem.to_string())))
    }
}

impl std::error::Error for ConfigErrors {}
