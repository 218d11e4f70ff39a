//! Finds the first difference between the records of a source and of its mirror. Pure.

use std::hash::Hash;

use helix_kafka::batch::stored::StoredRecord;
use rustc_hash::FxHashMap;
use siphasher::sip128::{Hasher128, SipHasher13};

/// A record, with hashes for its contents.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Digest {
    pub(super) offset: i64,
    pub(super) timestamp_ms: i64,
    pub(super) key: Option<u128>,
    pub(super) value: Option<u128>,
    pub(super) headers: u128,
}

/// Of the source, then of the mirror.
pub(super) type Pair = [Option<Digest>; 2];

impl Digest {
    pub(super) fn of(record: &StoredRecord<'_>) -> Self {
        let hash = |bytes: &[u8]| {
            let mut hasher = SipHasher13::new();
            bytes.hash(&mut hasher);
            hasher.finish128().as_u128()
        };
        let StoredRecord { offset, timestamp_ms, key, value, encoded_headers, .. } = *record;
        Self {
            offset,
            timestamp_ms,
            key: key.map(hash),
            value: value.map(hash),
            headers: hash(encoded_headers),
        }
    }
}

/// Compares what both have at one offset.
pub(super) fn same(pair: Pair) -> Result<(), String> {
    let (offset, difference) = match pair {
        [Some(only), None] => (only.offset, "the mirror lacks the record"),
        [None, Some(only)] => (only.offset, "the source lacks the record"),
        [Some(one), Some(other)] if one.key != other.key => (one.offset, "the keys differ"),
        [Some(one), Some(other)] if one.value != other.value => (one.offset, "the values differ"),
        [Some(one), Some(other)] if one.headers != other.headers => (one.offset, "the headers differ"),
        [Some(one), Some(other)] if one.timestamp_ms != other.timestamp_ms => {
            (one.offset, "the timestamps differ")
        }
        _ => return Ok(()),
    };
    Err(format!("offset {offset}: {difference}"))
}

/// For one share of the keys of a compacted partition: the offset of the newest value on each side.
pub(super) struct Newest {
    share: u128,
    shares: u128,
    offsets: FxHashMap<u128, [i64; 2]>,
}

const DELETED: i64 = -1;

impl Newest {
    pub(super) fn new(share: u128, shares: u128) -> Self {
        Self { share, shares, offsets: FxHashMap::default() }
    }

    pub(super) fn keys(&self) -> usize {
        self.offsets.len()
    }

    /// Either side may have compacted a record away.
    pub(super) fn add(&mut self, pair: Pair) -> Result<(), String> {
        for (side, record) in pair.iter().enumerate().filter_map(|(side, it)| Some((side, it.as_ref()?))) {
            if let Some(key) = record.key.filter(|key| key % self.shares == self.share) {
                self.offsets.entry(key).or_insert([DELETED; 2])[side] =
                    record.value.map_or(DELETED, |_| record.offset);
            }
        }
        if pair.iter().all(Option::is_some) { same(pair) } else { Ok(()) }
    }

    /// The key was written after the compared offsets.
    pub(super) fn ignore(&mut self, record: &Digest) {
        record.key.and_then(|key| self.offsets.remove(&key));
    }

    /// Records below `start` have been deleted meanwhile.
    pub(super) fn same_from(&self, start: i64) -> Result<(), String> {
        let differing = self.offsets.values().filter(|[source, mirror]| source != mirror);
        match differing
            .map(|[source, mirror]| (*source.max(mirror), source > mirror))
            .filter(|(offset, _)| *offset >= start)
            .min()
        {
            Some((offset, true)) => {
                Err(format!("offset {offset}: the mirror lacks this newest value of a key"))
            }
            Some((offset, false)) => {
                Err(format!("offset {offset}: the mirror has a value that the source has deleted"))
            }
            None => Ok(()),
        }
    }
}
