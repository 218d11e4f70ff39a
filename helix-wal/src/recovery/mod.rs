//! Opens a log: lists its files, reads their contents, determines the live records, and writes missing
//! footers.
//!
//! Of a sealed segment only the header and the directory are read. The log continues in a fresh segment, so
//! no frame is ever written after a torn one.

pub(crate) mod classify;
pub(crate) mod resolve;
pub(crate) mod scan;

use crate::planted::planted;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::sync::Arc;

use crate::disk::{Disk, DiskFile, DiskLock, is_out_of_space};
use crate::entry_index::{EntryIndex, GroupLog, SealedContents, SegmentContents, SegmentEntry, StateRef};
use crate::error::OpenError;
use crate::format::footer::{Directory, Footer, load_entries};
use crate::format::meta::{DamageOf, EntryMeta, RunSummary};
use crate::format::segment::{
    FORMAT_VERSION, FileName, HeaderFound, LOCK_NAME, SEGMENT_HEADER_BYTES, Segment, SegmentHeader,
};
use crate::options::WalOptions;
use crate::record::StoredRecord;
use crate::recovered::{Damage, DamageScope, DamagedRange, Recovered, RecoveredGroup};
use crate::recovery::classify::{Classified, SegmentEvidence, classify};
use crate::recovery::resolve::{Evidence, Rejected, Resolved, SegmentView, resolve};
use crate::recovery::scan::{Scan, read_header, scan};
use crate::segment_pool::SpareFile;
use crate::segment_reader::read_state;
use crate::shared::RecoveredState;
use crate::types::{GroupId, LogIndex, Lsn, SegmentId};

/// Bytes read and written at a time when data is written again.
const REWRITE_BYTES: usize = 1 << 20;

/// Recovers the log in `disk`.
pub(crate) fn recover(
    disk: &dyn Disk,
    options: &WalOptions,
) -> Result<(RecoveredState, Recovered), OpenError> {
    let lock = take_lock(disk)?;
    let mut files = Files::list(disk)?;
    let mut loaded = files.load(disk, options.trust_unsynced)?;
    let synced_lsn = loaded.values().map(LoadedSegment::claimed_lsn).max().unwrap_or_default();
    let mut recovered = Recovered::default();
    if !planted("failed-sync-forgotten") {
        write_unsynced_again(&loaded, synced_lsn)?;
    }
    let unknown_damage = classify_all(&mut loaded, synced_lsn, options.trust_unsynced, &mut recovered);
    let evidence = Evidence { synced_lsn, trust_unsynced: options.trust_unsynced, unknown_damage };
    let max_lsn = loaded.values().map(LoadedSegment::max_lsn).max().unwrap_or_default();
    let resolved = resolve_all(&mut loaded, evidence, &mut recovered);
    recovered.possibly_truncated = possibly_truncated(&loaded, &resolved);
    let last_lsn = max_lsn.max(synced_lsn);
    let previous = last_written(&loaded);
    let mut index =
        EntryIndex { groups: resolved.groups, deleted: resolved.deleted, ..EntryIndex::default() };
    // Remove empty segments first: a later footer would vouch for records that are not there any more.
    files.retired.extend(take_empty(&mut loaded).into_iter().map(FileName::Segment));
    let next_segment = SegmentId(files.highest.0 + 1);
    let spares = files.keep_spares(disk, options)?;
    disk.sync_dir().map_err(|error| failed("syncing the directory", error))?;
    seal_all(loaded, &mut index)?;
    recovered.missing = resolved.missing;
    recovered.inconsistent = resolved.inconsistent;
    let concerns_nobody = |damage: &Damage| match &damage.scope {
        DamageScope::Entries(ranges) => ranges.iter().all(|range| !index.needs(damage.segment, range)),
        _ => false,
    };
    recovered.damage.retain(|damage| !concerns_nobody(damage));
    collect_groups(&index, &mut recovered)?;
    let foundation = RecoveredState { index, spares, next_segment, last_lsn, previous, lock };
    Ok((foundation, recovered))
}

