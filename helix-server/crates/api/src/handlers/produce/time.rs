//! Checks of timestamps while the nodes' clocks disagree. The producer may be the one that is right.

use helix_kafka::batch::{BatchError, TimestampRule};
use helix_platform::env::clock::Time;
use helix_replication::partition::append::request::AppendError;
use kafka_protocol::ResponseError;

/// The rule is applied to the latest possible time. This one also accepts what fits the earliest.
pub(super) fn widened(mut rule: TimestampRule, now: Time) -> TimestampRule {
    if let TimestampRule::CreateTime { before_max_ms, .. } = &mut rule
        && now.is_known()
    {
        *before_max_ms = before_max_ms.saturating_add(now.doubt_ms());
    }
    rule
}

/// A doubtful clock refuses timestamps only with an error that clients retry.
pub(super) fn softened(error: AppendError, now: Time) -> AppendError {
    match &error {
        AppendError::Batch(batch @ BatchError::Invalid(_))
            if now.is_doubtful() && batch.kafka_error() == ResponseError::InvalidTimestamp =>
        {
            AppendError::NotLeader
        }
        _ => error,
    }
}
