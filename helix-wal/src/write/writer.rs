//! The writer owns the active segment.
//!
//! It is a state machine without a thread of its own. Each [`Writer::turn`] has all queued commands,
//! assigns LSNs and positions to the records, and writes them with as few vectored writes as segments and
//! size limits allow. Everything queued during a turn is written in the next one: this is the group commit.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use crate::disk::is_out_of_space;
use crate::entry_index::{FirstLive, SegmentContents, SegmentEntry};
use crate::error::{AppendError, FatalError};
use crate::format::footer::TRAILER_BYTES;
use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader, FrameKind};
use crate::format::meta::{ENTRY_BYTES, RUN_BYTES, STATE_BYTES};
use crate::format::segment::{BLOCK_BYTES, SEGMENT_HEADER_BYTES, Segment, SegmentHeader, zeros_after};
use crate::format::segment_index::SegmentIndex;
use crate::housekeeper;
use crate::payload::Payload;
use crate::reader;
use crate::reclaim::sorting::PieceCounter;
use crate::record::{Durability, Record, RecordKind};
use crate::shared::{AppendUnit, Completion, FullSegment, HousekeeperJob, WalShared, WriterCommand};
use crate::types::{GroupId, LogIndex, Lsn, SegmentId};
use crate::write::large_write::{self, LargeWrite, Place};
use crate::write::quick;
use crate::write::tail::{self, LogTail, TailState};
use crate::write::throttle::Throttle;
use crate::zero_fill::ShortWrites;

/// Approximate limit of one vectored write, so that the first append in it does not wait for all others.
const BATCH_BYTES: u64 = 8 << 20;
const SURPLUS_TAILS: usize = 4096;

/// The segment being written to.
struct ActiveSegment {
    segment: Arc<Segment>,
    /// Where the next frame goes.
    position: u64,
    /// Set aside for a large record.
    reserved: Option<Place>,
    capacity: u64,
    /// Written before the first frame.
    header: Option<[u8; SEGMENT_HEADER_BYTES as usize]>,
    /// Minimum size of the footer.
    footer_bytes: u64,
    groups: FxHashSet<GroupId>,
    /// Writeback was started up to here.
    writeback_position: u64,
    pieces: PieceCounter,
}

impl ActiveSegment {
    /// Whether there is room for the frame, and for the footer after all frames.
    fn fits(&self, header: &FrameHeader) -> bool {
        let end = self.position + header.frame_bytes();
        let (allowed, end) = match &self.reserved {
            Some(place) => (place.allows(self.position, header.frame_bytes()), place.to),
            None => (true, end),
        };
        allowed && end + self.footer_bytes + footer_share(header) <= self.capacity
    }

    fn bytes_left(&self) -> u64 {
        self.capacity.saturating_sub(self.reserved.map_or(self.position, |place| place.to))
    }

    /// Keeps room in the footer for a record.
    fn add_to_footer(&mut self, header: &FrameHeader) {
        self.footer_bytes += footer_share(header);
        if self.groups.insert(header.group) {
            self.footer_bytes += RUN_BYTES as u64;
        }
    }
}

/// A frame to be written.
struct PlannedFrame {
    header: FrameHeader,
    position: u64,
    payload: Payload,
    /// The payload is in the file already, and this is the last frame of its batch.
    only_header: bool,
}

/// The frames of the next vectored write.
#[derive(Default)]
struct WriteBatch {
    frames: Vec<PlannedFrame>,
    /// Bytes of all frames, padding included.
    bytes: u64,
    /// Where the first frame goes.
    position: u64,
    finished: Vec<FinishedUnit>,
}

/// A unit whose records are all in the batch or written.
struct FinishedUnit {
    done: Completion,
    durability: Durability,
    queued_at: Instant,
}

