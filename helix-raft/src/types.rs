//! The types that the whole crate shares: ids, positions, entries, membership, durability.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl $name {
            /// The value as a plain number.
            pub const fn get(self) -> u64 {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

number!(
    /// One consensus group: one replicated log.
    GroupId,
    "g"
);
number!(
    /// One replica, that is, one disk: a node that lost its disk gets a new id.
    ReplicaId,
    "r"
);
number!(
    /// A Raft term.
    Term,
    "t"
);
number!(
    /// A position in a Raft log. The first entry of a log has index 1.
    Index,
    "i"
);
number!(
    /// How many times the process of a replica has started. 0 means "not known yet".
    Incarnation,
    "n"
);

impl Term {
    /// The term before any election.
    pub const ZERO: Term = Term(0);

    /// The next term.
    pub const fn next(self) -> Term {
        Term(self.0 + 1)
    }
}

impl Index {
    /// The index before the first entry.
    pub const ZERO: Index = Index(0);

    /// The next index.
    pub const fn next(self) -> Index {
        Index(self.0 + 1)
    }

    /// The previous index; zero for zero.
    pub const fn prev(self) -> Index {
        Index(self.0.saturating_sub(1))
    }
}

impl Incarnation {
    /// The incarnation of a replica that this one has never heard from.
    pub const UNKNOWN: Incarnation = Incarnation(0);
}

/// An index with the term of the entry there. The two identify one log prefix for good.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Position {
    /// Index of the entry.
    pub index: Index,
    /// Term of the entry.
    pub term: Term,
}

impl Position {
    /// Combines an index and a term.
    pub const fn new(index: Index, term: Term) -> Position {
        Position { index, term }
    }

    /// Whether a log that ends here is at least as up to date as one that ends at `other`.
    pub fn covers(self, other: Position) -> bool {
        (self.term, self.index) >= (other.term, other.index)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.term)
    }
}

/// The data of an entry. Raft only needs to clone it cheaply and to know its size.
pub trait Payload: Clone + fmt::Debug + Send + 'static {
    /// The size that counts towards windows and budgets.
    fn len_bytes(&self) -> usize;
}

impl Payload for Vec<u8> {
    fn len_bytes(&self) -> usize {
        self.len()
    }
}

impl Payload for String {
    fn len_bytes(&self) -> usize {
        self.len()
    }
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body<P> {
    /// No data. A leader begins its term with one.
    NoOp,
    /// The user's data.
    Data(P),
    /// The configuration of the group from this entry on, in force as soon as it is appended.
    Membership(Membership),
}

/// One entry of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry<P> {
    /// Its index.
    pub index: Index,
    /// Term of the leader that appended it.
    pub term: Term,
    /// Term of the entry before it.
    pub prev_term: Term,
    /// Its content.
    pub body: Body<P>,
}

/// The size of an entry without its payload, for windows and budgets.
pub const ENTRY_OVERHEAD_BYTES: usize = 64;

impl<P> Entry<P> {
    /// Index and term.
    pub const fn position(&self) -> Position {
        Position { index: self.index, term: self.term }
    }
}

impl<P: Payload> Entry<P> {
    /// The size that counts towards windows and budgets.
    pub fn len_bytes(&self) -> usize {
        let payload = match &self.body {
            Body::NoOp => 0,
            Body::Data(payload) => payload.len_bytes(),
            Body::Membership(membership) => 8 * membership.members().len(),
        };
        ENTRY_OVERHEAD_BYTES + payload
    }
}

/// The members of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Membership {
    /// The voters, the preferred leader first.
    pub voters: Vec<ReplicaId>,
    /// The voters of the old configuration while voters are being changed; otherwise empty.
    pub outgoing: Vec<ReplicaId>,
    /// Replicas that receive entries but do not vote.
    pub learners: Vec<ReplicaId>,
}

impl Membership {
    /// A configuration with voters only.
    pub const fn of_voters(voters: Vec<ReplicaId>) -> Membership {
        Membership { voters, outgoing: Vec::new(), learners: Vec::new() }
    }

    /// Whether `replica` votes in either configuration.
    pub fn is_voter(&self, replica: ReplicaId) -> bool {
        self.voters.contains(&replica) || self.outgoing.contains(&replica)
    }

    /// Whether `replica` is a voter or a learner.
    pub fn contains(&self, replica: ReplicaId) -> bool {
        self.is_voter(replica) || self.learners.contains(&replica)
    }

    /// All voters without duplicates, in order of preference.
    pub fn all_voters(&self) -> Vec<ReplicaId> {
        distinct(self.voters.iter().chain(&self.outgoing))
    }

    /// All members without duplicates: voters in order of preference, then learners.
    pub fn members(&self) -> Vec<ReplicaId> {
        distinct(self.voters.iter().chain(&self.outgoing).chain(&self.learners))
    }

