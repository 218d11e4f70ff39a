//! What lag needs from partitions: the age of records, and the offsets at their end that hold only markers
//! and aborted records. These are no lag.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use helix_kafka::batch::BatchHeader;
use helix_platform::ids::NodeId;
use helix_platform::ordered::CollectOrdered;
use helix_raft::GroupId;
use helix_replication::controller::image::internal_topics::TRANSACTIONS_TOPIC;
use helix_replication::partition::reader::last_record::{Batches, Search};
use helix_replication::partition::reader::{by_time, trimmed_end};
use helix_replication::partition::view::PartitionView;
use tokio::time::{Instant, timeout};

use crate::broker::{Broker, fetch};
use crate::coordinator::node_call::{Callee, Place};

/// A node begins no search after this time. It keeps what it has found, so the next call gets further.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// The records that one node is asked about at once.
const MAX_PLACES: usize = 5000;

/// By partition, the offsets from its last record to its high watermark.
pub type EmptyEnds = HashMap<GroupId, Range<i64>>;

/// Asks this node's replicas, or else the leaders. Partitions are missing if they end with a record, have an
/// open transaction, or give no answer in time.
pub async fn empty_ends(broker: &Broker, groups: BTreeSet<GroupId>) -> EmptyEnds {
    if broker.image().topic_named(TRANSACTIONS_TOPIC).is_none() {
        return EmptyEnds::new();
    }
    let mut by_node: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
    for group in groups {
        if let Some(node) = broker.partition(group).map(|_| broker.node()).or(broker.live_leader(group)) {
            by_node.entry(node).or_default().push(group);
        }
    }
    let ask = async |(node, groups): (NodeId, Vec<GroupId>)| match node == broker.node() {
        true => Some(empty_ends_here(broker, &groups).await),
        false => timeout(2 * SEARCH_TIME, Callee::new(broker, node).empty_ends(groups)).await.ok()?,
    };
    join_all(by_node.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
}

/// The same of the replicas on this node.
pub async fn empty_ends_here(broker: &Broker, groups: &[GroupId]) -> Vec<(GroupId, Range<i64>)> {
    let (mut found, until) = (Vec::new(), Instant::now() + SEARCH_TIME);
    for view in groups.iter().filter_map(|group| broker.partition(*group)) {
        if Instant::now() > until {
            break;
        }
        let offsets = empty_end(broker, &view).await;
        found.extend(offsets.filter(|offsets| !offsets.is_empty()).map(|offsets| (view.group, offsets)));
        tokio::task::consume_budget().await;
    }
    found
}

/// The offsets after the last records of partitions, as far as their leaders tell in time.
pub async fn records_ends(broker: &Broker, groups: BTreeSet<GroupId>) -> HashMap<GroupId, i64> {
    let mut by_node: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
    for (leader, group) in groups.into_iter().filter_map(|it| Some((broker.live_leader(it)?, it))) {
        by_node.entry(leader).or_default().push(group);
    }
    let ask = async |(node, groups): (NodeId, Vec<GroupId>)| match node == broker.node() {
        true => Some(records_ends_here(broker, &groups).await),
        false => timeout(3 * SEARCH_TIME, Callee::new(broker, node).records_ends(groups)).await.ok()?,
    };
    join_all(by_node.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
}

/// The same of those that this node leads.
pub async fn records_ends_here(broker: &Broker, groups: &[GroupId]) -> Vec<(GroupId, i64)> {
    let led = groups.iter().filter_map(|group| broker.partition(*group)).filter(|it| it.leadership().serving);
    let mut ends = led.map(|it| (it.group, it.high_watermark())).collect_map();
    ends.extend(
        empty_ends(broker, ends.keys().copied().collect())
            .await
            .into_iter()
            .map(|(group, it)| (group, it.start)),
    );
    ends.into_iter().collect()
}

/// When the records at these places were written, as far as their leaders tell in time.
pub async fn written_at(broker: &Broker, places: BTreeSet<Place>) -> HashMap<Place, i64> {
    let mut by_node: BTreeMap<NodeId, Vec<Place>> = BTreeMap::new();
    for place in places {
        if let Some(leader) = broker.live_leader(place.0) {
            by_node.entry(leader).or_default().push(place);
        }
    }
    let ask = async |(node, mut places): (NodeId, Vec<Place>)| {
        places.truncate(MAX_PLACES);
        timeout(SEARCH_TIME, Callee::new(broker, node).written_at(places)).await.ok()?
    };
    join_all(by_node.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
}

/// The same of the replicas on this node.
pub async fn written_at_here(broker: &Arc<Broker>, places: Vec<Place>) -> Vec<(Place, i64)> {
    let reading = Arc::clone(broker);
    let written = move |(group, offset): Place| {
        let view = reading.partition(group)?;
        Some(((group, offset), by_time::written_ms(reading.wal(&view), &view, offset.max(view.log_start()))?))
    };
    let read = move || places.into_iter().take(MAX_PLACES).filter_map(written).collect();
    broker.env().spawn_blocking(read).await.unwrap_or_default()
}

/// Reads only what the partition has got since the last search.
async fn empty_end(broker: &Broker, view: &Arc<PartitionView>) -> Option<Range<i64>> {
    let end = view.high_watermark();
    if view.last_stable() < end {
        return None;
    }
    let log_start = view.log_start();
    let known = Some(view.empty_end().clone()).filter(|known| (log_start..=end).contains(&known.end));
    let known = known.unwrap_or(log_start..log_start);
    let trimmed = trimmed_end(broker.wal(view), view).min(end);
    let remote_end = view.segments().up_to(trimmed).map(|it| it.records_end).rfind(|end| *end > 0);
    let known = if known.end < trimmed { remote_end.unwrap_or(0).max(log_start)..trimmed } else { known };
    let mut search = Search::new(known.end..end);
    while let Some((offset, max_bytes)) = search.wanted() {
        let slice = fetch::read(broker, view, offset, max_bytes, !search.is_probing()).await.ok()?;
        let Some(last) = slice.headers().last() else { break };
        let records = slice.headers().filter(|header| header.base_offset < end && has_records(view, header));
        let record_end = records.last().map(|header| header.next_offset());
        search.take(Batches { record_end, next_offset: last.next_offset(), bytes: slice.bytes });
    }
    let start = Some(search.records_end()).filter(|start| *start > known.end).unwrap_or(known.start);
    *view.empty_end() = start..end;
    Some(start..end)
}

fn has_records(view: &PartitionView, header: &BatchHeader) -> bool {
    !header.is_control() && header.record_count > 0 && view.transactions().is_aborted(header) != Some(true)
}
