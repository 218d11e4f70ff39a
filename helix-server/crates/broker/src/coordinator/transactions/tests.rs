use helix_kafka::batch::Producer;
use helix_platform::config::BrokerConfig;
use helix_platform::config::state_limits::Limit;
use helix_raft::GroupId;
use helix_replication::partition::append::request::AppendError;
use proptest::prelude::{any, proptest};
use tokio::sync::oneshot;

use super::call::{End, Init, Join};
use super::state::{EXHAUSTED_EPOCH, Member};
use super::*;
use crate::coordinator::late_requests::Sender;
use crate::coordinator::machine::Write;
use crate::coordinator::room::Room;

const RETENTION: Retention = Retention { unused_ms: 604_800_000, max_ids: 100 };
const ID: &str = "id";
const TIMEOUT_MS: i32 = 60_000;
const FENCED: Result<Producer, TransactionError> = Err(TransactionError::Fenced);
const INVALID: Result<Producer, TransactionError> = Err(TransactionError::InvalidState);

/// A coordinator, its log, and what it has requested. A test decides when that happens.
struct World {
    machine: Transactions,
    now: Now,
    log: Vec<LogRecord>,
    writes: Vec<Write<Continuation>>,
    sends: Vec<Markers>,
    /// The markers that have arrived.
    markers: Vec<Marker>,
    origin: Origin,
}

fn machine(epoch: i32, limits: Limits) -> Transactions {
    Transactions::new(RETENTION, limits, epoch, Connections::starting_at(10, None))
}

impl World {
    /// With the id at this epoch.
    fn at(epoch: i16) -> (Self, Producer) {
        let now = Now { instant: Instant::now(), unix_ms: 1_000_000, doubt_ms: 0 };
        let (log, writes, sends, markers) = Default::default();
        let mut world = Self {
            machine: machine(0, Limits::of(&BrokerConfig::default())),
            now,
            log,
            writes,
            sends,
            markers,
            origin: Origin::Any,
        };
        let producer = Producer { epoch, ..world.ask(init(None)).unwrap() };
        let state = Transaction { producer, ..world.state().clone() };
        world.log.push(records::record(ID, Some(&state)));
        world.fail_over();
        (world, producer)
    }

    fn state(&self) -> &Transaction {
        self.machine.table.get(ID).unwrap()
    }

    fn step(&mut self, action: impl FnOnce(&mut Transactions, Now, &mut Effects)) {
        let mut effects = Effects::new();
        action(&mut self.machine, self.now, &mut effects);
        self.writes.extend(effects.writes);
        self.sends.extend(effects.sends);
    }

    fn send(&mut self, id: &str, request: Request) -> oneshot::Receiver<Answer> {
        let (reply, answer) = oneshot::channel();
        let call = TransactionCall::Request {
            id: id.into(),
            request,
            origin: self.origin,
            reply: Reply::new(reply),
        };
        self.step(|machine, now, effects| machine.handle(call, now, effects));
        answer
    }

    fn commit(&mut self) {
        while !self.writes.is_empty() {
            let Write { records, continuation, .. } = self.writes.remove(0);
            records.iter().for_each(|record| self.machine.replay(record).unwrap());
            self.log.extend(records);
            self.step(|machine, now, effects| machine.committed(continuation, now, effects));
        }
    }

    fn settle(&mut self) {
        self.commit();
        while let Some(Markers { id, marker, .. }) = self.sends.pop() {
            self.markers.push(marker);
            self.step(|machine, now, effects| {
                machine.handle(TransactionCall::MarkersWritten(id), now, effects);
            });
            self.commit();
        }
    }

    fn ask(&mut self, request: Request) -> Result<Producer, TransactionError> {
        let mut answer = self.send(ID, request);
        self.settle();
        answer.try_recv().unwrap().map(|granted| granted.producer)
    }

    fn wait_ms(&mut self, ms: i64) {
        self.now = Now {
            instant: self.now.instant + Duration::from_millis(ms as u64),
            unix_ms: self.now.unix_ms + ms,
            ..self.now
        };
        self.step(Transactions::expire);
    }

    fn fail_over(&mut self) {
        (self.machine, self.writes, self.sends) =
            (machine(self.machine.epoch + 1, self.machine.limits.clone()), Vec::new(), Vec::new());
        self.log.iter().for_each(|record| self.machine.replay(record).unwrap());
        self.step(Transactions::loaded);
    }

    /// Epoch and outcome of each marker.
    fn outcomes(&self) -> Vec<(i16, bool)> {
        self.markers.iter().map(|marker| (marker.producer.epoch, marker.is_commit)).collect()
    }
}

