//! Lays out a shared object: the batches without their heads, and nothing else. Pure.
//!
//! Batches with the same receivers lie together, so that one ranged GET gives a node few bytes of others.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use helix_kafka::batch::reference::{ObjectId, Reference};
use helix_platform::ordered::OrderBy;
use helix_raft::ReplicaId;
use serde::{Deserialize, Serialize};

use super::queue::Waiting;

/// What one node is asked to download.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Portion {
    pub range: Reference,
    /// The checksum of the range.
    pub crc32: u32,
    /// The bytes of the node's own batches in the range.
    pub own_bytes: u32,
}

/// An object whose bytes are not joined yet.
#[derive(Debug, Default)]
pub struct Layout {
    chunks: Vec<Bytes>,
    bytes: u32,
    /// For each receiver, the range with its batches, and their bytes.
    ranges: BTreeMap<ReplicaId, (Range<u32>, u32)>,
}

impl Layout {
    /// Gives each batch that has receivers its position.
    pub fn of<T>(batches: &mut [Waiting<T>], tail_of: impl Fn(&T) -> &Bytes) -> Self {
        let mut shared = Vec::from_iter(batches.iter_mut().filter(|it| !it.receivers.is_empty()));
        shared.order_by(|one, other| one.receivers.cmp(&other.receivers));
        let mut layout = Self::default();
        for waiting in shared {
            waiting.position = Some(layout.bytes);
            layout.add(tail_of(&waiting.batch).clone(), &waiting.receivers);
        }
        layout
    }

    pub fn add(&mut self, chunk: Bytes, receivers: &[ReplicaId]) {
        let start = self.bytes;
        self.bytes = u32::try_from(start as usize + chunk.len()).expect("a batch is smaller than 2 GiB");
        for receiver in receivers {
            let (range, own_bytes) = self.ranges.entry(*receiver).or_insert((start..start, 0));
            range.end = self.bytes;
            *own_bytes += self.bytes - start;
        }
        self.chunks.push(chunk);
    }

    pub const fn bytes(&self) -> usize {
        self.bytes as usize
    }

    pub fn receivers(&self) -> Vec<ReplicaId> {
        self.ranges.keys().copied().collect()
    }

    /// The content of the object, and what each receiver needs of it.
    pub fn join(self, object: ObjectId) -> (Bytes, Vec<(ReplicaId, Portion)>) {
        let content = Bytes::from(self.chunks.concat());
        let portion = |(receiver, (range, own_bytes)): (ReplicaId, (Range<u32>, u32))| {
            let crc32 = crc32fast::hash(&content[range.start as usize..range.end as usize]);
            let range = Reference { object, position: range.start, length: range.end - range.start };
            (receiver, Portion { range, crc32, own_bytes })
        };
        let portions = self.ranges.into_iter().map(portion).collect();
        (content, portions)
    }
}

#[test]
fn each_receiver_gets_the_range_with_its_batches() {
    let waiting = |(text, receivers): (&'static str, &[u64])| Waiting {
        group: helix_raft::GroupId(1),
        receivers: receivers.iter().copied().map(ReplicaId).collect(),
        bytes: text.len(),
        request_bytes: None,
        position: None,
        batch: Bytes::from(text),
    };
    let mut batches = [("ccc", &[3, 4][..]), ("a", &[2, 3]), ("direct", &[]), ("bb", &[2, 4])].map(waiting);
    let (content, portions) = Layout::of(&mut batches, |it| it).join(ObjectId([0; 16]));
    assert_eq!(content, "abbccc");
    assert_eq!(batches.map(|it| it.position), [Some(3), Some(0), None, Some(1)]);
    let found = portions.iter().map(|(to, it)| (to.0, it.range.position, it.range.length, it.own_bytes));
    assert_eq!(Vec::from_iter(found), [(2, 0, 3, 3), (3, 0, 6, 4), (4, 1, 5, 5)]);
    assert_eq!(portions[2].1.crc32, crc32fast::hash(b"bbccc"));
}
