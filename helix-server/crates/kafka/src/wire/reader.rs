//! Reads requests from a socket into bounded buffers, and ends connections that send too slowly.

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::Instant;

use crate::pieces::{OVERLAP_BYTES, Pieces};

/// The size of the buffer. It holds several small requests, so that they cost one system call.
pub const BUFFER_BYTES: usize = 64 * 1024;
/// The size of the buffer of a connection that is new or idle, until it sends more than this at once.
const SMALL_BUFFER_BYTES: usize = 1024;
/// After a large request another one usually follows. Reading no more than this before its length is known
/// leaves little to copy.
const LARGE_READ_AHEAD_BYTES: usize = 2 * 1024;

/// The minimum rate of a request that has begun is 1 KiB/s: this many bytes in each window, unless the
/// request ends earlier.
const WINDOW_BYTES: usize = 30 * 1024;
const WINDOW: Duration = Duration::from_secs(30);

/// A buffered reader of a socket.
#[derive(Debug)]
pub struct FrameReader<R> {
    socket: R,
    buffer: BytesMut,
    /// The buffer is larger than usual and has to be replaced: see [`Self::put_back`].
    oversized: bool,
    /// The buffer keeps to [`SMALL_BUFFER_BYTES`].
    is_small: bool,
    /// A small buffer may grow because the client sends much. Otherwise it grows only as far as a caller
    /// needs, and only for that call.
    may_grow: bool,
    /// The size of the last body if it was read into memory of its own, 0 otherwise.
    last_large_bytes: usize,
    pace: Pace,
}

/// Measures whether a request arrives fast enough.
#[derive(Debug)]
struct Pace {
    window_end: Instant,
    window_bytes: usize,
}

impl Pace {
    fn begin() -> Self {
        Self { window_end: Instant::now() + WINDOW, window_bytes: 0 }
    }

    fn arrived(&mut self, bytes: usize) {
        self.window_bytes += bytes;
        if self.window_bytes >= WINDOW_BYTES {
            *self = Self::begin();
        }
    }
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader of `socket`.
    pub fn new(socket: R) -> Self {
        let buffer = BytesMut::new();
        Self {
            socket,
            buffer,
            oversized: false,
            is_small: true,
            may_grow: true,
            last_large_bytes: 0,
            pace: Pace::begin(),
        }
    }

    /// Gives the buffer's memory back, because the client is idle.
    pub fn shrink(&mut self) {
        if !self.is_small && self.buffer.len() < SMALL_BUFFER_BYTES {
            (self.buffer, self.oversized, self.is_small) = (BytesMut::from(&self.buffer[..]), false, true);
        }
    }

    /// Says whether there is memory for a buffer of [`BUFFER_BYTES`].
    pub const fn set_may_grow(&mut self, may_grow: bool) {
        self.may_grow = may_grow;
    }

    /// Whether the small buffer is too small for a request of this size, or for all that has arrived.
    pub fn needs_to_grow(&self, frame_bytes: usize) -> bool {
        frame_bytes.max(self.buffer.len()) > SMALL_BUFFER_BYTES / 2
    }

    /// How much the buffer may hold for a long time.
    pub const fn max_buffered_bytes(&self) -> usize {
        if self.may_grow { BUFFER_BYTES } else { SMALL_BUFFER_BYTES }
    }

    /// The bytes that have arrived and have not been consumed.
    pub fn buffered(&self) -> &[u8] {
        &self.buffer
    }

    /// Drops bytes that have arrived.
    pub fn consume(&mut self, bytes: usize) {
        self.buffer.advance(bytes);
    }

    /// Waits without a time limit until `bytes` (at most [`BUFFER_BYTES`]) have arrived. Returns false if the
    /// client closed the connection before the first of them.
    pub async fn fill(&mut self, bytes: usize) -> io::Result<bool> {
        while self.buffer.len() < bytes {
            self.reserve(bytes);
            let wanted = self.wanted_bytes(bytes);
            if (&mut self.socket).take(wanted).read_buf(&mut self.buffer).await? == 0 {
                return if self.buffer.is_empty() { Ok(false) } else { Err(cut_off()) };
            }
            self.is_small &= self.buffer.len() < SMALL_BUFFER_BYTES || !self.may_grow;
        }
        Ok(true)
    }

    /// Reads ahead until the client has closed the connection. Returns false if `bytes` (at most
    /// [`BUFFER_BYTES`]) have arrived first.
    pub async fn reaches_end(&mut self, bytes: usize) -> bool {
        !self.fill(bytes).await.unwrap_or(false)
    }

    /// Restarts the measurement of the rate: a request has begun, or there is memory again for the rest of
    /// it.
    pub fn expect_more(&mut self) {
        self.pace = Pace::begin();
    }

    /// Waits until `bytes` of a request have arrived. Fails if they arrive too slowly.
    pub async fn fill_frame(&mut self, bytes: usize) -> io::Result<()> {
        while self.buffer.len() < bytes {
            self.reserve(bytes);
            let wanted = self.wanted_bytes(bytes);
            let mut ahead = (&mut self.socket).take(wanted);
            read_paced(&mut ahead, &mut self.pace, &mut self.buffer).await?;
            self.is_small &= self.buffer.len() < SMALL_BUFFER_BYTES || !self.may_grow;
        }
        Ok(())
    }

