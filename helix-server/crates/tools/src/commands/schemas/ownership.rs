//! `schemas adopt` and `schemas release`.

use clap::Args;
use serde_json::Value;

use super::api::{Api, items};
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::{Change, Output, counted, warn};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct AdoptArgs {
    /// Change nothing; check the topic, also while it is a mirror
    #[arg(long)]
    dry_run: bool,
    /// Accept unreadable records, conflicting ids, and settings that Helix lacks
    #[arg(long)]
    force: bool,
}

impl AdoptArgs {
    pub(super) async fn run(&self, api: &Api, output: &mut Output) -> Result<(), Failure> {
        let found = api
            .call("POST", &format!("/helix/adopt?dryRun={}&force={}", self.dry_run, self.force), "")
            .await?;
        items(&found["problems"]).iter().filter_map(Value::as_str).for_each(warn);
        if !self.dry_run {
            super::ambiguous::warn_of_any(api).await;
        }
        let verb = match (found["was_owned"] == true, self.dry_run) {
            (true, _) => "belongs to Helix",
            (false, true) => "would be adopted",
            (false, false) => "adopted",
        };
        let (subjects, versions) =
            (counted(&found["subjects"], "subject"), counted(&found["versions"], "version"));
        let level = found["compatibility"].as_str().unwrap_or("unknown");
        report(format!("{verb}, with {subjects} and {versions}; the default level is {level}"), output)
    }
}

pub(super) async fn release(
    confirmation: Confirmation,
    api: &Api,
    output: &mut Output,
) -> Result<(), Failure> {
    if api.get("/contexts").await.is_ok_and(|it| items(&it).len() > 1) {
        warn(
            "some subjects are in contexts: a registry without those, such as Karapace, would mix up their ids",
        );
    }
    confirmation
        .ask("This stops the schema registry. Topics that validate schema ids stop taking records.")?;
    let was_owned = api.call("POST", "/helix/release", "").await?["was_owned"] == true;
    report(if was_owned { "released" } else { "does not belong to Helix" }.to_owned(), output)
}

fn report(text: String, output: &mut Output) -> Result<(), Failure> {
    Ok(output.changes(&[Change { name: "topic _schemas".to_owned(), text }])?)
}
