//! The send queue of one connection. It is limited in bytes and never blocks senders.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use helix_platform::entry::Command;
use helix_raft::{Message, MessageBody, Payload};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::Notify;

use crate::peers::codec;
use crate::peers::codec::references::Gap;

/// The part of a message that is sent on a lane. The number joins the two parts of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The whole message.
    Whole,
    /// The message without its payloads.
    Description(u64),
    /// Its payloads.
    Payloads(u64),
}

#[derive(Debug)]
pub(crate) enum Outgoing {
    /// A Raft message or a part of it, encoded just before it is sent.
    Raft {
        /// The message.
        message: Message<Command>,
        /// The part to send.
        part: Part,
    },
    /// An append whose receiver has downloaded some of its records.
    Referring {
        /// The whole append.
        message: Message<Command>,
        /// The records to leave out.
        gaps: Vec<Gap>,
    },
    /// An encoded frame.
    Frame {
        /// Its bytes.
        bytes: Bytes,
        /// Whether it may be sent to a node that does not share a cluster with this one.
        founding: bool,
    },
}

impl Outgoing {
    fn len_bytes(&self) -> usize {
        match self {
            Self::Raft { message, part: Part::Description(_) } => {
                raft_message_bytes(message) - payload_bytes(message)
            }
            Self::Raft { message, .. } | Self::Referring { message, .. } => raft_message_bytes(message),
            Self::Frame { bytes, .. } => bytes.len(),
        }
    }
}

/// Why a message was not queued.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum NotSent {
    /// There is no connection.
    #[error("there is no connection to the node")]
    NotConnected,
    /// The queue is full.
    #[error("the send queue of the node is full")]
    QueueFull,
    /// The node is neither in `--peers` nor in the cluster.
    #[error("the node is unknown")]
    UnknownNode,
    /// The message exceeds the limit for frames.
    #[error("the message exceeds the limit for frames")]
    TooLong,
}

#[derive(Debug, Default)]
struct Waiting {
    queue: VecDeque<Outgoing>,
    bytes: usize,
    /// Whether there is a connection.
    open: bool,
}

/// The queue. Any task can push; the task of the connection takes.
#[derive(Debug)]
pub(super) struct SendQueue {
    waiting: Mutex<Waiting>,
    arrived: Notify,
    limit_bytes: usize,
    /// Of all queues that share the limit.
    all_bytes: Arc<AtomicUsize>,
}

