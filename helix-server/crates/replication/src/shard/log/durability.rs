//! Decides how durably a replica stores entries before it acknowledges them. Pure.

use helix_platform::config::WriteDurability;
use helix_raft::Durability;

/// Whether this node may acknowledge unsynced data. The node's state file must say so first: after a crash of
/// the machine, the logs of a node that always syncs are assumed to be complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Relaxation {
    /// No topic has needed unsynced acknowledgements yet.
    #[default]
    NotRequested,
    /// The state file is being written.
    Requested,
    /// The state file allows unsynced acknowledgements.
    Recorded,
}

impl Relaxation {
    /// Whether a node that has started with the durability `of_node` may store with the `required` one.
    pub(crate) fn allows(self, of_node: Durability, required: Durability) -> bool {
        of_node == Durability::PageCache || required == Durability::Synced || self == Self::Recorded
    }

    /// Returns whether this is the first request, whose caller must write the state file.
    pub(crate) fn request(&mut self) -> bool {
        let is_first = *self == Self::NotRequested;
        if is_first {
            *self = Self::Requested;
        }
        is_first
    }
}

/// The durability that a partition needs. `named` is the setting of its topic or node, if there is one.
pub(crate) const fn required_durability(
    named: Option<WriteDurability>,
    of_node: Durability,
    is_only_replica: bool,
) -> Durability {
    match named {
        // A node that has begun with syncs has no reason to give them up.
        None if is_only_replica => of_node,
        Some(WriteDurability::Fsync) => Durability::Synced,
        Some(WriteDurability::ReplicationOnly) | None => Durability::PageCache,
    }
}

#[cfg(test)]
mod tests {
    use Durability::{PageCache, Synced};

    use super::*;

    #[test]
    fn a_named_durability_counts_and_an_only_replica_keeps_its_nodes() {
        assert_eq!(required_durability(Some(WriteDurability::Fsync), PageCache, false), Synced);
        assert_eq!(required_durability(Some(WriteDurability::ReplicationOnly), Synced, true), PageCache);
        assert_eq!(required_durability(None, Synced, true), Synced);
        assert_eq!(required_durability(None, Synced, false), PageCache);
    }

    #[test]
    fn a_node_that_syncs_goes_on_until_its_state_file_says_otherwise() {
        let mut relaxation = Relaxation::default();
        assert!(relaxation.allows(PageCache, PageCache) && relaxation.allows(Synced, Synced));
        assert!(!relaxation.allows(Synced, PageCache));
        assert_eq!([relaxation.request(), relaxation.request()], [true, false]);
        assert!(!relaxation.allows(Synced, PageCache));
        assert!(Relaxation::Recorded.allows(Synced, PageCache));
    }
}
