//! Offline tools that print and verify a log. They only read, and take no lock.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::disk::Disk;
use crate::format::footer::{Directory, load_entries};
use crate::format::frame::{FrameHeader, FrameKind};
use crate::format::meta::{DamageMeta, DamageOf, EntryMeta, StateKind};
use crate::format::segment::{FileName, HeaderFound, Segment};
use crate::format::segment_index::SegmentIndex;
use crate::gaps::Gaps;
use crate::inventory::{self, Loss};
use crate::record::RecordKind;
use crate::recovered::DamagedRange;
use crate::recovery::scan::{Item, Scan, ScannedFrame, scan};
use crate::types::{GroupId, LogIndex, Lsn, SegmentId};

/// What to print.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DumpOptions {
    /// Only records of this group.
    pub group: Option<GroupId>,
    /// Leave out individual frames.
    pub summary: bool,
}

/// The result of [`verify`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// Segments checked.
    pub segments: u64,
    /// Frames with valid checksums.
    pub frames: u64,
    /// Bytes of those frames.
    pub bytes: u64,
    /// One line per problem. Empty if the log is intact.
    pub problems: Vec<String>,
    /// One line for each finding that is normal after a crash, such as a torn tail or a missing footer.
    pub notes: Vec<String>,
}

/// One segment, read in full.
struct Inspected {
    id: SegmentId,
    segment: std::sync::Arc<Segment>,
    scan: Scan,
    directory: Option<Directory>,
}

impl Inspected {
    /// Frames and gaps before the footer.
    fn items(&self) -> impl Iterator<Item = &Item> {
        let end = self.directory.as_ref().map_or(u64::MAX, |directory| directory.data_end);
        self.scan.items.iter().filter(move |item| match item {
            Item::Frame(frame) => frame.position < end,
            Item::Gap { from, .. } => *from < end,
        })
    }
}

/// The segments, and the other files.
fn list(disk: &dyn Disk) -> io::Result<(Vec<FileName>, Vec<FileName>)> {
    let mut names: Vec<FileName> = disk.list()?.iter().filter_map(|name| FileName::parse(name)).collect();
    names.sort_by_key(|name| name.segment());
    Ok(names.into_iter().partition(|name| matches!(name, FileName::Segment(_))))
}

fn inspect(disk: &dyn Disk, name: FileName) -> io::Result<Inspected> {
    let id = name.segment();
    let segment = Segment::new(id, disk.open(&name.to_string())?);
    segment.close_when_idle();
    let scan = scan(&segment)?;
    let directory = Directory::load(&*segment.file, id, scan.file_bytes)?;
    Ok(Inspected { id, segment, scan, directory })
}

/// Prints every segment and frame. Reads only; the log should not be in use.
pub fn dump(disk: &dyn Disk, options: DumpOptions, out: &mut dyn io::Write) -> io::Result<()> {
    let (segments, others) = list(disk)?;
    for name in segments {
        let one = &inspect(disk, name)?;
        dump_segment(one, options, out)?;
    }
    for name in others {
        let what = if matches!(name, FileName::Spare(_) | FileName::Free(_)) {
            "kept for reuse"
        } else {
            "incomplete copy"
        };
        writeln!(out, "file {name}: {what}")?;
    }
    Ok(())
}

/// Prints every record as a line of JSON, for programs that compare logs. `crc` is the CRC-32 of the payload;
/// `whole` tells whether the payload matches it. If several records of a group have the same index, the
/// highest `lsn` wins. Reads only; the log should not be in use.
pub fn dump_json(disk: &dyn Disk, out: &mut dyn io::Write) -> io::Result<()> {
    let (segments, _) = list(disk)?;
    for name in segments {
        let one = &inspect(disk, name)?;
        for item in one.items() {
            if let Item::Frame(frame) = item
                && let FrameKind::Record(kind) = frame.header.kind
            {
                writeln!(out, "{}", json_line(frame, kind))?;
            }
        }
    }
    Ok(())
}

