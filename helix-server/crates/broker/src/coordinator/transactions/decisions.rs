//! The newest decisions of a coordinator, as far back as its log and a limit go. Pure.
//!
//! The state of an id has only its last transaction, and no partitions once that is complete. A partition
//! that has lost a marker needs more.

use std::collections::VecDeque;

use helix_kafka::batch::Producer;
use helix_raft::GroupId;

use super::state::{Phase, RaisedBy, Transaction};

/// Enough for some thousand small transactions.
const MAX_BYTES: usize = 256 << 10;

/// The outcome of one transaction.
#[derive(Debug)]
pub(super) struct Decision {
    /// For a commit, the values of its batches. An abort may have the next epoch.
    pub(super) producer: Producer,
    pub(super) number: u64,
    pub(super) is_commit: bool,
    /// No later transaction has its epoch (transaction version 2).
    pub(super) ends_epoch: bool,
    pub(super) groups: Box<[GroupId]>,
}

impl Decision {
    fn bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&*self.groups)
    }
}

/// Decisions in the order of the log, without a gap.
#[derive(Debug, Default)]
pub(super) struct Decisions {
    newest: VecDeque<Decision>,
    bytes: usize,
}

impl Decisions {
    /// Takes each state that the log has committed.
    pub(super) fn note(&mut self, state: &Transaction) {
        let Phase::Prepare { is_commit } = state.phase else { return };
        let ended = state.previous.filter(|(_, raised)| *raised == RaisedBy::End);
        let decision = Decision {
            producer: ended.map_or(state.producer, |(producer, _)| producer),
            number: state.number,
            is_commit,
            ends_epoch: ended.is_some(),
            groups: state.members.iter().map(|member| member.group).collect(),
        };
        self.bytes += decision.bytes();
        self.newest.push_back(decision);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.newest.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Decision> {
        self.newest.iter()
    }
}
