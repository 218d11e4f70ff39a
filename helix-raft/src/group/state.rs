//! The state of one consensus group on one replica.

use std::collections::{BTreeMap, VecDeque};

use crate::config::{AddGroupError, GroupOptions};
use crate::digest::Contribution;
use crate::group::leader_state::LeaderState;
use crate::log::RaftLog;
use crate::memberships::Memberships;
use crate::message::{Message, MessageBody, Snapshot};
use crate::peers::Context;
use crate::ready::{ReadRequest, RoleChange};
use crate::rng::{Rng, mix};
use crate::types::{
    Durability, GroupId, HardState, Index, Membership, Payload, Position, ReplicaId, Role, Term,
};
use crate::votes::{Ballot, Election};

/// The state that the contribution to the digests depends on.
pub(crate) type DigestInputs = (Role, Term, Option<ReplicaId>, u64);

/// Pending output for the next `Ready` that cannot be derived from the state.
#[derive(Clone, Debug)]
pub(super) struct Outbox<P> {
    pub(super) messages: Vec<Message<P>>,
    pub(super) reads: Vec<ReadRequest>,
    pub(super) needs_snapshot: Vec<ReplicaId>,
    pub(super) leader_ready: bool,
    pub(super) verified: bool,
    pub(super) unclean_recovery: bool,
    pub(super) diverged: Option<Position>,
}

#[derive(Clone, Debug)]
pub(crate) struct Group<P> {
    pub(super) id: GroupId,
    pub(super) required: Durability,
    /// See [`MultiRaft::set_sole_voter_syncs`](crate::MultiRaft::set_sole_voter_syncs).
    pub(super) sole_voter_syncs: bool,
    pub(super) recovering: bool,
    /// See [`MultiRaft::set_damaged`](crate::MultiRaft::set_damaged).
    pub(super) damage: Option<Term>,
    /// A committed entry. No replica with a log that ends before it may lead.
    pub(super) floor: Position,
    pub(super) log: RaftLog<P>,
    pub(super) memberships: Memberships,
    /// Counts the changes of the configuration in force and of the removed replicas that still receive
    /// messages.
    pub(super) membership_version: u64,
    /// Index of the last committed configuration that the driver knows.
    pub(super) membership_reported: Index,
    /// Whether any configuration that was in force on this replica included it.
    pub(super) was_member: bool,
    pub(super) rng: Rng,

    pub(super) hard: HardState,
    /// The hard state that was handed to the driver, and the one that it has reported as persisted.
    pub(super) hard_submitted: HardState,
    pub(super) hard_persisted: HardState,
    /// Messages that must wait until their hard state is persisted.
    pub(super) held_messages: VecDeque<(HardState, Message<P>)>,

    pub(super) role: Role,
    pub(super) leader: Option<ReplicaId>,
    /// Whether the leader was heard from in this group since it was last suspected.
    pub(super) leader_confirmed: bool,
    /// Ticks until this replica campaigns.
    pub(super) election_timer: Option<u32>,
    /// Ticks until a candidate repeats its requests.
    pub(super) retry_ticks: u32,
    pub(super) votes: BTreeMap<ReplicaId, Ballot>,
    /// The votes that this candidate needs.
    pub(super) election: Election,
    /// A pre-vote that was deferred because the leader was alive. It is handled once the leader is gone,
    /// since two replicas do not miss a leader at the same instant.
    pub(super) deferred_pre_vote: Option<Message<P>>,

    pub(super) following: FollowerState<P>,
    /// A new start of the log that the driver has recorded, after the last entry that it has reported as
    /// applied.
    pub(super) pending_log_start: Option<Position>,
    pub(super) leading: Option<LeaderState>,

    pub(super) reported_role: RoleChange,
    pub(super) out: Outbox<P>,
}

/// The state that only a follower keeps.
#[derive(Clone, Debug)]
pub(super) struct FollowerState<P> {
    /// The log matches the leader's through this index.
    pub(super) matched: Index,
    /// The highest sequence number seen from this leader.
    pub(super) seq: u64,
    /// How durably the leader wants the entries to be stored.
    pub(super) required: Durability,
    /// While recovering: the log is verified once it matches and is stored through this index.
    pub(super) verify_through: Option<Index>,
    /// The leader's log lacks an entry that is committed here: this replica must start over with an empty
    /// log.
    pub(super) diverged: bool,
    /// A snapshot that was not handed to the driver yet.
    pub(super) snapshot: Option<Box<Snapshot<P>>>,
    /// The snapshot that is being installed. Until then nothing else is written or applied.
    pub(super) installing: Option<(Position, Membership)>,
}

impl<P> FollowerState<P> {
    pub(super) const fn new(matched: Index) -> FollowerState<P> {
        FollowerState {
            matched,
            seq: 0,
            required: Durability::PageCache,
            verify_through: None,
            diverged: false,
            snapshot: None,
            installing: None,
        }
    }

    /// The leader has changed or is unknown. Only committed entries are certain to be in its log.
    pub(super) const fn forget_leader(&mut self, committed: Index) {
        self.matched = committed;
        self.seq = 0;
        self.required = Durability::PageCache;
        self.verify_through = None;
    }
}

