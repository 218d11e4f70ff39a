//! The objects of one topic: a full copy, and what each round has added. Pure.

use helix_platform::ops::reports::losses::{Extent, in_gaps};
use helix_platform::ops::reports::mirror_fields::MirrorReport;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::mirror::topics::facts::{Facts, Stored};

pub(super) const FOLDER: &str = "chains";
/// A small object costs a restore as much as one of this size.
const MIN_OBJECT_WEIGHT: u64 = 64 << 10;
/// Without it, a small idle topic would be copied again every hour.
const FREE_WEIGHT: u64 = 1 << 20;
const MIN_AGE_MS: i64 = 3_600_000;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Chain {
    first_round: u64,
    id: u64,
    begun_ms: i64,
    /// The id of each run of objects, and their number.
    runs: Vec<(u64, u32)>,
    /// Only then does the last run grow. After a restart or a failure, an upload may still be on its way.
    #[serde(skip)]
    pub(super) has_open_run: bool,
    /// What failed uploads may have left in the store.
    #[serde(skip)]
    pub(super) orphans: Vec<String>,
    /// Since when the responses have had no records.
    #[serde(skip)]
    pub(super) silent_since: Option<Instant>,
    pub(crate) bytes: u64,
    weight: u64,
    pub(crate) parts: Vec<Part>,
}

/// One partition.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(super) facts: Facts,
    /// The chain has what the partition had at this time.
    pub(super) saved_ms: Option<i64>,
    /// The last round stopped at an open transaction.
    pub(super) is_held_up: bool,
}

impl Part {
    pub(super) fn stored(&self) -> Stored {
        let report = MirrorReport { log_start: self.start, end: self.end, ..MirrorReport::default() };
        Stored { report, facts: self.facts.clone() }
    }
}

/// The round in which the chain of this folder began. `None` if it is no chain.
pub(super) fn first_round(folder: &str) -> Option<u64> {
    let (round, id) = folder.rsplit_once('/')?.1.split_once('-')?;
    let chain = Chain::new(round.parse().ok()?, u64::from_str_radix(id, 16).ok()?, 0);
    (chain.folder() == folder).then_some(chain.first_round)
}

impl Chain {
    pub(super) fn new(first_round: u64, id: u64, begun_ms: i64) -> Self {
        Self { first_round, id, begun_ms, ..Self::default() }
    }

    /// Adds empty partitions: the tiered history may have some that are newer than the backup.
    pub(crate) fn widen(&mut self, partitions: usize) {
        let empty = Part { saved_ms: self.saved_ms(), ..Part::default() };
        self.parts.resize(partitions.max(self.parts.len()), empty);
    }

    pub(super) fn folder(&self) -> String {
        format!("{FOLDER}/{}-{:016x}", self.first_round, self.id)
    }

    fn object(&self, run: u64, number: u32) -> String {
        format!("{}/{run:016x}-{number}", self.folder())
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = String> {
        self.runs
            .iter()
            .flat_map(move |(run, count)| (0..*count).map(move |number| self.object(*run, number)))
    }

    /// Returns the name of the object.
    pub(super) fn add(&mut self, bytes: u64, random: u64) -> String {
        let (run, number) = self.runs.pop_if(|_| self.has_open_run).unwrap_or((random, 0));
        self.runs.push((run, number + 1));
        self.has_open_run = true;
        self.bytes += bytes;
        self.weight += bytes.max(MIN_OBJECT_WEIGHT);
        self.object(run, number)
    }

    /// Takes back the objects that were added since.
    pub(super) fn return_to(&mut self, before: Self) {
        let orphans = self.objects().skip(before.objects().count()).collect();
        *self = Self { orphans, has_open_run: false, ..before };
    }

    pub(crate) fn is_held_up(&self) -> bool {
        self.parts.iter().any(|part| part.is_held_up)
    }

    pub(crate) fn offsets(&self) -> i64 {
        self.parts.iter().map(|part| part.end - part.start).sum()
    }

    /// The same without the gaps in these extents of its partitions.
    pub(crate) fn offsets_without_gaps(&self, extents: &[Extent]) -> i64 {
        let gaps =
            self.parts.iter().zip(extents).map(|(part, it)| in_gaps(&it.losses, &(part.start..part.end)));
        self.offsets() - gaps.sum::<i64>()
    }

    pub(crate) fn saved_ms(&self) -> Option<i64> {
        self.parts.iter().map(|part| part.saved_ms).min().flatten()
    }

    /// The cluster has lost records that the chain has, so their histories differ.
    pub(super) fn is_cut_off(&self) -> bool {
        self.parts.iter().any(|part| part.facts.trouble.is_some())
    }

    fn is_doubtful(&self) -> bool {
        self.parts.iter().any(|part| part.stored().is_doubtful())
    }

    pub(super) fn is_worn(&self, topic_bytes: Option<u64>, now_ms: i64) -> bool {
        let is_heavy = topic_bytes.is_some_and(|bytes| self.weight > 2 * bytes + FREE_WEIGHT);
        (is_heavy || self.is_doubtful()) && self.saved_ms().is_some() && now_ms - self.begun_ms >= MIN_AGE_MS
    }

    pub(super) fn has_caught_up_with(&self, old: &Self) -> bool {
        let mut pairs = self.parts.iter().zip(&old.parts);
        self.saved_ms().is_some()
            && pairs.all(|(new, old)| new.saved_ms >= old.saved_ms || new.end >= old.end)
    }

    /// Why a restore would not give the topic as it was.
    pub(crate) fn flaw(&self) -> Option<&'static str> {
        match self.saved_ms() {
            None => Some("unfinished: not all its partitions have been copied whole yet"),
            Some(_) => self.is_doubtful().then_some("doubtful: the backup was behind for longer than delete.retention.ms, so deleted keys may return"),
        }
    }
}
