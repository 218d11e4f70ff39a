//! What the failure of a log directory allows. Events don't say which replicas it has.

use helix_raft::{GroupId, Index, Term};
use helix_replication::controller::commands::METADATA_GROUP;

use super::{Inner, Path, Place, Replica, Witness};

impl Witness {
    pub(crate) fn dir_failed(&self, place: Place) {
        let mut inner = self.inner.lock();
        inner.may_fail.insert(place);
        inner.with_failed_dirs.insert(place);
        let own =
            inner.replicas.iter_mut().filter(|((at, group), _)| *at == place && *group != METADATA_GROUP);
        own.for_each(|(_, replica)| replica.may_lack_cache = true);
    }

    /// A directory of the node may bring these logs back later.
    pub(crate) fn keep_former_logs(&self, place: Place) {
        let inner = &mut *self.inner.lock();
        inner.former.extend(inner.replaced.extract_if(.., |((at, _), _)| *at == place));
        inner.former.extend(
            inner.replicas.iter().filter(|((at, _), _)| *at == place).map(|(key, it)| (*key, it.clone())),
        );
    }
}

impl Inner {
    pub(super) fn open_in_dir(
        &mut self,
        place: Place,
        group: GroupId,
        last: (Index, Term),
        applied: Index,
        recovering: bool,
    ) {
        let has_moved = self.replicas.get(&(place, group)).is_some_and(|it| it.opened);
        self.allow_for_dirs(place, group, last.0, recovering);
        if recovering && last.0 > Index::ZERO {
            self.adopt_former_log(place, group, last);
        }
        self.on_opened(place, group, last, applied, recovering);
        if has_moved {
            self.on_moved(place, group);
        }
    }

    /// An adopted log may be any earlier copy, but only as a recovering one.
    fn adopt_former_log(&mut self, place: Place, group: GroupId, last: (Index, Term)) {
        if self.replicas.get(&(place, group)).is_some_and(|it| it.log.has_had(last) && !it.log.is_doubtful())
        {
            return;
        }
        if let Some((key, former)) =
            self.former.iter().rfind(|(key, it)| *key == (place, group) && it.log.has_had(last))
        {
            self.replicas.insert(
                *key,
                Replica {
                    damaged: true,
                    has_returned: true,
                    has_left: false,
                    may_lack_cache: false,
                    ..former.clone()
                },
            );
        }
    }

    /// A move has synced what it kept. That need not include appends which a full disk had refused.
    fn on_moved(&mut self, place: Place, group: GroupId) {
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        self.seen.reach(Path::MovedBetweenDirs);
        replica.log.sync_all();
        self.holdings.mark_all(place, group, &replica.log);
    }

    /// A replica opens. Only a recovering one may be empty.
    fn allow_for_dirs(&mut self, place: Place, group: GroupId, last: Index, recovering: bool) {
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        if replica.opened || !std::mem::take(&mut replica.may_lack_cache) {
            return;
        }
        replica.log.doubt_cache();
        if recovering && last == Index::ZERO {
            self.seen.reach(Path::Refilled);
            self.on_log_discarded(place, group);
        }
    }
}
