//! Byte budgets, which bound the broker's memory whatever clients do.
//!
//! A budget grants permits in the order of the requests. A request larger than the whole budget is granted
//! when no other permit is held: it would never succeed otherwise.
//!
//! A holder that makes no progress, such as a connection whose client does not read, registers with
//! [`Budget::pause`]. If a request does not fit, the budget asks these holders to release their permits: one
//! at a time, the one that has paused the longest first.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A bound on the bytes (or any other units) held at one time.
#[derive(Debug, Clone)]
pub struct Budget {
    inner: Arc<BudgetState>,
}

#[derive(Debug)]
struct BudgetState {
    limit: usize,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    used: usize,
    queue: VecDeque<Waiting>,
    /// Holders that make no progress, in the order in which they paused.
    paused: BTreeMap<u64, oneshot::Sender<()>>,
    pauses: u64,
    /// The paused holder that has been asked to release its permits and has not done so yet.
    releasing: Option<u64>,
}

#[derive(Debug)]
struct Waiting {
    amount: usize,
    granted: oneshot::Sender<Permit>,
}

/// A part of a budget; released when dropped.
#[derive(Debug)]
pub struct Permit {
    inner: Arc<BudgetState>,
    amount: usize,
}

/// Registers a holder that makes no progress. Drop it after the permits.
#[derive(Debug)]
pub struct Pause {
    inner: Arc<BudgetState>,
    number: u64,
    requested: oneshot::Receiver<()>,
}

impl Budget {
    /// A budget of `limit` units.
    pub fn new(limit: usize) -> Self {
        Self { inner: Arc::new(BudgetState { limit, usage: Mutex::default() }) }
    }

    /// Takes `amount` at once if it fits and no other request is waiting.
    pub fn try_acquire(&self, amount: usize) -> Option<Permit> {
        let mut usage = self.inner.usage.lock();
        if usage.queue.is_empty() && self.inner.fits(&usage, amount) {
            return Some(self.inner.grant(&mut usage, amount));
        }
        usage.request_release();
        None
    }

    /// Takes a quarter of what is free, within these bounds, so that the first holders leave some for many
    /// more. `None` if not even `least` is free.
    pub fn try_share(&self, least: usize, most: usize) -> Option<Permit> {
        let share = {
            let mut usage = self.inner.usage.lock();
            let free = self.inner.limit.saturating_sub(usage.used);
            if free < self.inner.limit / 4 {
                usage.request_release();
            }
            free / 4
        };
        self.try_acquire(share.max(least).min(most))
    }

    /// Takes `amount`, waiting in the queue if necessary. Dropping the future leaves the queue.
    pub async fn acquire(&self, amount: usize) -> Permit {
        let granted = {
            let mut usage = self.inner.usage.lock();
            if usage.queue.is_empty() && self.inner.fits(&usage, amount) {
                return self.inner.grant(&mut usage, amount);
            }
            let (sender, receiver) = oneshot::channel();
            usage.queue.push_back(Waiting { amount, granted: sender });
            usage.request_release();
            receiver
        };
        granted.await.expect("a queued request is only removed by granting it, or after its receiver is gone")
    }

    /// Takes `amount` even beyond the limit, for memory that is in use already.
    pub fn overdraw(&self, amount: usize) -> Permit {
        self.inner.grant(&mut self.inner.usage.lock(), amount)
    }

    /// Registers the caller as a holder that makes no progress.
    pub fn pause(&self) -> Pause {
        let (sender, requested) = oneshot::channel();
        let mut usage = self.inner.usage.lock();
        usage.pauses += 1;
        let number = usage.pauses;
        usage.paused.insert(number, sender);
        if !usage.queue.is_empty() {
            usage.request_release();
        }
        Pause { inner: Arc::clone(&self.inner), number, requested }
    }

    /// Whether both are handles of the same budget.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    /// Units in use.
    pub fn used(&self) -> usize {
        self.inner.usage.lock().used
    }

    /// The bound.
    pub fn limit(&self) -> usize {
        self.inner.limit
    }
}

impl Usage {
    /// Asks the holder that has paused the longest to release its permits, unless another one is about to.
    fn request_release(&mut self) {
        while self.releasing.is_none()
            && let Some((number, requested)) = self.paused.pop_first()
        {
            self.releasing = requested.send(()).is_ok().then_some(number);
        }
    }
}

