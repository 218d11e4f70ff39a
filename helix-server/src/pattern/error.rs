//! Why a pattern has no result.

use thiserror::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum PatternError {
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
