//! Writes responses in the order of their requests. Responses that are ready together are sent in one write,
//! and their chunks are never copied.
//!
//! A consumer may pause for minutes and read nothing in that time. Its connection stays open until other
//! clients need the memory that its responses hold.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use helix_broker::broker::Broker;
use helix_kafka::pieces;
use helix_platform::budget::{Budget, Pause, Permit};
use helix_platform::polling::timeout_once_pending;
use smallvec::SmallVec;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::handlers::{Outcome, PendingOutcome, ReadingPace, Response};

/// How many bytes are gathered before they are written, even if more responses are ready.
const FLUSH_BYTES: usize = 256 * 1024;
/// The most chunks in one vectored write.
const MAX_SLICES: usize = 256;
/// A client that reads nothing for this long counts as paused, and may be disconnected when memory is needed.
const PAUSE_AFTER: Duration = Duration::from_secs(10);

/// How long the connection waits for a client that does not read.
pub(super) struct Patience {
    /// `connections.max.idle.ms`.
    max_idle: Duration,
    /// The budgets that may hold memory for a response in progress.
    in_progress: [Budget; 5],
    /// The budget of requests that wait for their turn.
    waiting: Budget,
    pace: Arc<ReadingPace>,
}

impl Patience {
    pub(super) fn of(broker: &Broker, pace: Arc<ReadingPace>) -> Self {
        let budgets = broker.budgets();
        let waiting = budgets.other_requests.clone();
        Self {
            max_idle: broker.config().connections_max_idle(),
            in_progress: [
                &budgets.fetch,
                &budgets.slow_fetch,
                &budgets.answers,
                &budgets.large_responses,
                &waiting,
            ]
            .map(Budget::clone),
            waiting,
            pace,
        }
    }
}

/// Responses that are being sent.
#[derive(Default)]
struct Outgoing {
    chunks: VecDeque<Bytes>,
    /// The memory of the length prefixes, which is reused once they are sent.
    prefixes: BytesMut,
    bytes: usize,
    permits: Vec<Permit>,
    /// Set while the client is paused. Dropped last, after the permits.
    pauses: Vec<Pause>,
}

/// Why the writer ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// There are no more requests, and all responses have been sent.
    Drained,
    /// A request requires that the connection be closed.
    Close,
}

/// Writes responses until the queue ends, a request requires closing the connection, or the client pauses for
/// too long.
pub(super) async fn run<W: AsyncWrite + Unpin>(
    socket: W,
    queue: mpsc::Receiver<PendingOutcome>,
    patience: Patience,
) -> io::Result<Ended> {
    let mut writer = Writer { socket, queue, patience, outgoing: Outgoing::default() };
    while let Some(mut pending) = writer.queue.recv().await {
        // Gather the responses that are ready, and send them before waiting for the next.
        let outcome = match futures_util::poll!(&mut pending) {
            Poll::Ready(outcome) => outcome,
            Poll::Pending => {
                writer.flush(true).await?;
                pending.await
            }
        };
        match outcome {
            Outcome::Response(response) => writer.outgoing.push(response),
            Outcome::Silent => {}
            Outcome::Close => {
                writer.flush(false).await?;
                return Ok(Ended::Close);
            }
        }
        if writer.queue.is_empty() || writer.outgoing.bytes >= FLUSH_BYTES {
            writer.flush(false).await?;
        }
    }
    writer.flush(false).await?;
    Ok(Ended::Drained)
}

struct Writer<W> {
    socket: W,
    queue: mpsc::Receiver<PendingOutcome>,
    patience: Patience,
    outgoing: Outgoing,
}

impl<W: AsyncWrite + Unpin> Writer<W> {
    /// Sends all gathered responses. `responding`: another response is in progress meanwhile.
    async fn flush(&mut self, responding: bool) -> io::Result<()> {
        let begun = Instant::now();
        while !self.outgoing.chunks.is_empty() {
            match self.write(responding).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => pieces::advance(&mut self.outgoing.chunks, written),
            }
        }
        // TLS may hold back the end of a response until then.
        timeout_once_pending(self.patience.max_idle, self.socket.flush())
            .await
            .map_err(io::Error::from)??;
        self.patience.pace.note_write(begun.elapsed());
        self.outgoing.bytes = 0;
        self.outgoing.permits.clear();
        Ok(())
    }

    /// Writes as much as the client accepts. Waits if it accepts nothing.
    async fn write(&mut self, responding: bool) -> io::Result<usize> {
        let chunks = self.outgoing.chunks.iter().take(MAX_SLICES);
        let slices: SmallVec<IoSlice<'_>, 16> = chunks.map(|chunk| IoSlice::new(chunk)).collect();
        let mut write = std::pin::pin!(self.socket.write_vectored(&slices));
        let max_idle = self.patience.max_idle;
        if let Ok(written) = timeout_once_pending(PAUSE_AFTER.min(max_idle), &mut write).await {
            return written;
        }
        let held = self.patience.held(&self.outgoing.permits, responding, !self.queue.is_empty());
        self.outgoing.pauses = held.iter().map(Budget::pause).collect();
        let gone = |reason| Err(io::Error::new(io::ErrorKind::TimedOut, reason));
        let written = tokio::select! {
            biased;
            written = &mut write => written?,
            () = Pause::release_requested(&mut self.outgoing.pauses) => {
                return gone("the client does not read its responses, and other clients need their memory");
            }
            () = tokio::time::sleep(max_idle.saturating_sub(PAUSE_AFTER)) => {
                return gone("the client has not read its responses for connections.max.idle.ms");
            }
        };
        self.outgoing.pauses.clear();
        Ok(written)
    }
}

