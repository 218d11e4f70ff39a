//! Remembers which records of new entries the followers have downloaded, so that appends can leave them out.
//! Pure.
//!
//! A follower gets each reference once. If it lacks the records after all, Raft's next attempt carries them.

use std::collections::BTreeMap;

use helix_kafka::batch::reference::{DownloadedPart, Replicas};
use helix_platform::entry::Command;
use helix_raft::{Body, GroupId, Index, Message, MessageBody, ReplicaId, Term, planted};
use tokio::time::Instant;

use crate::peers::codec::references::Gap;

#[derive(Debug, Default)]
pub(super) struct References(BTreeMap<(GroupId, Term, Index), Unsent>);

/// The references of one entry.
#[derive(Debug)]
struct Unsent {
    parts: Vec<DownloadedPart>,
    /// The followers that have not got them yet.
    followers: Replicas,
}

impl References {
    pub(super) fn add(&mut self, group: GroupId, term: Term, index: Index, parts: Vec<DownloadedPart>) {
        let mut followers = Replicas::new();
        for holder in parts.iter().flat_map(|part| &part.records.holders) {
            if !followers.contains(holder) {
                followers.push(*holder);
            }
        }
        if !followers.is_empty() {
            self.0.insert((group, term, index), Unsent { parts, followers });
        }
    }

    /// The records that a message can leave out.
    pub(super) fn take_gaps(&mut self, message: &Message<Command>) -> Vec<Gap> {
        let (mut gaps, mut position) = (Vec::new(), 0);
        let entries = match &message.body {
            MessageBody::Append(append) if !self.0.is_empty() => &append.entries[..],
            _ => &[],
        };
        for entry in entries {
            if let Body::Data(command) = &entry.body {
                self.take((message.group, entry.term, entry.index), message.to, position, &mut gaps);
                position += command.payload.len();
            }
        }
        gaps
    }

    fn take(&mut self, entry: (GroupId, Term, Index), to: ReplicaId, position: usize, gaps: &mut Vec<Gap>) {
        let Some(unsent) = self.0.get_mut(&entry).filter(|it| it.followers.contains(&to)) else { return };
        let held = unsent.parts.iter().filter(|part| part.records.holders.contains(&to));
        gaps.extend(held.map(|it| Gap { position: position + it.position, reference: it.records.reference }));
        unsent.followers.retain(|follower| *follower != to || planted("reference-is-repeated"));
        if unsent.followers.is_empty() {
            self.0.remove(&entry);
        }
    }

    /// Forgets the records that the followers may have dropped by now. Returns the bytes that they will get
    /// directly instead.
    pub(super) fn expire(&mut self, now: Instant) -> usize {
        let mut direct_bytes = 0;
        self.0.retain(|_, Unsent { parts, followers }| {
            let is_over =
                |part: &mut DownloadedPart| now >= part.records.until && !planted("reference-is-repeated");
            for DownloadedPart { records, .. } in parts.extract_if(.., is_over) {
                let missed = records.holders.iter().filter(|it| followers.contains(it)).count();
                direct_bytes += missed * records.reference.length as usize;
            }
            !parts.is_empty()
        });
        direct_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use helix_kafka::batch::reference::{Downloaded, ObjectId, Reference};

    use super::*;

    const ENTRY: (GroupId, Term, Index) = (GroupId(1), Term(2), Index(3));

    fn references(until: Instant) -> References {
        let part = |position, holders: &[u64]| {
            let reference = Reference { object: ObjectId([1; 16]), position: 0, length: 10 };
            let holders = holders.iter().copied().map(ReplicaId).collect();
            DownloadedPart { position, records: Arc::new(Downloaded { reference, holders, until }) }
        };
        let mut references = References::default();
        references.add(ENTRY.0, ENTRY.1, ENTRY.2, vec![part(16, &[7, 8]), part(42, &[8])]);
        references
    }

    fn positions(references: &mut References, entry: (GroupId, Term, Index), to: u64) -> Vec<usize> {
        let mut gaps = Vec::new();
        references.take(entry, ReplicaId(to), 100, &mut gaps);
        gaps.iter().map(|gap| gap.position).collect()
    }

    #[test]
    fn a_follower_gets_the_references_to_its_downloads_once() {
        let mut references = references(Instant::now());
        assert!(positions(&mut references, (ENTRY.0, Term(3), ENTRY.2), 8).is_empty(), "another entry");
        let found = [9, 7, 7, 8].map(|to| positions(&mut references, ENTRY, to));
        assert_eq!(found, [vec![], vec![116], vec![], vec![116, 142]]);
        assert!(references.0.is_empty());
    }

    #[test]
    fn references_expire() {
        let now = Instant::now();
        let mut references = references(now + Duration::from_secs(1));
        assert_eq!(references.expire(now), 0);
        assert_eq!(positions(&mut references, ENTRY, 7), [116]);
        assert_eq!(references.expire(now + Duration::from_secs(1)), 20, "both parts of the other follower");
        assert!(references.0.is_empty());
    }
}
