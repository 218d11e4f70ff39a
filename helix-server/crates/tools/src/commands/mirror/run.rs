//! `mirror run`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use helix_platform::config::{HostPort, topic};
use helix_platform::ordered::CollectOrdered;
use tokio::time::{Instant, timeout};

use super::caveats::{Caveat, Upstream};
use super::differences::{Comparison, schemas};
use super::loss::LastKnown;
use super::once::Once;
use super::source::Clusters;
use super::summary::{count, lag, left_out, reasons, summary, unpromoted};
use super::watch::Watch;
use super::{dry_run, metrics};
use crate::commands::failure::Failure;
use crate::commands::input::arguments::configuration;
use crate::commands::input::selection::Selection;
use crate::commands::metrics::Metrics;
use crate::commands::output::progress::StatusLine;
use crate::commands::output::{Change, Output, warn};
use crate::mirror::access::acls;
use crate::mirror::groups::offsets::{Purpose, Round};
use crate::mirror::records::age::Age;
use crate::mirror::records::routes;
use crate::mirror::report::{self, Scope};
use crate::mirror::shared::{Gate, Shared, now_ms};
use crate::mirror::site::{Listings, Sites};
use crate::mirror::standby;
use crate::mirror::standby::guard::{Guard, Standing};
use crate::mirror::standby::holdings::Kind;
use crate::mirror::survey::{State, Survey, survey};
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::{self, Choices, gaps};

const INTERVAL: Duration = Duration::from_secs(5);
const ONCE_INTERVAL: Duration = Duration::from_millis(500);
/// A warning is given again once it has been gone for this long.
const QUIET_FOR: Duration = Duration::from_secs(60);
const MAX_WARNINGS: usize = 20;

#[derive(Debug, PartialEq, Eq, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct RunArgs {
    /// The topics: regular expressions that match the whole name
    #[arg(long, value_name = "PATTERN,...", default_value = ".*", value_parser = Selection::parse)]
    topics: Vec<Selection>,
    /// The topics to leave out
    #[arg(long, value_name = "PATTERN,...", value_parser = Selection::parse)]
    exclude_topics: Vec<Selection>,
    /// The groups whose offsets are copied
    #[arg(long, value_name = "PATTERN,...", default_value = ".*", value_parser = Selection::parse)]
    groups: Vec<Selection>,
    /// Override a configuration of the source for all of these mirrors; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = own_config)]
    config: Vec<(String, String)>,
    /// The number of replicas of new mirrors [default: that of the destination]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Also replicate users, ACLs, quotas and all settings, until the promotion. This removes those that the
    /// source lacks
    #[arg(long)]
    standby: bool,
    /// Change nothing; show what would be copied, and what will not work
    #[arg(long, conflicts_with = "once")]
    dry_run: bool,
    /// Exit once the mirrors have what the source had when the command started, up to any open transaction
    #[arg(long)]
    once: bool,
    /// If the source has deleted records before they were copied, delete the older ones here too, and continue
    #[arg(long)]
    accept_gaps: bool,
    /// Copy although the source has ACLs and the destination enforces none
    #[arg(long)]
    allow_open: bool,
    /// Copy although schema ids of the source mean other schemas in the destination
    #[arg(long)]
    allow_schema_collisions: bool,
    /// Serve /metrics on this address
    #[arg(long, value_name = "HOST:PORT")]
    metrics_listen: Option<HostPort>,
}

pub(in crate::commands) fn own_config(text: &str) -> Result<(String, String), String> {
    let (name, value) = configuration(text)?;
    topic::check(&name, &value).map_err(|error| error.to_string())?;
    if topic::OF_MIRRORS.contains(&name.as_str()) {
        Err("the copier sets this itself".to_owned())
    } else {
        Ok((name, value))
    }
}

/// What a check has found.
#[derive(Default)]
struct Checked {
    survey: Option<Survey>,
    errors: BTreeSet<String>,
    /// Topics that are left alone.
    skipped: Vec<String>,
    /// Warnings that are no errors.
    notes: Vec<String>,
    caveats: Vec<Caveat>,
}

