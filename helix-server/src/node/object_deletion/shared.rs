//! Deletes shared objects. No record depends on one, so this needs none of the proofs for history, and goes
//! on when they fail. The wait only spares the objects that nodes have yet to download.

use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_platform::ids::ClusterId;
use helix_platform::store::StoreError;
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::tier::remote::PATIENCE;
use helix_replication::tier::via_store::transfer::folder;
use tokio::time::sleep;

use super::users;

/// S3 deletes this many in one request. A failure repeats no more than these.
const OBJECTS_PER_REQUEST: usize = 1000;

/// Runs until it is dropped, whether or not any topic replicates through the store.
pub(super) async fn run(broker: &Broker, interval: Duration) {
    let mut has_failed = false;
    loop {
        if broker.live_leader(METADATA_GROUP) != Some(broker.node()) {
            sleep(interval.min(Duration::from_secs(1))).await;
            continue;
        }
        let clusters = users::clusters(&broker.image(), broker.tier().remote.cluster);
        let outcomes = join_all(clusters.into_iter().map(|cluster| sweep(broker, cluster, interval))).await;
        let error = outcomes.into_iter().find_map(Result::err);
        if let Some(error) = error.as_ref().filter(|_| !has_failed) {
            tracing::warn!("old shared objects are not deleted: {error}");
        }
        has_failed = error.is_some();
        if has_failed {
            sleep(interval.min(PATIENCE)).await;
        }
    }
}

/// A node that loses its leadership still completes this, so elections don't put the deletion off.
async fn sweep(broker: &Broker, cluster: ClusterId, interval: Duration) -> Result<(), StoreError> {
    let remote = &broker.tier().remote;
    // A lost cluster leaves its last objects to the one that takes its history over. A drill deletes nothing.
    let is_owned = cluster == remote.cluster
        || remote.members(cluster).await?.owner.is_some_and(|it| it.cluster == remote.cluster);
    if !is_owned {
        return Ok(());
    }
    let listed = remote.names(folder(cluster)).await?;
    sleep(interval).await;
    for names in listed.chunks(OBJECTS_PER_REQUEST).map(<[String]>::to_vec) {
        remote.call(|store| async move { store.delete(names).await }).await?;
    }
    Ok(())
}
