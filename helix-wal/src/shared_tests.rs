//! The queues between the threads, without running threads.

use super::*;
use crate::disk::FaultyDisk;

type Told = Arc<Mutex<Vec<WalTask>>>;

/// A log without running tasks, and the notifications to its stepper.
fn shared(background_sync_bytes: u64) -> (WalShared, Told) {
    let told = Told::default();
    let mine = Arc::clone(&told);
    let on_work: crate::options::OnWork = Arc::new(move |part| mine.lock().push(part));
    let options = WalOptions {
        segment_bytes: 4096,
        background_sync_bytes,
        on_work: Some(on_work),
        ..WalOptions::default()
    };
    let foundation = RecoveredState {
        index: EntryIndex::default(),
        spares: Vec::new(),
        next_segment: SegmentId(5),
        last_lsn: Lsn(10),
        previous: (SegmentId(0), 0),
        lock: Box::new(()),
    };
    (WalShared::new(Arc::new(FaultyDisk::new(1)), options, foundation), told)
}

fn segment(id: u64) -> Arc<Segment> {
    Segment::new(SegmentId(id), FaultyDisk::new(1).create("x", 0).unwrap())
}

type Outcomes = Arc<Mutex<Vec<bool>>>;

fn waiter(outcomes: &Outcomes) -> Completion {
    let outcomes = Arc::clone(outcomes);
    Box::new(move |outcome| outcomes.lock().push(outcome.is_ok()))
}

fn finish(shared: &WalShared, parts: &[DirtySegment]) {
    for part in parts {
        shared.synced(part);
    }
    shared.complete_synced();
}

fn unit(payload_bytes: u64) -> WriterCommand {
    WriterCommand::Append(AppendUnit {
        records: Vec::new(),
        durability: Durability::PageCache,
        done: Box::new(|_| {}),
        payload_bytes,
        queued_at: Instant::now(),
    })
}

#[test]
fn a_sync_is_due_if_a_completion_waits_or_much_is_unsynced() {
    let (shared, _) = shared(100);
    let one = segment(5);
    assert!(shared.sync_round(true).is_none() && !shared.take_mark_due(), "nothing is unsynced");
    shared.written(&one, Lsn(11), 99, Vec::new());
    assert!(shared.sync_round(false).is_none());
    assert!(shared.sync_round(true).is_some(), "the background sync is due");
    shared.written(&one, Lsn(12), 1, Vec::new());
    assert!(shared.sync_round(false).is_some());
    let outcomes = Outcomes::default();
    let (few, _) = self::shared(100);
    few.written(&one, Lsn(11), 1, vec![waiter(&outcomes)]);
    assert!(few.sync_round(false).is_some());
}

#[test]
fn a_sync_round_completes_everything_written_before_it() {
    let (shared, _) = shared(1000);
    let outcomes = Outcomes::default();
    let (one, two) = (segment(5), segment(6));
    shared.written(&one, Lsn(11), 10, vec![waiter(&outcomes)]);
    shared.written(&one, Lsn(12), 20, Vec::new());
    shared.written(&two, Lsn(13), 40, vec![waiter(&outcomes)]);
    let round = shared.sync_round(false).unwrap();
    assert_eq!(round.iter().map(|part| part.segment.id.0).collect::<Vec<_>>(), [5, 6]);
    shared.written(&two, Lsn(14), 80, vec![waiter(&outcomes)]);
    finish(&shared, &round[..1]);
    assert_eq!((outcomes.lock().len(), shared.synced_lsn()), (1, Lsn(12)));
    assert_eq!(shared.stats.unsynced_bytes.get(), 120);
    finish(&shared, &round[1..]);
    assert_eq!((outcomes.lock().len(), shared.synced_lsn()), (2, Lsn(13)));
    assert_eq!(shared.stats.unsynced_bytes.get(), 80);
    assert!(!shared.take_mark_due(), "something is unsynced");
    let round = shared.sync_round(false).unwrap();
    assert_eq!(round.iter().map(|part| part.segment.id.0).collect::<Vec<_>>(), [6]);
    finish(&shared, &round);
    assert_eq!((outcomes.lock().len(), shared.synced_lsn()), (3, Lsn(14)));
    assert!(shared.sync_round(true).is_none());
    assert!(shared.take_mark_due() && !shared.take_mark_due(), "once");
    shared.when_synced(waiter(&outcomes));
    let nothing_new = shared.sync_round(false).unwrap();
    assert!(nothing_new.is_empty());
    finish(&shared, &nothing_new);
    assert_eq!(*outcomes.lock(), [true; 4]);
    assert!(!shared.take_mark_due(), "nothing has been written since");
}

