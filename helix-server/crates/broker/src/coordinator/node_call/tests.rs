use helix_kafka::batch::Producer;
use helix_platform::variants::assert_pinned;

use super::*;
use crate::coordinator::groups::share::progress::{Owner, Progress};
use crate::coordinator::groups::share::turns::Wish;
use crate::coordinator::transactions::call::{End, Init};

const GROUP: GroupId = GroupId(7);
const PRODUCER: Producer = Producer { id: 3, epoch: 1 };

/// Encodes a call, and checks that the serving node can decode it.
fn bytes<T>(call: impl FnOnce(Returns<T>) -> NodeCall) -> Vec<u8> {
    let bytes = versioned::encode(&Returns::request(call));
    assert_eq!(versioned::encode(&versioned::decode::<NodeCall>(&bytes).unwrap()), bytes);
    bytes
}

fn name() -> String {
    "a".to_owned()
}

fn member() -> Member {
    Member { topic: name(), partition: 2, group: GROUP }
}

fn join() -> Join {
    Join { producer: PRODUCER, members: Vec::new(), adds: true, known_epoch: None }
}

#[test]
fn every_call_is_pinned() {
    assert_pinned::<NodeCall>(31);
    assert_pinned::<ReportCall>(7);
    assert_pinned::<Request>(3);
    assert_pinned::<LeaderCall>(3);
}

#[test]
fn calls_about_transactions_keep_their_bytes() {
    let marker =
        Marker { producer: PRODUCER, coordinator_epoch: 2, is_commit: true, number: 5, first_offset: None };
    assert_eq!(bytes(|it| NodeCall::Join(name(), join(), it)), [1, 0, 1, b'a', 6, 2, 0, 1, 0]);
    assert_eq!(bytes(|it| NodeCall::End(marker, Vec::new(), it)), [1, 1, 6, 2, 4, 1, 5, 0, 0]);
    assert_eq!(bytes(|it| NodeCall::MayBeOpen(member(), 3, it)), [1, 2, 1, b'a', 4, 7, 6]);
    assert_eq!(bytes(NodeCall::Blocking), [1, 3]);
    assert_eq!(bytes(|it| NodeCall::Ids([3].into(), it)), [1, 4, 1, 6]);
    assert_eq!(
        bytes(|it| NodeCall::PassOn(name(), Request::Join(join()), 2, it)),
        [1, 8, 1, b'a', 1, 6, 2, 0, 1, 0, 4]
    );
}

#[test]
fn requests_for_the_next_coordinator_keep_their_bytes() {
    let passed_on = |request| bytes(|it| NodeCall::PassOn(name(), request, 2, it));
    let init = Init { producer: Some(PRODUCER), timeout_ms: 4, spare_id: 5 };
    assert_eq!(passed_on(Request::Init(init)), [1, 8, 1, b'a', 0, 1, 6, 2, 8, 10, 4]);
    let end = End { producer: PRODUCER, is_commit: true, raises_epoch: false, spare_id: Some(5) };
    assert_eq!(passed_on(Request::End(end)), [1, 8, 1, b'a', 2, 6, 2, 1, 0, 1, 10, 4]);
}

#[test]
fn calls_that_store_progress_keep_their_bytes() {
    let owner = || Owner { generation: 1, leader_epoch: 2, sequence: 3 };
    let progress = || Progress { end: 4, open: Vec::new(), leader_epoch: Some(5) };
    let store = LeaderCall::Store { owner: owner(), progress: progress(), wants_turn: true };
    assert_eq!(versioned::encode(&store), [1, 1, 1, 4, 3, 8, 0, 1, 10, 1]);
    let wish = Wish { kept: [name()].into(), candidates: Vec::new() };
    let store = LeaderCall::StoreWithTurns { owner: owner(), progress: progress(), wish };
    assert_eq!(versioned::encode(&store), [1, 2, 1, 4, 3, 8, 0, 1, 10, 1, 1, b'a', 0]);
}

#[test]
fn the_call_about_hanging_transactions_keeps_its_bytes() {
    let overdue = Overdue { group: GROUP, producer: PRODUCER, last_ended: 5, age: Duration::from_secs(9) };
    assert_eq!(
        bytes(|it| NodeCall::Fates(member(), vec![overdue], it)),
        [1, 27, 1, b'a', 4, 7, 1, 7, 6, 2, 5, 9, 0]
    );
    let fates = [Fate::Abandoned, Fate::MayBeCommitted, Fate::Committed, Fate::Pending];
    assert_eq!(versioned::encode(&Some(fates.to_vec())), [1, 1, 4, 0, 1, 2, 3]);
}

