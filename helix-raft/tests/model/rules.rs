//! The rules that can be removed from the model, and the bounds of the search.

use crate::state::Faults;
use crate::step::Step;

/// A rule of the design. Without it the model loses entries, except for the one rule that says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Acknowledgements of an old process do not count once a newer one is known, and the leader probes the
    /// replica's log again.
    Incarnations,
    /// A leader verifies recovering replicas only after it has committed an entry of its own term.
    OwnTermBeforeVerification,
    /// A replica stays recovering through further crashes until it is verified.
    RecoveringMarkLasts,
    /// An empty disk is a new replica with an id that was never used.
    BlankIsNewReplica,
    /// The votes of recovering replicas do not count.
    RecoveringVotesDoNotCount,
    /// The acknowledgements of recovering replicas do not count. This is only simpler: nothing is lost
    /// without it.
    RecoveringAcksDoNotCount,
    /// Without a majority of verified voters, an election needs every vote.
    EveryVoter,
    /// A recovering replica campaigns only with entries that its WAL holds, because winning makes it
    /// verified.
    WinnerHasStored,
    /// Term and vote are synced before any message depends on them.
    HardStateSynced,
    /// A follower acknowledges only entries that its WAL holds.
    WrittenBeforeAcknowledged,
    /// An entry is written when it is appended, not when it is committed.
    WrittenOnAppend,
    /// A cluster is founded only if all of its nodes are blank.
    AllBlankToFound,
    /// A leader counts acknowledgements only for entries of its own term.
    OwnTermCommits,
    /// Voters change through a joint configuration.
    JointConsensus,
    /// A configuration counts once it is synced, whatever the durability of the group.
    ConfigurationsSynced,
    /// A leader consents to a refill only after it has committed an entry of its own term.
    ReadyBeforeConsent,
    /// A majority without the asker holds every committed entry. A short lag is not enough.
    OthersHoldCommitted,
    /// A majority confirms the leader after the question.
    ConfirmedBeforeConsent,
    /// The leader forgets the asker's progress, including acknowledgements in flight.
    ConsentForgetsProgress,
    /// Only the process that has asked uses a consent.
    ConsentEndsWithProcess,
    /// A replica that was reset is recovering.
    ResetIsRecovering,
    /// It keeps its term and vote.
    ResetKeepsVote,
}

/// One model: its rules and its bounds.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    /// The rule that is removed.
    pub(crate) without: Option<Rule>,
    /// Data counts once it is synced (`--write-durability fsync`).
    pub(crate) fsync: bool,
    /// A fourth replica replaces one voter.
    pub(crate) replacement: bool,
    /// A machine crash takes a log directory offline, and a lost disk is a directory declared lost.
    pub(crate) directories: bool,
    /// The steps between the first election and the beginning of the search.
    pub(crate) prelude: &'static [Step],
    /// An old leader does nothing once there is a newer one. This loses no behaviour: each replica follows
    /// the newer leader for good once it has heard from it, so the old leader could have taken the same steps
    /// earlier.
    pub(crate) one_leader: bool,
    /// Replicas that differ only in their id are interchangeable. This makes histories hard to read.
    pub(crate) symmetric: bool,
    /// The highest term.
    pub(crate) terms: u8,
    /// The maximum length of a log.
    pub(crate) entries: u8,
    /// Clients write only to logs shorter than this.
    pub(crate) writes: u8,
    /// The faults that may happen.
    pub(crate) faults: Faults,
}

impl Setup {
    pub(crate) fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }
}
