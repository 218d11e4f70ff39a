//! The group ids that a forced recovery of the metadata has skipped, from level 21 on. Pure.
//!
//! The lost entries may have given them to topics, whose logs and tiered history may still exist. A new
//! partition with such an id would serve those records. And since nobody has deleted these topics, no node
//! deletes their data before it is saved.

use std::ops::Range;

use helix_raft::{GroupId, TAKEOVER_TERMS};
use serde::{Deserialize, Serialize};

/// A takeover raises the term by 100,000, so it skips 100 million ids. All ids stay exact in JavaScript.
const GROUPS_PER_TERM: u64 = 1000;
/// A stray folder in the store must not use up all terms.
const MAX_UNKNOWN_TAKEOVERS: u64 = 100;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgottenGroups(Vec<Range<u64>>);

impl ForgottenGroups {
    /// Skips the ids that the lost entries of so many terms may have used. Returns the next free one.
    pub(super) fn skip(&mut self, next_group: u64, terms: u64) -> u64 {
        let end = next_group + terms.min(u32::MAX.into()) * GROUPS_PER_TERM;
        self.0.push(next_group..end);
        end
    }

    /// How many terms skip every id up to `used`. `None` for an id that no likely number of recoveries gives.
    pub(super) fn terms_to_skip(next_group: u64, used: GroupId) -> Option<u64> {
        let terms = used.0.checked_sub(next_group)? / GROUPS_PER_TERM + 1;
        Some(terms).filter(|it| *it <= MAX_UNKNOWN_TAKEOVERS * TAKEOVER_TERMS)
    }

    pub fn contains(&self, group: GroupId) -> bool {
        self.0.iter().any(|skipped| skipped.contains(&group.0))
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
