//! `cluster release`.

use clap::Args;
use serde_json::json;

use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::Output;
use crate::commands::retention;

const NOTHING_HELD: &str = "Nothing is held.\n";
const RELEASED: &str = "Retention, compaction and the automatic creation of topics continue.\n";
const ADVICE: &str = "First correct the settings that the recovery has set back, with `helix-server configs set`. Then add --execute.\n";

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct ReleaseArgs {
    /// Release the hold. If that deletes records, it needs a terminal or --yes
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl ReleaseArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let held = cluster.recovery_report().await?.unwrap_or_default().held;
        let removals = retention::by_present_settings(cluster, held.as_deref().unwrap_or_default()).await?;
        let preview = match removals.is_empty() {
            true => "By the present settings, no record goes now.\n".to_owned(),
            false => removals.iter().flat_map(|(topic, lines)| ["Topic ", topic, ":\n", lines]).collect(),
        };
        let releases = self.execute && held.is_some();
        if releases && !removals.is_empty() {
            self.confirmation.demand(preview.trim_end())?;
        }
        if releases {
            cluster.release_hold().await?;
        }
        if output.is_json() {
            return Ok(output.json(&json!({ "held": held, "removals": removals, "is_released": releases }))?);
        }
        Ok(output.text(&match held {
            None => NOTHING_HELD.to_owned(),
            Some(_) => preview + if releases { RELEASED } else { ADVICE },
        })?)
    }
}