pub(crate) struct Writer {
    shared: Arc<WalShared>,
    active: Option<ActiveSegment>,
    tails: FxHashMap<GroupId, LogTail>,
    next_lsn: Lsn,
    /// The segment written before the active one, and the end of its frames.
    previous: (SegmentId, u64),
    /// The last frame records the synced position.
    marked: bool,
    /// No new segment could be created in this turn.
    full: bool,
    /// The commands of this turn.
    commands: VecDeque<WriterCommand>,
    batch: WriteBatch,
    /// A record that is written in pieces.
    large: Option<LargeWrite>,
    /// Units that waited for a large record and can be written now.
    resumed: VecDeque<AppendUnit>,
    /// Headers and padding of the batch; reused between writes.
    scratch: Vec<u8>,
    short_writes: ShortWrites,
    throttle: Throttle,
    /// Bytes that the throttle has not been asked about yet.
    unthrottled_bytes: u64,
    /// Only a writer with a thread of its own can wait by itself.
    has_thread: bool,
}

/// Runs the writer until the log is closed.
pub(crate) fn run(shared: &WalShared, writer: &Mutex<Writer>) {
    writer.lock().has_thread = true;
    while shared.wait_for_commands() {
        while writer.lock().step() {}
    }
}

impl Writer {
    pub(crate) fn new(shared: Arc<WalShared>, last_lsn: Lsn, previous: (SegmentId, u64)) -> Self {
        let tails = {
            let index = shared.index.read();
            let deleted = index.deleted.keys().map(|group| (*group, LogTail::deleted()));
            index.groups.keys().map(|group| (*group, LogTail::of(&index, *group))).chain(deleted).collect()
        };
        Self {
            throttle: Throttle::new(shared.options.throttle_bytes),
            shared,
            active: None,
            tails,
            next_lsn: last_lsn.next(),
            previous,
            marked: false,
            full: false,
            commands: VecDeque::new(),
            batch: WriteBatch::default(),
            large: None,
            resumed: VecDeque::new(),
            scratch: Vec::new(),
            short_writes: ShortWrites::default(),
            unthrottled_bytes: 0,
            has_thread: false,
        }
    }

    /// Runs one turn if commands are queued.
    pub(crate) fn step(&mut self) -> bool {
        self.shared.take_commands_if(&mut self.commands, |_| true);
        let any = !self.commands.is_empty() || self.large.is_some();
        if any {
            self.turn();
        }
        any
    }

    /// Runs one turn if commands are queued that need nothing but a write to the page cache.
    pub(crate) fn step_if_quick(&mut self) -> bool {
        let Some(active) = self.active.as_ref().filter(|_| self.large.is_none()) else { return false };
        let WalShared { options, stats, .. } = &*self.shared;
        let room_bytes = active.bytes_left().saturating_sub(active.footer_bytes);
        let unthrottled_bytes = options.throttle_bytes.saturating_sub(stats.unsynced_bytes.get());
        self.shared.take_commands_if(&mut self.commands, |commands| {
            quick::are_quick(commands, room_bytes.min(unthrottled_bytes), options.large_record_bytes)
        });
        let any = !self.commands.is_empty();
        if any {
            self.turn();
        }
        any
    }

    /// Drops the appends that a panic has interrupted, so that nobody waits for them.
    pub(crate) fn drop_unfinished(&mut self) {
        self.commands.clear();
        self.resumed.clear();
        (self.batch, self.large) = Default::default();
    }

    fn turn(&mut self) {
        self.full = false;
        while let Some(command) = self.commands.pop_front() {
            match command {
                WriterCommand::Append(unit) => {
                    self.shared.stats.queue_units.subtract(1);
                    self.shared.stats.queue_bytes.subtract(unit.payload_bytes);
                    self.shared.space.queued_bytes.subtract(unit.payload_bytes);
                    self.accept(unit);
                }
                WriterCommand::Mark => self.mark(),
                WriterCommand::PadTo(lsn) => self.pad_to(lsn),
                WriterCommand::RollBelow(id) => self.roll_below(id),
                WriterCommand::Close => {
                    self.write_all();
                    self.close_active();
                }
            }
        }
        self.flush();
        if self.large.is_some() && self.write_piece() {
            self.finish_large();
            self.resume();
            self.flush();
        }
        let left = self.active.as_ref().map_or(0, ActiveSegment::bytes_left);
        self.shared.space.active_bytes.set(left);
    }

