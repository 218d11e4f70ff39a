//! The folder `members` of a cluster: a token of each node, and the owner, who alone may delete objects.

use std::collections::BTreeSet;

use helix_platform::ids::{ClusterId, NodeId};
use helix_platform::store::object::{frame, unframe};
use helix_platform::store::{Store, StoreError};
use object_store::PutMode;
use serde::{Deserialize, Serialize};

use crate::cluster::stores::{Stores, Tokens};

pub const NOT_OWNED: &str = "nodes with other addresses own this cluster's history, so it is neither described nor deleted. Stop this \
     cluster if it is a copy. If it has moved, run `helix-server tier take-over URL`";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub cluster: ClusterId,
    /// Hashes of the addresses of its nodes. A copy of its data directories has the same id, but none of
    /// these.
    pub addresses: BTreeSet<u32>,
}

#[derive(Debug, Default)]
pub struct Members {
    pub tokens: Tokens,
    /// The highest number counts. So no late write undoes a later one.
    number: u64,
    pub owner: Option<Owner>,
}

/// Why an owner is written. A takeover wins against a renewal that is on its way.
#[derive(Clone, Copy)]
pub enum Claim {
    Renewal = 1,
    Takeover = 2,
}

pub fn token_name(cluster: ClusterId, (node, token): (NodeId, u64)) -> String {
    format!("{cluster}/members/node-{node}-{token:016x}")
}

/// The two numbers in the name of a member of this kind.
pub(super) fn parse_name(name: &str, kind: &str) -> Option<(u64, u64)> {
    let (number, random) = name.rsplit('/').next()?.strip_prefix(kind)?.split_once('-')?;
    Some((number.parse().ok()?, u64::from_str_radix(random, 16).ok()?))
}

impl Owner {
    pub fn is(&self, cluster: ClusterId, stores: &Stores) -> bool {
        self.cluster == cluster && stores.reports().any(|it| self.addresses.contains(&it.address))
    }
}

impl Members {
    pub async fn read(store: &Store, cluster: ClusterId) -> Result<Self, StoreError> {
        let names = store.names(&format!("{cluster}/members")).await?;
        let tokens = names.iter().filter_map(|it| parse_name(it, "node-"));
        let mut members = Self {
            tokens: tokens.map(|(node, token)| (NodeId(node as i32), token)).collect(),
            ..Self::default()
        };
        if let Some(((number, _), name)) =
            names.iter().filter_map(|it| Some((parse_name(it, "owner-")?, it))).max()
        {
            // A damaged owner stops all deletion until an operator takes over.
            let nobody = Owner { cluster, addresses: BTreeSet::new() };
            (members.number, members.owner) =
                (number, Some(unframe(name, &store.get(name, None).await?).map_or(nobody, |it| it.0)));
        }
        Ok(members)
    }

    pub async fn claim(
        &mut self,
        store: &Store,
        cluster: ClusterId,
        owner: Owner,
        claim: Claim,
    ) -> Result<(), StoreError> {
        let (number, hash) = (self.number.saturating_add(claim as u64), crc32fast::hash(&frame("", &owner)));
        let name = format!("{cluster}/members/owner-{number}-{hash:x}");
        store.put(&name, vec![frame(&name, &owner)], PutMode::Overwrite).await?;
        (self.number, self.owner) = (number, Some(owner));
        Ok(())
    }
}
