//! What the store says about a partition: its topic, its log start, and the segments that were committed.
//!
//! No description is overwritten, and the highest name counts. Most list only the segments since a *base*.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ids::{ClusterId, GroupId};
use helix_platform::ops::reports::losses::Lost;
use helix_platform::store::object::{frame, unframe};
use helix_platform::store::{Store, StoreError};
use object_store::PutMode;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::controller::image::attachments::{Attachment, Folder};
use crate::partition::tier::history::History;
use crate::partition::tier::segments::Segment;

pub const DESCRIPTIONS: &str = "descriptions";

/// The name of a description.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// One above those that its leader has found, because epochs can go back with old disks.
    pub(super) generation: u64,
    pub(super) epoch: u64,
    pub(super) number: u64,
    /// The number of the one with the earlier segments, or its own.
    pub(super) base: u64,
    pub log_start: i64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Topic {
    pub name: String,
    pub id: Uuid,
    pub partitions: u32,
    pub replication_factor: i16,
    pub configs: BTreeMap<String, String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Description {
    pub topic: Topic,
    pub partition: u32,
    pub written_ms: i64,
    /// What a successor needs. Its last origin is the partition's own folder.
    pub attachment: Attachment,

    pub(crate) segments: Vec<Segment>,
    /// The gaps that recoveries have left. Any follow in a frame of their own, which 0.4.0 doesn't read.
    #[serde(skip)]
    pub gaps: Vec<Lost>,
}

impl Version {
    pub fn name(self, folder: Folder) -> String {
        let Self { generation, epoch, number, base, log_start } = self;
        format!("{}/{generation}-{epoch}-{number}-{base}-{log_start}", folder.path(DESCRIPTIONS))
    }

    pub(super) fn parse(name: &str) -> Option<(GroupId, Self)> {
        let mut parts = name.rsplit('/');
        let numbers = Option::<Vec<u64>>::from_iter(parts.next()?.split('-').map(|it| it.parse().ok()))?;
        let [generation, epoch, number, base, log_start] = numbers.try_into().ok()?;
        Some((
            GroupId(parts.next()?.parse().ok()?),
            Self { generation, epoch, number, base, log_start: log_start.try_into().ok()? },
        ))
    }

    pub fn builds_on(self, other: Self) -> bool {
        (self.generation, self.epoch, self.base) == (other.generation, other.epoch, other.number)
            && self.base != self.number
    }
}

pub async fn versions(store: &Store, folder: Folder) -> Result<Vec<Version>, StoreError> {
    Ok(store
        .names(&folder.path(DESCRIPTIONS))
        .await?
        .iter()
        .filter_map(|it| Some(Version::parse(it)?.1))
        .collect())
}

pub async fn of_cluster(
    store: &Store,
    cluster: ClusterId,
) -> Result<BTreeMap<GroupId, Vec<Version>>, StoreError> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (group, version) in
        store.names(&format!("{cluster}/{DESCRIPTIONS}")).await?.iter().filter_map(|it| Version::parse(it))
    {
        all.entry(group).or_default().push(version);
    }
    Ok(all)
}

impl Description {
    pub async fn read(store: &Store, folder: Folder, version: Version) -> Result<Self, StoreError> {
        let name = version.name(folder);
        let (mut it, rest) = unframe::<Self>(&name, &store.get(&name, None).await?)?;
        if !rest.is_empty() {
            it.gaps = unframe(&name, &rest)?.0;
        }
        (it.attachment.is_valid() && it.partition < it.topic.partitions)
            .then_some(it)
            .ok_or_else(|| StoreError::damaged(&name))
    }

    pub async fn write(&self, store: &Store, folder: Folder, version: Version) -> Result<(), StoreError> {
        let name = version.name(folder);
        let gaps = (!self.gaps.is_empty()).then(|| frame(&name, &self.gaps));
        store.put(&name, [frame(&name, self)].into_iter().chain(gaps).collect(), PutMode::Overwrite).await
    }

    /// The newest of these versions, whose segments are moved to the history. It fails if that has a hole.
    pub async fn read_whole(
        store: &Store,
        folder: Folder,
        versions: &[Version],
    ) -> Result<Option<(Self, History)>, StoreError> {
        let Some(&newest) = versions.iter().max() else { return Ok(None) };
        let mut description = Self::read(store, folder, newest).await?;
        let mut segments = match versions.iter().find(|it| newest.builds_on(**it)) {
            Some(base) => Self::read(store, folder, *base).await?.segments,
            None => Vec::new(),
        };
        segments.extend(std::mem::take(&mut description.segments));
        let end = description.attachment.end();
        segments.retain(|it| it.end > newest.log_start);
        let history = History { log_start: newest.log_start.min(end), segments };
        if !history.is_whole() || history.end() != end {
            return Err(StoreError::Lost { name: newest.name(folder), how: "incomplete" });
        }
        Ok(Some((description, history)))
    }

    /// Fails if there are versions, and all are missing or damaged.
    pub async fn newest_readable(
        store: &Store,
        folder: Folder,
        versions: &[Version],
    ) -> Result<Option<Self>, StoreError> {
        let mut outcome = Ok(None);
        for version in BTreeSet::from_iter(versions).into_iter().rev() {
            outcome = Self::read(store, folder, *version).await.map(Some);
            if !matches!(outcome, Err(StoreError::Lost { .. })) {
                break;
            }
        }
        outcome
    }

    pub async fn find(store: &Store, folder: Folder) -> Result<Option<(Self, History)>, StoreError> {
        Self::read_whole(store, folder, &versions(store, folder).await?).await
    }
}