    /// Writes everything that has been accepted.
    fn write_all(&mut self) {
        while self.large.is_some() {
            self.finish_large();
            self.resume();
        }
        self.flush();
    }

    fn pad_to(&mut self, lsn: Lsn) {
        if self.next_lsn <= lsn {
            self.write_all();
        }
        while self.next_lsn <= lsn && self.shared.failure().is_none() {
            let header = FrameHeader::mark(self.next_lsn, self.shared.synced_lsn());
            if self.make_room(&header).is_err() {
                return;
            }
            self.push(header, Payload::empty(), false);
        }
    }

    fn roll_below(&mut self, id: SegmentId) {
        self.write_all();
        let is_below = self.active.as_ref().is_none_or(|active| active.segment.id < id);
        if is_below && self.shared.failure().is_none() && self.roll(0).is_ok() {
            // The header is written with the first frame, and says where the last segment has ended.
            self.push(FrameHeader::mark(self.next_lsn, self.shared.synced_lsn()), Payload::empty(), false);
        }
    }

    /// Takes a unit in its turn: it may have to wait for a large record.
    fn accept(&mut self, unit: AppendUnit) {
        self.resumed.push_front(unit);
        self.resume();
    }

    fn resume(&mut self) {
        while let Some(unit) = self.resumed.pop_front() {
            let is_large = match &unit.records[..] {
                [only] => large_write::is_large(only, self.shared.options.large_record_bytes),
                _ => false,
            };
            let unit = match &mut self.large {
                Some(large) => large.keep_back(unit, is_large),
                None => Some(unit),
            };
            match unit {
                Some(unit) if is_large => self.begin_large(unit),
                Some(unit) => self.append(unit),
                None => {}
            }
        }
    }

    /// Sets a place aside for a large record. Without room for one, the record is written like any other.
    fn begin_large(&mut self, unit: AppendUnit) {
        self.flush();
        let Some(record) = unit.records.first().filter(|_| self.shared.failure().is_none()) else {
            return self.append(unit);
        };
        let header = FrameHeader::of(record, self.next_lsn, Lsn(0), Lsn(0));
        let in_new_segment = Place::after(SEGMENT_HEADER_BYTES, &header).to;
        let needed_bytes = in_new_segment + footer_share(&header) + (RUN_BYTES + TRAILER_BYTES) as u64;
        let place_in = |active: &ActiveSegment| {
            let place = Place::after(active.position, &header);
            let end = place.to + active.footer_bytes + footer_share(&header) + RUN_BYTES as u64;
            (end <= active.capacity).then_some(place)
        };
        let group = record.group;
        let Ok(tail) = self.next_tail(record) else { return self.append(unit) };
        if self.active.as_ref().and_then(place_in).is_none() {
            let has_room = needed_bytes <= self.shared.options.segment_bytes && !self.full;
            if !has_room || self.roll(needed_bytes).is_err() {
                return self.append(unit);
            }
        }
        let Some(active) = &mut self.active else { return self.append(unit) };
        let Some(place) = place_in(active) else { return self.append(unit) };
        active.add_to_footer(&header);
        active.reserved = Some(place);
        self.tails.insert(group, tail);
        self.large = Some(LargeWrite::new(unit, place));
    }

    /// Writes the next piece of the large record. Returns whether none is left.
    fn write_piece(&mut self) -> bool {
        let (Some(large), Some(active)) = (&mut self.large, &self.active) else { return true };
        let begun = Instant::now();
        let piece_bytes = self.shared.options.large_record_bytes / 4;
        let written = large.write_piece(&*active.segment.file, piece_bytes, active.capacity);
        self.shared.stats.write_latency.record(begun.elapsed());
        written.unwrap_or_else(|error| {
            let operation = format!("writing to segment {}", active.segment.id);
            self.shared.fail(&FatalError::new(operation, error));
            true
        })
    }

