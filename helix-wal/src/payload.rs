//! Immutable record contents, passed through the log without copying.

use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

/// An immutable chain of byte slices, cheap to clone.
///
/// The CRC-32 (IEEE) of all bytes is computed once, when the payload is created. The log stores it as is, and
/// a peer that verified it on arrival need not compute it again.
#[derive(Clone)]
pub struct Payload {
    chunks: Chunks,
    len: usize,
    crc32: u32,
}

/// A log holds many small payloads in memory, so a single slice needs no list.
#[derive(Clone)]
enum Chunks {
    One(Bytes),
    Many(Arc<[Bytes]>),
}

impl Payload {
    /// No bytes.
    #[must_use]
    pub fn empty() -> Self {
        Self { chunks: Chunks::One(Bytes::new()), len: 0, crc32: 0 }
    }

    /// So many zeros.
    pub(crate) fn zeros(len: usize) -> Self {
        const ZEROS: &[u8] = &[0; 64 << 10];
        let mut chunks = vec![Bytes::from_static(ZEROS); len / ZEROS.len()];
        chunks.push(Bytes::from_static(&ZEROS[..len % ZEROS.len()]));
        Self::from_chunks(chunks)
    }

    /// Takes the chunks without copying and computes their checksum.
    #[must_use]
    pub fn from_chunks(chunks: Vec<Bytes>) -> Self {
        let crc32 = crc_of(&chunks);
        Self::from_parts_verified(chunks, crc32)
    }

    /// Takes chunks whose checksum the caller has already computed or verified.
    #[must_use]
    pub fn from_parts_verified(mut chunks: Vec<Bytes>, crc32: u32) -> Self {
        chunks.retain(|chunk| !chunk.is_empty());
        let len = chunks.iter().map(Bytes::len).sum();
        let chunks = match chunks.len() {
            0 | 1 => Chunks::One(chunks.pop().unwrap_or_default()),
            _ => Chunks::Many(chunks.into()),
        };
        Self { chunks, len, crc32 }
    }

    /// Like [`Payload::from_parts_verified`], for a single chunk.
    #[must_use]
    pub fn from_bytes_verified(bytes: Bytes, crc32: u32) -> Self {
        Self { len: bytes.len(), chunks: Chunks::One(bytes), crc32 }
    }

    /// The slices, in order; none is empty.
    #[must_use]
    pub fn chunks(&self) -> &[Bytes] {
        match &self.chunks {
            Chunks::One(only) if only.is_empty() => &[],
            Chunks::One(only) => std::slice::from_ref(only),
            Chunks::Many(chunks) => chunks,
        }
    }

    /// Total length in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the payload has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The checksum given at creation.
    #[must_use]
    pub fn crc32(&self) -> u32 {
        self.crc32
    }

    /// Whether the bytes match the checksum.
    #[must_use]
    pub fn verify(&self) -> bool {
        crc_of(self.chunks()) == self.crc32
    }

    /// All bytes in one piece. Copies only if there is more than one chunk.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        match self.chunks() {
            [] => Bytes::new(),
            [only] => only.clone(),
            many => {
                let mut whole = BytesMut::with_capacity(self.len);
                many.iter().for_each(|chunk| whole.extend_from_slice(chunk));
                whole.freeze()
            }
        }
    }
}

impl Default for Payload {
    fn default() -> Self {
        Self::empty()
    }
}

impl PartialEq for Payload {
    /// Payloads with the same bytes are equal, however these are divided into chunks.
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len
            && self.crc32 == other.crc32
            && self.chunks().iter().flatten().eq(other.chunks().iter().flatten())
    }
}

impl Eq for Payload {}

impl fmt::Debug for Payload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Payload({} bytes, crc32 {:08x})", self.len, self.crc32)
    }
}

fn crc_of(chunks: &[Bytes]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    chunks.iter().for_each(|chunk| hasher.update(chunk));
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunking_changes_neither_checksum_nor_equality() {
        let whole = Payload::from_chunks(vec![Bytes::from_static(b"abcdef")]);
        let cut = Payload::from_chunks(vec!["ab".into(), "".into(), "cdef".into()]);
        assert_eq!(whole, cut);
        assert_eq!(cut.chunks().len(), 2);
        assert_eq!(cut.to_bytes(), "abcdef");
        assert!(cut.verify());
    }

    #[test]
    fn the_empty_payload_has_a_valid_checksum() {
        assert_eq!(Payload::empty(), Payload::from_chunks(Vec::new()));
        assert!(Payload::empty().verify());
    }

    #[test]
    fn a_wrong_checksum_is_detected() {
        assert!(!Payload::from_parts_verified(vec!["abc".into()], 1).verify());
    }

    #[test]
    fn payloads_are_equal_if_length_checksum_and_bytes_are() {
        let payload = |text: &'static str, crc32| Payload::from_parts_verified(vec![text.into()], crc32);
        assert_eq!(payload("abc", 1), payload("abc", 1));
        for other in [payload("abc", 2), payload("abd", 1), payload("abcd", 1)] {
            assert_ne!(payload("abc", 1), other);
        }
        assert!(Payload::empty().is_empty() && !payload("abc", 1).is_empty());
        assert_eq!(format!("{:?}", payload("abc", 0xAB)), "Payload(3 bytes, crc32 000000ab)");
    }
}