impl<P: Payload> Group<P> {
    pub(crate) fn open(
        cx: &Context,
        id: GroupId,
        options: GroupOptions<P>,
    ) -> Result<Group<P>, AddGroupError> {
        let inconsistent = |reason| AddGroupError::Inconsistent { group: id, reason };
        let log = RaftLog::open(&options).map_err(inconsistent)?;
        // A crash may keep an entry and lose its term. This replica has not voted in that term, or the vote
        // would have been persisted with the term.
        let mut hard = options.hard_state;
        if hard.term < log.last().term {
            hard = HardState { term: log.last().term, vote: None };
        }
        let mut memberships = Memberships::new(options.start_index, options.membership, options.memberships);
        memberships.truncate_from(log.last().index.next());
        let was_member = memberships.all().any(|membership| membership.contains(cx.me()));
        let mut group = Group {
            id,
            required: options.required,
            sole_voter_syncs: false,
            recovering: options.recovering,
            damage: None,
            floor: options.floor,
            following: FollowerState::new(log.committed()),
            pending_log_start: None,
            log,
            membership_version: 0,
            membership_reported: memberships.at(options.committed).0,
            was_member,
            memberships,
            rng: Rng::new(mix(cx.config.seed ^ mix(id.get())) ^ mix(cx.me().get())),
            hard,
            hard_submitted: options.hard_state,
            hard_persisted: options.hard_state,
            held_messages: VecDeque::new(),
            role: Role::Follower,
            leader: None,
            leader_confirmed: false,
            election_timer: None,
            retry_ticks: 0,
            votes: BTreeMap::new(),
            election: Election::Verified,
            deferred_pre_vote: None,
            leading: None,
            reported_role: RoleChange { role: Role::Follower, term: hard.term, leader: None },
            out: Outbox {
                messages: Vec::new(),
                reads: Vec::new(),
                needs_snapshot: Vec::new(),
                leader_ready: false,
                verified: false,
                unclean_recovery: false,
                diverged: None,
            },
        };
        group.start(cx);
        Ok(group)
    }

    /// The first actions of a new group. A sole voter elects itself. In a fresh group the preferred voter
    /// campaigns at once. After a restart the first live voter campaigns at the first tick.
    fn start(&mut self, cx: &Context) {
        if self.membership().is_sole_voter(cx.me()) && self.may_campaign(cx) {
            self.pre_campaign(cx);
            return;
        }
        self.update_election_timer(cx);
        if self.may_campaign_first(cx) && cx.is_first_live_voter(self.membership()) {
            if self.hard.term == Term::ZERO && self.log.last().index == Index::ZERO {
                self.pre_campaign(cx);
            } else {
                self.election_timer = Some(1);
            }
        }
    }

    pub(crate) fn membership(&self) -> &Membership {
        self.memberships.current()
    }

    pub(crate) const fn log(&self) -> &RaftLog<P> {
        &self.log
    }

    pub(crate) fn trim_tail(&mut self, bytes: usize) -> usize {
        self.log.trim(bytes)
    }

    /// Changes whenever the contribution to the digests does.
    pub(crate) const fn digest_inputs(&self) -> DigestInputs {
        (self.role, self.hard.term, self.leader, self.membership_version)
    }

    /// What this group adds to the digests.
    pub(crate) fn contribution(&self, cx: &Context) -> Contribution {
        let leads = self.role == Role::Leader;
        let mut led_to = if leads { self.membership().members() } else { Vec::new() };
        led_to.retain(|member| *member != cx.me());
        // The leader does not count replicas that it has removed. A replica that does not know of its
        // membership yet does count as a follower.
        let out = self.was_member && !self.membership().contains(cx.me());
        let followed = self.leader.filter(|_| self.role == Role::Follower && !out);
        Contribution { term: self.hard.term, led_to, followed }
    }

    /// Whether the group waits for a timeout.
    pub(crate) fn is_active(&self, cx: &Context) -> bool {
        match &self.leading {
            Some(leading) => leading.is_active(cx, &self.log),
            None => self.election_timer.is_some(),
        }
    }

    /// Sends a message in the current term, as soon as the hard state is persisted.
    pub(super) fn send(&mut self, cx: &Context, to: ReplicaId, body: MessageBody<P>) {
        self.send_in_term(cx, to, self.hard.term, body);
    }

    pub(super) fn message(
        &self,
        cx: &Context,
        to: ReplicaId,
        term: Term,
        body: MessageBody<P>,
    ) -> Message<P> {
        Message {
            group: self.id,
            from: cx.me(),
            to,
            from_incarnation: cx.config.incarnation,
            to_incarnation: cx.incarnation_of(to),
            term,
            body,
        }
    }

    pub(super) fn send_in_term(&mut self, cx: &Context, to: ReplicaId, term: Term, body: MessageBody<P>) {
        let message = self.message(cx, to, term, body);
        if self.hard_persisted.covers(&self.hard) {
            self.out.messages.push(message);
        } else {
            self.held_messages.push_back((self.hard, message));
        }
    }
}
