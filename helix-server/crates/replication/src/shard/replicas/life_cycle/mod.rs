//! The life cycle of a replica on this node: its states, and what each event does to them. Pure.
//!
//! `transitions.rs` applies the results. `docs/internals/architecture.md` has a diagram.

use helix_raft::Index;

use crate::log_dirs::Location;

/// The state of a group's replica on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// This process knows nothing of the replica.
    Absent,
    /// The state file is recording the replica's log directory.
    AwaitsDirectory(Origin),
    /// The shard is reading the log. The effect that begins this state also ends it.
    Opening,
    /// The replica opens once this entry, which follows its checkpoint, is readable.
    AwaitsRepair(Index),
    /// The replica opens with a truncated log, once the state file records that log as suspect.
    Marking,
    /// The replica is in service.
    Open,
    /// The end of the log is being copied to another directory.
    Moving,
    /// The replica's directory is offline or lost. A reset that this has interrupted continues if it returns.
    Offline(Option<AfterReset>),
    /// The log is being deleted.
    Resetting(AfterReset),
    /// The partition has moved to other nodes. Only term and vote are left, because it may move back.
    Released,
    /// The replica is out of service until the node restarts.
    Failed,
}

/// Where a replica that is about to open comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The replica is new, or its log is from an earlier process or from before a hang.
    Start,
    /// The replica has moved between log directories.
    Move,
    /// The replica was released, so its log is empty.
    Release,
}

/// What becomes of a replica whose log is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterReset {
    /// The replica stays a member, and its vote counts once a leader has verified its log.
    Recover,
    /// The replica recovers in another directory, which the state file has yet to record.
    Refill,
    /// The partition has moved away.
    Close,
    /// The partition has moved away, and is moving back.
    Open,
}

/// What to do about a damaged entry after the checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AtDamage {
    /// Open the replica once the entry has been repaired.
    Wait,
    /// Truncate the log before the entry.
    Truncate,
}

/// What can happen to a replica. Directories are named by their numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplicaEvent {
    /// The metadata assigns the replica to this node. Its log is at this location.
    Assigned(Location),
    /// The state file has recorded the replica's directory.
    DirectoryRecorded,
    /// The replica's directory has gone offline.
    DirectoryFailed,
    /// The replica's directory had hung, and is online again.
    DirectoryReturned,
    /// The replica may start with an empty log in this directory.
    RefillAllowed(usize),
    /// The shard has read the log, and the replica can serve with it.
    Loaded,
    /// The shard can't read this entry after the checkpoint.
    EntryUnreadable(Index),
    /// The shard has read the log up to a damaged entry that no other replica has.
    LoadedUpToDamage,
    /// The log is damaged beyond repair.
    LogUnusable,
    /// Damaged entries have been repaired.
    Repaired,
    /// No reachable node has this damaged entry.
    NotRepaired(Index),
    /// The state file records the log as suspect.
    MarkedRecovering,
    /// The deletion of the log is durable, and so are term and vote.
    LogDeleted,
    /// The leader's log lacks an entry that is committed here.
    Diverged,
    /// The partition has moved to other nodes, and needs this log no longer.
    MovedAway,
    /// Another directory has nearly all of the log.
    CopyCaughtUp,
    /// The copy to another directory has ended, or was given up.
    CopyEnded,
    /// A bug, or data that can't be decoded, keeps the replica from continuing.
    Failed,
    /// The replica's topic was deleted.
    Deleted,
}

/// What the shard does once a replica is in its next state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// The next event comes from elsewhere.
    Wait,
    /// Choose a directory, and record it in the state file.
    ChooseDirectory,
    /// Choose a directory to replace a lost one.
    ChooseRefill,
    /// Open the replica in its directory.
    Open(Origin),
    /// Read the log again.
    Reload(AtDamage),
    /// Ask other nodes for this entry.
    RequestRepair(Index),
    /// Put the replica in service with the log that was read.
    Serve,
    /// Wait until term and vote are durable.
    StoreVote,
    /// Save the records in a file, and record the log as suspect.
    GiveUp,
    /// Delete the log.
    DeleteLog,
    /// Delete the log of a partition that has moved away.
    Release,
    /// Write an empty log in this directory.
    Refill(usize),
    /// Record in the state file which directory has the empty log.
    RecordRefill,
    /// Clean up after the lost log, and open the replica empty and recovering.
    EndRefill,
    /// Clean up after the deleted log, and open the replica empty unless it is released.
    EndReset(AfterReset),
}

impl State {
    /// Whether this node has the replica, in service or not.
    pub(super) const fn is_hosted(self) -> bool {
        !matches!(self, Self::Absent | Self::Released | Self::Failed)
    }

    /// Whether the messages of an election should wait for the replica, because it may open in a moment.
    pub(crate) const fn is_yet_to_open(self) -> bool {
        !self.is_hosted() || matches!(self, Self::AwaitsDirectory(_) | Self::Moving)
    }

