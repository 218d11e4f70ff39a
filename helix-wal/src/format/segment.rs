//! Segment files: names, headers, and open segments.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use crate::disk::DiskFile;
use crate::format::frame::{FrameSeed, read_u32, read_u64};
use crate::types::{Lsn, POSITION_END, QUANTITY_END, SegmentId};
use crate::zero_fill::ZeroFill;

/// Size of the header. The first frame follows it.
pub(crate) const SEGMENT_HEADER_BYTES: u64 = 64;
/// The block size of common file systems. With larger blocks only performance suffers.
pub(crate) const BLOCK_BYTES: u64 = 4096;
/// The format version that this build writes and reads.
pub(crate) const FORMAT_VERSION: u32 = 1;
/// The lock file.
pub(crate) const LOCK_NAME: &str = "lock";

/// Releases without a catalog take this name for an incomplete copy. So they remove it before they outdate it.
pub(crate) const CATALOG_NAME: &str = "0000000000000000.tmp";
const MAGIC: &[u8; 8] = b"HELIXWAL";
const FLAG_REWRITTEN: u32 = 1;
const FLAG_REPAIR: u32 = 2;

/// The kind of a file, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileName {
    /// A written or prepared segment.
    Segment(SegmentId),
    /// A retired segment kept for reuse.
    Spare(SegmentId),
    /// The same in logs of the first release.
    Free(SegmentId),
    /// An incomplete segment of copies.
    Temporary(SegmentId),
}

impl FileName {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (number, kind) = name.split_once('.')?;
        if number.len() != 16 || number.bytes().any(|digit| digit.is_ascii_uppercase()) {
            return None;
        }
        let number = u64::from_str_radix(number, 16).ok().filter(|number| *number < QUANTITY_END)?;
        let segment = SegmentId(number);
        match kind {
            "wal" => Some(Self::Segment(segment)),
            "spare" => Some(Self::Spare(segment)),
            "free" => Some(Self::Free(segment)),
            "tmp" if name != CATALOG_NAME => Some(Self::Temporary(segment)),
            _ => None,
        }
    }

    pub(crate) fn segment(self) -> SegmentId {
        match self {
            Self::Segment(segment)
            | Self::Spare(segment)
            | Self::Free(segment)
            | Self::Temporary(segment) => segment,
        }
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self {
            Self::Segment(_) => "wal",
            Self::Spare(_) => "spare",
            Self::Free(_) => "free",
            Self::Temporary(_) => "tmp",
        };
        write!(formatter, "{:016x}.{kind}", self.segment().0)
    }
}

/// The header of a segment, written together with the first frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) segment: SegmentId,
    /// Holds copies of live records, all durable before the file got its final name.
    pub(crate) rewritten: bool,
    /// Holds repairs of damaged records, which supersede nothing. Only set with `rewritten`.
    pub(crate) repair: bool,
    /// The LSN of the first frame.
    pub(crate) first_lsn: Lsn,
    /// The segment that was written before this one, zero if none.
    pub(crate) previous: SegmentId,
    /// The end of that segment's frames.
    pub(crate) previous_end: u64,
}

/// What was found at the beginning of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeaderFound {
    Valid(SegmentHeader),
    /// All zeros: prepared, never written.
    Unused,
    /// Written by another version.
    OtherVersion(u32),
    Invalid,
}

