//! History that lies in a cluster's folder, but that the cluster doesn't know.
//!
//! A cluster that has gone back in time finds later topics under group ids that it gives out again, and later
//! segments of its own topics. It copies their description to a folder whose number no partition ever gets.
//! The segments stay where they are, and none is deleted while that copy lists it.

use futures_util::{StreamExt, TryStreamExt, stream};
use helix_platform::ids::{ClusterId, GroupId};
use helix_platform::store::{Store, StoreError};
use tracing::warn;
use uuid::Uuid;

use super::description::{DESCRIPTIONS, Description, Version};
use crate::controller::image::attachments::{Attachment, Folder};
use crate::partition::tier::history::History;

const AT_ONCE: usize = 16;

/// The history of one partition.
pub struct SetAside {
    pub folder: Folder,
    pub topic_id: Uuid,
    pub attachment: Attachment,
    pub history: History,
}

impl SetAside {
    pub(crate) fn has_segments_in(&self, folder: Folder) -> bool {
        self.attachment.folders().any(|it| it == folder)
    }

    /// Whether a partition may have attached this history before it was set aside.
    pub fn may_be(&self, (folder, end): (Folder, i64)) -> bool {
        let History { log_start, segments } = &self.history;
        self.has_segments_in(folder) && (end <= *log_start || segments.iter().any(|it| it.end == end))
    }
}

/// Copies the description of a folder. A repetition writes the same object.
pub(super) async fn copy(
    store: &Store,
    from: Folder,
    (description, history): (Description, History),
) -> Result<(), StoreError> {
    let (high, low) = description.topic.id.as_u64_pair();
    let last_segment = history.segments.last().map_or(0, |it| it.id);
    let folder = Folder::set_aside(from.cluster, high ^ low ^ last_segment ^ from.group.0);
    let attachment = description.attachment.clone().continued(folder, history.end());
    let version = Version { generation: 1, epoch: 0, number: 1, base: 1, log_start: history.log_start };
    let description = Description { attachment, segments: history.segments, ..description };
    description.write(store, folder, version).await?;
    warn!(
        topic = description.topic.name,
        partition = description.partition,
        "the store has history that this cluster doesn't know, as after a restore from copied data directories. \
         It is set aside, and stays: see `helix-server tier list`"
    );
    Ok(())
}

/// Sets aside what these versions describe, and deletes them.
pub async fn clear(store: &Store, folder: Folder, versions: &[Version]) -> Result<(), StoreError> {
    let Some(described) = Description::read_whole(store, folder, versions).await? else { return Ok(()) };
    copy(store, folder, described).await?;
    store.delete(versions.iter().map(|it| it.name(folder)).collect()).await
}

/// Fails if one is damaged, because its segments are then unknown.
pub async fn of_cluster(store: &Store, cluster: ClusterId) -> Result<Vec<SetAside>, StoreError> {
    let paths = store.folders(&format!("{cluster}/{DESCRIPTIONS}")).await?;
    let groups = paths.iter().filter_map(|path| path.rsplit('/').next()?.parse().ok().map(GroupId));
    let folders = groups.map(|group| Folder { cluster, group }).filter(|it| it.is_set_aside());
    let reads = Vec::from_iter(folders.map(|folder| read(store, folder)));
    let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

async fn read(store: &Store, folder: Folder) -> Result<Option<SetAside>, StoreError> {
    let found = Description::find(store, folder).await?;
    Ok(found.map(|(Description { topic, attachment, .. }, history)| SetAside {
        folder,
        topic_id: topic.id,
        attachment,
        history,
    }))
}