    /// Whether the replica keeps what the shard has read of its log.
    pub(super) const fn keeps_contents(self) -> bool {
        matches!(self, Self::Opening | Self::AwaitsRepair(_) | Self::Marking | Self::Open)
    }
}

/// The state after an event, and what the shard must do then. `None` if the event changes nothing: most
/// events are the results of IO, and the replica may have gone on to another state meanwhile.
pub(super) fn next(state: State, event: ReplicaEvent) -> Option<(State, Effect)> {
    use ReplicaEvent as Event;
    use State::{AwaitsDirectory, AwaitsRepair, Marking, Moving, Offline, Open, Opening, Resetting};

    Some(match (state, event) {
        (State::Absent, Event::Assigned(location)) => arrive(Origin::Start, location),
        (State::Released, Event::Assigned(location)) => arrive(Origin::Release, location),
        (Resetting(AfterReset::Close), Event::Assigned(_)) => (Resetting(AfterReset::Open), Effect::Wait),
        (Offline(Some(AfterReset::Close)), Event::Assigned(_)) => {
            (Offline(Some(AfterReset::Open)), Effect::Wait)
        }
        (AwaitsDirectory(_) | Moving | Offline(_), Event::Assigned(_)) => (state, Effect::Wait),
        (AwaitsDirectory(origin), Event::DirectoryRecorded) => (Opening, Effect::Open(origin)),

        (Opening, Event::Loaded) | (Marking, Event::MarkedRecovering) => (Open, Effect::Serve),
        (Opening, Event::EntryUnreadable(index)) => (AwaitsRepair(index), Effect::RequestRepair(index)),
        (Opening, Event::LoadedUpToDamage) => (Marking, Effect::Wait),
        (AwaitsRepair(_), Event::Repaired) => (Opening, Effect::Reload(AtDamage::Wait)),
        (AwaitsRepair(awaited), Event::NotRepaired(index)) if index == awaited => {
            (Opening, Effect::Reload(AtDamage::Truncate))
        }

        (Opening, Event::LogUnusable) | (Open, Event::Diverged) => {
            (Resetting(AfterReset::Recover), Effect::Wait)
        }
        (Open, Event::MovedAway) => (Resetting(AfterReset::Close), Effect::Release),
        (Offline(_), Event::RefillAllowed(dir)) => (Resetting(AfterReset::Refill), Effect::Refill(dir)),
        (Resetting(_), Event::MarkedRecovering) => (state, Effect::DeleteLog),
        (Resetting(after), Event::LogDeleted) => after_deletion(after),
        (Resetting(AfterReset::Refill), Event::DirectoryRecorded) => (Opening, Effect::EndRefill),

        (Open, Event::CopyCaughtUp) => (Moving, Effect::Wait),
        (Moving, Event::CopyEnded) => (AwaitsDirectory(Origin::Move), Effect::Wait),

        (Offline(None), Event::DirectoryReturned) => (AwaitsDirectory(Origin::Start), Effect::StoreVote),
        (Offline(Some(after @ AfterReset::Recover)), Event::DirectoryReturned) => {
            (Resetting(after), Effect::GiveUp)
        }
        (Offline(Some(after)), Event::DirectoryReturned) => (Resetting(after), Effect::DeleteLog),
        (_, Event::DirectoryFailed) if state.is_hosted() => (offline(state), Effect::Wait),
        (_, Event::Failed) if state.is_hosted() => (State::Failed, Effect::Wait),
        (_, Event::Deleted) => (State::Absent, Effect::Wait),
        _ => return None,
    })
}

const fn arrive(origin: Origin, location: Location) -> (State, Effect) {
    match location {
        Location::Online(_) => (State::Opening, Effect::Open(origin)),
        Location::Nowhere => (State::AwaitsDirectory(origin), Effect::ChooseDirectory),
        Location::Offline(_) => (offline(State::AwaitsDirectory(origin)), Effect::Wait),
        Location::Lost => (offline(State::AwaitsDirectory(origin)), Effect::ChooseRefill),
    }
}

const fn offline(before: State) -> State {
    match before {
        State::Offline(_) => before,
        State::Resetting(after) => State::Offline(Some(after)),
        State::AwaitsDirectory(Origin::Release) => State::Offline(Some(AfterReset::Open)),
        _ => State::Offline(None),
    }
}

const fn after_deletion(after: AfterReset) -> (State, Effect) {
    match after {
        // The empty log is durable before the state file names its directory.
        AfterReset::Refill => (State::Resetting(after), Effect::RecordRefill),
        AfterReset::Close => (State::Released, Effect::EndReset(after)),
        AfterReset::Recover | AfterReset::Open => (State::Opening, Effect::EndReset(after)),
    }
}

#[cfg(test)]
mod tests;