impl RunArgs {
    pub(super) async fn run(&self, clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
        let (topics, excluded) = (self.topics.clone(), self.exclude_topics.clone());
        let mut sites = clusters
            .sites(Rc::new(move |name| Selection::any(&topics, name) && !Selection::any(&excluded, name)))?;
        let listings = sites.listings().await?;
        if listings.source()?.user_topics().next().is_none() {
            warn("--topics selects no topic that this login can see in the source");
        }
        let refusals = self.refusals(&mut sites, [listings.source()?, &listings.helix]).await;
        if self.dry_run {
            return Box::pin(dry_run::run(
                &mut sites,
                &listings,
                &self.choices(),
                &|group| Selection::any(&self.groups, group),
                &refusals,
                output,
            ))
            .await;
        }
        refusals.into_iter().next().map_or(Ok(()), |(_, reason)| Err(reason))?;
        let (shared, metrics, scope) =
            (Shared::default(), Metrics::default(), self.scope(listings.source()?));
        // The first check finds out whether the destination is a standby.
        shared.gate.set(Gate::CLOSED);
        tokio::select! {
            biased;
            error = metrics.clone().serve(self.metrics_listen.as_ref()) => Err(error.into()),
            outcome = self.watch(sites.again(), scope, &shared, &metrics, output) => outcome,
            never = routes::copy(sites, &shared) => match never {},
        }
    }

    /// What keeps the copier from starting, by subject.
    async fn refusals(&self, sites: &mut Sites, listings: [&Listing; 2]) -> Vec<(&'static str, String)> {
        let mut refusals = Vec::new();
        if !self.allow_open {
            refusals.extend(acls::check_guarded(sites).await.err().map(|it| ("ACLs", it)));
        }
        // Existing mirrors continue.
        if !self.allow_schema_collisions && (self.dry_run || listings[0].pairs(listings[1]).next().is_none())
        {
            refusals.extend(schemas::check(sites, listings).await.err().map(|it| ("schemas", it)));
        }
        if self.standby {
            refusals.extend(
                standby::begin(sites, listings, self.dry_run || !refusals.is_empty())
                    .await
                    .err()
                    .map(|it| ("standby", it)),
            );
        }
        refusals
    }

    fn scope(&self, source: &Listing) -> Scope {
        let [topics, excluded] =
            [&self.topics, &self.exclude_topics].map(|all| all.iter().map(Selection::pattern).collect());
        Scope { cluster_id: source.cluster_id.clone(), topics, excluded }
    }

    fn choices(&self) -> Choices {
        Choices {
            configs: self.config.iter().cloned().collect_map(),
            replication_factor: self.replication_factor,
            accepts_gaps: self.accept_gaps,
            is_standby: self.standby,
        }
    }