impl SendQueue {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self {
            waiting: Mutex::new(Waiting::default()),
            arrived: Notify::new(),
            limit_bytes,
            all_bytes: Arc::default(),
        }
    }

    /// Another queue within the same limit.
    pub(super) fn beside(&self) -> Self {
        Self { all_bytes: Arc::clone(&self.all_bytes), ..Self::new(self.limit_bytes) }
    }

    /// Queues a message, unless there is no connection or the queue is full. A message larger than the limit
    /// is accepted if the queue is empty.
    pub(super) fn push(&self, item: Outgoing) -> Result<(), NotSent> {
        let length = item.len_bytes();
        let mut waiting = self.waiting.lock();
        if !waiting.open {
            return Err(NotSent::NotConnected);
        }
        if waiting.bytes > 0 && self.all_bytes.load(Ordering::Relaxed) + length > self.limit_bytes {
            return Err(NotSent::QueueFull);
        }
        waiting.bytes += length;
        self.all_bytes.fetch_add(length, Ordering::Relaxed);
        waiting.queue.push_back(item);
        drop(waiting);
        self.arrived.notify_one();
        Ok(())
    }

    /// Accepts messages from now on, because there is a connection.
    pub(super) fn open(&self) {
        self.waiting.lock().open = true;
    }

    /// Drops all queued messages, because the connection is gone; returns their number.
    pub(super) fn close(&self) -> usize {
        let mut waiting = self.waiting.lock();
        waiting.open = false;
        self.all_bytes.fetch_sub(std::mem::take(&mut waiting.bytes), Ordering::Relaxed);
        std::mem::take(&mut waiting.queue).len()
    }

    /// Bytes in the queue.
    pub(super) fn bytes(&self) -> usize {
        self.waiting.lock().bytes
    }

    /// Waits for a message and moves it to the empty `batch`, along with further ones up to these limits.
    pub(super) async fn next_batch(&self, max_bytes: usize, max_items: usize, batch: &mut Vec<Outgoing>) {
        loop {
            self.take_into(max_bytes, max_items, batch);
            if !batch.is_empty() {
                return;
            }
            self.arrived.notified().await;
        }
    }

    fn take_into(&self, max_bytes: usize, max_items: usize, batch: &mut Vec<Outgoing>) {
        let mut waiting = self.waiting.lock();
        let mut bytes = 0;
        while batch.len() < max_items
            && let Some(next) = waiting.queue.front().map(Outgoing::len_bytes)
            && (batch.is_empty() || bytes + next <= max_bytes)
        {
            bytes += next;
            waiting.bytes -= next;
            batch.extend(waiting.queue.pop_front());
        }
        self.all_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The size of a message in the queue: its payloads and an estimate of the rest.
pub(super) fn raft_message_bytes(message: &Message<Command>) -> usize {
    const HEAD_BYTES: usize = 128;
    let body = match &message.body {
        MessageBody::Append(append) => append.entries.iter().map(helix_raft::Entry::len_bytes).sum(),
        MessageBody::InstallSnapshot { snapshot } => snapshot.payload.len_bytes(),
        _ => 0,
    };
    HEAD_BYTES + body
}

/// The payloads of an append.
pub(crate) fn payload_bytes(message: &Message<Command>) -> usize {
    codec::payloads(message).map(Bytes::len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    impl SendQueue {
        fn take(&self, max_bytes: usize, max_items: usize) -> Vec<Outgoing> {
            let mut batch = Vec::new();
            self.take_into(max_bytes, max_items, &mut batch);
            batch
        }
    }

    fn frame(length: usize) -> Outgoing {
        Outgoing::Frame { bytes: Bytes::from(vec![0; length]), founding: false }
    }

    fn open(limit_bytes: usize) -> SendQueue {
        let queue = SendQueue::new(limit_bytes);
        queue.open();
        queue
    }

    #[test]
    fn the_queue_is_bounded_in_bytes() {
        let queue = open(100);
        assert_eq!(queue.push(frame(60)), Ok(()));
        assert_eq!(queue.push(frame(60)), Err(NotSent::QueueFull));
        assert_eq!(queue.push(frame(40)), Ok(()));
        assert_eq!(queue.take(1000, 10).len(), 2);
        assert_eq!(queue.push(frame(500)), Ok(()), "a message above the limit is accepted alone");
        assert_eq!(queue.push(frame(1)), Err(NotSent::QueueFull));
        assert_eq!(queue.bytes(), 500);
    }

    #[test]
    fn nothing_is_queued_without_a_connection() {
        let queue = SendQueue::new(100);
        assert_eq!(queue.push(frame(1)), Err(NotSent::NotConnected));
        queue.open();
        assert_eq!(queue.push(frame(1)), Ok(()));
        assert_eq!(queue.close(), 1);
        assert_eq!((queue.bytes(), queue.take(100, 100).len()), (0, 0));
    }

    #[test]
    fn batches_respect_their_limits_but_have_at_least_one_message() {
        let queue = open(10_000);
        for _ in 0..10 {
            queue.push(frame(100)).unwrap();
        }
        assert_eq!(queue.take(250, 10).len(), 2);
        assert_eq!(queue.take(10, 10).len(), 1);
        assert_eq!(queue.take(10_000, 3).len(), 3);
        assert_eq!(queue.take(10_000, 100).len(), 4);
        assert!(queue.take(10_000, 100).is_empty());
    }
}