    /// Writes the rest of the large record, and makes it part of the log.
    fn finish_large(&mut self) {
        self.flush();
        while !self.write_piece() {}
        let (Some(large), Some(active)) = (self.large.take(), &mut self.active) else { return };
        active.reserved = None;
        let gap_bytes = large.place.from - active.position;
        let (unit, waiting) = large.into_parts();
        waiting.into_iter().rev().for_each(|unit| self.resumed.push_front(unit));
        let AppendUnit { records, durability, done, queued_at, .. } = unit;
        if self.shared.failure().is_some() {
            self.shared.stats.appends_failed.add(1);
            return done(Err(self.shared.stop_reason()));
        }
        if let Some(payload_bytes) = gap_bytes.checked_sub(FRAME_HEADER_BYTES as u64) {
            self.fill(payload_bytes);
        }
        for record in &records {
            let header = FrameHeader::of(record, self.next_lsn, self.shared.synced_lsn(), Lsn(0));
            self.push(header, Payload::empty(), true);
        }
        self.shared.stats.appends.add(1);
        self.batch.finished.push(FinishedUnit { done, durability, queued_at });
        self.flush();
    }

    /// Covers the rest of the gap before a large record with a mark.
    fn fill(&mut self, payload_bytes: u64) {
        let payload = Payload::zeros(usize::try_from(payload_bytes).unwrap_or(0));
        let mut header = FrameHeader::mark(self.next_lsn, self.shared.synced_lsn());
        header.payload_len = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        header.payload_crc = payload.crc32();
        self.push(header, payload, false);
    }

    fn append(&mut self, unit: AppendUnit) {
        let AppendUnit { records, durability, done, queued_at, .. } = unit;
        for record in records {
            if let Err(error) = self.plan(record) {
                self.shared.stats.appends_failed.add(1);
                done(Err(error));
                return;
            }
        }
        self.shared.stats.appends.add(1);
        self.batch.finished.push(FinishedUnit { done, durability, queued_at });
    }

    fn plan(&mut self, record: Record) -> Result<(), AppendError> {
        if self.shared.failure().is_some() {
            return Err(self.shared.stop_reason());
        }
        if record.kind == RecordKind::Snapshot {
            // The floor LSN is looked up in the index, which knows only written records.
            self.flush();
        }
        let needs_room = FrameHeader::of(&record, self.next_lsn, Lsn(0), Lsn(0));
        if self.large.is_some() && !self.active.as_ref().is_some_and(|active| active.fits(&needs_room)) {
            self.finish_large();
        }
        let mut tail = self.next_tail(&record)?;
        let mut floor_lsn = Some(Lsn(0));
        if record.kind == RecordKind::Snapshot {
            floor_lsn = self.floor_lsn(record.group, record.index, tail.last_index)?;
            if floor_lsn.is_none() {
                tail = tail.ending_at_start();
            }
        }
        let floor_lsn = floor_lsn.unwrap_or(self.next_lsn);
        let header = FrameHeader::of(&record, self.next_lsn, self.shared.synced_lsn(), floor_lsn);
        if let Err(error) = self.make_room(&header) {
            self.tails.entry(record.group).or_default().state = TailState::Refused;
            return Err(error);
        }
        if let Some(active) = &mut self.active {
            active.add_to_footer(&header);
            active.pieces.count(&header, active.groups.len(), &active.segment, &self.shared);
        }
        self.push(header, record.payload, false);
        // Imported groups come and go all the time, and nothing is appended to them.
        let is_imported = !self.tails.contains_key(&header.group)
            && tail.state == TailState::Deleted
            && self.shared.index.read().groups.contains_key(&header.group);
        if !is_imported {
            self.tails.insert(header.group, tail);
        }
        Ok(())
    }

