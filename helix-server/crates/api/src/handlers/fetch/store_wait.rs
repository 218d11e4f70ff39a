//! Decides whether a fetch waits for the store although it could return other records. Pure.
//!
//! The cache keeps a page only briefly. A quick consumer finds it with its next fetch, and never waits.

use std::time::Duration;

use helix_replication::tier::read::PICKUP;
use helix_replication::tier::remote::PATIENCE;
use tokio::time::Instant;

/// Where the consumer's pauses don't tell how much it would mind.
const USUAL: Duration = Duration::from_secs(2);

/// The previous fetch of a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastFetch {
    pub(super) ended: Instant,
    /// Local records have taken the room of those in the store.
    pub(super) was_crowded: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StoreWait {
    pub(crate) longest: Duration,
    /// Only the first partition with records is sure to get room. Clients take turns with that place.
    pub(super) is_for_first: bool,
}

impl StoreWait {
    pub(super) fn after(last: Option<LastFetch>, now: Instant) -> Option<Self> {
        let (longest, is_for_first) = match last {
            None => (USUAL, false),
            Some(last) if now - last.ended >= PICKUP => (PATIENCE.min(2 * (now - last.ended)), false),
            Some(last) if last.was_crowded => (USUAL, true),
            Some(_) => return None,
        };
        Some(Self { longest, is_for_first })
    }
}

#[test]
fn only_a_consumer_that_would_miss_its_page_waits() {
    let ended = Instant::now();
    let wait = |pause_ms, was_crowded| {
        let wait =
            StoreWait::after(Some(LastFetch { ended, was_crowded }), ended + Duration::from_millis(pause_ms));
        wait.map(|it| (it.longest.as_secs(), it.is_for_first))
    };
    assert_eq!([wait(10, false), wait(10, true)], [None, Some((2, true))]);
    assert_eq!([wait(1500, true), wait(300_000, false)], [Some((3, false)), Some((10, false))]);
}
