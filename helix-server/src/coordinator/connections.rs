//! Finds requests that arrive late. Pure.
//!
//! In the first version of the protocol, all transactions of a producer have the same epoch. A request from a
//! connection that the client has given up could end or change the next transaction. So only the youngest
//! connection that has spoken for a producer may do so. Older ones are closed, and a client that still uses
//! one reconnects.

use std::collections::HashMap;

use helix_raft::planted;

/// Above this number, all are forgotten, and each has to reconnect once.
const MAX_PRODUCERS: usize = 10_000;

/// Connections are numbered in the order in which this node has accepted them.
#[derive(Debug)]
pub(crate) struct Connections {
    /// What holds for unknown producers. They may have spoken to another coordinator since they opened an
    /// older one.
    oldest: u64,
    youngest: HashMap<i64, u64>,
}

impl Connections {
    pub(super) fn starting_at(oldest: u64) -> Self {
        Self { oldest, youngest: HashMap::new() }
    }

    /// Whether the connection may speak for the producer. Older ones then may not any more.
    pub(super) fn admit(&mut self, producer_id: i64, connection: u64) -> bool {
        let is_admitted = connection >= self.youngest.get(&producer_id).copied().unwrap_or(self.oldest);
        if is_admitted {
            self.choose(producer_id, connection);
        }
        is_admitted || planted("late-request-counts")
    }

    /// The producer has got a new epoch on this connection, so no request of it can be late yet.
    pub(super) fn choose(&mut self, producer_id: i64, connection: u64) {
        if self.youngest.len() >= MAX_PRODUCERS && !self.youngest.contains_key(&producer_id) {
            self.oldest = self.youngest.drain().map(|(_, connection)| connection).fold(self.oldest, u64::max);
        }
        self.youngest.insert(producer_id, connection);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_stays_refused_when_its_producer_is_forgotten() {
        let mut connections = Connections::starting_at(5);
        assert!(!connections.admit(1, 4), "it is older than the coordinator");
        assert!(connections.admit(1, 6) && connections.admit(1, 8) && !connections.admit(1, 6));
        (2..=MAX_PRODUCERS as i64 + 1).for_each(|producer_id| connections.choose(producer_id, 5));
        assert_eq!(connections.youngest.len(), 1);
        assert!(!connections.admit(1, 6) && connections.admit(1, 8));
    }
}
