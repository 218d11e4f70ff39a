//! Notices a consumer that a follower could not serve from the store, so that it isn't sent there again. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_raft::GroupId;
use tokio::time::Instant;

/// A consumer that comes back within this time has failed, and then stays for as long.
const MEMORY: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
enum Consumer {
    SentAwayAt(i64),
    Returned,
}

/// What has become of the consumer of one connection, by partition, and since when.
#[derive(Debug, Default)]
pub(super) struct Redirects(BTreeMap<GroupId, (Consumer, Instant)>);

impl Redirects {
    pub(super) fn note(&mut self, group: GroupId, offset: i64, now: Instant) {
        self.0.insert(group, (Consumer::SentAwayAt(offset), now));
    }

    /// Whether the consumer has recently come back without any progress.
    pub(super) fn has_returned(&mut self, group: GroupId, offset: i64, now: Instant) -> bool {
        match self.0.get(&group).filter(|(_, since)| now < *since + MEMORY) {
            Some((Consumer::Returned, _)) => true,
            Some((Consumer::SentAwayAt(at), _)) if *at == offset => {
                self.0.insert(group, (Consumer::Returned, now));
                true
            }
            _ => {
                self.0.remove(&group);
                false
            }
        }
    }
}

#[test]
fn a_consumer_that_returns_without_progress_stays_for_a_while() {
    let (mut redirects, group, now) = (Redirects::default(), GroupId(1), Instant::now());
    redirects.note(group, 5, now);
    assert!(!redirects.has_returned(GroupId(2), 5, now) && !redirects.has_returned(group, 9, now));
    redirects.note(group, 9, now);
    assert!(redirects.has_returned(group, 9, now) && redirects.has_returned(group, 12, now + MEMORY / 2));
    assert!(!redirects.has_returned(group, 15, now + MEMORY));
}