#[test]
fn calls_about_share_groups_keep_their_bytes() {
    let load = LeaderCall::Load { leader_epoch: 2, start: None };
    assert_eq!(
        bytes(|it| NodeCall::Progress(name(), member(), load, it)),
        [1, 11, 1, b'a', 1, b'a', 4, 7, 0, 4, 0]
    );
    assert_eq!(bytes(|it| NodeCall::DeadLetters(member(), vec![9], it)), [1, 12, 1, b'a', 4, 7, 1, 9]);
    assert_eq!(bytes(|it| NodeCall::Held(name(), BTreeSet::new(), it)), [1, 13, 1, b'a', 0]);
    assert_eq!(bytes(|it| NodeCall::FirstFetch(name(), GROUP, None, it)), [1, 15, 1, b'a', 7, 0]);
    assert_eq!(bytes(|it| NodeCall::Archived(name(), BTreeSet::new(), it)), [1, 16, 1, b'a', 0]);
}

#[test]
fn calls_about_offsets_schemas_and_access_keep_their_bytes() {
    let forwarded: Forwarded = versioned::decode_rest(&[1, 0, 0, 0, 9]).unwrap();
    assert_eq!(bytes(|it| NodeCall::EmptyEnds(vec![GROUP], it)), [1, 5, 1, 7]);
    assert_eq!(bytes(|it| NodeCall::WrittenAt(vec![(GROUP, 3)], it)), [1, 6, 1, 7, 6]);
    assert_eq!(bytes(|it| NodeCall::Unread([GROUP].into(), it)), [1, 9, 1, 7]);
    assert_eq!(bytes(|it| NodeCall::Schemas(forwarded, it)), [1, 10, 1, 0, 0, 0, 9]);
    assert_eq!(bytes(|it| NodeCall::RecordsEnds(vec![GROUP], it)), [1, 14, 1, 7]);
    assert_eq!(bytes(NodeCall::Access), [1, 17]);
}

#[test]
fn calls_for_reports_keep_their_bytes() {
    assert_eq!(bytes(|it| NodeCall::Report(ReportCall::History(Some(3), it))), [1, 7, 0, 1, 6]);
    assert_eq!(bytes(|it| NodeCall::Report(ReportCall::Stalls(it))), [1, 7, 1]);
    assert_eq!(bytes(|it| NodeCall::Report(ReportCall::Usage(it))), [1, 7, 2]);
    assert_eq!(bytes(|it| NodeCall::Report(ReportCall::Racks(it))), [1, 7, 3]);
    assert_eq!(bytes(|it| NodeCall::Report(ReportCall::WholeUsage(it))), [1, 7, 4]);
    assert_eq!(bytes(|it| NodeCall::Report(ReportCall::SharedObjects(it))), [1, 7, 5]);
    assert_eq!(bytes(|it| NodeCall::Report(ReportCall::TopicUsage(name(), it))), [1, 7, 6, 1, b'a']);
    assert_eq!(bytes(|it| NodeCall::Probe(name(), it)), [1, 18, 1, b'a']);
    assert_eq!(bytes(NodeCall::Outages), [1, 19]);
    assert_eq!(bytes(|it| NodeCall::DamageEnd(GROUP, 3, it)), [1, 20, 7, 6]);
    assert_eq!(bytes(|it| NodeCall::FetchProbe(3, it)), [1, 21, 3]);
    assert_eq!(bytes(|it| NodeCall::HasCommitted(member(), 3, it)), [1, 22, 1, b'a', 4, 7, 6]);
    assert_eq!(bytes(NodeCall::Survey), [1, 23]);
    assert_eq!(bytes(|it| NodeCall::Force(vec![GROUP], [NodeId(3)].into(), it)), [1, 24, 1, 7, 1, 6]);
    assert_eq!(bytes(NodeCall::BugReport), [1, 25]);
    assert_eq!(bytes(|it| NodeCall::AllowVotes(vec![GROUP], it)), [1, 26, 1, 7]);
}

#[test]
fn the_call_about_a_migration_keeps_its_bytes() {
    assert_eq!(bytes(NodeCall::Consent), [1, 30]);
    let consent = Consent { level: Some(helix_platform::levels::Level(24)), compacts_by_default: false };
    assert_eq!(versioned::encode(&consent), [1, 1, 24, 0]);
}

#[test]
fn calls_about_losses_keep_their_bytes() {
    assert_eq!(bytes(|it| NodeCall::Readings([GROUP].into(), it)), [1, 28, 1, 7]);
    assert_eq!(bytes(|it| NodeCall::HasOutlasted(NodeId(2), it)), [1, 29, 4]);
    let readings = Readings {
        committed: vec![(GROUP, "a".to_owned(), 3)],
        is_partial: true,
        expected: vec![(GROUP, 4)],
    };
    assert_eq!(versioned::encode(&readings), [1, 1, 7, 1, b'a', 6, 1, 1, 7, 8]);
}
