//! One round of deletion among the objects that one cluster has written: what it sees before its wait, and
//! deletes after it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use helix_broker::broker::Broker;
use helix_broker::broker::tier::LogStarts;
use helix_platform::ids::{ClusterId, GroupId};
use helix_platform::ordered::CollectOrdered;
use helix_platform::store::StoreError;
use helix_raft::planted;
use helix_replication::controller::image::attachments::Folder;
use helix_replication::tier::description::{self, Description, Version};
use helix_replication::tier::marks::{CLONE, MARKS, Marker, STILL_RUNS};
use helix_replication::tier::members::token_name;
use helix_replication::tier::object::{SEGMENTS, parse_name};
use helix_replication::tier::remote::Remote;
use helix_replication::tier::set_aside;
use uuid::Uuid;

use super::folders::{Kept, Unused};
use super::users::{self, Users};
use super::{AT_ONCE, attached};

pub(super) const UNDELETED: &str = "can't list or delete them in";

pub(super) struct Pass<'a> {
    broker: &'a Broker,
    remote: &'a Arc<Remote>,
    pub(super) cluster: ClusterId,
    pub(super) marks: Vec<String>,
    users: Users,
    /// Attached folders that also have history which this cluster has not attached.
    with_other_history: BTreeSet<GroupId>,
    /// Descriptions in this cluster's folder whose groups it has not given out.
    unknown: BTreeMap<GroupId, Vec<Version>>,
    has_set_aside: bool,
    deleted_topics: BTreeSet<Uuid>,
    starts: LogStarts,
    /// Descriptions that had successors before the wait.
    outdated: Vec<String>,
}

fn is_below(name: &str, starts: &BTreeMap<GroupId, i64>) -> bool {
    parse_name(name).is_some_and(|(group, end)| starts.get(&group).is_some_and(|start| end <= *start))
}

impl<'a> Pass<'a> {
    pub(super) async fn begin(broker: &'a Broker, cluster: ClusterId) -> Result<Self, String> {
        let remote = &broker.tier().remote;
        let marks = remote.names(format!("{cluster}/{MARKS}")).await?;
        let mut pass = Self {
            broker,
            remote,
            cluster,
            marks,
            users: Users::new(),
            with_other_history: BTreeSet::new(),
            unknown: BTreeMap::new(),
            has_set_aside: false,
            deleted_topics: broker.image().deleted_topics().ids(),
            starts: LogStarts::new(),
            outdated: Vec::new(),
        };
        let described = pass.descriptions().await?;
        let folders = remote
            .call(move |store| async move { store.folders(&format!("{cluster}/{SEGMENTS}")).await })
            .await?;
        let folders = folders.iter().filter_map(|it| it.rsplit('/').next()?.parse().ok().map(GroupId));
        if !pass.is_own() {
            pass.with_other_history = attached::with_other_history(broker, cluster, &described).await?;
        }
        pass.users = pass.users_of(folders.chain(described.keys().copied()));
        let image = broker.image();
        for (group, versions) in described {
            let newest = versions.iter().max();
            let outdated = versions
                .iter()
                .filter(|it| newest.is_some_and(|newest| *it < newest && !newest.builds_on(**it)));
            pass.outdated.extend(outdated.map(|it| it.name(Folder { cluster, group })));
            if pass.folder(group).is_set_aside() {
                pass.has_set_aside = true;
            } else if pass.is_own() && !image.was_allocated(group) {
                pass.unknown.insert(group, versions);
            }
        }
        Ok(pass)
    }

    /// Asks the leaders where their logs begin. That may take long without any fault of the store.
    pub(super) async fn ask_starts(&mut self) {
        let asked = self.users.values().flatten().copied().collect_set();
        self.starts = self.broker.log_starts(&asked).await;
    }

    fn is_own(&self) -> bool {
        self.cluster == self.remote.cluster
    }

    const fn folder(&self, group: GroupId) -> Folder {
        Folder { cluster: self.cluster, group }
    }

    fn users_of(&self, folders: impl Iterator<Item = GroupId>) -> Users {
        match self.is_own() {
            true => users::of_own(&self.broker.image(), self.cluster, folders),
            false => users::of_attached(&self.broker.image(), self.cluster)
                .into_iter()
                .filter(|it| !self.with_other_history.contains(&it.0))
                .collect_map(),
        }
    }

    /// Whether the store describes groups that the metadata has not given out.
    pub(super) fn has_unknown_history(&self) -> bool {
        !self.unknown.is_empty()
    }

    /// Sets that aside before a new topic gets such a group. The image must be newer than the listing.
    pub(super) async fn set_unknown_history_aside(&mut self) -> Result<(), StoreError> {
        let (image, mut unknown) = (self.broker.image(), std::mem::take(&mut self.unknown));
        unknown.retain(|group, _| !image.was_allocated(*group));
        let clearings = Vec::from_iter(unknown.into_iter().map(|(group, versions)| {
            let folder = self.folder(group);
            self.remote.call(move |store| async move { set_aside::clear(&store, folder, &versions).await })
        }));
        let mut outcomes = stream::iter(clearings).buffered(AT_ONCE);
        while let Some(outcome) = outcomes.next().await {
            // A damaged description stays where it is.
            if let failed @ Err(StoreError::Failed(_)) = outcome {
                return failed;
            }
        }
        Ok(())
    }

    async fn descriptions(&self) -> Result<BTreeMap<GroupId, Vec<Version>>, StoreError> {
        let cluster = self.cluster;
        self.remote.call(move |store| async move { description::of_cluster(&store, cluster).await }).await
    }

