//! The history that partitions have from the store, and where its objects are. From level 17 on.

use std::collections::BTreeMap;

use helix_platform::ids::{ClusterId, GroupId};
use helix_platform::ops::reports::mirror_fields::MAX_OFFSET;
use serde::{Deserialize, Serialize};

/// A history gets one more with each lost cluster.
const MAX_ORIGINS: usize = 64;

/// No partition gets a group id from here on.
const FIRST_SET_ASIDE: u64 = 1 << 62;

/// Where one partition of a cluster uploads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Folder {
    pub cluster: ClusterId,
    pub group: GroupId,
}

/// A partition serves no client until its log has reached the end of this.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// In order, each folder with the end of its segments. The last one describes them all.
    pub origins: Vec<(Folder, i64)>,
}

/// Those of deleted partitions stay until object deletion has dealt with their objects.
pub type Attachments = BTreeMap<GroupId, Attachment>;

impl Folder {
    /// A folder that has only a description; see `tier::set_aside`.
    pub const fn set_aside(cluster: ClusterId, hash: u64) -> Self {
        Self { cluster, group: GroupId(FIRST_SET_ASIDE + hash % FIRST_SET_ASIDE) }
    }

    pub const fn is_set_aside(self) -> bool {
        self.group.0 >= FIRST_SET_ASIDE
    }

    pub fn path(self, kind: &str) -> String {
        format!("{}/{kind}/{}", self.cluster, self.group.0)
    }
}

impl Attachment {
    pub fn end(&self) -> i64 {
        self.origins.last().map_or(0, |(_, end)| *end)
    }

    pub fn folders(&self) -> impl Iterator<Item = Folder> {
        self.origins.iter().map(|(folder, _)| *folder)
    }

    /// The origins, except those whose description was set aside. Their folders may describe other topics.
    pub fn described_origins(&self) -> impl Iterator<Item = (Folder, i64)> {
        let is_replaced = |at: usize| self.origins.get(at + 1).is_some_and(|(next, _)| next.is_set_aside());
        self.origins.iter().enumerate().filter(move |(at, _)| !is_replaced(*at)).map(|(_, origin)| *origin)
    }

    /// Without the offsets from `end` on.
    pub fn cut_at(&mut self, end: i64) {
        self.origins.iter_mut().for_each(|origin| origin.1 = origin.1.min(end));
    }

    pub fn folder_of(&self, segment_end: i64) -> Option<Folder> {
        self.origins.iter().find(|(_, end)| segment_end <= *end).map(|(folder, _)| *folder)
    }

    /// With the segments that a partition has uploaded itself.
    pub fn continued(mut self, folder: Folder, end: i64) -> Self {
        self.origins.pop_if(|(last, _)| *last == folder);
        self.origins.push((folder, end));
        self
    }

    pub fn is_valid(&self) -> bool {
        self.origins.len() <= MAX_ORIGINS && (0..=MAX_OFFSET).contains(&self.end())
    }
}
