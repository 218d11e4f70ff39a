//! ListOffsets (key 2): finds the earliest offset, the latest, the first since a timestamp, or that of the
//! largest timestamp.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_broker::broker::Broker;
use helix_broker::broker::fetch::{FetchError, lookup};
use helix_kafka::batch::TimestampedOffset;
use helix_platform::config::topic::tier;
use helix_platform::ops::reports::mirror_fields::{is_tagged, tagged};
use helix_raft::planted;
use helix_replication::partition::reader::local_start;
use helix_replication::partition::view::PartitionView;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ApiKey, ListOffsetsRequest, ListOffsetsResponse};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use crate::handlers::context::Context;
use crate::handlers::request::duplicates::{Occurrence, first_occurrences, occurrences};
use crate::handlers::steering::forwarding::{Forwarded, view_with_ends};
use crate::handlers::topics::mirrors;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
/// The earliest offset on local disk.
const EARLIEST_LOCAL: i64 = -4;
/// The latest offset in the store.
const LATEST_TIERED: i64 = -5;
/// The earliest offset that has yet to be uploaded to the store.
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The most partitions of a request whose leadership is confirmed at the same time.
const MAX_CONFIRMING: usize = 1000;
/// How long that may take for all of them. Clients ask again for the rest.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request may go on searching. By then its client has given up.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);

/// The most partitions of a request that are searched in the store at a time, and the time for all of them.
const MAX_REMOTE_SEARCHES: usize = 32;
const REMOTE_TIMEOUT: Duration = Duration::from_secs(20);
const UNKNOWN_EPOCH: i32 = -1;
const UNKNOWN: TimestampedOffset = TimestampedOffset { offset: -1, timestamp_ms: -1 };

pub(crate) async fn handle(context: &mut Context, mut request: ListOffsetsRequest) -> ListOffsetsResponse {
    Forwarded::take_ends(context, &mut request).beside(handle_here(context, request)).await
}

async fn handle_here(context: &Context, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let (broker, version) = (context.broker(), context.version);
    let read_committed = request.isolation_level == 1;
    let mut named = named_partitions(&request).into_iter();
    let deadline = Instant::now() + CONFIRM_TIMEOUT;
    let search_deadline = Instant::now() + SEARCH_TIMEOUT;
    let all = request.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
    let confirming: Vec<_> =
        all.map(|(topic, requested)| is_current(context, &topic.name, requested, deadline)).collect();
    let current: Vec<bool> = stream::iter(confirming).buffered(MAX_CONFIRMING).collect().await;
    let mut current = current.into_iter();
    let mut tiered = find_tiered(context, &request).await;
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            tokio::task::consume_budget().await;
            let is_current = current.next().unwrap_or(false);
            match named.next().unwrap_or(Occurrence::Repeated) {
                Occurrence::Unique if Instant::now() > search_deadline => {
                    partitions.push(failed(requested, ResponseError::RequestTimedOut));
                }
                Occurrence::Unique => {
                    let found = match tiered.remove(&(topics.len(), requested.partition_index)) {
                        Some(found) => found,
                        None => find(context, &topic.name, requested, read_committed).await,
                    };
                    let if_current =
                        |found| is_current.then_some(found).ok_or(ResponseError::NotLeaderOrFollower);
                    partitions.push(one_partition(broker, requested, version, found.and_then(if_current)));
                }
                Occurrence::First => partitions.push(failed(requested, ResponseError::InvalidRequest)),
                Occurrence::Repeated => {}
            }
        }
        for partition in partitions.iter_mut().filter(|_| is_tagged(&request.unknown_tagged_fields)) {
            let report = mirrors::report(broker, &topic.name, partition.partition_index);
            partition.unknown_tagged_fields = report.as_ref().map(tagged).unwrap_or_default();
        }
        topics.push(ListOffsetsTopicResponse::default().with_name(topic.name).with_partitions(partitions));
    }
    ListOffsetsResponse::default().with_topics(topics)
}

