use helix_platform::durable::log_dirs::directories::DirId;
use helix_raft::Index;

use super::State::{
    Absent, AwaitsDirectory, AwaitsRepair, Failed, Marking, Moving, Offline, Open, Opening, Released,
    Resetting,
};
use super::{AfterReset, AtDamage, Effect, Origin, ReplicaEvent as Event, State, next};
use crate::log_dirs::Location;

const DAMAGED: Index = Index(7);
const ONLINE: Location = Location::Online(1);
const OFFLINE: Location = Location::Offline(DirId::PRIMARY);

const RECOVERING: State = Resetting(AfterReset::Recover);
const REFILLING: State = Resetting(AfterReset::Refill);
const RELEASING: State = Resetting(AfterReset::Close);
const RETURNING: State = Resetting(AfterReset::Open);

const NOT_HOSTED: [State; 3] = [Absent, Released, Failed];
const HOSTED: [State; 17] = [
    AwaitsDirectory(Origin::Start),
    AwaitsDirectory(Origin::Move),
    AwaitsDirectory(Origin::Release),
    Opening,
    AwaitsRepair(DAMAGED),
    Marking,
    Open,
    Moving,
    Offline(None),
    Offline(Some(AfterReset::Recover)),
    Offline(Some(AfterReset::Refill)),
    Offline(Some(AfterReset::Close)),
    Offline(Some(AfterReset::Open)),
    RECOVERING,
    REFILLING,
    RELEASING,
    RETURNING,
];

const ASSIGNMENTS: [Event; 4] = [
    Event::Assigned(ONLINE),
    Event::Assigned(OFFLINE),
    Event::Assigned(Location::Lost),
    Event::Assigned(Location::Nowhere),
];
const OTHER_EVENTS: [Event; 19] = [
    Event::DirectoryReturned,
    Event::DirectoryRecorded,
    Event::DirectoryFailed,
    Event::RefillAllowed(2),
    Event::Loaded,
    Event::EntryUnreadable(DAMAGED),
    Event::LoadedUpToDamage,
    Event::LogUnusable,
    Event::Repaired,
    Event::NotRepaired(DAMAGED),
    Event::NotRepaired(Index(3)),
    Event::MarkedRecovering,
    Event::LogDeleted,
    Event::Diverged,
    Event::MovedAway,
    Event::CopyCaughtUp,
    Event::CopyEnded,
    Event::Failed,
    Event::Deleted,
];

type Row = (State, Event, State, Effect);

const ROWS: &[Row] = &[
    (Absent, Event::Assigned(ONLINE), Opening, Effect::Open(Origin::Start)),
    (Absent, Event::Assigned(Location::Nowhere), AwaitsDirectory(Origin::Start), Effect::ChooseDirectory),
    (Absent, Event::Assigned(OFFLINE), Offline(None), Effect::Wait),
    (Absent, Event::Assigned(Location::Lost), Offline(None), Effect::ChooseRefill),
    (AwaitsDirectory(Origin::Start), Event::DirectoryRecorded, Opening, Effect::Open(Origin::Start)),
    (Opening, Event::Loaded, Open, Effect::Serve),
    // A damaged entry.
    (Opening, Event::EntryUnreadable(DAMAGED), AwaitsRepair(DAMAGED), Effect::RequestRepair(DAMAGED)),
    (AwaitsRepair(DAMAGED), Event::Repaired, Opening, Effect::Reload(AtDamage::Wait)),
    (AwaitsRepair(DAMAGED), Event::NotRepaired(DAMAGED), Opening, Effect::Reload(AtDamage::Truncate)),
    (Opening, Event::LoadedUpToDamage, Marking, Effect::Wait),
    (Marking, Event::MarkedRecovering, Open, Effect::Serve),
    // A reset.
    (Opening, Event::LogUnusable, RECOVERING, Effect::Wait),
    (Open, Event::Diverged, RECOVERING, Effect::Wait),
    (RECOVERING, Event::MarkedRecovering, RECOVERING, Effect::DeleteLog),
    (RECOVERING, Event::LogDeleted, Opening, Effect::EndReset(AfterReset::Recover)),
    // A directory returns.
    (Offline(None), Event::DirectoryReturned, AwaitsDirectory(Origin::Start), Effect::StoreVote),
    (Offline(Some(AfterReset::Recover)), Event::DirectoryReturned, RECOVERING, Effect::GiveUp),
    (Offline(Some(AfterReset::Refill)), Event::DirectoryReturned, REFILLING, Effect::DeleteLog),
    (Offline(Some(AfterReset::Close)), Event::DirectoryReturned, RELEASING, Effect::DeleteLog),
    (Offline(Some(AfterReset::Open)), Event::DirectoryReturned, RETURNING, Effect::DeleteLog),
    // A refill.
    (REFILLING, Event::LogDeleted, REFILLING, Effect::RecordRefill),
    (REFILLING, Event::DirectoryRecorded, Opening, Effect::EndRefill),
    // A partition moves away, and back.
    (Open, Event::MovedAway, RELEASING, Effect::Release),
    (RELEASING, Event::LogDeleted, Released, Effect::EndReset(AfterReset::Close)),
    (RETURNING, Event::LogDeleted, Opening, Effect::EndReset(AfterReset::Open)),
    (Released, Event::Assigned(ONLINE), Opening, Effect::Open(Origin::Release)),
    (Released, Event::Assigned(Location::Nowhere), AwaitsDirectory(Origin::Release), Effect::ChooseDirectory),
    (Released, Event::Assigned(OFFLINE), Offline(Some(AfterReset::Open)), Effect::Wait),
    (Released, Event::Assigned(Location::Lost), Offline(Some(AfterReset::Open)), Effect::ChooseRefill),
    (AwaitsDirectory(Origin::Release), Event::DirectoryRecorded, Opening, Effect::Open(Origin::Release)),
    // A move between directories.
    (Open, Event::CopyCaughtUp, Moving, Effect::Wait),
    (Moving, Event::CopyEnded, AwaitsDirectory(Origin::Move), Effect::Wait),
    (AwaitsDirectory(Origin::Move), Event::DirectoryRecorded, Opening, Effect::Open(Origin::Move)),
    // The mark of an earlier reset arrives late.
    (REFILLING, Event::MarkedRecovering, REFILLING, Effect::DeleteLog),
    (RELEASING, Event::MarkedRecovering, RELEASING, Effect::DeleteLog),
    (RETURNING, Event::MarkedRecovering, RETURNING, Effect::DeleteLog),
];

