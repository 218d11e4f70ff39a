//! Tiered topics: leaders `upload` segments to the store, each replica `trim`s its own log, and clients `read`
//! the rest. Only `node::sweep` deletes objects.

mod cache;
pub(crate) mod fuzzed;
pub(crate) mod object;
pub(crate) mod read;
pub(crate) mod remote;
mod replica;
mod report;
mod trim;
mod upload;
pub(crate) mod worker;

use std::sync::Arc;

use arc_swap::ArcSwap;
use helix_wal::Wal;
use parking_lot::Mutex;

use self::read::Reader;
use self::remote::Remote;
use crate::config::live::LiveConfig;
use crate::controller::image::ClusterImage;
use crate::env::Env;
use crate::levels::Level;
use crate::partition::table::PartitionTable;

/// What the parts of tiering share on a node.
pub(crate) struct Tier {
    pub(crate) env: Env,
    pub(crate) config: Arc<LiveConfig>,
    pub(crate) image: Arc<ArcSwap<ClusterImage>>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) wal: Wal,
    pub(crate) remote: Arc<Remote>,
    pub(crate) reader: Reader,
    pub(crate) sweep_error: Mutex<Option<String>>,
}

impl std::fmt::Debug for Tier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tier").finish_non_exhaustive()
    }
}

impl Tier {
    pub(crate) async fn sync_log(&self) -> Result<(), String> {
        let (done, synced) = tokio::sync::oneshot::channel();
        self.wal.sync(move |result| drop(done.send(result)));
        synced.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    pub(crate) fn has_level(&self) -> bool {
        self.image.load().levels().helix() >= Level::TIERING
    }
}
