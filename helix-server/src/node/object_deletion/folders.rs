//! Deletes the folders of deleted partitions, except for history that the cluster can't prove to be theirs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use helix_broker::broker::Broker;
use helix_platform::ids::{ClusterId, GroupId};
use helix_platform::store::{Store, StoreError};
use helix_raft::planted;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::attachments::Folder;
use helix_replication::tier::description::{self, DESCRIPTIONS, Description, Version};
use helix_replication::tier::object::{SEGMENTS, parse_id};
use helix_replication::tier::set_aside::{self, SetAside};
use uuid::Uuid;

use super::{AT_ONCE, users};

/// The history that is set aside in the folders that this cluster uses.
pub(super) struct Kept(pub(super) Vec<SetAside>);

impl Kept {
    /// Read this after the descriptions: the copy is written before its original goes.
    pub(super) async fn read(broker: &Broker) -> Result<Self, StoreError> {
        let (remote, mut all) = (&broker.tier().remote, Vec::new());
        for cluster in users::clusters(&broker.image(), remote.cluster) {
            all.extend(
                remote.call(move |store| async move { set_aside::of_cluster(&store, cluster).await }).await?,
            );
        }
        Ok(Self(if planted("set-aside-is-swept") { Vec::new() } else { all }))
    }

    /// Removes the names of its segments. Their ids are random, so no two folders share one.
    pub(super) fn spare(&self, names: &mut Vec<String>) {
        let ids = BTreeSet::from_iter(self.0.iter().flat_map(|it| &it.history.segments).map(|it| it.id));
        names.retain(|name| parse_id(name).is_none_or(|id| !ids.contains(&id)));
    }
}

/// The folders of one cluster that no partition has used during a whole wait.
pub(super) struct Unused<'a> {
    pub(super) broker: &'a Broker,
    pub(super) cluster: ClusterId,
    pub(super) groups: BTreeSet<GroupId>,
    /// The topics that were deleted before the wait.
    pub(super) deleted_topics: BTreeSet<Uuid>,
}

impl Unused<'_> {
    pub(super) async fn delete(mut self, has_set_aside: bool) -> Result<(), StoreError> {
        if self.groups.is_empty() && !has_set_aside {
            return Ok(());
        }
        if self.is_own() {
            self.leave_other_topics().await?;
        }
        let mut kept = Kept::read(self.broker).await?;
        self.release(&mut kept).await?;
        let shared = self.shared_groups(&kept);
        let groups = Vec::from_iter(self.groups.iter().copied().filter(|it| !self.may_be_given_out(*it)));
        for &group in &groups {
            self.delete_folder(group, DESCRIPTIONS).await?;
        }
        for &group in groups.iter().filter(|it| !shared.contains(it)) {
            self.delete_folder(group, SEGMENTS).await?;
        }
        let rest = self.groups.iter().filter(|it| shared.contains(it) || groups.binary_search(it).is_err());
        self.delete_segments(rest.copied().collect(), &kept).await
    }

    fn is_own(&self) -> bool {
        self.cluster == self.broker.tier().remote.cluster
    }

    const fn folder(&self, group: GroupId) -> Folder {
        Folder { cluster: self.cluster, group }
    }

    /// Such a folder has only segments that were set aside. A new partition may get it at any time.
    fn may_be_given_out(&self, group: GroupId) -> bool {
        self.is_own() && !self.folder(group).is_set_aside() && !self.broker.image().was_allocated(group)
    }

    /// Sets aside each history whose topic this cluster has not deleted.
    async fn leave_other_topics(&mut self) -> Result<(), StoreError> {
        let image = self.broker.image();
        let groups = Vec::from_iter(self.groups.iter().copied().filter(|it| image.knows_creation_of(*it)));
        let checks = Vec::from_iter(groups.iter().map(|group| self.deleted_topic_of(&image, *group)));
        let outcomes: Vec<_> = stream::iter(checks).buffered(AT_ONCE).collect().await;
        for (group, outcome) in groups.into_iter().zip(outcomes) {
            if let Err(lost @ StoreError::Lost { .. }) = &outcome {
                tracing::warn!("{lost}, so its folder stays: put it back, or delete it");
                self.groups.remove(&group);
            } else {
                self.deleted_topics.extend(outcome?);
            }
        }
        Ok(())
    }

    /// The topic that a folder describes, if this cluster has deleted it. Any other one is set aside.
    async fn deleted_topic_of(
        &self,
        image: &ClusterImage,
        group: GroupId,
    ) -> Result<Option<Uuid>, StoreError> {
        let (remote, folder) = (&self.broker.tier().remote, self.folder(group));
        let Some((topic_id, versions)) = remote.call(move |store| described_topic(store, folder)).await?
        else {
            return Ok(None);
        };
        if users::has_deleted(image, &self.deleted_topics, group, topic_id) {
            return Ok(Some(topic_id));
        }
        remote
            .call(move |store| async move { set_aside::clear(&store, folder, &versions).await })
            .await
            .map(|()| None)
    }

    /// History that was set aside goes with its own topic, or with the last one that has attached it.
    async fn release(&self, kept: &mut Kept) -> Result<(), StoreError> {
        let attached = users::of_attached(&self.broker.image(), self.cluster);
        let is_released = |it: &SetAside| {
            let is_deleted =
                self.deleted_topics.contains(&it.topic_id) && !attached.contains_key(&it.folder.group);
            it.folder.cluster == self.cluster && (is_deleted || self.groups.contains(&it.folder.group))
        };
        let released = Vec::from_iter(kept.0.extract_if(.., |it| is_released(it)).map(|it| it.folder.group));
        for group in released {
            self.delete_folder(group, DESCRIPTIONS).await?;
        }
        Ok(())
    }

    fn shared_groups(&self, kept: &Kept) -> BTreeSet<GroupId> {
        let folders = kept.0.iter().flat_map(|it| it.attachment.folders());
        folders.filter(|it| it.cluster == self.cluster).map(|it| it.group).collect()
    }

    async fn delete_folder(&self, group: GroupId, kind: &str) -> Result<(), StoreError> {
        let path = self.folder(group).path(kind);
        self.broker.tier().remote.call(|store| async move { store.delete_folder(&path).await }).await
    }

    /// Deletes by name, and only what was listed while no partition had the folder.
    async fn delete_segments(&self, groups: Vec<GroupId>, kept: &Kept) -> Result<(), StoreError> {
        let (remote, mut listed) = (&self.broker.tier().remote, BTreeMap::new());
        for group in groups {
            listed.insert(group, remote.names(self.folder(group).path(SEGMENTS)).await?);
        }
        if self.is_own() {
            let users = users::of_own(&self.broker.image(), self.cluster, listed.keys().copied());
            listed.retain(|group, _| users.get(group).is_some_and(Vec::is_empty));
        }
        let mut names = Vec::from_iter(listed.into_values().flatten());
        kept.spare(&mut names);
        if names.is_empty() {
            return Ok(());
        }
        remote.call(|store| async move { store.delete(names).await }).await
    }
}

/// The topic of a folder's newest readable description, and all versions.
async fn described_topic(
    store: Arc<Store>,
    folder: Folder,
) -> Result<Option<(Uuid, Vec<Version>)>, StoreError> {
    let versions = description::versions(&store, folder).await?;
    let found = Description::newest_readable(&store, folder, &versions).await?;
    Ok(found.map(|description| (description.topic.id, versions)))
}
