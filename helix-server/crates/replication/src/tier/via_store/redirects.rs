//! Finds the producers that a follower can't send to a leader of 0.4.0. Pure.
//!
//! Such a leader takes a forwarded batch at any age, so producers without idempotence should write to it
//! directly. But nodes of 0.4.0 still name the follower. A producer that asks only them would go in a circle,
//! so the follower stands in for one that keeps coming back.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// A producer that still comes back after this time asks no upgraded node.
const PATIENCE: Duration = Duration::from_secs(3);
/// A producer that stays away for this long has found the leader.
const AWAY_TIME: Duration = Duration::from_secs(5);
/// A producer that insists is not refused again, unless it has been idle for this long.
const KEPT_TIME: Duration = Duration::from_secs(600);
/// Beyond this number, the producer that has been idle for the longest is forgotten.
const KEPT_CLIENTS: usize = 16 * 1024;

/// The first and the last of a producer's batches that came in a row.
#[derive(Debug, Clone, Copy)]
struct Visits {
    first: Instant,
    last: Instant,
}

impl Visits {
    fn insists(self) -> bool {
        self.last - self.first >= PATIENCE
    }

    fn is_over(self, now: Instant) -> bool {
        now - self.last >= if self.insists() { KEPT_TIME } else { AWAY_TIME }
    }
}

/// The producers that have come for such leaders, by the `client` of their `Route`.
#[derive(Debug, Default)]
pub struct Redirects(BTreeMap<u64, Visits>);

impl Redirects {
    /// Notes a batch, and returns whether the follower refuses it.
    pub fn refuses(&mut self, client: u64, now: Instant) -> bool {
        let earlier = self.0.remove(&client).filter(|it| !it.is_over(now));
        if self.0.len() >= KEPT_CLIENTS
            && let Some((&idlest, _)) = self.0.iter().min_by_key(|(_, it)| it.last)
        {
            self.0.remove(&idlest);
        }
        self.0.insert(client, Visits { first: earlier.map_or(now, |it| it.first), last: now });
        !self.insists(client)
    }

    pub fn insists(&self, client: u64) -> bool {
        self.0.get(&client).is_some_and(|it| it.insists())
    }
}

#[test]
fn only_a_producer_that_keeps_coming_back_is_taken() {
    let refused = |seconds: &[u64]| {
        let (mut redirects, start) = (Redirects::default(), Instant::now());
        Vec::from_iter(seconds.iter().map(|it| redirects.refuses(1, start + Duration::from_secs(*it))))
    };
    assert_eq!(refused(&[0, 2, 7, 12]), [true; 4]);
    assert_eq!(refused(&[0, 2, 3, 500, 1100]), [true, true, false, false, true]);
}