fn failed(operation: impl Into<String>, source: io::Error) -> OpenError {
    OpenError::Io { operation: operation.into(), source }
}

fn take_lock(disk: &dyn Disk) -> Result<DiskLock, OpenError> {
    disk.lock(LOCK_NAME).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => OpenError::Locked,
        _ => failed("locking the directory", error),
    })
}

/// The files of the log.
struct Files {
    segments: Vec<SegmentId>,
    /// Retired files, also those that become so during recovery.
    retired: Vec<FileName>,
    highest: SegmentId,
}

impl Files {
    fn list(disk: &dyn Disk) -> Result<Self, OpenError> {
        let names = disk.list().map_err(|error| failed("listing the directory", error))?;
        let mut files = Self { segments: Vec::new(), retired: Vec::new(), highest: SegmentId(0) };
        for name in names.iter().filter_map(|name| FileName::parse(name)) {
            files.highest = files.highest.max(name.segment());
            match name {
                FileName::Segment(id) => files.segments.push(id),
                FileName::Spare(_) | FileName::Free(_) => files.retired.push(name),
                FileName::Temporary(_) => {
                    let name = name.to_string();
                    disk.remove(&name).map_err(|error| failed(format!("removing {name}"), error))?;
                }
            }
        }
        files.segments.sort_unstable();
        files.retired.sort_unstable_by_key(|name| name.segment());
        Ok(files)
    }

    /// Reads the directories of sealed segments and all frames of the others.
    fn load(
        &self,
        disk: &dyn Disk,
        trust_unsynced: bool,
    ) -> Result<BTreeMap<SegmentId, LoadedSegment>, OpenError> {
        let mut loaded = BTreeMap::new();
        for id in &self.segments {
            let name = FileName::Segment(*id).to_string();
            let reading = |error| failed(format!("reading {name}"), error);
            let file = disk.open(&name).map_err(reading)?;
            let one = load(Segment::new(*id, file), trust_unsynced).map_err(reading)?;
            if let HeaderFound::OtherVersion(found) = one.header {
                return Err(OpenError::Version { segment: *id, found, supported: FORMAT_VERSION });
            }
            loaded.insert(*id, one);
        }
        Ok(loaded)
    }

    /// Keeps as many retired files as configured, and removes the others.
    ///
    /// After a crash of the machine it keeps none. One may have been in use under the name of a newer
    /// segment, and the crash took the name back. If the file got the number of that segment again, what
    /// remains in it would look valid.
    fn keep_spares(self, disk: &dyn Disk, options: &WalOptions) -> Result<Vec<SpareFile>, OpenError> {
        let mut kept = Vec::new();
        let max_kept = if options.trust_unsynced { options.recycled_segments.max(1) } else { 0 };
        for file in self.retired {
            let (name, id) = (file.to_string(), file.segment());
            let looking = |error| failed(format!("looking at {name}"), error);
            let bytes = disk.open(&name).and_then(|file| file.len_bytes()).map_err(looking)?;
            if kept.len() < max_kept && bytes <= options.segment_bytes {
                disk.rename(&name, &FileName::Spare(id).to_string())
                    .map_err(|error| failed(format!("renaming {name}"), error))?;
                // The caller syncs the directory.
                kept.push(SpareFile { id, bytes, durable: true });
            } else {
                disk.remove(&name).map_err(|error| failed(format!("removing {name}"), error))?;
            }
        }
        Ok(kept)
    }
}

/// A segment found on disk.
struct LoadedSegment {
    segment: Arc<Segment>,
    header: HeaderFound,
    file_bytes: u64,
    contents: LoadedContents,
}

enum LoadedContents {
    Sealed(Directory),
    Scanned(Scan),
    Classified(Classified),
}

