//! Lets a fetch wait for records that only the store has, so that its local partitions can't starve them.

use std::sync::Arc;

use helix_broker::broker::Broker;
use helix_replication::partition::view::PartitionView;

use super::encode::FetchedPartition;
use super::plan::PlannedPartition;
use super::store_wait::StoreWait;

fn position(one: &PlannedPartition) -> Option<(&Arc<PartitionView>, i64)> {
    Some((one.view.as_ref().ok()?, one.requested.fetch_offset))
}

/// Loads nothing for a client in `rack` that will be sent to a follower.
pub(super) async fn load(broker: &Broker, planned: &[PlannedPartition], rack: Option<&str>, wait: StoreWait) {
    let is_behind =
        |one: &&PlannedPartition| position(one).is_some_and(|(view, at)| at < view.high_watermark());
    let stays = |one: &&PlannedPartition| one.follower_for(broker, rack, true).is_none();
    let behind = planned.iter().filter(is_behind).filter(stays).filter_map(position);
    let positions = Vec::from_iter(behind.take(if wait.is_for_first { 1 } else { usize::MAX }));
    broker.tier().load(positions, wait.longest).await;
}

/// Whether local records have left no room for a partition that is read from the store.
pub(super) fn is_crowded(
    broker: &Broker,
    planned: &[PlannedPartition],
    fetched: &[FetchedPartition],
) -> bool {
    let is_remote = |one| position(one).is_some_and(|(view, offset)| broker.tier().is_remote(view, offset));
    let all = || planned.iter().zip(fetched.iter().map(|it| &it.records));
    all().any(|(one, sent)| sent.cut && sent.bytes == 0 && is_remote(one))
        && all().any(|(one, sent)| sent.bytes > 0 && !is_remote(one))
}
