//! What brokers write to disk for each byte of payload.

use super::error::CompareError;
use crate::client::ClusterClient;
use crate::process::disk_written_bytes;
use crate::reader;

/// Counts the writes of brokers that each have one replica of the load.
pub(super) struct DiskWrites {
    pids: Vec<u32>,
    before: Option<u64>,
}

impl DiskWrites {
    pub(super) fn begin(pids: &[u32]) -> Self {
        Self { pids: pids.to_vec(), before: disk_written_bytes(pids) }
    }

    /// The bytes written so far, per byte of payload and per replica.
    pub(super) fn per_byte(&self, payload_bytes: f64) -> Option<f64> {
        let written = disk_written_bytes(&self.pids)?.checked_sub(self.before?)?;
        per_replica(written, payload_bytes, self.pids.len())
    }
}

/// A file system in memory counts no writes, so zero means unknown.
fn per_replica(written_bytes: u64, payload_bytes: f64, replicas: usize) -> Option<f64> {
    let ratio = written_bytes as f64 / payload_bytes / replicas as f64;
    ratio.is_normal().then_some(ratio)
}

/// All messages that a topic ever got. The report of a load leaves out those of its warm-up.
pub(super) fn messages_in(bootstrap: &str, topic: &str) -> Result<u64, CompareError> {
    let ranges = reader::whole_topic(&ClusterClient::new(bootstrap)?, topic)?;
    Ok(ranges.iter().map(|range| range.end).sum())
}

/// Their payload, if each has `message_bytes`.
pub(super) fn payload_in(bootstrap: &str, topic: &str, message_bytes: u32) -> Result<f64, CompareError> {
    Ok(messages_in(bootstrap, topic)? as f64 * f64::from(message_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_figure_is_per_replica_and_absent_if_nothing_was_counted() {
        assert_eq!(per_replica(600, 100.0, 3), Some(2.0));
        assert_eq!(per_replica(0, 100.0, 3), None);
        assert_eq!(per_replica(600, 0.0, 3), None);
        assert_eq!(DiskWrites::begin(&[u32::MAX]).per_byte(100.0), None);
    }
}
