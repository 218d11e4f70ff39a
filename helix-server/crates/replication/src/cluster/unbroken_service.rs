//! Tracks for how long a node has served without a break.
//!
//! An operator may have taken a cut network for lost machines. The nodes that have served all the time then
//! have records that the others lack.

use std::ops::RangeInclusive;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// An election takes less, and no recovery gives a node up sooner.
const BREAK: Duration = Duration::from_secs(5);

/// How long this node has known a leader of the metadata without a break.
#[derive(Debug, Default)]
pub struct Service(Mutex<Option<RangeInclusive<Instant>>>);

impl Service {
    /// The metadata has a leader now.
    pub fn note(&self, now: Instant) {
        let mut span = self.0.lock();
        let start = span.as_ref().filter(|it| now - *it.end() <= BREAK).map_or(now, |it| *it.start());
        *span = Some(start..=now);
    }

    pub fn goes_on(&self, now: Instant) -> bool {
        self.0.lock().as_ref().is_some_and(|span| now - *span.end() <= BREAK)
    }

    /// Whether it has served since before it lost the refusing node, which was `missed_for` long enough to
    /// give others up.
    pub fn has_outlasted(&self, missed_for: Duration, now: Instant) -> bool {
        let lasts =
            |span: &RangeInclusive<Instant>| now - *span.end() <= BREAK && now - *span.start() > missed_for;
        missed_for >= BREAK && self.0.lock().as_ref().is_some_and(lasts)
    }
}

#[test]
fn only_a_service_from_before_the_cut_and_without_a_break_counts() {
    let (start, seconds) = (Instant::now(), Duration::from_secs);
    let outlasts = |noted: &[u64], missed_s| {
        let service = Service::default();
        noted.iter().for_each(|at| service.note(start + seconds(*at)));
        service.has_outlasted(seconds(missed_s), start + seconds(20))
    };
    assert!(outlasts(&[0, 5, 10, 15, 19], 15));
    assert!(!outlasts(&[0, 5, 10, 15, 19], 1), "it was drained a moment ago");
    assert!(!outlasts(&[0, 10, 15, 19], 15), "it was paused");
    assert!(!outlasts(&[10, 15, 19], 15), "it has started since");
    assert!(!outlasts(&[0, 5, 10], 15), "it has no majority");
}
