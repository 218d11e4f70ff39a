//! The feature levels that clients see and raise.

use std::time::Duration;

use helix_platform::levels::{Levels, SupportedLevels};
use helix_replication::controller::commands::{BaseCommand, LevelChange};
use helix_replication::controller::levels;

use super::Broker;
use super::controller::SubmitError;

impl Broker {
    /// The feature levels that this node supports.
    pub fn supported_levels(&self) -> &SupportedLevels {
        &self.parts.config.started().levels
    }

    /// Raises feature levels, or only checks whether that is possible.
    ///
    /// # Errors
    /// If a node does not support them, or they are lower than those in force.
    pub async fn raise_levels(
        &self,
        levels: Levels,
        only_check: bool,
        timeout: Duration,
    ) -> Result<(), SubmitError> {
        let (image, cluster) = (self.image(), &self.parts.cluster);
        let nodes = levels::nodes(&self.parts.founded, &image);
        levels::check(&image, &nodes, &levels, |node| cluster.supported_by(node))?;
        let voters = levels::metadata_replicas(&self.parts.founded, &image);
        let command = BaseCommand::SetLevels(LevelChange { levels, voters });
        if only_check {
            image.as_ref().clone().apply(command)?;
        } else {
            self.controller().submit(command, timeout).await?;
        }
        Ok(())
    }
}