    /// The end of the group's log after this record, or why the record does not fit.
    fn next_tail(&self, record: &Record) -> Result<LogTail, AppendError> {
        let known = self.tails.get(&record.group);
        let contained =
            record.kind == RecordKind::Snapshot && known.is_some_and(|tail| self.contains(record, tail));
        tail::after(known, record, contained).map_err(|reason| match known {
            // The caller has not yet heard that the previous record was refused; the reason is the same.
            Some(tail) if tail.state == TailState::Refused => AppendError::DiskFull,
            _ => AppendError::Invalid { group: record.group, index: record.index, reason },
        })
    }

    /// Whether the log contains the entry that a snapshot refers to. All planned records have been written.
    fn contains(&self, record: &Record, tail: &LogTail) -> bool {
        let clears_log = record.index == LogIndex(0);
        if clears_log || record.index > tail.last_index {
            return false;
        }
        // If the entry cannot be read, keep the log: the entries after the snapshot supersede those that do
        // not belong there.
        !matches!(reader::term_at(&self.shared, record.group, record.index),
            Ok(Some(term)) if term != record.term)
    }

    /// The LSN below which all records of the group are dead once its log starts after `start_index`. `None`
    /// if all are dead.
    fn floor_lsn(
        &self,
        group: GroupId,
        start_index: LogIndex,
        last_index: LogIndex,
    ) -> Result<Option<Lsn>, AppendError> {
        if start_index >= last_index {
            return Ok(None);
        }
        loop {
            let first_live = self.shared.index.read().first_live_lsn_after(group, start_index);
            let (range, index) = match first_live {
                FirstLive::Nothing => return Ok(None),
                FirstLive::Lsn(lsn) => return Ok(Some(lsn)),
                FirstLive::Stored(range, index) => (range, index),
            };
            if let Ok(meta) = reader::meta_in(&self.shared, &range, index) {
                return Ok(Some(meta.lsn));
            }
            // If the segment is gone, a reclaim has moved the entry.
            if range.is_paged() || self.shared.index.read().segments.contains_key(&range.segment) {
                let reason = "the index of the entry after it is damaged; start after another index";
                return Err(AppendError::Invalid { group, index: start_index, reason });
            }
        }
    }

    /// Ensures that the active segment has room for the frame after all planned ones.
    fn make_room(&mut self, header: &FrameHeader) -> Result<(), AppendError> {
        let frame_bytes = header.frame_bytes();
        if self.batch.bytes > 0 && self.batch.bytes + frame_bytes > BATCH_BYTES {
            self.flush();
        }
        if self.active.as_ref().is_some_and(|active| active.fits(header)) {
            return Ok(());
        }
        self.flush();
        if self.shared.failure().is_some() {
            return Err(self.shared.stop_reason());
        }
        if self.full {
            return Err(AppendError::DiskFull);
        }
        self.roll(SEGMENT_HEADER_BYTES + frame_bytes + footer_share(header) + TRAILER_BYTES as u64)
    }

    /// Switches to a new segment of at least that size.
    fn roll(&mut self, needed_bytes: u64) -> Result<(), AppendError> {
        let begun = Instant::now();
        let outcome = self.begin_segment(needed_bytes);
        self.shared.stats.roll_latency.record(begun.elapsed());
        outcome
    }