fn json_line(frame: &ScannedFrame, kind: RecordKind) -> String {
    let FrameHeader { group, index, term, prev_term, lsn, floor_lsn, .. } = frame.header;
    let FrameHeader { base_offset, offset_count, payload_len, payload_crc, .. } = frame.header;
    let (kind, tag) = match kind {
        RecordKind::Entry { tag } => ("entry", tag),
        RecordKind::Snapshot => ("start", 0),
        RecordKind::Checkpoint => ("checkpoint", 0),
        RecordKind::Delete => ("delete", 0),
    };
    format!(
        "{{\"group\":{group},\"kind\":\"{kind}\",\"tag\":{tag},\"index\":{index},\"term\":{term},\
         \"prev_term\":{prev_term},\"lsn\":{lsn},\"floor_lsn\":{floor_lsn},\"base_offset\":{base_offset},\
         \"offset_count\":{offset_count},\"bytes\":{payload_len},\"crc\":{payload_crc},\"whole\":{}}}",
        frame.payload_valid
    )
}

fn dump_segment(one: &Inspected, options: DumpOptions, out: &mut dyn io::Write) -> io::Result<()> {
    let sealed = if one.directory.is_some() { "sealed" } else { "no footer" };
    let header = match one.scan.header {
        HeaderFound::Valid(header) => format!(
            "first lsn {}, after segment {} ending at {}{}",
            header.first_lsn,
            header.previous,
            header.previous_end,
            match (header.repair, header.rewritten) {
                (true, _) => ", stands in for damaged records",
                (false, true) => ", rewritten",
                (false, false) => "",
            },
        ),
        HeaderFound::Unused => "unused".to_owned(),
        HeaderFound::OtherVersion(version) => format!("format version {version}"),
        HeaderFound::Invalid => "header damaged".to_owned(),
    };
    writeln!(out, "segment {} ({} bytes, {sealed}): {header}", one.id, one.scan.file_bytes)?;
    if !options.summary {
        for item in one.items() {
            match item {
                Item::Gap { from, to } => writeln!(out, "  {from:>10}  unreadable up to {to}")?,
                Item::Frame(frame) if options.group.is_none_or(|group| group == frame.header.group) => {
                    writeln!(out, "  {}", frame_line(frame))?;
                }
                Item::Frame(_) => {}
            }
        }
    }
    let Some(directory) = &one.directory else { return Ok(()) };
    for run in &directory.runs {
        if options.group.is_none_or(|group| group == run.group) {
            writeln!(
                out,
                "  footer: group {} entries {}..={} lsn {}..={} offsets {}..{} ({} bytes)",
                run.group,
                run.first,
                run.last(),
                run.first_lsn,
                run.last_lsn,
                run.base_offset,
                run.next_offset,
                run.bytes,
            )?;
        }
    }
    for state in &directory.states {
        if options.group.is_none_or(|group| group == state.group) {
            let kind = match state.kind {
                StateKind::Snapshot => "start",
                StateKind::Checkpoint => "checkpoint",
                StateKind::Delete => "delete",
            };
            writeln!(
                out,
                "  footer: group {} {kind} at index {} lsn {} position {}",
                state.group, state.index, state.lsn, state.position
            )?;
        }
    }
    for damage in &directory.damage {
        writeln!(out, "  footer: damaged from {} to {} ({})", damage.from, damage.to, affected(damage))?;
    }
    Ok(())
}

/// What the damage affects.
fn affected(damage: &DamageMeta) -> String {
    match damage.of {
        DamageOf::Unknown => "Unknown".to_owned(),
        DamageOf::Entry(group, index) => format!("Entry(GroupId({group}), Index({index}))"),
        DamageOf::State(group) => format!("State(GroupId({group}))"),
    }
}

fn frame_line(frame: &ScannedFrame) -> String {
    let FrameHeader { group, index, term, prev_term, lsn, payload_len, synced_lsn, .. } = frame.header;
    let at = frame.position;
    let broken = if frame.payload_valid { "" } else { "  PAYLOAD DAMAGED" };
    match frame.header.kind {
        FrameKind::Mark => format!("{at:>10}  lsn {lsn} mark, synced through lsn {synced_lsn}{broken}"),
        FrameKind::Record(kind) => {
            let kind = match kind {
                RecordKind::Entry { tag } => format!("entry/{tag}"),
                RecordKind::Snapshot => format!("start (dead below lsn {})", frame.header.floor_lsn),
                RecordKind::Checkpoint => "checkpoint".to_owned(),
                RecordKind::Delete => "delete".to_owned(),
            };
            let copy = if frame.header.rewritten { " copy" } else { "" };
            format!(
                "{at:>10}  lsn {lsn} group {group} {kind}{copy} index {index} term {term} after term {prev_term} \
                 offsets {}+{} timestamp {} payload {payload_len} bytes{broken}",
                frame.header.base_offset, frame.header.offset_count, frame.header.max_timestamp_ms,
            )
        }
    }
}