    /// Follows everything but the records, and shows the progress.
    async fn watch(
        &self,
        mut sites: Sites,
        scope: Scope,
        shared: &Shared,
        metrics: &Metrics,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let (mut line, mut once, mut warned) =
            (StatusLine::new(), self.once.then(Once::new), BTreeMap::new());
        let (mut earlier, mut watch) = ((None, Instant::now()), Watch::default());
        let listing = sites.helix.listing().await?.only(&*sites.selects);
        let known = LastKnown::of(&mut sites.helix, &listing, listing.topics.keys().cloned().collect()).await;
        (watch.age, watch.guard) = (Age::known(known.complete_ms(), &listing), Guard::of_copier(scope));
        loop {
            let mut checked = Checked::default();
            let error = Box::pin(self.check(&mut sites, shared, &mut watch, &mut checked)).await.err();
            let Checked { survey, mut errors, skipped, notes, .. } = checked;
            errors.extend(shared.errors.take().into_iter().chain(error));
            metrics.set(
                "mirror",
                &metrics::families(
                    survey.as_ref(),
                    &watch,
                    errors.len() + skipped.len(),
                    shared.copied_bytes.get(),
                ),
            );
            let text = survey
                .as_ref()
                .map_or("lag unknown".to_owned(), |it| summary(it, earlier.0, earlier.1.elapsed()));
            let survey = survey.unwrap_or_default();
            earlier = (lag(unpromoted(&survey)), Instant::now());
            let troubles = reasons(&survey, |line| self.once || line.state != State::Blocked)
                .into_iter()
                .take(MAX_WARNINGS);
            for warning in errors
                .iter()
                .take(MAX_WARNINGS)
                .cloned()
                .chain(troubles)
                .chain(skipped.iter().cloned())
                .chain(notes)
            {
                if warned.insert(warning.clone(), Instant::now()).is_none() {
                    // Dropping the line makes room on a terminal.
                    line = StatusLine::new();
                    warn(&warning);
                }
            }
            warned.retain(|_, seen| seen.elapsed() < QUIET_FOR);
            if let Some(outcome) = once.as_mut().and_then(|once| once.judge(&survey, &errors)) {
                drop(line);
                let listing = sites.helix.listing().await?.only(&*sites.selects);
                watch.store(&mut sites.helix, &listing, true).await.unwrap_or_else(|error| warn(&error));
                watch.changes.push(Change { name: "mirrors".to_owned(), text });
                output.changes(&watch.changes)?;
                return outcome.and(Failure::because("not everything was copied", &skipped));
            }
            if !self.once && !watch.changes.is_empty() {
                line = StatusLine::new();
                output.changes(&std::mem::take(&mut watch.changes))?;
            }
            line.show(&text);
            let _elapsed =
                timeout(if self.once { ONCE_INTERVAL } else { INTERVAL }, shared.check_due.notified()).await;
        }
    }

    async fn check(
        &self,
        sites: &mut Sites,
        shared: &Shared,
        watch: &mut Watch,
        checked: &mut Checked,
    ) -> Result<(), String> {
        let (asked_ms, mut listings, mut source_ms) = (now_ms(), sites.listings().await?, None);
        if let Ok(source) = &listings.source {
            topics::learn_rules(sites, [source, &listings.helix], &self.choices(), shared).await?;
            let upstream = Upstream::of(&mut sites.source, source, asked_ms).await;
            (source_ms, checked.caveats) = (upstream.complete_ms, upstream.caveats);
        }
        let was_stopped = watch.guard.rollback().is_some();
        // Nothing changes before this.
        checked.survey = Some(Box::pin(watch.guard.survey(sites, &listings, Some(shared))).await?);
        shared.gate.set(watch.guard.gate);
        if was_stopped != watch.guard.rollback().is_some() {
            watch.hurry();
        }
        let is_standby = match &watch.guard.standing {
            Standing::Stopped(_) => {
                checked.skipped.extend(watch.guard.objection());
                false
            }
            _ if listings.source.is_err() => false,
            _ => Box::pin(self.follow_topics(sites, &mut listings, shared, watch, checked)).await?,
        };
        let compared = self.compare(sites, &listings, is_standby, watch, checked).await;
        shared.gate.set(watch.guard.gate);
        // Another cluster at the same address tells nothing about these mirrors.
        if let (Ok(source), Some(survey)) =
            (&listings.source, checked.survey.as_ref().filter(|it| !it.is_empty()))
        {
            watch.age.note_mirrors(source, &listings.helix);
            watch.age.note(survey, source, source_ms);
            watch.note(self.scope(source), survey, asked_ms);
        }
        let stored = watch.store(&mut sites.helix, &listings.helix, compared.is_err()).await;
        checked.notes.extend(stored.err());
        compared
    }

