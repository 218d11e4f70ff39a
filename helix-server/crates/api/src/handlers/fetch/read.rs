//! Reads the partitions of a fetch once, from this node's log or from the store.

use std::sync::Arc;
use std::task::Poll;

use helix_broker::broker::Broker;
use helix_broker::broker::fetch::sessions::RequestedPartition;
use helix_broker::broker::fetch::{FetchError, PartitionRead, Reach, read_together, with_aborted};
use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::Fitness;
use helix_raft::planted;
use helix_replication::partition::reader::records::end_of_clean_section;
use helix_replication::partition::reader::slices::Slice;
use helix_replication::partition::reader::trimmed_end;
use helix_replication::partition::transactions::Aborted;
use helix_replication::partition::view::PartitionView;
use helix_replication::tier::read::MAX_LOADS;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use tracing::warn;

use super::encode::{EpochEnd, FetchedPartition};
use super::options::FetchOptions;
use super::plan::PlannedPartition;

/// The result of reading all partitions once.
#[derive(Default)]
pub(super) struct Round {
    pub(super) partitions: Vec<FetchedPartition>,
    /// The most bytes that were asked for.
    pub(super) limit: usize,
    /// A partition has more records than were read.
    pub(super) cut: bool,
    pub(super) bytes: usize,
    /// The bytes that count towards `min_bytes`. If the next batch does not fit into a partition's limit, the
    /// whole limit counts, since waiting would not help (as in Kafka).
    pub(super) countable_bytes: usize,
    pub(super) failed: bool,
    /// A partition refers the client to another replica, or to an earlier offset.
    pub(super) redirected: bool,
    /// A partition waits for the store.
    pub(super) is_loading: bool,
}

impl Round {
    /// `is_remote` if the outcome comes from the store.
    fn add(
        &mut self,
        broker: &Broker,
        one: &PlannedPartition,
        outcome: Result<Found, ResponseError>,
        is_remote: bool,
        read_committed: bool,
    ) {
        let mut partition = FetchedPartition::new(one.requested.key.partition, read_committed);
        let max_bytes = self.limit.saturating_sub(self.bytes).min(one.requested.max_bytes.max(0) as usize);
        if let Ok(view) = &one.view {
            partition.last_stable_offset = view.last_stable();
            partition.high_watermark = view.high_watermark();
            partition.log_start_offset = view.log_start();
        }
        match outcome {
            Ok(Found::Records(slice, aborted)) => {
                partition.aborted = read_committed.then_some(aborted);
                self.bytes += slice.bytes;
                self.cut |= slice.cut;
                // kafkajs would ask for a gap at the end again at once.
                if slice.lone_gap_end(one.requested.fetch_offset).is_none() {
                    self.countable_bytes += if slice.cut { slice.bytes.max(max_bytes) } else { slice.bytes };
                }
                partition.records = slice;
            }
            Ok(Found::Remote) => self.is_loading = true,
            Ok(Found::Diverging(end)) => (self.redirected, partition.diverging) = (true, Some(end)),
            Ok(Found::Redirect(node)) => {
                self.redirected = true;
                partition.preferred_replica = Some(node);
            }
            Err(error) => {
                // Clients repeat at once, and the store takes longer to come back.
                self.failed |= one.exists() && !is_remote;
                broker.metrics().request_error(ApiKey::Fetch, error.code());
                partition.error_code = error.code();
                partition.high_watermark = -1;
                partition.last_stable_offset = -1;
                partition.log_start_offset = -1;
            }
        }
        self.partitions.push(partition);
    }
}

