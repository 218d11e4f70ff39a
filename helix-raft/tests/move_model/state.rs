//! The state of the model: the replicas of one partition, the cluster's metadata, and what was committed.

/// A set of nodes, one bit for each.
pub(crate) type Nodes = u8;

pub(crate) const fn has(nodes: Nodes, node: usize) -> bool {
    nodes & 1 << node != 0
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Members {
    pub(crate) voters: Nodes,
    /// The earlier voters of a joint configuration.
    pub(crate) outgoing: Nodes,
    pub(crate) learners: Nodes,
}

impl Members {
    pub(crate) const fn of(voters: Nodes) -> Self {
        Self { voters, outgoing: 0, learners: 0 }
    }

    pub(crate) const fn all(self) -> Nodes {
        self.voters | self.outgoing | self.learners
    }

    pub(crate) const fn has_quorum(self, nodes: Nodes) -> bool {
        const fn has_majority(nodes: Nodes, voters: Nodes) -> bool {
            (nodes & voters).count_ones() * 2 > voters.count_ones()
        }
        has_majority(nodes, self.voters) && (self.outgoing == 0 || has_majority(nodes, self.outgoing))
    }
}

/// A record is an entry that repeats the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub(crate) term: u8,
    pub(crate) members: Members,
}

/// The term and index of an entry, ordered as in elections.
pub(crate) type Position = (u8, usize);

/// What the metadata says about the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Image {
    pub(crate) target: Nodes,
    /// The target, and those before it since the last arrival.
    pub(crate) holders: Nodes,
    /// The number of the move that is under way.
    pub(crate) moving: Option<u8>,
    pub(crate) floor: Position,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Leading {
    /// The nodes that have acknowledged its last entry. They may have deleted it since.
    pub(crate) matched: Nodes,
    /// Its image has been current at some moment of its term.
    pub(crate) is_confirmed: bool,
    /// It has appended an entry since its election, and since it learned of the move.
    pub(crate) has_aimed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    pub(crate) is_open: bool,
    /// An election is one step, so the term also stands for the vote.
    pub(crate) term: u8,
    pub(crate) log: Vec<Entry>,
    pub(crate) leading: Option<Leading>,
    pub(crate) image: Image,
    /// The image with which it starts again.
    pub(crate) checkpoint: Image,
}

impl Node {
    pub(crate) fn last(&self) -> Position {
        (self.log.last().map_or(0, |entry| entry.term), self.log.len())
    }
}

/// How many more steps of each kind may happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Bounds {
    pub(crate) elections: u8,
    pub(crate) restarts: u8,
    pub(crate) writes: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    pub(crate) nodes: Vec<Node>,
    pub(crate) metadata: Image,
    /// The moves that have begun.
    pub(crate) moves: u8,
    /// An arrival on its way to the metadata: the number of its move, and the floor.
    pub(crate) arrival: Option<(u8, Position)>,
    /// The longest log that a leader has committed.
    pub(crate) committed: Vec<Entry>,
    /// A leader has committed something else.
    pub(crate) is_forked: bool,
    pub(crate) left: Bounds,
}
