//! What a node knows of how far partitions may have got: the offsets of groups, and the pace of writes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::entry::ToWal;
use helix_platform::ops::reports::losses::{Lost, outside_gaps};
use helix_raft::GroupId;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use helix_replication::controller::recovery::rules::Readings;
use helix_replication::partition::reader::limits;
use helix_wal::{Offset, Wal};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::coordinator::GroupCoordinators;
use crate::coordinator::groups::call::{GroupCall, OffsetMetrics};
use crate::coordinator::groups::stored_offsets::{self, StoredOffsets};

const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIME: Duration = Duration::from_secs(1);
/// A replica that was current until the disaster may still lack the last moments.
const LEAST_PERIOD_MS: i64 = 60_000;
/// A short burst says little of a long period.
const MAX_EXTRAPOLATION: i64 = 1000;

/// The parts of a node that have readings.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    pub broker: &'a Arc<Broker>,
    pub groups: &'a GroupCoordinators,
}

pub async fn of_this_node(sources: Sources<'_>, partitions: BTreeSet<GroupId>) -> Readings {
    let (broker, image) = (Arc::clone(sources.broker), sources.broker.image());
    let surveys = sources.groups.call_each(Instant::now() + COORDINATOR_TIMEOUT, GroupCall::Survey).await;
    let mut readings = Readings { is_partial: surveys.iter().any(Option::is_none), ..Readings::default() };
    let mut offsets = without_coordinators(&broker).await;
    for group in surveys.into_iter().flatten().flatten() {
        offsets.extend(group.offsets.iter().map(|OffsetMetrics { key, offset, backlog }| {
            let name = (group.id.clone(), key.topic.to_string(), key.partition);
            (name, backlog.map_or(*offset, |it| it.end.max(*offset)))
        }));
    }
    readings.committed.extend(offsets.into_iter().filter_map(|((name, topic, number), offset)| {
        let group = image.topic_named(&topic)?.partitions.get(usize::try_from(number).ok()?)?.group;
        partitions.contains(&group).then_some((group, name, offset))
    }));
    let now_ms = broker.env().unix_ms();
    let read = move || {
        let online = partitions.into_iter().filter(|group| !broker.dirs().is_offline(*group));
        let of = |group| {
            Some((
                group,
                expected(
                    &broker.dirs().of_group(group).wal,
                    group,
                    image.recoveries().losses_of(group),
                    now_ms,
                )?,
            ))
        };
        online.filter_map(of).collect()
    };
    readings.expected = sources.broker.env().spawn_blocking(read).await.unwrap_or_default();
    readings
}

/// The offsets in this node's replicas of those partitions of the groups' topic that have no leader.
async fn without_coordinators(broker: &Broker) -> StoredOffsets {
    let (image, deadline, mut all) = (broker.image(), Instant::now() + READ_TIME, StoredOffsets::new());
    for partition in image.topic_named(GROUPS_TOPIC).into_iter().flat_map(|it| &it.partitions) {
        if let Some(view) =
            broker.partition(partition.group).filter(|it| broker.running_leader(it.group).is_none())
        {
            all.extend(stored_offsets::read(broker, &view, deadline).await);
        }
    }
    all
}

/// Takes the period before the newest record for a sample of the equally long one after it. Blocks.
fn expected(wal: &Wal, group: GroupId, losses: &[Lost], now_ms: i64) -> Option<i64> {
    let bounds = wal.bounds(group.to_wal())?;
    let written_ms = |offset| wal.written_at(group.to_wal(), Offset(offset)).ok().flatten();
    let newest_ms = written_ms(bounds.next_offset.0.checked_sub(1)?)?;
    let period_ms = now_ms.saturating_sub(newest_ms).max(LEAST_PERIOD_MS);
    let first = limits::first_young(wal, group, 0, newest_ms.saturating_sub(period_ms)).ok()??;
    let count = outside_gaps(losses, first..bounds.next_offset.0 as i64);
    // A mirror of a compacted topic has offsets without bytes.
    let count = count.min(wal.log_bytes(group.to_wal()).ok()?.cast_signed());
    if first > bounds.start_offset.0 as i64 {
        return Some(count);
    }
    // The log is shorter than the period.
    let covered_ms = newest_ms.saturating_sub(written_ms(first as u64)?).max(1);
    Some(count.saturating_mul((period_ms / covered_ms).clamp(1, MAX_EXTRAPOLATION)))
}
