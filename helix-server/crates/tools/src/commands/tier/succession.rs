//! Tells production's history from that of a drill or a predecessor, and chooses what to attach. Pure.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ids::ClusterId;
use helix_replication::controller::image::attachments::Folder;
use helix_replication::tier::marks::MAX_PAUSE;

use super::found::Found;
use crate::commands::input::time;

/// The last signs of two clusters that end together are at most this far apart.
const SAME_TIME_MS: i64 = 2 * MAX_PAUSE.as_millis() as i64;

/// A cluster that has written to the store.
pub(super) struct Writer {
    pub(super) cluster: ClusterId,
    pub(super) owner: ClusterId,
    /// Its last sign of life, by the store's clock.
    pub(super) seen_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Current,
    /// This cluster owns the history, and has attached it.
    Continued(ClusterId),
    /// It was attached from a cluster that went on, or that another one has taken over.
    Drill,
    /// It was attached without a takeover, by a drill or by a successor.
    Borrowed,
}

/// The key of a folder in a map.
type Place = ([u8; 16], u64);

const fn place(folder: Folder) -> Place {
    (*folder.cluster.as_bytes(), folder.group.0)
}

struct Evidence<'a> {
    writers: &'a [Writer],
    /// The end of each description.
    ends: BTreeMap<Place, i64>,
    /// The folders that their owner has attached.
    continued: BTreeSet<Place>,
}

impl Evidence<'_> {
    fn writer(&self, cluster: ClusterId) -> Option<&Writer> {
        self.writers.iter().find(|it| it.cluster == cluster)
    }

    fn owner(&self, cluster: ClusterId) -> ClusterId {
        self.writer(cluster).map_or(cluster, |it| it.owner)
    }

    fn heir(&self, cluster: ClusterId) -> ClusterId {
        self.writers.iter().fold(cluster, |cluster, _| self.owner(cluster))
    }

    fn standing(&self, found: &Found) -> Standing {
        let (owner, is_continued) = (self.owner(found.cluster), |it| self.continued.contains(&place(it)));
        // A cluster may have attached only a lost partition of a topic that it still has.
        if found.folders().any(is_continued) && (owner != found.cluster || found.folders().all(is_continued))
        {
            return Standing::Continued(owner);
        }
        let sources =
            found.attachments().filter_map(|it| it.origins.iter().rfind(|it| it.0.cluster != found.cluster));
        let borrowed =
            Vec::from_iter(sources.filter(|it| self.heir(it.0.cluster) != self.heir(found.cluster)));
        if borrowed.iter().any(|source| self.went_on(**source, found.cluster)) {
            Standing::Drill
        } else if borrowed.is_empty() {
            Standing::Current
        } else {
            Standing::Borrowed
        }
    }

    /// Whether the cluster of this origin was not replaced by the one that has attached it.
    fn went_on(&self, (folder, attached_end): (Folder, i64), borrower: ClusterId) -> bool {
        let [seen_ms, borrower_ms] = [folder.cluster, borrower].map(|it| self.writer(it)?.seen_ms);
        let has_grown = self.ends.get(&place(folder)).is_some_and(|end| *end > attached_end);
        let allowed_ms = if has_grown { SAME_TIME_MS } else { 0 };
        let has_outlived =
            seen_ms.zip(borrower_ms).is_some_and(|(seen_ms, other_ms)| seen_ms + allowed_ms > other_ms);
        has_outlived || self.owner(folder.cluster) != folder.cluster
    }
}

/// Sets the standing and the heir of each history.
pub(super) fn judge(all: &mut [Found], writers: &[Writer]) {
    let parts = all.iter().flat_map(|it| it.partitions.values());
    let ends = parts.map(|it| (place(it.folder), it.attachment.end())).collect();
    let mut evidence = Evidence { writers, ends, continued: BTreeSet::new() };
    for found in &*all {
        for part in found.partitions.values() {
            let origins = part.attachment.described_origins().map(|(folder, _)| folder);
            let owned =
                origins.filter(|it| *it != part.folder && evidence.owner(it.cluster) == found.cluster);
            let places = Vec::from_iter(owned.map(place));
            evidence.continued.extend(places);
        }
    }
    for found in &mut *all {
        (found.standing, found.heir) = (evidence.standing(found), evidence.heir(found.cluster));
        found.seen_ms = evidence.writer(found.cluster).and_then(|it| it.seen_ms);
    }
    // The empty topics of a drill were attached or restored too, but had no history to show it.
    let drills = all.iter().filter(|it| it.standing == Standing::Drill);
    let drills = BTreeSet::from_iter(drills.map(|it| *it.cluster.as_bytes()));
    for found in all.iter_mut().filter(|it| !it.has_records() && drills.contains(it.cluster.as_bytes())) {
        found.standing = Standing::Drill;
    }
}

