//! Encodes the queued messages of a connection, and writes them together.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use helix_kafka::pieces::{self, Pieces};
use helix_platform::entry::Command;
use helix_platform::polling::timeout_once_pending;
use helix_raft::Message;
use smallvec::SmallVec;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::queue::{Outgoing, Part};
use crate::peers::codec::frame::{self, FRAME_HEADER_BYTES, FrameKind};
use crate::peers::codec::{self, references};
use crate::peers::handshake::hello::Identity;

/// Most slices per system call.
const SLICES: usize = 64;
/// Memory for the heads and small payloads of a batch.
const SCRATCH_BYTES: usize = 32 << 10;
/// Longer payloads are not copied.
const OWN_CHUNK_BYTES: usize = 4 << 10;

/// Encoded frames. Small payloads are copied next to their heads, and long ones are the slices that were
/// received. A connection reuses the memory for each batch.
pub(super) struct Batch {
    /// The process at the other end.
    to: Identity,
    max_frame_bytes: usize,
    /// None is empty: writing only empty slices returns 0, which would look like a broken connection.
    chunks: VecDeque<Bytes>,
    /// The bytes that follow the chunks.
    scratch: BytesMut,
    /// Those of the message that is being encoded.
    payloads: Vec<Bytes>,
    /// The other node has got references, so it can unpack frames. Others would save little that way.
    packs: bool,
}

impl Batch {
    pub(super) fn new(to: Identity, max_frame_bytes: usize) -> Self {
        let (chunks, scratch) = (VecDeque::new(), BytesMut::new());
        Self { to, max_frame_bytes, chunks, scratch, payloads: Vec::new(), packs: false }
    }

    /// Encodes the messages that the other process may get, and returns their number.
    pub(super) fn encode(&mut self, items: impl Iterator<Item = Outgoing>, is_same_cluster: bool) -> usize {
        self.scratch.reserve(SCRATCH_BYTES);
        let count = items.filter(|item| self.add(item, is_same_cluster)).count();
        self.end_chunk();
        count
    }

    fn add(&mut self, item: &Outgoing, is_same_cluster: bool) -> bool {
        match item {
            Outgoing::Frame { bytes, founding } if *founding || is_same_cluster => {
                self.add_bytes(bytes.clone());
                true
            }
            Outgoing::Raft { message, part } if is_same_cluster && self.is_receiver_of(message) => {
                self.add_raft(message, |meta, payloads| encode_part(message, *part, meta, payloads))
            }
            Outgoing::Referring { message, gaps } if is_same_cluster && self.is_receiver_of(message) => {
                self.packs = true;
                self.add_raft(message, |meta, payloads| {
                    references::encode(message, gaps, meta, payloads);
                    FrameKind::Raft
                })
            }
            _ => false,
        }
    }

    /// False for a message to a process that is gone.
    fn is_receiver_of(&self, message: &Message<Command>) -> bool {
        message.to == self.to.replica
            && (message.to_incarnation.get() == 0 || message.to_incarnation == self.to.incarnation)
    }

    fn add_raft(
        &mut self,
        message: &Message<Command>,
        encode: impl FnOnce(&mut BytesMut, &mut Vec<Bytes>) -> FrameKind,
    ) -> bool {
        let (limit, mut payloads) = (self.max_frame_bytes, std::mem::take(&mut self.payloads));
        let encoded = encode_frame(encode, limit, self.packs, &mut self.scratch, &mut payloads);
        if let Err(bytes) = encoded {
            tracing::error!(
                node = %self.to.node, group = %message.group, bytes, limit,
                "cannot send a message above the limit for frames: raise the limit on every node"
            );
            payloads.clear();
        }
        payloads.drain(..).for_each(|payload| self.add_bytes(payload));
        self.payloads = payloads;
        encoded.is_ok()
    }

