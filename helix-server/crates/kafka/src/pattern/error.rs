//! Why a pattern has no result.

use kafka_protocol::ResponseError;
use thiserror::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum PatternError {
    #[error("the pattern has {0}: use the syntax of RE2/J")]
    Syntax(&'static str),
    #[error("the pattern is longer than 32 KiB: shorten it")]
    TooLong,
    #[error("the pattern expands too far: use fewer counted repeats, nested groups and Unicode classes")]
    TooLarge,
    #[error("the pattern takes too long to match: simplify it")]
    TooSlow,
    #[error("too many patterns are waiting to be matched: try again")]
    Busy,
}

impl From<PatternError> for ResponseError {
    fn from(error: PatternError) -> Self {
        // Clients repeat the request on the first code, and give up on the second.
        if error == PatternError::Busy {
            Self::CoordinatorLoadInProgress
        } else {
            Self::InvalidRegularExpression
        }
    }
}
