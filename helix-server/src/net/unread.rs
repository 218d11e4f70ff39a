//! Answers nodes of 0.4.0 and earlier, which ask before each cleaner run what consumers have yet to read.

use std::collections::BTreeSet;

use helix_raft::GroupId;

use crate::controller::image::ClusterImage;
use crate::controller::internal_topics::{GROUPS_TOPIC, is_internal};
use crate::coordinator::node_call::UnreadOnNode;
use crate::ordered::CollectOrdered;

/// Declares all records unread, except in internal topics. The caller limits that by `segment.bytes` and
/// `segment.ms`, so it spares what this release does.
pub(super) fn everything(image: &ClusterImage, mut groups: BTreeSet<GroupId>) -> UnreadOnNode {
    for partition in image.topics().filter(|topic| is_internal(topic)).flat_map(|topic| &topic.partitions) {
        groups.remove(&partition.group);
    }
    UnreadOnNode {
        first: groups.into_iter().map(|group| (group, 0)).collect_map(),
        // With fewer, the caller would wait for the others, and hold up internal topics too.
        coordinators: image.topic_named(GROUPS_TOPIC).map_or(0, |topic| topic.partitions.len()),
    }
}
