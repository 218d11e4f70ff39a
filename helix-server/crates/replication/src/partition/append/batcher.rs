//! Gathers produce requests of a partition into one Raft entry.
//!
//! The code is pure: the caller passes in the time and gets a decision. If no entry of the partition is in
//! flight, a request goes at once. Otherwise requests gather until they fill an entry or the oldest has
//! lingered long enough.

use std::time::Duration;

use tokio::time::Instant;

/// When the gathered requests are large or old enough to become an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatcherLimits {
    /// How long the oldest request waits for others while an entry is in flight.
    pub(crate) linger: Duration,
    /// The bytes of a full entry.
    pub(crate) max_bytes: usize,
    /// The requests of a full entry.
    pub(crate) max_requests: usize,
}

/// The gathered requests of a partition.
#[derive(Debug)]
pub(crate) struct Batcher<T> {
    limits: BatcherLimits,
    waiting: Vec<T>,
    bytes: usize,
    oldest: Option<Instant>,
}

/// What to do with the gathered requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gather {
    /// There are none.
    Empty,
    /// Make an entry of them now.
    Flush,
    /// Poll again at this instant, or when the entry in flight completes.
    Until(Instant),
}

impl<T> Batcher<T> {
    /// An empty batcher.
    pub(crate) fn new(limits: BatcherLimits) -> Self {
        Self { limits, waiting: Vec::new(), bytes: 0, oldest: None }
    }

    /// Adds a request of `bytes` payload.
    pub(crate) fn push(&mut self, item: T, bytes: usize, now: Instant) {
        self.waiting.push(item);
        self.bytes += bytes;
        self.oldest.get_or_insert(now);
    }

    /// Whether to make an entry now, given whether one of this partition is in flight.
    pub(crate) fn poll(&self, in_flight: bool, now: Instant) -> Gather {
        let Some(oldest) = self.oldest else { return Gather::Empty };
        let full = self.bytes >= self.limits.max_bytes || self.waiting.len() >= self.limits.max_requests;
        let due = oldest + self.limits.linger;
        if full || !in_flight || now >= due { Gather::Flush } else { Gather::Until(due) }
    }

    /// Takes the gathered requests, oldest first, up to one full entry. This bounds an entry's size by
    /// `max_bytes` plus one request.
    pub(crate) fn take(&mut self, size_of: impl Fn(&T) -> usize, now: Instant) -> Vec<T> {
        let mut bytes = 0;
        let mut count = 0;
        while count < self.waiting.len() && count < self.limits.max_requests && bytes < self.limits.max_bytes
        {
            bytes += size_of(&self.waiting[count]);
            count += 1;
        }
        let rest = self.waiting.split_off(count);
        self.bytes -= bytes;
        self.oldest = (!rest.is_empty()).then_some(now);
        std::mem::replace(&mut self.waiting, rest)
    }

    /// Takes all gathered requests.
    pub(crate) fn drain(&mut self) -> Vec<T> {
        self.bytes = 0;
        self.oldest = None;
        std::mem::take(&mut self.waiting)
    }

    /// Takes the gathered requests that `is_taken` selects.
    pub(crate) fn take_if(&mut self, is_taken: impl Fn(&T) -> bool, size_of: impl Fn(&T) -> usize) -> Vec<T> {
        let taken = self.waiting.extract_if(.., |item| is_taken(item)).collect();
        self.bytes = self.waiting.iter().map(size_of).sum();
        self.oldest = self.oldest.filter(|_| !self.waiting.is_empty());
        taken
    }

    /// The number of gathered requests.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether there are no gathered requests.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: BatcherLimits =
        BatcherLimits { linger: Duration::from_millis(1), max_bytes: 100, max_requests: 3 };

    #[test]
    fn an_idle_partition_flushes_at_once_and_a_loaded_one_lingers() {
        let start = Instant::now();
        let mut batcher = Batcher::new(LIMITS);
        assert_eq!(batcher.poll(false, start), Gather::Empty);
        batcher.push(10, 10, start);
        assert_eq!(batcher.poll(false, start), Gather::Flush);
        let due = start + LIMITS.linger;
        assert_eq!(batcher.poll(true, start), Gather::Until(due));
        assert_eq!(batcher.poll(true, due), Gather::Flush);
    }

    #[test]
    fn a_full_entry_does_not_linger_and_is_bounded() {
        let now = Instant::now();
        let mut batcher = Batcher::new(LIMITS);
        for size in [60, 60, 60, 1] {
            batcher.push(size, size, now);
        }
        assert_eq!(batcher.poll(true, now), Gather::Flush);
        assert_eq!(batcher.take(|s| *s, now), vec![60, 60]);
        assert_eq!(batcher.len(), 2);
        assert_eq!(batcher.take(|s| *s, now), vec![60, 1]);
        assert_eq!(batcher.poll(false, now), Gather::Empty);
        for size in [1, 1, 1, 1] {
            batcher.push(size, size, now);
        }
        assert_eq!(batcher.poll(true, now), Gather::Flush);
        assert_eq!(batcher.take(|s| *s, now).len(), 3);
        assert_eq!(batcher.drain(), vec![1]);
        assert!(batcher.is_empty());
    }
}
