//! The history that partitions have from the store, and where its objects are. From level 17 on.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, GroupId};
use crate::ops::mirror_fields::MAX_OFFSET;

/// A history gets one more with each lost cluster.
const MAX_ORIGINS: usize = 64;

/// Where one partition of a cluster uploads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Folder {
    pub(crate) cluster: ClusterId,
    pub(crate) group: GroupId,
}

/// A partition serves no client until its log has reached the end of this.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attachment {
    /// In order, each folder with the end of its segments. The last one describes them all.
    pub(crate) origins: Vec<(Folder, i64)>,
}

/// Those of deleted partitions stay until object deletion has dealt with their objects.
pub(crate) type Attachments = BTreeMap<GroupId, Attachment>;

impl Folder {
    pub(crate) fn path(self, kind: &str) -> String {
        format!("{}/{kind}/{}", self.cluster, self.group.0)
    }
}

impl Attachment {
    pub(crate) fn end(&self) -> i64 {
        self.origins.last().map_or(0, |(_, end)| *end)
    }

    pub(crate) fn folders(&self) -> impl Iterator<Item = Folder> {
        self.origins.iter().map(|(folder, _)| *folder)
    }

    pub(crate) fn folder_of(&self, segment_end: i64) -> Option<Folder> {
        self.origins.iter().find(|(_, end)| segment_end <= *end).map(|(folder, _)| *folder)
    }

    /// With the segments that a partition has uploaded itself.
    pub(crate) fn continued(mut self, folder: Folder, end: i64) -> Self {
        self.origins.pop_if(|(last, _)| *last == folder);
        self.origins.push((folder, end));
        self
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.origins.len() <= MAX_ORIGINS && (0..=MAX_OFFSET).contains(&self.end())
    }
}