fn init(producer: Option<Producer>) -> Request {
    let spare_id = if producer.is_some() { 8 } else { 7 };
    Request::Init(Init { producer, timeout_ms: TIMEOUT_MS, spare_id })
}

fn join(producer: Producer, partition: i32, adds: bool) -> Request {
    let member = Member { topic: "topic".to_owned(), partition, group: GroupId(100 + partition as u64) };
    Request::Join(Join { producer, members: vec![member], adds, known_epoch: None })
}

fn end(producer: Producer, is_commit: bool, raises_epoch: bool) -> Request {
    Request::End(End { producer, is_commit, raises_epoch, spare_id: Some(9) })
}

fn after(producer: Producer, epochs: i16) -> Result<Producer, TransactionError> {
    Ok(Producer { epoch: producer.epoch + epochs, ..producer })
}

#[test]
fn the_first_protocol_keeps_its_epoch_and_checks_partitions() {
    let (mut world, producer) = World::at(0);
    assert_eq!(world.ask(end(producer, true, false)), INVALID);
    assert_eq!(world.ask(join(producer, 0, true)), Ok(producer));
    assert_eq!([0, 1].map(|number| world.ask(join(producer, number, false))), [Ok(producer), INVALID]);
    assert_eq!(
        [true, true, false].map(|it| world.ask(end(producer, it, false))),
        [Ok(producer), Ok(producer), INVALID]
    );
    assert_eq!(world.ask(join(producer, 0, false)), INVALID);
    assert_eq!(
        world.ask(join(Producer { id: 99, epoch: 0 }, 0, true)),
        Err(TransactionError::UnknownProducer)
    );
    assert_eq!(world.outcomes(), [(0, true)]);
}

#[test]
fn after_a_cut_an_open_transaction_is_aborted() {
    for (is_cut, begins_another, expected) in
        [(true, true, (1, false)), (true, false, (1, false)), (false, true, (0, true))]
    {
        let (mut world, producer) = World::at(0);
        world.ask(join(producer, 0, true)).unwrap();
        world.fail_over();
        world.machine.cut_epoch = is_cut.then_some(world.machine.epoch);
        if begins_another {
            let _joined = world.ask(join(producer, 0, true));
        }
        assert_eq!(world.ask(end(producer, true, false)), if expected.1 { Ok(producer) } else { FENCED });
        assert_eq!(world.outcomes(), [expected]);
    }
}

#[test]
fn after_a_cut_no_commit_counts_as_repeated_and_the_producer_gets_a_new_id() {
    let (mut world, producer) = World::at(0);
    world.ask(join(producer, 0, true)).unwrap();
    world.ask(end(producer, true, false)).unwrap();
    world.fail_over();
    world.machine.cut_epoch = Some(world.machine.epoch);
    assert_eq!(world.ask(end(producer, true, false)), FENCED);
    assert_eq!(world.ask(join(producer, 0, true)), FENCED);

    let next = Producer { id: 8, epoch: 0 };
    for _repeated in 0..2 {
        assert_eq!(world.ask(init(Some(producer))), Ok(next));
    }
    assert_eq!(world.ask(join(next, 0, true)), Ok(next));
    assert_eq!(world.ask(end(next, true, false)), Ok(next));
}

#[test]
fn the_second_protocol_raises_the_epoch_once_for_each_end() {
    let (mut world, producer) = World::at(0);
    world.ask(join(producer, 0, true)).unwrap();
    for raises_epoch in [true, true, false] {
        assert_eq!(world.ask(end(producer, true, raises_epoch)), after(producer, 1));
    }
    assert_eq!(
        (world.ask(end(producer, false, true)), world.ask(join(producer, 0, true))),
        (INVALID, FENCED)
    );
    let next = after(producer, 1).unwrap();
    assert_eq!(
        (world.ask(end(next, true, true)), world.ask(end(next, false, true))),
        (INVALID, after(next, 1))
    );
    assert_eq!(world.outcomes(), [(1, true)]);
}

#[test]
fn markers_leave_after_the_decision_and_again_after_a_failover() {
    let (mut world, producer) = World::at(0);
    world.ask(join(producer, 0, true)).unwrap();
    drop(world.send(ID, end(producer, true, false)));
    assert!(world.sends.is_empty(), "the next coordinator could decide otherwise");
    world.settle();
    world.fail_over();
    world.settle();
    assert_eq!((world.outcomes(), world.markers[0].number), (vec![(0, true); 2], world.markers[1].number));
    world.wait_ms(1000);
    world.settle();
    world.fail_over();
    assert_eq!((world.state().phase, world.sends.len()), (Phase::Complete { is_commit: true }, 0));
}

