//! `backup run`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use helix_platform::backoff::Backoff;
use helix_platform::config::HostPort;
use helix_platform::store::Store;
use tokio::time::{Instant, sleep_until};

use super::metrics;
use crate::backup::catalog::{Catalog, RoundError};
use crate::backup::manifest::Manifest;
use crate::backup::round::Saver;
use crate::client::retry::Retry;
use crate::commands::failure::Failure;
use crate::commands::input::connection::ConnectionArgs;
use crate::commands::input::selection::Selection;
use crate::commands::input::time;
use crate::commands::metrics::Metrics;
use crate::commands::output::progress::showing;
use crate::commands::output::{Change, Output, counted, warn};
use crate::mirror::Side;
use crate::mirror::shared::Shared;
use crate::mirror::site::Site;

const DEFAULT_KEEP_MS: i64 = 7 * 86_400_000;
/// A round with errors is repeated early, and then ever later. An election should not cost a whole round.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_WARNINGS: usize = 20;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct RunArgs {
    /// The backup's location in object storage: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX,
    /// gs://BUCKET/PREFIX or file:///FOLDER
    url: String,
    /// The interval between incremental backups (rounds)
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = positive_ms)]
    every: i64,
    /// How far back a restore can go [default: as before, or 7d]
    #[arg(long, value_name = "TIME", value_parser = positive_ms)]
    keep: Option<i64>,
    /// The topics: regular expressions that match the whole name [default: as before, or .*]
    #[arg(long, value_name = "PATTERN,...")]
    topics: Vec<String>,
    /// Exit after the first backup that has saved everything up to any open transaction
    #[arg(long)]
    once: bool,
    /// Start a new full backup of every topic
    #[arg(long)]
    full: bool,
    /// Succeed although the cluster doesn't reveal the passwords of its users
    #[arg(long)]
    allow_missing_users: bool,
    /// Agree to a shorter --keep, or to --topics that leave out saved topics
    #[arg(long, short)]
    yes: bool,
    /// Serve /metrics on this address
    #[arg(long, value_name = "HOST:PORT")]
    metrics_listen: Option<HostPort>,
}

fn positive_ms(text: &str) -> Result<i64, String> {
    time::parse_duration(text)
        .filter(|ms| *ms > 0)
        .ok_or_else(|| time::refusal(text, "write a time such as 60s or 7d"))
}

impl RunArgs {
    pub(super) async fn run(&self, connection: &ConnectionArgs, output: &mut Output) -> Result<(), Failure> {
        let (store, shared, metrics) = (Store::open(&self.url)?, Shared::default(), Metrics::default());
        // A folder gets the hashes of passwords.
        rustix::process::umask(0o077.into());
        let mut manifest = last_manifest(&store).await?;
        let topics = self.apply(&mut manifest)?;
        let mut saver = Saver::new(&store, &shared, Site::new(Side::Saved, connection.settings()?), manifest);
        saver.is_full = self.full;
        tokio::select! {
            biased;
            error = metrics.clone().serve(self.metrics_listen.as_ref()) => Err(error.into()),
            outcome = self.repeat(&mut saver, &topics, &shared, &metrics, output) => outcome,
        }
    }

    /// A forgotten flag must not delete anything, so the backup remembers them.
    fn apply(&self, manifest: &mut Manifest) -> Result<Vec<Selection>, String> {
        let keep_ms = self.keep.unwrap_or(manifest.keep_ms);
        if keep_ms < manifest.keep_ms && manifest.round > 0 && !self.yes {
            return Err("--keep is shorter than before, which deletes older rounds: add --yes".to_owned());
        }
        manifest.keep_ms = keep_ms;
        if !self.topics.is_empty() {
            manifest.patterns.clone_from(&self.topics);
        }
        let topics = Result::<Vec<_>, _>::from_iter(manifest.patterns.iter().map(|it| Selection::parse(it)));
        let topics = topics.map_err(|error| format!("--topics: {error}"))?;
        match manifest.topics.keys().find(|name| !self.yes && !Selection::any(&topics, name)) {
            Some(name) => Err(format!("--topics leaves out {name}, whose backup would expire: add --yes")),
            None => Ok(topics),
        }
    }

