//! The encoding of frames between nodes. Pure.
//!
//! ```text
//! kind            u8    plus 128 if the meta is packed; see `packing`
//! reserved        3 bytes, zero
//! body length     u32   of everything after this header
//! meta length     u32   of the first part of the body
//! checksum        u32   CRC32 of kind, lengths and meta
//! meta            the encoded message
//! payloads        bytes that go to the WAL unchanged; the meta holds the CRC32 of each
//! ```
//!
//! All numbers are little endian. Every byte is covered by exactly one checksum: that of the frame or that of
//! its payload. The WAL stores the checksum of the payload, so a node computes it only once.

use bytes::{BufMut, Bytes, BytesMut};
use thiserror::Error;

use super::packing;

/// Length of the header.
pub const FRAME_HEADER_BYTES: usize = 16;
/// The number of a Raft frame whose meta is packed. Only nodes that take references know it.
const PACKED_RAFT: u8 = 0x80 | FrameKind::Raft as u8;

/// The kinds of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameKind {
    /// The first frame of a connection.
    Hello = 1,
    /// The response to a hello, the only frame in the other direction.
    HelloResponse = 2,
    /// A Raft message.
    Raft = 3,
    /// A [`super::control::ControlMessage`].
    Control = 4,
    /// A [`super::repair::RepairMessage`].
    Repair = 5,
    /// A Raft message whose payloads are sent as [`Self::Payloads`]: a number, then the meta.
    Description = 6,
    /// The payloads of a Raft message. The meta is the number of its [`Self::Description`].
    Payloads = 7,
    /// A [`super::user_call::UserCallMessage`].
    UserCall = 8,
    /// A kind of a later release. Never sent.
    Unknown = 0,
}

impl FrameKind {
    const fn from_u8(number: u8) -> Self {
        match number {
            1 => Self::Hello,
            2 => Self::HelloResponse,
            3 | PACKED_RAFT => Self::Raft,
            4 => Self::Control,
            5 => Self::Repair,
            6 => Self::Description,
            7 => Self::Payloads,
            8 => Self::UserCall,
            _ => Self::Unknown,
        }
    }
}

/// A malformed frame. The connection is closed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum FrameError {
    /// Not a frame.
    #[error("the other side is not a Helix node")]
    Foreign,
    /// The frame exceeds the limit.
    #[error("a frame of {length} bytes exceeds the limit of {limit} bytes")]
    TooLong {
        /// Length of the frame.
        length: usize,
        /// The limit.
        limit: usize,
    },
    /// The meta is longer than the body.
    #[error("the lengths in the frame header contradict each other")]
    Lengths,
    /// The frame was corrupted.
    #[error("the checksum of a frame is wrong: the network or the memory of a machine corrupts data")]
    Checksum,
}

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    /// The kind of frame.
    pub kind: FrameKind,
    /// Bytes after the header.
    pub body_length: usize,
    /// Bytes of the meta, the first part of the body.
    pub meta_length: usize,
    kind_number: u8,
    checksum: u32,
}

impl FrameHeader {
    /// Decodes a header and checks the limit before memory for the body is allocated.
    ///
    /// # Errors
    /// If the header is malformed or the frame is too long.
    pub fn decode(bytes: &[u8; FRAME_HEADER_BYTES], max_body_bytes: usize) -> Result<Self, FrameError> {
        let (words, _) = bytes.as_chunks::<4>();
        let [_, body_length, meta_length, checksum] =
            [0, 1, 2, 3].map(|word| u32::from_le_bytes(words[word]));
        let &[kind_number, 0, 0, 0, ..] = bytes else { return Err(FrameError::Foreign) };
        let kind = FrameKind::from_u8(kind_number);
        let (body_length, meta_length) = (body_length as usize, meta_length as usize);
        if body_length > max_body_bytes {
            return Err(FrameError::TooLong { length: body_length, limit: max_body_bytes });
        }
        if meta_length > body_length {
            return Err(FrameError::Lengths);
        }
        Ok(Self { kind, body_length, meta_length, kind_number, checksum })
    }

