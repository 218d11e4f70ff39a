//! The calls about a share group, and their responses.

use std::collections::BTreeSet;

use helix_platform::ops::reports::share_offsets::Backlog;
use serde::{Deserialize, Serialize};

use super::progress::{Owned, Owner, Progress, Refusal};
use super::turns::Wish;
use crate::coordinator::groups::call::{GroupError, OffsetResults};
use crate::coordinator::groups::committed::{self, CommitOffsets, OffsetKey};
use crate::coordinator::groups::consumer::call::{Beat, ConsumerHeartbeat, DescribedConsumers};
use crate::coordinator::machine::Reply;
use crate::coordinator::transactions::state::Member;

/// The start offset in each partition.
pub type Starts = Vec<(OffsetKey, Start)>;

#[derive(Debug, Clone, Copy)]
pub struct Start {
    pub offset: i64,
    pub leader_epoch: i32,
    pub backlog: Option<Backlog>,
}

#[derive(Debug)]
pub enum ShareCall {
    Heartbeat(Box<ConsumerHeartbeat>, Reply<Result<Beat, GroupError>>),
    Describe(Reply<Result<DescribedConsumers, GroupError>>),
    /// A missing group has none.
    Starts(Reply<Starts>),
    /// It creates a missing group.
    Reset(CommitOffsets, Reply<OffsetResults>),
    /// Deletes the progress in these topics.
    Forget(BTreeSet<String>, Reply<Result<OffsetResults, GroupError>>),
    FromLeader(Member, LeaderCall, Reply<LeaderResponse>),
}

/// From the leader of a partition. It may be repeated, and may arrive late.
#[derive(Debug, Serialize, Deserialize)]
pub enum LeaderCall {
    /// `start` counts only if there is no progress yet.
    Load { leader_epoch: i32, start: Option<i64> },
    /// A leader of 0.4.0 sends it only while its metadata is older than level 18.
    Store { owner: Owner, progress: Progress, wants_turn: bool },
    /// A member gets suspects only from the partition that has its turn, so a crash has one possible cause.
    StoreWithTurns { owner: Owner, progress: Progress, wish: Wish },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum LeaderResponse {
    Loaded(Owned),
    Stored { has_turn: bool },
    Refused(Refusal),
    StoredWithTurns(Vec<String>),
}

impl ShareCall {
    pub(in super::super) fn refuse(self, error: GroupError) {
        match self {
            Self::Heartbeat(_, reply) => reply.send(Err(error)),
            Self::Describe(reply) => reply.send(Err(error)),
            Self::Starts(reply) => reply.send(Starts::new()),
            Self::Reset(request, reply) => committed::refuse(request, reply, &error),
            Self::Forget(_, reply) => reply.send(Err(error)),
            Self::FromLeader(_, _, reply) => reply.send(LeaderResponse::Refused(Refusal::Unknown)),
        }
    }
}
