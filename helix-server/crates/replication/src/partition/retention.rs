//! The log start and the expiry of producers, which the leader of a partition decides for all replicas.
//!
//! Both decisions are entries in the log, so that all replicas reach the same state; followers never use
//! their own clocks.

use bytes::{Buf, Bytes};
use helix_platform::entry::{Command, EntryTag};
use helix_platform::invariant::impossible;
use helix_raft::{Index, Term};
use helix_wal::{Offset, Payload};

use super::Partition;
use crate::partition::append::log_start_request::{DeleteRecordsError, HIGH_WATERMARK, LogStartRequest};

/// The most producers that one entry removes.
const MAX_REMOVED: usize = 250_000;

/// A log start change that was proposed for a client.
#[derive(Debug)]
pub(super) struct PendingLogStart {
    index: Index,
    term: Term,
    request: LogStartRequest,
}

impl Partition {
    /// The log start for a client that deletes records below this offset; `None` if there is nothing to
    /// delete.
    ///
    /// # Errors
    /// If the offset is not between 0 and the high watermark.
    pub(crate) fn wanted_start(&self, requested: i64) -> Result<Option<i64>, DeleteRecordsError> {
        let high_watermark = self.view.high_watermark();
        let log_start = if requested == HIGH_WATERMARK { high_watermark } else { requested };
        if !(0..=high_watermark).contains(&log_start) {
            return Err(DeleteRecordsError::OutOfRange);
        }
        Ok((log_start > self.view.log_start()).then_some(log_start))
    }

    /// Registers a client that waits for a proposed log start entry.
    pub(crate) fn start_proposed(&mut self, index: Index, term: Term, request: LogStartRequest) {
        self.pending_log_starts.push_back(PendingLogStart { index, term, request });
    }

    /// Responds to clients whose log start entry is applied, up to `index` and `term`.
    pub(super) fn respond_log_starts(&mut self, index: Index, term: Term) {
        let log_start = self.view.log_start();
        while let Some(first) = self.pending_log_starts.front()
            && first.index <= index
        {
            let Some(first) = self.pending_log_starts.pop_front() else {
                impossible!("a queue with a front has an element to pop");
                return;
            };
            // If an entry of another term has taken this position, dropping the request tells the client that
            // another replica leads.
            if first.index == index && first.term == term {
                first.request.respond(Ok(log_start));
            }
        }
    }

    /// An entry that moves the log start to `offset`.
    pub(crate) fn log_start_command(offset: i64, next_offset: Offset) -> Command {
        Command::log_start(offset, next_offset)
    }

    /// An entry that removes producers that have been idle for too long, if there are any.
    pub(crate) fn expiry_command(&self, now_ms: i64, limit_ms: i64, next_offset: Offset) -> Option<Command> {
        let transactions = self.view.transactions();
        let mut expired = self.producers.expired(now_ms, limit_ms);
        // Those that have only committed offsets, or only got markers.
        let may_expire = |id: &i64| transactions.may_expire(*id, now_ms);
        let known = transactions.producers().keys().copied().filter(may_expire);
        expired.extend(known.filter(|id| !self.producers.has_batches(*id)));
        expired.retain(may_expire);
        self.removal(&expired, next_offset)
    }

    /// An entry that removes transactional producers early, if there are too many.
    pub(crate) fn excess_command(&self, now_ms: i64, next_offset: Offset) -> Option<Command> {
        self.removal(&self.view.transactions().excess(now_ms), next_offset)
    }

    /// Only a leader that serves knows every transaction in its log.
    fn removal(&self, producer_ids: &[i64], next_offset: Offset) -> Option<Command> {
        self.serving?;
        let bytes: Bytes = producer_ids.iter().take(MAX_REMOVED).flat_map(|id| id.to_be_bytes()).collect();
        (!bytes.is_empty()).then(|| {
            Command::without_offsets(EntryTag::ProducerExpiry, next_offset, Payload::from_chunks(vec![bytes]))
        })
    }