    /// Splits the body into meta and payloads, and checks the checksum of the meta.
    ///
    /// # Errors
    /// If the checksum or a length is wrong.
    pub fn open(&self, mut body: Bytes) -> Result<(Bytes, Bytes), FrameError> {
        if body.len() != self.body_length || self.meta_length > body.len() {
            return Err(FrameError::Lengths);
        }
        let payloads = body.split_off(self.meta_length);
        if checksum(self.kind_number, self.body_length as u32, &body) != self.checksum {
            return Err(FrameError::Checksum);
        }
        if self.kind_number == PACKED_RAFT {
            body = packing::unpack(&body).ok_or(FrameError::Lengths)?;
        }
        Ok((body, payloads))
    }
}

/// Writes the header of a frame whose meta begins at `start + FRAME_HEADER_BYTES` of `frame`; the space
/// before it was left for the header. `payload_bytes` follow on the wire.
///
/// # Errors
/// If the frame would exceed 4 GiB.
pub(crate) fn finish(
    frame: &mut BytesMut,
    start: usize,
    kind: FrameKind,
    payload_bytes: usize,
) -> Result<(), FrameError> {
    finish_as(frame, start, kind as u8, payload_bytes)
}

/// Like [`finish`], but packs the meta of a Raft frame first.
pub(crate) fn finish_packed(
    frame: &mut BytesMut,
    start: usize,
    kind: FrameKind,
    payload_bytes: usize,
) -> Result<(), FrameError> {
    let is_packed = kind == FrameKind::Raft && packing::pack(frame, start + FRAME_HEADER_BYTES);
    finish_as(frame, start, if is_packed { PACKED_RAFT } else { kind as u8 }, payload_bytes)
}

fn finish_as(
    frame: &mut BytesMut,
    start: usize,
    kind_number: u8,
    payload_bytes: usize,
) -> Result<(), FrameError> {
    let meta_start = start + FRAME_HEADER_BYTES;
    let meta_length = frame.len() - meta_start;
    let too_long = FrameError::TooLong { length: meta_length + payload_bytes, limit: u32::MAX as usize };
    let body_length = u32::try_from(meta_length + payload_bytes).map_err(|_| too_long)?;
    let checksum = checksum(kind_number, body_length, &frame[meta_start..]);
    let mut header = &mut frame[start..meta_start];
    header.put_u32_le(u32::from(kind_number));
    header.put_u32_le(body_length);
    header.put_u32_le(meta_length as u32);
    header.put_u32_le(checksum);
    Ok(())
}

/// Encodes a frame without payloads.
///
/// # Errors
/// If the frame would exceed 4 GiB.
pub(crate) fn encode(kind: FrameKind, meta: &[u8]) -> Result<Bytes, FrameError> {
    let mut frame = BytesMut::with_capacity(FRAME_HEADER_BYTES + meta.len());
    frame.put_bytes(0, FRAME_HEADER_BYTES);
    frame.extend_from_slice(meta);
    finish(&mut frame, 0, kind, 0)?;
    Ok(frame.freeze())
}

fn checksum(kind: u8, body_length: u32, meta: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    let mut head = [kind; 9];
    head[1..5].copy_from_slice(&body_length.to_le_bytes());
    head[5..].copy_from_slice(&(meta.len() as u32).to_le_bytes());
    hasher.update(&head);
    hasher.update(meta);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_survive_encoding() {
        let frame = encode(FrameKind::Control, b"hello").unwrap();
        let header = FrameHeader::decode(frame.first_chunk().unwrap(), 100).unwrap();
        assert_eq!((header.kind, header.body_length, header.meta_length), (FrameKind::Control, 5, 5));
        let (meta, payloads) = header.open(frame.slice(FRAME_HEADER_BYTES..)).unwrap();
        assert_eq!(&meta[..], b"hello");
        assert!(payloads.is_empty());
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let frame = encode(FrameKind::Hello, b"hello").unwrap();
        for bit in 0..frame.len() * 8 {
            let mut damaged = frame.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let opened = FrameHeader::decode(damaged.first_chunk().unwrap(), 100)
                .and_then(|header| header.open(Bytes::from(damaged).slice(FRAME_HEADER_BYTES..)));
            assert!(opened.is_err(), "bit {bit}");
        }
    }

    #[test]
    fn too_long_frames_are_refused_by_their_header() {
        let frame = encode(FrameKind::Control, &[7; 101]).unwrap();
        let header = FrameHeader::decode(frame.first_chunk().unwrap(), 100);
        assert_eq!(header, Err(FrameError::TooLong { length: 101, limit: 100 }));
    }
}
