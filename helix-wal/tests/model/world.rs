//! A log on a faulty disk and its reference model, driven by a seed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use helix_wal::disk::{Crash, FaultyDisk};
use helix_wal::{
    Durability, GroupId, LogIndex, Offset, Payload, ReadLimit, ReclaimLimits, Record, RecordKind, Recovered,
    Term, Wal, WalOptions, WalTask,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::reference::{Op, View, is_possible, resolve};

/// Segments of worlds with large records, and the size from which a record counts as one.
const LARGE_SEGMENT_BYTES: u64 = 64 << 10;
const LARGE_RECORD_BYTES: usize = 8 << 10;

/// The highest operation of each group.
type LastOps = BTreeMap<GroupId, u64>;

/// The highest acknowledged operations.
#[derive(Default)]
struct Acknowledged {
    written: LastOps,
    synced: LastOps,
}

impl Acknowledged {
    fn add(&mut self, last_ops: &LastOps, durability: Durability) {
        let raise = |known: &mut LastOps| {
            for (group, number) in last_ops {
                let known = known.entry(*group).or_default();
                *known = (*known).max(*number);
            }
        };
        raise(&mut self.written);
        if durability == Durability::Synced {
            raise(&mut self.synced);
        }
    }
}

/// What the generator knows about a group.
#[derive(Clone, Default)]
struct Planned {
    ops: Vec<Op>,
    committed: LogIndex,
    term: Term,
    deleted: bool,
}

pub(crate) struct World {
    pub(crate) disk: FaultyDisk,
    random: SmallRng,
    wal: Option<Wal>,
    groups: BTreeMap<GroupId, Planned>,
    next_group: u64,
    last_op: u64,
    acknowledged: Arc<Mutex<Acknowledged>>,
    /// The machine has crashed since the log was last open.
    machine_crashed: bool,
    /// Some records are large, and written in pieces.
    has_large: bool,
}

fn options(trust_unsynced: bool, has_large: bool, footer_cache_bytes: u64) -> WalOptions {
    WalOptions {
        segment_bytes: if has_large { LARGE_SEGMENT_BYTES } else { 4096 },
        large_record_bytes: LARGE_RECORD_BYTES,
        writeback_bytes: 1024,
        background_sync_bytes: 3000,
        recycled_segments: 2,
        reserve_bytes: 0,
        footer_cache_bytes,
        sort_below_bytes: 1000,
        trust_unsynced,
        ..WalOptions::default()
    }
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        let mut world = Self {
            disk: FaultyDisk::new(seed),
            random: SmallRng::seed_from_u64(seed),
            wal: None,
            groups: BTreeMap::new(),
            next_group: 1,
            last_op: 0,
            acknowledged: Arc::default(),
            machine_crashed: false,
            has_large: seed % 2 == 1,
        };
        (0..3).for_each(|_| world.new_group());
        world
    }

    fn new_group(&mut self) {
        self.groups.insert(GroupId(self.next_group), Planned { term: Term(1), ..Planned::default() });
        self.next_group += 1;
    }

    /// Opens the log. False if the disk stopped meanwhile.
    pub(crate) fn open(&mut self) -> bool {
        let trust_unsynced = !self.machine_crashed;
        let disk: Arc<dyn helix_wal::disk::Disk> = Arc::new(self.disk.clone());
        // All segments are paged out, all but the newest, or none.
        let index_bytes = [2000, 2000, 200_000, 1 << 26][self.random.random_range(0..4)];
        match Wal::open_stepped(disk, options(trust_unsynced, self.has_large, index_bytes)) {
            Ok(_) if self.disk.is_stopped() => false,
            Ok((wal, recovered)) => {
                wal.set_copy_threads(self.random.random_range(1..=3));
                self.check(&wal, &recovered);
                self.adopt(&wal, &recovered);
                self.wal = Some(wal);
                true
            }
            Err(error) => {
                assert!(self.disk.is_stopped(), "opening failed on a disk that works: {error}");
                false
            }
        }
    }

    pub(crate) fn crash(&mut self, crash: Crash) {
        self.wal = None;
        self.machine_crashed |= crash == Crash::Machine;
        self.disk.crash(crash);
        if std::env::var_os("HELIX_WAL_DUMP").is_some() {
            let mut text = Vec::new();
            helix_wal::inspect::dump(&self.disk, helix_wal::inspect::DumpOptions::default(), &mut text)
                .unwrap();
            println!("after a crash of the {crash:?}:\n{}", String::from_utf8_lossy(&text));
        }
    }

    /// Runs one random user action. False once the disk has stopped.
    pub(crate) fn act(&mut self) -> bool {
        match self.random.random_range(0..100) {
            0..45 => self.append_entries(),
            45..50 => self.append_start(),
            50..56 => self.append_checkpoint(),
            56..58 => self.delete(),
            58..63 => self.sync(),
            63..75 => self.step(WalTask::Writer),
            75..83 => self.step(WalTask::Syncer),
            83..86 => self.step(WalTask::BackgroundSync),
            86..93 => self.step(WalTask::Housekeeper),
            93..97 => self.reclaim(),
            97..98 => self.close_and_open(),
            _ => self.wal().step_until_idle(),
        }
        !self.disk.is_stopped()
    }

    fn wal(&self) -> &Wal {
        self.wal.as_ref().expect("the world acts only while the log is open")
    }

    fn step(&mut self, part: WalTask) {
        self.wal().step(part);
    }

    fn pick_group(&mut self) -> GroupId {
        let live: Vec<_> =
            self.groups.iter().filter(|(_, planned)| !planned.deleted).map(|(group, _)| *group).collect();
        live[self.random.random_range(0..live.len())]
    }

    fn payload(&mut self, max_bytes: usize) -> Payload {
        let size = self.random.random_range(0..=max_bytes);
        let bytes: Vec<u8> = (0..size).map(|_| self.random.random()).collect();
        let cut = if size == 0 { 0 } else { self.random.random_range(0..size) };
        let bytes = Bytes::from(bytes);
        Payload::from_chunks(vec![bytes.slice(..cut), bytes.slice(cut..)])
    }

    fn record(&mut self, group: GroupId, kind: RecordKind, index: LogIndex, max_bytes: usize) -> Record {
        Record {
            group,
            kind,
            index,
            term: Term(0),
            prev_term: Term(0),
            base_offset: Offset(0),
            offset_count: 0,
            max_timestamp_ms: self.random.random_range(0..50),
            payload: self.payload(max_bytes),
        }
    }

    fn view(&self, group: GroupId) -> Option<View> {
        resolve(&self.groups[&group].ops)
    }

    /// Limits unsynced records, so that all combinations can be tried.
    fn keep_few_unsynced(&mut self, group: GroupId) {
        let synced = self.synced(group);
        let unsynced = self.groups[&group].ops.iter().filter(|op| op.number > synced).count();
        if unsynced >= 6 {
            self.sync();
            self.wal().step_until_idle();
        }
    }

    fn synced(&self, group: GroupId) -> u64 {
        self.acknowledged.lock().unwrap().synced.get(&group).copied().unwrap_or(0)
    }

    fn append_entries(&mut self) {
        if self.has_large && self.random.random_range(0..4) == 0 {
            return self.append_large();
        }
        let groups: Vec<_> = (0..self.random.random_range(1..3)).map(|_| self.pick_group()).collect();
        groups.iter().for_each(|group| self.keep_few_unsynced(*group));
        if self.disk.is_stopped() {
            return;
        }
        let mut records = Vec::new();
        for group in groups {
            let count = self.random.random_range(1..4);
            records.extend(self.entries(group, count, 300));
        }
        let durability = self.durability();
        self.append(records, durability);
    }

    fn append_large(&mut self) {
        let group = self.pick_group();
        self.keep_few_unsynced(group);
        if !self.disk.is_stopped() {
            let (records, durability) = (self.entries(group, 1, 3 * LARGE_RECORD_BYTES), self.durability());
            self.append(records, durability);
        }
    }

    fn durability(&mut self) -> Durability {
        if self.random.random_range(0..3) == 0 { Durability::Synced } else { Durability::PageCache }
    }

    fn entries(&mut self, group: GroupId, count: u64, max_bytes: usize) -> Vec<Record> {
        let view = self.view(group);
        let mut entries = view.as_ref().map_or_else(Vec::new, |view| view.entries.clone());
        let start = view.map_or((LogIndex(0), Term(0), Offset(0)), |view| {
            (view.start_index, view.start_term, view.start_offset)
        });
        let last_index = entries.last().map_or(start.0, |last| last.index);
        let committed = self.groups[&group].committed;
        if last_index > committed && self.random.random_range(0..4) == 0 {
            // Another leader replaces what is not committed.
            let from = LogIndex(self.random.random_range(committed.0 + 1..=last_index.0));
            entries.retain(|entry| entry.index < from);
            self.bump_term(group);
        } else if self.random.random_range(0..6) == 0 {
            self.bump_term(group);
        }
        let mut new = Vec::new();
        for _ in 0..count {
            let (index, prev_term, offset) =
                entries.last().map_or(start, |last| (last.index, last.term, last.next_offset()));
            let large = self.random.random_range(0..60) == 0;
            let mut record = self.record(
                group,
                RecordKind::Entry { tag: 7 },
                index.next(),
                if large { 6000 } else { max_bytes },
            );
            record.prev_term = prev_term;
            record.term = self.groups[&group].term;
            record.base_offset = offset;
            record.offset_count = self.random.random_range(0..3);
            entries.push(record.clone());
            self.plan(&record, 0);
            new.push(record);
        }
        let planned = self.groups.get_mut(&group).unwrap();
        if self.random.random_range(0..2) == 0 {
            let last = entries.last().map_or(start.0, |last| last.index);
            planned.committed = LogIndex(self.random.random_range(planned.committed.0..=last.0));
        }
        new
    }

    fn bump_term(&mut self, group: GroupId) {
        let planned = self.groups.get_mut(&group).unwrap();
        planned.term = planned.term.next();
    }

    fn append_start(&mut self) {
        let group = self.pick_group();
        self.keep_few_unsynced(group);
        let view = self.view(group);
        let committed = self.groups[&group].committed;
        let start_index = view.as_ref().map_or(LogIndex(0), |view| view.start_index);
        let reset = view.is_none() || self.random.random_range(0..4) == 0;
        // A snapshot at index 0 keeps nothing.
        let clears = self.random.random_range(0..8) == 0 || (!reset && committed == LogIndex(0));
        let mut record = self.record(group, RecordKind::Snapshot, LogIndex(0), 100);
        let mut floor = self.last_op + 1;
        if clears {
            self.groups.get_mut(&group).unwrap().committed = LogIndex(0);
            self.bump_term(group);
        } else if reset {
            self.bump_term(group);
            let last_index = view.map_or(LogIndex(0), |view| view.last_index);
            record.index = LogIndex(self.random.random_range(committed.0 + 1..=last_index.0 + 5));
            record.term = self.groups[&group].term;
            record.base_offset = Offset(record.index.0 * 2);
            self.groups.get_mut(&group).unwrap().committed = record.index;
            self.bump_term(group);
        } else if let Some(view) = view {
            let lowest = start_index.0.max(1);
            record.index = LogIndex(self.random.random_range(lowest..=committed.0.max(lowest)));
            let (entry, after): (Vec<_>, Vec<_>) =
                view.entries.iter().partition(|entry| entry.index <= record.index);
            record.term = entry.last().map_or(view.start_term, |entry| entry.term);
            record.base_offset = entry.last().map_or(view.start_offset, |entry| entry.next_offset());
            if let Some(first) = after.first() {
                let ops = &self.groups[&group].ops;
                floor = ops.iter().rfind(|op| op.record == **first).map_or(0, |op| op.number);
            }
        }
        self.plan(&record, floor);
        self.append(vec![record], Durability::PageCache);
    }

    fn append_checkpoint(&mut self) {
        let group = self.pick_group();
        self.keep_few_unsynced(group);
        let Some(view) = self.view(group) else { return };
        let index = self.groups[&group].committed.max(view.start_index);
        let record = self.record(group, RecordKind::Checkpoint, index, 200);
        self.plan(&record, 0);
        self.append(vec![record], Durability::PageCache);
    }

    fn delete(&mut self) {
        let group = self.pick_group();
        self.keep_few_unsynced(group);
        let record = self.record(group, RecordKind::Delete, LogIndex(0), 0);
        self.plan(&record, 0);
        self.groups.get_mut(&group).unwrap().deleted = true;
        self.append(vec![record], Durability::PageCache);
        self.new_group();
    }

    fn plan(&mut self, record: &Record, floor: u64) {
        self.last_op += 1;
        let op = Op { number: self.last_op, record: record.clone(), floor };
        self.groups.get_mut(&record.group).unwrap().ops.push(op);
    }

    fn append(&mut self, records: Vec<Record>, durability: Durability) {
        let acknowledged = Arc::clone(&self.acknowledged);
        let disk = self.disk.clone();
        // A sync covers everything before it.
        let is_covered =
            |group: &GroupId| records.is_empty() || records.iter().any(|record| record.group == *group);
        let last_ops = self.last_ops(is_covered);
        self.wal().append(records, durability, move |outcome| match outcome {
            Ok(()) => acknowledged.lock().unwrap().add(&last_ops, durability),
            Err(error) => assert!(disk.is_stopped(), "an append failed on a disk that works: {error}"),
        });
    }

    fn last_ops(&self, is_wanted: impl Fn(&GroupId) -> bool) -> LastOps {
        let wanted = self.groups.iter().filter(|(group, _)| is_wanted(group));
        wanted.filter_map(|(group, planned)| Some((*group, planned.ops.last()?.number))).collect()
    }

    fn sync(&mut self) {
        self.append(Vec::new(), Durability::Synced);
    }

    fn reclaim(&mut self) {
        let committed: BTreeMap<_, _> =
            self.groups.iter().map(|(group, planned)| (*group, planned.committed)).collect();
        // Either everything at once, or one file or record at a time with other actions in between.
        let limits = ReclaimLimits {
            removed_bytes: if self.random.random() { u64::MAX } else { 1 },
            copied_bytes: if self.random.random() { u64::MAX } else { 1 },
            thorough: self.random.random_range(0..3) > 0,
        };
        if self.random.random_ratio(1, 5) {
            self.wal().begin_erasure(&Vec::from_iter(self.groups.keys().copied()));
        }
        let outcome = self.wal().reclaim_some(&|group| committed[&group], limits);
        assert!(outcome.is_ok() || self.disk.is_stopped(), "reclaiming failed: {outcome:?}");
    }

    fn close_and_open(&mut self) {
        let closed = self.wal().close();
        if closed.is_err() {
            assert!(self.disk.is_stopped());
            return;
        }
        let all = self.last_ops(|_| true);
        self.acknowledged.lock().unwrap().add(&all, Durability::Synced);
        self.wal = None;
        self.open();
    }

    /// Compares the recovered state with the possible ones.
    fn check(&self, wal: &Wal, recovered: &Recovered) {
        assert_eq!(recovered.damage, [], "nothing was damaged");
        assert_eq!(recovered.missing, [], "nothing was damaged");
        assert_eq!((&recovered.possibly_truncated[..], &recovered.inconsistent[..]), (&[][..], &[][..]));
        let found = observe(wal, recovered);
        for group in found.keys() {
            assert!(self.groups.contains_key(group), "an unknown group: {group}");
        }
        for (group, planned) in &self.groups {
            let (found, ops) = (found.get(group), &planned.ops);
            if self.machine_crashed {
                let synced = self.synced(*group);
                let certain = ops.iter().take_while(|op| op.number <= synced).count();
                assert!(
                    is_possible(found, ops, certain),
                    "group {group}: found {found:#?}\nwhich no loss of unsynced records explains; {certain} of \
                     {ops:#?} were synced"
                );
            } else {
                let written = self.acknowledged.lock().unwrap().written.get(group).copied().unwrap_or(0);
                let certain = ops.iter().take_while(|op| op.number <= written).count();
                assert!(
                    (certain..=ops.len()).any(|count| resolve(&ops[..count]).as_ref() == found),
                    "group {group}: found {found:#?}\nwhich is no prefix of what was written; {certain} of \
                     {ops:#?} were acknowledged"
                );
            }
        }
    }

    /// Continues from the recovered state.
    fn adopt(&mut self, wal: &Wal, recovered: &Recovered) {
        let found = observe(wal, recovered);
        for (group, planned) in &mut self.groups {
            match found.get(group) {
                Some(view) => {
                    planned.ops = view.to_ops();
                    planned.committed = planned.committed.clamp(view.start_index, view.last_index);
                    planned.deleted = false;
                }
                None => {
                    // Deleted, or nothing of it was synced. Ids are not reused.
                    planned.ops.clear();
                    planned.deleted = true;
                }
            }
            planned.term = planned.term.next();
        }
        while self.groups.values().filter(|planned| !planned.deleted).count() < 3 {
            self.new_group();
        }
        self.last_op = 0;
        self.acknowledged = Arc::default();
        self.machine_crashed = false;
    }

    /// Opening twice must give the same result, and lookups must agree with the entries.
    pub(crate) fn check_again(&mut self) {
        let Some(wal) = self.wal.take() else { return };
        wal.step_until_idle();
        drop(wal);
        self.disk.crash(Crash::Process);
        let (once, has_large) = (self.disk.duplicate(1), self.has_large);
        let open = |trust_unsynced| {
            once.crash(Crash::Process);
            let opened =
                Wal::open_stepped(Arc::new(once.clone()), options(trust_unsynced, has_large, 2000)).unwrap();
            let (wal, recovered) = opened;
            check_lookups(&wal, &observe(&wal, &recovered));
            assert_eq!(recovered.damage, []);
            recovered.groups
        };
        let first = open(true);
        assert_eq!(first, open(true));
        assert_eq!(first, open(false));
        let report = helix_wal::inspect::verify(&once).unwrap();
        assert_eq!(report.problems, Vec::<String>::new());
        assert!(self.open());
    }
}

