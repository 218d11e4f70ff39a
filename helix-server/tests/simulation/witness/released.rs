//! Checks that replicas of partitions that move away are released, and none too early.

use helix_raft::GroupId;

use super::{Inner, Path, Witness};
use crate::network::Place;

impl Witness {
    /// Whether any node has released its replica of this group.
    pub(crate) fn was_released(&self, group: GroupId) -> bool {
        self.inner.lock().released.contains(&group)
    }

    /// Checks that no node has an open replica of a group unless it `holds` one.
    pub(crate) fn is_only_on(&self, group: GroupId, holds: impl Fn(Place) -> bool) -> Result<(), String> {
        let inner = self.inner.lock();
        let mut open = inner.replicas.iter().filter(|((_, of), replica)| *of == group && replica.opened);
        match open.find(|((place, _), _)| !holds(*place)) {
            Some(((place, _), _)) => Err(format!("node {} has not released group {group}", place + 1)),
            None => Ok(()),
        }
    }
}

impl Inner {
    pub(super) fn on_released(&mut self, place: Place, group: GroupId) {
        self.seen.reach(Path::Released);
        self.released.insert(group);
        if let Some(replica) = self.replicas.get_mut(&(place, group)) {
            (replica.has_left, replica.opened) = (true, false);
        }
    }

    /// A node that has started knows that it has no replica of a group. It opens none without entries.
    pub(super) fn note_elsewhere(&mut self, place: Place, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&(place, group)).filter(|replica| !replica.opened) {
            replica.has_left = true;
        }
    }

    /// Whether an election of all voters asks this node. Learners and former members have no say.
    pub(super) fn may_vote(&self, place: Place, group: GroupId) -> bool {
        let members = self.committed.members(group).zip(self.holdings.disk(place));
        members.is_none_or(|(members, disk)| members.voters.contains(&disk))
    }
}
