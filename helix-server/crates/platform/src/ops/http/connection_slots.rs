//! Limits the number of connections that strangers can hold: to the HTTP address, and to the port for nodes.
//!
//! When all slots are taken, a new connection gets the oldest one of the address that has the most. So clients
//! that hold on to their connections, or open many, keep no health check, scraper or node out.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

/// The slots for connections.
#[derive(Debug)]
pub struct ConnectionSlots {
    most: usize,
    /// Oldest first. Dropping a sender ends its connection.
    taken: VecDeque<(Option<IpAddr>, oneshot::Sender<()>)>,
}

/// The slot of one connection. Dropping it makes it free.
#[derive(Debug)]
pub struct ConnectionSlot(oneshot::Receiver<()>);

impl ConnectionSlots {
    pub fn new(most: usize) -> Self {
        Self { most, taken: VecDeque::new() }
    }

    /// Connections from unknown addresses count as those of one.
    pub fn take(&mut self) -> ConnectionSlot {
        self.take_for(None)
    }

    pub(crate) fn take_for(&mut self, address: Option<IpAddr>) -> ConnectionSlot {
        self.taken.retain(|(_, slot)| !slot.is_closed());
        if self.taken.len() >= self.most {
            let mut counts = BTreeMap::<_, usize>::new();
            self.taken.iter().for_each(|(it, _)| *counts.entry(*it).or_default() += 1);
            let most = counts.values().max();
            let oldest = self.taken.iter().position(|(it, _)| counts.get(it) == most);
            self.taken.remove(oldest.unwrap_or(0));
        }
        let (sender, slot) = oneshot::channel();
        self.taken.push_back((address, sender));
        ConnectionSlot(slot)
    }
}

impl ConnectionSlot {
    /// Ready once a newer connection has taken the slot.
    pub(crate) fn poll_lost(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.0.is_terminated() {
            return Poll::Ready(());
        }
        Pin::new(&mut self.0).poll(context).map(drop)
    }

    /// Does the work, unless a newer connection takes the slot first.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = std::future::poll_fn(|context| self.poll_lost(context)) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(slot: &mut ConnectionSlot) -> bool {
        slot.poll_lost(&mut Context::from_waker(std::task::Waker::noop())).is_ready()
    }

    #[test]
    fn a_new_connection_gets_a_free_slot_or_that_of_the_oldest_one() {
        let mut slots = ConnectionSlots::new(2);
        let (mut first, second) = (slots.take(), slots.take());
        drop(second);
        let mut third = slots.take();
        assert!(!lost(&mut first) && !lost(&mut third));
        let mut fourth = slots.take();
        assert!(lost(&mut first) && lost(&mut first) && !lost(&mut third) && !lost(&mut fourth));
        assert_eq!(slots.taken.len(), 2);
    }

    #[test]
    fn an_address_with_many_connections_displaces_only_its_own() {
        let mut slots = ConnectionSlots::new(3);
        let mut all = [1, 2, 2, 2, 2, 3].map(|last| slots.take_for(Some([192, 0, 2, last].into())));
        assert_eq!(all.each_mut().map(lost), [false, true, true, true, false, false]);
    }
}