/// Everything readable.
fn observe(wal: &Wal, recovered: &Recovered) -> BTreeMap<GroupId, View> {
    let mut views = BTreeMap::new();
    for (group, found) in &recovered.groups {
        let bounds = wal.bounds(*group).unwrap();
        assert_eq!(bounds, found.bounds);
        let mut entries: Vec<Record> = Vec::new();
        loop {
            let next = entries.last().map_or(bounds.start_index, |last| last.index).next();
            let limit = ReadLimit { max_bytes: 500, max_records: 3 };
            let read = wal.read(*group, next, limit).unwrap();
            if read.is_empty() {
                break;
            }
            entries.extend(read.into_iter().map(|stored| stored.record));
        }
        let view = View {
            start_index: bounds.start_index,
            start_term: bounds.start_term,
            start_offset: bounds.start_offset,
            last_index: bounds.last_index,
            last_term: bounds.last_term,
            next_offset: bounds.next_offset,
            start: found.snapshot.as_ref().map(|stored| stored.record.clone()),
            checkpoint: found.checkpoint.as_ref().map(|stored| stored.record.clone()),
            entries,
        };
        views.insert(*group, view);
    }
    views
}

fn check_lookups(wal: &Wal, views: &BTreeMap<GroupId, View>) {
    for (group, view) in views {
        for entry in &view.entries {
            assert_eq!(wal.term_at(*group, entry.index).unwrap(), Some(entry.term));
            assert_eq!(wal.base_offset_at(*group, entry.index).unwrap(), Some(entry.base_offset));
        }
        for outside in [view.start_index, view.last_index.next()] {
            assert_eq!(wal.base_offset_at(*group, outside).unwrap(), None);
        }
        assert_eq!(wal.term_at(*group, view.start_index).unwrap(), Some(view.start_term));
        assert_eq!(wal.term_at(*group, view.last_index.next()).unwrap(), None);
        let first = |matches: &dyn Fn(&&Record) -> bool| view.entries.iter().find(matches).map(|e| e.index);
        for offset in view.start_offset.0..=view.next_offset.0 {
            let expected = first(&|entry| entry.next_offset() > Offset(offset));
            assert_eq!(wal.index_at_offset(*group, Offset(offset)).unwrap(), expected);
            let written = view.entries.iter().find(|entry| entry.next_offset() > Offset(offset));
            let written_ms = written.map(|entry| entry.max_timestamp_ms);
            assert_eq!(wal.written_at(*group, Offset(offset)).unwrap(), written_ms);
        }
        for timestamp_ms in 0..51 {
            let expected = first(&|entry| entry.offset_count > 0 && entry.max_timestamp_ms >= timestamp_ms);
            assert_eq!(wal.index_at_timestamp(*group, LogIndex(0), timestamp_ms).unwrap(), expected);
            let middle = LogIndex(view.start_index.0.midpoint(view.last_index.0));
            let expected = first(&|entry| {
                entry.index >= middle && entry.offset_count > 0 && entry.max_timestamp_ms >= timestamp_ms
            });
            assert_eq!(wal.index_at_timestamp(*group, middle, timestamp_ms).unwrap(), expected);
        }
        for end in [view.next_offset, Offset(view.start_offset.0.midpoint(view.next_offset.0))] {
            let counts = |entry: &Record| entry.offset_count > 0 && entry.next_offset() <= end;
            let counting = view.entries.iter().filter(|entry| counts(entry));
            let largest = counting.map(|entry| entry.max_timestamp_ms).max();
            let expected = first(&|entry| counts(entry) && Some(entry.max_timestamp_ms) == largest);
            assert_eq!(wal.index_of_max_timestamp(*group, end).unwrap(), expected);
        }
    }
}