#[test]
fn the_syncer_is_notified_of_first_bytes_of_the_limit_and_of_waiters() {
    let (shared, told) = shared(100);
    let one = segment(5);
    let is_told = |bytes, waiters| {
        told.lock().clear();
        shared.written(&one, Lsn(11), bytes, waiters);
        told.lock().contains(&WalTask::Syncer)
    };
    assert!(is_told(1, Vec::new()), "the background timer starts");
    assert!(!is_told(98, Vec::new()));
    assert!(is_told(1, Vec::new()), "the limit is reached");
    assert!(!is_told(500, Vec::new()), "the limit had been reached");
    assert!(is_told(0, vec![waiter(&Outcomes::default())]));
}

#[test]
fn a_failure_fails_all_waiters() {
    let (shared, _) = shared(100);
    let outcomes = Outcomes::default();
    shared.written(&segment(5), Lsn(11), 1, vec![waiter(&outcomes)]);
    assert!(matches!(shared.stop_reason(), AppendError::Closed));
    let error = FatalError::new("a test", std::io::ErrorKind::Other.into());
    shared.fail(&error);
    shared.when_synced(waiter(&outcomes));
    assert_eq!(*outcomes.lock(), [false, false]);
    assert!(shared.sync_round(true).is_none() && shared.failure().is_some());
    assert!(matches!(shared.stop_reason(), AppendError::Failed(_)));
}

#[test]
fn queued_bytes_are_counted_and_nothing_follows_a_close() {
    let (shared, told) = shared(100);
    assert!(shared.enqueue(unit(30)).is_ok() && shared.enqueue(unit(4)).is_ok());
    assert_eq!((shared.stats.queue_units.get(), shared.stats.queue_bytes.get()), (2, 34));
    assert_eq!(shared.space.queued_bytes.get(), 34);
    assert_eq!(*told.lock(), [WalTask::Writer, WalTask::Writer]);
    assert!(shared.enqueue(WriterCommand::Close).is_ok());
    assert!(shared.enqueue(unit(1)).is_err());
    assert!(shared.wait_for_commands());
    assert_eq!(shared.take_commands().len(), 3);
    assert!(!shared.wait_for_commands());
}

#[test]
fn abandoning_the_log_ends_all_waits() {
    let (shared, _) = shared(100);
    shared.abandon();
    assert!(!shared.wait_for_commands() && shared.enqueue(unit(1)).is_err());
    assert!(shared.wait_for_sync(Duration::from_secs(60)).is_none());
    assert!(shared.wait_job(|_| true).is_none());
}

#[test]
fn the_syncer_waits_only_if_nothing_is_due() {
    let (shared, _) = shared(100);
    shared.written(&segment(5), Lsn(11), 1, Vec::new());
    assert_eq!(shared.wait_for_sync(Duration::ZERO), Some(true), "timeout");
    shared.written(&segment(5), Lsn(12), 99, Vec::new());
    assert_eq!(shared.wait_for_sync(Duration::from_secs(60)), Some(false), "the limit is reached");
    finish(&shared, &shared.sync_round(false).unwrap());
    assert_eq!(shared.wait_for_sync(Duration::ZERO), Some(true), "a mark is due");
    shared.when_synced(waiter(&Outcomes::default()));
    assert_eq!(shared.wait_for_sync(Duration::from_secs(60)), Some(false), "a completion waits");
}

#[test]
fn a_refresh_of_the_free_space_is_queued_once() {
    let (shared, told) = shared(100);
    shared.refresh_space_soon();
    shared.refresh_space_soon();
    assert_eq!(*told.lock(), [WalTask::Housekeeper]);
    assert!(matches!(shared.take_job(|_| true), Some(HousekeeperJob::RefreshSpace)));
    assert!(shared.take_job(|_| true).is_none());
    shared.refresh_space_soon();
    assert!(matches!(shared.wait_job(|_| true), Some(HousekeeperJob::RefreshSpace)));
}

#[test]
fn each_thread_takes_its_own_kinds_of_jobs() {
    let (shared, _) = shared(100);
    for job in [HousekeeperJob::RefreshSpace, HousekeeperJob::Prepare, HousekeeperJob::RefreshSpace] {
        shared.push_job(job);
    }
    let is_preparing = |job: &HousekeeperJob| matches!(job, HousekeeperJob::Prepare);
    assert!(matches!(shared.wait_job(is_preparing), Some(HousekeeperJob::Prepare)));
    assert!(matches!(shared.wait_job(|job| !is_preparing(job)), Some(HousekeeperJob::RefreshSpace)));
    assert!(matches!(shared.take_job(|_| true), Some(HousekeeperJob::RefreshSpace)));
}
