//! Lets new connections in at the node's rate. Addresses take turns, so one that floods the node delays
//! mostly itself.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

/// Kafka measures the rate over this time, so that many may come at once.
const RATE_WINDOW: Duration = Duration::from_secs(10);

pub(super) struct WaitingRoom<T> {
    /// Oldest first. No queue is empty.
    by_address: BTreeMap<IpAddr, VecDeque<T>>,
    turns: VecDeque<IpAddr>,
    count: usize,
    /// When the connections so far would have come at this rate.
    paid: Option<(Instant, usize)>,
}

impl<T> WaitingRoom<T> {
    pub(super) const fn new() -> Self {
        Self { by_address: BTreeMap::new(), turns: VecDeque::new(), count: 0, paid: None }
    }

    /// Adds a connection. If more than `most` wait then, returns the newest of the address that has the most.
    pub(super) fn enter(&mut self, address: IpAddr, connection: T, most: usize) -> Option<T> {
        let queue = self.by_address.entry(address).or_default();
        if queue.is_empty() {
            self.turns.push_back(address);
        }
        queue.push_back(connection);
        self.count += 1;
        if self.count <= most {
            return None;
        }
        let (&address, queue) =
            self.by_address.iter_mut().max_by_key(|(it, queue)| (queue.len(), **it == address))?;
        let displaced = queue.pop_back();
        self.count -= 1;
        if queue.is_empty() {
            self.by_address.remove(&address);
            self.turns.retain(|it| *it != address);
        }
        displaced
    }

    /// The next connection, if the rate allows one now.
    pub(super) fn leave(&mut self, per_second: usize, now: Instant) -> Option<T> {
        let paid = self.paid.filter(|(_, rate)| *rate == per_second).map_or(now, |(until, _)| until.max(now));
        if paid > now + RATE_WINDOW {
            return None;
        }
        let address = self.turns.pop_front()?;
        let queue = self.by_address.get_mut(&address)?;
        let connection = queue.pop_front();
        if queue.is_empty() {
            self.by_address.remove(&address);
        } else {
            self.turns.push_back(address);
        }
        self.count -= 1;
        // As in Kafka, no pause is longer than a second.
        self.paid = Some((paid + Duration::from_secs(1) / per_second.max(1) as u32, per_second));
        connection
    }

    /// The time until the next connection may leave; `None` if none waits.
    pub(super) fn pause(&self, now: Instant) -> Option<Duration> {
        let (paid, _) = self.paid.filter(|_| self.count > 0)?;
        Some(paid.saturating_duration_since(now + RATE_WINDOW))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        [192, 0, 2, last].into()
    }

    #[test]
    fn after_a_burst_connections_come_at_the_rate() {
        let (mut room, start) = (WaitingRoom::new(), Instant::now());
        assert!((0..151).all(|it| room.enter(address(1), it, 151).is_none()));
        let mut now = start;
        assert_eq!(std::iter::from_fn(|| room.leave(5, now)).count(), 51);
        while let Some(pause) = room.pause(now) {
            now += pause;
            assert!(room.leave(5, now).is_some() && room.leave(5, now).is_none());
        }
        assert_eq!(now - start, Duration::from_secs(20));
        room.enter(address(1), 7, 1);
        assert_eq!(room.leave(1000, now), Some(7), "a new rate begins without a debt");
    }

    #[test]
    fn addresses_take_turns_and_the_one_with_the_most_makes_room() {
        let mut room = WaitingRoom::new();
        let displaced = [10, 11, 12, 13, 14, 20, 30].map(|it| room.enter(address(it / 10), it, 4));
        assert_eq!(displaced, [None, None, None, None, Some(14), Some(13), Some(12)]);
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| room.leave(9, Instant::now()))), [10, 20, 30, 11]);
        assert_eq!([40, 30].map(|it| room.enter(address(it / 10), it, 1)), [None, Some(30)]);
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| room.leave(9, Instant::now()))), [40]);
    }
}
