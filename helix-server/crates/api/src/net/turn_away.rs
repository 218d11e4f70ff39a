//! Makes the clients of a node that is cut off, or whose metadata is stuck, try another one.
//!
//! Clients repeat a question on the connection that they have, however poor the answers are. Only its end makes
//! them choose again. The first questions get their answers, so that tools still show what the node knows.

use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use tokio::time::Instant;

/// How long a client may repeat its questions.
const PATIENCE: Duration = Duration::from_secs(2);

/// Since when the client of a connection has been asking a node that is cut off.
#[derive(Debug, Default)]
pub(super) struct TurnAway {
    since: Option<Instant>,
}

impl TurnAway {
    /// Whether the connection ends after the response to this request.
    pub(super) fn after(&mut self, api: ApiKey, is_cut_off: impl FnOnce() -> bool) -> bool {
        if !matches!(api, ApiKey::Metadata | ApiKey::InitProducerId | ApiKey::FindCoordinator) {
            return false;
        }
        self.since = is_cut_off().then(|| self.since.unwrap_or_else(Instant::now));
        self.since.is_some_and(|since| since.elapsed() >= PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_goes_on_asking_a_cut_off_node_is_turned_away() {
        let mut client = TurnAway::default();
        assert!(!client.after(ApiKey::Metadata, || true));
        tokio::time::advance(PATIENCE).await;
        assert!(!client.after(ApiKey::Produce, || true));
        assert!(client.after(ApiKey::InitProducerId, || true));
        assert!(!client.after(ApiKey::Metadata, || false));
        assert!(!client.after(ApiKey::Metadata, || true), "the time begins again");
    }
}
