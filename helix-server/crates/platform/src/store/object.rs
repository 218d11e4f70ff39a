//! The format of objects: a frame with an index, then pages of settled batches. Pure.
//!
//! A frame has a length, a checksum and a versioned value. The checksum also covers the object's name, so no
//! object can pass for another.

use std::ops::Range;

use bytes::{Buf, Bytes};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::StoreError;
use crate::versioned::{self, VersionedError};

const PREFIX_BYTES: usize = 8;

/// Consecutive batches of one partition. The offsets include the gap before the first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub partition: u32,
    pub offsets: Range<i64>,
    pub bytes: u32,
    checksum: u32,
}

#[derive(Default)]
pub struct Builder {
    pages: Vec<Page>,
    chunks: Vec<Bytes>,
    pub bytes: usize,
}

impl Builder {
    pub fn add(&mut self, partition: u32, offsets: Range<i64>, mut batches: Vec<u8>) {
        batches.shrink_to_fit();
        self.pages.push(Page {
            partition,
            offsets,
            bytes: batches.len() as u32,
            checksum: crc32fast::hash(&batches),
        });
        self.bytes += batches.len();
        self.chunks.push(batches.into());
    }

    pub fn finish(mut self, name: &str) -> Vec<Bytes> {
        self.chunks.insert(0, frame(name, &self.pages));
        self.chunks
    }
}

fn checksum(name: &str, value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), value)
}

pub fn frame(name: &str, value: &impl Serialize) -> Bytes {
    let value = versioned::encode(value);
    [&(value.len() as u32).to_be_bytes()[..], &checksum(name, &value).to_be_bytes(), &value].concat().into()
}

/// Returns the value at the start of an object, and the bytes after it.
pub fn unframe<T: DeserializeOwned>(name: &str, object: &Bytes) -> Result<(T, Bytes), StoreError> {
    let (mut prefix, rest) =
        object.split_at_checked(PREFIX_BYTES).ok_or_else(|| StoreError::damaged(name))?;
    let (length, stored) = (prefix.get_u32() as usize, prefix.get_u32());
    match rest.get(..length).filter(|value| checksum(name, value) == stored).map(versioned::decode) {
        Some(Ok(value)) => Ok((value, object.slice(PREFIX_BYTES + length..))),
        Some(Err(VersionedError::Version { .. })) => {
            Err(StoreError::Failed(format!("a newer release has written {name}: upgrade this program")))
        }
        _ => Err(StoreError::damaged(name)),
    }
}

/// Each page with its batches, unless those are damaged or cut off.
pub fn pages(name: &str, object: &Bytes) -> Result<Vec<(Page, Option<Bytes>)>, StoreError> {
    let (pages, mut rest) = unframe::<Vec<Page>>(name, object)?;
    let read = |page: Page| {
        let batches = rest.split_to(rest.len().min(page.bytes as usize));
        let is_sound = batches.len() == page.bytes as usize && crc32fast::hash(&batches) == page.checksum;
        (page, is_sound.then_some(batches))
    };
    Ok(pages.into_iter().map(read).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_bit_every_cut_and_another_name_are_noticed() {
        let mut builder = Builder::default();
        builder.add(0, 0..2, b"one".into());
        builder.add(1, 5..9, b"two".into());
        let object = builder.finish("a").concat();
        let read = |name, bytes: &[u8]| {
            Option::<Vec<_>>::from_iter(pages(name, &bytes.to_vec().into()).ok()?.into_iter().map(|it| it.1))
        };
        assert_eq!(read("a", &object).unwrap(), ["one", "two"]);
        assert_eq!(read("b", &object), None);
        for bit in 0..8 * object.len() {
            let mut changed = object.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!([read("a", &changed), read("a", &object[..bit / 8])], [None, None], "bit {bit}");
        }
    }
}