impl Patience {
    /// The budgets in which the connection holds memory.
    fn held(&self, responses: &[Permit], responding: bool, waiting: bool) -> Vec<Budget> {
        let mut held: Vec<Budget> = Vec::new();
        let responding = self.in_progress.iter().filter(|_| responding).cloned();
        let waiting = waiting.then(|| self.waiting.clone());
        for budget in responses.iter().map(Permit::budget).chain(responding).chain(waiting) {
            if !held.iter().any(|known| known.is_same(&budget)) {
                held.push(budget);
            }
        }
        held
    }
}

impl Outgoing {
    fn push(&mut self, response: Response) {
        let bytes: usize = response.chunks.iter().map(Bytes::len).sum();
        self.prefixes.put_u32(bytes as u32);
        self.chunks.push_back(self.prefixes.split().freeze());
        self.chunks.extend(response.chunks);
        self.bytes += bytes + 4;
        self.permits.extend(response.permit);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;
    use tokio::io::{AsyncReadExt, DuplexStream};
    use tokio::task::JoinHandle;

    use super::*;

    const MAX_IDLE: Duration = Duration::from_secs(600);

    fn answer(text: &'static str, permit: Option<Permit>) -> PendingOutcome {
        let chunks = vec![Bytes::from_static(text.as_bytes()), Bytes::new()];
        Box::pin(std::future::ready(Outcome::Response(Response { chunks, permit })))
    }

    /// A connection whose client can receive a few bytes.
    fn connection(
        fetch: &Budget,
    ) -> (DuplexStream, mpsc::Sender<PendingOutcome>, JoinHandle<io::Result<Ended>>) {
        let (client, server) = tokio::io::duplex(7);
        let (sender, queue) = mpsc::channel(8);
        let waiting = Budget::new(100);
        let in_progress =
            [fetch.clone(), Budget::new(100), Budget::new(100), Budget::new(100), waiting.clone()];
        let patience = Patience { max_idle: MAX_IDLE, in_progress, waiting, pace: Arc::default() };
        (client, sender, tokio::spawn(run(server, queue, patience)))
    }

    #[tokio::test]
    async fn responses_are_sent_in_order_and_silent_outcomes_send_nothing() {
        let (mut client, sender, writing) = connection(&Budget::new(100));
        sender.send(answer("first", None)).await.unwrap();
        sender.send(Box::pin(std::future::ready(Outcome::Silent))).await.unwrap();
        sender.send(answer("second", None)).await.unwrap();
        drop(sender);
        let mut read = Vec::new();
        client.read_to_end(&mut read).await.unwrap();
        assert_eq!(read, b"\0\0\0\x05first\0\0\0\x06second");
        assert_eq!(writing.await.unwrap().unwrap(), Ended::Drained);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_may_pause_until_the_idle_limit() {
        let budget = Budget::new(100);
        let (mut client, sender, writing) = connection(&budget);
        sender.send(answer("a long answer", budget.try_acquire(90))).await.unwrap();
        tokio::time::sleep(MAX_IDLE - Duration::from_secs(1)).await;
        let mut read = [0; 17];
        client.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, b"\0\0\0\x0da long answer");
        sender.send(answer("another long answer", None)).await.unwrap();
        tokio::time::sleep(MAX_IDLE + Duration::from_secs(1)).await;
        assert_eq!(writing.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn paused_clients_are_disconnected_one_by_one_when_memory_is_needed() {
        let budget = Budget::new(100);
        let mut connections = Vec::new();
        for number in 0..3 {
            let (client, sender, writing) = connection(&budget);
            sender.send(answer("a long answer", budget.try_acquire(30))).await.unwrap();
            if number == 2 {
                // Another response is in progress, which holds memory too.
                let budget = budget.clone();
                let unfinished = async move {
                    let _held = budget.try_acquire(10);
                    std::future::pending().await
                };
                sender.send(Box::pin(unfinished)).await.unwrap();
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            connections.push((client, sender, writing));
        }
        assert_eq!(budget.used(), 100);
        let ended = || connections.iter().map(|(_, _, writing)| writing.is_finished()).collect::<Vec<_>>();
        let mut acquiring = Box::pin(budget.acquire(30));
        assert!(poll!(&mut acquiring).is_pending());
        assert_eq!(ended(), [false; 3], "no client has paused for long enough");
        drop(acquiring.await);
        assert_eq!(ended(), [true, false, false]);
        drop(budget.acquire(100).await);
        assert_eq!(ended(), [true; 3]);
    }
}