/// A repair leaves the damaged frame in its file, and writes a copy with the same LSN to another.
#[derive(Default)]
struct Repairs {
    damaged: Vec<(Option<EntryKey>, String)>,
    copies: BTreeSet<EntryKey>,
}

type EntryKey = (GroupId, LogIndex, Lsn);

fn key_of(frame: &ScannedFrame) -> EntryKey {
    (frame.header.group, frame.header.index, frame.header.lsn)
}

impl Repairs {
    fn settle(self, report: &mut VerifyReport) {
        for (key, what) in self.damaged {
            if key.is_some_and(|key| self.copies.contains(&key)) {
                report.notes.push(format!("{what}; the entry has been repaired"));
            } else {
                report.problems.push(what);
            }
        }
    }
}

/// Reads and verifies the whole log. Reads only; the log should not be in use.
pub fn verify(disk: &dyn Disk) -> io::Result<VerifyReport> {
    let (segments, others) = list(disk)?;
    let (mut report, mut gaps) = (VerifyReport::default(), Gaps::default());
    let mut repairs = Repairs::default();
    for name in others.iter().filter(|name| matches!(name, FileName::Temporary(_))) {
        report.notes.push(format!("file {name} is an incomplete copy; the next start removes it"));
    }
    let synced_lsn =
        segments.iter().try_fold(Lsn(0), |max, name| synced_lsn(disk, *name).map(|lsn| lsn.max(max)))?;
    for name in segments {
        let one = &inspect(disk, name)?;
        report.segments += 1;
        let whole = one.scan.frames().filter(|frame| frame.payload_valid);
        let is_repair = one.scan.valid_header().is_some_and(|header| header.repair);
        for frame in whole {
            report.frames += 1;
            repairs.copies.extend(is_repair.then(|| key_of(frame)));
            report.bytes += frame.header.frame_bytes();
        }
        check_frames(one, synced_lsn, &mut report, &mut repairs);
        note_records(one, &mut gaps);
        match &one.directory {
            Some(directory) => check_footer(one, directory, &mut report, &mut repairs)?,
            None if one.scan.items.is_empty() => {}
            None => {
                report
                    .notes
                    .push(format!("segment {} has no index footer; the next start writes it", one.id));
            }
        }
    }
    repairs.settle(&mut report);
    for DamagedRange { group, first, last } in gaps.missing() {
        report.problems.push(format!("no segment has the entries {first} to {last} of group {group}"));
    }
    Ok(report)
}

/// Compares a log that is not in use with the numbers of [`Wal::keep_inventory`](crate::Wal::keep_inventory).
pub fn find_loss(disk: &dyn Disk, inventory: &[u64]) -> io::Result<Option<Loss>> {
    inventory::compare(disk, inventory, |name| {
        let file = disk.open(&name.to_string())?;
        Ok(match Directory::load(&*file, name.segment(), file.len_bytes()?)? {
            Some(directory) => directory.max_lsn,
            None => {
                inspect(disk, name)?.scan.frames().map(|frame| frame.header.lsn).max().unwrap_or_default()
            }
        })
    })
}

fn note_records(one: &Inspected, gaps: &mut Gaps) {
    if let Some(directory) = &one.directory {
        directory.runs.iter().for_each(|run| gaps.add_run(run, true));
        return directory.states.iter().for_each(|state| gaps.add_state(state));
    }
    let mut index = SegmentIndex::default();
    one.scan.frames().for_each(|frame| index.add(&frame.header, frame.position));
    for (group, contents) in &index.groups {
        contents.runs.iter().for_each(|run| gaps.add_run(&run.summary(*group), false));
        contents.states.iter().for_each(|state| gaps.add_state(state));
    }
}

