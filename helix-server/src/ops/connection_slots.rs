//! Limits the number of connections that strangers can hold: to the HTTP address, and to the port for nodes.
//!
//! When all slots are taken, a new connection gets that of the oldest one, which ends. So clients that hold
//! on to their connections keep no health check, scraper or node out.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

/// The slots for connections.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    most: usize,
    /// Oldest first. Dropping a sender ends its connection.
    taken: VecDeque<oneshot::Sender<()>>,
}

/// The slot of one connection. Dropping it makes it free.
#[derive(Debug)]
pub(crate) struct ConnectionSlot(oneshot::Receiver<()>);

impl ConnectionSlots {
    pub(crate) fn new(most: usize) -> Self {
        Self { most, taken: VecDeque::new() }
    }

    pub(crate) fn take(&mut self) -> ConnectionSlot {
        self.taken.retain(|slot| !slot.is_closed());
        if self.taken.len() >= self.most {
            self.taken.pop_front();
        }
        let (sender, slot) = oneshot::channel();
        self.taken.push_back(sender);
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
    pub(crate) async fn during<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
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
}
