//! Gathers the schema ids that the keys and values of a batch begin with.

use std::collections::{BTreeMap, BTreeSet};

use super::error::BatchError;
use super::records::Front;
use super::stream::RecordStream;
use crate::schemas::schema_id;

/// For keys, and again for values.
const MAX_IDS: usize = 1024;
const NO_ID: [&str; 2] = [
    "its key has no schema id, which this topic requires",
    "its value has no schema id, which this topic requires",
];
const OTHER_ID: [&str; 2] = [
    "the schema id of its key is not in the subject for this topic's keys",
    "the schema id of its value is not in the subject for this topic's values",
];

/// Side 0 is the key, and 1 the value.
#[derive(Debug, Default)]
pub(crate) struct SchemaIds {
    wanted: [bool; 2],
    /// Each with the first record that has it.
    found: [BTreeMap<u32, i32>; 2],
    last: [Option<u32>; 2],
}

/// The first bytes of a field that comes in parts.
#[derive(Default)]
struct Prefix {
    bytes: [u8; 5],
    length: usize,
}

impl Prefix {
    #[inline]
    fn add(&mut self, part: &[u8]) {
        match part.first_chunk() {
            Some(all) if self.length == 0 => self.bytes = *all,
            _ => self.bytes.iter_mut().skip(self.length).zip(part).for_each(|(to, from)| *to = *from),
        }
        self.length += part.len();
    }
}

impl SchemaIds {
    pub(crate) fn of_sides(wanted: [bool; 2]) -> Self {
        Self { wanted, ..Self::default() }
    }

    /// Checks the current record. Returns whether it has a key.
    #[inline]
    pub(super) fn check(&mut self, records: &mut RecordStream<'_>, front: Front) -> Result<bool, BatchError> {
        if self.wanted == [false; 2] {
            return Ok(records.check(front, |_| ())?.has_key);
        }
        let (mut key, mut value) = (Prefix::default(), Prefix::default());
        let content = records.check_both(front, |part| key.add(part), |part| value.add(part))?;
        for (side, is_present, prefix) in [(0, content.has_key, key), (1, content.has_value, value)] {
            if self.wanted[side] && is_present {
                let id = schema_id(&prefix.bytes).filter(|_| prefix.length >= prefix.bytes.len());
                let id = id.ok_or_else(|| records.malformed(NO_ID[side]))?;
                if self.last[side].replace(id) != Some(id) {
                    self.found[side].entry(id).or_insert(records.ordinal());
                    if self.found[side].len() > MAX_IDS {
                        return Err(records.malformed("the batch has more than 1024 schema ids"));
                    }
                }
            }
        }
        Ok(content.has_key)
    }

    pub(crate) fn of(&self, side: usize) -> BTreeSet<u32> {
        self.found[side].keys().copied().collect()
    }

    /// Fails at the first record with one of these ids.
    pub(crate) fn refuse(&self, side: usize, ids: &BTreeSet<u32>) -> Result<(), BatchError> {
        let first = ids.iter().filter_map(|id| self.found[side].get(id)).min();
        first.map_or(Ok(()), |&ordinal| Err(BatchError::Record { ordinal, reason: OTHER_ID[side] }))
    }
}
