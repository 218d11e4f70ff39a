//! Finds the partitions that the members of a group read, and in which it has no offset. Pure.

use std::sync::Arc;

use helix_broker::coordinator::groups::call::{GroupMetrics, OffsetMetrics};
use helix_broker::coordinator::groups::committed::OffsetKey;
use helix_platform::ops::journal::NO_COMMIT;
use helix_replication::controller::image::ClusterImage;

const MAX_ADDED: usize = 20_000;

/// Adds them after the offsets, with [`NO_COMMIT`].
pub(super) fn add(image: &ClusterImage, groups: &mut [GroupMetrics]) {
    let mut room = MAX_ADDED;
    for group in groups {
        let read = group.topics.iter().flat_map(|topic| {
            let partitions = image.topic_named(topic).map_or(0, |it| it.partitions.len());
            (0..).take(partitions).map(|partition| OffsetKey { topic: Arc::clone(topic), partition })
        });
        let lacking = read.filter(|key| group.offsets.binary_search_by(|it| it.key.cmp(key)).is_err());
        let lacking = Vec::from_iter(lacking.take(room).map(|key| OffsetMetrics {
            key,
            offset: NO_COMMIT,
            backlog: None,
        }));
        room -= lacking.len();
        group.offsets.extend(lacking);
    }
}
