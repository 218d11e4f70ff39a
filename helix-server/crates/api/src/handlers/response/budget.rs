//! Bounds responses that can be much larger than their requests. For example, a name of a few bytes requests
//! the whole configuration of a topic, and as in Kafka each occurrence of the name gets a result.
//!
//! Handlers build such a response part by part. Each part is charged to a budget that all clients share,
//! until the response has been sent. One response may exceed that budget, because Kafka's tools don't split
//! their requests. A part that does not fit is replaced by an error, and later parts are not built at all.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use helix_broker::broker::Broker;
use helix_broker::coordinator::machine::Reply;
use helix_platform::budget::{Budget, Permit};
use kafka_protocol::protocol::Encodable;

/// The most bytes of one such response, so that a client that does not read its response leaves memory for
/// others.
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// On a small node, one response may instead take this many times the shared budget.
const MAX_BUDGETS: usize = 3;

/// The message for a part that does not fit, where the response has a field for it.
pub(crate) const RESPONSE_TOO_LARGE: &str = "the response would become too large: request less at a time";

/// A smaller copy of a coordinator's state is not charged on its way, so ordinary groups always rebalance.
const SMALL_COPY_BYTES: usize = 16 << 10;

/// A copy of a coordinator's state, with the permit for its memory.
#[derive(Debug)]
pub(crate) struct Copied<T>(T, Option<Permit>);

impl<T> Copied<T> {
    /// For a handler that charges its own form of the copy at once.
    pub(crate) fn into_inner(self) -> T {
        self.0
    }
}

/// Makes the coordinator charge its response, and send `None` if that does not fit. The handler can't do it:
/// it does not run while its client leaves an earlier response unread.
pub(crate) fn charging<T: Send + 'static>(
    broker: &Broker,
    reply: Reply<Option<Copied<T>>>,
    bytes: fn(&T) -> usize,
) -> Reply<T> {
    Copies::of(&broker.budgets().answers).charging(reply, bytes)
}

/// The copies of several coordinators for one response. They may exceed the budget while nobody else holds any
/// of it: a client can't ask for a list in parts.
#[derive(Debug, Clone)]
pub(crate) struct Copies {
    budget: Budget,
    held_bytes: Arc<AtomicUsize>,
}

impl Copies {
    pub(crate) fn of(budget: &Budget) -> Self {
        Self { budget: budget.clone(), held_bytes: Arc::default() }
    }

    /// See [`charging`].
    pub(crate) fn charging<T: Send + 'static>(
        &self,
        reply: Reply<Option<Copied<T>>>,
        bytes: fn(&T) -> usize,
    ) -> Reply<T> {
        let copies = self.clone();
        reply.after(move |copy| match bytes(&copy) {
            ..=SMALL_COPY_BYTES => Some(Copied(copy, None)),
            bytes => copies.charge(bytes).map(|permit| Copied(copy, Some(permit))),
        })
    }

    fn charge(&self, bytes: usize) -> Option<Permit> {
        let is_alone = self.budget.used() <= self.held_bytes.load(Ordering::Relaxed);
        let permit = if is_alone { self.budget.overdraw(bytes) } else { self.budget.try_acquire(bytes)? };
        self.held_bytes.fetch_add(bytes, Ordering::Relaxed);
        Some(permit)
    }
}

/// The memory for one response.
#[derive(Debug)]
pub(crate) struct ResponseBudget {
    budget: Budget,
    left: usize,
    /// The permit for the parts so far.
    held: Option<Permit>,
    full: bool,
}

impl ResponseBudget {
    /// The memory for one response, taken from the shared `budget`.
    pub(crate) fn of(budget: &Budget) -> Self {
        Self::with_limit(budget, MAX_RESPONSE_BYTES.min(MAX_BUDGETS * budget.limit()))
    }

    fn with_limit(budget: &Budget, limit: usize) -> Self {
        Self { budget: budget.clone(), left: limit, held: None, full: false }
    }

    /// Builds a part and charges its bytes. `None` if it does not fit; then no later part fits either. The
    /// first part may exceed the limit of one response, because the client could not request it in smaller
    /// parts.
    pub(crate) async fn hold<T>(
        &mut self,
        part: impl Future<Output = T>,
        bytes: impl FnOnce(&T) -> usize,
    ) -> Option<T> {
        if self.full {
            return None;
        }
        let part = part.await;
        let bytes = bytes(&part);
        self.full = !self.charge(bytes);
        (!self.full).then_some(part)
    }

