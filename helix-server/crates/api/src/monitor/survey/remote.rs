//! Gets the high watermarks of partitions that have no current replica on this node from their leaders.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_broker::coordinator::groups::call::GroupMetrics;
use helix_platform::ids::NodeId;
use helix_raft::GroupId;
use helix_replication::controller::image::ClusterImage;
use helix_replication::partition::view::PartitionView;
use tokio::time::Instant;

/// Partitions in one request. Their messages must not hold up heartbeats.
const MAX_PARTITIONS: usize = 5000;

/// The high watermarks of all partitions that groups have read and that have no current replica on this
/// node. `None` if the leader doesn't respond in time, or its release doesn't know the request.
pub(super) async fn high_watermarks(
    broker: &Broker,
    groups: &[GroupMetrics],
    deadline: Instant,
) -> HashMap<GroupId, Option<i64>> {
    let image = broker.image();
    let mut found = HashMap::new();
    let mut by_leader: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
    for key in groups.iter().flat_map(|group| &group.offsets).map(|committed| &committed.key) {
        let Some(group) = group_of(&image, &key.topic, key.partition) else { continue };
        if current_replica(broker, group).is_some() || found.insert(group, None).is_some() {
            continue;
        }
        if let Some(leader) = broker.live_leader(group) {
            by_leader.entry(leader).or_default().push(group);
        }
    }
    let parts = by_leader
        .iter()
        .flat_map(|(leader, groups)| groups.chunks(MAX_PARTITIONS).map(|part| (*leader, part.to_vec())));
    let requests =
        parts.map(|(leader, part)| broker.parts.leader_requests.high_watermarks(leader, part, deadline));
    for (group, high_watermark) in join_all(requests).await.into_iter().flatten() {
        found.insert(group, Some(high_watermark));
    }
    found
}

/// The replica on this node, if it knows the end of its partition: it has a leader, and is in sync.
pub(super) fn current_replica(broker: &Broker, group: GroupId) -> Option<Arc<PartitionView>> {
    let (leader, own) = (broker.live_leader(group)?, broker.image().broker(broker.node())?.replica);
    let is_current = leader == broker.node() || broker.leaders().get(group)?.in_sync.contains(&own);
    broker.partition(group).filter(|_| is_current)
}

pub(super) fn group_of(image: &ClusterImage, topic: &str, partition: i32) -> Option<GroupId> {
    let topic = image.topic_named(topic)?;
    Some(topic.partitions.get(usize::try_from(partition).ok()?)?.group)
}

/// Samples of a partition's high watermark, from which the age of its records is estimated.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// Milliseconds since 1970, and the high watermark at that time.
    samples: VecDeque<(i64, i64)>,
}

impl Growth {
    /// Beyond this number, every other sample is dropped.
    const MAX_SAMPLES: usize = 32;

    /// Adds a sample.
    pub(super) fn record(&mut self, now_ms: i64, high_watermark: i64) {
        if self.samples.back().is_some_and(|(_, last)| *last > high_watermark) {
            self.samples.clear();
        }
        self.samples.push_back((now_ms, high_watermark));
        if self.samples.len() > Self::MAX_SAMPLES {
            let mut newest_first = (0..self.samples.len()).rev();
            self.samples.retain(|_| newest_first.next().is_some_and(|age| age % 2 == 0));
        }
    }

    /// When the record at `offset` was written, interpolated between the samples before and after it; `None`
    /// if one of them is missing.
    pub(super) fn written_ms(&self, offset: i64) -> Option<i64> {
        let after = self.samples.partition_point(|(_, high_watermark)| *high_watermark <= offset);
        let (end_ms, end) = *self.samples.get(after)?;
        let (begin_ms, begin) = *self.samples.get(after.checked_sub(1)?)?;
        let fraction = (offset - begin) as f64 / (end - begin) as f64;
        Some(begin_ms + ((end_ms - begin_ms) as f64 * fraction) as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_a_record_is_interpolated_between_samples() {
        let mut growth = Growth::default();
        assert_eq!(growth.written_ms(0), None);
        for (now_ms, high_watermark) in [(1000, 10), (2000, 10), (3000, 20)] {
            growth.record(now_ms, high_watermark);
        }
        assert_eq!(
            [5, 10, 15, 20].map(|offset| growth.written_ms(offset)),
            [None, Some(2000), Some(2500), None]
        );
        growth.record(4000, 3);
        assert_eq!(growth.written_ms(15), None, "the topic was created again, or records were lost");
    }

    #[test]
    fn the_number_of_samples_is_bounded() {
        let mut growth = Growth::default();
        for moment in 0..1000 {
            growth.record(moment * 1000, moment * 10);
        }
        assert!(growth.samples.len() <= Growth::MAX_SAMPLES);
        assert_eq!(growth.samples.back(), Some(&(999_000, 9990)), "the newest one is kept");
        let written_ms = growth.written_ms(5005).unwrap();
        assert!((400_000..600_000).contains(&written_ms), "{written_ms}");
    }
}
