//! `mirror promote`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use helix_platform::ops::reports::recovery_plan::Gap;
use tokio::time::{Instant, sleep};

use super::loss::{LastKnown, selection};
use super::readiness::Ready;
use super::source::{Clusters, check_named};
use super::summary::reasons;
use super::takeover::{ended_source, promote};
use super::watch::Watch;
use super::{caveats, expiry, readiness};
use crate::client::topics::unknown;
use crate::commands::failure::Failure;
use crate::commands::gaps::{self, GapArgs};
use crate::commands::input::confirm::Confirmation;
use crate::commands::input::time::{self, parse_duration};
use crate::commands::output::progress::StatusLine;
use crate::commands::output::{Output, Warnings, counted, warn};
use crate::mirror::groups::offsets::with_own_commits;
use crate::mirror::lookups::{Lookup, Reports};
use crate::mirror::site::{Site, Sites};
use crate::mirror::standby::holdings::Kind;
use crate::mirror::survey::State;
use crate::mirror::topics::facts::Stored;
use crate::mirror::topics::listing::Listing;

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
    /// How long to wait for the mirrors to catch up
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = timeout)]
    timeout: Duration,
    /// Also promote compacted mirrors that may have missed a tombstone
    #[arg(long)]
    allow_doubtful: bool,
    /// Promote although retention then deletes records that a group has not read
    #[arg(long)]
    allow_expiry: bool,
    /// Fail over without contacting the source. Records that were not copied are lost, and each partition
    /// continues after a gap
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    gap: GapArgs,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn timeout(text: &str) -> Result<Duration, String> {
    parse_duration(text)
        .and_then(|ms| u64::try_from(ms).ok())
        .map(Duration::from_millis)
        .ok_or_else(|| time::refusal(text, "write a time such as 60s or 5m"))
}

impl PromoteArgs {
    pub(super) async fn run(&self, clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
        if self.force {
            return self.force(&mut clusters.helix()?, output).await;
        }
        if self.gap.wanted() != Gap::default() {
            return Err(Failure::new("--gap and --no-gap need --force: without it, nothing is lost"));
        }
        let mut sites = clusters.sites_for(&self.topics)?;
        let listings = sites.listings().await?;
        let source = listings
            .source()
            .map_err(|error| format!("{error}\nIf the source is gone for good, add --force"))?;
        let mut watch = Watch::default();
        let survey = Box::pin(watch.guard.survey(&mut sites, &listings, None)).await?;
        watch.guard.rollback().and(watch.guard.objection()).map_or(Ok(()), Err)?;
        check_named(&self.topics, &survey)?;
        if survey.is_empty() {
            return Err(Failure::new("there is no mirror of this source: check --source and --bootstrap"));
        }
        readiness::check_sees_groups(&mut sites.source).await?;
        let hidden = caveats::of_login(&mut sites, source).await;
        hidden.iter().filter(|it| self.all || it.kind != Kind::Records).for_each(|it| warn(&it.warning()));
        let stranded = reasons(&survey, |line| line.state == State::Promoted);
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
        check_standby_is_whole(&mut sites.helix, [source, &listings.helix], &names).await?;
        let selected = names.clone();
        sites.selects = Rc::new(move |name| selected.contains(name));
        let consequences = consequences(&mut sites.helix, &listings.helix, &names).await;
        consequences.iter().for_each(|it| warn(it));
        if !consequences.is_empty() {
            self.confirmation.ask("A promotion can't be undone.")?;
        }
        let ready = Box::pin(self.wait(&mut sites, &mut watch)).await?;
        self.check_unread(&mut sites.helix, &ready, &names).await?;
        promote(&mut sites.helix, &ready.listings.helix, &names, &BTreeMap::new(), output).await?;
        Failure::because("some topics were not promoted", &skipped)?;
        Failure::because("an earlier promotion has left records in the source", &stranded)
    }

    async fn check_unread(
        &self,
        helix: &mut Site,
        ready: &Ready,
        names: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        if self.allow_expiry {
            return Ok(());
        }
        let (cuts, unknown) = expiry::of_mirrors(helix, &ready.listings.helix, names).await;
        Failure::because(
            "nothing was promoted; --allow-expiry accepts this",
            expiry::unread(&cuts, &ready.groups).into_iter().chain(unknown),
        )
    }

