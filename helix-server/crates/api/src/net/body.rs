//! Reads the body of a request into memory. It reserves memory as the bytes arrive, not by the length that
//! the request announces.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use helix_broker::broker::request_memory::{Arrivals, Arriving};
use helix_kafka::wire::reader::FrameReader;
use tokio::io::AsyncRead;
use tokio::time::Instant;

/// Memory is reserved for this many times the bytes that have arrived, so that a large body is copied to a
/// larger buffer only a few times.
const GROWTH: usize = 4;
/// Memory that is reserved at once for the next body of a connection, if the last one was as large.
const MAX_TRUSTED_BYTES: usize = 16 << 20;

/// How long the connection may still stop reading for lack of memory.
#[derive(Debug)]
pub(super) struct Hold<F> {
    left: Duration,
    /// Called when it first stops.
    stopped: Option<F>,
}

impl<F: FnOnce()> Hold<F> {
    pub(super) fn new(limit: Duration, stopped: F) -> Self {
        Self { left: limit, stopped: Some(stopped) }
    }

    /// Waits for memory. `None` if there was none in time.
    pub(super) async fn wait<T>(&mut self, room: impl Future<Output = T>) -> Option<T> {
        if let Some(stopped) = self.stopped.take() {
            stopped();
        }
        let begun = Instant::now();
        let found = tokio::time::timeout(self.left, room).await.ok();
        self.left = self.left.saturating_sub(begun.elapsed());
        found
    }

    /// Until when the connection may stop reading.
    pub(super) fn until(&self) -> Instant {
        Instant::now() + self.left
    }
}

/// A body that has arrived completely.
#[derive(Debug)]
pub(super) enum Arrived {
    /// A small body, still in the reader's buffer.
    Buffered(usize),
    Large(Vec<u8>, Arriving),
}

impl Arrived {
    pub(super) fn bytes<'a, R: AsyncRead + Unpin>(&'a self, reader: &'a FrameReader<R>) -> &'a [u8] {
        match self {
            Self::Buffered(bytes) => &reader.buffered()[..*bytes],
            Self::Large(body, _) => body,
        }
    }

    /// Takes the body out of the reader, after memory has been reserved for it.
    pub(super) fn take<R: AsyncRead + Unpin>(self, reader: &mut FrameReader<R>) -> Bytes {
        match self {
            Self::Buffered(bytes) => reader.take(bytes),
            Self::Large(body, _arriving) => body.into(),
        }
    }

    /// Returns the body to the reader, so that it can be skipped.
    pub(super) fn put_back<R: AsyncRead + Unpin>(self, reader: &mut FrameReader<R>) {
        if let Self::Large(body, _arriving) = self {
            reader.put_back(body);
        }
    }
}

/// Reads a body of `bytes`, which stays in the reader's buffer up to `buffer_bytes`. `None` if there was not
/// enough memory in time. Then the reader still has the whole body, so that it can be skipped.
pub(super) async fn arrive<R: AsyncRead + Unpin, F: FnOnce()>(
    reader: &mut FrameReader<R>,
    bytes: usize,
    buffer_bytes: usize,
    arrivals: &Arrivals,
    hold: &mut Hold<F>,
) -> io::Result<Option<Arrived>> {
    // What such a connection has sent before, it is trusted to send again.
    let trusted = reader.last_large_bytes().min(MAX_TRUSTED_BYTES);
    if trusted == 0 || bytes <= buffer_bytes {
        reader.fill_frame(bytes.min(buffer_bytes)).await?;
    }
    if bytes <= buffer_bytes {
        reader.body_arrived(0);
        return Ok(Some(Arrived::Buffered(bytes)));
    }
    let (mut body, mut held) = (Vec::new(), arrivals.begin());
    let mut next = buffer_bytes.max(trusted / GROWTH);
    while body.len() < bytes {
        next = next.saturating_mul(GROWTH).min(bytes);
        if !held.try_grow(next) {
            if hold.wait(held.grow(next)).await.is_none() {
                if !body.is_empty() {
                    reader.put_back(body);
                }
                return Ok(None);
            }
            reader.expect_more();
        }
        reader.read_into(&mut body, next).await?;
    }
    reader.body_arrived(bytes);
    Ok(Some(Arrived::Large(body, held)))
}

