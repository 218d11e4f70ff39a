//! Reads the logs of a directory that no node uses, and changes none of its files. Blocks on the disk.
//!
//! It needs neither the state file nor the votes, so it also reads a directory that a node refuses.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use helix_platform::durable::inventory;
use helix_platform::durable::layout::WAL_DIRECTORY;
use helix_platform::durable::partition_names::{self, PartitionName, PartitionNames};
use helix_platform::entry::{self, Command, EntryTag, ToRaft, ToWal};
use helix_platform::ids::METADATA_GROUP;
use helix_platform::levels::SupportedLevels;
use helix_platform::watch;
use helix_raft::{Body, GroupId, Index};
use helix_wal::disk::{Disk, ReadOnlyDisk};
use helix_wal::{LogIndex, OpenError, ReadError, ReadLimit, Recovered, RecoveredGroup, Wal, WalOptions};

use crate::controller::image::ClusterImage;
use crate::controller::machine::MetadataMachine;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::compaction::clean_section::CleanedSegmentId;
use crate::partition::reader::salvage::Salvage;
use crate::partition::retention::decode_log_start;
use crate::shard::log::checkpoint::{GroupCheckpoint, stored_section};

const PART: ReadLimit = ReadLimit { max_bytes: 1 << 20, max_records: 4096 };
/// Nothing is appended, so the smallest segments do.
const SEGMENT_BYTES: u64 = 4096;

pub struct StoppedDir {
    wal: Wal,
    recovered: Recovered,
    names: PartitionNames,
    /// Why the directory may lack records that no log shows.
    pub doubt: Option<String>,
}

/// The log of a partition.
pub struct StoredLog {
    pub records: Salvage,
    /// The term of the last entry. Of two copies, the one with the higher term is newer.
    pub last_term: u64,
    pub offsets: Range<i64>,
    /// The snapshot is corrupt that names the compacted records, if there are any.
    pub lacks_snapshot: bool,
}

impl StoppedDir {
    pub fn open(path: &Path) -> io::Result<Self> {
        let root = ReadOnlyDisk::new(path)?;
        let log: Arc<dyn Disk> = Arc::new(ReadOnlyDisk::new(path.join(WAL_DIRECTORY)).map_err(|error| {
            io::Error::new(error.kind(), format!("can't read its folder {WAL_DIRECTORY}: {error}"))
        })?);
        // A corrupt state file or inventory must not keep the records from the operator.
        let loss = match inventory::find_possible_loss(&root, &*log) {
            Ok(loss) => loss.map(|loss| loss.to_string()),
            Err(error) => Some(format!("can't check whether segments are missing: {error}")),
        };
        let (wal, recovered) = open_log(log).map_err(|error| match error {
            OpenError::Locked => {
                io::Error::other("a node is using it: stop that node, or use `consume --json`")
            }
            error => io::Error::other(error),
        })?;
        let lost_ends =
            wal.lost_ends(&recovered)?.map(|_| "corruption may have destroyed the newest records");
        let doubt = loss.or(lost_ends.map(str::to_owned));
        let mut dir = Self { wal, recovered, names: partition_names::load(&root)?, doubt };
        if !dir.knows_all_names() {
            dir.add_names(&metadata(&dir.wal, dir.recovered.groups.get(&METADATA_GROUP.to_wal())));
        }
        Ok(dir)
    }

