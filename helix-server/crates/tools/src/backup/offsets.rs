//! Saves and restores the offsets of groups.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ops::reports::mirror_fields::{OffsetCopy, is_tagged};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest};
use uuid::Uuid;

use super::manifest::{Offsets, Topic};
use crate::client::cluster::text;
use crate::mirror::groups;
use crate::mirror::groups::offsets::{self, GROUPS_PER_REQUEST};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;

/// The offsets of a cluster.
#[derive(Default)]
pub(super) struct Read {
    by_topic: BTreeMap<Uuid, Offsets>,
    groups: BTreeSet<String>,
    pub(super) errors: BTreeSet<String>,
}

impl Read {
    pub(super) async fn of(site: &mut Site, listing: &Listing) -> Self {
        let mut read = Self::default();
        for listed in groups::list(site, listing, &mut read.errors).await.chunks(GROUPS_PER_REQUEST) {
            for (group, committed) in offsets::fetch_listed(site, listed, false).await {
                let added = committed.and_then(|committed| {
                    for ((topic, index), it) in committed {
                        site.side.check(it.error_code, None)?;
                        let Some(topic) = listing.topics.get(&topic) else { continue };
                        let offsets = read.by_topic.entry(topic.id).or_default().entry(group.to_string());
                        offsets.or_default().insert(
                            index,
                            (it.committed_offset, it.metadata.unwrap_or_default().to_string()),
                        );
                    }
                    Ok(read.groups.insert(group.to_string()))
                });
                read.errors.extend(added.err().map(|error| format!("group {}: {error}", group.as_str())));
            }
        }
        read
    }

    /// A group that may only be unavailable keeps its earlier offsets.
    pub(super) fn update(&mut self, topic: &mut Topic) {
        topic.offsets.retain(|group, _| !self.errors.is_empty() && !self.groups.contains(group));
        for (group, offsets) in self.by_topic.remove(&topic.id).unwrap_or_default() {
            topic.offsets.entry(group).or_default().extend(offsets);
        }
    }
}

/// A mirror that gets the offsets of a saved topic, up to its ends.
pub(crate) struct Target<'a> {
    pub(crate) name: &'a str,
    pub(crate) id: Uuid,
    pub(crate) saved: &'a Topic,
    pub(crate) ends: Vec<i64>,
}

/// Restores the offsets of a group, and reads them back. Returns false if a client was faster.
pub(crate) async fn restore(site: &mut Site, group: &str, target: &Target<'_>) -> Result<bool, String> {
    let id = GroupId(text(group));
    let coordinators = offsets::coordinators(site, vec![text(group)]).await?;
    for _ in 0..2 {
        let here =
            offsets::fetch_of(site, coordinators.clone(), Some(&[(target.name, target.ends.len())]), false)
                .await
                .remove(&id)
                .ok_or("it has no coordinator")??;
        let (mut request, mut is_whole) = (OffsetCommitRequest::default().with_group_id(id.clone()), true);
        for (index, (offset, metadata)) in &target.saved.offsets[group] {
            let Some(offset) = target.ends.get(*index as usize).map(|end| *end.min(offset)) else {
                continue;
            };
            let key = (target.name.to_owned(), *index);
            here.get(&key).map_or(Ok(()), |it| site.side.check(it.error_code, None))?;
            match here.get(&key) {
                Some(it) if it.committed_offset == offset => {}
                Some(it) if !is_tagged(&it.unknown_tagged_fields) => is_whole = false,
                stored => {
                    let copy =
                        OffsetCopy { topic_id: target.id, expected: stored.map(|it| it.committed_offset) };
                    request.topics.push(offsets::copy_of(&key, offset, text(metadata), copy));
                }
            }
        }
        if request.topics.is_empty() {
            return Ok(is_whole);
        }
        offsets::commit(site, coordinators[&id], request).await?;
    }
    Err("its coordinator does not take the offsets".to_owned())
}