impl HeaderFound {
    pub(crate) fn valid(self) -> Option<SegmentHeader> {
        match self {
            Self::Valid(header) => Some(header),
            _ => None,
        }
    }
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> [u8; SEGMENT_HEADER_BYTES as usize] {
        let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
        bytes[..8].copy_from_slice(MAGIC);
        bytes[12..16].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
        let rewritten = if self.rewritten { FLAG_REWRITTEN } else { 0 };
        let repair = if self.repair { FLAG_REPAIR } else { 0 };
        bytes[16..20].copy_from_slice(&(rewritten | repair).to_le_bytes());
        bytes[24..32].copy_from_slice(&self.segment.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.first_lsn.0.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.previous.0.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.previous_end.to_le_bytes());
        let checksum = crc32fast::hash(&bytes[12..]);
        bytes[8..12].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8], segment: SegmentId) -> HeaderFound {
        let Some(bytes) = bytes.first_chunk::<{ SEGMENT_HEADER_BYTES as usize }>() else {
            return HeaderFound::Invalid;
        };
        if bytes.iter().all(|byte| *byte == 0) {
            return HeaderFound::Unused;
        }
        if &bytes[..8] != MAGIC || read_u32(bytes, 8) != crc32fast::hash(&bytes[12..]) {
            return HeaderFound::Invalid;
        }
        let header = Self {
            segment: SegmentId(read_u64(bytes, 24)),
            rewritten: read_u32(bytes, 16) & FLAG_REWRITTEN != 0,
            repair: read_u32(bytes, 16) & FLAG_REPAIR != 0,
            first_lsn: Lsn(read_u64(bytes, 32)),
            previous: SegmentId(read_u64(bytes, 40)),
            previous_end: read_u64(bytes, 48),
        };
        match read_u32(bytes, 12) {
            // A recycled file still has the header of the segment it was before.
            _ if header.segment != segment => HeaderFound::Invalid,
            FORMAT_VERSION if header.is_credible() => HeaderFound::Valid(header),
            FORMAT_VERSION => HeaderFound::Invalid,
            other => HeaderFound::OtherVersion(other),
        }
    }

    /// Whether these are the first bytes of a prepared file that a machine crash has set back: a new one has
    /// lost its length, and a recycled one has the header of the segment that it was before.
    pub(crate) fn is_from_before(bytes: &[u8], segment: SegmentId) -> bool {
        let named = (bytes.len() as u64 == SEGMENT_HEADER_BYTES).then(|| SegmentId(read_u64(bytes, 24)));
        let is_of = |other| other < segment && matches!(Self::decode(bytes, other), HeaderFound::Valid(_));
        bytes.is_empty() || named.is_some_and(is_of)
    }

    fn is_credible(&self) -> bool {
        self.first_lsn.0 < QUANTITY_END && self.previous_end < POSITION_END
    }
}

/// What the page cache policy remembers of a segment.
#[derive(Default)]
pub(crate) struct PageCacheState {
    /// Its number among the segments written since the start of the process, 0 if it is older.
    pub(crate) number: AtomicU64,
    /// It is in the list of segments that may be in the page cache, or will be once it is sealed.
    pub(crate) listed: AtomicBool,
    /// The round in which it was last read.
    pub(crate) read_in: AtomicU64,
    /// Its pages stay, because its small entries are about to be sorted.
    pub(crate) awaits_sorting: AtomicBool,
    /// Small reads that the page cache could not serve.
    pub(crate) small_requests: AtomicU64,
}

/// An open segment file.
pub(crate) struct Segment {
    pub(crate) id: SegmentId,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) seed: FrameSeed,
    pub(crate) cache_state: PageCacheState,
    pub(crate) zero_fill: ZeroFill,
}

impl Segment {
    pub(crate) fn new(id: SegmentId, file: Arc<dyn DiskFile>) -> Arc<Self> {
        Arc::new(Self {
            id,
            file,
            seed: FrameSeed::new(id),
            cache_state: PageCacheState::default(),
            zero_fill: ZeroFill::default(),
        })
    }

    pub(crate) fn name(&self) -> String {
        FileName::Segment(self.id).to_string()
    }

    /// No more writes follow: from now on the file may be closed between uses.
    pub(crate) fn close_when_idle(&self) {
        self.file.close_when_idle(&self.name());
    }
}

impl fmt::Debug for Segment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Segment({})", self.id)
    }
}

