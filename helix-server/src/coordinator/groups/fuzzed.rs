//! Lets the fuzzer reach the parsers of groups.

use super::consumer::embedded;
use super::consumer::records::Stored;
use super::records::{self, Key};
use crate::controller::image::ClusterImage;

/// Reads a record of `__consumer_offsets`, and also takes its value for a consumer's subscription and for its
/// assignment. Returns which of the three it is.
#[must_use]
pub fn read_group_bytes(key: &[u8], value: &[u8]) -> [bool; 3] {
    let is_record = match records::decode_key(key) {
        Ok(Key::Offset(..)) => records::decode_offset(value).is_ok(),
        Ok(Key::Group(_)) => records::decode_group(value).is_ok(),
        Ok(Key::Consumers(_, part)) => Stored::default().replay(part, Some(value)).is_ok(),
        Ok(Key::Unknown) | Err(_) => false,
    };
    let image = ClusterImage::empty();
    [
        is_record,
        embedded::subscription(value, &image).is_ok(),
        embedded::assignment(value, "", &image).is_ok(),
    ]
}
