//! Why a question has no answer, in words for the user.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use helix_schemas::rest::RestError;
use kafka_protocol::ResponseError;

/// A reason may quote the question, and its response takes no turn.
const MAX_REASON_CHARS: usize = 8 << 10;

/// A refused question or change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) reason: String,
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self { status, reason: reason.into() }
    }

    pub(crate) fn invalid(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason)
    }

    pub(crate) fn unknown(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, reason)
    }

    pub(crate) fn denied(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, reason)
    }

    pub(crate) fn unavailable(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, reason)
    }

    pub(crate) fn over_quota(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, reason)
    }

    pub(crate) fn too_large(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
    }

    pub(crate) fn no_response() -> Self {
        Self::unavailable("the node's response is incomplete: try again")
    }

    /// For a change that another node may have got.
    pub(crate) fn after_sending(self) -> Self {
        if !self.status.is_server_error() {
            return self;
        }
        Self { reason: format!("{}. The change may or may not have been made", self.reason), ..self }
    }

    pub(crate) fn no_leader() -> Self {
        Self::unavailable("there is no leader at the moment")
    }

    /// The error in a Kafka response. `message` is the text that came with it, if there was one.
    pub(super) fn of_kafka(code: i16, message: Option<&str>) -> Self {
        let error = ResponseError::try_from_code(code).unwrap_or(ResponseError::UnknownServerError);
        let reason = message.filter(|text| !text.is_empty()).map_or_else(|| error.to_string(), str::to_owned);
        match error {
            ResponseError::TopicAuthorizationFailed
            | ResponseError::GroupAuthorizationFailed
            | ResponseError::ClusterAuthorizationFailed => {
                Self::denied("you don't have permission for this: ask an administrator for an ACL")
            }
            ResponseError::UnknownTopicOrPartition | ResponseError::GroupIdNotFound => Self::unknown(reason),
            ResponseError::CoordinatorNotAvailable | ResponseError::NotCoordinator => {
                Self::unavailable("the group's coordinator is down, or waiting for a majority of the nodes")
            }
            ResponseError::CoordinatorLoadInProgress => {
                Self::unavailable("a coordinator is still loading its groups")
            }
            _ => Self::new(StatusCode::CONFLICT, reason),
        }
    }

    /// An error if the code of a Kafka response is one.
    pub(crate) fn check(code: i16, message: Option<&str>) -> Result<(), Self> {
        if code == 0 { Ok(()) } else { Err(Self::of_kafka(code, message)) }
    }
}

impl From<(StatusCode, String)> for Refusal {
    fn from((status, reason): (StatusCode, String)) -> Self {
        Self { status, reason }
    }
}

impl From<RestError> for Refusal {
    fn from(error: RestError) -> Self {
        Self::new(StatusCode::from_u16(error.status()).unwrap_or(StatusCode::BAD_GATEWAY), error.message)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let reason: String = self.reason.chars().take(MAX_REASON_CHARS).collect();
        let body = serde_json::json!({ "error": reason }).to_string();
        (self.status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_right_is_told_without_the_text_of_the_error() {
        let code = ResponseError::TopicAuthorizationFailed.code();
        assert_eq!(Refusal::of_kafka(code, Some("text")).status, StatusCode::FORBIDDEN);
        assert!(Refusal::of_kafka(code, Some("text")).reason.contains("ACL"));
        let taken = Refusal::of_kafka(ResponseError::TopicAlreadyExists.code(), Some("topic a exists"));
        assert_eq!(taken, Refusal::new(StatusCode::CONFLICT, "topic a exists"));
        assert_eq!(Refusal::check(0, None), Ok(()));
    }
}