impl Pause {
    /// Returns when one of these budgets needs the caller's permits for other requests.
    pub async fn release_requested(pauses: &mut [Self]) {
        poll_fn(|context| {
            let requested = pauses
                .iter_mut()
                .any(|pause| Pin::new(&mut pause.requested).poll(context) == Poll::Ready(Ok(())));
            if requested { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        let mut usage = self.inner.usage.lock();
        usage.paused.remove(&self.number);
        if usage.releasing == Some(self.number) {
            usage.releasing = None;
            if !usage.queue.is_empty() {
                usage.request_release();
            }
        }
    }
}

impl BudgetState {
    fn fits(&self, usage: &Usage, amount: usize) -> bool {
        usage.used == 0 || usage.used.saturating_add(amount) <= self.limit
    }

    fn grant(self: &Arc<Self>, usage: &mut Usage, amount: usize) -> Permit {
        usage.used += amount;
        Permit { inner: Arc::clone(self), amount }
    }

    /// Returns units and grants queued requests in order.
    fn release(self: &Arc<Self>, amount: usize) {
        let mut usage = self.usage.lock();
        usage.used -= amount;
        while let Some(head) = usage.queue.front() {
            if !head.granted.is_closed() && !self.fits(&usage, head.amount) {
                break;
            }
            let Some(head) = usage.queue.pop_front() else { break };
            let permit = self.grant(&mut usage, head.amount);
            if let Err(mut unused) = head.granted.send(permit) {
                // The requester is gone: undo the grant here, since dropping the permit would lock again.
                usage.used -= std::mem::take(&mut unused.amount);
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.amount > 0 {
            self.inner.release(self.amount);
        }
    }
}

impl Permit {
    /// The number of units.
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// The budget that it belongs to.
    pub fn budget(&self) -> Budget {
        Budget { inner: Arc::clone(&self.inner) }
    }

    /// Corrects the amount to what is really in use: returns the excess, or takes more, even beyond the
    /// limit.
    pub fn resize(&mut self, amount: usize) {
        let held = std::mem::replace(&mut self.amount, amount);
        if amount < held {
            self.inner.release(held - amount);
        } else if amount > held {
            let mut usage = self.inner.usage.lock();
            usage.used += amount - held;
        }
    }

    /// Merges another permit of the same budget into this one.
    pub fn join(&mut self, mut other: Self) {
        debug_assert!(Arc::ptr_eq(&self.inner, &other.inner), "permits of one budget");
        self.amount += std::mem::take(&mut other.amount);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn permits_are_granted_in_order_and_never_beyond_the_limit() {
        let budget = Budget::new(10);
        let first = budget.try_acquire(8).unwrap();
        assert!(budget.try_acquire(3).is_none());
        let big = tokio::spawn({
            let budget = budget.clone();
            async move { budget.acquire(9).await }
        });
        while budget.inner.usage.lock().queue.is_empty() {
            tokio::task::yield_now().await;
        }
        assert!(budget.try_acquire(1).is_none(), "no request overtakes the queue");
        drop(first);
        let big = big.await.unwrap();
        assert_eq!(budget.used(), 9);
        drop(big);
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn a_request_larger_than_the_budget_is_admitted_alone() {
        let budget = Budget::new(10);
        let huge = budget.try_acquire(50).unwrap();
        assert!(budget.try_acquire(1).is_none());
        drop(huge);
        assert!(budget.try_acquire(1).is_some());
    }

    #[test]
    fn joined_permits_are_released_together() {
        let budget = Budget::new(10);
        let mut held = budget.try_acquire(3).unwrap();
        held.join(budget.try_acquire(4).unwrap());
        assert_eq!((held.amount(), budget.used()), (7, 7));
        drop(held);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_permit_can_be_resized() {
        let budget = Budget::new(10);
        let mut held = budget.try_acquire(8).unwrap();
        held.resize(2);
        let other = budget.try_acquire(8).unwrap();
        held.resize(5);
        assert_eq!((held.amount(), budget.used()), (5, 13));
        drop(other);
        assert!(budget.try_acquire(6).is_none());
        drop(held);
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn the_longest_paused_holder_releases_first_and_only_as_many_as_needed() {
        let budget = Budget::new(10);
        let mut holders: VecDeque<_> =
            (0..3).map(|_| (budget.try_acquire(3).unwrap(), budget.pause())).collect();
        let requested = |pause: &mut Pause| {
            let requested = std::pin::pin!(Pause::release_requested(std::slice::from_mut(pause)));
            futures_util::FutureExt::now_or_never(requested).is_some()
        };
        assert!(!holders.iter_mut().any(|(_, pause)| requested(pause)), "no request is waiting");
        let waiting = budget.acquire(4);
        tokio::pin!(waiting);
        assert!(futures_util::poll!(&mut waiting).is_pending());
        let releasing: Vec<bool> = holders.iter_mut().map(|(_, pause)| requested(pause)).collect();
        assert_eq!(releasing, [true, false, false]);
        drop(holders.pop_front());
        assert!(!holders.iter_mut().any(|(_, pause)| requested(pause)), "there is room now");
        let _held = waiting.await;
        assert!(budget.try_acquire(5).is_none());
        let releasing: Vec<bool> = holders.iter_mut().map(|(_, pause)| requested(pause)).collect();
        assert_eq!(releasing, [true, false]);
    }

    #[tokio::test]
    async fn dropping_a_queued_request_leaves_the_queue() {
        let budget = Budget::new(10);
        let held = budget.try_acquire(10).unwrap();
        {
            let waiting = budget.acquire(5);
            tokio::pin!(waiting);
            assert!(futures_util::poll!(&mut waiting).is_pending());
        }
        drop(held);
        assert_eq!(budget.used(), 0);
        assert!(budget.try_acquire(10).is_some());
    }
}