pub(super) async fn read_all(
    broker: &Broker,
    planned: &[PlannedPartition],
    limit: usize,
    options: &FetchOptions,
    reach: Reach,
) -> Round {
    let (mut reads, mut used) = (Vec::new(), Used::default());
    let decide = |one: &PlannedPartition| {
        let view = one.view.as_ref().map_err(|error| *error)?;
        if let Some(end) = one.diverging {
            return Ok(Some(Found::Diverging(end)));
        }
        let (offset, max_bytes) = (one.requested.fetch_offset, one.requested.max_bytes.max(0) as usize);
        let until = options.read_committed.then(|| view.last_stable());
        let found = without_reading(broker, one, view, until, options)?;
        // The first partition with records gets a batch, wherever that is. Clients take turns with it.
        if matches!(found, Some(Found::Remote))
            && reads.is_empty()
            && let read @ Ok(Found::Records(..)) = from_store(broker, one, limit, reach, &mut used)
        {
            return read.map(Some);
        }
        if found.is_none() {
            reads.push(PartitionRead { view: Arc::clone(view), offset, max_bytes, until });
        }
        Ok(found)
    };
    let decided: Vec<Result<Option<Found>, ResponseError>> = planned.iter().map(decide).collect();
    // The waiting ones are asked again below.
    used.loads = 0;
    let local_reach = if used.bytes > 0 { Reach::Log } else { reach };
    let results =
        read_together(broker, reads, limit.saturating_sub(used.bytes), local_reach, options.prefetches).await;
    used.bytes += results.iter().flatten().map(|slice| slice.bytes).sum::<usize>();
    let mut results = results.into_iter();
    let mut round = Round { partitions: Vec::with_capacity(planned.len()), limit, ..Round::default() };
    for (one, decided) in planned.iter().zip(decided) {
        let outcome = match decided.transpose() {
            Some(outcome) => outcome,
            None => {
                after_reading(broker, one, results.next().unwrap_or(Err(FetchError::Stopping)), options).await
            }
        };
        let is_remote = matches!(outcome, Ok(Found::Remote));
        let outcome = if is_remote { from_store(broker, one, limit, reach, &mut used) } else { outcome };
        let reach_after_gap = if round.bytes > 0 && reach == Reach::AnyBatch { Reach::Log } else { reach };
        let outcome =
            past_gap(broker, one, outcome, limit.saturating_sub(used.bytes), options, reach_after_gap).await;
        round.add(broker, one, outcome, is_remote, options.read_committed);
    }
    round
}

/// Replaces a gap after a loss with the records that follow it. kafkajs and kafka-go get past no response that
/// has only the gap.
async fn past_gap(
    broker: &Broker,
    one: &PlannedPartition,
    found: Result<Found, ResponseError>,
    limit: usize,
    options: &FetchOptions,
    reach: Reach,
) -> Result<Found, ResponseError> {
    let (Ok(Found::Records(slice, _)), Ok(view)) = (&found, &one.view) else { return found };
    let Some(fetch_offset) = slice.lone_gap_end(one.requested.fetch_offset) else { return found };
    if fetch_offset >= if options.read_committed { view.last_stable() } else { view.high_watermark() } {
        return if options.takes_gaps { found } else { Ok(Found::Records(Slice::default(), Vec::new())) };
    }
    let requested = RequestedPartition { fetch_offset, ..one.requested.clone() };
    let after = PlannedPartition { requested, view: one.view.clone(), has_returned: true, ..*one };
    let mut round = Box::pin(read_all(broker, &[after], limit, options, reach)).await;
    let read = round.partitions.remove(0);
    match ResponseError::try_from_code(read.error_code) {
        Some(error) => Err(error),
        None if round.is_loading => Ok(Found::Remote),
        None => Ok(Found::Records(read.records, read.aborted.unwrap_or_default())),
    }
}

/// What a partition returns to the client.
enum Found {
    /// With `read_committed`, also the aborted transactions among them.
    Records(Slice, Vec<Aborted>),
    /// The client should read from this follower, which is in its rack.
    Redirect(NodeId),
    /// The client should truncate its log.
    Diverging(EpochEnd),
    /// The records have to come from the store.
    Remote,
}

impl Found {
    fn nothing() -> Self {
        Self::Records(Slice::default(), Vec::new())
    }
}

