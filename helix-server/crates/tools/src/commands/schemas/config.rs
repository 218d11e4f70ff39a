//! `schemas config`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use helix_schemas::rest::{LEVELS, MODES, encoded};
use serde_json::json;

use super::api::{Api, failure};
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::output::table::Table;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct ConfigArgs {
    /// A subject, or a context as :.NAME: [default: the whole registry]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// The compatibility level that new versions must meet
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
    compatibility: Option<String>,
    /// The mode, which decides what changes the registry accepts
    #[arg(long, value_parser = MODES, ignore_case = true)]
    mode: Option<String>,
    /// Enter the mode IMPORT although there are schemas
    #[arg(long, requires = "mode")]
    force: bool,
    /// Remove the overrides, so that the inherited settings apply
    #[arg(long, conflicts_with_all = ["compatibility", "mode"])]
    reset: bool,
}

impl ConfigArgs {
    pub(super) async fn run(&self, api: &Api, output: &mut Output) -> Result<(), Failure> {
        let scope = self.subject.as_ref().map_or(String::new(), |it| format!("/{}", encoded(it)));
        let mut changes = [("mode", "mode", &self.mode), ("config", "compatibility", &self.compatibility)];
        // A read-only subject keeps its level.
        if self.mode.as_ref().is_some_and(|it| it.to_uppercase().starts_with("READONLY")) {
            changes.reverse();
        }
        for (kind, field, value) in changes {
            let path = format!("/{kind}{scope}?force={}", self.force);
            if let Some(value) = value {
                api.call("PUT", &path, &json!({ field: value.to_uppercase() }).to_string()).await?;
            } else if self.reset
                && let Some(error) =
                    api.try_call("DELETE", &path, "").await?.err().filter(|it| it.error_code != 40401)
            {
                return Err(failure(&error));
            }
        }
        let level = api.get(&format!("/config{scope}?defaultToGlobal=true")).await?;
        let mode = api.get(&format!("/mode{scope}?defaultToGlobal=true")).await?;
        let mut table = Table::new(&["compatibility", "mode"]);
        table.row([level["compatibilityLevel"].clone(), mode["mode"].clone()]);
        Ok(output.table(&table)?)
    }
}