    /// Returns once nothing would be lost.
    async fn wait(&self, sites: &mut Sites, watch: &mut Watch) -> Result<Ready, String> {
        let (begun, mut line, mut still) = (Instant::now(), StatusLine::new(), None);
        let (mut warnings, mut is_compared) = (Warnings::default(), false);
        loop {
            let asked = Instant::now();
            let obstacle = match (
                readiness::check(sites, &mut watch.guard, self.allow_doubtful, &mut warnings).await,
                still.take(),
            ) {
                (Err(obstacle), _) => Some(obstacle),
                (Ok((ready, now)), before) => {
                    if !std::mem::replace(&mut is_compared, true) {
                        Box::pin(ready.follow_or_warn(sites, watch)).await?;
                    }
                    let has_changed = before.as_ref().is_some_and(|(before, _)| *before != now);
                    let (_, since) =
                        still.insert(before.filter(|_| !has_changed).unwrap_or((now, Instant::now())));
                    if asked >= *since + STANDSTILL
                        || ready.listings.helix.topics.values().all(|topic| topic.source.is_none())
                    {
                        return Ok(ready);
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
        let last = LastKnown::of(helix, &listing, names.clone()).await;
        last.lines().iter().for_each(|it| warn(it));
        names
            .iter()
            .filter(|name| listing.topics[*name].source.is_none())
            .for_each(|it| self.gap.warn_if_unused(it));
        let wanted = self.gap.possible(helix).await?;
        let planned = last.gaps(helix, &listing, &names, wanted).await?;
        warn_of_doubts(helix, &listing, &names).await;
        consequences(helix, &listing, &names).await.iter().for_each(|it| warn(it));
        self.confirmation.ask(&format!(
            "This ends the copying of {} for good. What the mirrors lack is lost.{}",
            counted(names.len(), "topic"),
            gaps::describe(&Vec::from_iter(planned.into_values().flatten()))
                .map(|it| format!(" Offsets: {it}."))
                .unwrap_or_default()
        ))?;
        // A copier may have added records during the question.
        let gaps = last.gaps(helix, &listing, &names, wanted).await?;
        promote(helix, &listing, &names, &gaps, output).await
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
    let is_mirror = |name: &String| names.contains(name) && listing.topics[name].source.is_some();
    for group in with_own_commits(helix, listing, &is_mirror).await {
        warn(&format!(
            "group {} resumes where it has committed here, not where it was in the source",
            group.as_str()
        ));
    }
}

/// What the operator may not expect.
async fn consequences(helix: &mut Site, listing: &Listing, names: &BTreeSet<String>) -> Vec<String> {
    let (cuts, unknown) = expiry::of_mirrors(helix, listing, names).await;
    let mut lines = Vec::from_iter(
        expiry::warnings(&cuts).iter().map(|(topic, text)| format!("topic {topic}: {text}")).chain(unknown),
    );
    if let Some(cluster_id) = ended_source(helix, listing, names).await
        && listing.all_topics().any(|(name, it)| it.mirrors(&cluster_id) && !names.contains(name))
    {
        lines.push("this ends the standby: the other mirrors continue, but new topics, users, ACLs, quotas and settings are no longer followed".to_owned());
    }
    lines
}

/// Its promotion ends the creation of mirrors.
async fn check_standby_is_whole(
    site: &mut Site,
    [source, helix]: [&Listing; 2],
    names: &BTreeSet<String>,
) -> Result<(), Failure> {
    if ended_source(site, helix, names).await.is_none() {
        return Ok(());
    }
    let known = LastKnown::of(site, helix, names.clone()).await;
    let selections = Vec::from_iter(known.reports.iter().map(|(_, it)| selection(&it.scope)));
    let missing = source
        .user_topics()
        .map(|(name, _)| name)
        .filter(|name| !helix.topics.contains_key(*name) && selections.iter().any(|selects| selects(name)));
    Failure::because("nothing was promoted: run the copier until these topics have mirrors", missing)
}