/// The histories that a successor gets if it names no cluster: those of one cluster and its predecessors.
pub(super) fn of_production(mut all: Vec<Found>) -> Result<Vec<Found>, String> {
    let several = several(&all);
    all.retain(|it| matches!(it.standing, Standing::Current | Standing::Borrowed));
    if all.iter().any(|it| it.heir != all[0].heir) {
        return Err(several);
    }
    let mut by_name = BTreeMap::<String, Found>::new();
    for found in all {
        let rank = |it: &Found| (it.has_records(), it.cluster == it.heir);
        match by_name.get(&found.topic.name) {
            Some(twin) if twin.has_records() && found.has_records() => {
                return Err(format!(
                    "the clusters {} and {} each have their own topic {}: choose one with --cluster",
                    twin.cluster, found.cluster, found.topic.name
                ));
            }
            Some(twin) if rank(twin) >= rank(&found) => {}
            _ => drop(by_name.insert(found.topic.name.clone(), found)),
        }
    }
    Ok(by_name.into_values().collect())
}

fn several(all: &[Found]) -> String {
    let mut notes = BTreeMap::new();
    for found in all {
        let (_, note) = notes.entry(found.cluster.to_string()).or_insert((found.seen_ms, ""));
        match found.standing {
            Standing::Drill => *note = "; a drill",
            Standing::Borrowed => *note = "; it has attached history without --take-over, as a drill does",
            Standing::Current | Standing::Continued(_) => {}
        }
    }
    let flags = String::from_iter(notes.iter().map(|(cluster, (seen_ms, note))| {
        let seen = seen_ms.map_or("unknown".to_owned(), time::format);
        format!("\n  --cluster {cluster} (last seen running: {seen}{note})")
    }));
    format!(
        "the store has the history of several clusters: see `helix-server tier list`, and add one of{flags}"
    )
}

#[cfg(test)]
mod tests {
    use super::super::found::assemble;
    use super::super::found::tests::{cluster, described, folder};
    use super::*;

    /// Cluster 1 has 20 offsets. Each writer has its owner and its last mark in seconds.
    fn chosen(second: &[(Folder, i64)], writers: [(u8, i64); 2]) -> Result<Vec<u8>, String> {
        let mut all = assemble(cluster(1), vec![described(1, &[(folder(1, 5), 20)])]);
        all.extend(assemble(cluster(2), vec![described(2, second)]));
        let writer = |(number, (owner, seen_s)): (u8, (u8, i64))| Writer {
            cluster: cluster(number),
            owner: cluster(owner),
            seen_ms: Some(seen_s * 1000),
        };
        judge(&mut all, &Vec::from_iter((1..).zip(writers).map(writer)));
        Ok(of_production(all)?.iter().map(|it| it.cluster.as_bytes()[0]).collect())
    }

    #[test]
    fn a_drill_is_left_out_only_if_production_went_on() {
        let attached_at = |end| [(folder(1, 5), end), (folder(2, 1), 99)];
        assert_eq!(chosen(&attached_at(20), [(1, 900), (2, 100)]), Ok(vec![1]), "an idle topic");
        assert_eq!(chosen(&attached_at(10), [(1, 90), (2, 100)]), Ok(vec![1]), "both were lost together");
        for (end, seen_s) in [(20, 90), (10, 10)] {
            let refusal = chosen(&attached_at(end), [(1, seen_s), (2, 100)]).unwrap_err();
            assert!(refusal.contains("without --take-over"), "it may be the successor: {refusal}");
        }
    }

    #[test]
    fn only_a_topic_that_has_attached_a_history_continues_it() {
        let taken_over = [(2, 900), (2, 100)];
        assert_eq!(chosen(&[(folder(1, 5), 20), (folder(2, 1), 20)], taken_over), Ok(vec![2]));
        assert_eq!(chosen(&[(folder(2, 1), 0)], taken_over), Ok(vec![1]));
        assert!(chosen(&[(folder(2, 1), 3)], taken_over).unwrap_err().contains("their own topic clicks"));
    }
}
