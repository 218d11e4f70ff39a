//! Reads `_schemas` while no coordinator does: to adopt it, or to serve the reads of a standby.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::config::topic::MIRROR;
use helix_raft::GroupId;
use helix_replication::controller::image::TopicImage;
use helix_replication::partition::view::PartitionView;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::service::SchemaRegistry;
use crate::broker::fetch;
use crate::coordinator::log;
use crate::coordinator::subjects::errors::{Outcome, not_permitted, unavailable};
use crate::coordinator::subjects::state::State;

const READ_BYTES: usize = 1 << 20;
/// After a longer pause, compaction may have removed tombstones that were not read.
const MAX_PAUSE: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Replay {
    state: Arc<State>,
    offset: i64,
    /// The partition with its leader's epoch, and when it was last read.
    last: Option<((GroupId, i32), Instant)>,
}

impl SchemaRegistry {
    /// A restore has only a part of the schemas until it ends.
    pub(super) fn is_readable_copy(&self, topic: &TopicImage) -> bool {
        let was_mirror = || self.led_view().is_some_and(|it| it.mirrored().is_some());
        topic.partitions.len() == 1
            && topic.configs.get(MIRROR).map_or_else(was_mirror, |pin| !pin.starts_with("backup/"))
    }

    /// Continues up to the end of the log. What it has read stays, even if the caller leaves.
    pub(super) async fn replay(
        &self,
        view: &Arc<PartitionView>,
        so_far: Arc<Mutex<Replay>>,
    ) -> Outcome<Arc<State>> {
        let mut replay = so_far.lock_owned().await;
        let (broker, end, tenure) =
            (self.broker(), view.high_watermark(), (view.group, view.leadership().epoch));
        let continues = |(last, time): (_, Instant)| {
            last == tenure && (replay.offset >= end || time.elapsed() < MAX_PAUSE)
        };
        if !replay.last.is_some_and(continues) || replay.offset < view.log_start() {
            *replay = Replay { offset: view.log_start(), ..Replay::default() };
        }
        replay.last = Some((tenure, Instant::now()));
        let limit = broker.config().registry_limit();
        while replay.offset < end && replay.state.memory_bytes <= limit.bytes {
            let slice =
                fetch::read(broker, view, replay.offset, READ_BYTES, true).await.map_err(unavailable)?;
            let step = move || {
                let (offset, state) = (replay.offset, Arc::make_mut(&mut replay.state));
                replay.offset = log::visit_foreign(slice, offset, |record| {
                    state.replay(record);
                    state.memory_bytes <= limit.bytes
                });
                // It has skipped records, and the limit may be raised.
                replay.last = replay.last.filter(|_| replay.state.memory_bytes <= limit.bytes);
                replay
            };
            replay = broker.env().spawn_blocking(step).await.map_err(unavailable)?;
        }
        if replay.state.memory_bytes > limit.bytes {
            return Err(not_permitted(format_args!(
                "the schemas take more than {} bytes: raise {} on all nodes",
                limit.bytes, limit.property
            )));
        }
        Ok(Arc::clone(&replay.state))
    }
}
