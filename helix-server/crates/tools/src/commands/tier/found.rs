//! Puts the descriptions of partitions together into the histories of topics. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use helix_broker::recovery::gap_rules::{Known, PERIODS_MS, Pace};
use helix_platform::ids::ClusterId;
use helix_platform::ops::reports::losses::{Extent, Extents, Lost, outside_gaps};
use helix_platform::ordered::OrderBy;
use helix_replication::controller::image::attachments::{Attachment, Folder};
use helix_replication::partition::tier::history::History;
use helix_replication::tier::description::Topic;

use super::succession::Standing;

/// The history of a topic.
pub(crate) struct Found {
    pub(crate) cluster: ClusterId,
    /// As its newest description has it.
    pub(crate) topic: Topic,
    pub(crate) written_ms: i64,
    pub(crate) partitions: BTreeMap<u32, Part>,
    /// The name means another history of the same cluster.
    pub(crate) is_hidden: bool,
    pub(crate) standing: Standing,
    /// The last of the clusters that have taken over from this one, or this one.
    pub(super) heir: ClusterId,
    /// The last sign of life of its cluster.
    pub(super) seen_ms: Option<i64>,
}

pub(crate) struct Part {
    /// The one with its description.
    pub(super) folder: Folder,
    pub(super) start: i64,
    pub(crate) bytes: u64,
    pub(super) newest_ms: Option<i64>,
    pub(crate) attachment: Attachment,
    /// Where it ends if no object is missing.
    described_end: i64,
    /// See [`Pace::counts`].
    newest_counts: [i64; 3],
    /// Those of earlier losses.
    gaps: Vec<Lost>,
}

pub(super) struct Described {
    pub(super) topic: Topic,
    pub(super) partition: u32,
    pub(super) written_ms: i64,
    pub(super) part: Part,
}

impl Part {
    pub(super) fn of(folder: Folder, attachment: Attachment, history: &History, gaps: Vec<Lost>) -> Self {
        let newest_ms = history.segments.iter().map(|it| it.written_ms).max();
        let count = |period_ms: i64| {
            let newest = history
                .segments
                .iter()
                .filter(|it| Some(it.written_ms.saturating_add(period_ms)) > newest_ms);
            // A mirror of a compacted topic has offsets without bytes.
            newest.map(|it| outside_gaps(&gaps, it.start..it.end).min(it.bytes.cast_signed())).sum()
        };
        Self {
            described_end: attachment.end(),
            newest_counts: PERIODS_MS.map(count),
            gaps,
            folder,
            start: history.log_start,
            bytes: history.segments.iter().map(|it| it.bytes).sum(),
            newest_ms,
            attachment,
        }
    }

    fn highest_offset(&self) -> i64 {
        self.gaps.iter().map(|it| it.gap.end).fold(self.described_end, i64::max)
    }

    /// Lets it end where `before` does.
    pub(super) fn cut(&mut self, before: Self) {
        (self.bytes, self.newest_ms, self.attachment) = (before.bytes, before.newest_ms, before.attachment);
    }
}

impl Found {
    /// The value of `--history`. The number of any of its folders would do.
    pub(super) fn number(&self) -> u64 {
        self.folders().map(|it| it.group.0).min().unwrap_or(0)
    }

    pub(super) fn folders(&self) -> impl Iterator<Item = Folder> {
        self.partitions.values().map(|it| it.folder)
    }

    pub(crate) fn attachments(&self) -> impl Iterator<Item = &Attachment> {
        self.partitions.values().map(|it| &it.attachment)
    }

    pub(super) fn is_set_aside(&self) -> bool {
        self.folders().all(Folder::is_set_aside)
    }

    pub(crate) fn has_records(&self) -> bool {
        self.partitions.values().any(|it| it.bytes > 0)
    }

    /// Those of the partitions that have gaps.
    pub(super) fn extents(&self) -> Extents {
        let with_gaps = self.partitions.iter().filter(|(_, it)| !it.gaps.is_empty());
        with_gaps
            .map(|(number, it)| (*number, Extent { end: it.described_end, losses: it.gaps.clone() }))
            .collect()
    }

    /// How far each partition may have got, here or in one of the `others` that has attached it.
    pub(super) fn known(&self, others: &[Self], now_ms: i64) -> impl Iterator<Item = Known> {
        let seen_ms = self.seen_ms.unwrap_or(self.written_ms);
        let largest_sibling = self.partitions.values().map(|it| it.described_end).max().unwrap_or(0);
        (0..self.topic.partitions).map(move |number| {
            let part = self.partitions.get(&number);
            let continues =
                |other: &&Part| other.attachment.folders().any(|it| part.is_some_and(|own| own.folder == it));
            let successors = others.iter().filter_map(|it| it.partitions.get(&number)).filter(continues);
            let pace = |it: &Part| Pace {
                counts: it.newest_counts,
                idle_ms: it.newest_ms.map_or(0, |ms| seen_ms.saturating_sub(ms)),
                age_ms: now_ms - seen_ms,
            };
            Known {
                from: part.map_or(0, |it| it.attachment.end()),
                offsets: successors.chain(part).map(Part::highest_offset).collect(),
                expected: part.map(|it| pace(it).expected()),
                largest_sibling,
                ..Known::default()
            }
        })
    }

