//! The leader epoch of each range of offsets. Consumers use it to detect truncation (`OffsetForLeaderEpoch`).

use bytes::{Buf, BufMut};
use helix_raft::Term;
use thiserror::Error;

/// How the leader epochs of a partition follow from its Raft terms, which begin at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EpochNumbering {
    /// The epoch is the term. So are those of all partitions that were created at level 1.
    FromOne,
    /// The first epoch is 0, as in Kafka.
    FromZero,
}

impl EpochNumbering {
    /// The leader epoch of a term.
    #[must_use]
    pub const fn epoch_of(self, term: Term) -> i32 {
        match self {
            Self::FromOne => term.0 as i32,
            Self::FromZero => term.0.saturating_sub(1) as i32,
        }
    }
}

/// A leader epoch and its first offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochStart {
    /// The leader epoch, which is the Raft term.
    pub epoch: i32,
    /// The first offset of that epoch.
    pub start_offset: i64,
}

/// The epochs of a log, oldest first. Both epochs and start offsets strictly increase.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EpochCache {
    entries: Vec<EpochStart>,
}

/// Why stored epochs cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EpochCodecError {
    /// A newer release wrote them.
    #[error("leader epochs are stored in version {0}, which this release does not know; use a newer one")]
    Version(u8),
    /// The bytes end too early or too late.
    #[error("stored leader epochs have the wrong length")]
    Length,
    /// Epochs or offsets do not increase.
    #[error("stored leader epochs are not in order")]
    Order,
}

const CODEC_VERSION: u8 = 1;
const ENTRY_BYTES: usize = 12;

impl EpochCache {
    /// The epochs of an empty log.
    pub fn new() -> Self {
        Self::default()
    }

    /// The epochs, oldest first.
    pub fn entries(&self) -> &[EpochStart] {
        &self.entries
    }

    /// The newest epoch.
    #[cfg(test)]
    pub(crate) fn latest(&self) -> Option<i32> {
        self.entries.last().map(|entry| entry.epoch)
    }