    /// Whether voters are being changed, so that majorities of both configurations are needed.
    pub const fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// The configuration that follows this joint one.
    #[must_use]
    pub fn leave_joint(&self) -> Membership {
        Membership { outgoing: Vec::new(), ..self.clone() }
    }

    /// The configuration with `new` in the place of `old`, including its rank in the order of preference.
    /// This replaces a lost disk: `new` is the replica id of the empty disk, and has been a learner until
    /// now.
    #[must_use]
    pub fn replacing(&self, old: ReplicaId, new: ReplicaId) -> Membership {
        let mut target = self.clone();
        target.learners.retain(|learner| *learner != new && *learner != old);
        for voter in target.voters.iter_mut().filter(|voter| **voter == old) {
            *voter = new;
        }
        target
    }

    /// The *shrunk* configuration in which `voter` holds both votes of a pair, and all others are learners.
    /// Its log is always synced before anything in it counts.
    #[must_use]
    pub fn shrunk_to(&self, voter: ReplicaId) -> Membership {
        let learners = self.members().into_iter().filter(|member| *member != voter).collect();
        Membership { learners, ..Membership::of_voters(vec![voter; 2]) }
    }

    /// The voter to which this configuration has shrunk, or is shrinking.
    pub fn lone_voter(&self) -> Option<ReplicaId> {
        match self.voters[..] {
            [one, other] if one == other => Some(one),
            _ => None,
        }
    }

    /// Whether the group has one voter, or is changing from or to one.
    pub(crate) const fn has_half_of_one(&self) -> bool {
        self.voters.len() == 1 || self.outgoing.len() == 1
    }

    /// Whether `replica` is the only voter.
    pub fn is_sole_voter(&self, replica: ReplicaId) -> bool {
        self.is_voter(replica) && self.all_voters().len() == 1
    }
}

fn distinct<'a>(replicas: impl Iterator<Item = &'a ReplicaId>) -> Vec<ReplicaId> {
    let mut seen = Vec::new();
    for replica in replicas {
        if !seen.contains(replica) {
            seen.push(*replica);
        }
    }
    seen
}

/// How durably an entry must be stored before it counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Durability {
    /// In the operating system's page cache: survives a crash of the process, but not of the machine.
    #[default]
    PageCache,
    /// Synced to disk: survives a power loss.
    Synced,
}

/// The state beside the log that a replica must keep across restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HardState {
    /// The highest term seen.
    pub term: Term,
    /// The candidate that the replica voted for in that term.
    pub vote: Option<ReplicaId>,
}

impl HardState {
    /// Whether this state keeps the promises of `other`. The hard state of a replica only advances: the term
    /// grows, and a replica votes once per term.
    pub fn covers(&self, other: &HardState) -> bool {
        (self.term, self.vote.is_some()) >= (other.term, other.vote.is_some())
    }
}

/// The current role of a replica in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Asks the voters whether it would win an election, without disturbing the group.
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// Leads the group.
    Leader,
}

/// The number of buckets in which the heartbeat digests group the Raft groups.
pub const BUCKETS: u8 = 64;

/// A subset of the groups, small enough to wake all of them when digests differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Bucket(pub u8);

impl Bucket {
    /// The bucket of a group.
    pub const fn of(group: GroupId) -> Bucket {
        Bucket((group.0 % BUCKETS as u64) as u8)
    }

    /// All buckets.
    pub fn all() -> impl Iterator<Item = Bucket> {
        (0..BUCKETS).map(Bucket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(voters: &[u64], learners: &[u64]) -> Membership {
        let replicas = |ids: &[u64]| ids.iter().copied().map(ReplicaId).collect();
        Membership { voters: replicas(voters), outgoing: Vec::new(), learners: replicas(learners) }
    }

    #[test]
    fn replacing_a_voter_removes_it_and_promotes_the_learner() {
        let members = of(&[1, 2], &[3, 4, 5]);
        assert_eq!(members.replacing(ReplicaId(2), ReplicaId(4)), of(&[1, 4], &[3, 5]));
        assert_eq!(members.replacing(ReplicaId(5), ReplicaId(4)), of(&[1, 2], &[3]));
    }

    #[test]
    fn the_size_of_an_entry_includes_its_body() {
        let entry = |body| Entry { index: Index(1), term: Term(1), prev_term: Term(0), body };
        assert_eq!(entry(Body::<Vec<u8>>::NoOp).len_bytes(), ENTRY_OVERHEAD_BYTES);
        assert_eq!(entry(Body::Data(vec![0; 5])).len_bytes(), ENTRY_OVERHEAD_BYTES + 5);
        assert_eq!("abc".to_owned().len_bytes(), 3);
        let members = entry(Body::<Vec<u8>>::Membership(of(&[1, 2], &[3])));
        assert_eq!(members.len_bytes(), ENTRY_OVERHEAD_BYTES + 24);
    }
}
