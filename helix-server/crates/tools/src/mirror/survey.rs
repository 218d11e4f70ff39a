//! Compares the ends of mirrors with those of their sources. It needs no running copier.

use std::collections::BTreeMap;

use helix_platform::ops::reports::losses::{Lost, outside_gaps};
use helix_platform::ordered::CollectOrdered;

use super::lookups::{Bound, EpochEnds, Found, Lookup, Reports};
use super::site::{Listings, Site, Sites};
use super::topics::facts::Stored;
use super::topics::listing::{Listed, Listing};
use super::topics::settings::is_purged;
use crate::client::topics::TopicPartition;

const DOUBT: &str = "the copier was behind for longer than delete.retention.ms, so deleted keys may remain: run `mirror verify`";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Copying,
    /// By an open transaction.
    Blocked,
    Doubtful,
    Stopped,
    Promoted,
}

impl State {
    pub(crate) const ALL: [Self; 5] =
        [Self::Copying, Self::Blocked, Self::Doubtful, Self::Stopped, Self::Promoted];

    pub(crate) const fn word(self) -> &'static str {
        ["copying", "blocked", "doubtful", "stopped", "promoted"][self as usize]
    }
}

/// A partition. What is unknown is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) state: State,
    pub(crate) reason: Option<String>,
    pub(crate) start: Option<i64>,
    /// The offset after the last copied record.
    pub(crate) end: Option<i64>,
    pub(crate) source: Option<SourceBounds>,
    /// What recoveries have lost in the source.
    pub(crate) source_losses: Vec<Lost>,
    /// A copier has written to it.
    pub(crate) has_begun: bool,
    /// Its offsets are known to mean the same records in both clusters.
    pub(super) has_same_history: bool,
    pub(super) loss: Option<Loss>,
}

/// The source lacks records that the mirror has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    /// A node that lags would show the same.
    Suspected,
    Certain,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SourceBounds {
    pub(crate) start: i64,
    pub(crate) stable_end: i64,
    pub(crate) end: i64,
}

pub(crate) type Survey = BTreeMap<TopicPartition, Line>;

impl Line {
    /// The offsets that only the source has, without its gaps.
    pub(crate) fn lag(&self) -> Option<i64> {
        self.source_offsets_from(self.end?)
    }

    pub(crate) fn source_offsets_from(&self, offset: i64) -> Option<i64> {
        self.source.map(|source| outside_gaps(&self.source_losses, offset.max(source.start)..source.end))
    }

    fn with(self, state: State, reason: impl Into<String>) -> Self {
        Self { state, reason: Some(reason.into()), ..self }
    }
}

/// The source is no longer the one that the mirrors know.
pub(super) fn stop_all(survey: &mut Survey, reason: &str) {
    for line in survey.values_mut().filter(|it| it.state != State::Promoted) {
        if line.state != State::Stopped {
            (line.state, line.reason) = (State::Stopped, Some(reason.to_owned()));
        }
        line.has_same_history = false;
    }
}

/// What the source says.
struct Answers<'a> {
    listing: &'a Listing,
    starts: Found<i64>,
    ends: Found<i64>,
    stable_ends: Found<i64>,
    epoch_ends: Found<(i32, i64)>,
}

type Mirrors = BTreeMap<TopicPartition, Result<Stored, String>>;

/// The mirrors of the source, promoted or not. If it can't be reached, all mirrors.
pub(crate) async fn survey(sites: &mut Sites, listings: &Listings) -> Survey {
    let mirrors = mirrors(&mut sites.helix, listings).await;
    let answers = match listings.source() {
        Ok(source) => Ok(Answers::ask(&mut sites.source, source, &mirrors).await),
        Err(error) => Err(error),
    };
    let lines = mirrors.into_iter().map(|(partition, stored)| {
        let stored =
            stored.map(|stored| line(&partition, &listings.helix.topics[&partition.0], &stored, &answers));
        (partition, stored.unwrap_or_else(|error| Line::default().with(State::Stopped, error)))
    });
    lines.collect_map()
}

async fn mirrors(helix: &mut Site, Listings { source, helix: listing }: &Listings) -> Mirrors {
    let source = source.as_ref().ok();
    let topics = listing.user_topics().filter(|(name, topic)| {
        source.is_none_or(|it| it.feeds(topic) || (topic.source.is_none() && it.topics.contains_key(*name)))
    });
    let topics = Vec::from_iter(topics);
    let partitions = Vec::from_iter(topics.iter().flat_map(|(name, topic)| topic.partitions(name)));
    let reports = Reports.at(helix, listing, &partitions).await;
    let mut mirrors = Mirrors::new();
    for (name, topic) in topics {
        let read = |it| {
            let stored = reports.of(&it).and_then(Stored::read);
            (it, stored)
        };
        let mut stored = Vec::from_iter(topic.partitions(name).map(read));
        let original = source.and_then(|it| match topic.source {
            Some(_) => it.original(name, topic).ok(),
            None => it.topics.get(name),
        });
        if topic.source.is_none() {
            if !may_be_promoted(stored.iter().map(|(_, it)| it), original) {
                continue;
            }
            // Further partitions were added only here.
            stored.truncate(original.map_or(usize::MAX, |it| it.leaders.len()));
        }
        let lacking = original.into_iter().flat_map(|it| it.partitions(name)).skip(stored.len());
        mirrors.extend(stored.into_iter().chain(lacking.map(|it| (it, Ok(Stored::default())))));
    }
    mirrors
}

