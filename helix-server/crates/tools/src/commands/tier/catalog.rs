//! Reads which topics a store describes.

use futures_util::{StreamExt, stream};
use helix_platform::ids::{ClusterId, GroupId};
use helix_platform::store::{Store, StoreError};
use helix_replication::controller::image::attachments::Folder;
use helix_replication::tier::description::{self, Description};
use helix_replication::tier::members::Members;

use super::found::{self, Described, Found, Part};
use super::signs;
use super::succession::{self, Writer};
use crate::commands::output::progress::StatusLine;
use crate::commands::output::{counted, warn};

pub(super) const AT_ONCE: usize = 48;

/// The topics of one cluster or of all, each with its standing. Those of the cluster `own` are left out: what
/// it has attached is still on offer to itself.
pub(crate) async fn read(
    store: &Store,
    only: Option<ClusterId>,
    own: Option<ClusterId>,
) -> Result<Vec<Found>, String> {
    let (mut writers, mut all) = (Vec::new(), Vec::new());
    for cluster in store.folders("").await?.iter().filter_map(|it| it.parse().ok()) {
        writers.push(writer(store, cluster).await?);
    }
    let owner = writers.iter().find(|it| Some(it.cluster) == only).map(|it| it.owner);
    for Writer { cluster, .. } in &writers {
        if (only.is_none() || [only, owner].contains(&Some(*cluster))) && own != Some(*cluster) {
            all.extend(of_cluster(store, *cluster, |_| true).await?);
        }
    }
    succession::judge(&mut all, &writers);
    all.retain(|it| only.is_none_or(|only| it.cluster == only));
    Ok(all)
}

async fn writer(store: &Store, cluster: ClusterId) -> Result<Writer, StoreError> {
    let owner = Members::read(store, cluster).await?.owner.map_or(cluster, |it| it.cluster);
    Ok(Writer { cluster, owner, seen_ms: signs::last_seen_ms(store, cluster).await? })
}

/// The topics in those folders of a cluster that are offered, by name.
pub(super) async fn of_cluster(
    store: &Store,
    cluster: ClusterId,
    is_offered: impl Fn(Folder) -> bool,
) -> Result<Vec<Found>, String> {
    let (mut versions, mut line) = (description::of_cluster(store, cluster).await?, StatusLine::late());
    versions.retain(|group, _| is_offered(Folder { cluster, group: *group }));
    let read = async |group: &GroupId| {
        let folder = Folder { cluster, group: *group };
        (folder, Description::read_whole(store, folder, &versions[group]).await)
    };
    let (mut outcomes, mut all) = (stream::iter(versions.keys()).map(read).buffered(AT_ONCE), Vec::new());
    while let Some((folder, outcome)) = outcomes.next().await {
        line.show(&format!(
            "cluster {cluster}: read {} of {}",
            all.len(),
            counted(versions.len(), "partition")
        ));
        if let Err(lost @ StoreError::Lost { .. }) = &outcome {
            warn(&format!("{lost}: put it back, or delete it to use the description before it"));
        } else if let Some((Description { topic, partition, written_ms, attachment, gaps, .. }, history)) =
            outcome?
        {
            all.push(Described {
                topic,
                partition,
                written_ms,
                part: Part::of(folder, attachment, &history, gaps),
            });
        }
    }
    Ok(found::assemble(cluster, all))
}

/// The topics of all clusters but those of `found`. They may have continued its histories.
pub(super) async fn others(store: &Store, found: &[Found]) -> Result<Vec<Found>, String> {
    let mut all = Vec::new();
    for cluster in store.folders("").await?.iter().filter_map(|it| it.parse().ok()) {
        if found.iter().all(|it| it.cluster != cluster) {
            all.extend(of_cluster(store, cluster, |_| true).await?);
        }
    }
    Ok(all)
}