#[test]
fn the_next_transaction_waits_for_the_markers_and_shares_one_record() {
    let (mut world, producer) = World::at(0);
    world.ask(join(producer, 0, true)).unwrap();
    drop(world.send(ID, end(producer, true, false)));
    world.commit();
    let mut impatient = world.send(ID, join(producer, 0, true));
    world.wait_ms(500);
    assert_eq!(impatient.try_recv(), Ok(Err(TransactionError::Concurrent)));
    let (written, answers) =
        (world.log.len(), [1, 2, 3].map(|number| world.send(ID, join(producer, number, true))));
    world.settle();
    assert_eq!(
        answers.map(|mut it| it.try_recv().unwrap().unwrap().number),
        [world.markers[0].number + 1; 3]
    );
    assert_eq!((world.log.len(), world.state().members.len()), (written + 1, 3));
}

#[test]
fn a_new_producer_aborts_and_fences_the_old_one() {
    let (mut world, zombie) = World::at(0);
    world.ask(join(zombie, 0, true)).unwrap();
    assert_eq!(world.ask(init(None)), after(zombie, 2));
    for request in
        [join(zombie, 0, false), end(zombie, false, true), end(zombie, true, false), init(Some(zombie))]
    {
        assert_eq!(world.ask(request), FENCED);
    }
    assert_eq!(world.outcomes(), [(1, false)]);
}

#[test]
fn a_timeout_aborts_across_failovers_and_the_producer_can_go_on() {
    let (mut world, producer) = World::at(0);
    world.ask(join(producer, 0, true)).unwrap();
    world.wait_ms(i64::from(TIMEOUT_MS) - 1);
    world.fail_over();
    assert!(world.writes.is_empty());
    world.wait_ms(1);
    let refused = world.writes.remove(0).continuation;
    world.step(|machine, now, effects| machine.refused(refused, &AppendError::DiskFull.into(), now, effects));
    assert!(world.writes.is_empty(), "it pauses first");
    world.wait_ms(1000);
    world.settle();
    assert_eq!((world.outcomes(), world.ask(end(producer, true, true))), (vec![(1, false)], FENCED));
    assert_eq!(world.ask(end(producer, false, true)), after(producer, 1));
    assert_eq!([(); 2].map(|()| world.ask(init(Some(producer)))), [after(producer, 2); 2]);
}

#[test]
fn every_way_past_the_last_epoch_gives_a_new_id() {
    for (times_out, way) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
        let (mut world, last) = World::at(EXHAUSTED_EPOCH - 1);
        world.ask(join(last, 0, true)).unwrap();
        world.wait_ms(if times_out { TIMEOUT_MS.into() } else { 0 });
        let (request, id) = [(init(Some(last)), 8), (end(last, false, true), 9)][way].clone();
        let next = Producer { id, epoch: 0 };
        assert_eq!([(); 2].map(|()| world.ask(request.clone())), [Ok(next); 2], "{times_out} {way}");
        assert_eq!((world.ask(join(last, 0, true)), world.ask(join(next, 0, true))), (FENCED, Ok(next)));
        assert_eq!(
            (world.outcomes(), world.markers[0].producer.id),
            (vec![(EXHAUSTED_EPOCH, false)], last.id)
        );
    }
}

#[test]
fn a_request_from_an_older_connection_does_not_end_the_next_transaction() {
    let (mut world, producer) = World::at(0);
    for (connection, is_admitted) in [(9, false), (12, true), (11, false)] {
        world.origin = Origin::Client(Sender { connection, impatient_since: None });
        assert_eq!(world.ask(join(producer, 0, true)).is_ok(), is_admitted, "{connection}");
    }
    assert_eq!(world.ask(end(producer, true, false)), Err(TransactionError::OutdatedConnection));
    assert_eq!(world.state().phase, Phase::Ongoing);
}

#[test]
fn a_coordinator_that_returns_trusts_its_connection_unless_a_transaction_has_begun_elsewhere() {
    for has_moved_on in [false, true] {
        let (mut world, producer) = World::at(0);
        let client = Origin::Client(Sender { connection: 12, impatient_since: None });
        world.origin = client;
        world.ask(join(producer, 0, true)).unwrap();
        let connections = world.machine.connections.next(world.machine.epoch, 20, None);
        world.fail_over();
        if has_moved_on {
            world.origin = Origin::Any;
            world.ask(end(producer, true, false)).unwrap();
            world.ask(join(producer, 0, true)).unwrap();
        }
        world.fail_over();
        (world.machine.connections, world.origin) = (connections, client);
        assert_eq!(world.ask(end(producer, true, false)).is_err(), has_moved_on);
    }
}

