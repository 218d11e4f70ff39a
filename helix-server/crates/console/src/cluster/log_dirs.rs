//! The log directories of a node.

use std::time::Duration;

use helix_platform::ids::NodeId;
use helix_platform::ops::reports::moves::USABLE_SIZE_TAG;
use kafka_protocol::messages::DescribeLogDirsRequest;
use serde::Serialize;

use crate::login::viewer::Viewer;

const VERSION: i16 = 4;
/// How long other nodes may take to respond. The page shows the rest without them.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Disk {
    pub(super) total_bytes: u64,
    pub(super) free_bytes: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct LogDirRow {
    node: NodeId,
    path: String,
    /// `None` while it is offline.
    disk: Option<Disk>,
}

/// Empty if the node doesn't tell.
pub(crate) async fn of(viewer: &Viewer, node: NodeId) -> Vec<LogDirRow> {
    // An empty list of topics leaves only the disks themselves.
    let request = DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(USABLE_SIZE_TAG, Default::default());
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, viewer.call_on(node, VERSION, &request)).await;
    let rows = response.into_iter().flatten().flat_map(|it| it.results).map(|dir| {
        let sizes = dir
            .total_bytes
            .try_into()
            .ok()
            .zip(dir.usable_bytes.try_into().ok())
            .filter(|_| dir.error_code == 0);
        LogDirRow {
            node,
            path: dir.log_dir.to_string(),
            disk: sizes.map(|(total_bytes, free_bytes)| Disk { total_bytes, free_bytes }),
        }
    });
    rows.collect()
}

pub(super) async fn fullest(viewer: &Viewer, node: NodeId) -> Option<Disk> {
    let disks = of(viewer, node).await.into_iter().filter_map(|it| it.disk);
    disks.min_by_key(|it| u128::from(it.free_bytes) * 1000 / u128::from(it.total_bytes.max(1)))
}
