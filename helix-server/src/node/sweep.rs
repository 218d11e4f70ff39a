//! Deletes the objects of deleted records and topics. Only the leader of the metadata does.
//!
//! A power failure can take a log start back. So it counts only if the same leadership reports it twice, an
//! interval apart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use helix_raft::{GroupId, Term, planted};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::broker::tiering::LogStarts;
use crate::controller::commands::METADATA_GROUP;
use crate::store::StoreError;
use crate::tier::object::parse_name;
use crate::tier::remote::{PATIENCE, watched};

/// A sweeping node leaves this many marks in the store in each interval, so that a copy of its cluster sees it.
const MARKS: u32 = 6;
const CLONE: &str =
    "another cluster with this id uses the store: stop the one that runs on copied data directories";

const OTHER_STORE: &str = "this node doesn't see what the leader of the metadata writes to the store: give all nodes the same one, and check its mount";
const UNDELETED: &str = "can't list or delete them in";

struct Sweep<'a> {
    broker: &'a Broker,
    /// How the names of this process's marks begin.
    mark: String,
}

pub(super) async fn run(broker: Arc<Broker>) {
    let tier = broker.tier();
    if !tier.remote.exists() {
        return;
    }
    let sweep = Sweep {
        broker: &broker,
        mark: format!("{}/sweepers/{:016x}-", tier.remote.cluster, broker.env().random_u64()),
    };
    loop {
        match sweep.term() {
            Some(term) => sweep
                .note(sweep.once(term).await.err().map(|why| format!("old objects are not deleted: {why}"))),
            None => sweep.follow_marks().await,
        }
        sweep.rest().await;
    }
}

