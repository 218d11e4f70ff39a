//! Limits for log messages that anyone who can reach the peer port can trigger at will.

use helix_platform::log_limit::LogLimit;

/// One limit for each kind of message.
#[derive(Debug, Default)]
pub(super) struct PeerLogLimits {
    pub(super) refused: LogLimit,
    pub(super) foreign: LogLimit,
    pub(super) unidentified: LogLimit,
    pub(super) accept_failed: LogLimit,
    pub(super) unknown: LogLimit,
}