    /// How much to read at most so that `bytes` are in the buffer.
    fn wanted_bytes(&self, bytes: usize) -> u64 {
        let ahead = if self.last_large_bytes > 0 { LARGE_READ_AHEAD_BYTES } else { BUFFER_BYTES };
        ahead.max(bytes - self.buffer.len()) as u64
    }

    /// The size of the previous body if it was read into memory of its own, 0 otherwise. A connection that
    /// has sent a large body is likely to send another one.
    pub fn last_large_bytes(&self) -> usize {
        self.last_large_bytes
    }

    /// A body has arrived; `large_bytes` is its size if it was read into memory of its own, 0 otherwise.
    pub fn body_arrived(&mut self, large_bytes: usize) {
        self.last_large_bytes = large_bytes;
    }

    /// Removes bytes from the buffer and returns a copy, which does not keep the whole buffer alive.
    pub fn take(&mut self, bytes: usize) -> Bytes {
        let taken = Bytes::copy_from_slice(&self.buffer[..bytes]);
        self.buffer.advance(bytes);
        taken
    }

    /// Reads until `body` holds `bytes` of a request. The caller has reserved that much memory.
    pub async fn read_into(&mut self, body: &mut Vec<u8>, bytes: usize) -> io::Result<()> {
        self.is_small &= !self.may_grow;
        let end = bytes + OVERLAP_BYTES;
        body.reserve_exact(end - body.len());
        let buffered = self.buffer.len().min(bytes - body.len());
        body.extend_from_slice(&self.buffer[..buffered]);
        self.buffer.advance(buffered);
        while body.len() < bytes {
            let piece_bytes = Pieces::of(bytes).next().await.min(end - body.len());
            let mut rest = (&mut self.socket).take(piece_bytes as u64);
            read_paced(&mut rest, &mut self.pace, body).await?;
        }
        self.buffer.extend_from_slice(&body[bytes..]);
        body.truncate(bytes);
        Ok(())
    }

    /// Returns bytes from [`Self::read_into`] to the buffer, so that they can be read again.
    pub fn put_back(&mut self, mut body: Vec<u8>) {
        body.extend_from_slice(&self.buffer);
        self.buffer = Bytes::from(body).into();
        self.oversized = true;
    }

    /// Reads and drops `bytes`.
    pub async fn discard(&mut self, mut bytes: usize) -> io::Result<()> {
        while bytes > 0 {
            if self.buffer.is_empty() {
                self.fill_frame(1).await?;
            }
            let now = bytes.min(self.buffer.len());
            self.buffer.advance(now);
            bytes -= now;
        }
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) {
        if self.is_small && !self.may_grow && bytes > SMALL_BUFFER_BYTES {
            self.oversized = true;
            return self.buffer.reserve(bytes - self.buffer.len());
        }
        self.is_small &= bytes <= SMALL_BUFFER_BYTES;
        let capacity = if self.is_small { SMALL_BUFFER_BYTES } else { BUFFER_BYTES.max(bytes) };
        if self.oversized {
            let mut buffer = BytesMut::with_capacity(capacity);
            buffer.extend_from_slice(&self.buffer);
            (self.buffer, self.oversized) = (buffer, false);
        } else {
            self.buffer.reserve(capacity - self.buffer.len());
        }
    }
}

async fn read_paced<R: AsyncRead + Unpin>(
    socket: &mut R,
    pace: &mut Pace,
    into: &mut impl BufMut,
) -> io::Result<()> {
    match tokio::time::timeout_at(pace.window_end, socket.read_buf(into)).await {
        Ok(Ok(0)) => Err(cut_off()),
        Ok(Ok(bytes)) => {
            pace.arrived(bytes);
            Ok(())
        }
        Ok(Err(error)) => Err(error),
        Err(_) => Err(too_slow()),
    }
}

fn cut_off() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the connection ended in the middle of a request")
}

fn too_slow() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the rest of a request arrived at less than 1 KiB/s")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_idle_connection_gives_its_buffer_back_and_loses_no_byte() {
        let sent: Vec<u8> = (0..=250).cycle().take(200_000).collect();
        let mut reader = FrameReader::new(&sent[..]);
        reader.fill_frame(60_000).await.unwrap();
        let consumed = reader.buffered().len() - 2;
        reader.consume(consumed);
        reader.shrink();
        assert!(reader.fill(4).await.unwrap());
        assert_eq!(reader.buffer.capacity(), SMALL_BUFFER_BYTES);
        reader.fill_frame(60_000).await.unwrap();
        assert_eq!(reader.take(60_000), sent[consumed..consumed + 60_000]);
    }

    #[tokio::test]
    async fn a_large_body_brings_the_start_of_the_next_request_with_it() {
        let sent: Vec<u8> = (0..=250).cycle().take(200_000).collect();
        let (mut reader, mut body) = (FrameReader::new(&sent[..]), Vec::new());
        for bytes in [70_000, 100_000] {
            reader.read_into(&mut body, bytes).await.unwrap();
            assert_eq!(body, sent[..bytes]);
            assert_eq!(reader.buffered(), &sent[bytes..bytes + OVERLAP_BYTES]);
        }
    }
}
