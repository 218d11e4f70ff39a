//! Repeats a deletion of records that a forced recovery has lost. If its objects are gone by then,
//! consumers and reassignments would wait for them.

use helix_raft::planted;
use tokio::sync::oneshot;
use tracing::warn;

use super::audit::missing_segments;
use super::replica::Shared;
use crate::partition::append::log_start_request::LogStartRequest;
use crate::partition::reader::trimmed_end;
use crate::partition::view::PartitionView;

/// `described_start` is the log start of an earlier leader. Records that the store or this disk still has stay.
pub(super) async fn repeat(
    Shared { tier, shards, .. }: &Shared,
    view: &PartitionView,
    described_start: i64,
) -> Result<(), String> {
    if described_start <= view.log_start() || planted("lost-deletion-leaves-hole") {
        return Ok(());
    }
    let missing = missing_segments(tier, view).await?;
    let limit = described_start.min(trimmed_end(&tier.dirs.of(view).wal, view));
    let Some(offset) = missing.iter().map(|it| it.end).rfind(|end| *end <= limit) else { return Ok(()) };
    warn!(group = %view.group, offset, "an earlier leader had deleted the records before this offset: deleting them again");
    let (reply, outcome) = oneshot::channel();
    shards.delete_records(view.group, LogStartRequest { offset, reply });
    // If the topic's policy refuses, the audit reports the objects.
    outcome.await.map(drop).map_err(|_| "the leader has changed".to_owned())
}
