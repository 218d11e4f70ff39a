//! The errors of the REST API. Clients know their codes, and some look at how the messages begin.

use std::fmt::Display;

use helix_schemas::rest::RestError;

pub(crate) type Outcome<T = ()> = Result<T, RestError>;

pub(super) fn no_subject(subject: &str) -> RestError {
    RestError::new(40401, format_args!("Subject '{subject}' not found."))
}

pub(super) fn no_version(version: impl Display) -> RestError {
    RestError::new(40402, format_args!("Version {version} not found."))
}

pub(super) fn no_schema() -> RestError {
    RestError::new(40403, "Schema not found")
}

pub(super) fn invalid_schema(reason: impl Display) -> RestError {
    RestError::new(42201, format_args!("Invalid schema: {reason}"))
}

pub(crate) fn not_permitted(reason: impl Display) -> RestError {
    RestError::new(42205, reason)
}

/// Nothing has changed.
pub(crate) fn unavailable(reason: impl Display) -> RestError {
    RestError::new(503, reason)
}

pub(crate) fn unknown_outcome() -> RestError {
    RestError::new(50002, "the change may or may not have been made: look, and repeat it if needed")
}
