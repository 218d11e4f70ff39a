//! `helix-server cluster reset-connection-limits`.

use std::fmt::Write;

use clap::Args;
use helix_platform::ops::reports::recovery_plan::ClusterRequest;
use serde_json::json;

use crate::commands::failure::Failure;
use crate::commands::input::node_address::{NodeArgs, failure};
use crate::commands::output::Output;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct ResetConnectionLimitsArgs {
    #[command(flatten)]
    node: NodeArgs,
}

impl ResetConnectionLimitsArgs {
    pub(super) fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let removed: Vec<String> =
            self.node.find()?.ask(&ClusterRequest::ResetConnectionLimits).map_err(failure)?;
        if output.is_json() {
            return Ok(output.json(&json!({ "removed": removed }))?);
        }
        let mut text = match removed.is_empty() {
            true => "The cluster stores no limit on connections that could lock you out.\n",
            false => "Removed these limits from all nodes. Correct them, and set them again:\n",
        }
        .to_owned();
        for command in removed {
            let _written = writeln!(text, "  helix-server {command}");
        }
        text.push_str("Limits in a node's own configuration stay: change them there, and restart it.\n");
        Ok(output.text(&text)?)
    }
}
