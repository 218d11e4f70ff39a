//! Checks that the snapshot of a compacted log names only cleaned segments that exist.

use helix_raft::GroupId;

use super::{Inner, Path};
use crate::network::Place;

impl Inner {
    pub(super) fn on_section_changed(&mut self, is_filled: bool, loses_tombstones: bool) {
        self.seen.reach(if is_filled { Path::SectionTransferred } else { Path::Compacted });
        if loses_tombstones && !is_filled {
            self.seen.reach(Path::TombstonesRemoved);
        }
    }

    pub(super) fn on_section_incomplete(&mut self, place: Place, group: GroupId) {
        if self.replicas.get(&(place, group)).is_some_and(|replica| !replica.damaged) {
            self.report_violation(format!(
                "node {}, group {group}: its snapshot names a missing cleaned segment",
                place + 1
            ));
        }
    }
}