#[cfg(test)]
mod tests {
    use helix_kafka::wire::reader::BUFFER_BYTES;
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures_util::poll;
    use tokio::io::{AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    const MIB: usize = 1 << 20;

    fn patient() -> Hold<impl FnOnce()> {
        Hold::new(Duration::from_secs(5), || ())
    }

    fn connection() -> (DuplexStream, FrameReader<DuplexStream>) {
        let (client, server) = duplex(BUFFER_BYTES);
        (client, FrameReader::new(server))
    }

    /// Lets all tasks run until they wait for the clock.
    async fn settle() {
        for _ in 0..1000 {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_client_that_announces_much_and_sends_little_reserves_little() {
        let arrivals = Arrivals::new(25 * MIB);
        let (mut client, mut reader) = connection();
        let mut hold = patient();
        let mut arriving = Box::pin(arrive(&mut reader, 100 * MIB, BUFFER_BYTES, &arrivals, &mut hold));
        client.write_all(&[0; 64]).await.unwrap();
        assert!(poll!(&mut arriving).is_pending());
        assert_eq!(arrivals.used(), 0);
        for sent in [BUFFER_BYTES, 4 * BUFFER_BYTES, 16 * BUFFER_BYTES] {
            for _ in 0..sent / BUFFER_BYTES {
                assert!(poll!(&mut arriving).is_pending());
                client.write_all(&[0; BUFFER_BYTES]).await.unwrap();
            }
            assert!(poll!(&mut arriving).is_pending());
            assert!(arrivals.used() <= 2 * GROWTH * sent, "{} for {sent}", arrivals.used());
        }
    }

    #[tokio::test]
    async fn memory_for_a_second_large_body_is_reserved_at_once() {
        let arrivals = Arrivals::new(25 * MIB);
        let (mut client, mut reader) = connection();
        let sent = vec![7; MIB];
        for expected in [0, MIB] {
            let mut hold = patient();
            let mut arriving = Box::pin(arrive(&mut reader, sent.len(), BUFFER_BYTES, &arrivals, &mut hold));
            assert!(poll!(&mut arriving).is_pending());
            assert_eq!(arrivals.used(), expected);
            let (written, arrived) = futures_util::join!(client.write_all(&sent), &mut arriving);
            written.unwrap();
            let arrived = arrived.unwrap().expect("there is memory");
            drop(arriving);
            assert_eq!(arrived.take(&mut reader), sent);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_that_do_not_fit_into_memory_together_all_arrive() {
        let arrivals = Arrivals::new(MIB);
        let stops = AtomicU32::new(0);
        let bodies = (0..8_u8).map(|number| {
            let (arrivals, stops) = (&arrivals, &stops);
            async move {
                let (mut client, mut reader) = connection();
                let sent = vec![number; 3 * MIB];
                let mut hold = Hold::new(Duration::from_secs(5), || {
                    stops.fetch_add(1, Ordering::Relaxed);
                });
                let arriving = arrive(&mut reader, sent.len(), BUFFER_BYTES, arrivals, &mut hold);
                let (written, arrived) = futures_util::join!(client.write_all(&sent), arriving);
                written.unwrap();
                let arrived = arrived.unwrap().expect("memory in time");
                settle().await;
                assert_eq!(arrived.take(&mut reader), sent);
            }
        });
        futures_util::future::join_all(bodies).await;
        assert!(stops.load(Ordering::Relaxed) > 0, "some body had to wait for memory");
        assert_eq!(arrivals.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_without_memory_stays_in_the_reader() {
        let arrivals = Arrivals::new(MIB);
        // One body that waits within the limit, and one that waits beyond it.
        let (mut within, mut beyond) = (arrivals.begin(), arrivals.begin());
        within.grow(MIB / 2).await;
        beyond.grow(MIB).await;
        let (mut client, mut reader) = connection();
        let sent: Vec<u8> = (0..2 * MIB).map(|at| (at / 1000) as u8).collect();
        let reading = async {
            let mut hold = patient();
            assert!(
                arrive(&mut reader, sent.len(), BUFFER_BYTES, &arrivals, &mut hold).await.unwrap().is_none()
            );
            assert_eq!(arrivals.used(), MIB / 2, "the body no longer counts");
            for chunk in sent.chunks(1000) {
                reader.fill_frame(chunk.len()).await.unwrap();
                assert_eq!(&reader.buffered()[..chunk.len()], chunk);
                reader.consume(chunk.len());
            }
        };
        let (written, ()) = futures_util::join!(client.write_all(&sent), reading);
        written.unwrap();
    }

    /// Sends `pieces` of `bytes`, one every `every_secs`. Returns whether they arrive as one body.
    async fn arrives(pieces: usize, bytes: usize, every_secs: u64) -> bool {
        let arrivals = Arrivals::new(25 * MIB);
        let (mut client, mut reader) = connection();
        let sending = async {
            for _ in 0..pieces {
                tokio::time::sleep(Duration::from_secs(every_secs)).await;
                // The server may have closed the connection.
                let _ = client.write_all(&vec![0; bytes]).await;
            }
            client
        };
        let mut hold = patient();
        let arriving = async {
            reader.expect_more();
            let arrived = arrive(&mut reader, pieces * bytes, BUFFER_BYTES, &arrivals, &mut hold).await;
            drop(reader);
            arrived.is_ok()
        };
        futures_util::join!(sending, arriving).1
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_is_kept_and_a_silent_one_is_disconnected() {
        assert!(arrives(1000, 1100, 1).await, "a batch of 1 MB in a quarter of an hour");
        assert!(arrives(3, 10, 9).await, "a small request may take half a minute");
        assert!(!arrives(1000, 900, 1).await, "less than 1 KiB/s");
        assert!(!arrives(2, 100_000, 31).await, "nothing for half a minute");
    }
}