    fn begin_segment(&mut self, needed_bytes: u64) -> Result<(), AppendError> {
        if self.shared.pool.prepared_count() == 0 {
            self.shared.stats.roll_stalls.add(1);
        }
        let segment = match self.shared.pool.take_prepared(|| self.shared.failure().is_some()) {
            Some(segment) => segment,
            None => {
                let prepared = housekeeper::prepare(&self.shared);
                self.shared.pool.end_preparing(None);
                prepared.map_err(|error| self.no_segment(error))?
            }
        };
        segment.zero_fill.end();
        let short = self.shared.short_segment.get().filter(|(id, _)| *id == segment.id);
        let mut capacity = short.map_or(self.shared.options.segment_bytes, |(_, bytes)| *bytes);
        if needed_bytes > capacity {
            if let Err(error) = segment.file.allocate(needed_bytes) {
                let error = self.no_segment(error);
                self.shared.pool.put_back(segment);
                return Err(error);
            }
            capacity = needed_bytes;
        }
        self.shared.page_cache.expect(&segment);
        let follows_recovery = self.active.is_none() && self.next_lsn > Lsn(1);
        self.close_active();
        let (previous, previous_end) = self.previous;
        let header = SegmentHeader {
            segment: segment.id,
            rewritten: false,
            repair: false,
            first_lsn: self.next_lsn,
            previous,
            previous_end,
        };
        if follows_recovery && let Err(error) = store_header(&segment, &header) {
            self.shared.pool.put_back(segment);
            return Err(self.no_segment(error));
        }
        let entry = SegmentEntry {
            segment: Arc::clone(&segment),
            contents: SegmentContents::Active(SegmentIndex::default()),
            file_bytes: capacity,
        };
        self.shared.index.write().segments.insert(segment.id, entry);
        self.active = Some(ActiveSegment {
            segment,
            position: SEGMENT_HEADER_BYTES,
            reserved: None,
            capacity,
            header: Some(header.encode()),
            footer_bytes: TRAILER_BYTES as u64,
            groups: FxHashSet::default(),
            writeback_position: 0,
            pieces: PieceCounter::default(),
        });
        self.shared.push_job(HousekeeperJob::Prepare);
        self.forget_deleted();
        Ok(())
    }

    /// Keeps the tails of deleted groups no longer than a start would, once there are many.
    fn forget_deleted(&mut self) {
        let index = self.shared.index.read();
        if self.tails.len() > index.groups.len() + index.deleted.len() + SURPLUS_TAILS {
            self.tails
                .retain(|group, tail| tail.state != TailState::Deleted || index.deleted.contains_key(group));
        }
    }

    fn no_segment(&mut self, error: io::Error) -> AppendError {
        if is_out_of_space(&error) {
            self.full = true;
            self.shared.push_job(HousekeeperJob::RefreshSpace);
            return AppendError::DiskFull;
        }
        self.shared.fail(&FatalError::new("preparing a segment", error));
        self.shared.stop_reason()
    }

    /// Ends the active segment. Its footer is written once its frames are durable. All planned frames have
    /// been written.
    fn close_active(&mut self) {
        let Some(mut active) = self.active.take() else { return };
        if active.writeback_position > 0 {
            let end = active.position;
            self.start_writeback(&mut active, end);
        }
        self.previous = (active.segment.id, active.position);
        {
            let mut index = self.shared.index.write();
            if active.header.is_some() {
                // Nothing was written to it; recovery will find it unused.
                index.segments.remove(&active.segment.id);
                return;
            }
            if let Some(entry) = index.segments.get_mut(&active.segment.id)
                && let SegmentContents::Active(dense) = &mut entry.contents
            {
                entry.contents = SegmentContents::Closing(Arc::new(std::mem::take(dense)));
            }
        }
        let shared = Arc::downgrade(&self.shared);
        let (segment, data_end) = (active.segment, active.position);
        self.shared.when_synced(Box::new(move |synced| {
            if let (Ok(()), Some(shared)) = (synced, shared.upgrade()) {
                shared.seal_soon(FullSegment { segment, data_end });
            }
        }));
    }

    /// Writes a mark frame with the synced position, unless there is no room or the last frame is such a
    /// mark.
    fn mark(&mut self) {
        self.flush();
        let header = FrameHeader::mark(self.next_lsn, self.shared.synced_lsn());
        let fits = self.active.as_ref().is_some_and(|active| active.header.is_none() && active.fits(&header));
        // Another mark is due once a large record is synced.
        if fits && !self.marked && self.large.is_none() && self.shared.failure().is_none() {
            self.push(header, Payload::empty(), false);
        }
    }