/// Whether a writable topic was a mirror of `original`, or no partition can tell.
fn may_be_promoted<'a>(
    partitions: impl Iterator<Item = &'a Result<Stored, String>>,
    original: Option<&Listed>,
) -> bool {
    let mut known = partitions.flatten().peekable();
    known.peek().is_none()
        || known
            .any(|it| it.report.note.is_some() && original.is_none_or(|topic| topic.id == it.facts.source_id))
}

impl<'a> Answers<'a> {
    async fn ask(site: &mut Site, listing: &'a Listing, mirrors: &Mirrors) -> Self {
        let all = Vec::from_iter(mirrors.keys().cloned());
        let starts = Bound::LogStart.at(site, listing, &all).await;
        // A silent node is asked only once.
        let mut all = Vec::from_iter(all.into_iter().filter(|it| starts.of(it).is_ok()));
        let epoch = |it: &TopicPartition| {
            Some((it.clone(), (listing.leader(it)?.epoch, mirrors[it].as_ref().ok()?.epoch()?)))
        };
        let epochs = EpochEnds(all.iter().filter_map(epoch).collect_map());
        let epoch_ends = epochs.at(site, listing, &epochs.partitions()).await;
        let ends = Bound::HighWatermark.at(site, listing, &all).await;
        all.retain(|it| {
            mirrors[it].as_ref().is_ok_and(|stored| ends.of(it).is_ok_and(|end| *end > stored.report.end))
        });
        Self {
            listing,
            starts,
            ends,
            epoch_ends,
            stable_ends: Bound::LastStable.at(site, listing, &all).await,
        }
    }

    fn bounds(&self, partition: &TopicPartition, mirror_end: i64) -> Result<SourceBounds, String> {
        let (start, end) = (*self.starts.of(partition)?, *self.ends.of(partition)?);
        let stable_end = if end > mirror_end { end.min(*self.stable_ends.of(partition)?) } else { end };
        Ok(SourceBounds { start, stable_end, end })
    }
}

fn line(
    partition: &TopicPartition,
    topic: &Listed,
    stored: &Stored,
    answers: &Result<Answers<'_>, String>,
) -> Line {
    let (end, answers) = (stored.report.end, answers.as_ref().map_err(Clone::clone));
    let original = answers.as_ref().ok().and_then(|it| it.listing.any_named(&partition.0));
    let mut line = Line {
        source_losses: original.map(|it| it.extent(partition.1).losses.clone()).unwrap_or_default(),
        start: Some(stored.report.log_start),
        end: Some(end),
        has_begun: stored.report.note.is_some(),
        ..Line::default()
    };
    if topic.source.is_none() {
        line.source = answers.and_then(|it| it.bounds(partition, end)).ok();
        let stranded = format!(
            "the source has records that the mirror lacks, from offset {end}: move their producer, and copy them by hand unless they came from here"
        );
        let reason = line.source.filter(|it| it.end > end).map(|_| stranded);
        return Line { state: State::Promoted, reason, ..line };
    }
    let compared = answers.and_then(|answers| {
        let original = answers.listing.original(&partition.0, topic)?;
        let is_older = answers.listing.leader(partition).is_some_and(|it| Some(it.epoch) < stored.epoch());
        line.loss = (stored.divergence(None).map(|_| Loss::Certain))
            .or((is_older || partition.1 as usize >= original.leaders.len()).then_some(Loss::Suspected));
        let source = *line.source.insert(answers.bounds(partition, end)?);
        let epoch_end = stored.epoch().map(|_| answers.epoch_ends.of(partition).copied()).transpose()?;
        if let Some(trouble) = stored.divergence(epoch_end) {
            line.loss = Some(Loss::Certain);
            return Err(trouble.reason);
        }
        if source.end < end {
            line.loss = Some(Loss::Suspected);
            return Err("the source ends before the mirror: wait for its replicas, or promote with --force"
                .to_owned());
        }
        line.has_same_history = true;
        let gap = stored.gap(source.start).filter(|_| !is_purged(&partition.0));
        gap.or(stored.facts.trouble.clone()).map_or(Ok(source), |trouble| Err(trouble.reason))
    });
    match compared {
        Err(reason) => line.with(State::Stopped, reason),
        Ok(_) if stored.is_doubtful() => line.with(State::Doubtful, DOUBT),
        Ok(source) if (source.stable_end..source.end).contains(&end.max(source.start)) => line.with(
            State::Blocked,
            format!("a transaction is open in the source from offset {}", source.stable_end),
        ),
        Ok(_) => line,
    }
}

#[test]
fn a_lag_leaves_out_the_gaps_of_the_source() {
    let lag = |end| {
        let source = Some(SourceBounds { start: 0, stable_end: 1003, end: 1003 });
        Line {
            end: Some(end),
            source,
            source_losses: vec![Lost { gap: 5..1000, at_ms: 0 }],
            ..Line::default()
        }
        .lag()
    };
    assert_eq!([0, 5, 1000, 2000].map(lag), [8, 3, 3, 0].map(Some));
}