fn load(segment: Arc<Segment>, trust_unsynced: bool) -> io::Result<LoadedSegment> {
    segment.close_when_idle();
    let header = read_header(&segment)?;
    let file_bytes = segment.file.len_bytes()?;
    let contents = match Directory::load(&*segment.file, segment.id, file_bytes)? {
        Some(directory) => LoadedContents::Sealed(directory),
        None if header == HeaderFound::Unused && trust_unsynced => {
            // Prepared but not written. With an intact page cache, no frame can follow a zero header.
            LoadedContents::Scanned(Scan::nothing(file_bytes))
        }
        None => LoadedContents::Scanned(scan(&segment)?),
    };
    Ok(LoadedSegment { segment, header, file_bytes, contents })
}

impl LoadedSegment {
    /// Everything up to this LSN is known to be durable.
    fn claimed_lsn(&self) -> Lsn {
        match &self.contents {
            LoadedContents::Sealed(directory) => directory.max_lsn,
            LoadedContents::Scanned(scan) => {
                scan.frames().map(|frame| frame.header.synced_lsn).max().unwrap_or_default()
            }
            LoadedContents::Classified(_) => Lsn(0),
        }
    }

    fn max_lsn(&self) -> Lsn {
        match &self.contents {
            LoadedContents::Sealed(directory) => directory.max_lsn,
            LoadedContents::Scanned(scan) => {
                scan.frames().map(|frame| frame.header.lsn).max().unwrap_or_default()
            }
            LoadedContents::Classified(classified) => classified.max_lsn,
        }
    }

    fn is_repair(&self) -> bool {
        self.valid_header().is_some_and(|header| header.repair)
    }

    /// The lowest LSN, if there are frames.
    fn min_lsn(&self) -> Option<Lsn> {
        let lsn = match &self.contents {
            LoadedContents::Sealed(directory) => directory.min_lsn,
            LoadedContents::Classified(classified) => classified.index.min_lsn,
            LoadedContents::Scanned(_) => Lsn(0),
        };
        (lsn > Lsn(0)).then_some(lsn)
    }

    /// Whether it has damage of unknown scope.
    fn has_unknown_damage(&self) -> bool {
        let damage = match &self.contents {
            LoadedContents::Sealed(directory) => &directory.damage,
            LoadedContents::Classified(classified) => &classified.index.damage,
            LoadedContents::Scanned(_) => return false,
        };
        damage.iter().any(|damage| damage.of == DamageOf::Unknown)
    }

    fn valid_header(&self) -> Option<SegmentHeader> {
        match self.header {
            HeaderFound::Valid(header) => Some(header),
            _ => None,
        }
    }
}

/// Writes everything again that may not be durable, so that the kernel sees it as dirty.
///
/// The previous process may have ended because of a failed sync. The kernel then marks the failed pages as
/// clean, although they still hold the new data, and the next sync would succeed without writing them. This
/// also makes durable whatever is left of an untrusted page cache.
fn write_unsynced_again(
    loaded: &BTreeMap<SegmentId, LoadedSegment>,
    synced_lsn: Lsn,
) -> Result<(), OpenError> {
    for (id, one) in loaded {
        let LoadedContents::Scanned(scan) = &one.contents else { continue };
        let Some(first) = scan.frames().find(|frame| frame.header.lsn > synced_lsn) else { continue };
        let writing = |error| failed(format!("writing segment {id} again"), error);
        let file = &*one.segment.file;
        // The header may be as new as the first frame.
        write_again(file, 0, SEGMENT_HEADER_BYTES).map_err(writing)?;
        write_again(file, first.position, scan.end).map_err(writing)?;
    }
    Ok(())
}

fn write_again(file: &dyn DiskFile, from: u64, to: u64) -> io::Result<()> {
    let mut buffer = vec![0; REWRITE_BYTES];
    let mut position = from;
    while position < to {
        let wanted = usize::try_from(to - position).unwrap_or(REWRITE_BYTES).min(REWRITE_BYTES);
        let count = file.read_at(&mut buffer[..wanted], position)?;
        if count == 0 {
            break;
        }
        file.write_at(&buffer[..count], position)?;
        position += count as u64;
    }
    Ok(())
}

