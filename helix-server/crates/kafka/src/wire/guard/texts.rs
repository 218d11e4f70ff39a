//! Replaces invalid UTF-8 in the texts of requests.
//!
//! Kafka reads a text with a replacement character (U+FFFD) for each malformed part, and handles the request.
//! The decoder refuses the whole request, so the text has to be changed before.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use crate::varint;

/// The longest text that every version can carry. A replacement character takes three bytes, so a text may
/// have to be truncated.
const MAX_TEXT_BYTES: usize = i16::MAX as usize;
/// The most bytes of the length before a text.
const MAX_LENGTH_BYTES: usize = 5;

/// A part of a request, and its replacement.
#[derive(Debug)]
pub(super) struct Edit {
    range: Range<usize>,
    replacement: Bytes,
}

impl Edit {
    /// The edit for a text in `range`, which includes its length. `None` if the text is valid.
    pub(super) fn of_text(range: Range<usize>, text: &[u8], compact: bool) -> Option<Self> {
        if std::str::from_utf8(text).is_ok() {
            return None;
        }
        let valid = String::from_utf8_lossy(text);
        let mut end = valid.len().min(MAX_TEXT_BYTES);
        while !valid.is_char_boundary(end) {
            end -= 1;
        }
        let mut replacement = BytesMut::with_capacity(MAX_LENGTH_BYTES + end);
        if compact {
            varint::put_u64(&mut replacement, end as u64 + 1);
        } else {
            replacement.put_i16(end as i16);
        }
        replacement.put_slice(&valid.as_bytes()[..end]);
        Some(Self { range, replacement: replacement.freeze() })
    }

    /// The edit for the size of a tagged field in `range`, after the edits of its `content`. `None` if there
    /// are none.
    pub(super) fn of_size(range: Range<usize>, size: usize, content: &[Self]) -> Option<Self> {
        if content.is_empty() {
            return None;
        }
        let (removed, added) = size_change(content);
        let mut replacement = BytesMut::with_capacity(MAX_LENGTH_BYTES);
        varint::put_u64(&mut replacement, (size - removed + added) as u64);
        Some(Self { range, replacement: replacement.freeze() })
    }

    /// An upper bound of the memory that the edit takes, including its part of the edited request.
    pub(super) fn allocated_bytes(&self) -> usize {
        2 * (size_of::<Self>() + self.replacement.len() + MAX_LENGTH_BYTES)
    }
}

/// The bytes that edits remove and add.
fn size_change(edits: &[Edit]) -> (usize, usize) {
    (edits.iter().map(|edit| edit.range.len()).sum(), edits.iter().map(|edit| edit.replacement.len()).sum())
}

/// Applies all edits, which are in the order of the request.
pub(super) fn edited(body: &[u8], edits: &[Edit]) -> Bytes {
    let (removed, added) = size_change(edits);
    let mut out = BytesMut::with_capacity(body.len() - removed + added);
    let mut copied = 0;
    for edit in edits {
        out.put_slice(&body[copied..edit.range.start]);
        out.put_slice(&edit.replacement);
        copied = edit.range.end;
    }
    out.put_slice(&body[copied..]);
    out.freeze()
}
