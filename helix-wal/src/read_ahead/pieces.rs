//! Joins the frames that readers want of a segment into few requests. Pure.

/// On a cloud volume, a request costs about as much as this many bytes.
pub(crate) const REQUEST_BYTES: u64 = 32 << 10;
/// From this size on, a request is worth a buffer of its own, and may pass the page cache.
pub(super) const LARGE_BYTES: u64 = 64 << 10;
/// The limit of such a request, unless a single frame is longer.
const MAX_BYTES: u64 = 1 << 20;

/// A position in a file, and an end.
pub(super) type Piece = (u64, u64);

pub(super) fn bytes_of(pieces: &[Piece]) -> u64 {
    pieces.iter().map(|(position, end)| end - position).sum()
}

/// Sorts the pieces, and joins them across small gaps.
pub(super) fn joined(mut pieces: Vec<Piece>) -> Vec<Piece> {
    pieces.sort_unstable();
    pieces.dedup_by(|next, (_, end)| {
        let is_close = next.0 <= *end + REQUEST_BYTES;
        if is_close {
            *end = next.1.max(*end);
        }
        is_close
    });
    pieces
}

/// How many of these sorted frames fill three quarters of a request that ends by `limit`. At least one.
pub(super) fn dense_count(frames: &[Piece], limit: u64) -> usize {
    let (start, mut wanted_bytes) = (frames[0].0, bytes_of(&frames[..1]));
    let fitting = frames.windows(2).take_while(|pair| {
        let (position, end) = pair[1];
        wanted_bytes += end - position;
        position <= pair[0].1 + REQUEST_BYTES
            && end <= limit.min(start + MAX_BYTES)
            && 4 * wanted_bytes >= 3 * (end - start)
    });
    1 + fitting.count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_sorted_and_joined_across_small_gaps() {
        let far = 100 + REQUEST_BYTES;
        let pieces = vec![(far, far + 5), (0, 100), (10, 20), (2 * far, 2 * far + 1)];
        assert_eq!(joined(pieces), [(0, far + 5), (2 * far, 2 * far + 1)]);
    }

    #[test]
    fn a_request_is_mostly_wanted_and_bounded() {
        let frames = [(0, 50), (75, 100), (200, 210)];
        assert_eq!([99, 100, 999].map(|limit| dense_count(&frames, limit)), [1, 2, 2]);
        assert_eq!(dense_count(&[(0, MAX_BYTES), (MAX_BYTES, MAX_BYTES + 1)], u64::MAX), 1);
    }
}
