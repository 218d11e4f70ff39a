//! What the failure of a log directory allows. Events don't say which replicas it has.

use helix_raft::{GroupId, Index};
use helix_server::controller::commands::METADATA_GROUP;

use super::{Inner, Path, Place, Witness};

impl Witness {
    pub(crate) fn dir_failed(&self, place: Place) {
        let mut inner = self.inner.lock();
        inner.may_fail.insert(place);
        inner.with_failed_dirs.insert(place);
        let own =
            inner.replicas.iter_mut().filter(|((at, group), _)| *at == place && *group != METADATA_GROUP);
        own.for_each(|(_, replica)| replica.may_lack_cache = true);
    }
}

impl Inner {
    /// A replica opens. Only a recovering one may be empty.
    pub(super) fn allow_for_dirs(&mut self, place: Place, group: GroupId, last: Index, recovering: bool) {
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        if replica.opened {
            self.seen.reach(Path::MovedBetweenDirs);
            return replica.log.sync_all();
        }
        if !std::mem::take(&mut replica.may_lack_cache) {
            return;
        }
        replica.log.doubt_cache();
        if recovering && last == Index::ZERO {
            self.seen.reach(Path::Refilled);
            self.on_log_discarded(place, group);
        }
    }
}
