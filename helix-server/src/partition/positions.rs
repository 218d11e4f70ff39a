//! How far the open connections have read a compacted partition. Passes spare the rest.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::consumers::ConsumerId;

/// A slow consumer fetches rarely, because it has fetched much ahead. After this time it reads elsewhere.
const ACTIVE_FOR: Duration = Duration::from_secs(1800);
/// A consumer that is sent to another replica fetches there within this time.
const MOVING_FOR: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Position {
    /// The connection holds its id while it is open.
    connection: Weak<ConsumerId>,
    next_offset: i64,
    until: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Positions {
    all: BTreeMap<ConsumerId, Position>,
    /// Their number after the last removal.
    kept: usize,
}

impl Positions {
    pub(crate) fn note(&mut self, connection: &Arc<ConsumerId>, next_offset: i64, at: Instant) {
        self.all.insert(
            **connection,
            Position { connection: Arc::downgrade(connection), next_offset, until: at + ACTIVE_FOR },
        );
        if self.all.len() > 2 * self.kept {
            self.remove_inactive(at);
        }
    }

    /// The consumer was told to read another replica.
    pub(crate) fn send_away(&mut self, connection: ConsumerId, now: Instant) {
        self.all.entry(connection).and_modify(|it| it.until = it.until.min(now + MOVING_FOR));
    }

    pub(crate) fn lowest(&mut self, now: Instant) -> Option<i64> {
        self.remove_inactive(now);
        self.all.values().map(|it| it.next_offset).min()
    }

    fn remove_inactive(&mut self, now: Instant) {
        self.all.retain(|_, it| it.connection.strong_count() > 0 && now < it.until);
        self.kept = self.all.len();
    }
}
