//! Memory for requests that are still arriving.
//!
//! The size that a request announces reserves nothing; memory is reserved step by step for bytes that have
//! arrived. So several large requests can each hold a part of the budget and need more than is left. To
//! prevent a deadlock, one request at a time may exceed the limit. It then waits only for its client and
//! returns what it held. The next one follows when it is complete.

use helix_platform::budget::{Budget, Permit};

/// The limit that arriving requests share. One request at a time may exceed it without bound.
#[derive(Debug, Clone)]
pub struct Arrivals {
    shared: Budget,
    beyond: Budget,
}

/// The memory of one arriving request; released when dropped.
#[derive(Debug)]
pub struct Arriving {
    arrivals: Arrivals,
    held: Option<Permit>,
    /// Held by the request that may exceed the limit.
    beyond: Option<Permit>,
}

impl Arrivals {
    /// Creates a budget of `limit` bytes.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self { shared: Budget::new(limit), beyond: Budget::new(1) }
    }

    /// Starts a request, without any memory.
    #[must_use]
    pub fn begin(&self) -> Arriving {
        Arriving { arrivals: self.clone(), held: None, beyond: None }
    }

    /// The bytes reserved within the limit.
    #[must_use]
    pub fn used(&self) -> usize {
        self.shared.used()
    }

    /// The limit.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.shared.limit()
    }
}

impl Arriving {
    /// Grows the reservation to `bytes` if there is room now.
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        if self.beyond.is_some() {
            return true;
        }
        match self.arrivals.shared.try_acquire(self.missing(bytes)) {
            Some(more) => {
                self.hold(more);
                true
            }
            None => false,
        }
    }

    /// Grows the reservation to `bytes`, as soon as there is room or no other request exceeds the limit.
    pub async fn grow(&mut self, bytes: usize) {
        if self.try_grow(bytes) {
            return;
        }
        let missing = self.missing(bytes);
        tokio::select! {
            biased;
            more = self.arrivals.shared.acquire(missing) => self.hold(more),
            turn = self.arrivals.beyond.acquire(1) => {
                self.beyond = Some(turn);
                self.held = None;
            }
        }
    }

    fn missing(&self, bytes: usize) -> usize {
        bytes.saturating_sub(self.held.as_ref().map_or(0, Permit::amount))
    }

    fn hold(&mut self, more: Permit) {
        match &mut self.held {
            Some(held) => held.join(more),
            None => self.held = Some(more),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;

    use super::*;

    #[tokio::test]
    async fn requests_that_each_hold_a_part_complete_one_after_the_other() {
        let arrivals = Arrivals::new(100);
        let mut requests: Vec<Arriving> = (0..4).map(|_| arrivals.begin()).collect();
        for request in &mut requests {
            request.grow(25).await;
        }
        assert_eq!(arrivals.used(), 100);
        // There is no room for the rest of any request. The first exceeds the limit, which makes room for one
        // other.
        requests[0].grow(60).await;
        requests[0].grow(1000).await;
        requests[1].grow(50).await;
        assert_eq!(arrivals.used(), 100);
        let (two, three) = requests.split_at_mut(3);
        let (mut third, mut fourth) = (Box::pin(two[2].grow(60)), Box::pin(three[0].grow(60)));
        assert!(poll!(&mut third).is_pending() && poll!(&mut fourth).is_pending());
        drop((third, fourth));
        requests.remove(0);
        // A dropped request leaves the queue.
        requests[1].grow(60).await;
        requests.remove(1);
        requests[1].grow(60).await;
        requests.clear();
        assert_eq!((arrivals.used(), arrivals.beyond.used()), (0, 0));
    }
}
