//! Opens a log: lists its files, reads their contents, determines the live records, and writes missing
//! footers.
//!
//! Of a sealed segment at most the header and the directory are read. The log continues in a fresh segment, so
//! no frame is ever written after a torn one.

mod by_group;
pub(crate) mod classify;
mod indexing;
mod mend;
pub(crate) mod resolve;
pub(crate) mod scan;

use crate::format::fields::damaged;
use crate::paging::catalog::{self, Catalog};
use crate::planted::planted;
use crate::recovery::indexing::Indexing;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use crate::disk::{Disk, DiskFile, DiskLock, is_out_of_space};
use crate::entry_index::{EntryIndex, SealedContents, SegmentContents, SegmentEntry, StateRef};
use crate::error::OpenError;
use crate::format::footer::{Directory, Footer, load_entries};
use crate::format::meta::{DamageOf, EntryMeta, RunSummary};
use crate::format::segment::{
    FileName, HeaderFound, LOCK_NAME, SEGMENT_HEADER_BYTES, Segment, SegmentHeader,
};
use crate::options::WalOptions;
use crate::record::StoredRecord;
use crate::recovered::{Damage, DamageScope, DamagedRange, Recovered, RecoveredGroup};
use crate::recovery::classify::{Classified, SegmentEvidence, classify};
use crate::recovery::resolve::Evidence;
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
    let mut found = None;
    match Catalog::load(disk) {
        Ok(catalog) => found = read_log(disk, options, &files.segments, Some(catalog))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(%error, "rebuilding the index from the footers"),
    }
    let FoundLog { mut loaded, mut index, mut recovered, last_lsn } = match found {
        Some(found) => found,
        None => read_log(disk, options, &files.segments, None)?.ok_or_else(|| indexing_failed(damaged()))?,
    };
    catalog::remove_unused(disk, index.paging.file.as_deref()).map_err(indexing_failed)?;
    // The catalog may name segments that are gone.
    files.highest = index.paging.covered.keys().copied().fold(files.highest, SegmentId::max);
    recovered.possibly_truncated = possibly_truncated(&loaded, &index);
    let previous = last_written(&loaded);
    // Remove empty segments first: a later footer would vouch for records that are not there any more.
    files.retired.extend(take_empty(&mut loaded).into_iter().map(FileName::Segment));
    let next_segment = SegmentId(files.highest.0 + 1);
    let spares = files.keep_spares(disk, options)?;
    disk.sync_dir().map_err(|error| failed("syncing the directory", error))?;
    index.unsorted.retain(|id| loaded.contains_key(id));
    seal_all(loaded, &mut index)?;

    let concerns_nobody = |damage: &Damage| match &damage.scope {
        DamageScope::Entries(ranges) => ranges.iter().all(|range| !index.needs(damage.segment, range)),
        _ => false,
    };
    recovered.damage.retain(|damage| !concerns_nobody(damage));
    collect_groups(&index, &mut recovered)?;
    let foundation = RecoveredState { index, spares, next_segment, last_lsn, previous, lock };
    Ok((foundation, recovered))
}

struct FoundLog {
    loaded: BTreeMap<SegmentId, LoadedSegment>,
    index: EntryIndex,
    recovered: Recovered,
    last_lsn: Lsn,
}

/// Changes no record. `None` if the catalog does not fit them.
fn read_log(
    disk: &dyn Disk,
    options: &WalOptions,
    segments: &[SegmentId],
    catalog: Option<Catalog>,
) -> Result<Option<FoundLog>, OpenError> {
    catalog::remove_unused(disk, catalog.as_ref().and_then(|it| it.paging.file.as_deref()))
        .map_err(indexing_failed)?;
    let mut indexing = Indexing::load(disk, options, segments, catalog)?;
    let (loaded, mut recovered) = (&mut indexing.loaded, Recovered::default());
    let synced_lsn = loaded.values().map(LoadedSegment::claimed_lsn).max().unwrap_or_default();
    if !planted("failed-sync-forgotten") {
        write_unsynced_again(loaded, synced_lsn)?;
    }
    let unknown_damage = classify_all(loaded, synced_lsn, options.trust_unsynced, &mut recovered);
    let evidence = Evidence { synced_lsn, trust_unsynced: options.trust_unsynced, unknown_damage };
    let last_lsn = loaded.values().map(LoadedSegment::max_lsn).fold(synced_lsn, Lsn::max);
    indexing.resolve(evidence, &mut recovered).map_err(indexing_failed)?;
    let found = indexing.finish().map(|(loaded, index)| FoundLog { loaded, index, recovered, last_lsn });
    if found.is_none() {
        tracing::warn!("the index on disk does not fit the segments; rebuilding it from their footers");
    }
    Ok(found)
}

fn indexing_failed(source: io::Error) -> OpenError {
    failed("building the index", source)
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
    /// Those of a sealed segment, unless it is covered.
    groups: Option<Box<[GroupId]>>,
    /// The catalog vouches for it.
    is_durable: bool,
}

enum LoadedContents {
    /// Without its runs and states.
    Sealed(Directory),
    Scanned(Scan),
    Classified(Classified),
}

fn load(segment: Arc<Segment>) -> io::Result<LoadedSegment> {
    let header = read_header(&segment)?;
    let file_bytes = segment.file.len_bytes()?;
    let contents = match Directory::load(&*segment.file, segment.id, file_bytes)? {
        Some(directory) => LoadedContents::Sealed(directory),
        // A header of zeros may be corruption too.
        None => LoadedContents::Scanned(scan_and_mend(&segment)?),
    };
    Ok(LoadedSegment { segment, header, file_bytes, contents, groups: None, is_durable: false })
}

fn scan_and_mend(segment: &Segment) -> io::Result<Scan> {
    let found = scan(segment)?;
    if mend::mend_headers(segment, &found)? { scan(segment) } else { Ok(found) }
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
        self.header.valid()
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
        LoadedContents::Sealed(directory) => {
            (&directory.damage, one.groups.as_deref().unwrap_or_default().to_vec())
        }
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

/// Groups that may have lost the end of their log to damage of unknown scope: they have no newer record.
/// Losses in the middle of a log show as holes.
fn possibly_truncated(loaded: &BTreeMap<SegmentId, LoadedSegment>, index: &EntryIndex) -> Vec<GroupId> {
    let Some(damaged) = loaded.iter().rev().find(|(_, one)| one.has_unknown_damage()).map(|(id, _)| *id)
    else {
        return Vec::new();
    };
    let later = loaded
        .iter()
        .filter(|(id, one)| **id > damaged && one.valid_header().is_none_or(|header| !header.rewritten));
    // The lost records are older than all records of later segments.
    let lost_before = later.filter_map(|(_, one)| one.min_lsn()).min().unwrap_or(Lsn(u64::MAX));
    let groups = index.groups.iter().filter(|(_, log)| log.newest_lsn() < lost_before);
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
    for (id, one) in loaded.iter().filter(|(_, one)| !one.is_durable) {
        one.segment.file.sync_data().map_err(sealing(*id))?;
    }
    for (id, one) in loaded {
        let (mut file_bytes, repair) = (one.file_bytes, one.is_repair());
        if !one.is_durable && one.valid_header().is_none_or(|header| !header.rewritten) {
            index.unsorted.insert(id);
        }
        let contents = match one.contents {
            LoadedContents::Sealed(directory) => SegmentContents::Sealed(SealedContents {
                groups: one.groups,
                ..SealedContents::of(&directory, repair)
            }),
            LoadedContents::Classified(classified) => {
                if matches!(one.header, HeaderFound::Invalid | HeaderFound::Unused) {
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
