//! Tells the checks what has happened to a machine and its disk.

use std::collections::BTreeMap;

use helix_raft::GroupId;
use helix_wal::disk::Crash;

use super::{Inner, Path, Witness};
use crate::network::Place;

/// What is known of each group on one disk.
pub(super) type OfDisk<T> = Vec<(GroupId, T)>;

/// Replaces the notes on the disk at `place` with `other`, and returns the old ones.
pub(super) fn exchange<T>(
    all: &mut BTreeMap<(Place, GroupId), T>,
    place: Place,
    other: OfDisk<T>,
) -> OfDisk<T> {
    let (taken, kept): (BTreeMap<_, _>, _) =
        std::mem::take(all).into_iter().partition(|((at, _), _)| *at == place);
    *all = kept;
    all.extend(other.into_iter().map(|(group, it)| ((place, group), it)));
    taken.into_iter().map(|((_, group), it)| (group, it)).collect()
}

impl Witness {
    pub(crate) fn crashed(&self, place: Place, crash: Crash) {
        let mut inner = self.inner.lock();
        inner.seen.reach(Path::Crash);
        inner.processes.remove(&place);
        inner.young_from.remove(&place);
        inner.may_fail.remove(&place);
        inner.failed.remove(&place);
        // Crashes of the machine and of the process without a start between them count as one of the machine.
        let Inner { replicas, away, .. } = &mut *inner;
        let mounted = replicas.iter_mut().filter(|((at, _), _)| *at == place).map(|(_, replica)| replica);
        let away = away.get_mut(&place).into_iter().flat_map(|(replicas, _)| replicas);
        for replica in mounted.chain(away.map(|(_, replica)| replica)) {
            replica.opened = false;
            if replica.crash != Some(Crash::Machine) {
                replica.crash = Some(crash);
            }
        }
    }

    /// Whether the machine has crashed since the node last started.
    pub(crate) fn has_crashed(&self, place: Place) -> bool {
        let inner = self.inner.lock();
        inner.replicas.iter().any(|((at, group), replica)| {
            *at == place
                && (replica.crash == Some(Crash::Machine) || replica.may_lack_cache)
                && !replica.has_left
                && !inner.deleted.contains(group)
        })
    }

    /// A machine gets a blank disk, or the one that it had before.
    pub(crate) fn disk_replaced(&self, place: Place, returns: bool) {
        let inner = &mut *self.inner.lock();
        if returns {
            inner.seen.reach(Path::DiskReturned);
        }
        let (mut replicas, votes) = inner.away.remove(&place).filter(|_| returns).unwrap_or_default();
        replicas.iter_mut().for_each(|(_, replica)| replica.has_returned = true);
        let removed =
            (exchange(&mut inner.replicas, place, replicas), inner.votes.replace_disk(place, votes));
        inner.away.insert(place, removed);
    }

    /// Old segments were damaged: the logs of the node may come back truncated, but only as recovering.
    pub(crate) fn disk_damaged(&self, place: Place) {
        let mut inner = self.inner.lock();
        inner.seen.reach(Path::Damage);
        for (_, replica) in inner.replicas.iter_mut().filter(|((at, _), _)| *at == place) {
            replica.damaged = true;
        }
    }
}
