//! Looks for missing objects of chains, a few chains in each round.

use std::collections::BTreeSet;

use helix_platform::env::Env;
use helix_platform::store::{Store, StoreError};
use tokio::time::Instant;

use super::catalog;
use super::manifest::Manifest;

/// An hour by default.
const ROUNDS_PER_PASS: u64 = 60;

#[derive(Default)]
pub(crate) struct Audit {
    /// The topics that this pass has yet to check, a deleted one with its last round.
    waiting: Vec<(String, Option<u64>)>,
    next_round: u64,
    /// The folders of the chains that have holes.
    pub(super) broken: BTreeSet<String>,
    pub(crate) missing_objects: u64,
}

impl Audit {
    /// Checks one topic, and more until the deadline. Returns the new errors.
    pub(super) async fn step(
        &mut self,
        store: &Store,
        manifest: &Manifest,
        deadline: Instant,
    ) -> Vec<String> {
        if self.waiting.is_empty() && manifest.round >= self.next_round {
            self.begin(manifest);
        }
        let mut errors = Vec::new();
        while let Some((name, round)) = self.waiting.pop() {
            let checked = match round {
                None => self.check(store, manifest, &name).await,
                Some(round) if manifest.gone.iter().all(|it| it.round != round) => Ok(()),
                Some(round) => {
                    async { self.check(store, &catalog::read(store, round).await?, &name).await }.await
                }
            };
            errors.extend(checked.err().map(|error| match error {
                StoreError::Failed(_) => format!("topic {name}: can't look for missing objects: {error}"),
                StoreError::Lost { .. } => format!("topic {name}: {error}, so earlier rounds are not whole; check the store's lifecycle rules"),
            }));
            if Instant::now() >= deadline {
                break;
            }
        }
        errors
    }

    fn begin(&mut self, manifest: &Manifest) {
        self.waiting.extend(manifest.topics.keys().map(|name| (name.clone(), None)));
        self.waiting.extend(manifest.gone.iter().map(|it| (it.name.clone(), Some(it.round))));
        // A process that ends after one round must not always check the same ones.
        let first = (Env::real().random_u64() as usize).checked_rem(self.waiting.len());
        self.waiting.rotate_left(first.unwrap_or(0));
        self.next_round = manifest.round + ROUNDS_PER_PASS;
    }

    async fn check(&mut self, store: &Store, manifest: &Manifest, topic: &str) -> Result<(), StoreError> {
        let Some(chain) =
            manifest.topics.get(topic).map(|it| &it.chain).filter(|it| !self.broken.contains(&it.folder()))
        else {
            return Ok(());
        };
        let stored = store.names(&chain.folder()).await?;
        let mut missing = chain.objects().filter(|name| stored.binary_search(name).is_err());
        let Some(name) = missing.next() else { return Ok(()) };
        self.missing_objects += 1 + missing.count() as u64;
        self.broken.insert(chain.folder());
        Err(StoreError::Lost { name, how: "missing" })
    }
}
