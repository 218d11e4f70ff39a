//! Reads and writes the fields of the index's own files.

use std::io;

use crate::types::QUANTITY_END;

pub(crate) const CHECKSUM_BYTES: usize = 4;

pub(crate) fn put(out: &mut Vec<u8>, numbers: &[u64]) {
    numbers.iter().for_each(|number| out.extend(number.to_le_bytes()));
}

/// Ends the block that begins at `from` with its checksum. `seed` ties it to its place.
pub(crate) fn end_block(out: &mut Vec<u8>, from: usize, seed: u64) {
    out.extend(checksum(&out[from..], seed));
}

fn checksum(bytes: &[u8], seed: u64) -> [u8; CHECKSUM_BYTES] {
    (crc32fast::hash(bytes) ^ seed as u32).to_le_bytes()
}

pub(crate) fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the index on disk is damaged")
}

/// The rest of a block.
pub(crate) struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) fn of(block: &'a [u8], seed: u64) -> Option<Self> {
        let (bytes, found) = block.split_last_chunk()?;
        (*found == checksum(bytes, seed)).then_some(Self(bytes))
    }

    pub(crate) fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    pub(crate) fn number(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(*self.bytes(8)?.first_chunk()?))
    }

    /// A number that can be added to another.
    pub(crate) fn quantity(&mut self) -> Option<u64> {
        self.number().filter(|number| *number < QUANTITY_END)
    }

    /// A count, and as many items.
    pub(crate) fn list<T, C: FromIterator<T>>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<C> {
        (0..self.number()?).map(|_| item(self)).collect()
    }
}
