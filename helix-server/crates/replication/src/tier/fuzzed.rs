//! The parsers of tiering, for the fuzzer.

use bytes::Bytes;
use helix_platform::store::key_file;
use helix_platform::store::object::frame;
use helix_wal::Payload;

use super::description::{Description, Version};
use super::marks;
use super::members::{self, Owner};
use super::object::{self, Page};
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::tier::history::History;
use crate::partition::tier::segments::Segment;

/// Reads these bytes as a name, as a list of segments, and as a footer with a correct checksum.
pub fn read_segment(bytes: &[u8]) {
    let _place = object::parse_name(&String::from_utf8_lossy(bytes));
    drop(key_file::parse(&String::from_utf8_lossy(bytes), "default"));
    helix_platform::store::answer::read_any(bytes);
    read_description(bytes);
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

fn read_description(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _names = (Version::parse(&text), members::parse_name(&text, "node-"), object::parse_id(&text));
    assert!(text.contains(marks::writer_of(&text)));
    assert!(marks::longest_silence(&[text.into_owned()]).as_secs() < 45);
    drop((postcard::from_bytes::<Owner>(bytes), postcard::from_bytes::<Description>(bytes)));
    if let Some(history) =
        postcard::from_bytes::<History>(bytes).ok().filter(|it| it.is_whole() && it.end() < 1 << 36)
    {
        assert_eq!(
            history.commands(0).iter().map(|it| i64::from(it.offset_count)).sum::<i64>(),
            history.end()
        );
    }
    drop(object::without_epochs(&Payload::from_chunks(vec![Bytes::copy_from_slice(bytes)])));
}
