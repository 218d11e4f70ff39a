//! The manifests in a store: finds, adds and deletes them.

use std::collections::BTreeSet;

use helix_platform::store::{Store, StoreError};
use object_store::PutMode;

use super::chain::{self, Chain};
use super::manifest::{self, Manifest};

const RIVAL: &str = "another `backup run` writes to this store: run only one";
const EMPTIED: &str = "the last manifest has vanished: check the store, and start this again";

/// Why a round has failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RoundError {
    /// The next one may succeed.
    Passing(String),
    Final(String),
}

impl<E: Into<String>> From<E> for RoundError {
    fn from(error: E) -> Self {
        Self::Passing(error.into())
    }
}

pub(crate) struct Catalog<'a> {
    pub(crate) store: &'a Store,
    /// In order, each with its time by the store's clock.
    pub(crate) rounds: Vec<(u64, i64)>,
    /// The damaged manifests that were passed over.
    pub(crate) skipped: BTreeSet<String>,
}

async fn rounds(store: &Store, after: Option<u64>) -> Result<Vec<(u64, i64)>, StoreError> {
    let listed = store.list(manifest::FOLDER, after.map(manifest::name).as_deref()).await?;
    Ok(listed.iter().filter_map(|(name, time_ms)| Some((manifest::round_of(name)?, *time_ms))).collect())
}

pub(super) async fn read(store: &Store, round: u64) -> Result<Manifest, StoreError> {
    Manifest::decode(round, &store.get(&manifest::name(round), None).await?)
}

impl<'a> Catalog<'a> {
    pub(crate) async fn list(store: &'a Store) -> Result<Self, String> {
        Ok(Self { store, rounds: rounds(store, None).await?, skipped: BTreeSet::new() })
    }

    /// The first sound manifest at these places.
    async fn sound(&mut self, places: impl Iterator<Item = usize>) -> Result<Option<Manifest>, String> {
        for place in places {
            match read(self.store, self.rounds[place].0).await {
                Err(lost @ StoreError::Lost { .. }) => self.skipped.insert(lost.into()),
                outcome => return Ok(Some(outcome?)),
            };
        }
        Ok(None)
    }

    fn nothing(&self) -> String {
        let advice = if self.rounds.is_empty() {
            "check the URL"
        } else {
            "its manifests are damaged, so use another store"
        };
        format!("{} has no backup that can be read: {advice}", self.store.url)
    }

    pub(crate) async fn oldest(&mut self) -> Result<Manifest, String> {
        self.sound(0..self.rounds.len()).await?.ok_or_else(|| self.nothing())
    }

    pub(crate) async fn newest(&mut self) -> Result<Manifest, String> {
        self.sound((0..self.rounds.len()).rev()).await?.ok_or_else(|| self.nothing())
    }

    /// The last round that had ended by this time. The store's times don't tell: copying changes them.
    pub(crate) async fn at(&mut self, time_ms: i64) -> Result<Option<Manifest>, String> {
        let (mut places, mut found) = (0..self.rounds.len(), None);
        while !places.is_empty() {
            let middle = places.start.midpoint(places.end);
            match self.sound((places.start..=middle).rev()).await? {
                Some(manifest) if manifest.time_ms > time_ms => places.end = middle,
                manifest => (places.start, found) = (middle + 1, manifest.or(found)),
            }
        }
        Ok(found)
    }

    /// Keeps the manifests within `keep_ms`, one before them, and their chains. Returns the first round.
    pub(super) async fn prune(&mut self, newest: &Manifest) -> Result<u64, String> {
        let (_, now_ms) = *self.rounds.last().filter(|(round, _)| *round == newest.round).ok_or(RIVAL)?;
        let expired = self.rounds.iter().take_while(|(_, time_ms)| now_ms - time_ms > newest.keep_ms).count();
        let Some(oldest) = self.sound((0..expired).rev()).await? else { return Ok(0) };
        let before = self.rounds.iter().map(|(round, _)| *round).take_while(|round| *round < oldest.round);
        self.store.delete(before.map(manifest::name).collect()).await?;
        // Each manifest continues the one before, so an earlier chain that the oldest lacks never returns.
        let named = BTreeSet::from_iter(oldest.chains().chain(newest.chains()).map(Chain::folder));
        for folder in self.store.folders(chain::FOLDER).await? {
            if chain::first_round(&folder).is_some_and(|it| it < oldest.round) && !named.contains(&folder) {
                self.store.delete_folder(&folder).await?;
            }
        }
        Ok(oldest.round)
    }
}

/// Stores the manifest as the round after `manifest.round`, which is then that.
pub(super) async fn add(store: &Store, manifest: &mut Manifest) -> Result<(), RoundError> {
    // The name alone is no lock: a rival may have used and deleted it during a long pause.
    let last = rounds(store, manifest.round.checked_sub(1)).await?.last().map_or(0, |(round, _)| *round);
    if last < manifest.round {
        return Err(RoundError::Final(EMPTIED.to_owned()));
    }
    // The response to an earlier attempt may have been lost.
    if last > manifest.round && read(store, last).await?.writer != manifest.writer {
        return Err(RoundError::Final(RIVAL.to_owned()));
    }
    manifest.round = last + 1;
    let (name, bytes) = (manifest::name(manifest.round), manifest.encode());
    if let Err(error) = store.put(&name, vec![bytes.clone()], PutMode::Create).await
        && store.get(&name, None).await.ok() != Some(bytes)
    {
        manifest.round = last;
        return Err(error.into());
    }
    Ok(())
}
