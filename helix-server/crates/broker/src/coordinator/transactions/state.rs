//! The durable state of one transactional id.

use std::collections::BTreeSet;

use helix_kafka::batch::Producer;
use helix_raft::GroupId;
use helix_replication::controller::image::TopicImage;
use serde::{Deserialize, Serialize};

/// No client gets this epoch. It is for the marker that fences the one below.
pub const EXHAUSTED_EPOCH: i16 = i16::MAX;

/// A partition in a transaction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    pub topic: String,
    pub partition: i32,
    /// The marker goes to this Raft group, never to a new topic of the same name.
    pub group: GroupId,
}

impl Member {
    /// `None` if the topic has no such partition.
    pub fn of(topic: &TopicImage, partition: i32) -> Option<Self> {
        let group = topic.partitions.get(usize::try_from(partition).ok()?)?.group;
        Some(Self { topic: topic.name.clone(), partition, group })
    }
}

/// Where the last transaction is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The epoch has had none yet.
    Empty,
    Ongoing,
    /// It is decided, and the markers are on their way.
    Prepare {
        is_commit: bool,
    },
    Complete {
        is_commit: bool,
    },
}

impl Phase {
    /// Each with Kafka's name, in the order of Kafka's numbers.
    pub const ALL: [(Self, &'static str); 6] = [
        (Self::Empty, "Empty"),
        (Self::Ongoing, "Ongoing"),
        (Self::Prepare { is_commit: true }, "PrepareCommit"),
        (Self::Prepare { is_commit: false }, "PrepareAbort"),
        (Self::Complete { is_commit: true }, "CompleteCommit"),
        (Self::Complete { is_commit: false }, "CompleteAbort"),
    ];

    pub(super) fn number(self) -> usize {
        Self::ALL.iter().take_while(|(phase, _)| *phase != self).count()
    }

    pub fn name(self) -> &'static str {
        Self::ALL[self.number()].1
    }

    /// Whether the transaction commits, once that is decided.
    pub(super) const fn outcome(self) -> Option<bool> {
        match self {
            Self::Prepare { is_commit } | Self::Complete { is_commit } => Some(is_commit),
            Self::Empty | Self::Ongoing => None,
        }
    }

    /// Whether partitions may wait for a marker.
    pub(crate) const fn is_open(self) -> bool {
        matches!(self, Self::Ongoing | Self::Prepare { .. })
    }
}

/// What has raised the epoch of a producer that no other one has replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum RaisedBy {
    End,
    Timeout,
    Init,
}

/// A transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// While the markers are on their way, it is theirs.
    pub producer: Producer,
    /// The id that follows, once the epochs have run out.
    pub(super) next_producer_id: Option<i64>,
    /// The values that the producer has until it learns of the new ones.
    pub(super) previous: Option<(Producer, RaisedBy)>,
    pub timeout_ms: i32,
    pub phase: Phase,
    /// The number of the last transaction.
    pub(super) number: u64,
    pub members: BTreeSet<Member>,
    /// When the last transaction began, or -1.
    pub started_ms: i64,
    pub(super) updated_ms: i64,
}

impl Transaction {
    /// Who may begin the next transaction, or continue this one.
    pub(super) fn current(&self) -> Producer {
        self.next_producer_id.map_or(self.producer, |id| Producer { id, epoch: 0 })
    }

    /// The state once all markers are written.
    pub(super) fn completed(&self, now_ms: i64) -> Self {
        Self {
            producer: self.current(),
            next_producer_id: None,
            phase: Phase::Complete { is_commit: self.phase.outcome() == Some(true) },
            members: BTreeSet::new(),
            updated_ms: now_ms,
            ..*self
        }
    }
}
