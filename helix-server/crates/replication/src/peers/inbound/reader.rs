//! Reads frames from a connection.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use helix_kafka::pieces::{OVERLAP_BYTES, Pieces};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::peers::codec::frame::{FRAME_HEADER_BYTES, FrameError, FrameHeader};

/// Why no more frames can be read from a connection.
#[derive(Debug, Error)]
pub(crate) enum ReadFrameError {
    #[error("the connection broke: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
}

/// After a long frame another one usually follows. Reading no more than this before its header is known leaves
/// little to copy.
const LONG_FRAME_READ_AHEAD_BYTES: usize = 2 << 10;

/// Reads small frames through a buffer, and long ones directly into memory of their own.
pub(crate) struct PeerFrameReader<R> {
    stream: R,
    buffer: BytesMut,
    buffer_bytes: usize,
    /// How much to read before the next header is known.
    read_ahead_bytes: usize,
    max_body_bytes: usize,
}

impl<R: AsyncRead + Unpin> PeerFrameReader<R> {
    pub(crate) fn new(stream: R, buffer_bytes: usize, max_body_bytes: usize) -> Self {
        let buffer = BytesMut::with_capacity(buffer_bytes);
        Self { stream, buffer, buffer_bytes, read_ahead_bytes: buffer_bytes, max_body_bytes }
    }

    /// Reads once into the buffer. Returns the number of bytes.
    async fn read_ahead(&mut self) -> io::Result<usize> {
        self.buffer.reserve(self.buffer_bytes - self.buffer.len());
        (&mut self.stream).take(self.read_ahead_bytes as u64).read_buf(&mut self.buffer).await
    }

    /// Reads the next header. `None` if the connection was closed between two frames.
    pub(crate) async fn header(&mut self) -> Result<Option<FrameHeader>, ReadFrameError> {
        while self.buffer.len() < FRAME_HEADER_BYTES {
            if self.read_ahead().await? == 0 {
                let ended = if self.buffer.is_empty() { Ok(None) } else { Err(cut_off()) };
                return ended;
            }
        }
        let mut bytes = [0; FRAME_HEADER_BYTES];
        self.buffer.copy_to_slice(&mut bytes);
        Ok(Some(FrameHeader::decode(&bytes, self.max_body_bytes)?))
    }

    /// Reads the body that belongs to a header: meta and payloads. The meta of a small frame keeps the whole
    /// buffer alive, so it must not be kept.
    pub(crate) async fn body(&mut self, header: &FrameHeader) -> Result<(Bytes, Bytes), ReadFrameError> {
        let length = header.body_length;
        let is_long = length >= self.buffer_bytes / 4;
        self.read_ahead_bytes =
            if is_long { LONG_FRAME_READ_AHEAD_BYTES.min(self.buffer_bytes) } else { self.buffer_bytes };
        if !is_long && self.buffer.len() >= length {
            let (meta, payloads) = header.open(self.buffer.split_to(length).freeze())?;
            let payloads = if payloads.is_empty() { Bytes::new() } else { Bytes::copy_from_slice(&payloads) };
            return Ok((meta, payloads));
        }
        let end = length + if is_long { OVERLAP_BYTES.min(self.buffer_bytes) } else { 0 };
        let mut body = BytesMut::with_capacity(end);
        let buffered = self.buffer.len().min(length);
        body.extend_from_slice(&self.buffer[..buffered]);
        self.buffer.advance(buffered);
        while body.len() < length {
            let piece_bytes = Pieces::of(length).next().await.min(end - body.len());
            if (&mut self.stream).take(piece_bytes as u64).read_buf(&mut body).await? == 0 {
                return Err(cut_off());
            }
        }
        self.buffer.extend_from_slice(&body[length..]);
        body.truncate(length);
        Ok(header.open(body.freeze())?)
    }

    /// The length of the next body if the whole frame is already buffered.
    pub(super) fn buffered_frame(&self) -> Option<usize> {
        let header = FrameHeader::decode(self.buffer.first_chunk()?, self.max_body_bytes).ok()?;
        (self.buffer.len() - FRAME_HEADER_BYTES >= header.body_length).then_some(header.body_length)
    }
}

fn cut_off() -> ReadFrameError {
    io::Error::from(io::ErrorKind::UnexpectedEof).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::codec::frame::{FrameKind, encode};

    #[tokio::test]
    async fn small_and_long_frames_are_read_in_sequence() {
        let small = encode(FrameKind::Control, b"small").unwrap();
        let long = encode(FrameKind::Control, &[7; 1000]).unwrap();
        let bytes = [&small[..], &small[..], &long[..]].concat();
        let mut reader = PeerFrameReader::new(&bytes[..], 64, 2000);
        for (index, length) in [5, 5, 1000].into_iter().enumerate() {
            let header = reader.header().await.unwrap().unwrap();
            assert_eq!(header.body_length, length);
            assert_eq!(reader.body(&header).await.unwrap().0.len(), length);
            assert_eq!(reader.buffered_frame(), (index == 0).then_some(5));
        }
        assert!(reader.header().await.unwrap().is_none());
    }

    #[tokio::test]
    async fn after_a_long_frame_little_is_read_before_the_next_header() {
        let (small, long) = (&[1; 5], &[7; 100_000]);
        let bodies: [&[u8]; 5] = [small, long, long, small, small];
        let bytes = bodies.map(|body| encode(FrameKind::Control, body).unwrap()).concat();
        let mut reader = PeerFrameReader::new(&bytes[..], 1 << 16, 1 << 20);
        let mut buffered = Vec::new();
        for body in bodies {
            let header = reader.header().await.unwrap().unwrap();
            buffered.push(reader.buffer.len());
            assert_eq!(reader.body(&header).await.unwrap().0, body);
        }
        let after_long = OVERLAP_BYTES - FRAME_HEADER_BYTES;
        assert_eq!(buffered[1..3], [(1 << 16) - 2 * FRAME_HEADER_BYTES - small.len(), after_long]);
        assert!(reader.header().await.unwrap().is_none());
    }

    #[tokio::test]
    async fn a_truncated_frame_is_an_error() {
        let frame = encode(FrameKind::Control, b"small").unwrap();
        let mut reader = PeerFrameReader::new(&frame[..frame.len() - 1], 64, 2000);
        let header = reader.header().await.unwrap().unwrap();
        assert!(matches!(reader.body(&header).await, Err(ReadFrameError::Io(_))));
        let mut reader = PeerFrameReader::new(&frame[..7], 64, 2000);
        assert!(matches!(reader.header().await, Err(ReadFrameError::Io(_))));
    }
}
