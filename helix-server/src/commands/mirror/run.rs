//! `mirror run`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use super::once::Once;
use super::source::Clusters;
use super::summary::{lag, left_out, reasons, summary, unpromoted};
use super::{dry_run, metrics, readiness};
use crate::commands::arguments::configuration;
use crate::commands::failure::Failure;
use crate::commands::metrics::Metrics;
use crate::commands::output::{Change, Output, warn};
use crate::commands::progress::StatusLine;
use crate::commands::selection::Selection;
use crate::config::HostPort;
use crate::config::topic;
use crate::controller::internal_topics::SCHEMAS_TOPIC;
use crate::mirror::acls;
use crate::mirror::offsets::Round;
use crate::mirror::routes;
use crate::mirror::shared::Shared;
use crate::mirror::site::Site;
use crate::mirror::site::Sites;
use crate::mirror::survey::{State, Survey, survey};
use crate::mirror::topics::{self, Choices};
use crate::ordered::CollectOrdered;

const INTERVAL: Duration = Duration::from_secs(5);
const ONCE_INTERVAL: Duration = Duration::from_millis(500);
/// A warning is given again once it has been gone for this long.
const QUIET_FOR: Duration = Duration::from_secs(60);
const MAX_WARNINGS: usize = 20;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct RunArgs {
    /// The topics: regular expressions for whole names
    #[arg(long, value_name = "PATTERN,...", default_value = ".*", value_parser = Selection::parse)]
    topics: Vec<Selection>,
    /// The topics to leave out
    #[arg(long, value_name = "PATTERN,...", value_parser = Selection::parse)]
    exclude_topics: Vec<Selection>,
    /// The groups whose offsets are copied
    #[arg(long, value_name = "PATTERN,...", default_value = ".*", value_parser = Selection::parse)]
    groups: Vec<Selection>,
    /// A setting for all of these mirrors, in place of the source's; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = own_config)]
    config: Vec<(String, String)>,
    /// The number of replicas of new mirrors [default: that of the destination]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Change nothing; show what would be copied, and what will not work
    #[arg(long, conflicts_with = "once")]
    dry_run: bool,
    /// Exit once the mirrors have what the source had at first, up to any open transaction
    #[arg(long)]
    once: bool,
    /// If the source has deleted records before they were copied, delete the older ones here too, and continue
    #[arg(long)]
    accept_gaps: bool,
    /// Copy although the source has ACLs and the destination enforces none
    #[arg(long)]
    allow_open: bool,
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
}

async fn has_schemas(site: &mut Site) -> bool {
    site.listing().await.is_ok_and(|it| it.topics.contains_key(SCHEMAS_TOPIC))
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
        if !(sites.selects)(SCHEMAS_TOPIC)
            && has_schemas(&mut sites.source).await
            && !has_schemas(&mut sites.helix).await
        {
            warn(
                "this leaves out _schemas: a registry in Helix would give the ids in these records to other schemas",
            );
        }
        let guarded = if self.allow_open { Ok(()) } else { acls::check_guarded(&mut sites).await };
        if self.dry_run {
            return dry_run::run(
                &mut sites,
                &listings,
                &self.choices(),
                &|group| Selection::any(&self.groups, group),
                guarded,
                output,
            )
            .await;
        }
        guarded?;
        readiness::check_lists_groups(&mut sites.source).await.unwrap_or_else(|error| warn(&error));
        let (shared, metrics) = (Shared::default(), Metrics::default());
        tokio::select! {
            biased;
            error = metrics.clone().serve(self.metrics_listen.as_ref()) => Err(error.into()),
            outcome = self.watch(sites.again(), &shared, &metrics, output) => outcome,
            never = routes::copy(sites, &shared) => match never {},
        }
    }

    fn choices(&self) -> Choices {
        Choices {
            configs: self.config.iter().cloned().collect_map(),
            replication_factor: self.replication_factor,
            accepts_gaps: self.accept_gaps,
        }
    }

    /// Follows everything but the records, and shows the progress.
    async fn watch(
        &self,
        mut sites: Sites,
        shared: &Shared,
        metrics: &Metrics,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let (mut line, mut once, mut warned) =
            (StatusLine::new(), self.once.then(Once::new), BTreeMap::new());
        let mut earlier = (None, Instant::now());
        loop {
            let mut checked = Checked::default();
            let error = self.check(&mut sites, shared, &mut checked).await.err();
            let Checked { survey, mut errors, skipped } = checked;
            errors.extend(shared.errors.take().into_iter().chain(error));
            metrics.set(
                "mirror",
                &metrics::families(survey.as_ref(), errors.len() + skipped.len(), shared.copied_bytes.get()),
            );
            let text = survey
                .as_ref()
                .map_or("lag unknown".to_owned(), |it| summary(it, earlier.0, earlier.1.elapsed()));
            let survey = survey.unwrap_or_default();
            earlier = (lag(unpromoted(&survey)), Instant::now());
            let troubles = reasons(&survey, |line| self.once || line.state != State::Blocked)
                .into_iter()
                .take(MAX_WARNINGS);
            for warning in
                errors.iter().take(MAX_WARNINGS).cloned().chain(troubles).chain(skipped.iter().cloned())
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
                output.changes(&[Change { name: "mirrors".to_owned(), text }])?;
                return outcome.and(Failure::because("not everything was copied", &skipped));
            }
            line.show(&text);
            sleep(if self.once { ONCE_INTERVAL } else { INTERVAL }).await;
        }
    }

    async fn check(&self, sites: &mut Sites, shared: &Shared, checked: &mut Checked) -> Result<(), String> {
        let (mut listings, choices) = (sites.listings().await?, self.choices());
        if let Ok(source) = &listings.source {
            let outcomes = topics::create(sites, [source, &listings.helix], &choices, false).await?;
            if outcomes.values().any(Result::is_ok) {
                listings = sites.listings().await?;
            }
            let missing = outcomes.into_iter().filter(|(name, _)| !listings.helix.topics.contains_key(name));
            checked.errors.extend(missing.map(|(name, it)| {
                format!("topic {name}: {}", it.err().as_deref().unwrap_or("its mirror is not visible yet"))
            }));
        }
        if let Ok(source) = &listings.source {
            topics::follow(sites, [source, &listings.helix], &choices, shared).await?;
        }
        let survey = checked.survey.insert(survey(sites, &listings).await);
        let (source, helix) = (listings.source()?, &listings.helix);
        checked
            .skipped
            .extend(left_out(source, helix, survey).map(|(name, why)| format!("topic {name}: {why}")));
        let round = Round {
            source,
            helix,
            survey,
            selects: &|group| Selection::any(&self.groups, group),
            copies: true,
        };
        checked.errors.extend(round.run(sites).await.errors);
        Ok(())
    }
}