    async fn repeat(
        &self,
        saver: &mut Saver<'_>,
        topics: &[Selection],
        shared: &Shared,
        metrics: &Metrics,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let (every, first_round) = (Duration::from_millis(self.every as u64), saver.manifest.round);
        let (mut backoff, mut retry, mut warned) = (Backoff::new(FIRST_PAUSE, every), None, BTreeSet::new());
        let (mut saved, selects) =
            (metrics::saved(&saver.manifest), |name: &str| Selection::any(topics, name));
        metrics.set("backup", saved.iter().chain(&metrics::work(None, 0, 0)));
        loop {
            let (begun, before) = (Instant::now(), shared.copied_bytes.get());
            let copied = || shared.copied_bytes.get() - before;
            let outcome = showing(
                || format!("{} MiB copied in this round", copied() >> 20),
                saver.round(&selects, every),
            )
            .await;
            let (manifest, mut errors) = (&saver.manifest, shared.errors.take());
            let has_more = outcome == Ok(false);
            match outcome {
                Ok(_) => {
                    saved = metrics::saved(manifest);
                    output.changes(&[summary(manifest, copied())])?;
                    output.flush()?;
                }
                Err(RoundError::Passing(error)) if manifest.round > first_round => drop(errors.insert(error)),
                Err(RoundError::Passing(error) | RoundError::Final(error)) => return Err(error.into()),
            }
            // It is no reason to repeat the round, or to stop saving the records.
            let lacking = missing_users(manifest).filter(|_| !self.allow_missing_users);
            metrics.set(
                "backup",
                saved.iter().chain(&metrics::work(
                    Some(errors.len() + lacking.iter().len()),
                    shared.copied_bytes.get(),
                    saver.audit.missing_objects,
                )),
            );
            let faults = Vec::from_iter(errors.iter().take(MAX_WARNINGS).cloned().chain(lacking));
            let warnings = BTreeSet::from_iter(faults.iter().cloned().chain(flaws(manifest)));
            warnings.difference(&warned).for_each(|warning| warn(warning));
            warned = warnings;
            if has_more {
                continue;
            }
            if self.once && (errors.is_empty() || retry.get_or_insert_with(Retry::new).is_over()) {
                return Failure::because("not everything was saved", faults);
            }
            sleep_until(begun + if errors.is_empty() { every } else { backoff.failed() }).await;
            if errors.is_empty() {
                backoff = Backoff::new(FIRST_PAUSE, every);
            }
        }
    }
}

async fn last_manifest(store: &Store) -> Result<Manifest, String> {
    let mut catalog = Catalog::list(store).await?;
    let mut manifest = Manifest::default();
    (manifest.keep_ms, manifest.patterns) = (DEFAULT_KEEP_MS, vec![".*".to_owned()]);
    if let Some((round, _)) = catalog.rounds.last().copied() {
        manifest = catalog.newest().await?;
        manifest.round = round;
        catalog
            .skipped
            .iter()
            .for_each(|damage| warn(&format!("{damage}; this continues the round before it")));
    }
    Ok(manifest)
}

fn summary(manifest: &Manifest, copied_bytes: u64) -> Change {
    let state =
        manifest.saved_ms().map_or("unfinished".to_owned(), |ms| format!("saved up to {}", time::format(ms)));
    let held = manifest.topics.values().filter(|topic| topic.chain.is_held_up()).count();
    let state = if held == 0 {
        state
    } else {
        format!("{state}, and {} only up to an open transaction", counted(held, "topic"))
    };
    let text = format!(
        "{}, {}, {state}",
        counted(manifest.topics.len(), "topic"),
        counted(copied_bytes, "new byte")
    );
    Change { name: format!("round {}", manifest.round), text }
}

/// Only a super user gets the credentials, and a cluster without an authorizer has none.
fn missing_users(manifest: &Manifest) -> Option<String> {
    let access = &manifest.access;
    let mut missing =
        access.users.iter().filter(|(_, it)| it.is_empty() || !access.has_current_credentials());
    let ((name, _), others) = (missing.next()?, missing.count());
    let who = match others {
        0 => format!("user {name} is"),
        _ => format!("user {name} and {} are", counted(others, "other")),
    };
    Some(format!(
        "{who} not saved: log in as a member of super.users, or add --allow-missing-users. Super users need \
         authorizer.class.name; with allow.everyone.if.no.acl.found=true, everyone keeps access"
    ))
}

fn flaws(manifest: &Manifest) -> impl Iterator<Item = String> {
    let finished = manifest.topics.iter().filter(|(_, it)| it.chain.saved_ms().is_some());
    let none =
        manifest.topics.is_empty().then(|| "the cluster has no topic that --topics selects".to_owned());
    finished.filter_map(|(name, it)| Some(format!("topic {name} is {}", it.chain.flaw()?))).chain(none)
}
