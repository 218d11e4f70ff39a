//! Changes of the members of a group: which configuration the leader appends, and why it may refuse (Raft
//! thesis, chapter 4).
//!
//! ```text
//!  old  --->  voters=new outgoing=old  --->  new
//!       change_membership            by the leader itself, once the former is committed
//! ```

use thiserror::Error;

use crate::types::{GroupId, Index, Membership, ReplicaId};

/// The maximum number of entries that a learner may lack when it becomes a voter: about what a few appends
/// carry. A learner that keeps pace may lack more, because they are on their way.
pub(crate) const MAX_PROMOTION_LAG: u64 = 100;

/// Why a membership change was refused. Nothing was appended.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeError {
    /// There is no such group on this replica.
    #[error("group {0} is not on this replica; look up its replicas again")]
    UnknownGroup(GroupId),
    /// Another replica leads.
    #[error("this replica does not lead the group; ask the leader ({leader:?})")]
    NotLeader {
        /// The leader, if known.
        leader: Option<ReplicaId>,
    },
    /// The leader has not committed an entry of its own term yet, so it may not know the latest
    /// configuration.
    #[error("the leader has not committed an entry of its term yet; try again when it is ready")]
    NotReady,
    /// A leadership transfer is in progress.
    #[error("leadership is being transferred to {to}; ask the new leader")]
    Transferring {
        /// The next leader.
        to: ReplicaId,
    },
    /// The previous change is not complete: its configuration is not committed yet, or it is a joint one.
    #[error("the membership change at {index} is not complete yet; try again later")]
    UnderWay {
        /// Index of the configuration in force.
        index: Index,
    },
    /// The group has these members already.
    #[error("the group has these members already")]
    Unchanged,
    /// The target is not a valid configuration.
    #[error("the requested members are not a valid configuration: {0}")]
    Invalid(&'static str),
    /// A new voter must be a learner first, so that the group need not wait for it.
    #[error("{0} is not a learner of the group yet; add it as a learner first")]
    NotALearner(ReplicaId),
    /// A learner that is to become a voter lacks too many entries, or its node is not heard from.
    #[error("{replica} has not caught up ({behind} entries behind); try again later")]
    NotCaughtUp {
        /// The learner.
        replica: ReplicaId,
        /// The number of entries that it lacks.
        behind: u64,
    },
    /// A learner that is to become a voter is still recovering.
    #[error("{0} is recovering and cannot vote; try again when it has recovered")]
    Recovering(ReplicaId),
}

/// Whether a learner can become a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fitness {
    Fit,
    Behind(u64),
    Recovering,
}

/// The configuration to append on the way from `current` to `target`: a joint one if the voters change.
pub(crate) fn plan(
    current: &Membership,
    target: &Membership,
    fitness: impl Fn(ReplicaId) -> Fitness,
) -> Result<Membership, ChangeError> {
    check_form(target)?;
    if current == target {
        return Err(ChangeError::Unchanged);
    }
    for voter in target.voters.iter().filter(|voter| !current.voters.contains(voter)) {
        if !current.learners.contains(voter) {
            return Err(ChangeError::NotALearner(*voter));
        }
        match fitness(*voter) {
            Fitness::Fit => {}
            Fitness::Behind(behind) => return Err(ChangeError::NotCaughtUp { replica: *voter, behind }),
            Fitness::Recovering => return Err(ChangeError::Recovering(*voter)),
        }
    }
    let same_voters = current.voters.len() == target.voters.len()
        && current.lone_voter() == target.lone_voter()
        && current.voters.iter().all(|voter| target.voters.contains(voter));
    let outgoing = if same_voters { Vec::new() } else { current.voters.clone() };
    Ok(Membership { outgoing, ..target.clone() })
}

fn check_form(target: &Membership) -> Result<(), ChangeError> {
    if target.voters.is_empty() {
        return Err(ChangeError::Invalid("it has no voter"));
    }
    if target.is_joint() {
        return Err(ChangeError::Invalid("only the leader creates joint configurations"));
    }
    let voters = target.lone_voter().map_or(target.voters.len(), |_| 1);
    if target.members().len() != voters + target.learners.len() {
        return Err(ChangeError::Invalid("it names a replica twice"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicas(ids: &[u64]) -> Vec<ReplicaId> {
        ids.iter().copied().map(ReplicaId).collect()
    }

    fn members(voters: &[u64], outgoing: &[u64], learners: &[u64]) -> Membership {
        Membership { voters: replicas(voters), outgoing: replicas(outgoing), learners: replicas(learners) }
    }

    #[test]
    fn only_a_change_of_voters_takes_a_joint_configuration() {
        let current = members(&[1, 2, 3], &[], &[4]);
        let fit = |_| Fitness::Fit;
        let replaced = current.replacing(ReplicaId(2), ReplicaId(4));
        assert_eq!(replaced, members(&[1, 4, 3], &[], &[]), "the new voter takes the place of the old one");
        assert_eq!(plan(&current, &replaced, fit), Ok(members(&[1, 4, 3], &[1, 2, 3], &[])));
        let removed = members(&[1, 3], &[], &[4]);
        assert_eq!(plan(&current, &removed, fit), Ok(members(&[1, 3], &[1, 2, 3], &[4])));
        let demoted = members(&[1, 2], &[], &[3, 4]);
        assert_eq!(plan(&current, &demoted, fit), Ok(members(&[1, 2], &[1, 2, 3], &[3, 4])));
        let learner = members(&[1, 2, 3], &[], &[4, 5]);
        assert_eq!(plan(&current, &learner, fit), Ok(learner.clone()));
        let reordered = members(&[3, 2, 1], &[], &[4]);
        assert_eq!(plan(&current, &reordered, fit), Ok(reordered.clone()));
    }

    #[test]
    fn only_a_caught_up_learner_becomes_a_voter() {
        let current = members(&[1, 2, 3], &[], &[4]);
        let with = |id| members(&[1, 2, 3, id], &[], &[]);
        let four = ReplicaId(4);
        assert_eq!(plan(&current, &with(5), |_| Fitness::Fit), Err(ChangeError::NotALearner(ReplicaId(5))));
        assert_eq!(
            plan(&current, &with(4), |_| Fitness::Behind(7)),
            Err(ChangeError::NotCaughtUp { replica: four, behind: 7 })
        );
        assert_eq!(plan(&current, &with(4), |_| Fitness::Recovering), Err(ChangeError::Recovering(four)));
    }

    #[test]
    fn invalid_configurations_are_refused() {
        let current = members(&[1, 2], &[], &[3]);
        let refused = |target: Membership| plan(&current, &target, |_| Fitness::Fit).unwrap_err();
        assert!(matches!(refused(members(&[], &[], &[1, 2])), ChangeError::Invalid(_)));
        assert!(matches!(refused(members(&[1, 2], &[1], &[])), ChangeError::Invalid(_)));
        assert!(matches!(refused(members(&[1, 2, 2], &[], &[])), ChangeError::Invalid(_)));
        assert!(matches!(refused(members(&[1, 2], &[], &[2])), ChangeError::Invalid(_)));
        assert_eq!(refused(current.clone()), ChangeError::Unchanged);
    }
}