    fn push(&mut self, header: FrameHeader, payload: Payload, only_header: bool) {
        let Some(active) = &mut self.active else { return };
        if self.batch.frames.is_empty() {
            self.batch.position = active.position;
        }
        self.marked = header.kind == FrameKind::Mark;
        self.batch.frames.push(PlannedFrame { header, position: active.position, payload, only_header });
        self.batch.bytes += if only_header { FRAME_HEADER_BYTES as u64 } else { header.frame_bytes() };
        active.position += header.frame_bytes();
        self.next_lsn = self.next_lsn.next();
    }

    /// Writes all planned frames and runs the completions that wait for no more than that.
    fn flush(&mut self) {
        let mut batch = std::mem::take(&mut self.batch);
        if batch.frames.is_empty() {
            self.complete(&mut batch, None);
        } else if let Some(mut active) = self.active.take() {
            let begun = Instant::now();
            let written = write_batch(&mut active, &batch, &mut self.scratch);
            self.shared.stats.write_latency.record(begun.elapsed());
            match written {
                Ok(()) => self.after_write(&mut active, &mut batch),
                Err(error) => {
                    let operation = format!("writing to segment {}", active.segment.id);
                    self.shared.fail(&FatalError::new(operation, error));
                }
            }
            self.active = Some(active);
        }
        for unit in batch.finished.drain(..) {
            self.shared.stats.appends_failed.add(1);
            (unit.done)(Err(self.shared.stop_reason()));
        }
        batch.frames.clear();
        self.batch = WriteBatch { frames: batch.frames, finished: batch.finished, ..WriteBatch::default() };
    }

    fn after_write(&mut self, active: &mut ActiveSegment, batch: &mut WriteBatch) {
        let stats = &self.shared.stats;
        stats.writes.add(1);
        stats.bytes.add(batch.bytes);
        stats.frames.add(batch.frames.len() as u64);
        {
            let mut index = self.shared.index.write();
            for frame in &batch.frames {
                index.apply(active.segment.id, &frame.header, frame.position);
            }
        }
        let payloads = batch.frames.iter().map(|frame| u64::from(frame.header.payload_len));
        stats.payload_bytes.add(payloads.sum());
        let record_bytes: u64 = batch
            .frames
            .iter()
            .filter(|frame| frame.header.kind != FrameKind::Mark)
            .map(|frame| frame.header.frame_bytes())
            .sum();
        // Only whole steps. The kernel locks a page while it waits for the disk to take it, so the page that
        // the next write continues must not be among them.
        let end = active.position - active.position % self.shared.options.writeback_bytes.max(1);
        self.start_writeback(active, end);
        let is_synced = batch.finished.iter().any(|unit| unit.durability == Durability::Synced);
        if is_synced && self.short_writes.count(batch.bytes, &self.shared.options) {
            self.shared.push_job_once(HousekeeperJob::ZeroFill);
        }
        let written = Written { segment: Arc::clone(&active.segment), record_bytes };
        self.complete(batch, Some(&written));
        self.wait_for_disk(record_bytes);
    }

    fn wait_for_disk(&mut self, written_bytes: u64) {
        self.unthrottled_bytes += written_bytes;
        if self.has_thread
            && let Some(wait) = self.throttle_delay(Instant::now())
        {
            std::thread::sleep(wait);
        }
    }

    /// How long to wait after the writes since the last call.
    pub(crate) fn throttle_delay(&mut self, now: Instant) -> Option<Duration> {
        let (bytes, stats) = (std::mem::take(&mut self.unthrottled_bytes), &self.shared.stats);
        let wait = self.throttle.wait_after(bytes, stats.unsynced_bytes.get(), now)?;
        stats.throttle_latency.record(wait);
        Some(wait)
    }

