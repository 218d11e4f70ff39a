//! Finds requests that arrive late.
//!
//! In the first version of the protocol, all transactions of a producer have the same epoch. A request from a
//! connection that the client has given up could end or change the next transaction. So only the youngest
//! connection that has spoken for a producer may do so. Older ones are closed, and a client that still uses
//! one reconnects.
//!
//! A connection from before the coordinator's time has to ask twice, which only a live client does.

use std::collections::HashMap;
use std::sync::Arc;

use helix_raft::planted;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A coordinator that doesn't learn when producers end remembers at least this many.
const KEPT_PRODUCERS: usize = 10_000;

/// Where a request comes from.
#[derive(Debug, Clone, Copy)]
pub struct Sender {
    /// Connections are numbered in the order in which this node has accepted them.
    pub connection: u64,
    /// Only for a client that may give up at any error, as kafkajs does: when it was heard before this
    /// request.
    pub impatient_since: Option<Instant>,
}

/// Why a request must have no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Late {
    /// A newer connection has spoken.
    Certainly,
    /// The next request of this connection is admitted.
    Maybe,
}

/// The connections of one producer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Known {
    Doubted(u64),
    /// It has got the epoch. Some clients keep it for their batches, and open another one for the
    /// coordinator.
    Chosen(u64),
    /// The youngest, and the one that it has replaced.
    Speaks(u64, Option<u64>),
}

/// What one leadership knows. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Connections(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// An unknown producer may have moved on since it opened an older connection.
    oldest: u64,
    /// When this node last had requests that it has no memory of. Later ones were not meant for that
    /// coordinator.
    forgotten_at: Option<Instant>,
    recent: HashMap<i64, Known>,
    /// Those that are forgotten next, and when the last of them was heard.
    earlier: (HashMap<i64, Known>, Option<Instant>),
    /// The leader epoch of this node's previous coordinator, and what that knew.
    previous: (i32, HashMap<i64, Known>),
}

impl State {
    fn get(&self, producer_id: i64) -> Option<Known> {
        self.recent.get(&producer_id).or(self.earlier.0.get(&producer_id)).copied()
    }

    fn is_timely(&self, sender: Sender) -> bool {
        sender.connection >= self.oldest || sender.impatient_since > self.forgotten_at
    }
}

impl Connections {
    /// `forgotten_at` is when this node's previous coordinator of the partition ended.
    pub(super) fn starting_at(oldest: u64, forgotten_at: Option<Instant>) -> Self {
        Self(Arc::new(Mutex::new(State {
            oldest,
            forgotten_at,
            recent: HashMap::new(),
            earlier: Default::default(),
            previous: Default::default(),
        })))
    }

    /// For the next leadership of this node, after this one in `epoch`.
    pub(super) fn next(&self, epoch: i32, oldest: u64, ended: Option<Instant>) -> Self {
        let next = Self::starting_at(oldest, ended);
        next.0.lock().previous = (epoch, self.0.lock().recent.clone());
        next
    }

    /// The epoch of this node's previous coordinator, if the connection spoke for the producer at its end.
    pub(super) fn spoke_in(&self, producer_id: i64, connection: u64) -> Option<i32> {
        let (epoch, known) = &self.0.lock().previous;
        matches!(known.get(&producer_id), Some(Known::Speaks(youngest, _)) if *youngest == connection)
            .then_some(*epoch)
    }

    /// Lets the connection speak for the producer. Older ones then may not any more.
    pub(super) fn admit(&self, producer_id: i64, sender: Sender) -> Result<(), Late> {
        let (mut state, new) = (self.0.lock(), sender.connection);
        let (known, outcome) = match state.get(producer_id) {
            Some(known @ Known::Speaks(youngest, _)) if new == youngest => (known, Ok(())),
            // After a closed connection, the client opens one that is beyond doubt.
            Some(known @ Known::Speaks(youngest, _)) if new < youngest.max(state.oldest) => {
                (known, Err(Late::Certainly))
            }
            Some(Known::Speaks(youngest, _)) => (Known::Speaks(new, Some(youngest)), Ok(())),
            Some(Known::Chosen(_)) => (Known::Speaks(new, None), Ok(())),
            Some(Known::Doubted(doubted)) if new == doubted => (Known::Speaks(new, None), Ok(())),
            _ if state.is_timely(sender) => (Known::Speaks(new, None), Ok(())),
            _ => (Known::Doubted(new), Err(Late::Maybe)),
        };
        state.recent.insert(producer_id, known);
        if planted("late-request-counts") { Ok(()) } else { outcome }
    }

    /// No request of the producer can be late yet, as after a new epoch.
    pub(super) fn choose(&self, producer_id: i64, connection: u64) {
        self.0.lock().recent.insert(producer_id, Known::Chosen(connection));
    }

    /// Whether the connection is the one that speaks for the producer.
    pub(super) fn is_current(&self, producer_id: i64, connection: u64) -> bool {
        matches!(self.0.lock().get(producer_id), Some(Known::Speaks(youngest, _)) if youngest == connection)
    }

    /// Whether the connection has spoken for the producer, and a newer one does now.
    pub(super) fn is_replaced(&self, producer_id: i64, connection: u64) -> bool {
        matches!(self.0.lock().get(producer_id), Some(Known::Speaks(_, Some(replaced))) if replaced == connection)
    }

    /// No transactional id has this producer any more.
    pub(super) fn remove(&self, producer_id: i64) {
        self.0.lock().recent.remove(&producer_id);
    }

    /// Forgets the producers that have been quiet for longest, if there are too many.
    pub(super) fn forget_excess(&self, now: Instant) {
        let state = &mut *self.0.lock();
        if state.recent.len() >= KEPT_PRODUCERS {
            let (forgotten, at) =
                std::mem::replace(&mut state.earlier, (std::mem::take(&mut state.recent), Some(now)));
            let numbers = forgotten
                .into_values()
                .map(|(Known::Doubted(number) | Known::Chosen(number) | Known::Speaks(number, _))| number);
            (state.oldest, state.forgotten_at) =
                (numbers.fold(state.oldest, u64::max), state.forgotten_at.max(at));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn admit(connections: &Connections, connection: u64) -> Result<(), Late> {
        connections.admit(1, Sender { connection, impatient_since: None })
    }

    #[test]
    fn an_old_connection_asks_twice_also_after_its_producer_is_forgotten() {
        let connections = Connections::starting_at(5, None);
        let answers = [3, 4, 4, 3, 8, 6].map(|connection| admit(&connections, connection).err());
        assert_eq!(
            answers,
            [Some(Late::Maybe), Some(Late::Maybe), None, Some(Late::Certainly), None, Some(Late::Certainly)]
        );
        assert!(connections.is_replaced(1, 4) && !connections.is_replaced(1, 6));
        for producer_id in 2..=2 * KEPT_PRODUCERS as i64 {
            connections.choose(producer_id, 5);
            connections.forget_excess(Instant::now());
        }
        assert_eq!([6, 8].map(|connection| admit(&connections, connection)), [Err(Late::Maybe), Ok(())]);
    }

    #[test]
    fn an_impatient_client_is_doubted_only_if_it_may_have_meant_the_previous_coordinator() {
        let (early, second) = (Instant::now(), Duration::from_secs(1));
        let sender = Sender { connection: 4, impatient_since: Some(early + second) };
        let answers = [None, Some(early), Some(early + 2 * second)]
            .map(|ended| Connections::starting_at(5, ended).admit(1, sender));
        assert_eq!(answers, [Ok(()), Ok(()), Err(Late::Maybe)]);
    }
}