/// Decides for all mismatched checksums whether they are damage. Returns the lowest LSN after which records
/// of unknown groups are damaged.
fn classify_all(
    loaded: &mut BTreeMap<SegmentId, LoadedSegment>,
    synced_lsn: Lsn,
    trust_unsynced: bool,
    recovered: &mut Recovered,
) -> Option<Lsn> {
    let ends: BTreeMap<SegmentId, u64> = loaded
        .values()
        .filter_map(LoadedSegment::valid_header)
        .filter(|header| !header.rewritten)
        .map(|header| (header.previous, header.previous_end))
        .collect();
    let mut lsn_before = Lsn(0);
    let mut unknown_damage: Option<Lsn> = None;
    for (id, one) in loaded.iter_mut() {
        let max_lsn = one.max_lsn();
        if let LoadedContents::Scanned(scan) = &one.contents {
            let evidence = SegmentEvidence {
                synced_lsn,
                trust_unsynced,
                expected_end: ends.get(id).copied(),
                lsn_before,
            };
            let classified = classify(scan, evidence);
            recovered.truncated_bytes += classified.truncated_bytes;
            if let Some(lsn) = classified.unknown_damage {
                unknown_damage = Some(unknown_damage.map_or(lsn, |other| other.min(lsn)));
            }
            one.contents = LoadedContents::Classified(classified);
        }
        report_damage(*id, one, recovered);
        lsn_before = lsn_before.max(max_lsn);
    }
    unknown_damage
}

fn report_damage(id: SegmentId, one: &LoadedSegment, recovered: &mut Recovered) {
    let (damage, seen) = match &one.contents {
        LoadedContents::Sealed(directory) => (&directory.damage, directory.groups()),
        LoadedContents::Classified(classified) => {
            (&classified.index.damage, classified.index.groups.keys().copied().collect())
        }
        LoadedContents::Scanned(_) => return,
    };
    for stretch in damage {
        let scope = match stretch.of {
            DamageOf::Unknown => DamageScope::Unknown { seen: seen.clone() },
            DamageOf::Entry(group, index) => {
                DamageScope::Entries(vec![DamagedRange { group, first: index, last: index }])
            }
            // States that are still needed are read later, and reported then.
            DamageOf::State(_) => continue,
        };
        recovered.damage.push(Damage {
            segment: id,
            from_position: stretch.from,
            to_position: stretch.to,
            scope,
        });
    }
}

fn views(loaded: &BTreeMap<SegmentId, LoadedSegment>) -> Vec<SegmentView> {
    let view = |(id, one): (&SegmentId, &LoadedSegment)| match &one.contents {
        LoadedContents::Sealed(directory) => SegmentView {
            id: *id,
            scanned: false,
            repair: one.is_repair(),
            runs: directory.runs.clone(),
            states: directory.states.clone(),
        },
        LoadedContents::Classified(classified) => {
            let groups = &classified.index.groups;
            let runs = groups
                .iter()
                .flat_map(|(group, contents)| contents.runs.iter().map(|run| run.summary(*group)));
            let states = groups.values().flat_map(|contents| contents.states.iter().copied());
            let (runs, states) = (runs.collect(), states.collect());
            SegmentView { id: *id, scanned: true, repair: one.is_repair(), runs, states }
        }
        LoadedContents::Scanned(_) => {
            SegmentView { id: *id, scanned: true, repair: false, runs: Vec::new(), states: Vec::new() }
        }
    };
    loaded.iter().map(view).collect()
}

fn meta_at(loaded: &LoadedSegment, run: &RunSummary, index: LogIndex) -> Option<EntryMeta> {
    match &loaded.contents {
        LoadedContents::Classified(classified) => {
            classified.index.run_of(run.group, index)?.get(index).copied()
        }
        LoadedContents::Sealed(_) => {
            let file = &*loaded.segment.file;
            // An unreadable entry counts as unknown; reading it will report the damage.
            let entries = load_entries(file, run.entries_position, run.count, run.entries_crc).ok()??;
            entries.get(usize::try_from(index.0 - run.first.0).ok()?).copied()
        }
        LoadedContents::Scanned(_) => None,
    }
}