/// The results for partitions with segments, by the place of their topic. In turn, they would take too long.
async fn find_tiered(
    context: &Context,
    request: &ListOffsetsRequest,
) -> BTreeMap<(usize, i32), Result<(TimestampedOffset, i32), ResponseError>> {
    let broker = context.broker();
    let (mut searches, deadline) = (BTreeMap::new(), Instant::now() + REMOTE_TIMEOUT);
    for (place, topic) in request.topics.iter().enumerate().filter(|_| broker.tier().remote.exists()) {
        for one in &topic.partitions {
            if let Ok(view) = broker.leading_view(&topic.name, one.partition_index, one.current_leader_epoch)
                && view.segments().last().is_some()
            {
                searches.insert(
                    view.group,
                    Box::pin(async move {
                        let found = timeout_at(
                            deadline,
                            find(context, &topic.name, one, request.isolation_level == 1),
                        )
                        .await;
                        ((place, one.partition_index), found.unwrap_or(Err(ResponseError::KafkaStorageError)))
                    }),
                );
            }
        }
    }
    stream::iter(searches.into_values()).buffer_unordered(MAX_REMOTE_SEARCHES).collect().await
}

/// Whether this node's log is recent enough for the request. A leader that was paused or cut off may not know
/// of its successor, and would report an end below one that clients have seen.
async fn is_current(
    context: &Context,
    topic: &str,
    requested: &ListOffsetsPartition,
    deadline: Instant,
) -> bool {
    if requested.timestamp != LATEST {
        return true;
    }
    match view_with_ends(context, topic, requested.partition_index, requested.current_leader_epoch) {
        Ok(view) if view.is_following() && planted("follower-answers-ends") => true,
        Ok(view) => {
            let confirming = context.broker().confirm_leadership(view.group, view.leadership().epoch);
            timeout_at(deadline, confirming).await == Ok(true)
        }
        Err(_) => false,
    }
}

/// How each partition occurs in the request. A partition that occurs more than once gets one error.
fn named_partitions(request: &ListOffsetsRequest) -> Vec<Occurrence> {
    let topics = first_occurrences(request.topics.iter().map(|topic| &topic.name));
    let partitions = request.topics.iter().zip(topics).flat_map(|(topic, number)| {
        topic.partitions.iter().map(move |requested| (number, requested.partition_index))
    });
    occurrences(partitions)
}

fn failed(requested: &ListOffsetsPartition, error: ResponseError) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse::default()
        .with_partition_index(requested.partition_index)
        .with_error_code(error.code())
        .with_offset(UNKNOWN.offset)
        .with_timestamp(UNKNOWN.timestamp_ms)
}

fn one_partition(
    broker: &Broker,
    requested: &ListOffsetsPartition,
    version: i16,
    found: Result<(TimestampedOffset, i32), ResponseError>,
) -> ListOffsetsPartitionResponse {
    match found {
        Err(error) => {
            broker.metrics().request_error(ApiKey::ListOffsets, error.code());
            failed(requested, error)
        }
        Ok((found, epoch)) => {
            let out = ListOffsetsPartitionResponse::default()
                .with_partition_index(requested.partition_index)
                .with_offset(found.offset)
                .with_timestamp(found.timestamp_ms);
            if version >= 4 { out.with_leader_epoch(epoch) } else { out }
        }
    }
}

/// The requested offset and its leader epoch.
async fn find(
    context: &Context,
    topic: &str,
    requested: &ListOffsetsPartition,
    read_committed: bool,
) -> Result<(TimestampedOffset, i32), ResponseError> {
    let (broker, version) = (context.broker(), context.version);
    let spec = OffsetSpec::of(requested.timestamp, version).ok_or(ResponseError::UnsupportedVersion)?;
    let view = view_with_ends(context, topic, requested.partition_index, requested.current_leader_epoch)?;
    let mut found = look_up(broker, topic, &view, spec).await?;
    match (spec, read_committed.then(|| view.last_stable())) {
        (OffsetSpec::Latest, Some(last_stable)) => found.offset = found.offset.min(last_stable),
        (OffsetSpec::Since(_) | OffsetSpec::MaxTimestamp, Some(last_stable))
            if found.offset >= last_stable =>
        {
            found = UNKNOWN;
        }
        _ => {}
    }
    let epoch = match spec {
        // The next record will have this epoch.
        OffsetSpec::Latest => view.leadership().epoch,
        _ if found.offset < 0 => UNKNOWN_EPOCH,
        _ => view.epochs().epoch_at(found.offset).unwrap_or(UNKNOWN_EPOCH),
    };
    Ok((found, epoch))
}

