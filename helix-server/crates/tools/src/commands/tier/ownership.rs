//! Takes history from its owner, unless that still runs.

use futures_util::future::try_join_all;
use helix_platform::ids::{ClusterId, NodeId};
use helix_platform::ops::reports::tier::{STORE_TAG, StoreReport};
use helix_platform::ordered::CollectOrdered;
use helix_platform::store::Store;
use helix_platform::versioned;
use helix_replication::tier::members::{Claim, Members, Owner};
use kafka_protocol::messages::DescribeLogDirsRequest;

use super::signs::Signs;
use crate::commands::output::progress::showing;
use crate::commands::output::warn;
use crate::mirror::site::Site;

/// The cluster that a command is connected to.
pub(crate) struct Claimant {
    pub(crate) owner: Owner,
}

/// Folders whose owners have shown no sign of life.
pub(crate) struct Takeover {
    folders: Vec<(ClusterId, Option<Owner>)>,
    signs: Vec<Signs>,
}

impl Claimant {
    /// Fails unless all running nodes have this store, which takes a moment after a start.
    pub(crate) async fn identify(site: &mut Site, store: &Store) -> Result<Self, String> {
        let listing = site.listing().await?;
        let cluster =
            listing.cluster_id.parse().map_err(|_| "the cluster has no id yet: start its other nodes")?;
        let request = DescribeLogDirsRequest::default()
            .with_topics(Some(Vec::new()))
            .with_unknown_tagged_field(STORE_TAG, Default::default());
        site.insist(async |site| {
            let responses =
                site.each(listing.nodes.keys().map(|node| (*node, request.clone())).collect_map(), 3..=4).await;
            let tokens = Members::read(store, cluster).await?.tokens;
            let mut claimant = Self { owner: Owner { cluster, addresses: [].into() } };
            for (node, response) in responses {
                let response = response?;
                site.side.check(response.error_code, None)?;
                let field = |tag| response.results.first()?.unknown_tagged_fields.get(&tag);
                let report = field(STORE_TAG).and_then(|it| versioned::decode::<StoreReport>(it).ok());
                let report = report.ok_or(format!("node {node} has an earlier release: upgrade it"))?;
                if report.token.is_none_or(|it| !tokens.contains(&(NodeId(node), it))) {
                    return Err(format!(
                        "node {node} doesn't use {}: check its --remote-store, and `helix-server cluster health`",
                        store.url
                    ));
                }
                claimant.owner.addresses.insert(report.address);
            }
            Ok(claimant)
        })
        .await
    }

    /// In the folder of another cluster, the addresses don't count.
    fn is(&self, owner: &Owner, folder: ClusterId) -> bool {
        owner.cluster == self.owner.cluster
            && (folder != owner.cluster || !owner.addresses.is_disjoint(&self.owner.addresses))
    }

    /// Watches the owners of these clusters' folders, all at once. Fails if one runs and is not `overridden`.
    pub(crate) async fn watch_owners(
        &self,
        store: &Store,
        clusters: Vec<ClusterId>,
        overridden: &[ClusterId],
    ) -> Result<Takeover, String> {
        let (mut folders, mut watched) = (Vec::new(), Vec::new());
        for cluster in clusters {
            let owner = Members::read(store, cluster).await?.owner;
            let id = owner.as_ref().map_or(cluster, |it| it.cluster);
            let is_own = owner.as_ref().is_some_and(|it| self.is(it, cluster));
            if !is_own && !overridden.contains(&id) && !watched.contains(&id) {
                watched.push(id);
            }
            folders.push((cluster, owner));
        }
        let ids = Vec::from_iter(watched.iter().map(ToString::to_string)).join(", ");
        let text = || format!("watching for up to 45 s whether cluster {ids} still runs");
        let watches = watched.iter().map(|it| Signs::watch(store, *it, &self.owner));
        let signs = showing(text, try_join_all(watches))
            .await
            .map_err(|why| format!("nothing was changed: {why}"))?;
        Ok(Takeover { folders, signs })
    }

    /// Those of the `origins` that have the same owner as one of the `writers`, or belong to one. A drill
    /// can't pass on a right that it never had.
    pub(crate) async fn inheritance(
        store: &Store,
        writers: &[ClusterId],
        origins: impl Iterator<Item = ClusterId>,
    ) -> Result<Vec<ClusterId>, String> {
        let (mut owners, mut clusters) = (distinct(writers.iter().copied()), Vec::new());
        for writer in owners.clone() {
            owners.push(owner_of(store, writer).await?);
        }
        for cluster in distinct(origins) {
            clusters.extend(owners.contains(&owner_of(store, cluster).await?).then_some(cluster));
        }
        Ok(clusters)
    }

    /// Names the clusters among these whose objects the claimant will never delete.
    pub(crate) async fn warn_of_others(
        &self,
        store: &Store,
        origins: impl Iterator<Item = ClusterId>,
    ) -> Result<(), String> {
        for cluster in distinct(origins) {
            let owner = owner_of(store, cluster).await?;
            if owner != self.owner.cluster {
                warn(&format!(
                    "this cluster deletes no object of cluster {cluster}. If its owner, {owner}, is gone for good, \
                     run `helix-server tier take-over {} --cluster {cluster}`",
                    store.url
                ));
            }
        }
        Ok(())
    }
}

impl Takeover {
    pub(crate) const NONE: Self = Self { folders: Vec::new(), signs: Vec::new() };

    pub(crate) async fn complete(self, store: &Store, claimant: &Claimant) -> Result<(), String> {
        // Creating many topics takes long enough for an owner to return.
        for signs in &self.signs {
            signs.check(store, &claimant.owner).await?;
        }
        for (cluster, watched) in self.folders {
            let overtaken =
                format!("another cluster has just taken over the history of {cluster}: choose one");
            let mut members = Members::read(store, cluster).await?;
            let is_won =
                |members: &Members| members.owner.as_ref().is_some_and(|it| claimant.is(it, cluster));
            if members.owner != watched && !is_won(&members) {
                return Err(overtaken);
            }
            members.claim(store, cluster, claimant.owner.clone(), Claim::Takeover).await?;
            is_won(&Members::read(store, cluster).await?).then_some(()).ok_or(overtaken)?;
        }
        Ok(())
    }
}

async fn owner_of(store: &Store, cluster: ClusterId) -> Result<ClusterId, String> {
    Ok(Members::read(store, cluster).await?.owner.map_or(cluster, |it| it.cluster))
}

fn distinct(clusters: impl Iterator<Item = ClusterId>) -> Vec<ClusterId> {
    clusters.map(|it| (*it.as_bytes(), it)).collect_map().into_values().collect()
}