/// How many zeros to append to a write from `position` to `end`, so that it fills its last block.
///
/// Before it writes a part of a block that is not in memory, the kernel reads the rest from disk. In a
/// recycled file this would happen in nearly every write, queued after all other IO. The rest of the block
/// has no meaning, and the next write, which begins in this block, finds it in memory. A block begun by an
/// earlier write is in memory already.
pub(crate) fn zeros_after(position: u64, end: u64, capacity: u64) -> usize {
    let block = end - end % BLOCK_BYTES;
    if block < position || block == end {
        return 0;
    }
    usize::try_from((block + BLOCK_BYTES).min(capacity).saturating_sub(end)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn headers_round_trip(
            segment: u64, rewritten: bool, repair: bool, first_lsn in 0..QUANTITY_END, previous: u64,
            previous_end in 0..POSITION_END, bit in 0..512_usize,
        ) {
            let header = SegmentHeader {
                segment: SegmentId(segment), rewritten, repair, first_lsn: Lsn(first_lsn),
                previous: SegmentId(previous), previous_end,
            };
            let mut bytes = header.encode();
            prop_assert_eq!(SegmentHeader::decode(&bytes, SegmentId(segment)), HeaderFound::Valid(header));
            prop_assert_eq!(SegmentHeader::decode(&bytes, SegmentId(!segment)), HeaderFound::Invalid);
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(SegmentHeader::decode(&bytes, SegmentId(segment)), HeaderFound::Invalid);
        }

        #[test]
        fn names_round_trip(number in 0..QUANTITY_END) {
            let segment = SegmentId(number);
            for kind in [FileName::Segment, FileName::Spare, FileName::Free, FileName::Temporary] {
                let name = kind(segment);
                prop_assert_eq!(FileName::parse(&name.to_string()), Some(name));
            }
        }
    }

    #[test]
    fn other_file_names_are_ignored() {
        for name in [
            "lock",
            "1.wal",
            "00000000000000AA.wal",
            "000000000000000a.log",
            "000000000000000a",
            "ffffffffffffffff.wal",
        ] {
            assert_eq!(FileName::parse(name), None);
        }
    }

    #[test]
    fn a_header_of_zeros_is_an_unused_segment() {
        assert_eq!(SegmentHeader::decode(&[0; 64], SegmentId(1)), HeaderFound::Unused);
        assert_eq!(SegmentHeader::decode(&[0; 63], SegmentId(1)), HeaderFound::Invalid);
    }

    const HEADER: SegmentHeader = SegmentHeader {
        segment: SegmentId(3),
        rewritten: false,
        repair: false,
        first_lsn: Lsn(QUANTITY_END - 1),
        previous: SegmentId(2),
        previous_end: POSITION_END - 1,
    };

    /// Decodes the header after changing some of its bytes and correcting the checksum.
    fn decoded(header: SegmentHeader, change: impl FnOnce(&mut [u8])) -> HeaderFound {
        let mut bytes = header.encode();
        change(&mut bytes);
        let checksum = crc32fast::hash(&bytes[12..]);
        bytes[8..12].copy_from_slice(&checksum.to_le_bytes());
        SegmentHeader::decode(&bytes, SegmentId(3))
    }

    #[test]
    fn headers_with_impossible_numbers_are_invalid() {
        for (rewritten, repair) in [(false, false), (true, false), (false, true), (true, true)] {
            let header = SegmentHeader { rewritten, repair, ..HEADER };
            assert_eq!(decoded(header, |_| {}), HeaderFound::Valid(header));
        }
        let beyond = SegmentHeader { first_lsn: Lsn(QUANTITY_END), ..HEADER };
        assert_eq!(decoded(beyond, |_| {}), HeaderFound::Invalid);
        let beyond = SegmentHeader { previous_end: POSITION_END, ..HEADER };
        assert_eq!(decoded(beyond, |_| {}), HeaderFound::Invalid);
    }

    #[test]
    fn another_version_is_reported_only_for_a_header_of_this_segment() {
        assert_eq!(decoded(HEADER, |bytes| bytes[12] = 9), HeaderFound::OtherVersion(9));
        assert_eq!(decoded(HEADER, |bytes| bytes[0] = b'X'), HeaderFound::Invalid);
        let other = SegmentHeader { segment: SegmentId(4), ..HEADER };
        assert_eq!(decoded(other, |bytes| bytes[12] = 9), HeaderFound::Invalid);
    }

    #[test]
    fn names_with_impossible_numbers_are_ignored() {
        assert_eq!(FileName::parse("4000000000000000.wal"), None);
        assert_eq!(
            FileName::parse("3fffffffffffffff.wal"),
            Some(FileName::Segment(SegmentId(QUANTITY_END - 1)))
        );
    }

    #[test]
    fn a_write_fills_the_block_that_it_begins() {
        let zeros = |position, end| zeros_after(position, end, 1 << 20);
        assert_eq!(zeros(0, 64), 4032);
        assert_eq!((zeros(64, 4096), zeros(4096, 8192)), (0, 0), "it ends at a block boundary");
        assert_eq!((zeros(64, 128), zeros(4160, 8184)), (0, 0), "begun by an earlier write");
        assert_eq!((zeros(4096, 4104), zeros(64, 4104), zeros(64, 8184)), (4088, 4088, 8));
        assert_eq!(zeros_after(0, 5000, 6000), 1000, "not beyond the end of the segment");
        assert_eq!((zeros_after(0, 6000, 6000), zeros_after(0, 5000, 8192)), (0, 3192));
    }
}