/// The kind of offset that a client requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OffsetSpec {
    Latest,
    Earliest,
    EarliestLocal,
    LatestTiered,
    EarliestPendingUpload,
    MaxTimestamp,
    /// The first record with at least this timestamp.
    Since(i64),
}

impl OffsetSpec {
    /// Interprets the request's timestamp. `None` if this version does not define it.
    fn of(timestamp: i64, version: i16) -> Option<Self> {
        match timestamp {
            LATEST => Some(Self::Latest),
            EARLIEST => Some(Self::Earliest),
            MAX_TIMESTAMP if version >= 7 => Some(Self::MaxTimestamp),
            EARLIEST_LOCAL if version >= 8 => Some(Self::EarliestLocal),
            LATEST_TIERED if version >= 9 => Some(Self::LatestTiered),
            EARLIEST_PENDING_UPLOAD if version >= 11 => Some(Self::EarliestPendingUpload),
            0.. => Some(Self::Since(timestamp)),
            _ => None,
        }
    }
}

fn is_tiered(broker: &Broker, topic: &str) -> bool {
    broker.tier().remote.exists()
        && broker.image().topic_named(topic).is_some_and(|it| tier::is_enabled(&it.configs))
}

async fn look_up(
    broker: &Broker,
    topic: &str,
    view: &Arc<PartitionView>,
    spec: OffsetSpec,
) -> Result<TimestampedOffset, ResponseError> {
    let at = |offset| TimestampedOffset { offset, timestamp_ms: -1 };
    let searched = |found: Result<Option<TimestampedOffset>, FetchError>| {
        found.map(|f| f.unwrap_or(UNKNOWN)).map_err(|error| {
            warn!(group = view.group.0, ?spec, %error, "offset lookup failed");
            ResponseError::KafkaStorageError
        })
    };
    match spec {
        OffsetSpec::Latest => Ok(at(view.high_watermark())),
        OffsetSpec::Earliest => Ok(at(view.log_start())),
        OffsetSpec::EarliestLocal => Ok(at(local_start(broker.wal(view), view))),
        OffsetSpec::LatestTiered => Ok(at(view.segments().end() - 1)),
        OffsetSpec::EarliestPendingUpload if is_tiered(broker, topic) => {
            Ok(at(view.segments().end().max(view.log_start())))
        }
        OffsetSpec::EarliestPendingUpload => Ok(UNKNOWN),
        OffsetSpec::MaxTimestamp => searched(lookup::of_max_timestamp(broker, view).await),
        OffsetSpec::Since(timestamp) => searched(lookup::first_at_or_after(broker, view, timestamp).await),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::list_offsets_request::ListOffsetsTopic;
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    #[test]
    fn special_timestamps_need_their_version() {
        let first_version =
            |timestamp| (1..=11).find(|version| OffsetSpec::of(timestamp, *version).is_some());
        let first_versions: Vec<_> = (-7..=1).map(first_version).collect();
        assert_eq!(
            first_versions,
            [None, Some(11), Some(9), Some(8), Some(7), Some(1), Some(1), Some(1), Some(1)]
        );
        assert_eq!(OffsetSpec::of(EARLIEST_LOCAL, 10), Some(OffsetSpec::EarliestLocal));
        assert_eq!(OffsetSpec::of(LATEST_TIERED, 10), Some(OffsetSpec::LatestTiered));
        assert_eq!(OffsetSpec::of(i64::MIN, 10), None);
    }

    #[test]
    fn a_partition_named_twice_gets_one_error() {
        let name = |text| TopicName(StrBytes::from_static_str(text));
        let topic = |text, partitions: &[i32]| {
            let one = |partition: &i32| ListOffsetsPartition::default().with_partition_index(*partition);
            ListOffsetsTopic::default()
                .with_name(name(text))
                .with_partitions(partitions.iter().map(one).collect())
        };
        let request = ListOffsetsRequest::default().with_topics(vec![
            topic("a", &[0, 1, 0]),
            topic("b", &[0]),
            topic("a", &[0]),
        ]);
        use Occurrence::{First, Repeated, Unique};
        assert_eq!(named_partitions(&request), [First, Unique, Repeated, Unique, Repeated]);
    }
}