    /// Runs the completions that wait for the page cache and hands the others to the syncer.
    fn complete(&self, batch: &mut WriteBatch, written: Option<&Written>) {
        for unit in &batch.finished {
            self.shared.stats.append_latency.record(unit.queued_at.elapsed());
        }
        let needs_sync = |unit: &mut FinishedUnit| unit.durability == Durability::Synced;
        let synced = Vec::from_iter(batch.finished.extract_if(.., needs_sync).map(|unit| unit.done));
        self.shared.stats.appends_synced.add(synced.len() as u64);
        match written {
            Some(written) => {
                let last_lsn = self.next_lsn.previous();
                self.shared.written(&written.segment, last_lsn, written.record_bytes, synced);
            }
            None => synced.into_iter().for_each(|done| self.shared.when_synced(done)),
        }
        for FinishedUnit { done, .. } in batch.finished.drain(..) {
            match self.shared.failure() {
                // A sync has failed: data in the page cache can no longer be relied on.
                Some(error) => done(Err(AppendError::Failed(error.clone()))),
                None => done(Ok(())),
            }
        }
    }

    /// Has everything before `end` written to the disk.
    fn start_writeback(&self, active: &mut ActiveSegment, end: u64) {
        let position = std::mem::replace(&mut active.writeback_position, end);
        if position < end {
            let segment = Arc::clone(&active.segment);
            self.shared.push_job(HousekeeperJob::Writeback { segment, position, len: end - position });
        }
    }
}

/// Makes a header durable before any frame follows it. Recovery skips the LSNs of the frames that it drops,
/// and only the header says so. If a crash took it, those LSNs would look like synced records that are lost.
fn store_header(segment: &Segment, header: &SegmentHeader) -> io::Result<()> {
    segment.file.write_at(&header.encode(), 0)?;
    segment.file.sync_data()
}

/// The segment that a batch was written to.
struct Written {
    segment: Arc<Segment>,
    record_bytes: u64,
}

/// What a frame adds to the footer, apart from the first run of its group.
fn footer_share(header: &FrameHeader) -> u64 {
    match header.kind {
        FrameKind::Record(RecordKind::Entry { .. }) => ENTRY_BYTES as u64,
        FrameKind::Record(_) => (STATE_BYTES + RUN_BYTES) as u64,
        FrameKind::Mark => 0,
    }
}

/// Writes a batch with one vectored write. The padding of a frame and the header of the next one form one
/// slice. Each payload chunk is a slice of its own and is never copied.
fn write_batch(active: &mut ActiveSegment, batch: &WriteBatch, scratch: &mut Vec<u8>) -> io::Result<()> {
    static ZEROS: [u8; BLOCK_BYTES as usize] = [0; BLOCK_BYTES as usize];
    scratch.clear();
    let mut cuts = SmallVec::<_, 16>::with_capacity(batch.frames.len() + 1);
    let mut position = batch.position;
    if let Some(header) = active.header.take() {
        position = 0;
        scratch.extend(header);
    }
    for frame in &batch.frames {
        scratch.extend(frame.header.encode(&active.segment.seed, frame.position));
        cuts.push(scratch.len());
        let unpadded = FRAME_HEADER_BYTES as u64 + u64::from(frame.header.payload_len);
        let padding = usize::try_from(frame.header.frame_bytes() - unpadded).unwrap_or(0);
        let padding = if frame.only_header { 0 } else { padding };
        scratch.extend(&ZEROS[..padding]);
    }
    cuts.push(scratch.len());
    let mut slices = SmallVec::<_, 32>::with_capacity(2 * cuts.len());
    let mut from = 0;
    for (at, cut) in cuts.iter().enumerate() {
        if from < *cut {
            slices.push(IoSlice::new(&scratch[from..*cut]));
        }
        from = *cut;
        let chunks = batch.frames.get(at).into_iter().flat_map(|frame| frame.payload.chunks());
        slices.extend(chunks.map(|chunk| IoSlice::new(chunk)));
    }
    let end = batch.position + batch.bytes;
    let room_end = active.reserved.map_or(active.capacity, |place| place.payload_at());
    slices.push(IoSlice::new(&ZEROS[..zeros_after(position, end, room_end)]));
    active.segment.file.write_vectored_at(&slices, position)
}

#[cfg(test)]
#[path = "writer_tests.rs"]
mod tests;
