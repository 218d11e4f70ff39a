//! `tier take-over`.

use clap::Args;
use helix_platform::ids::ClusterId;
use helix_platform::store::Store;

use super::ownership::Claimant;
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::input::connection::ConnectionArgs;
use crate::commands::output::{Change, Output};
use crate::mirror::Side;
use crate::mirror::site::Site;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct TakeOverArgs {
    /// The --remote-store of the nodes: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX,
    /// gs://BUCKET/PREFIX or file:///FOLDER
    url: String,
    /// The cluster that wrote the tiered data [default: this one, after all its addresses have changed]
    #[arg(long, value_name = "ID")]
    cluster: Option<ClusterId>,
    /// Take over from the cluster with this id although it may still run
    #[arg(long, value_name = "ID")]
    override_owner: Option<ClusterId>,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl TakeOverArgs {
    pub(super) async fn run(&self, connection: &ConnectionArgs, output: &mut Output) -> Result<(), Failure> {
        let store = Store::open(&self.url)?;
        let claimant =
            Claimant::identify(&mut Site::new(Side::Helix, connection.settings()?), &store).await?;
        let cluster = self.cluster.unwrap_or(claimant.owner.cluster);
        if store.folders(&cluster.to_string()).await.map_err(String::from)?.is_empty() {
            return Err(format!(
                "{} has nothing of cluster {cluster}: see `helix-server tier list`",
                self.url
            )
            .into());
        }
        self.confirmation.ask(&format!(
            "This cluster will DELETE objects of cluster {cluster} when it deletes their records or topics."
        ))?;
        let takeover = claimant.watch_owners(&store, vec![cluster], self.override_owner.as_slice()).await?;
        takeover.complete(&store, &claimant).await?;
        let text = format!("is owned by cluster {}, at its current addresses", claimant.owner.cluster);
        Ok(output.changes(&[Change { name: format!("history of cluster {cluster}"), text }])?)
    }
}