fn synced_lsn(disk: &dyn Disk, name: FileName) -> io::Result<Lsn> {
    let file = disk.open(&name.to_string())?;
    Ok(match Directory::load(&*file, name.segment(), file.len_bytes()?)? {
        Some(directory) => directory.max_lsn,
        None => {
            inspect(disk, name)?.scan.frames().map(|frame| frame.header.synced_lsn).max().unwrap_or_default()
        }
    })
}

fn check_frames(one: &Inspected, synced_lsn: Lsn, report: &mut VerifyReport, repairs: &mut Repairs) {
    let id = one.id;
    match one.scan.header {
        HeaderFound::OtherVersion(version) => {
            report.problems.push(format!("segment {id} has format version {version}, which is not known"));
        }
        HeaderFound::Invalid if !one.scan.items.is_empty() => {
            report.problems.push(format!("the header of segment {id} is damaged"));
        }
        _ => {}
    }
    if let Some(directory) = &one.directory {
        for damage in &directory.damage {
            let what = format!(
                "segment {id} position {}: found damaged up to {} by an earlier start ({})",
                damage.from,
                damage.to,
                affected(damage)
            );
            let frame = one
                .scan
                .frames()
                .find(|it| (it.position, it.position + it.header.frame_bytes()) == (damage.from, damage.to));
            repairs.damaged.push((frame.map(key_of), what));
        }
    }
    let mut last_lsn = one.scan.valid_header().map_or(Lsn(0), |header| header.first_lsn.previous());
    for item in one.items() {
        let (what, lsn, key) = match item {
            Item::Frame(frame) => {
                last_lsn = frame.header.lsn;
                if frame.payload_valid {
                    continue;
                }
                (
                    format!("segment {id}: the payload of {} is damaged", name_of(frame)),
                    last_lsn,
                    Some(key_of(frame)),
                )
            }
            Item::Gap { from, to } => {
                (format!("segment {id} position {from}: unreadable up to {to}"), last_lsn.next(), None)
            }
        };
        if one.directory.is_some() {
            // The footer check reports it if the index needs this frame.
            report.notes.push(format!("{what}; it may never have been complete"));
        } else if lsn <= synced_lsn {
            repairs.damaged.push((key, what));
        } else {
            report.notes.push(format!("{what}; it had not been synced"));
        }
    }
}

fn name_of(frame: &ScannedFrame) -> String {
    let FrameHeader { group, index, .. } = frame.header;
    format!("group {group} index {index} at position {}", frame.position)
}

/// Checks the footer against the frames.
fn check_footer(
    one: &Inspected,
    directory: &Directory,
    report: &mut VerifyReport,
    repairs: &mut Repairs,
) -> io::Result<()> {
    let id = one.id;
    let whole = one.scan.frames().filter(|frame| frame.payload_valid);
    let positions: BTreeMap<u64, &FrameHeader> = whole.map(|frame| (frame.position, &frame.header)).collect();
    for run in &directory.runs {
        let entries = load_entries(&*one.segment.file, run.entries_position, run.count, run.entries_crc)?;
        let Some(entries) = entries else {
            report.problems.push(format!(
                "segment {id}: the index entries of group {} from {} on are damaged",
                run.group, run.first
            ));
            continue;
        };
        for (at, entry) in entries.iter().enumerate() {
            let index = run.first.0 + at as u64;
            let fits = positions.get(&entry.position).is_some_and(|header| {
                header.group == run.group
                    && header.index.0 == index
                    && EntryMeta::of(header, entry.position) == *entry
            });
            if !fits {
                let what = format!(
                    "segment {id}: the index says that group {} index {index} is at {}, and no whole frame of it is there",
                    run.group, entry.position
                );
                repairs.damaged.push((Some((run.group, LogIndex(index), entry.lsn)), what));
            }
        }
    }
    for state in &directory.states {
        if positions.get(&state.position).is_none_or(|header| header.lsn != state.lsn) {
            report.problems.push(format!(
                "segment {id}: the index says that a state of group {} is at {}, and no whole frame of it is there",
                state.group, state.position
            ));
        }
    }
    Ok(())
}