    /// Keeps a copy charged until the response has been sent.
    pub(crate) fn keep<T>(&mut self, Copied(copy, permit): Copied<T>) -> T {
        permit.into_iter().for_each(|permit| self.add(permit));
        copy
    }

    /// Whether no more parts fit.
    pub(crate) fn is_full(&self) -> bool {
        self.full
    }

    fn charge(&mut self, bytes: usize) -> bool {
        if bytes > self.left && self.held.is_some() {
            return false;
        }
        let Some(more) = self.budget.try_acquire(bytes).or_else(|| self.overdraw(bytes)) else {
            return false;
        };
        self.left = self.left.saturating_sub(bytes);
        self.add(more);
        true
    }

    /// Only a response that has more than half of the budget may exceed it, so no two do at once.
    fn overdraw(&self, bytes: usize) -> Option<Permit> {
        let own_bytes = self.held.as_ref().map_or(0, Permit::amount);
        let half = self.budget.limit() / 2;
        (own_bytes > half && self.budget.used() - own_bytes <= half).then(|| self.budget.overdraw(bytes))
    }

    fn add(&mut self, more: Permit) {
        match &mut self.held {
            Some(held) => held.join(more),
            None => self.held = Some(more),
        }
    }

    /// The permit to hold until the response has been sent.
    pub(crate) fn into_permit(self) -> Option<Permit> {
        self.held
    }
}

/// The bytes that a part of a response takes: its encoding, and the value itself with `elements` items of
/// type `E`.
pub(crate) fn part_bytes<T: Encodable, E>(part: &T, elements: usize, version: i16) -> usize {
    // A response that cannot be encoded closes the connection anyway.
    let encoded = part.compute_size(version).unwrap_or(0);
    encoded.saturating_add(size_of::<T>()).saturating_add(elements.saturating_mul(size_of::<E>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn hold(response_budget: &mut ResponseBudget, bytes: usize) -> bool {
        response_budget.hold(async { bytes }, |bytes| *bytes).await.is_some()
    }

    #[tokio::test]
    async fn a_response_takes_parts_until_it_is_full() {
        let budget = Budget::new(100);
        let mut response_budget = ResponseBudget::with_limit(&budget, 30);
        assert!(hold(&mut response_budget, 20).await && hold(&mut response_budget, 10).await);
        assert!(!response_budget.is_full());
        assert!(!hold(&mut response_budget, 1).await, "full");
        assert!(response_budget.is_full());
        let made = response_budget.hold(async { panic!("parts that do not fit are not built") }, |(): &()| 0);
        assert_eq!(made.await, None);
        assert_eq!(budget.used(), 30);
        drop(response_budget.into_permit());
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn copies_are_charged_before_their_handler_runs_and_one_list_always_fits() {
        let budget = Budget::new(100_000);
        let send = |copies: &Copies, bytes: usize| {
            let (sender, copy) = tokio::sync::oneshot::channel();
            copies.charging(Reply::new(sender), |bytes| *bytes).send(bytes);
            copy
        };
        let (one, other) = (Copies::of(&budget), Copies::of(&budget));
        let mut waiting = [send(&one, 70_000), send(&one, 70_000), send(&other, 20_000), send(&other, 100)];
        assert_eq!(budget.used(), 140_000);
        assert_eq!(waiting.each_mut().map(|it| it.try_recv().unwrap().is_some()), [true, true, false, true]);
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn a_single_large_part_fits() {
        let budget = Budget::new(100);
        let mut response_budget = ResponseBudget::with_limit(&budget, 30);
        assert!(hold(&mut response_budget, 50).await);
        assert!(!hold(&mut response_budget, 1).await);
    }

    #[tokio::test]
    async fn all_responses_share_a_budget_and_none_waits_for_it() {
        let budget = Budget::new(100);
        let (mut one, mut other) = (ResponseBudget::of(&budget), ResponseBudget::of(&budget));
        assert!(hold(&mut one, 60).await && hold(&mut other, 40).await);
        assert!(!hold(&mut other, 1).await);
        drop(one);
        assert!(hold(&mut ResponseBudget::of(&budget), 60).await);
    }

    #[tokio::test]
    async fn one_response_exceeds_the_budget_up_to_its_own_limit() {
        let budget = Budget::new(100);
        let (mut large, mut small) = (ResponseBudget::of(&budget), ResponseBudget::of(&budget));
        assert!(hold(&mut small, 10).await);
        while hold(&mut large, 10).await {}
        assert_eq!(budget.used(), 310);
        assert!(!hold(&mut small, 10).await);
    }
}
