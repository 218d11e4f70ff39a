//! Why a command failed.

use std::fmt::Display;
use std::io;

use thiserror::Error;

use crate::client::error::ClientError;

/// A command failed.
#[derive(Debug, Error)]
pub enum Failure {
    /// The cluster can't be reached, or refuses.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Standard output can't be written.
    #[error("can't write to standard output: {0}")]
    Output(#[from] io::Error),
    /// Anything else.
    #[error("{0}")]
    Other(String),
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self::Other(message)
    }
}

impl Failure {
    /// A failure with this message.
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self::Other(message.into())
    }

    /// Fails if there are errors, with what they mean for the command and all of them.
    pub(super) fn because(meaning: &str, errors: impl IntoIterator<Item: Display>) -> Result<(), Self> {
        let lines: String = errors.into_iter().map(|error| format!("\n  {error}")).collect();
        if lines.is_empty() { Ok(()) } else { Err(Self::Other(format!("{meaning}:{lines}"))) }
    }

    /// Fails if there are errors, with all of them.
    pub(super) fn of_all(errors: &[ClientError]) -> Result<(), Self> {
        let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
        if lines.is_empty() { Ok(()) } else { Err(Self::Other(lines.join("\n"))) }
    }
}
