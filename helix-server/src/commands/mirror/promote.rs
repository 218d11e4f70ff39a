//! `mirror promote`.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use tokio::time::{Instant, sleep};

use super::readiness;
use super::source::{Clusters, check_named};
use crate::client::retry::Retry;
use crate::client::topics::unknown;
use crate::commands::confirm::Confirmation;
use crate::commands::failure::Failure;
use crate::commands::output::{Output, Warnings, counted, warn};
use crate::commands::progress::StatusLine;
use crate::commands::table::Table;
use crate::commands::time::parse_duration;
use crate::mirror::facts::Stored;
use crate::mirror::listing::Listing;
use crate::mirror::lookups::{Lookup, Reports};
use crate::mirror::site::{Site, Sites};
use crate::mirror::survey::survey;
use crate::mirror::topics;

/// How long the source must not change.
const STANDSTILL: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, PartialEq, Eq, Args)]
#[command(group(ArgGroup::new("which").args(["topics", "all"]).required(true)))]
pub(super) struct PromoteArgs {
    /// The mirrors. None is promoted before all are ready
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// All mirrors of the source
    #[arg(long)]
    all: bool,
    /// How long to wait until nothing would be lost
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = timeout)]
    timeout: Duration,
    /// Also promote compacted mirrors that may have missed the deletion of a key
    #[arg(long)]
    allow_doubtful: bool,
    /// The source is gone: don't ask it. What was not copied is lost, and its offsets are used again
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn timeout(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text)
        .and_then(|ms| u64::try_from(ms).ok())
        .map(Duration::from_millis)
        .ok_or("write a time such as 60s or 5m")
}

impl PromoteArgs {
    pub(super) async fn run(&self, clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
        if self.force {
            return self.force(&mut clusters.helix()?, output).await;
        }
        let mut sites = clusters.sites_for(&self.topics)?;
        let listings = sites.listings().await?;
        let source = listings
            .source()
            .map_err(|error| format!("{error}\nIf the source is gone for good, add --force"))?;
        let survey = survey(&mut sites, &listings).await;
        check_named(&self.topics, &survey)?;
        if survey.is_empty() {
            return Err(Failure::new("there is no mirror of this source: check --source and --bootstrap"));
        }
        readiness::check_sees_groups(&mut sites.source).await?;
        let (mut names, mut skipped) =
            (BTreeSet::from_iter(survey.into_keys().map(|(topic, _)| topic)), Vec::new());
        for (name, _) in source.user_topics().filter(|(name, _)| !names.contains(*name)) {
            match listings.helix.topics.contains_key(name) {
                true => skipped.push(format!("{name}: the topic of this name is no mirror of this source")),
                false => warn(&format!("topic {name} of the source has no mirror")),
            }
        }
        for (name, mirror) in listings.helix.user_topics().filter(|(_, topic)| source.feeds(topic)) {
            if let Err(reason) = source.original(name, mirror) {
                names.remove(name);
                skipped.push(format!("{name}: {reason}"));
            }
        }
        if !self.all {
            Failure::because("nothing was promoted", &skipped)?;
        }
        let selected = names.clone();
        sites.selects = Rc::new(move |name| selected.contains(name));
        let listing = self.wait(&mut sites).await?;
        promote(&mut sites.helix, &listing, &names, output).await?;
        Failure::because("some topics were not promoted", &skipped)
    }

    /// Returns the topics of Helix once nothing would be lost.
    async fn wait(&self, sites: &mut Sites) -> Result<Listing, String> {
        let (begun, mut line, mut still) = (Instant::now(), StatusLine::new(), None);
        let mut warnings = Warnings::default();
        loop {
            let asked = Instant::now();
            let obstacle =
                match (readiness::check(sites, self.allow_doubtful, &mut warnings).await, still.take()) {
                    (Err(obstacle), _) => Some(obstacle),
                    (Ok((listings, now)), before) => {
                        let has_changed = before.as_ref().is_some_and(|(before, _)| *before != now);
                        let (_, since) =
                            still.insert(before.filter(|_| !has_changed).unwrap_or((now, Instant::now())));
                        if asked >= *since + STANDSTILL
                            || listings.helix.topics.values().all(|topic| topic.source.is_none())
                        {
                            return Ok(listings.helix);
                        }
                        has_changed
                            .then(|| "the source still gets records or commits: stop its clients".to_owned())
                    }
                };
            if let Some(obstacle) = obstacle.as_ref().filter(|_| begun.elapsed() > self.timeout) {
                return Err(format!("nothing was promoted: {obstacle}"));
            }
            line.show(obstacle.as_deref().unwrap_or("checking that the source stays unchanged"));
            sleep(INTERVAL).await;
        }
    }