impl Sweep<'_> {
    /// The term in which this node leads the metadata.
    fn term(&self) -> Option<Term> {
        let leads = self.broker.tier().has_level()
            && self.broker.live_leader(METADATA_GROUP) == Some(self.broker.node());
        self.broker.leaders().get(METADATA_GROUP).filter(|_| leads).map(|it| it.term)
    }

    fn pause(&self) -> Duration {
        Duration::from_millis(self.broker.config().remote().sweep_interval_ms) / MARKS
    }

    async fn rest(&self) {
        tokio::time::sleep(self.pause().min(Duration::from_secs(10))).await;
    }

    /// Until this node leads. It has the leader's store only if new marks appear there.
    async fn follow_marks(&self) {
        let (mut known, mut changed_at, mut due) = (Vec::new(), Instant::now(), Instant::now());
        while self.term().is_none() {
            if !self.broker.tier().has_level() {
                changed_at = Instant::now();
            } else if Instant::now() >= due {
                let listed = self.list("sweepers", |_| true).await.map(|marks| {
                    if marks != known {
                        (known, changed_at) = (marks, Instant::now());
                    }
                });
                let patience =
                    3 * PATIENCE + if known.is_empty() { Duration::ZERO } else { MARKS * self.pause() };
                let error = listed
                    .err()
                    .map(String::from)
                    .or_else(|| (changed_at.elapsed() > patience).then(|| OTHER_STORE.to_owned()));
                if error.is_none() && !known.is_empty() {
                    due = Instant::now() + self.pause();
                }
                self.note(error);
            }
            self.rest().await;
        }
    }

    fn note(&self, error: Option<String>) {
        let mut known = self.broker.tier().sweep_error.lock();
        if let Some(error) = error.as_ref().filter(|_| known.is_none()) {
            tracing::warn!("{error}");
        }
        *known = error;
    }

    async fn once(&self, term: Term) -> Result<(), String> {
        let remote = &self.broker.tier().remote;
        let old_marks = watched(self.list("sweepers", |_| true), |slow| self.note(Some(slow))).await?;
        let folder = format!("{}/segments", remote.cluster);
        let folders = remote.call(|store| async move { store.folders(&folder).await }).await?;
        let groups = BTreeSet::from_iter(
            folders.iter().filter_map(|it| it.rsplit('/').next()?.parse().ok().map(GroupId)),
        );
        let (deleted, first) = (self.deleted(&groups), self.broker.log_starts(&groups).await);
        for _ in 0..MARKS {
            remote
                .put(format!("{}{:016x}", self.mark, self.broker.env().random_u64()), vec!["helix".into()])
                .await?;
            // An outage is over. Whether the other errors last shows only at the end.
            self.broker
                .tier()
                .sweep_error
                .lock()
                .take_if(|it| !it.contains(CLONE) && !it.contains(UNDELETED));
            tokio::time::sleep(self.pause()).await;
            if self.term() != Some(term) {
                return Ok(());
            }
        }
        let marks = self.list("sweepers", |_| true).await?;
        let has_clone =
            marks.iter().any(|it| !it.starts_with(&self.mark) && old_marks.binary_search(it).is_err());
        self.delete(old_marks).await?;
        if has_clone && !planted("clone-sweeps") {
            return Err(CLONE.to_owned());
        }
        self.delete_below(first).await?;
        for group in self.deleted(&deleted) {
            let folder = format!("{}/segments/{}", remote.cluster, group.0);
            remote
                .call(|store| async move { store.delete_folder(&folder).await })
                .await
                .map_err(|it| undeleted(&it))?;
        }
        Ok(())
    }

    /// Outdated metadata never shows a partition as deleted that exists.
    fn deleted(&self, groups: &BTreeSet<GroupId>) -> BTreeSet<GroupId> {
        let image = self.broker.image();
        let live = BTreeSet::from_iter(image.topics().flat_map(|topic| &topic.partitions).map(|it| it.group));
        groups.difference(&live).copied().filter(|group| image.was_allocated(*group)).collect()
    }

    async fn delete_below(&self, first: LogStarts) -> Result<(), String> {
        if first.is_empty() {
            return Ok(());
        }
        // The second answers follow the listing, so no listed object is of a later leadership.
        let starts = first.clone();
        let mut names =
            self.list("segments", move |name| is_below(name, &starts)).await.map_err(|it| undeleted(&it))?;
        let groups = names.iter().filter_map(|name| Some(parse_name(name)?.0)).collect();
        let lasting = lasting(first, &self.broker.log_starts(&groups).await);
        names.retain(|name| is_below(name, &lasting));
        self.delete(names).await
    }

    async fn list(
        &self,
        folder: &str,
        is_wanted: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Result<Vec<String>, StoreError> {
        let remote = &self.broker.tier().remote;
        let folder = format!("{}/{folder}", remote.cluster);
        let listed =
            remote.call(|store| async move { store.list_where(&folder, None, is_wanted).await }).await?;
        Ok(listed.into_iter().map(|(name, _)| name).collect())
    }

    async fn delete(&self, names: Vec<String>) -> Result<(), String> {
        self.broker
            .tier()
            .remote
            .call(|store| async move { store.delete(names).await })
            .await
            .map_err(|it| undeleted(&it))
    }
}

fn undeleted(error: &StoreError) -> String {
    format!("{UNDELETED} {error}")
}

fn is_below(name: &str, starts: &LogStarts) -> bool {
    parse_name(name).is_some_and(|(group, end)| starts.get(&group).is_some_and(|(_, start)| end <= *start))
}

/// The first answers that the second ones confirm.
fn lasting(mut first: LogStarts, second: &LogStarts) -> LogStarts {
    first.retain(|group, (epoch, start)| {
        second
            .get(group)
            .is_some_and(|now| (now.0 == *epoch || planted("swept-across-terms")) && now.1 >= *start)
    });
    first
}

#[test]
fn only_a_log_start_that_one_leadership_repeats_deletes_objects() {
    let first = LogStarts::from_iter((1..=4).map(|group| (GroupId(group), (7, 100))));
    let second =
        [(1, (7, 500)), (2, (8, 100)), (3, (7, 50)), (5, (7, 100))].map(|(group, it)| (GroupId(group), it));
    let starts = lasting(first, &second.into());
    let goes = |group: u64, end: i64| is_below(&format!("id/segments/{group}/{end:020}-{:016x}", 9), &starts);
    assert_eq!([1, 2, 3, 4, 5].map(|group| goes(group, 100)), [true, false, false, false, false]);
    assert!(!goes(1, 101) && !is_below("id/segments/1/2-notes.txt", &starts));
}