    fn add(&mut self, Described { topic, partition, written_ms, part }: Described) {
        self.partitions.insert(partition, part);
        if (topic.partitions, written_ms) > (self.topic.partitions, self.written_ms) {
            (self.topic, self.written_ms) = (topic, written_ms);
        }
    }
}

/// By name. Of several descriptions of a partition, the current one goes to the first history of its topic.
pub(super) fn assemble(cluster: ClusterId, mut described: Vec<Described>) -> Vec<Found> {
    // A topic or partition that was created later has a higher group id. What is set aside has a random one.
    described.order_by_key(|it| match it.part.folder.is_set_aside() {
        false => Reverse((1, it.part.folder.group.0 as i64)),
        true => Reverse((0, it.written_ms)),
    });
    let mut by_name = BTreeMap::<String, Vec<Found>>::new();
    for it in described {
        let rivals = by_name.entry(it.topic.name.clone()).or_default();
        // A topic that lacks a partition which is set aside doesn't get it back.
        let fits = |found: &Found| {
            found.topic.id == it.topic.id
                && !found.partitions.contains_key(&it.partition)
                && (it.partition < found.topic.partitions
                    || it.part.folder.is_set_aside() == found.is_set_aside())
        };
        let at = rivals.iter().position(fits).unwrap_or(rivals.len());
        if at == rivals.len() {
            rivals.push(Found {
                cluster,
                topic: it.topic.clone(),
                written_ms: it.written_ms,
                partitions: BTreeMap::new(),
                is_hidden: true,
                standing: Standing::Current,
                heir: cluster,
                seen_ms: None,
            });
        }
        rivals[at].add(it);
    }
    by_name.values_mut().for_each(|rivals| show_one(rivals));
    by_name.into_values().flatten().collect()
}

/// A topic that was created again hides the deleted one. But nobody has deleted what is set aside, so an
/// empty topic doesn't hide that.
fn show_one(rivals: &mut [Found]) {
    let set_aside = rivals.iter().position(|it| it.is_set_aside() && it.has_records());
    let shown = set_aside.filter(|_| !rivals[0].has_records()).unwrap_or(0);
    rivals[shown].is_hidden = false;
}

#[cfg(test)]
pub(super) mod tests {
    use helix_platform::ids::GroupId;
    use uuid::Uuid;

    use super::*;

    pub(in crate::commands::tier) fn cluster(number: u8) -> ClusterId {
        ClusterId::from_bytes([number; 16])
    }

    pub(in crate::commands::tier) fn folder(of: u8, group: u64) -> Folder {
        Folder { cluster: cluster(of), group: GroupId(group) }
    }

    /// The only partition of a topic `clicks`. It has a byte for each offset.
    pub(in crate::commands::tier) fn described(topic_id: u128, origins: &[(Folder, i64)]) -> Described {
        let (folder, end) = origins[origins.len() - 1];
        let (name, id) = ("clicks".to_owned(), Uuid::from_u128(topic_id));
        let topic = Topic { name, id, partitions: 1, replication_factor: 1, configs: BTreeMap::new() };
        let attachment = Attachment { origins: origins.to_vec() };
        let part = Part {
            folder,
            start: 0,
            bytes: end as u64,
            newest_ms: None,
            attachment,
            described_end: end,
            newest_counts: [0; 3],
            gaps: Vec::new(),
        };
        Described { topic, partition: 0, written_ms: 0, part }
    }

    #[test]
    fn a_partition_that_is_set_aside_is_no_part_of_a_topic_that_lacks_it() {
        let mut added = Described { partition: 1, ..described(1, &[(Folder::set_aside(cluster(1), 7), 4)]) };
        added.topic.partitions = 2;
        let found = assemble(cluster(1), vec![described(1, &[(folder(1, 5), 10)]), added]);
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| (it.topic.partitions, it.is_hidden))),
            [(1, false), (2, true)]
        );
    }

    #[test]
    fn a_name_means_the_newest_topic_unless_that_is_empty_and_history_is_set_aside() {
        let shown_end = |older: Folder, topic_id, newer_end| {
            let all = vec![described(1, &[(older, 10)]), described(topic_id, &[(folder(1, 6), newer_end)])];
            let found = assemble(cluster(1), all);
            assert_eq!(found.len(), 2);
            Vec::from_iter(
                found.iter().filter(|it| !it.is_hidden).map(|it| it.partitions[&0].attachment.end()),
            )
        };
        let (deleted, set_aside) = (folder(1, 5), Folder::set_aside(cluster(1), 7));
        assert_eq!([shown_end(deleted, 2, 0), shown_end(set_aside, 2, 0)], [[0], [10]]);
        assert_eq!([shown_end(set_aside, 2, 3), shown_end(set_aside, 1, 3)], [[3], [3]]);
    }
}
