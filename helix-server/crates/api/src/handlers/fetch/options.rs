//! What a fetch request, its client's quota and its connection allow a response to be.

use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::via_store::steering;
use kafka_protocol::messages::FetchRequest;

use super::reading_pace::ReadingPace;
use crate::handlers::context::Session;

/// First version that kafka-go's reader doesn't use. It goes back to offset 1 after a response without
/// records.
const GAPS_VERSION: i16 = 11;
/// First version whose responses name the current leader (KIP-951).
const LEADER_HINT_VERSION: i16 = 16;

/// How a client wants to read.
pub(super) struct FetchOptions {
    pub(super) read_committed: bool,
    /// The client's rack. Followers serve only clients that send one, or that are steered.
    pub(super) rack: Option<String>,
    /// The client id names a rack, so the client may take a follower for the leader.
    pub(super) is_steered: bool,
    pub(super) leader_hints: bool,
    /// The client gets a gap that no record follows yet, and so reaches the end.
    pub(super) takes_gaps: bool,
    pub(super) max_wait: Duration,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    /// The client has used up its quota, and gets no records.
    pub(super) is_throttled: bool,
    /// The client has taken long to read a response.
    pub(super) is_slow: bool,
    /// The client fetches without long pauses, so reading ahead pays.
    pub(super) prefetches: bool,
}

impl FetchOptions {
    pub(super) fn of(
        broker: &Broker,
        session: &Session,
        request: &FetchRequest,
        version: i16,
        pace: &ReadingPace,
    ) -> Self {
        let config = broker.config();
        let min_bytes = request.min_bytes.max(0) as usize;
        let window_bytes = pace.fetch_window_bytes().max(min_bytes);
        let options = Self {
            read_committed: request.isolation_level == 1,
            rack: (!request.rack_id.is_empty()).then(|| request.rack_id.to_string()),
            is_steered: steering::names_rack(&session.client_id),
            leader_hints: version >= LEADER_HINT_VERSION,
            takes_gaps: version >= GAPS_VERSION,
            max_wait: Duration::from_millis(request.max_wait_ms.max(0) as u64),
            min_bytes,
            max_bytes: (request.max_bytes.max(0) as usize).min(config.fetch_max_bytes).min(window_bytes),
            is_throttled: false,
            is_slow: pace.is_slow(),
            prefetches: pace.is_quick(),
        };
        match broker.fetch_allowance(&session.principal, &session.client_id) {
            Some(bytes) => Self { max_bytes: options.max_bytes.min(bytes.max(1)), ..options },
            // A client that has used up its quota hears at once that it has to wait.
            None => Self { max_wait: Duration::ZERO, is_throttled: true, ..options },
        }
    }
}
