//! Notes the transactions of a measurement and what consumers read of them. Every transaction is committed,
//! so each of its records has to be read once, and not before the commit.

use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes};

use super::clusters::PARTITIONS;
use crate::transactions::CommittedRecord;

pub(super) const VALUE_BYTES: usize = 100;

#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    commit_called: Option<Instant>,
    /// A bit for each record that was read.
    read: u8,
    /// When the last of them was read.
    whole: Option<Instant>,
}

/// The transactions of one topic, by their numbers.
#[derive(Debug)]
pub(super) struct Ledger {
    /// The records of each transaction, fewer than 8. Each goes to another partition.
    records: u8,
    entries: Vec<Entry>,
}

impl Ledger {
    pub(super) fn new(records: u8) -> Self {
        Self { records, entries: Vec::new() }
    }

    /// Returns the number of a new transaction, and the partitions and values of its records.
    pub(super) fn begin(&mut self) -> (usize, Vec<(i32, Bytes)>) {
        let number = self.entries.len();
        self.entries.push(Entry::default());
        (number, (0..self.records).map(|index| self.record(number, index)).collect())
    }

    fn record(&self, number: usize, index: u8) -> (i32, Bytes) {
        let mut value = Vec::with_capacity(VALUE_BYTES);
        value.put_u64(number as u64);
        value.resize(VALUE_BYTES, index);
        let turn = number * usize::from(self.records) + usize::from(index);
        ((turn % PARTITIONS as usize) as i32, value.into())
    }

    pub(super) fn commit_called(&mut self, number: usize, now: Instant) {
        self.entries[number].commit_called = Some(now);
    }

    /// Notes a record that a consumer has received, or says what is wrong with it.
    pub(super) fn read(&mut self, record: &CommittedRecord, now: Instant) -> Result<(), String> {
        let wrong = |what| format!("offset {} of partition {} {what}", record.offset, record.partition);
        let (number, index) = self.identify(record).ok_or_else(|| wrong("was never written there"))?;
        let entry = &mut self.entries[number];
        if entry.commit_called.is_none() {
            return Err(wrong("was read before its commit"));
        }
        if entry.read & (1 << index) != 0 {
            return Err(wrong("repeats an earlier record"));
        }
        entry.read |= 1 << index;
        entry.whole = (entry.read.count_ones() == u32::from(self.records)).then_some(now);
        Ok(())
    }

    fn identify(&self, record: &CommittedRecord) -> Option<(usize, u8)> {
        let mut value = &record.value[..];
        let (number, index) = (value.try_get_u64().ok()? as usize, value.try_get_u8().ok()?);
        let is_known = number < self.entries.len() && index < self.records;
        (is_known && self.record(number, index) == (record.partition, record.value.clone()))
            .then_some((number, index))
    }

    /// For each transaction, when its commit was called and how much later it had been read. Fails if one
    /// lacks a record.
    pub(super) fn latencies(&self) -> Result<Vec<(Instant, Duration)>, String> {
        let latency = |entry: &Entry| Some((entry.commit_called?, entry.whole? - entry.commit_called?));
        let whole: Vec<_> = self.entries.iter().filter_map(latency).collect();
        match self.entries.len() - whole.len() {
            0 => Ok(whole),
            lacking => {
                Err(format!("{lacking} of {} committed transactions lack records", self.entries.len()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_has_to_be_read_once_after_the_commit() {
        let (mut ledger, now, later) = (Ledger::new(2), Instant::now(), Duration::from_millis(7));
        let (number, values) = ledger.begin();
        let [first, second] = [0, 1].map(|index| {
            let (partition, value) = values[index].clone();
            CommittedRecord { partition, offset: 0, value }
        });
        assert!(ledger.read(&first, now).unwrap_err().contains("before its commit"));
        ledger.commit_called(number, now);
        ledger.read(&first, now).unwrap();
        assert!(ledger.read(&first, now).unwrap_err().contains("repeats"));
        let misplaced = CommittedRecord { partition: first.partition, ..second.clone() };
        assert!(ledger.read(&misplaced, now).unwrap_err().contains("never written"));
        assert!(ledger.latencies().unwrap_err().contains("1 of 1"));
        ledger.read(&second, now + later).unwrap();
        assert_eq!(ledger.latencies().unwrap(), [(now, later)]);
    }
}
