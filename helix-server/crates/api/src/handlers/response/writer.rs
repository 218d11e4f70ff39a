//! Encodes the responses that hold records, which `kafka-protocol` would copy.

use bytes::{BufMut, Bytes, BytesMut};
use helix_kafka::varint;
use helix_replication::partition::reader::slices::Slice;

use super::errors::{self, ApiError};
use super::leader_endpoints::LeaderEndpoint;

/// A response for a few partitions fits into so many bytes beside its records, and into so many chunks.
const BUFFER_BYTES: usize = 512;
const CHUNKS: usize = 8;

pub(crate) struct Writer {
    pub(crate) flexible: bool,
    pub(crate) buffer: BytesMut,
    chunks: Vec<Bytes>,
}

impl Writer {
    pub(crate) fn new(flexible: bool) -> Self {
        Self { flexible, buffer: BytesMut::with_capacity(BUFFER_BYTES), chunks: Vec::with_capacity(CHUNKS) }
    }

    /// An array of structures.
    pub(crate) fn each<T>(
        &mut self,
        all: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        let all = all.into_iter();
        self.array_len(all.len());
        for one in all {
            write(self, one);
            self.no_tags();
        }
    }

    pub(crate) fn leaders(&mut self, endpoints: &[LeaderEndpoint]) {
        self.each(endpoints, |out, it| {
            out.buffer.put_i32(it.node.0);
            out.string(&it.host);
            out.buffer.put_i32(it.port.into());
            out.optional(it.rack.as_deref());
        });
    }

    /// A code and a message.
    pub(crate) fn error(&mut self, error: Option<&ApiError>) {
        self.buffer.put_i16(error.map_or(errors::NONE, |it| it.code));
        self.optional(error.and_then(ApiError::text).as_deref());
    }

    pub(super) fn optional(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None if self.flexible => self.varint(0),
            None => self.buffer.put_i16(-1),
        }
    }

    pub(crate) fn records(&mut self, records: Slice) {
        if self.flexible {
            self.varint(records.bytes as u32 + 1);
        } else {
            self.buffer.put_i32(records.bytes as i32);
        }
        if records.bytes > 0 {
            self.chunks.push(self.buffer.split().freeze());
            self.chunks.extend(records.chunks);
            if self.buffer.capacity() < BUFFER_BYTES / 8 {
                self.buffer.reserve(BUFFER_BYTES);
            }
        }
    }

    pub(crate) fn string(&mut self, text: &str) {
        if self.flexible {
            self.varint(text.len() as u32 + 1);
        } else {
            self.buffer.put_i16(text.len() as i16);
        }
        self.buffer.put_slice(text.as_bytes());
    }

    pub(crate) fn array_len(&mut self, len: usize) {
        if self.flexible {
            self.varint(len as u32 + 1);
        } else {
            self.buffer.put_i32(len as i32);
        }
    }

    pub(crate) fn no_tags(&mut self) {
        if self.flexible {
            self.varint(0);
        }
    }

    pub(crate) fn varint(&mut self, value: u32) {
        varint::put_u32(&mut self.buffer, value);
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        if !self.buffer.is_empty() {
            self.chunks.push(self.buffer.freeze());
        }
        self.chunks
    }
}
