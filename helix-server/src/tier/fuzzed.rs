//! The parsers of tiering, for the fuzzer.

use bytes::Bytes;

use super::object::{self, Page};
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::segments::Segment;
use crate::store::object::frame;

/// Reads these bytes as a name, as a list of segments, and as a footer with a correct checksum.
pub fn read_segment(bytes: &[u8]) {
    let _place = object::parse_name(&String::from_utf8_lossy(bytes));
    drop(PartitionCheckpoint::decode(&[&[6], bytes].concat(), 0));
    let Ok(((end, size, pages), rest)) = postcard::take_from_bytes::<(i64, u64, Vec<Page>)>(bytes) else {
        return;
    };
    let segment = Segment { end, bytes: size, ..Segment::default() };
    for page in object::pages("", &segment, &frame("", &pages)).unwrap_or_default() {
        assert!(page.end <= end && page.bytes.end <= size);
        drop(page.check("", Bytes::copy_from_slice(rest)));
    }
}
