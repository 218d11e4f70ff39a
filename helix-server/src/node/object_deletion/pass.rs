//! One round of deletion among the objects that one cluster has written: what it sees before its wait, and
//! deletes after it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_raft::planted;

use super::marks::{CLONE, MARKS, Marker, STILL_RUNS};
use super::users::{self, Users};
use crate::broker::Broker;
use crate::broker::tiering::LogStarts;
use crate::controller::attachments::Folder;
use crate::ids::{ClusterId, GroupId};
use crate::ordered::CollectOrdered;
use crate::store::StoreError;
use crate::tier::description::{self, DESCRIPTIONS, Description, Version};
use crate::tier::members::token_name;
use crate::tier::object::{SEGMENTS, parse_name};
use crate::tier::remote::Remote;

pub(super) const UNDELETED: &str = "can't list or delete them in";

pub(super) struct Pass<'a> {
    broker: &'a Broker,
    remote: &'a Arc<Remote>,
    pub(super) cluster: ClusterId,
    pub(super) marks: Vec<String>,
    users: Users,
    /// Folders whose history has grown since it was attached. Nobody has deleted those records.
    longer: BTreeSet<GroupId>,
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
            longer: BTreeSet::new(),
            starts: LogStarts::new(),
            outdated: Vec::new(),
        };
        let described = pass.descriptions().await?;
        let folders = remote
            .call(move |store| async move { store.folders(&format!("{cluster}/{SEGMENTS}")).await })
            .await?;
        let folders = folders.iter().filter_map(|it| it.rsplit('/').next()?.parse().ok().map(GroupId));
        if cluster != remote.cluster {
            pass.longer = pass.longer_than_attached(&described).await?;
        }
        pass.users = pass.users_of(folders.chain(described.keys().copied()));
        let asked = pass.users.values().flatten().copied().collect_set();
        pass.starts = broker.log_starts(&asked).await;
        for (group, versions) in described {
            let newest = versions.iter().max();
            let outdated = versions
                .iter()
                .filter(|it| newest.is_some_and(|newest| *it < newest && !newest.builds_on(**it)));
            pass.outdated.extend(outdated.map(|it| it.name(Folder { cluster, group })));
        }
        Ok(pass)
    }

    fn users_of(&self, folders: impl Iterator<Item = GroupId>) -> Users {
        match self.cluster == self.remote.cluster {
            true => users::of_own(&self.broker.image(), self.cluster, folders),
            false => users::of_attached(&self.broker.image(), self.cluster)
                .into_iter()
                .filter(|it| !self.longer.contains(&it.0))
                .collect_map(),
        }
    }

    async fn longer_than_attached(
        &self,
        described: &BTreeMap<GroupId, Vec<Version>>,
    ) -> Result<BTreeSet<GroupId>, StoreError> {
        let (image, mut longer) = (self.broker.image(), BTreeSet::new());
        let origins = Vec::from_iter(
            image.attachments().values().flat_map(|it| &it.origins).filter(|it| it.0.cluster == self.cluster),
        );
        for &(folder, end) in origins {
            let Some(&newest) = described.get(&folder.group).and_then(|all| all.iter().max()) else {
                continue;
            };
            match self
                .remote
                .call(move |store| async move { Description::read(&store, folder, newest).await })
                .await
            {
                Err(failed @ StoreError::Failed(_)) => return Err(failed),
                found => longer
                    .extend(found.ok().is_none_or(|it| it.attachment.end() > end).then_some(folder.group)),
            }
        }
        Ok(longer)
    }

    async fn descriptions(&self) -> Result<BTreeMap<GroupId, Vec<Version>>, StoreError> {
        let cluster = self.cluster;
        self.remote.call(move |store| async move { description::of_cluster(&store, cluster).await }).await
    }

    /// Fails if another process has deleted objects here during the wait.
    pub(super) async fn check_marks(&self, marker: &Marker) -> Result<(), String> {
        let marks = self.remote.names(format!("{}/{MARKS}", self.cluster)).await?;
        let has_clone = marks.iter().any(|it| marker.is_foreign(it) && self.marks.binary_search(it).is_err());
        self.delete_all(self.marks.clone()).await.map_err(|error| format!("{UNDELETED} {error}"))?;
        match has_clone && !planted("clone-sweeps") {
            true if self.cluster == self.remote.cluster => Err(CLONE.to_owned()),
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
        // The second answers follow the listings, so no listed object is of a later leadership.
        let listed = self
            .remote
            .call(|store| async move { store.list_where(&folder, None, |it| is_below(it, &first)).await })
            .await?;
        let described = self.descriptions().await?;
        let users = self.users_of(listed.iter().filter_map(|(name, _)| Some(parse_name(name)?.0)));
        let asked = users.values().flatten().copied().collect_set();
        let starts = users::starts(
            &users,
            &users::lasting(self.starts.clone(), &self.broker.log_starts(&asked).await),
        );
        let names =
            Vec::from_iter(listed.into_iter().map(|(name, _)| name).filter(|name| is_below(name, &starts)));
        for group in names.iter().filter_map(|name| Some(parse_name(name)?.0)).collect_set() {
            if let Some(newest) = described
                .get(&group)
                .and_then(|all| all.iter().max())
                .filter(|it| it.log_start < starts[&group])
            {
                // A damaged one lists nothing.
                if let failed @ Err(StoreError::Failed(_)) =
                    self.describe_start(group, *newest, starts[&group]).await
                {
                    return failed;
                }
            }
        }
        self.delete_all(names).await
    }

    /// No description may list a deleted object, although its leader is late or gone.
    async fn describe_start(
        &self,
        group: GroupId,
        newest: Version,
        log_start: i64,
    ) -> Result<(), StoreError> {
        let (folder, mut raised) = (Folder { cluster: self.cluster, group }, newest);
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
        for kind in [DESCRIPTIONS, SEGMENTS] {
            for &group in unused.keys() {
                let folder = Folder { cluster: self.cluster, group }.path(kind);
                self.remote.call(|store| async move { store.delete_folder(&folder).await }).await?;
            }
        }
        Ok(())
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
