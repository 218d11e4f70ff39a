//! Decides how a group without a leader continues, and what that loses. Pure.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use helix_platform::ids::NodeId;
use helix_platform::ops::reports::recovery_plan::{Choice, Copy, CopyState, Loss, Step};
use helix_raft::{GroupId, Index, ReplicaId, Takeover, Term, planted, quorum};
use serde::{Deserialize, Serialize};

use super::takeover_rules::Standing;

/// What a node knows of its replicas.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Survey {
    pub disk: ReplicaId,
    /// The groups whose replicas here know a leader that serves.
    pub led: Vec<GroupId>,
    pub waiting: Vec<(GroupId, Replica)>,
    /// The groups with corrupt entries that no other replica has supplied.
    pub corrupt: Vec<GroupId>,
    /// The other nodes that this one misses, each with the time since any node has reached it.
    pub down: Vec<(NodeId, Duration)>,
    /// The rest of the other nodes that it knows.
    pub heard: BTreeSet<NodeId>,
}

/// What a node knows of how far some partitions may have got.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Readings {
    /// The offsets of the groups that the node coordinates, each with the group's name.
    pub committed: Vec<(GroupId, String, i64)>,
    /// Whether a coordinator has not responded, for instance because it is loading.
    pub is_partial: bool,
    /// For each replica, the offsets that its last pace would have added since its newest record.
    pub expected: Vec<(GroupId, i64)>,
}

/// A replica without a leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Replica {
    pub state: CopyState,
    /// `None` if the replica is out of service.
    pub standing: Option<Standing>,
    /// The stored log, if it is known.
    pub log: Option<Log>,
    pub corruption: Option<Corruption>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Log {
    pub last: (Term, Index),
    pub offsets: Range<i64>,
    /// The replica knows that the records below this offset are committed.
    pub committed_end: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Corruption {
    /// The log can give up exactly these offsets.
    Entries(Vec<Range<i64>>),
    /// The log is certain only below this offset.
    From(i64),
}

/// A disk that the metadata assigns to the group.
#[derive(Clone, Debug)]
pub struct Holder {
    pub node: NodeId,
    pub disk: ReplicaId,
    /// The node has run with another disk before this one.
    pub has_former_disk: bool,
    pub replica: Replica,
}

/// What object storage has of the group.
#[derive(Clone, Debug, Default)]
pub enum Stored {
    #[default]
    Nothing,
    History(Range<i64>),
    Unknown,
}

#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub holders: Vec<Holder>,
    pub stored: Stored,
    pub last_takeover: Option<Takeover>,
    /// The group moves, and has two replicas before or afterwards.
    pub is_moving_pair: bool,
    /// One of two replicas may have continued alone, with a vote or a takeover that the metadata no longer
    /// knows.
    pub may_have_shrunk: bool,
}

impl Replica {
    pub const fn unknown(state: CopyState) -> Self {
        Self { state, standing: None, log: None, corruption: None }
    }

    fn end(&self) -> i64 {
        self.log.as_ref().map_or(0, |log| log.offsets.end)
    }
}

impl Facts {
    pub fn copies(&self) -> Vec<Copy> {
        let of_holder = |Holder { node, replica, .. }: &Holder| Copy {
            node: Some(*node),
            state: replica.state,
            term: replica.log.as_ref().map(|log| log.last.0.0),
            offsets: replica.log.as_ref().map(|log| log.offsets.clone()),
        };
        let of_store = |state, offsets| Copy { node: None, state, term: None, offsets };
        let store = match &self.stored {
            Stored::Nothing => None,
            Stored::History(offsets) => Some(of_store(CopyState::Sound, Some(offsets.clone()))),
            Stored::Unknown => Some(of_store(CopyState::Silent, None)),
        };
        self.holders.iter().map(of_holder).chain(store).collect()
    }

    /// Returns the steps that lose nothing, and what happens without them.
    pub fn decide(&self) -> (Vec<Step>, Choice, Loss) {
        if let Some((node, loss)) = self.election() {
            return (Vec::new(), Choice::Election(node), loss);
        }
        let (choice, loss) = self.without_corruption().unwrap_or_else(|| self.best_copy());
        (self.holders.iter().filter_map(step_for).collect(), choice, loss)
    }

    /// The nodes whose replicas have had their records on another disk.
    pub fn former_disks(&self) -> Vec<NodeId> {
        let is_elsewhere = |it: &&Holder| match &it.replica.log {
            Some(log) => it.has_former_disk && (log.last.1 == Index::ZERO || self.has_missed_takeover(log)),
            None => it.replica.state == CopyState::Replaced,
        };
        self.holders.iter().filter(is_elsewhere).map(|it| it.node).collect()
    }

    fn has_missed_takeover(&self, log: &Log) -> bool {
        self.last_takeover.is_some_and(|last| log.last.0 < last.term)
    }

    /// A later leader may have committed other records at the offsets that the best copy has not seen
    /// committed. A takeover may have used any offsets again.
    fn doubtful_from(&self, end: i64) -> Option<i64> {
        let certain_end = |log: &Log| if self.has_missed_takeover(log) { 0 } else { log.committed_end };
        let logs = self.holders.iter().filter_map(|it| it.replica.log.as_ref());
        let certain_end = logs.map(certain_end).chain([self.stored_end()]).max().unwrap_or(0);
        Some(certain_end).filter(|it| *it < end && !planted("doubt-is-hidden"))
    }