/// What a partition returns without a read; `None` if it has records to read.
fn without_reading(
    broker: &Broker,
    one: &PlannedPartition,
    view: &PartitionView,
    until: Option<i64>,
    options: &FetchOptions,
) -> Result<Option<Found>, ResponseError> {
    // This node may have lost the leadership while the request waited.
    let (leads, offset) = (view.leadership().serving, one.requested.fetch_offset);
    let as_follower = one.may_follow && view.is_following() && broker.fitness(broker.node()) < Fitness::Slow;
    if !leads && !as_follower {
        return Err(ResponseError::NotLeaderOrFollower);
    }
    // Offsets past a follower's end are not checked here: the leader did so before it sent the client to
    // this follower, or this follower has asked it.
    let knows_end = || leads || (options.is_steered && planted("follower-answers-ends"));
    if offset < view.log_start() || (offset > view.log_end() && knows_end()) {
        return out_of_range(view, options).map(Some);
    }
    let is_remote = offset < trimmed_end(broker.wal(view), view);
    if let Some(follower) = one.follower_for(broker, options.rack.as_deref(), is_remote) {
        return Ok(Some(Found::Redirect(follower)));
    }
    let has_nothing = options.is_throttled || offset >= until.unwrap_or_else(|| view.high_watermark());
    Ok(has_nothing.then(Found::nothing).or(is_remote.then_some(Found::Remote)))
}

/// The bytes that a round has read, and its partitions that wait for the store.
#[derive(Default)]
struct Used {
    bytes: usize,
    loads: usize,
}

/// Segments have neither aborted records nor open transactions.
fn from_store(
    broker: &Broker,
    one: &PlannedPartition,
    limit: usize,
    reach: Reach,
    used: &mut Used,
) -> Result<Found, ResponseError> {
    let (view, offset) = (one.view.as_ref().map_err(|error| *error)?, one.requested.fetch_offset);
    let max_bytes = limit.saturating_sub(used.bytes).min(one.requested.max_bytes.max(0) as usize);
    if used.loads >= MAX_LOADS {
        return Ok(Found::Remote);
    }
    if reach == Reach::Tail || (max_bytes == 0 && used.bytes > 0) {
        return Ok(Found::Records(Slice { cut: true, ..Slice::default() }, Vec::new()));
    }
    match broker.tier().reader.read(view, offset, max_bytes, used.bytes == 0) {
        Poll::Pending => {
            used.loads += 1;
            Ok(Found::Remote)
        }
        Poll::Ready(Err(_)) => Err(ResponseError::KafkaStorageError),
        Poll::Ready(Ok(slice)) => {
            used.bytes += slice.bytes;
            Ok(Found::Records(slice, Vec::new()))
        }
    }
}

async fn after_reading(
    broker: &Broker,
    one: &PlannedPartition,
    read: Result<Slice, FetchError>,
    options: &FetchOptions,
) -> Result<Found, ResponseError> {
    let (view, offset) = (one.view.as_ref().map_err(|error| *error)?, one.requested.fetch_offset);
    let failed = |error: FetchError| {
        warn!(group = view.group.0, offset, %error, "fetch failed");
        ResponseError::KafkaStorageError
    };
    // A trim has overtaken the read, or the disk's copy is damaged.
    let is_trimmed =
        read.as_ref().is_ok_and(|it| it.bytes == 0) && offset < trimmed_end(broker.wal(view), view);
    if (is_trimmed || read.is_err()) && offset >= view.log_start() && view.segments().at(offset).is_some() {
        return Ok(Found::Remote);
    }
    let slice = read.map_err(failed)?;
    let slice = (slice.bytes == 0 && !slice.cut)
        .then(|| end_of_clean_section(view, offset))
        .flatten()
        .unwrap_or(slice);
    // Retention may have removed the offset during the read.
    if offset < view.log_start() && !planted("removed-while-read") {
        out_of_range(view, options)
    } else if options.read_committed {
        // If compaction has overtaken the read, the next one gets the records from the clean section.
        let found = with_aborted(broker, view, offset, slice).await.map_err(failed)?;
        Ok(found.map_or_else(Found::nothing, |(slice, aborted)| Found::Records(slice, aborted)))
    } else {
        Ok(Found::Records(slice, Vec::new()))
    }
}

/// Reports an offset out of range, unless this node may be a deposed leader that does not know it yet:
/// without contact to a majority it returns no records, so that consumers do not reset their offsets. A
/// client of a follower returns to the leader on this error, but a steered one would believe it. For its next
/// fetch, the follower asks the leader.
fn out_of_range(view: &PartitionView, options: &FetchOptions) -> Result<Found, ResponseError> {
    let may_tell = !options.is_steered || view.leadership().serving || planted("follower-answers-ends");
    if may_tell && (view.quorum_contact() || view.is_following()) {
        Err(ResponseError::OffsetOutOfRange)
    } else {
        Ok(Found::nothing())
    }
}
