//! The flags that name both clusters.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;

use clap::Args;

use crate::client::connection::settings::Settings;
use crate::commands::failure::Failure;
use crate::commands::input::connection::{ConnectionArgs, source_secrets};
use crate::mirror::Side;
use crate::mirror::site::{Site, Sites};
use crate::mirror::survey::Survey;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct Clusters {
    /// The bootstrap servers of the cluster to copy from: Apache Kafka 3.1 or later, or Helix
    #[arg(long, value_name = "HOST:PORT,...", global = true, help_heading = "Source")]
    source: Vec<String>,
    /// A Kafka client properties file, for TLS and authentication at the source. Secrets may be in
    /// HELIX_SOURCE_PASSWORD or HELIX_SOURCE_TOKEN
    #[arg(long, value_name = "FILE", global = true, help_heading = "Source")]
    source_config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) helix: ConnectionArgs,
}

impl Clusters {
    pub(super) fn helix(&self) -> Result<Site, Failure> {
        Ok(Site::new(Side::Helix, self.helix.settings()?))
    }

    pub(super) fn sites(&self, selects: Rc<dyn Fn(&str) -> bool>) -> Result<Sites, Failure> {
        if self.source.is_empty() {
            return Err(Failure::new("name the cluster to copy from: --source HOST:PORT"));
        }
        let source = Settings::read(&self.source, self.source_config.as_deref(), source_secrets());
        let source = Site::new(Side::Source, source.map_err(|error| Side::Source.says(error))?);
        Ok(Sites { source, helix: self.helix()?, selects })
    }

    /// For these topics, or for all if none is named.
    pub(super) fn sites_for(&self, topics: &[String]) -> Result<Sites, Failure> {
        let named = BTreeSet::from_iter(topics.iter().cloned());
        self.sites(Rc::new(move |name| named.is_empty() || named.contains(name)))
    }
}

/// Fails unless each of these topics is, or was, a mirror of the source.
pub(super) fn check_named(topics: &[String], survey: &Survey) -> Result<(), String> {
    let unknown = topics.iter().find(|name| !survey.contains_key(&((*name).clone(), 0)));
    unknown.map_or(Ok(()), |name| {
        Err(format!("`{name}` is no mirror of this source; `helix-server mirror status` shows all"))
    })
}