    fn add_bytes(&mut self, bytes: Bytes) {
        if bytes.len() < OWN_CHUNK_BYTES {
            self.scratch.extend_from_slice(&bytes);
        } else {
            self.end_chunk();
            self.chunks.push_back(bytes);
        }
    }

    fn end_chunk(&mut self) {
        if !self.scratch.is_empty() {
            self.chunks.push_back(self.scratch.split().freeze());
        }
    }

    /// Writes all that is encoded, and returns its bytes. Fails if there is no progress for `stall`.
    pub(super) async fn write(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        stall: Duration,
    ) -> io::Result<usize> {
        write_all(stream, &mut self.chunks, stall).await
    }
}

/// Appends the frame of a message to `scratch` without its payloads, which go to `payloads`. If the frame is
/// too long, `scratch` stays as it was, and the error is the length.
fn encode_frame(
    encode: impl FnOnce(&mut BytesMut, &mut Vec<Bytes>) -> FrameKind,
    limit: usize,
    packs: bool,
    scratch: &mut BytesMut,
    payloads: &mut Vec<Bytes>,
) -> Result<(), usize> {
    let start = scratch.len();
    scratch.put_bytes(0, FRAME_HEADER_BYTES);
    let kind = encode(scratch, payloads);
    let payload_bytes = payloads.iter().map(Bytes::len).sum();
    let length = scratch.len() - start - FRAME_HEADER_BYTES + payload_bytes;
    let finish = if packs { frame::finish_packed } else { frame::finish };
    if length > limit || finish(scratch, start, kind, payload_bytes).is_err() {
        scratch.truncate(start);
        return Err(length);
    }
    Ok(())
}

fn encode_part(
    message: &Message<Command>,
    part: Part,
    meta: &mut BytesMut,
    payloads: &mut Vec<Bytes>,
) -> FrameKind {
    match part {
        Part::Whole => {
            codec::encode(message, meta, payloads);
            FrameKind::Raft
        }
        Part::Description(number) => {
            meta.put_u64_le(number);
            codec::encode(message, meta, payloads);
            payloads.clear();
            FrameKind::Description
        }
        Part::Payloads(number) => {
            meta.put_u64_le(number);
            payloads.extend(codec::payloads(message).cloned());
            FrameKind::Payloads
        }
    }
}

async fn write_all(
    stream: &mut (impl AsyncWrite + Unpin),
    chunks: &mut VecDeque<Bytes>,
    stall: Duration,
) -> io::Result<usize> {
    let bytes = chunks.iter().map(Bytes::len).sum();
    let pieces = Pieces::of(bytes);
    while !chunks.is_empty() {
        let piece_bytes = pieces.next().await;
        let slices: SmallVec<IoSlice<'_>, 16> =
            pieces::first_bytes(chunks.make_contiguous(), piece_bytes).take(SLICES).collect();
        let written = match timeout_once_pending(stall, stream.write_vectored(&slices)).await {
            Ok(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => written?,
            Err(_) => {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "no progress in sending for too long"));
            }
        };
        drop(slices);
        // Releases memory as it is sent, not only after the whole batch.
        pieces::advance(chunks, written);
    }
    // TLS may hold back the end until then.
    timeout_once_pending(stall, stream.flush()).await.map_err(io::Error::from)??;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn chunks_of_any_size_arrive_in_order() {
        let mut chunks: VecDeque<Bytes> =
            (0..500_u32).map(|n| Bytes::from(vec![n as u8; (1 + n % 37) as usize])).collect();
        let expected = chunks.make_contiguous().concat();
        let (mut near, mut far) = tokio::io::duplex(61);
        let writing = async {
            write_all(&mut near, &mut chunks, Duration::from_secs(60)).await.unwrap();
            drop(near);
        };
        let mut received = Vec::new();
        let (_, read) = tokio::join!(writing, far.read_to_end(&mut received));
        read.unwrap();
        assert_eq!(received, expected);
    }
}
