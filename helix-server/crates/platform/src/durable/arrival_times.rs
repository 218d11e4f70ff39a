//! When the records of the WAL arrived on this node, by LSN. Their timestamps may say anything.
//!
//! No record counts as older than it is. So the file may be outdated or missing, and needs no feature level.

use std::io;

use helix_wal::Lsn;
use helix_wal::disk::Disk;

use super::whole_file;
use crate::versioned;

const FILE: &str = "arrivals";
const TEMPORARY_FILE: &str = "arrivals.tmp";
/// A record may be older by this share of its known age, so that years take a few hundred marks.
pub const AGE_PARTS: i64 = 16;

/// Rising LSNs, each with a time by which it had been written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArrivalTimes(Vec<(u64, i64)>);

impl ArrivalTimes {
    /// The WAL ends at `last`. A power failure may have shortened it, and the clock may have gone back.
    pub fn note(&mut self, last: Lsn, now_ms: i64) {
        self.0.retain(|(lsn, at_ms)| *lsn <= last.0 && *at_ms <= now_ms);
        if self.0.last().is_some_and(|(lsn, _)| *lsn == last.0) {
            return;
        }
        for (lsn, at_ms) in std::mem::take(&mut self.0).into_iter().chain([(last.0, now_ms)]) {
            if let [.., (_, before_ms), _] = self.0[..]
                && at_ms.saturating_sub(before_ms) <= now_ms.saturating_sub(at_ms) / AGE_PARTS
            {
                self.0.pop();
            }
            self.0.push((lsn, at_ms));
        }
    }

    /// The WAL ends at `last`, and the time is unknown.
    pub fn cut(&mut self, last: Lsn) {
        self.0.retain(|(lsn, _)| *lsn <= last.0);
    }

    /// The last LSN that is known to have been written by this time.
    pub fn last_by(&self, time_ms: i64) -> Lsn {
        Lsn(self.0[..self.0.partition_point(|(_, at_ms)| *at_ms <= time_ms)]
            .last()
            .map_or(0, |(lsn, _)| *lsn))
    }

    /// The content of the file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let marks = versioned::encode(&self.0);
        [&crc32fast::hash(&marks).to_le_bytes()[..], &marks].concat()
    }

    /// `None` if the bytes are damaged.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (checksum, marks) = bytes.split_first_chunk()?;
        (*checksum == crc32fast::hash(marks).to_le_bytes())
            .then(|| versioned::decode(marks).ok().map(Self))?
    }

    pub fn load(directory: &dyn Disk) -> Self {
        whole_file::read(directory, FILE)
            .ok()
            .flatten()
            .and_then(|bytes| Self::decode(&bytes))
            .unwrap_or_default()
    }

    pub fn store(&self, directory: &dyn Disk) -> io::Result<()> {
        whole_file::replace(directory, FILE, TEMPORARY_FILE, &self.encode())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_marks_know_every_age_within_a_sixteenth() {
        let mut times = ArrivalTimes::default();
        (1..=20_000).for_each(|now_ms| times.note(Lsn(now_ms as u64), now_ms));
        assert!(times.0.len() < 250, "{}", times.0.len());
        for age_ms in 0..18_000 {
            let real_ms = 20_000 - times.last_by(20_000 - age_ms).0 as i64;
            assert!((age_ms..=age_ms + age_ms / AGE_PARTS).contains(&real_ms), "{real_ms} for {age_ms}");
        }
    }

    #[test]
    fn lsns_that_a_power_failure_has_freed_are_new_again() {
        let mut times = ArrivalTimes::default();
        times.note(Lsn(10), 1000);
        times.note(Lsn(20), 2000);
        let mut times = ArrivalTimes::decode(&times.encode()).unwrap();
        times.note(Lsn(15), 3000);
        times.note(Lsn(20), 4000);
        assert_eq!([999, 2000, 3000, 4000].map(|at_ms| times.last_by(at_ms).0), [0, 10, 15, 20]);
    }
}
