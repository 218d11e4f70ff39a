//! Limits how fast a client creates and deletes partitions (KIP-599).

use std::time::Duration;

use helix_platform::security::quota::QuotaKey;
use helix_replication::controller::commands::MAX_TOPIC_PARTITIONS;
use kafka_protocol::ResponseError;

use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

/// The most partitions that one request creates. Each replica takes several kilobytes.
pub(super) const MAX_NEW_PARTITIONS: usize = 20_000;

/// Refuses the changes of a request that exceed [`MAX_NEW_PARTITIONS`].
pub(super) fn limit_new_partitions<T>(changes: &mut [Result<T, ApiError>], partitions: impl Fn(&T) -> usize) {
    let mut total = 0;
    for change in changes {
        // A topic that is too large by itself gets another error.
        let Some(count) =
            change.as_ref().ok().map(&partitions).filter(|count| *count <= MAX_TOPIC_PARTITIONS as usize)
        else {
            continue;
        };
        total += count;
        if total > MAX_NEW_PARTITIONS {
            let message =
                format!("a request may create {MAX_NEW_PARTITIONS} partitions: send the rest in another");
            *change = Err(ApiError::new(ResponseError::PolicyViolation, message));
        }
    }
}

/// The quota of a client during one request.
pub(super) struct MutationQuota {
    /// Old clients don't know the error. Their requests succeed, and they are told to wait.
    is_strict: bool,
    /// How long the client has to wait so far.
    wait: Duration,
}

impl MutationQuota {
    /// `strict_from` is the first version of the request whose clients know the error.
    pub(super) fn of(context: &Context, strict_from: i16) -> Self {
        Self { is_strict: context.version >= strict_from, wait: Self::charge(context, 0) }
    }

    fn charge(context: &Context, partitions: usize) -> Duration {
        let session = &context.session;
        let (user, client_id) = (&session.principal, &session.client_id);
        context.broker().charge(QuotaKey::Mutations, user, client_id, partitions as f64)
    }

    /// Counts a valid change of so many partitions, or refuses it.
    pub(super) fn admit<T>(
        &mut self,
        context: &Context,
        change: Result<T, ApiError>,
        partitions: impl FnOnce(&T) -> usize,
    ) -> Result<T, ApiError> {
        let change = change?;
        if self.is_strict && !self.wait.is_zero() {
            let message = "the quota for changes of topics has been exceeded; try again later";
            return Err(ApiError::new(ResponseError::ThrottlingQuotaExceeded, message));
        }
        self.wait = Self::charge(context, partitions(&change));
        Ok(change)
    }

    /// How long the client should wait.
    pub(super) fn wait_ms(&self) -> i32 {
        i32::try_from(self.wait.as_millis()).unwrap_or(i32::MAX)
    }
}