#[test]
fn a_former_coordinator_ends_only_a_transaction_of_its_own_time() {
    let (mut world, producer) = World::at(0);
    let former = Origin::Predecessor(world.machine.epoch);
    world.ask(join(producer, 0, true)).unwrap();
    world.fail_over();
    for is_admitted in [true, false] {
        world.origin = former;
        assert_eq!(world.ask(end(producer, true, false)).is_ok(), is_admitted);
        assert_eq!(world.state().phase == Phase::Ongoing, !is_admitted);
        world.origin = Origin::Any;
        world.ask(join(producer, 0, true)).unwrap();
    }
}

#[test]
fn unused_ids_expire_and_open_ones_never_do() {
    let (mut world, producer) = World::at(0);
    world.ask(join(producer, 0, true)).unwrap();
    for number in 0..1000 {
        drop(world.send(&format!("other-{number}"), init(None)));
        world.wait_ms(1);
        world.commit();
    }
    assert_eq!((world.machine.table.iter().count(), world.machine.active.len()), (100, 1));
    assert!(world.state().phase.is_open() && world.machine.table.get("other-999").is_some());
    world.wait_ms(RETENTION.unused_ms + 1);
    world.settle();
    assert_eq!(world.machine.snapshot().len(), 1);
}

#[test]
fn a_producer_goes_on_above_an_epoch_that_the_coordinator_has_lost() {
    for is_ongoing in [false, true] {
        let (mut world, producer) = World::at(3);
        if is_ongoing {
            world.ask(join(producer, 0, true)).unwrap();
        }
        let Request::Join(first_batch) = join(producer, 1, !is_ongoing) else { unreachable!() };
        assert_eq!(world.ask(Request::Join(Join { known_epoch: Some(40), ..first_batch })), FENCED);
        assert_eq!(world.outcomes(), [(41, false)]);
        assert_eq!(world.ask(init(Some(producer))), after(producer, 39));
    }
}

proptest! {
    #[test]
    fn a_damaged_record_is_an_error_or_another_state(at: proptest::sample::Index, byte in any::<u8>()) {
        let (mut world, producer) = World::at(0);
        [0, 1].into_iter().for_each(|number| assert!(world.ask(join(producer, number, true)).is_ok()));
        let (mut record, whole) = (world.log.pop().unwrap(), (ID.to_owned(), Some(world.state().clone())));
        assert_eq!(records::decode(&record).as_ref(), Ok(&whole));
        let mut value = record.value.unwrap().to_vec();
        let at = at.index(value.len());
        let is_same = std::mem::replace(&mut value[at], byte) == byte;
        record.value = Some(value.into());
        assert_eq!(records::decode(&record) == Ok(whole), is_same);
    }
}

fn limited(ids: usize, open: usize) -> Limits {
    let room = |bytes| Room::new(Limit { property: "limit", bytes });
    Limits { ids: room(ids), open: room(open) }
}

#[test]
fn long_ids_leave_room_for_ordinary_ones_and_known_producers_go_on() {
    let (mut world, producer) = World::at(0);
    world.machine.limits = limited(16_000, 2000);
    world.fail_over();
    let first_refused = [1000, 250].map(|len| {
        (0..90).position(|id| {
            world.send(&format!("{id:len$}"), init(None)).try_recv() == Ok(Err(TransactionError::UNAVAILABLE))
        })
    });
    assert_eq!(first_refused, [Some(3), Some(51)]);
    world.settle();
    world.machine.limits = limited(8, 2000);
    world.fail_over();
    assert_eq!(world.machine.limits.ids.used(), ID.len() + 3 * 1000 + 51 * 250);
    assert_eq!(world.ask(join(producer, 0, true)), Ok(producer));
}

#[test]
fn a_transaction_without_room_gains_no_partition_but_ends() {
    let (mut world, producer) = World::at(0);
    world.machine.limits = limited(8, 2000);
    world.fail_over();
    assert_eq!((0..9).position(|number| world.ask(join(producer, number, true)).is_err()), Some(4));
    world.machine.limits = limited(8, 8);
    world.fail_over();
    assert_eq!(world.ask(join(producer, 0, true)), Ok(producer));
    let end = End { producer, is_commit: true, raises_epoch: false, spare_id: None };
    assert_eq!((world.ask(Request::End(end)), world.machine.limits.open.used()), (Ok(producer), 0));
}