    /// The groups of the partitions, in order.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        let replicas = self.recovered.groups.keys().filter(|it| CleanedSegmentId::of(**it).is_none());
        let mut groups = Vec::from_iter(replicas.map(|it| it.to_raft()).filter(|it| *it != METADATA_GROUP));
        groups.sort_unstable();
        groups.into_iter()
    }

    pub fn knows_all_names(&self) -> bool {
        self.groups().all(|group| self.names.contains_key(&group))
    }

    /// The topic and number. A partition whose name is unknown is number 0 of the topic `group-ID`.
    pub fn name(&self, group: GroupId) -> (String, i32) {
        let named = self.names.get(&group).map(|it| (it.topic.to_string(), it.partition));
        named.unwrap_or_else(|| (format!("group-{}", group.0), 0))
    }

    pub fn log(&self, group: GroupId) -> Option<StoredLog> {
        let found = self.recovered.groups.get(&group.to_wal())?;
        let ((topic, partition), section) = (self.name(group), stored_section(found));
        let (lacks_snapshot, section) = (section.is_none(), section.unwrap_or_default());
        let (log_start, end) = (self.log_start(group, found), found.bounds.next_offset.0 as i64);
        let local_start = if section.exists() { 0 } else { found.bounds.start_offset.0 as i64 };
        let records = Salvage {
            wal: self.wal.clone(),
            group,
            view: None,
            stored_section: Arc::new(section),
            stored_log_start: log_start,
            topic,
            partition,
            after: None,
        };
        let offsets = log_start.max(local_start).min(end)..end;
        Some(StoredLog { records, last_term: found.bounds.last_term.0, offsets, lacks_snapshot })
    }

    /// Records below this offset were deleted, although the log may still have them.
    fn log_start(&self, group: GroupId, found: &RecoveredGroup) -> i64 {
        let (applied, state) = checkpoint(found);
        let stored = state.and_then(|state| PartitionCheckpoint::decode_state(&state, 0).ok());
        let mut log_start = stored.map_or(0, |(checkpoint, _)| checkpoint.log_start);
        for_each_command(&self.wal, group, applied, |_, command| {
            if command.tag == EntryTag::LogStart {
                log_start = log_start.max(decode_log_start(&command.payload.to_bytes()).unwrap_or(0));
            }
        });
        log_start
    }

    fn add_names(&mut self, image: &ClusterImage) {
        for topic in image.topics() {
            let (name, topic_id) = (Arc::<str>::from(topic.name.as_str()), topic.topic_id);
            for (partition, it) in (0..).zip(&topic.partitions) {
                let name = || PartitionName { topic: Arc::clone(&name), topic_id, partition };
                self.names.entry(it.group).or_insert_with(name);
            }
        }
    }
}

fn open_log(disk: Arc<dyn Disk>) -> Result<(Wal, Recovered), OpenError> {
    let options = WalOptions { segment_bytes: SEGMENT_BYTES, trust_unsynced: true, ..WalOptions::default() };
    Wal::open_stepped(disk, options)
}

/// What is readable of the metadata in a directory that a node may be using.
pub fn metadata_beside_node(path: &Path) -> io::Result<ClusterImage> {
    let disk = ReadOnlyDisk::new(path.join(WAL_DIRECTORY))?.without_lock();
    let (wal, recovered) = open_log(Arc::new(disk)).map_err(io::Error::other)?;
    Ok(metadata(&wal, recovered.groups.get(&METADATA_GROUP.to_wal())))
}

/// What is readable of the metadata, with the entries that may not be committed. Only a primary directory has
/// its `log`.
pub fn metadata(wal: &Wal, log: Option<&RecoveredGroup>) -> ClusterImage {
    let published = Arc::new(ArcSwap::from_pointee(ClusterImage::empty()));
    let mut machine =
        MetadataMachine::new(published, watch::Sender::new(Index::ZERO), SupportedLevels::default());
    if let Some((applied, state)) = log.map(checkpoint) {
        // A topic's groups follow from all earlier commands, so no name counts after one is missed.
        let mut is_whole = state.map_or(applied == Index::ZERO, |it| machine.restore(applied, &it).is_ok());
        for_each_command(wal, METADATA_GROUP, applied, |index, command| {
            is_whole = is_whole && machine.apply(index, &command.payload.to_bytes()).is_ok();
        });
    }
    machine.image().clone()
}

/// Skips corrupt entries of a partition, and stops at one of the metadata.
fn for_each_command(wal: &Wal, group: GroupId, after: Index, mut visit: impl FnMut(Index, &Command)) {
    let (mut next, mut limit) = (after.next().to_wal(), PART);
    loop {
        let entries = match wal.scan(group.to_wal(), next, limit) {
            Err(ReadError::Damaged { index, .. }) if index > next && limit.max_records > 1 => {
                limit.max_records = 1;
                continue;
            }
            Err(ReadError::Damaged { .. }) if group != METADATA_GROUP => {
                (next, limit) = (next.next(), PART);
                continue;
            }
            entries => entries.unwrap_or_default(),
        };
        let Some(last) = entries.last() else { return };
        next = LogIndex(last.record.index.0 + 1);
        for entry in entries.iter().filter_map(|it| entry::from_record(&it.record).ok()) {
            if let Body::Data(command) = &entry.body {
                visit(entry.index, command);
            }
        }
    }
}

/// The last entry that the newest checkpoint includes, and its state.
fn checkpoint(found: &RecoveredGroup) -> (Index, Option<Vec<u8>>) {
    let decoded = found.checkpoint.as_ref().and_then(|stored| {
        let checkpoint = GroupCheckpoint::decode(&stored.record.payload.to_bytes()).ok()?;
        Some((stored.record.index.to_raft(), Some(checkpoint.state)))
    });
    decoded.unwrap_or((found.bounds.start_index.to_raft(), None))
}