/// Determines the live records. Records that follow a lost one are dropped as if they had never been written:
/// they supersede nothing and are left out of the footers, so the next recovery does not see them.
fn resolve_all(
    loaded: &mut BTreeMap<SegmentId, LoadedSegment>,
    evidence: Evidence,
    recovered: &mut Recovered,
) -> Resolved {
    let mut cut = BTreeSet::new();
    loop {
        let resolved = resolve(&views(loaded), evidence, &|segment, run, index| {
            meta_at(loaded.get(&segment)?, run, index)
        });
        if resolved.rejected.is_empty() {
            recovered.truncated = cut.into_iter().collect();
            return resolved;
        }
        let mut rejected: BTreeMap<SegmentId, HashSet<Lsn>> = BTreeMap::new();
        for one in &resolved.rejected {
            let (segment, group, first) = match one {
                Rejected::Run(segment, group, first) => (segment, group, first),
                Rejected::Checkpoint(segment, lsn) => {
                    rejected.entry(*segment).or_default().insert(*lsn);
                    continue;
                }
            };
            cut.insert(*group);
            let Some(LoadedContents::Classified(classified)) = loaded.get(segment).map(|one| &one.contents)
            else {
                continue;
            };
            if let Some(run) = classified.index.run_of(*group, *first) {
                recovered.truncated_bytes += run.bytes;
                rejected.entry(*segment).or_default().extend(run.entries.iter().map(|entry| entry.lsn));
            }
        }
        for (segment, rejected) in &rejected {
            if let Some(LoadedContents::Classified(classified)) =
                loaded.get_mut(segment).map(|one| &mut one.contents)
            {
                classified.leave_out(rejected);
            }
        }
    }
}

/// Groups that may have lost the end of their log to damage of unknown scope: they have no newer record.
/// Losses in the middle of a log show as holes.
fn possibly_truncated(loaded: &BTreeMap<SegmentId, LoadedSegment>, resolved: &Resolved) -> Vec<GroupId> {
    let Some(damaged) = loaded.iter().rev().find(|(_, one)| one.has_unknown_damage()).map(|(id, _)| *id)
    else {
        return Vec::new();
    };
    let later = loaded
        .iter()
        .filter(|(id, one)| **id > damaged && one.valid_header().is_none_or(|header| !header.rewritten));
    // The lost records are older than all records of later segments.
    let lost_before = later.filter_map(|(_, one)| one.min_lsn()).min().unwrap_or(Lsn(u64::MAX));
    let newest = |log: &GroupLog| {
        let of_entries = log.ranges.back().map(|range| range.run.last_lsn);
        of_entries.max(log.snapshot.map(|snapshot| snapshot.meta.lsn)).unwrap_or_default()
    };
    let groups = resolved.groups.iter().filter(|(_, log)| newest(log) < lost_before);
    let mut groups: Vec<GroupId> = groups.map(|(group, _)| *group).collect();
    groups.sort_unstable();
    groups
}

/// The segment that was written last and the end of its frames, for the header of the next one.
fn last_written(loaded: &BTreeMap<SegmentId, LoadedSegment>) -> (SegmentId, u64) {
    let written = loaded.iter().rev().filter(|(_, one)| one.valid_header().is_none_or(|h| !h.rewritten));
    let mut ends = written.filter_map(|(id, one)| match &one.contents {
        LoadedContents::Sealed(directory) => Some((*id, directory.data_end)),
        LoadedContents::Classified(classified) if !classified.is_empty() => Some((*id, classified.data_end)),
        _ => None,
    });
    ends.next().unwrap_or_default()
}

