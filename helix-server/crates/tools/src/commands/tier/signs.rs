//! Finds out from the store whether a cluster still runs.

use std::collections::BTreeSet;
use std::time::Duration;

use helix_platform::ids::ClusterId;
use helix_platform::store::{Store, StoreError};
use helix_replication::tier::description::DESCRIPTIONS;
use helix_replication::tier::marks::{self, MARKS};
use helix_replication::tier::members::Owner;
use helix_replication::tier::pulse::{self, PULSES};
use tokio::time::{Instant, sleep, timeout};

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// While the store takes longer, the cluster may be unable to write too.
const LOOK_TIMEOUT: Duration = Duration::from_secs(5);

/// Names with their times, in order.
type Listed = Vec<(String, i64)>;

/// What a cluster had written when the watch began. Earlier releases write no pulses.
pub(super) struct Signs {
    cluster: ClusterId,
    pulses: Listed,
    marks: Listed,
    descriptions: Vec<String>,
}

/// The time of a cluster's last pulse or mark, by the store's clock.
pub(super) async fn last_seen_ms(store: &Store, cluster: ClusterId) -> Result<Option<i64>, StoreError> {
    let (pulses, marks) = pulses_and_marks(store, cluster).await?;
    Ok(pulses.iter().chain(&marks).map(|(_, time_ms)| *time_ms).max())
}

async fn pulses_and_marks(store: &Store, cluster: ClusterId) -> Result<(Listed, Listed), StoreError> {
    let [pulses, marks] = [PULSES, MARKS].map(|kind| format!("{cluster}/{kind}"));
    tokio::try_join!(store.list(&pulses, None), store.list(&marks, None))
}

impl Signs {
    /// Fails as soon as the cluster shows a sign of life. The `claimant` may be a copy with the same id.
    pub(super) async fn watch(store: &Store, cluster: ClusterId, claimant: &Owner) -> Result<Self, String> {
        let ((pulses, marks), begun) = (look(store, cluster).await?, Instant::now());
        let names = Vec::from_iter(pulses.iter().chain(&marks).map(|(name, _)| name.clone()));
        let descriptions = store.names(&format!("{cluster}/{DESCRIPTIONS}")).await?;
        let signs = Self { cluster, pulses, marks, descriptions };
        while begun.elapsed() < marks::longest_silence(&names) {
            sleep(LOOK_EVERY).await;
            signs.check_pulses_and_marks(store, claimant).await?;
        }
        signs.check(store, claimant).await.map(|()| signs)
    }

    /// Fails if the cluster has written anything since the watch began.
    pub(super) async fn check(&self, store: &Store, claimant: &Owner) -> Result<(), String> {
        let described = store.names(&format!("{}/{DESCRIPTIONS}", self.cluster)).await?;
        if described.iter().any(|it| self.descriptions.binary_search(it).is_err()) {
            return Err(self.refusal(claimant));
        }
        self.check_pulses_and_marks(store, claimant).await
    }

    async fn check_pulses_and_marks(&self, store: &Store, claimant: &Owner) -> Result<(), String> {
        let (pulses, marks) = look(store, self.cluster).await?;
        let own = Vec::from_iter(claimant.addresses.iter().map(|it| pulse::prefix(claimant.cluster, *it)));
        let mut new_pulses = pulses.iter().filter(|it| self.pulses.binary_search(it).is_err());
        let has_pulse = new_pulses.any(|(name, _)| !own.iter().any(|prefix| name.starts_with(prefix)));
        let new_marks = marks.iter().filter(|it| self.marks.binary_search(it).is_err());
        let writers = BTreeSet::from_iter(new_marks.map(|(name, _)| marks::writer_of(name)));
        // The active controller of a copy leaves its marks in the same folder.
        let own_writers = usize::from(claimant.cluster == self.cluster);
        if has_pulse || writers.len() > own_writers { Err(self.refusal(claimant)) } else { Ok(()) }
    }

    fn refusal(&self, claimant: &Owner) -> String {
        let owner = self.cluster;
        let which = if owner == claimant.cluster { ", a copy of this one with other addresses," } else { "" };
        format!(
            "cluster {owner}{which} owns this history, and is still running. A takeover would stop its uploads, \
             and let this cluster delete its records. A drill needs no takeover. Otherwise stop that cluster \
             first, or add --override-owner {owner}"
        )
    }
}

async fn look(store: &Store, cluster: ClusterId) -> Result<(Listed, Listed), String> {
    let slow =
        |_| format!("the store is too slow to tell whether cluster {cluster} still runs: run this again");
    Ok(timeout(LOOK_TIMEOUT, pulses_and_marks(store, cluster)).await.map_err(slow)??)
}