    fn in_service(&self) -> impl Iterator<Item = (&Holder, &Standing)> {
        self.holders.iter().filter_map(|it| Some((it, it.replica.standing.as_ref()?)))
    }

    /// The replica with the newest entry. Among equals, one that can be elected, and then the preferred one.
    fn best(&self) -> Option<(&Holder, &Standing)> {
        let rank = |(_, it): &(&Holder, &Standing)| (it.last, it.may_campaign, !it.recovering);
        let all = self.in_service();
        if planted("plan-takes-first-copy") {
            return all.min_by_key(|it| (it.1.last.1 == Index::ZERO, rank(it)));
        }
        all.min_by_key(|it| std::cmp::Reverse(rank(it)))
    }

    /// A majority of sound voters has every committed entry. Without one, an election needs all voters.
    fn election(&self) -> Option<(NodeId, Loss)> {
        let (best, standing) = self.best().filter(|(_, it)| it.may_campaign)?;
        let voter = |disk| self.in_service().find(|(it, _)| it.disk == disk).map(|(_, standing)| standing);
        if quorum::has_majority(&standing.membership, |disk| voter(disk).is_some_and(|it| !it.recovering)) {
            return Some((best.node, Loss::None));
        }
        let voters = standing.membership.all_voters();
        let are_all_here = voters.iter().all(|disk| voter(*disk).is_some());
        // A corrupt one of two voters gives no vote by itself. After a cancelled move, the metadata may count
        // more.
        let is_pair = self.is_pair() || voters.len() == 2;
        let is_automatic = are_all_here && !(is_pair && self.in_service().any(|(_, it)| it.recovering));
        is_automatic.then(|| (best.node, self.unknown_from(best.replica.end())))
    }

    fn is_pair(&self) -> bool {
        self.holders.len() == 2 || self.is_moving_pair
    }

    /// A corrupt replica is out of service, and may have more than all others.
    fn without_corruption(&self) -> Option<(Choice, Loss)> {
        let (holder, corruption) =
            self.holders.iter().find_map(|it| Some((it, it.replica.corruption.as_ref()?)))?;
        let is_complete_partner =
            |(it, standing): (&Holder, &Standing)| it.node != holder.node && self.is_complete(it, standing);
        let loss = match corruption {
            Corruption::Entries(ranges) if ranges.iter().all(Range::is_empty) => Loss::None,
            Corruption::Entries(ranges) => Loss::Offsets(ranges.clone()),
            Corruption::From(_) if self.in_service().any(is_complete_partner) => Loss::None,
            Corruption::From(offset) => {
                let elsewhere = self
                    .in_service()
                    .filter(|(it, _)| it.node != holder.node)
                    .map(|(it, _)| it.replica.end());
                let from = elsewhere.chain([*offset, self.stored_end()]).max().unwrap_or(0);
                let because = format!("the log on node {} is corrupt", holder.node);
                Loss::Unknown { from, because, doubtful_from: None }
            }
        };
        Some((Choice::DropCorrupt(holder.node), loss))
    }

    fn best_copy(&self) -> (Choice, Loss) {
        let best = self.best();
        let (node, end) = (best.map(|(it, _)| it.node), best.map_or(0, |(it, _)| it.replica.end()));
        match best {
            _ if self.stored_end() > end => (Choice::History(node), self.unknown_from(self.stored_end())),
            Some((holder, standing)) if self.is_complete(holder, standing) => {
                (Choice::Replica(holder.node), Loss::None)
            }
            Some((holder, standing)) if standing.last.1 > Index::ZERO => {
                (Choice::Replica(holder.node), self.unknown_from(end))
            }
            // No partition starts empty while the store may have its history.
            _ if matches!(self.stored, Stored::Unknown) => (Choice::History(node), self.unknown_from(0)),
            _ => (Choice::Empty(node), self.unknown_from(0)),
        }
    }

    /// Whether nothing was committed without this replica.
    fn is_complete(&self, holder: &Holder, standing: &Standing) -> bool {
        (standing.survives(holder.disk, &[holder.disk], self.last_takeover) && !self.may_have_shrunk)
            || planted("plan-hides-loss")
    }

    const fn stored_end(&self) -> i64 {
        match &self.stored {
            Stored::History(offsets) => offsets.end,
            Stored::Nothing | Stored::Unknown => 0,
        }
    }

    fn unknown_from(&self, from: i64) -> Loss {
        let is_missing = |it: &&Holder| it.replica.standing.is_none();
        let missing = BTreeSet::from_iter(self.holders.iter().filter(is_missing).map(|it| it.node));
        let nodes = Vec::from_iter(missing.iter().map(ToString::to_string)).join(", ");
        let because = match missing.len() {
            0 => "a disk was replaced, or has lost writes".to_owned(),
            1 => format!("the copy of node {nodes} is missing"),
            _ => format!("the copies of nodes {nodes} are missing"),
        };
        Loss::Unknown { from, because, doubtful_from: self.doubtful_from(from) }
    }
}

const fn step_for(holder: &Holder) -> Option<Step> {
    match holder.replica.state {
        CopyState::Down => Some(Step::StartNode(holder.node)),
        CopyState::Offline => Some(Step::RepairDirectory(holder.node)),
        CopyState::Silent => Some(Step::CheckNode(holder.node)),
        CopyState::Opening => Some(Step::AwaitReplica(holder.node)),
        CopyState::Sound
        | CopyState::Recovering
        | CopyState::Corrupt
        | CopyState::Replaced
        | CopyState::Lost => None,
    }
}
