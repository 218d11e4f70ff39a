//! Checks that a log comes back with all that it has reported as stored, as far as the crash allows.

use std::collections::BTreeMap;

use helix_raft::{Durability, GroupId, Index, Term};
use helix_wal::disk::Crash;

use super::shadow::{Logged, Shadow};
use super::{Inner, Path, Replica};
use crate::network::Place;

impl Inner {
    pub(super) fn on_opened(
        &mut self,
        place: Place,
        group: GroupId,
        last: (Index, Term),
        applied: Index,
        recovering: bool,
    ) {
        if recovering {
            self.seen.reach(Path::Recovering);
        }
        let fresh = || Replica {
            log: Shadow::default(),
            applied,
            recovering,
            crash: None,
            opened: true,
            leads: None,
            damaged: false,
            takes_over: false,
            has_returned: false,
            has_left: false,
            may_lack_cache: false,
        };
        let replica = self.replicas.entry((place, group)).or_insert_with(fresh);
        replica.applied = applied;
        replica.recovering = recovering;
        replica.opened = true;
        replica.leads = None;
        let crash = replica.crash.take();
        if (std::mem::take(&mut replica.has_left) || replica.log.is_doubtful()) && last.0 == Index::ZERO {
            // The log was discarded, and is empty now.
            replica.log = Shadow::default();
        }
        if self.deleted.contains(&group) {
            // The crash may have undone the deletion; the group is then deleted again.
            replica.log.doubt();
        }
        let before = replica.log.positions();
        // A recovering replica may lack its unreadable entries.
        let may_be_cut = replica.damaged && recovering;
        let reopened = replica.log.reopen(last, crash.unwrap_or(Crash::Process), may_be_cut);
        let now: BTreeMap<Index, Logged> = replica.log.positions().into_iter().collect();
        // Entries in a suspect log don't count as stored.
        self.holdings.unmark_lost(place, group, before, |index, logged| {
            !recovering && now.get(&index) == Some(&logged)
        });
        if let Some(replica) = self.replicas.get(&(place, group))
            && !recovering
        {
            // Writes in flight at the crash may have reached the disk; they count like everything else that
            // is there.
            self.holdings.mark_all(place, group, &replica.log);
        }
        if let Err(claimed) = reopened {
            self.report_violation(format!(
                "node {}, group {group}: after {crash:?}, the log ends at {last:?}; {claimed}",
                place + 1
            ));
        }
    }

    pub(super) fn on_stored(
        &mut self,
        place: Place,
        group: GroupId,
        index: Index,
        term: Term,
        durability: Durability,
    ) {
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        let stored = replica.log.stored(index, term, durability);
        if !replica.recovering {
            for (index, logged) in stored {
                self.holdings.mark(place, group, index, logged.term, durability);
            }
        }
    }

    pub(super) fn on_sound(&mut self, place: Place, group: GroupId) {
        self.seen.reach(Path::Verified);
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        replica.recovering = false;
        self.holdings.mark_all(place, group, &replica.log);
    }

    /// The log is being deleted. Until that is durable, it may come back.
    pub(super) fn on_log_discarded(&mut self, place: Place, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&(place, group)) {
            if self.with_failed_dirs.contains(&place) {
                self.replaced.push(((place, group), replica.clone()));
            }
            let before = replica.log.positions();
            replica.log.doubt();
            replica.opened = false;
            self.holdings.unmark_lost(place, group, before, |_, _| false);
        }
    }
}
