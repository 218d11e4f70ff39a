//! Lets the fuzzer reach the parsers of groups.

use std::hint::black_box;

use helix_platform::ops::reports::share_offsets::Backlog;
use helix_replication::controller::image::ClusterImage;

use super::consumer::embedded;
use super::consumer::records::Stored;
use super::records::{self, Key};
use super::share::progress::Owned;

/// Reads a record of `__consumer_offsets`, and also takes its value for a consumer's subscription and for its
/// assignment. Returns which of the three it is.
#[must_use]
pub fn read_group_bytes(key: &[u8], value: &[u8]) -> [bool; 3] {
    let is_record = match records::decode_key(key) {
        Ok(Key::Offset(..)) => records::decode_offset(value)
            .inspect(|it| {
                black_box(Backlog::parse(&it.metadata));
            })
            .is_ok(),
        Ok(Key::Group(_)) => records::decode_group(value).is_ok(),
        Ok(Key::Consumers(_, part)) => Stored::default().replay(part, Some(value)).is_ok(),
        Ok(Key::Unknown) | Err(_) => false,
    };
    black_box(Owned::decode(value).map(|it| it.progress.backlog()));
    let image = ClusterImage::empty();
    [
        is_record,
        embedded::subscription(value, &image).is_ok(),
        embedded::assignment(value, "", &image).is_ok(),
    ]
}
