//! The parts of shared objects that this node has downloaded, until references to them arrive. Pure.
//!
//! Nothing depends on them: an append whose records are missing is dropped, and Raft repeats it with them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::reference::{ObjectId, Reference};
use helix_platform::budget::Permit;
use tokio::time::Instant;

/// No reference follows for a batch that the leader refuses, so a download ends after this time.
pub(crate) const KEPT_TIME: Duration = Duration::from_secs(5);
/// From this age on, a download makes room for a new one.
const LEAST_KEPT_TIME: Duration = Duration::from_secs(2);

/// A range of an object.
#[derive(Debug)]
pub(crate) struct Download {
    /// Where the range begins.
    pub(crate) position: u32,
    pub(crate) bytes: Bytes,
    /// The bytes that references have yet to name. The range may include batches of other nodes.
    pub(crate) unused_bytes: u32,
    pub(crate) since: Instant,
    pub(crate) _permit: Permit,
}

#[derive(Debug, Default)]
pub struct Downloads(BTreeMap<ObjectId, Download>);

impl Downloads {
    pub(crate) fn insert(&mut self, object: ObjectId, download: Download) {
        self.0.insert(object, download);
    }

    pub(crate) fn remove(&mut self, object: ObjectId) {
        self.0.remove(&object);
    }

    /// Drops the downloads whose references are overdue.
    pub(crate) fn make_room(&mut self, now: Instant) {
        self.0.retain(|_, download| now - download.since < LEAST_KEPT_TIME);
    }

    /// The records that a reference names, if they are here. A download ends with its last reference.
    pub fn take(&mut self, reference: Reference) -> Option<Bytes> {
        let download = self.0.get_mut(&reference.object)?;
        let start = reference.position.checked_sub(download.position)? as usize;
        let end = start.checked_add(reference.length as usize).filter(|end| *end <= download.bytes.len())?;
        let records = download.bytes.slice(start..end);
        download.unused_bytes = download.unused_bytes.saturating_sub(reference.length);
        if download.unused_bytes == 0 {
            self.remove(reference.object);
        }
        Some(records)
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::budget::Budget;

    use super::*;

    const OBJECT: ObjectId = ObjectId([1; 16]);

    fn downloaded(budget: &Budget, since: Instant) -> Downloads {
        let (mut downloads, bytes) = (Downloads::default(), Bytes::from_static(b"aaxxbbb"));
        let _permit = budget.try_acquire(bytes.len()).unwrap();
        downloads.insert(OBJECT, Download { position: 100, bytes, unused_bytes: 5, since, _permit });
        downloads
    }

    #[test]
    fn a_download_ends_with_its_last_reference() {
        let budget = Budget::new(10);
        let mut downloads = downloaded(&budget, Instant::now());
        let mut take = |position, length| downloads.take(Reference { object: OBJECT, position, length });
        assert_eq!([take(99, 2), take(104, 4), take(u32::MAX, u32::MAX)], [None, None, None]);
        assert_eq!((take(104, 3), budget.used()), (Some("bbb".into()), 7));
        assert_eq!((take(100, 2), budget.used()), (Some("aa".into()), 0));
        assert_eq!(take(100, 2), None);
    }

    #[test]
    fn only_an_overdue_download_makes_room() {
        let (budget, since) = (Budget::new(10), Instant::now());
        let mut downloads = downloaded(&budget, since);
        downloads.make_room(since + LEAST_KEPT_TIME / 2);
        assert_eq!(budget.used(), 7);
        downloads.make_room(since + LEAST_KEPT_TIME);
        assert_eq!(budget.used(), 0);
    }
}
