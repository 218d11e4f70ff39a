//! Weighs records by what they expand to in an answer, and leaves out those that are too large. Pure.

use helix_kafka::batch::codec::Record;
use helix_kafka::batch::stored::StoredRecord;
use helix_platform::ops::reports::transactions::shell_word;
use serde::Serialize;

/// A record may take one of this many shares of `helix.memory.bytes`, within these bounds.
const RECORD_SHARES: usize = 48;
const MIN_RECORD_BYTES: usize = 4 << 20;
const MAX_RECORD_BYTES: usize = 16 << 20;
/// The same for a record that is no larger than its batch, which is in memory anyway.
const PLAIN_SHARES: usize = 12;
/// Its text, and the decompressor of its batch, may take this many times as much.
const TEXT_FACTOR: usize = 3;
const DECOMPRESSOR_FACTOR: usize = 6;
const MAX_HEADERS: usize = 10_000;
/// What an answer needs for an empty header.
const HEADER_BYTES: usize = 256;

/// What becomes of the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Shown,
    Exported,
    Copied,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) record_bytes: usize,
    plain_bytes: usize,
    form: Form,
}

/// A record for a page. One that is too large has its place on the page too, so that exactly one page names
/// it.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) offset: i64,
    pub(super) timestamp_ms: i64,
    /// `None` if it is too large.
    pub(super) record: Option<Record>,
    /// What it takes of the page.
    pub(super) bytes: usize,
}

impl Found {
    pub(super) const fn too_large(offset: i64, timestamp_ms: i64) -> Self {
        Self { offset, timestamp_ms, record: None, bytes: 0 }
    }
}

impl Limits {
    pub(super) fn new(memory_bytes: usize, form: Form) -> Self {
        Self {
            record_bytes: (memory_bytes / RECORD_SHARES).clamp(MIN_RECORD_BYTES, MAX_RECORD_BYTES),
            plain_bytes: memory_bytes / PLAIN_SHARES,
            form,
        }
    }

    /// The limits for the records of a batch. The margin is for their decoded headers.
    pub(super) fn in_batch(self, batch_bytes: usize) -> Self {
        let plain_bytes = (batch_bytes + batch_bytes / 8).min(self.plain_bytes);
        Self { record_bytes: self.record_bytes.max(plain_bytes), ..self }
    }

    pub(super) const fn decompressor_bytes(self) -> usize {
        DECOMPRESSOR_FACTOR * self.record_bytes
    }

    /// What a record takes of a page; `None` if that is too much.
    pub(super) fn weigh(self, stored: &StoredRecord<'_>) -> Option<usize> {
        if stored.headers().nth(MAX_HEADERS).is_some() || stored.decoded_bytes() > self.record_bytes {
            return None;
        }
        let text_bytes = match self.form {
            Form::Exported => fields(stored).map(exported_bytes).sum(),
            Form::Shown | Form::Copied => stored.decoded_bytes(),
        };
        let bytes = stored.encoded.len().max(text_bytes) + HEADER_BYTES * stored.headers().count();
        (bytes <= TEXT_FACTOR * self.record_bytes).then_some(bytes)
    }
}

/// The key, the value, and the names and values of the headers.
pub(super) fn fields<'a>(stored: &'a StoredRecord<'a>) -> impl Iterator<Item = &'a [u8]> {
    let headers = stored.headers().flat_map(|(name, value)| [Some(name), value]);
    [stored.key, stored.value].into_iter().chain(headers).flatten()
}

/// A field is escaped in its line, and again in the answer. One that is no text is also there in Base64.
fn exported_bytes(field: &[u8]) -> usize {
    let is_text = str::from_utf8(field).is_ok();
    let escaped = field.iter().map(|byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 4,
        ..b' ' => 7,
        0x80.. if !is_text => 3,
        _ => 1,
    });
    escaped.sum::<usize>() + if is_text { 0 } else { field.len().div_ceil(3) * 4 }
}

/// A message that an answer leaves out.
#[derive(Debug, Serialize)]
pub(super) struct TooLarge {
    partition: i32,
    pub(super) offset: i64,
    pub(super) reason: String,
}

impl TooLarge {
    pub(super) fn new(topic: &str, partition: i32, offset: i64, is_uncommitted: bool) -> Self {
        let reason = format!(
            "Offset {offset} of {topic}-{partition} is too large for the console. Read it with: \
             helix-server consume {} --partition {partition} --from {offset} --count 1 --json{}",
            shell_word(topic),
            if is_uncommitted { " --uncommitted" } else { "" }
        );
        Self { partition, offset, reason }
    }
}
