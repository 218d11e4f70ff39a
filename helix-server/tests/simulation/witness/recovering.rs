//! Checks that a replica opens as recovering exactly when it must.

use helix_raft::{GroupId, Index, Term};
use helix_replication::controller::commands::METADATA_GROUP;

use super::Inner;
use crate::network::Place;

impl Inner {
    /// A replica opens with a log that ends at `last`.
    pub(super) fn judge_mark(
        &self,
        place: Place,
        group: GroupId,
        last: (Index, Term),
        recovering: bool,
    ) -> Result<(), String> {
        let is_young = self.young_from.get(&place).is_some_and(|first| group >= *first);
        // The mark of a deleted topic may be dropped before its replica is.
        let must_mark = !recovering && self.lasting.contains(&group);
        let wrong = match self.replicas.get(&(place, group)) {
            Some(before) if before.has_left => return Ok(()),
            None if recovering && is_young && !self.with_failed_dirs.contains(&place) => {
                "is recovering, but younger than its process"
            }
            Some(before) if recovering && group == METADATA_GROUP && !before.damaged => {
                "is recovering, but always synced"
            }
            Some(before) if must_mark && before.recovering => "is sound, but no leader has verified it",
            Some(before) if must_mark && !self.promises.synced && before.log.has_lost(last) => {
                "is sound, but has lost entries that it had stored"
            }
            _ => return Ok(()),
        };
        Err(format!("node {}, group {group}: its log {wrong}", place + 1))
    }
}