    /// Fails if another process has deleted objects here during the wait.
    pub(super) async fn check_marks(&self, marker: &Marker) -> Result<(), String> {
        let marks = self.remote.names(format!("{}/{MARKS}", self.cluster)).await?;
        let has_clone = marker.finds_new(&self.marks, &marks);
        self.delete_all(self.marks.clone()).await.map_err(|error| format!("{UNDELETED} {error}"))?;
        match has_clone && !planted("clone-sweeps") {
            true if self.is_own() => Err(CLONE.to_owned()),
            true => Err(format!("cluster {} {STILL_RUNS}", self.cluster)),
            false => Ok(()),
        }
    }

    pub(super) async fn delete(self) -> Result<(), String> {
        let deleting = async {
            self.delete_records().await?;
            self.delete_partitions().await?;
            self.delete_all([self.outdated.clone(), self.old_tokens()].concat()).await
        };
        deleting.await.map_err(|error| format!("{UNDELETED} {error}"))
    }

    async fn delete_records(&self) -> Result<(), StoreError> {
        let (first, folder) =
            (users::starts(&self.users, &self.starts), format!("{}/{SEGMENTS}", self.cluster));
        if first.is_empty() {
            return Ok(());
        }
        let set_aside = Vec::from_iter(first.keys().copied().filter(|it| self.folder(*it).is_set_aside()));
        // The second answers follow the listings, so no listed object is of a later leadership.
        let listed = self
            .remote
            .call(|store| async move { store.list_where(&folder, None, |it| is_below(it, &first)).await })
            .await?;
        let described = self.descriptions().await?;
        let groups = listed.iter().filter_map(|(name, _)| Some(parse_name(name)?.0));
        let starts =
            self.lasting_starts(groups.chain(set_aside.iter().copied()).collect_set(), &described).await;
        let mut names =
            Vec::from_iter(listed.into_iter().map(|(name, _)| name).filter(|name| is_below(name, &starts)));
        let groups = names.iter().filter_map(|name| Some(parse_name(name)?.0)).chain(set_aside).collect_set();
        for (&group, &start) in starts.iter().filter(|(group, _)| groups.contains(group)) {
            let newest = described.get(&group).and_then(|all| all.iter().max());
            // A damaged one lists nothing.
            if let Some(&newest) = newest.filter(|it| it.log_start < start)
                && let failed @ Err(StoreError::Failed(_)) = self.describe_start(group, newest, start).await
            {
                return failed;
            }
        }
        if !names.is_empty() {
            Kept::read(self.broker).await?.spare(&mut names);
        }
        self.delete_all(names).await
    }

    /// The log starts of these folders that their leaders confirm. The folder of a partition of this cluster
    /// may have history from before a restore. Only its leader can tell, so its description is the limit.
    async fn lasting_starts(
        &self,
        groups: BTreeSet<GroupId>,
        described: &BTreeMap<GroupId, Vec<Version>>,
    ) -> BTreeMap<GroupId, i64> {
        let (users, image) = (self.users_of(groups.into_iter()), self.broker.image());
        let second = self.broker.log_starts(&users.values().flatten().copied().collect_set()).await;
        let mut starts = users::starts(&users, &users::lasting(self.starts.clone(), &second));
        for (group, start) in &mut starts {
            if self.is_own()
                && image.knows_creation_of(*group)
                && !planted("swept-up-to-list")
                && let Some(newest) = described.get(group).and_then(|all| all.iter().max())
            {
                *start = newest.log_start.min(*start);
            }
        }
        starts
    }

    /// No description may list a deleted object, although its leader is late or gone.
    async fn describe_start(
        &self,
        group: GroupId,
        newest: Version,
        log_start: i64,
    ) -> Result<(), StoreError> {
        let (folder, mut raised) = (self.folder(group), newest);
        raised.log_start = log_start;
        self.remote
            .call(move |store| async move {
                Description::read(&store, folder, newest).await?.write(&store, folder, raised).await
            })
            .await
    }

    async fn delete_partitions(&self) -> Result<(), StoreError> {
        let mut unused = self.users_of(self.users.keys().copied());
        unused.retain(|group, now| now.is_empty() && self.users.get(group).is_some_and(Vec::is_empty));
        let (groups, deleted_topics) = (unused.into_keys().collect_set(), self.deleted_topics.clone());
        Unused { broker: self.broker, cluster: self.cluster, groups, deleted_topics }
            .delete(self.has_set_aside)
            .await
    }

    /// The tokens of earlier processes. A node that loses its current one writes another.
    fn old_tokens(&self) -> Vec<String> {
        let (stores, probe) = (&self.broker.health().view().stores, self.broker.tier().probe.lock());
        let peers = stores.peers.values().filter(|it| it.is_alive).map(|it| (it.node, it.token()));
        let current = peers
            .chain([(self.broker.node(), stores.own.token)])
            .filter_map(|(node, token)| Some((node, token?)))
            .collect_map();
        let old = probe
            .members
            .tokens
            .iter()
            .filter(|(node, token)| current.get(node).is_some_and(|it| it != token));
        old.map(|it| token_name(self.remote.cluster, *it)).collect()
    }

    async fn delete_all(&self, names: Vec<String>) -> Result<(), StoreError> {
        if names.is_empty() {
            return Ok(());
        }
        self.remote.call(|store| async move { store.delete(names).await }).await
    }
}