fn states() -> impl Iterator<Item = State> {
    HOSTED.into_iter().chain(NOT_HOSTED)
}

fn events() -> impl Iterator<Item = Event> {
    ASSIGNMENTS.into_iter().chain(OTHER_EVENTS)
}

/// `ROWS`, and the rows that hold for many states or locations.
fn table() -> Vec<Row> {
    let mut rows = ROWS.to_vec();
    for state in HOSTED {
        let interrupted = match state {
            Resetting(after) | Offline(Some(after)) => Some(after),
            AwaitsDirectory(Origin::Release) => Some(AfterReset::Open),
            _ => None,
        };
        rows.push((state, Event::DirectoryFailed, Offline(interrupted), Effect::Wait));
        if let Offline(_) = state {
            rows.push((state, Event::RefillAllowed(2), REFILLING, Effect::Refill(2)));
        }
        rows.push((state, Event::Failed, Failed, Effect::Wait));
    }
    rows.extend(states().map(|state| (state, Event::Deleted, Absent, Effect::Wait)));
    let closed = HOSTED.into_iter().filter(|state| matches!(state, AwaitsDirectory(_) | Moving | Offline(_)));
    for assigned in ASSIGNMENTS {
        rows.push((RELEASING, assigned, RETURNING, Effect::Wait));
        rows.push((
            Offline(Some(AfterReset::Close)),
            assigned,
            Offline(Some(AfterReset::Open)),
            Effect::Wait,
        ));
        rows.extend(closed.clone().map(|state| (state, assigned, state, Effect::Wait)));
    }
    rows
}

#[test]
fn each_event_has_the_result_in_the_table_or_none() {
    let table = table();
    for state in states() {
        for event in events() {
            let row = table.iter().find(|row| (row.0, row.1) == (state, event));
            assert_eq!(next(state, event), row.map(|row| (row.2, row.3)), "{event:?} in {state:?}");
        }
    }
}

/// The states that these events can lead to from `start`.
fn reachable(start: State, events: &[Event]) -> Vec<State> {
    let mut reached = vec![start];
    let mut visited = 0;
    while let Some(&state) = reached.get(visited) {
        for (after, _) in events.iter().filter_map(|event| next(state, *event)) {
            if !reached.contains(&after) {
                reached.push(after);
            }
        }
        visited += 1;
    }
    reached
}

#[test]
fn only_a_failed_replica_has_no_way_back_into_service() {
    let events = Vec::from_iter(events().filter(|event| *event != Event::Deleted));
    let stuck = Vec::from_iter(states().filter(|state| !reachable(*state, &events).contains(&Open)));
    assert_eq!(stuck, [Failed]);
}

/// An absent replica has no record, and would take its vote from the start of the process.
#[test]
fn only_the_deletion_of_its_topic_makes_a_replica_forget_its_vote() {
    let events = Vec::from_iter(events().filter(|event| *event != Event::Deleted));
    let reached = reachable(Opening, &events);
    assert!(reached.contains(&Released) && !reached.contains(&Absent), "{reached:?}");
}