    /// The epoch of the record at `offset`; `None` before the first known epoch.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        let after = self.entries.partition_point(|entry| entry.start_offset <= offset);
        after.checked_sub(1).map(|at| self.entries[at].epoch)
    }

    /// Records that `epoch` starts at `start_offset`. Returns whether this changed anything.
    ///
    /// Entries that contradict it (the same or a later epoch, or a start at or after the offset) belonged to
    /// a suffix that was never committed, and are dropped.
    pub fn assign(&mut self, epoch: i32, start_offset: i64) -> bool {
        if let Some(last) = self.entries.last()
            && last.epoch == epoch
            && last.start_offset <= start_offset
        {
            return false;
        }
        self.entries.retain(|entry| entry.epoch < epoch && entry.start_offset < start_offset);
        self.entries.push(EpochStart { epoch, start_offset });
        true
    }

    /// The response to `OffsetForLeaderEpoch`: the largest epoch up to `epoch` that has records, and the
    /// offset after its last one. `log_end` is the end of what the client may read. Returns `None` if no such
    /// epoch is known.
    ///
    /// For an epoch before the first known one, the result is that epoch and the start of the first: its
    /// records are deleted, and the log begins there.
    ///
    /// Epoch 0 does not exist in partitions that count from 1. In Kafka it is the first epoch of every
    /// partition, and clients use it for a partition's first records. So it stands for the first epoch as
    /// long as the log still has its beginning.
    pub fn end_offset_for(&self, epoch: i32, log_end: i64, numbering: EpochNumbering) -> Option<(i32, i64)> {
        let counts_from_one = numbering == EpochNumbering::FromOne;
        match self.entries.first() {
            _ if epoch < 0 => None,
            Some(first) if counts_from_one && epoch == 0 && first.start_offset == 0 => {
                self.end_offset_of(first.epoch, log_end).map(|(_, end)| (0, end))
            }
            _ => self.end_offset_of(epoch, log_end),
        }
    }

    fn end_offset_of(&self, epoch: i32, log_end: i64) -> Option<(i32, i64)> {
        let after = self.entries.partition_point(|entry| entry.epoch <= epoch);
        let floor = after.checked_sub(1).map(|at| self.entries[at].epoch);
        match (floor, self.entries.get(after)) {
            (Some(floor), None) => (floor == epoch).then_some((epoch, log_end)),
            (floor, Some(higher)) => Some((floor.unwrap_or(epoch), higher.start_offset)),
            (None, None) => None,
        }
    }

    /// The epochs as of an earlier entry of this epoch, which `next_offset` follows. Applying the entries
    /// after it leads to the current epochs again.
    #[must_use]
    pub(crate) fn back_to(mut self, epoch: i32, next_offset: i64) -> Self {
        self.entries.retain(|entry| entry.epoch <= epoch);
        // If the log start has moved past that entry since, the first epoch is only known from the new start
        // on.
        if let Some(last) = self.entries.last_mut() {
            last.start_offset = last.start_offset.min(next_offset);
        }
        self
    }

    /// Moves the start of the log to `start_offset`: drops earlier epochs, and the epoch of the first
    /// remaining record starts there.
    pub(crate) fn truncate_from_start(&mut self, start_offset: i64) {
        let after = self.entries.partition_point(|entry| entry.start_offset <= start_offset);
        if let Some(at) = after.checked_sub(1) {
            self.entries[at].start_offset = start_offset;
            self.entries.drain(..at);
        }
    }

    /// Appends the encoded epochs to `out`: a version byte, the number of epochs (u32), then epoch (i32) and
    /// start offset (i64) of each, big endian.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_u8(CODEC_VERSION);
        out.put_u32(
            u32::try_from(self.entries.len()).expect("epochs are i32 and increase, so fewer than 2^32"),
        );
        for entry in &self.entries {
            out.put_i32(entry.epoch);
            out.put_i64(entry.start_offset);
        }
    }

    /// Decodes the output of [`EpochCache::encode`], which must be all of `bytes`.
    ///
    /// # Errors
    /// If [`EpochCache::encode`] cannot have written these bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, EpochCodecError> {
        let mut rest = bytes;
        let version = rest.try_get_u8().map_err(|_| EpochCodecError::Length)?;
        if version != CODEC_VERSION {
            return Err(EpochCodecError::Version(version));
        }
        let count = rest.try_get_u32().map_err(|_| EpochCodecError::Length)?;
        if rest.len() as u64 != u64::from(count) * ENTRY_BYTES as u64 {
            return Err(EpochCodecError::Length);
        }
        let entries: Vec<EpochStart> = rest
            .as_chunks::<ENTRY_BYTES>()
            .0
            .iter()
            .map(|entry| entry.as_slice())
            .map(|mut entry| EpochStart { epoch: entry.get_i32(), start_offset: entry.get_i64() })
            .collect();
        let in_order = entries
            .windows(2)
            .all(|pair| pair[0].epoch < pair[1].epoch && pair[0].start_offset < pair[1].start_offset);
        let positive = entries.first().is_none_or(|first| first.epoch >= 0 && first.start_offset >= 0);
        if in_order && positive { Ok(Self { entries }) } else { Err(EpochCodecError::Order) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cache(entries: &[(i32, i64)]) -> EpochCache {
        let mut cache = EpochCache::new();
        for &(epoch, start_offset) in entries {
            cache.assign(epoch, start_offset);
        }
        cache
    }

    fn pairs(cache: &EpochCache) -> Vec<(i32, i64)> {
        cache.entries().iter().map(|entry| (entry.epoch, entry.start_offset)).collect()
    }

    #[test]
    fn end_offsets_are_those_of_kafka() {
        let log = cache(&[(2, 10), (4, 20), (7, 35)]);
        assert_eq!(
            log.end_offset_for(7, 50, EpochNumbering::FromOne),
            Some((7, 50)),
            "the newest epoch ends where the log does"
        );
        assert_eq!(log.end_offset_for(4, 50, EpochNumbering::FromOne), Some((4, 35)));
        assert_eq!(
            log.end_offset_for(5, 50, EpochNumbering::FromOne),
            Some((4, 35)),
            "an epoch without records: the one before it"
        );
        assert_eq!(
            log.end_offset_for(1, 50, EpochNumbering::FromOne),
            Some((1, 10)),
            "before the first epoch: the start of the log"
        );
        assert_eq!(log.end_offset_for(8, 50, EpochNumbering::FromOne), None, "a future epoch");
        assert_eq!(log.end_offset_for(-1, 50, EpochNumbering::FromOne), None, "no epoch");
        assert_eq!(EpochCache::new().end_offset_for(3, 50, EpochNumbering::FromOne), None);
    }

    #[test]
    fn epoch_0_is_the_first_epoch_of_the_log() {
        let mut log = cache(&[(1, 0), (4, 20)]);
        assert_eq!(log.end_offset_for(0, 50, EpochNumbering::FromOne), Some((0, 20)));
        assert_eq!(cache(&[(1, 0)]).end_offset_for(0, 50, EpochNumbering::FromOne), Some((0, 50)));
        log.truncate_from_start(5);
        assert_eq!(
            log.end_offset_for(0, 50, EpochNumbering::FromOne),
            Some((0, 5)),
            "the end of the first epoch is unknown"
        );
        // An unclean recovery has lost all of epoch 0.
        let from_zero = cache(&[(1, 0), (4, 20)]).end_offset_for(0, 50, EpochNumbering::FromZero);
        assert_eq!(from_zero, Some((0, 0)), "nothing of it is left");
    }

    #[test]
    fn an_epoch_is_recorded_once() {
        let mut log = cache(&[(2, 10)]);
        assert!(!log.assign(2, 15));
        assert!(log.assign(3, 15));
        assert_eq!(pairs(&log), [(2, 10), (3, 15)]);
    }

    #[test]
    fn entries_that_contradict_a_new_epoch_are_dropped() {
        let mut log = cache(&[(2, 10), (3, 15), (4, 20)]);
        assert!(log.assign(5, 15));
        assert_eq!(pairs(&log), [(2, 10), (5, 15)]);
        assert!(log.assign(5, 12));
        assert_eq!(pairs(&log), [(2, 10), (5, 12)]);
    }

    #[test]
    fn the_log_start_can_move() {
        let whole = cache(&[(2, 10), (4, 20), (7, 35)]);
        let cut = |offset| {
            let mut log = whole.clone();
            log.truncate_from_start(offset);
            pairs(&log)
        };
        assert_eq!(cut(5), pairs(&whole));
        assert_eq!(cut(20), [(4, 20), (7, 35)]);
        assert_eq!(cut(25), [(4, 25), (7, 35)]);
        assert_eq!(cut(99), [(7, 99)]);
    }

    #[test]
    fn epochs_as_of_an_earlier_entry_exclude_later_ones() {
        let whole = cache(&[(2, 10), (4, 20), (7, 35)]);
        let back_to = |epoch, next_offset| pairs(&whole.clone().back_to(epoch, next_offset));
        assert_eq!(back_to(7, 40), pairs(&whole));
        assert_eq!(back_to(7, 35), pairs(&whole), "an epoch begins before its first record");
        assert_eq!(back_to(4, 35), [(2, 10), (4, 20)]);
        assert_eq!(back_to(1, 10), []);
        assert_eq!(back_to(2, 7), [(2, 7)], "the log's start has moved past that entry since");
    }

    #[test]
    fn the_epoch_of_an_offset_is_known() {
        let log = cache(&[(2, 10), (4, 20)]);
        assert_eq!(
            [9, 10, 19, 20, 99].map(|offset| log.epoch_at(offset)),
            [None, Some(2), Some(2), Some(4), Some(4)]
        );
    }

    proptest! {
        #[test]
        fn checkpoints_round_trip_and_order_is_kept(
            assignments in prop::collection::vec((0..20_i32, 0..100_i64), 0..20),
        ) {
            let log = cache(&assignments);
            let mut bytes = Vec::new();
            log.encode(&mut bytes);
            prop_assert_eq!(EpochCache::decode(&bytes), Ok(log));
        }

        #[test]
        fn random_bytes_never_break_the_decoder(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let mut bytes = bytes;
            if let Some(version) = bytes.first_mut() {
                *version = CODEC_VERSION;
            }
            if let Ok(log) = EpochCache::decode(&bytes) {
                let mut again = Vec::new();
                log.encode(&mut again);
                prop_assert_eq!(again, bytes);
            }
        }
    }
}