    async fn force(&self, helix: &mut Site, output: &mut Output) -> Result<(), Failure> {
        let listing = helix.listing().await?;
        let partitions = Vec::from_iter(listing.user_topics().map(|(name, _)| (name.clone(), 0)));
        let reports = Reports.at(helix, &listing, &partitions).await;
        let was_mirror = |first: &(String, i32)| {
            listing.topics[&first.0].source.is_some() || reports.of(first).is_ok_and(|it| it.note.is_some())
        };
        let mut names = BTreeSet::from_iter(partitions.into_iter().filter(was_mirror).map(|(name, _)| name));
        match self.topics.iter().find(|name| !names.contains(*name)) {
            Some(name) if listing.topics.contains_key(name) => {
                return Err(format!("`{name}` is no mirror").into());
            }
            Some(name) => return Err(unknown("topic", name, names.iter().map(String::as_str)).into()),
            None if names.is_empty() => {
                return Err(Failure::new("this cluster has no mirrors: check --bootstrap"));
            }
            None => names.retain(|name| self.all || self.topics.contains(name)),
        }
        let pins = names.iter().filter_map(|name| listing.topics[name].source.as_ref()?.split('/').next());
        if self.all && BTreeSet::from_iter(pins).len() > 1 {
            return Err(Failure::new(
                "the mirrors have several sources, and --force asks none: name the topics",
            ));
        }
        warn_of_doubts(helix, &listing, &names).await;
        self.confirmation.ask(&format!(
            "This ends the copying of {} for good. What the mirrors lack is lost.",
            counted(names.len(), "topic")
        ))?;
        promote(helix, &listing, &names, output).await
    }
}

async fn warn_of_doubts(helix: &mut Site, listing: &Listing, names: &BTreeSet<String>) {
    let partitions = Vec::from_iter(names.iter().flat_map(|name| listing.topics[name].partitions(name)));
    let reports = Reports.at(helix, listing, &partitions).await;
    let is_doubtful =
        |it: &&_| reports.of(it).and_then(Stored::read).is_ok_and(|stored| stored.is_doubtful());
    for name in BTreeSet::from_iter(partitions.iter().filter(is_doubtful).map(|(name, _)| name)) {
        warn(&format!("topic {name} is doubtful: it may have keys that the source has deleted"));
    }
}

/// Promotes those of the topics that are still mirrors, and shows the ends once all leaders take records.
async fn promote(
    helix: &mut Site,
    listing: &Listing,
    names: &BTreeSet<String>,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut partitions = Vec::new();
    for name in names {
        let topic = listing
            .topics
            .get(name)
            .ok_or_else(|| format!("topic {name} was deleted meanwhile: run this again"))?;
        if topic.source.is_some() {
            topics::promote(helix, name, topic.id)
                .await
                .map_err(|error| format!("topic {name}: {error}; run this again to promote the rest"))?;
        }
        partitions.extend(topic.partitions(name));
    }
    let mut retry = Retry::new();
    loop {
        let listing = helix.listing().await?;
        let reports = Reports.at(helix, &listing, &partitions).await;
        let end = |partition| {
            reports.of(partition).ok().filter(|report| report.is_writable).map(|report| report.end)
        };
        let waiting = partitions.iter().find(|it| end(it).is_none());
        if waiting.is_none() || retry.is_over() {
            let mut table = Table::new(&["topic", "partition", "state", "end"]);
            partitions.iter().for_each(|it| {
                table.row([it.0.as_str().into(), it.1.into(), "promoted".into(), end(it).into()]);
            });
            output.table(&table)?;
            let waiting = waiting.map(|(topic, index)| {
                format!("{topic}-{index} has no leader: start the nodes that are down")
            });
            return Failure::because("the topics are promoted, but not all take records yet", waiting);
        }
        retry.pause().await;
    }
}