/// Removes the segments without records from `loaded`.
fn take_empty(loaded: &mut BTreeMap<SegmentId, LoadedSegment>) -> Vec<SegmentId> {
    let is_empty = |one: &LoadedSegment| match &one.contents {
        LoadedContents::Sealed(_) => false,
        LoadedContents::Classified(classified) => classified.is_empty(),
        LoadedContents::Scanned(_) => true,
    };
    let empty: Vec<_> = loaded.iter().filter(|(_, one)| is_empty(one)).map(|(id, _)| *id).collect();
    loaded.retain(|_, one| !is_empty(one));
    empty
}

/// Writes the missing footers.
fn seal_all(loaded: BTreeMap<SegmentId, LoadedSegment>, index: &mut EntryIndex) -> Result<(), OpenError> {
    let sealing = |id: SegmentId| move |error| failed(format!("sealing segment {id}"), error);
    // Everything that a footer vouches for must be durable before it, in its own segment and in earlier ones.
    // After a crash of the process, existing footers may not be durable either. Syncing a clean file costs
    // next to nothing.
    for (id, one) in &loaded {
        one.segment.file.sync_data().map_err(sealing(*id))?;
    }
    for (id, one) in loaded {
        let (mut file_bytes, repair) = (one.file_bytes, one.is_repair());
        let contents = match one.contents {
            LoadedContents::Sealed(directory) => {
                SegmentContents::Sealed(SealedContents::of(&directory, repair))
            }
            LoadedContents::Classified(classified) => {
                if one.header == HeaderFound::Invalid {
                    write_header(&one.segment, &classified).map_err(sealing(id))?;
                }
                let footer = Footer::of(&classified.index, id, classified.data_end);
                match footer.write(&*one.segment.file) {
                    Ok(()) => {
                        file_bytes = footer.end();
                        index.set_stored_runs(id, &footer.directory);
                        SegmentContents::Sealed(SealedContents::of(&footer.directory, repair))
                    }
                    Err(error) if is_out_of_space(&error) => {
                        SegmentContents::Closing(Arc::new(classified.index))
                    }
                    Err(error) => return Err(sealing(id)(error)),
                }
            }
            LoadedContents::Scanned(_) => continue,
        };
        one.segment.close_when_idle();
        index.segments.insert(id, SegmentEntry { segment: one.segment, contents, file_bytes });
    }
    Ok(())
}

/// Replaces the header of a segment that a machine crash has taken, although it left later frames.
fn write_header(segment: &Segment, classified: &Classified) -> io::Result<()> {
    let header = SegmentHeader {
        segment: segment.id,
        rewritten: false,
        repair: false,
        first_lsn: classified.index.min_lsn,
        previous: SegmentId(0),
        previous_end: 0,
    };
    segment.file.write_at(&header.encode(), 0)
}

/// Reads the snapshot and checkpoint records.
fn collect_groups(index: &EntryIndex, recovered: &mut Recovered) -> Result<(), OpenError> {
    for (group, log) in &index.groups {
        let snapshot = read_one(index, log.snapshot.as_ref(), recovered)?;
        let checkpoint = read_one(index, log.checkpoint.as_ref(), recovered)?;
        let group_found = RecoveredGroup {
            bounds: log.bounds(),
            checkpoint: checkpoint.or_else(|| snapshot.clone()),
            snapshot,
        };
        recovered.groups.insert(*group, group_found);
    }
    recovered.damage.sort_by_key(|damage| (damage.segment, damage.from_position));
    recovered.damage.dedup();
    Ok(())
}

fn read_one(
    index: &EntryIndex,
    state: Option<&StateRef>,
    recovered: &mut Recovered,
) -> Result<Option<StoredRecord>, OpenError> {
    let Some(state) = state else { return Ok(None) };
    let Some(entry) = index.segments.get(&state.segment) else { return Ok(None) };
    let record = read_state(&entry.segment, &state.meta).map_err(|error| {
        failed(format!("reading the state of group {}", state.meta.group), io::Error::other(error))
    })?;
    if record.is_none() {
        recovered.damage.push(Damage {
            segment: state.segment,
            from_position: state.meta.position,
            to_position: state.meta.position + state.meta.frame_bytes(),
            scope: DamageScope::State(state.meta.group),
        });
    }
    Ok(record)
}
