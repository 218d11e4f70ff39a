//! The topics that a store describes, and the flags that choose among them.

use std::collections::BTreeMap;

use clap::Args;
use futures_util::{StreamExt, stream};

use crate::commands::output::{counted, warn};
use crate::commands::progress::StatusLine;
use crate::controller::attachments::{Attachment, Folder};
use crate::ids::{ClusterId, GroupId};
use crate::store::{Store, StoreError};
use crate::tier::description::{self, Description, Topic};
use crate::tier::members::Members;

const AT_ONCE: usize = 48;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct Chosen {
    /// The --remote-store of the nodes: s3://BUCKET/PREFIX or file:///FOLDER
    pub(super) url: String,
    /// Only this topic; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) topic: Vec<String>,
    /// Only the tiered data of the cluster with this id
    #[arg(long, value_name = "ID")]
    pub(super) cluster: Option<ClusterId>,
}

pub(super) struct Found {
    pub(super) cluster: ClusterId,
    /// As its newest description has it.
    pub(super) topic: Topic,
    written_ms: i64,
    /// The cluster that has taken the history over, and continues this topic.
    pub(super) successor: Option<ClusterId>,
    pub(super) partitions: BTreeMap<u32, Part>,
}

pub(super) struct Part {
    pub(super) start: i64,
    pub(super) bytes: u64,
    pub(super) newest_ms: Option<i64>,
    pub(super) attachment: Attachment,
}

impl Chosen {
    pub(super) async fn read(
        &self,
        store: &Store,
        is_wanted: impl Fn(ClusterId) -> bool,
        is_offered: impl Fn(Folder) -> bool,
    ) -> Result<Vec<Found>, String> {
        let mut all = Vec::new();
        for cluster in store.folders("").await?.iter().filter_map(|it| it.parse().ok()) {
            if self.cluster.is_none_or(|it| it == cluster) && is_wanted(cluster) {
                let mut topics = read(store, cluster, &is_offered).await?;
                let owner = Members::read(store, cluster).await?.owner.map(|it| it.cluster);
                if let Some(owner) = owner.filter(|it| *it != cluster && is_wanted(*it)) {
                    for name in read(store, owner, |_| true).await?.into_keys() {
                        topics.entry(name).and_modify(|it| it.successor = Some(owner));
                    }
                }
                all.extend(topics.into_values());
            }
        }
        all.retain(|it| self.topic.is_empty() || self.topic.contains(&it.topic.name));
        match self.topic.iter().find(|name| all.iter().all(|it| it.topic.name != **name)) {
            Some(name) => Err(format!(
                "found no history of a topic `{name}` for this; `helix-server tier list` shows all"
            )),
            None => Ok(all),
        }
    }
}

/// By name. A topic that was created again hides the deleted one.
pub(super) async fn read(
    store: &Store,
    cluster: ClusterId,
    is_offered: impl Fn(Folder) -> bool,
) -> Result<BTreeMap<String, Found>, String> {
    let (mut versions, mut line) = (description::of_cluster(store, cluster).await?, StatusLine::late());
    versions.retain(|group, _| is_offered(Folder { cluster, group: *group }));
    let read = async |group: &GroupId| {
        Description::read_whole(store, Folder { cluster, group: *group }, &versions[group]).await
    };
    let mut described = stream::iter(versions.keys().rev()).map(read).buffered(AT_ONCE).enumerate();
    let mut topics = BTreeMap::new();
    while let Some((number, outcome)) = described.next().await {
        line.show(&format!("cluster {cluster}: read {number} of {}", counted(versions.len(), "partition")));
        if let Err(lost @ StoreError::Lost { .. }) = &outcome {
            warn(&format!("{lost}: put it back, or delete it to use the description before it"));
            continue;
        }
        let Some((Description { topic, partition, written_ms, attachment, .. }, history)) = outcome? else {
            continue;
        };
        let found = topics.entry(topic.name.clone()).or_insert_with(|| Found {
            cluster,
            topic: topic.clone(),
            successor: None,
            written_ms,
            partitions: BTreeMap::new(),
        });
        if found.topic.id == topic.id {
            let (bytes, newest_ms) = (
                history.segments.iter().map(|it| it.bytes).sum(),
                history.segments.iter().map(|it| it.written_ms).max(),
            );
            // A partition that was added again hides the one that the metadata had lost.
            let part = Part { start: history.log_start, bytes, newest_ms, attachment };
            found.partitions.entry(partition).or_insert(part);
            if (topic.partitions, written_ms) > (found.topic.partitions, found.written_ms) {
                (found.topic, found.written_ms) = (topic, written_ms);
            }
        }
    }
    Ok(topics)
}
