//! `tier take-over`.

use clap::Args;
use kafka_protocol::messages::DescribeLogDirsRequest;

use crate::commands::confirm::Confirmation;
use crate::commands::connection::ConnectionArgs;
use crate::commands::failure::Failure;
use crate::commands::output::{Change, Output};
use crate::ids::{ClusterId, NodeId};
use crate::mirror::Side;
use crate::mirror::site::Site;
use crate::ops::tier_report::{STORE_TAG, StoreReport};
use crate::ordered::CollectOrdered;
use crate::store::Store;
use crate::tier::members::{Claim, Members, Owner};
use crate::versioned;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct TakeOverArgs {
    /// The --remote-store of the nodes: s3://BUCKET/PREFIX or file:///FOLDER
    url: String,
    /// The cluster that wrote the tiered data [default: this one, after all its addresses have changed]
    #[arg(long, value_name = "ID")]
    cluster: Option<ClusterId>,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl TakeOverArgs {
    pub(super) async fn run(&self, connection: &ConnectionArgs, output: &mut Output) -> Result<(), Failure> {
        let store = Store::open(&self.url)?;
        let owner = identify(&mut Site::new(Side::Helix, connection.settings()?), &store).await?;
        let cluster = self.cluster.unwrap_or(owner.cluster);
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
        claim(&store, cluster, &owner).await?;
        let text = format!("is owned by cluster {}, at its current addresses", owner.cluster);
        Ok(output.changes(&[Change { name: format!("history of cluster {cluster}"), text }])?)
    }
}

pub(super) async fn claim(store: &Store, cluster: ClusterId, owner: &Owner) -> Result<(), String> {
    Members::read(store, cluster).await?.claim(store, cluster, owner.clone(), Claim::Takeover).await?;
    let has_won = Members::read(store, cluster)
        .await?
        .owner
        .is_some_and(|it| it.cluster == owner.cluster && !it.addresses.is_disjoint(&owner.addresses));
    has_won
        .then_some(())
        .ok_or(format!("another cluster has just taken over the history of {cluster}: choose one"))
}

/// The cluster as an owner. It fails unless all running nodes have this store, which takes a moment after a
/// start.
pub(super) async fn identify(site: &mut Site, store: &Store) -> Result<Owner, String> {
    let listing = site.listing().await?;
    let cluster =
        listing.cluster_id.parse().map_err(|_| "the cluster has no id yet: start its other nodes")?;
    let request = DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(STORE_TAG, Default::default());
    site.insist(async |site| {
        let responses =
            site.each(listing.nodes.keys().map(|node| (*node, request.clone())).collect_map(), 3..=4).await;
        let (tokens, mut owner) =
            (Members::read(store, cluster).await?.tokens, Owner { cluster, addresses: [].into() });
        for (node, response) in responses {
            let response = response?;
            site.side.check(response.error_code, None)?;
            let report = response
                .results
                .first()
                .and_then(|it| versioned::decode(it.unknown_tagged_fields.get(&STORE_TAG)?).ok());
            let report: StoreReport =
                report.ok_or(format!("node {node} has an earlier release: upgrade it"))?;
            if report.token.is_none_or(|it| !tokens.contains(&(NodeId(node), it))) {
                return Err(format!(
                    "node {node} doesn't use {}: check its --remote-store, and `helix-server cluster health`",
                    store.url
                ));
            }
            owner.addresses.insert(report.address);
        }
        Ok(owner)
    })
    .await
}
