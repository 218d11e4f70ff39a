//! `cluster raise-level`.

use clap::Args;
use helix_platform::levels::{HELIX_VERSION, Level};
use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;

use crate::client::cluster::{Cluster, text};
use crate::client::error::{ClientError, check};
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::{Change, Output};

const TIMEOUT_MS: i32 = 30_000;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct RaiseLevelArgs {
    /// The new level [default: the highest that the node supports]
    #[arg(long, value_name = "LEVEL", value_parser = clap::value_parser!(i16).range(1..))]
    to: Option<i16>,
    /// The feature
    #[arg(long, value_name = "NAME", default_value = HELIX_VERSION)]
    feature: String,
    /// Only check that all nodes support the level
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl RaiseLevelArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let (name, (now, highest)) = (self.feature.clone(), self.levels(cluster)?);
        let level = self.to.unwrap_or(highest);
        if level == now {
            return Ok(output.changes(&[Change { name, text: self.already_at(level, highest) }])?);
        }
        self.update(cluster, level, true).await?;
        if self.dry_run {
            return Ok(
                output.changes(&[Change { name, text: format!("can be raised from {now} to {level}") }])?
            );
        }
        self.confirmation.ask(&format!(
            "This raises {name} from {now} to {level}. It can't be lowered again, and releases without that level \
             will no longer run in this cluster."
        ))?;
        self.update(cluster, level, false).await?;
        Ok(output.changes(&[Change { name, text: format!("raised from {now} to {level}") }])?)
    }

    /// Says that nothing was raised, and names the cause if it is a node of an earlier release.
    fn already_at(&self, level: i16, highest: i16) -> String {
        let newest = Level::NEWEST.0.cast_signed();
        if self.to.is_none() && self.feature == HELIX_VERSION && highest < newest {
            format!(
                "at level {level} already, the highest that the node of --bootstrap supports. For level {newest}, \
                 upgrade all nodes and run this again"
            )
        } else {
            format!("at level {level} already")
        }
    }

    /// The level in force, and the highest one of the connected node.
    fn levels(&self, cluster: &Cluster) -> Result<(i16, i16), Failure> {
        let about = cluster.about().cloned().unwrap_or_default();
        let supported = about.supported_features.iter().find(|it| it.name.as_str() == self.feature);
        let supported = supported.ok_or_else(|| {
            Failure::new(format!("no feature `{}`; `helix-server cluster` shows all", self.feature))
        })?;
        let in_force = about.finalized_features.iter().find(|it| it.name == supported.name);
        Ok((in_force.map_or(0, |it| it.max_version_level), supported.max_version))
    }

    async fn update(&self, cluster: &mut Cluster, level: i16, is_check: bool) -> Result<(), ClientError> {
        let update =
            FeatureUpdateKey::default().with_feature(text(&self.feature)).with_max_version_level(level);
        let request = UpdateFeaturesRequest::default()
            .with_feature_updates(vec![update])
            .with_validate_only(is_check)
            .with_timeout_ms(TIMEOUT_MS);
        let response = cluster.controller(&request, 1..=2, |it| it.error_code).await?;
        check(&self.feature, response.error_code, response.error_message.as_ref())?;
        response
            .results
            .iter()
            .try_for_each(|it| check(&self.feature, it.error_code, it.error_message.as_ref()))
    }
}
