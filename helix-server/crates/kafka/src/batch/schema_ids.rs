//! Gathers the schema ids of the keys and values of a batch.

use std::collections::{BTreeMap, BTreeSet};

use super::error::BatchError;
use super::records::{Front, HeaderPart};
use super::stream::RecordStream;
use crate::schema_framing::{Framed, ID_HEADERS, SchemaId};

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
pub struct SchemaIds {
    wanted: [bool; 2],
    /// Each with the first record that has it.
    found: [BTreeMap<SchemaId, i32>; 2],
    last: [Option<SchemaId>; 2],
}

/// The first bytes of a field that comes in parts.
#[derive(Clone, Copy)]
struct Prefix<const N: usize> {
    bytes: [u8; N],
    length: usize,
}

impl<const N: usize> Default for Prefix<N> {
    fn default() -> Self {
        Self { bytes: [0; N], length: 0 }
    }
}

impl<const N: usize> Prefix<N> {
    fn get(&self) -> &[u8] {
        &self.bytes[..self.length.min(N)]
    }

    #[inline]
    fn add(&mut self, part: &[u8]) {
        match part.first_chunk() {
            Some(all) if self.length == 0 => self.bytes = *all,
            _ => self.bytes.iter_mut().skip(self.length).zip(part).for_each(|(to, from)| *to = *from),
        }
        self.length += part.len();
    }
}

/// Finds the last header with an id for each side, which consumers prefer to the first bytes.
#[derive(Default)]
struct IdHeaders {
    /// Both are longer than a GUID with its version, and than the names.
    name: Prefix<18>,
    value: Prefix<18>,
    found: [Option<Prefix<18>>; 2],
}

impl IdHeaders {
    fn see(&mut self, part: HeaderPart<'_>) {
        match part {
            HeaderPart::Name(bytes) => self.name.add(bytes),
            HeaderPart::Value(bytes) => self.value.add(bytes),
            HeaderPart::End { has_value } => {
                if let Some(side) = ID_HEADERS.iter().position(|it| it.as_bytes() == self.name.get()) {
                    self.found[side] = has_value.then_some(self.value);
                }
                (self.name.length, self.value.length) = (0, 0);
            }
        }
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
        let ([mut key, mut value], mut headers) = ([Prefix::<5>::default(); 2], IdHeaders::default());
        let content = records.check_all(front, |it| key.add(it), |it| value.add(it), |it| headers.see(it))?;
        for (side, is_present, prefix) in [(0, content.has_key, key), (1, content.has_value, value)] {
            if self.wanted[side] && is_present {
                let framed = match &headers.found[side] {
                    Some(header) => Framed::by_header(header.get(), &[]),
                    None => Framed::by_prefix(prefix.get()),
                };
                let id = framed.ok_or_else(|| records.malformed(NO_ID[side]))?.id;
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

    pub fn of(&self, side: usize) -> BTreeSet<SchemaId> {
        self.found[side].keys().copied().collect()
    }

    /// Fails at the first record with one of these ids.
    pub fn refuse(&self, side: usize, ids: &BTreeSet<SchemaId>) -> Result<(), BatchError> {
        let first = ids.iter().filter_map(|id| self.found[side].get(id)).min();
        first.map_or(Ok(()), |&ordinal| Err(BatchError::Record { ordinal, reason: OTHER_ID[side] }))
    }
}