    /// The limits for the age and the size of this partition's log; -1 means no limit.
    pub(crate) fn retention_limits(&self) -> (i64, i64) {
        let config = self.view.config();
        (config.retention_ms, config.retention_bytes)
    }
}

/// Decodes the offset of a log start entry.
pub(crate) fn decode_log_start(mut bytes: &[u8]) -> Option<i64> {
    bytes.try_get_i64().ok()
}

/// Decodes the producer ids of an expiry entry.
pub(super) fn decode_expiry(mut bytes: &[u8]) -> Vec<i64> {
    let mut ids = Vec::with_capacity(bytes.len() / 8);
    while let Ok(id) = bytes.try_get_i64() {
        ids.push(id);
    }
    ids
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::time::Duration;

    use helix_platform::config::BrokerConfig;
    use helix_platform::config::topic::TopicConfig;
    use helix_raft::GroupId;
    use tokio::sync::oneshot;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::partition::append::batcher::BatcherLimits;
    use crate::partition::checkpoint::PartitionCheckpoint;

    const TERM: Term = Term(3);

    /// A leader whose log holds offsets 10 to 19.
    fn leader() -> Partition {
        let limits = BatcherLimits { linger: Duration::ZERO, max_bytes: 1 << 20, max_requests: 100 };
        let config = Arc::new(TopicConfig::resolve(&BTreeMap::new(), &BrokerConfig::default()));
        let checkpoint =
            PartitionCheckpoint { log_start: 10, next_offset: 20, applied: Index(5), ..Default::default() };
        let mut partition = Partition::new(GroupId(7), config, limits, checkpoint);
        partition.start_serving(TERM);
        partition
    }

    type Answer = oneshot::Receiver<Result<i64, DeleteRecordsError>>;

    fn propose(partition: &mut Partition, index: u64) -> Answer {
        let (reply, answer) = oneshot::channel();
        partition.start_proposed(Index(index), TERM, LogStartRequest { offset: 15, reply });
        answer
    }

    #[test]
    fn only_offsets_within_the_log_are_accepted() {
        let partition = leader();
        assert_eq!(partition.wanted_start(15), Ok(Some(15)));
        assert_eq!(partition.wanted_start(20), Ok(Some(20)), "deletes everything");
        assert_eq!(partition.wanted_start(HIGH_WATERMARK), Ok(Some(20)));
        assert_eq!(partition.wanted_start(10), Ok(None));
        assert_eq!(partition.wanted_start(0), Ok(None), "deleted already");
        assert_eq!(partition.wanted_start(21), Err(DeleteRecordsError::OutOfRange));
        assert_eq!(partition.wanted_start(-2), Err(DeleteRecordsError::OutOfRange));
    }

    #[test]
    fn a_client_gets_its_response_when_the_move_is_applied() {
        let mut partition = leader();
        let (mut first, mut second) = (propose(&mut partition, 6), propose(&mut partition, 7));
        partition.apply(Index(6), TERM, &Partition::log_start_command(15, Offset(20)), 0);
        assert_eq!(first.try_recv(), Ok(Ok(15)));
        assert_eq!(second.try_recv(), Err(TryRecvError::Empty));
        // A smaller offset changes nothing, and the response has the current log start.
        partition.apply(Index(7), TERM, &Partition::log_start_command(12, Offset(20)), 0);
        assert_eq!(second.try_recv(), Ok(Ok(15)));
    }

    #[test]
    fn a_move_that_another_entry_replaced_fails() {
        let mut partition = leader();
        let mut answer = propose(&mut partition, 6);
        partition.apply(Index(6), Term(4), &Partition::log_start_command(15, Offset(20)), 0);
        assert_eq!(answer.try_recv(), Err(TryRecvError::Closed));
    }

    #[test]
    fn a_waiting_client_fails_when_the_leader_steps_down() {
        let mut partition = leader();
        let mut answer = propose(&mut partition, 6);
        partition.stop_serving(Term(4));
        assert_eq!(answer.try_recv(), Err(TryRecvError::Closed));
    }
}
