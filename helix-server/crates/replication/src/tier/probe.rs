//! Tries the store of this node, and looks for the other nodes there. `cluster::stores` draws the
//! conclusions.

use std::sync::atomic::Ordering;
use std::time::Duration;

use helix_platform::ops::reports::tier::StoreReport;
use helix_platform::store::StoreError;
use tokio::time::{Instant, sleep};

use super::Tier;
use super::members::{Claim, Members, Owner, token_name};
use super::remote::watched;
use crate::cluster::stores::Stores;

/// While nothing fails or changes.
const INTERVAL: Duration = Duration::from_secs(30);
/// A node whose probe takes longer gets no leaderships.
const PROMPT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Probe {
    pub(super) token: Option<u64>,
    pub members: Members,
    pub error: Option<String>,
    /// It doesn't stop uploads: it may concern old objects alone.
    pub read_error: Option<String>,
    /// Of the one that runs.
    begun: Option<Instant>,
}

impl Probe {
    pub fn report(&self, tier: &Tier) -> StoreReport {
        // A loopback address is the same on every machine.
        let addresses = tier.config.started().listeners.iter().map(|it| it.advertise.to_string());
        let address = addresses
            .min_by_key(|it| ["localhost:", "127.", "[::1]"].iter().any(|local| it.starts_with(local)));
        StoreReport {
            has_store: tier.remote.exists(),
            token: self.token,
            seen: Vec::new(),
            address: crc32fast::hash(address.unwrap_or_default().as_bytes()),
            has_error: self.error.is_some(),
            is_sound: self.error.is_none()
                && self.read_error.is_none()
                && self.begun.is_none_or(|it| it.elapsed() < PROMPT),
            is_disk_full: tier.is_disk_full(),
        }
    }
}

/// Runs until it is dropped.
pub(super) async fn run(tier: &Tier) {
    let (mut known, mut last) = (None, Instant::now());
    loop {
        let stores = &tier.health().stores;
        let news =
            Some((stores.is_shared, Vec::from_iter(stores.reports().map(|it| (it.token, it.has_error)))));
        let has_doubt =
            tier.remote.has_failed.load(Ordering::Relaxed) || stores.reports().any(|it| it.has_error);
        let is_calm = !has_doubt && stores.is_shared && tier.owns_store() == Some(true);
        if news != known || last.elapsed() >= if is_calm { INTERVAL } else { tier.retry_pause() } {
            tier.remote.has_failed.store(false, Ordering::Relaxed);
            tier.probe.lock().begun = Some(Instant::now());
            let outcome =
                watched(once(tier, stores, has_doubt), |slow| tier.probe.lock().error = Some(slow)).await;
            let probe = &mut *tier.probe.lock();
            (probe.error, probe.begun) = (outcome.err(), None);
            (known, last) = (news, Instant::now());
        }
        sleep(tier.round() / 2).await;
    }
}

async fn once(tier: &Tier, stores: &Stores, tries_write: bool) -> Result<(), String> {
    let (remote, cluster, node) = (&tier.remote, tier.remote.cluster, tier.config.started().node_id);
    let mut members = remote.members(cluster).await?;
    // Without its token, this is another store than before.
    let kept = {
        let token = &mut tier.probe.lock().token;
        *token = token.filter(|it| members.tokens.contains(&(node, *it)));
        *token
    };
    let token = kept.unwrap_or_else(|| tier.env.random_u64());
    if kept.is_none() || tries_write {
        remote.put(token_name(cluster, (node, token)), vec!["helix".into()]).await?;
    }
    let is_outdated = |it: &Owner| it.is(cluster, stores) && !it.addresses.contains(&stores.own.address);
    if stores.is_shared && kept.is_some() && members.owner.as_ref().is_none_or(is_outdated) {
        let owner = Owner { cluster, addresses: stores.reports().map(|it| it.address).collect() };
        members = remote
            .call(move |store| async move {
                members.claim(&store, cluster, owner, Claim::Renewal).await.map(|()| members)
            })
            .await?;
    }
    let successor = members.owner.as_ref().map(|it| it.cluster).filter(|it| *it != cluster);
    {
        let probe = &mut *tier.probe.lock();
        (probe.token, probe.members) = (Some(token), members);
    }
    if let Some(other) = successor {
        return Err(format!(
            "cluster {other} has taken its history over: retire this cluster, or run `helix-server tier take-over URL`"
        ));
    }
    confirm(tier).await?;
    let read_error = read_again(tier).await;
    tier.probe.lock().read_error = read_error;
    Ok(())
}

async fn read_again(Tier { remote, .. }: &Tier) -> Option<String> {
    let name = remote.unread.lock().clone()?;
    match remote.call(|store| async move { store.get(&name, Some(0..1)).await }).await {
        Err(StoreError::Failed(reason)) => Some(reason),
        _ => remote.unread.lock().take().and(None),
    }
}

/// Fails unless the store is still the one that was proven. A mount can vanish at any time.
pub(super) async fn confirm(tier: &Tier) -> Result<(), String> {
    const CHANGED: &str = "the store has lost what this node wrote there: check its mount";
    let token = tier.probe.lock().token.ok_or(CHANGED)?;
    let name = token_name(tier.remote.cluster, (tier.config.started().node_id, token));
    match tier.remote.call(|store| async move { store.get(&name, None).await }).await {
        Err(StoreError::Lost { .. }) => Err(CHANGED.to_owned()),
        outcome => Ok(outcome.map(drop)?),
    }
}
