//! Decides what a replica may give up when no node can repair its log. Pure.
//!
//! Cutting its log loses nothing if another replica leads. Otherwise it may be the only copy of later
//! entries, so it stays whole until every other replica has said that it lacks the damaged one.

use helix_raft::{Index, Membership, ReplicaId, planted};

use crate::shard::mailbox::Damage;

/// Who has said that it lacks a damaged entry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Answers {
    pub(super) from_leader: bool,
    /// From every other replica that this node's metadata names.
    pub(super) from_all: bool,
    /// Older metadata may not name every replica.
    pub(super) is_metadata_current: bool,
}

/// The damage of a replica that awaits the repair of the entry at `index`.
pub(super) fn damage_at(index: Index, is_only_copy: bool) -> Damage {
    if index == Damage::WHOLE_LOG {
        Damage::WholeLog
    } else if is_only_copy {
        Damage::EntryOfOnlyCopy(index)
    } else {
        Damage::Entry(index)
    }
}

/// Whether a replica may cut its log before the damage.
pub(super) fn may_cut(damage: Option<Damage>, answers: Answers) -> bool {
    let have_all_answered = (answers.from_all && answers.is_metadata_current) || planted("lone-log-is-cut");
    answers.from_leader || (matches!(damage, Some(Damage::Entry(_))) && have_all_answered)
}

/// Whether a replica is the only voter of its group. The lone one of a pair is not meant: its partner has
/// voted too.
pub(crate) fn votes_alone(members: &Membership, me: ReplicaId) -> bool {
    members.is_sole_voter(me) && members.lone_voter().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: Index = Index(7);
    const FROM_ALL: Answers = Answers { from_leader: false, from_all: true, is_metadata_current: true };

    #[test]
    fn a_log_is_cut_once_its_leader_or_all_replicas_lack_the_entry() {
        let damage = Some(damage_at(ENTRY, false));
        assert!(may_cut(damage, FROM_ALL));
        assert!(may_cut(damage, Answers { from_leader: true, from_all: false, is_metadata_current: false }));
        assert!(!may_cut(damage, Answers { from_all: false, ..FROM_ALL }));
        assert!(!may_cut(damage, Answers { is_metadata_current: false, ..FROM_ALL }));
    }

    #[test]
    fn an_only_copy_and_an_unusable_log_wait_for_the_operator() {
        assert_eq!(damage_at(ENTRY, true), Damage::EntryOfOnlyCopy(ENTRY));
        assert!(!may_cut(Some(damage_at(ENTRY, true)), FROM_ALL));
        assert!(!may_cut(Some(damage_at(Damage::WHOLE_LOG, false)), FROM_ALL));
    }

    #[test]
    fn the_lone_replica_of_a_pair_is_not_its_only_voter() {
        let [me, partner] = [1, 2].map(ReplicaId);
        let pair = Membership::of_voters(vec![me, partner]);
        assert!(votes_alone(&Membership::of_voters(vec![me]), me));
        assert!(!votes_alone(&pair, me));
        assert!(!votes_alone(&pair.shrunk_to(me), me));
    }
}
