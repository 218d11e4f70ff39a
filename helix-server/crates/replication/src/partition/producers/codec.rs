//! The encoding of committed producer state in a checkpoint.
//!
//! Big endian: version (u8), index applied (u64), an unused byte, an unused list of ids (u32, and i64 for
//! each), number of producers (u32), and the producers in ascending order (`packed.rs`).

use bytes::{Buf, BufMut, Bytes};
use thiserror::Error;

use super::ProducerTable;
use super::packed::PackedProducer;
use super::pages::{Page, Pages};

const VERSION: u8 = 1;
/// So many producers are decoded at a time, because that form takes more memory than their pages.
const DECODED_AT_ONCE: usize = 4096;

/// Why a checkpoint cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProducerCodecError {
    /// A newer release wrote it.
    #[error("producer state is stored in version {0}, which this release does not know; use a newer one")]
    Version(u8),
    /// The bytes end too early or too late.
    #[error("stored producer state has the wrong length")]
    Length,
    /// It contains a value that is never written.
    #[error("stored producer state holds an impossible value: {0}")]
    Value(&'static str),
}

impl From<bytes::TryGetError> for ProducerCodecError {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Length
    }
}

impl ProducerTable {
    /// The checkpoint, in chunks. It shares the bytes of idle producers.
    pub fn encode(&self) -> Vec<Bytes> {
        let pages = self.pages();
        let count = u32::try_from(pages.iter().map(Page::len).sum::<usize>());
        let mut head = vec![VERSION];
        head.put_u64(self.applied_index);
        head.put_u8(0);
        head.put_u32(0);
        head.put_u32(count.expect("producers fit into memory, so fewer than 2^32"));
        std::iter::once(head.into()).chain(pages.iter().map(|page| page.bytes.clone())).collect()
    }

    /// Decodes the output of [`ProducerTable::encode`], which must be all of `bytes`. Allocates only for data
    /// that is present. All producers count as active at `now_ms`, this replica's clock.
    ///
    /// # Errors
    /// If no release can have written these bytes.
    pub fn decode(bytes: &[u8], now_ms: i64) -> Result<Self, ProducerCodecError> {
        let mut rest = bytes;
        let version = rest.try_get_u8()?;
        if version != VERSION {
            return Err(ProducerCodecError::Version(version));
        }
        let (applied_index, _unused) = (rest.try_get_u64()?, rest.try_get_u8()?);
        for _ in 0..rest.try_get_u32()? {
            let _unused = rest.try_get_i64()?;
        }
        let pages = decode_producers(&mut rest, now_ms)?;
        if !rest.is_empty() {
            return Err(ProducerCodecError::Length);
        }
        Ok(Self::of_pages(applied_index, pages))
    }
}

fn decode_producers(rest: &mut &[u8], now_ms: i64) -> Result<Pages, ProducerCodecError> {
    let (mut pages, mut decoded, mut last_id) = (Pages::default(), Vec::new(), None);
    for _ in 0..rest.try_get_u32()? {
        let producer = PackedProducer::read(rest, now_ms)?;
        if last_id.replace(producer.id) >= Some(producer.id) {
            return Err(ProducerCodecError::Value("order of producer ids"));
        }
        decoded.push(producer);
        if decoded.len() == DECODED_AT_ONCE {
            pages.insert(&std::mem::take(&mut decoded));
        }
    }
    pages.insert(&decoded);
    Ok(pages)
}