    /// Creates mirrors, and copies their settings. Returns whether the destination follows the rest too.
    async fn follow_topics(
        &self,
        sites: &mut Sites,
        listings: &mut Listings,
        shared: &Shared,
        watch: &mut Watch,
        checked: &mut Checked,
    ) -> Result<bool, String> {
        let both = [listings.source()?, &listings.helix];
        let obstacle = if self.standby { standby::obstacle(sites, both).await? } else { None };
        let (may_create, choices) = (obstacle.is_none(), self.choices());
        checked.skipped.extend(obstacle);
        if let Some(objection) = watch.guard.objection() {
            checked.errors.insert(objection);
            return Ok(self.standby && may_create);
        }
        if may_create && self.create(sites, listings, checked).await? {
            watch.hurry();
            let both = [listings.source()?, &listings.helix];
            watch.guard.permit(sites, both).await?;
            topics::learn_rules(sites, both, &choices, shared).await?;
            checked.survey = Some(survey(sites, listings).await);
        }
        let (both, surveyed) =
            ([listings.source()?, &listings.helix], &*checked.survey.get_or_insert_default());
        gaps::follow(&mut sites.helix, both, surveyed).await.unwrap_or_else(|error| shared.report(error));
        topics::follow(sites, both, (&mut watch.guard, surveyed), &choices, shared).await?;
        Ok(self.standby && may_create)
    }

    /// Returns whether there are new mirrors.
    async fn create(
        &self,
        sites: &mut Sites,
        listings: &mut Listings,
        checked: &mut Checked,
    ) -> Result<bool, String> {
        let both = [listings.source()?, &listings.helix];
        if !self.allow_schema_collisions
            && let Err(reason) = schemas::check(sites, both).await
        {
            checked.skipped.push(reason);
            return Ok(false);
        }
        let outcomes = topics::create(sites, both, &self.choices(), false).await?;
        let has_new = outcomes.values().any(Result::is_ok);
        if has_new {
            *listings = sites.listings().await?;
        }
        let missing = outcomes.into_iter().filter(|(name, _)| !listings.helix.topics.contains_key(name));
        checked.errors.extend(missing.map(|(name, it)| {
            format!("topic {name}: {}", it.err().as_deref().unwrap_or("its mirror is not visible yet"))
        }));
        Ok(has_new)
    }

    /// Copies the offsets, and follows or reports the rest.
    async fn compare(
        &self,
        sites: &mut Sites,
        listings: &Listings,
        is_standby: bool,
        watch: &mut Watch,
        checked: &mut Checked,
    ) -> Result<(), String> {
        let (source, helix, survey) =
            (listings.source()?, &listings.helix, &*checked.survey.get_or_insert_default());
        checked
            .skipped
            .extend(left_out(source, helix, survey).map(|(name, why)| format!("topic {name}: {why}")));
        if is_standby && count(survey, State::Promoted) > 0 {
            // Whoever has promoted was not allowed to note it.
            standby::end(&mut sites.helix, &source.cluster_id).await?;
        }
        if self.standby && !is_standby && survey.is_empty() {
            // Another cluster has the address of the source.
            return Ok(());
        }
        let selects = &|group: &str| Selection::any(&self.groups, group);
        let groups = Round { source, helix, survey, selects, purpose: Purpose::Copy }
            .run(sites, &mut watch.guard)
            .await;
        checked.caveats.splice(..0, watch.caveats(sites, source).await);
        watch
            .compare(
                sites,
                &Comparison {
                    listings: [source, helix],
                    survey,
                    groups: &groups,
                    selects_group: selects,
                    is_standby,
                    purpose: Purpose::Copy,
                    caveats: &checked.caveats,
                },
            )
            .await;
        checked.errors.extend(groups.errors);
        // The guard's objection is an error already, and the other kinds are differences.
        let objection = watch.guard.objection();
        let unsaid = |it: &&Caveat| {
            it.kind == Kind::Records && !it.is_expected && Some(&it.text) != objection.as_ref()
        };
        checked.notes.extend(checked.caveats.iter().filter(unsaid).map(Caveat::warning));
        for (kind, it) in watch
            .differences()
            .filter(|(kind, it)| *kind != Kind::Records && (*kind == Kind::Offsets || !it.is_expected))
        {
            if is_standby && (it.cure.is_some() || it.is_unknown()) {
                checked.errors.insert(it.line(kind));
            } else {
                checked.notes.push(it.line(kind));
            }
        }
        checked.notes = report::shortened(std::mem::take(&mut checked.notes));
        Ok(())
    }
}
