//! Tiered topics: leaders `upload` segments to the store and `describe` them there, each replica `trim`s its
//! own log, and clients `read` the rest. A partition that has lost its disks can `attach` its history again.
//! The store also carries records between racks (`via_store`). Only `node::object_deletion` deletes objects.

mod attach;
mod audit;
mod cache;
mod describe;
pub mod description;
#[cfg(any(test, feature = "testing"))]
pub mod fuzzed;
mod lost_deletion;
pub mod marks;
pub mod members;
pub mod object;
mod probe;
pub mod pulse;
pub mod read;
pub mod remote;
mod replica;
mod report;
pub mod set_aside;
mod trim;
mod upload;
pub mod via_store;
pub mod worker;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use helix_platform::config::live::LiveConfig;
use helix_platform::env::Env;
use helix_platform::ids::NodeId;
use helix_platform::ops::metrics::via_store::SharedObjectMetrics;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::probe::Probe;
use self::read::{MAX_LOADS, Reader};
use self::remote::Remote;
use self::via_store::Sharing;
use crate::cluster::ClusterLink;
use crate::cluster::health::HealthView;
use crate::controller::image::ClusterImage;
use crate::controller::image::hosted::HostedIndex;
use crate::log_dirs::LogDirs;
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
pub struct Tier {
    pub env: Env,
    pub config: Arc<LiveConfig>,
    pub image: Arc<ArcSwap<ClusterImage>>,
    pub hosted: Arc<HostedIndex>,
    pub partitions: Arc<PartitionTable>,
    pub dirs: Arc<LogDirs>,
    pub remote: Arc<Remote>,
    pub reader: Reader,
    pub cluster: ClusterLink,
    pub probe: Mutex<Probe>,
    pub shared: Sharing,
    /// Not all metrics, because those refer to the tier, and neither would ever be freed.
    pub shared_metrics: Arc<SharedObjectMetrics>,
    pub deletion_error: Mutex<Option<String>>,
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
    pub fn is_proven(&self) -> bool {
        let (stores, probe) = (&self.health().stores, self.probe.lock());
        stores.is_shared
            && stores.own.token == probe.token
            && probe.members.owner.as_ref().is_none_or(|it| it.cluster == self.remote.cluster)
    }

    /// Whether this process has tried its store, with any outcome.
    pub fn is_probed(&self) -> bool {
        let probe = self.probe.lock();
        probe.token.is_some() || probe.error.is_some()
    }

    /// The nodes that have left a token in this store. It asks the store, because a mount can vanish at any
    /// time.
    pub async fn users(&self) -> Result<BTreeSet<NodeId>, String> {
        probe::confirm(self).await?;
        let members = self.remote.members(self.remote.cluster).await?;
        Ok(members.tokens.into_iter().map(|(node, _)| node).collect())
    }

    /// In an outage, only the probe tries.
    pub fn may_write(&self) -> bool {
        self.is_proven() && self.probe.lock().error.is_none()
    }

    /// `None` while no owner is known.
    pub fn owns_store(&self) -> Option<bool> {
        Some(self.probe.lock().members.owner.as_ref()?.is(self.remote.cluster, &self.health().stores))
    }

    /// A copy of the cluster must not describe what only it has written or deleted.
    fn describes(&self) -> bool {
        self.owns_store() != Some(false)
    }

    /// Until then, a record would take an offset of the history, and a consumer would be out of range.
    pub fn awaits_history(&self, view: &PartitionView) -> bool {
        self.image.load().attachments().get(&view.group).is_some_and(|it| view.high_watermark() < it.end())
    }

    /// Whether only the store has this offset.
    pub fn is_remote(&self, view: &PartitionView, offset: i64) -> bool {
        (view.log_start()..trimmed_end(self.dirs.wal(view), view)).contains(&offset)
    }

    /// Waits until those of these offsets that only the store has can be read.
    pub async fn load(&self, mut positions: Vec<(&Arc<PartitionView>, i64)>, longest: Duration) {
        positions.retain(|(view, offset)| self.is_remote(view, *offset));
        positions.truncate(MAX_LOADS);
        self.reader.load(positions, Instant::now() + longest).await;
    }
}
