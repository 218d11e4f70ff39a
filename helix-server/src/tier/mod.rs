//! Tiered topics: leaders `upload` segments to the store and `describe` them there, each replica `trim`s its
//! own log, and clients `read` the rest. A partition that has lost its disks can `attach` its history again.
//! The store also carries `shared` objects between racks. Only `node::object_deletion` deletes objects.

mod attach;
mod audit;
mod cache;
mod describe;
pub(crate) mod description;
pub(crate) mod fuzzed;
mod lost_deletion;
pub(crate) mod marks;
pub(crate) mod members;
pub(crate) mod object;
mod probe;
pub(crate) mod pulse;
pub(crate) mod read;
pub(crate) mod remote;
mod replica;
mod report;
pub(crate) mod set_aside;
pub(crate) mod shared;
mod trim;
mod upload;
pub(crate) mod worker;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use self::probe::Probe;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::read::{MAX_LOADS, Reader};
use self::remote::Remote;
use self::shared::Sharing;
use crate::cluster::ClusterLink;
use crate::cluster::health::HealthView;
use crate::config::live::LiveConfig;
use crate::controller::hosted::HostedIndex;
use crate::controller::image::ClusterImage;
use crate::env::Env;
use crate::ids::NodeId;
use crate::log_dirs::LogDirs;
use crate::ops::metrics::shared_objects::SharedObjectMetrics;
use crate::partition::reader::trimmed_end;
use crate::partition::table::PartitionTable;
use crate::partition::view::PartitionView;

/// From this use of the disk on, local retention keeps nothing that the store has.
const CROWDED_PERCENT: u64 = 80;
/// From this on, a partition whose uploads lag must leave the rest to other topics.
const FULL_PERCENT: u64 = 90;
/// A failure is followed by a pause of this many rounds.
const RETRY_ROUNDS: u32 = 5;

/// What the parts of tiering share on a node.
pub(crate) struct Tier {
    pub(crate) env: Env,
    pub(crate) config: Arc<LiveConfig>,
    pub(crate) image: Arc<ArcSwap<ClusterImage>>,
    pub(crate) hosted: Arc<HostedIndex>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) dirs: Arc<LogDirs>,
    pub(crate) remote: Arc<Remote>,
    pub(crate) reader: Reader,
    pub(crate) cluster: ClusterLink,
    pub(crate) probe: Mutex<Probe>,
    pub(crate) shared: Sharing,
    /// Not all metrics, because those refer to the tier, and neither would ever be freed.
    pub(crate) shared_metrics: Arc<SharedObjectMetrics>,
    pub(crate) deletion_error: Mutex<Option<String>>,
}

impl std::fmt::Debug for Tier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tier").finish_non_exhaustive()
    }
}

impl Tier {
    fn health(&self) -> Arc<HealthView> {
        self.cluster.health().view()
    }

    fn round(&self) -> Duration {
        (self.config.get().trim_interval() / 4).min(Duration::from_secs(1))
    }

    fn retry_pause(&self) -> Duration {
        RETRY_ROUNDS * self.round()
    }

    fn is_disk_full(&self) -> bool {
        self.dirs.online().any(|dir| dir.used_percent() >= FULL_PERCENT)
    }

    /// Whether most nodes have this node's store, and no other cluster has taken it over.
    pub(crate) fn is_proven(&self) -> bool {
        let (stores, probe) = (&self.health().stores, self.probe.lock());
        stores.is_shared
            && stores.own.token == probe.token
            && probe.members.owner.as_ref().is_none_or(|it| it.cluster == self.remote.cluster)
    }

    /// Whether this process has tried its store, with any outcome.
    pub(crate) fn is_probed(&self) -> bool {
        let probe = self.probe.lock();
        probe.token.is_some() || probe.error.is_some()
    }

    /// The nodes that have left a token in this store. It asks the store, because a mount can vanish at any
    /// time.
    pub(crate) async fn users(&self) -> Result<BTreeSet<NodeId>, String> {
        probe::confirm(self).await?;
        let members = self.remote.members(self.remote.cluster).await?;
        Ok(members.tokens.into_iter().map(|(node, _)| node).collect())
    }

    /// In an outage, only the probe tries.
    pub(crate) fn may_write(&self) -> bool {
        self.is_proven() && self.probe.lock().error.is_none()
    }

    /// `None` while no owner is known.
    pub(crate) fn owns_store(&self) -> Option<bool> {
        Some(self.probe.lock().members.owner.as_ref()?.is(self.remote.cluster, &self.health().stores))
    }

    /// A copy of the cluster must not describe what only it has written or deleted.
    fn describes(&self) -> bool {
        self.owns_store() != Some(false)
    }

    /// Until then, a record would take an offset of the history, and a consumer would be out of range.
    pub(crate) fn awaits_history(&self, view: &PartitionView) -> bool {
        self.image.load().attachments().get(&view.group).is_some_and(|it| view.high_watermark() < it.end())
    }

    /// Whether only the store has this offset.
    pub(crate) fn is_remote(&self, view: &PartitionView, offset: i64) -> bool {
        (view.log_start()..trimmed_end(self.dirs.wal(view), view)).contains(&offset)
    }

    /// Waits until those of these offsets that only the store has can be read.
    pub(crate) async fn load(&self, mut positions: Vec<(&Arc<PartitionView>, i64)>, longest: Duration) {
        positions.retain(|(view, offset)| self.is_remote(view, *offset));
        positions.truncate(MAX_LOADS);
        self.reader.load(positions, Instant::now() + longest).await;
    }
}
