//! The flags that choose a round and topics of a backup.

use std::collections::BTreeSet;

use clap::Args;

use crate::backup::catalog::Catalog;
use crate::backup::choice::Choice;
use crate::backup::manifest::{Gone, Manifest};
use crate::commands::input::time;
use crate::commands::output::warn;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct Chosen {
    /// The backup's location in object storage: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX,
    /// gs://BUCKET/PREFIX or file:///FOLDER
    pub(super) url: String,
    /// Only this topic, which may have been deleted; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) topic: Vec<String>,
    /// Use the last incremental backup (round) up to this time: 2026-03-01T12:00:00Z, or 2h for two hours ago
    /// [default: the newest]
    #[arg(long, value_name = "TIME", value_parser = moment)]
    pub(super) at: Option<Moment>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Moment {
    ms: i64,
    /// It means a later time when the command is repeated.
    is_relative: bool,
}

fn moment(text: &str) -> Result<Moment, String> {
    let ms = time::parse(text, time::now_ms())
        .ok_or_else(|| time::refusal(text, "write a time such as 2026-03-01T12:00:00Z, or 2h"))?;
    Ok(Moment { ms, is_relative: time::parse_duration(text).is_some() })
}

async fn at(catalog: &mut Catalog<'_>, time_ms: i64) -> Result<Manifest, String> {
    let found = catalog.at(time_ms).await?;
    std::mem::take(&mut catalog.skipped).iter().for_each(|damage| warn(damage));
    match found {
        Some(manifest) => Ok(manifest),
        None => Err(format!(
            "the backup has no round up to {}: choose --at {} or later",
            time::format(time_ms),
            time::format(catalog.oldest().await?.time_ms)
        )),
    }
}

/// The deleted topics whose last round is still there.
pub(super) fn gone<'a>(catalog: &Catalog<'_>, manifest: &'a Manifest) -> Vec<&'a Gone> {
    manifest
        .gone
        .iter()
        .filter(|it| catalog.rounds.first().is_some_and(|(first, _)| *first <= it.round))
        .collect()
}

impl Chosen {
    pub(super) async fn manifest(&self, catalog: &mut Catalog<'_>) -> Result<Manifest, String> {
        let manifest = match self.at {
            Some(moment) => at(catalog, moment.ms).await?,
            None => catalog.newest().await?,
        };
        if let Some(damage) = catalog.skipped.last() {
            return Err(format!(
                "{damage}: choose the round before it with --at {}",
                time::format(manifest.time_ms)
            ));
        }

        Ok(manifest)
    }

    /// `pin` gives the `helix.mirror` of a topic in the destination. A restore that has begun keeps its round.
    pub(super) async fn topics<'a>(
        &self,
        catalog: &mut Catalog<'_>,
        pin: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<(Manifest, Vec<Choice>), String> {
        let mut manifest = self.manifest(catalog).await?;
        let pinned_ms = |name: &String| {
            manifest.pinned_ms(pin(name)?).filter(|_| self.at.is_none_or(|it| it.is_relative))
        };
        if self.topic.is_empty() {
            let names = manifest.topics.keys().chain(manifest.gone.iter().map(|it| &it.name));
            if let Some(time_ms) = names.filter_map(pinned_ms).max() {
                manifest = continued(catalog, time_ms).await?;
            }
            for it in gone(catalog, &manifest) {
                warn(&format!(
                    "this leaves out the deleted topic {}: see --topic and `backup list`",
                    it.name
                ));
            }
            let choices = manifest.topics.keys().filter_map(|name| manifest.choose(name)).collect();
            return Ok((manifest, choices));
        }
        let mut choices = Vec::new();
        for name in BTreeSet::from_iter(&self.topic) {
            let mut times = Vec::from_iter(
                gone(catalog, &manifest).iter().filter(|it| it.name == *name).map(|it| it.time_ms),
            );
            times.extend(manifest.topics.get(name).map(|_| manifest.time_ms));
            let choice = match (pinned_ms(name), manifest.choose(name), &times[..]) {
                (Some(time_ms), ..) => continued(catalog, time_ms).await?.choose(name),
                (_, Some(choice), _) if self.at.is_some() || times.len() == 1 => Some(choice),
                (.., []) => None,
                (.., [time_ms]) => at(catalog, *time_ms).await?.choose(name),
                _ => {
                    let flags =
                        String::from_iter(times.iter().map(|it| format!("\n  --at {}", time::format(*it))));
                    return Err(format!(
                        "the backup has several topics `{name}`; choose one by its last round:{flags}"
                    ));
                }
            };
            choices.push(choice.ok_or_else(|| {
                format!("the backup has no topic `{name}`; `helix-server backup list` shows all")
            })?);
        }
        Ok((manifest, choices))
    }
}

async fn continued(catalog: &mut Catalog<'_>, time_ms: i64) -> Result<Manifest, String> {
    if catalog.oldest().await?.time_ms > time_ms {
        return Err("the round of an earlier restore has expired: keep its mirrors with `helix-server mirror promote TOPIC --force`, or delete them".to_owned());
    }
    warn(&format!(
        "this continues a restore of the round of {}; to choose another, delete its mirrors",
        time::format(time_ms)
    ));
    at(catalog, time_ms).await
}
