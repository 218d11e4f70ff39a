//! Moves long messages through sockets in pieces.
//!
//! One call can copy megabytes. Meanwhile its thread runs no other task, and the runtime may not notice that
//! other sockets are ready. So small requests would wait for milliseconds at each hop.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes};

/// Copying this much takes a fraction of a millisecond.
const PIECE_BYTES: usize = 512 << 10;
/// A shorter message is one piece. Under full load, entries of small records are nearly this long, and pieces
/// would only delay them.
const LONG_BYTES: usize = 6 << 20;

/// The read that ends a large body also takes this much of what follows. That saves the call for the
/// next header.
pub const OVERLAP_BYTES: usize = 256;

/// Divides the transfer of one message.
#[derive(Debug)]
pub struct Pieces {
    is_long: bool,
}

impl Pieces {
    pub const fn of(message_bytes: usize) -> Self {
        Self { is_long: message_bytes >= LONG_BYTES }
    }

    /// Lets other threads and tasks run if the message is long. Returns how many bytes the next call may move.
    pub async fn next(&self) -> usize {
        if !self.is_long {
            return usize::MAX;
        }
        // If all cores are busy, the thread that a small request needs next waits for one, too.
        std::thread::yield_now();
        tokio::task::yield_now().await;
        PIECE_BYTES
    }
}

/// The first `max_bytes` of the chunks.
pub fn first_bytes(chunks: &[Bytes], max_bytes: usize) -> impl Iterator<Item = IoSlice<'_>> {
    chunks.iter().scan(max_bytes, |left, chunk| {
        let part = (*left > 0).then(|| &chunk[..chunk.len().min(*left)])?;
        *left -= part.len();
        Some(IoSlice::new(part))
    })
}

/// Drops the first bytes of the chunks, once they are written.
pub fn advance(chunks: &mut VecDeque<Bytes>, mut written_bytes: usize) {
    while let Some(first) = chunks.front_mut() {
        if written_bytes < first.len() {
            return first.advance(written_bytes);
        }
        written_bytes -= first.len();
        chunks.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn other_tasks_run_only_between_the_pieces_of_a_long_message() {
        let other = tokio::spawn(async {});
        assert_eq!((Pieces::of(LONG_BYTES - 1).next().await, other.is_finished()), (usize::MAX, false));
        assert_eq!((Pieces::of(LONG_BYTES).next().await, other.is_finished()), (PIECE_BYTES, true));
    }

    #[test]
    fn a_piece_can_end_within_a_chunk() {
        let chunks = ["abc", "de"].map(Bytes::from);
        let lengths = |max_bytes| first_bytes(&chunks, max_bytes).map(|part| part.len()).collect::<Vec<_>>();
        assert_eq!([2, 3, 4, usize::MAX].map(lengths), [vec![2], vec![3], vec![3, 1], vec![3, 2]]);
    }
}
