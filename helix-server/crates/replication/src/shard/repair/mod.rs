//! Repairs damaged entries of this node's log from other nodes.
//!
//! Code that finds damage reports it and continues without the entry. One task handles the reports: it
//! determines the damaged range and requests it from one node after the other, the leader first. The WAL
//! accepts only entries that it can prove to be the same. Entries that no node has stay damaged and are not
//! served. The task requests them again later, because a node that has them may be down.

pub(super) mod copies;
mod damage;
pub mod lost_entries;
pub(super) mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_platform::entry::{self, Command, ToRaft, ToWal};
use helix_platform::env::Env;
use helix_platform::ids::NodeId;
use helix_platform::ops::metrics::Metrics;
use helix_raft::{Entry, GroupId, Index};
use helix_wal::disk::is_out_of_files;
use helix_wal::{DamagedRange, ReadError, ReadLimit, Record, RepairError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use crate::cluster::ClusterLink;
use crate::cluster::call::Calls;
use crate::cluster::leaders::LeaderTable;
use crate::log_dirs::LogDirs;
use crate::partition::reader::clean_section::CLEAN_SECTION_INDEX;
use crate::partition::substitute;
use crate::partition::view::PartitionView;
use crate::peers::ReceivePermit;
use crate::peers::codec::repair::RepairMessage;
use crate::shard::Shards;
use crate::shard::compaction::snapshot_transfer::{Need, SnapshotTransfers};

/// The time limit for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before the next attempt when no node had the entries. After a start the other nodes may not be
/// reachable yet.
const SHORT_PAUSE: Duration = Duration::from_millis(500);
/// The pause after `SHORT_PAUSE_ATTEMPTS` attempts.
const LONG_PAUSE: Duration = Duration::from_secs(10);
const SHORT_PAUSE_ATTEMPTS: u32 = 10;
/// The largest size of a response, unless a single entry is larger.
const RESPONSE_BYTES: u64 = 4 << 20;
const RESPONSE_RECORDS: usize = 1024;

/// What repairs need from the rest of the node.
pub struct RepairParts {
    pub env: Env,
    pub dirs: Arc<LogDirs>,
    pub cluster: ClusterLink,
    pub leaders: Arc<LeaderTable>,
    pub shards: Shards,
    pub snapshot_transfers: SnapshotTransfers,
    pub metrics: Arc<Metrics>,
}

/// Takes reports of damage, and responds to other nodes that request entries.
#[derive(Clone)]
pub struct Repairs {
    inner: Arc<Inner>,
}

struct Inner {
    parts: RepairParts,
    /// Entries known to be damaged.
    known: Mutex<BTreeSet<(GroupId, Index)>>,
    /// The groups with entries that no reachable node has, and the offset after those if it is known.
    beyond_repair: Mutex<BTreeMap<GroupId, Option<i64>>>,
    reported: Notify,
    calls: Calls<Response>,
}

/// What an attempt has left.
#[derive(PartialEq, Eq)]
enum Outcome {
    Readable,
    /// With the nodes that certainly lack the entries.
    Damaged(Vec<NodeId>),
    /// The disk fails to read. That may pass, so nothing is truncated or given up.
    Unreadable,
}

/// Why a node has not repaired entries.
#[derive(PartialEq, Eq)]
enum NoRepair {
    LacksThem,
    /// It has not responded, or this node can't store them now.
    MayHaveThem,
}

/// The entries that a node has of those requested.
struct Response {
    records: Vec<Record>,
    _permit: Option<ReceivePermit>,
}

impl std::fmt::Debug for Repairs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Repairs").field("known", &*self.inner.known.lock()).finish_non_exhaustive()
    }
}

impl Repairs {
    pub fn new(parts: RepairParts) -> Self {
        let calls = Calls::new(&parts.env);
        let inner = Inner {
            parts,
            known: Mutex::default(),
            beyond_repair: Mutex::default(),
            reported: Notify::new(),
            calls,
        };
        Self { inner: Arc::new(inner) }
    }

    /// Reports an entry that cannot be read, or a clean section.
    pub fn report(&self, group: GroupId, index: Index) {
        if index == CLEAN_SECTION_INDEX {
            return self.inner.parts.snapshot_transfers.want(group, Need::CleanSection);
        }
        let known = {
            let mut known = self.inner.known.lock();
            if !known.insert((group, index)) {
                return;
            }
            known.len()
        };
        self.inner.parts.metrics.damaged_places(known);
        self.inner.reported.notify_one();
    }

    /// Reports the damaged entry, if damage is why a read failed.
    pub fn report_failed_read(&self, error: &ReadError) {
        if let ReadError::Damaged { group, index } = error {
            self.report(GroupId(group.0), Index(index.0));
        }
    }

    /// The disk has failed to read the record at this offset. One place of a group is repaired at a time.
    pub fn report_unreadable(&self, view: &PartitionView, offset: i64) {
        let group = view.group;
        if offset < view.clean_section().end {
            return self.report(group, CLEAN_SECTION_INDEX);
        }
        if self.inner.known.lock().iter().any(|(known, _)| *known == group) {
            return;
        }
        let repairs = self.clone();
        self.inner.parts.env.spawn_blocking(move || {
            let found = repairs
                .inner
                .parts
                .dirs
                .of_group(group)
                .wal
                .index_at_offset(group.to_wal(), helix_wal::Offset(offset as u64));
            found.into_iter().flatten().for_each(|index| repairs.report(group, index.to_raft()));
        });
    }

    pub fn snapshot_transfers(&self) -> &SnapshotTransfers {
        &self.inner.parts.snapshot_transfers
    }

    pub fn beyond_repair(&self) -> BTreeMap<GroupId, Option<i64>> {
        self.inner.beyond_repair.lock().clone()
    }

    pub fn is_beyond_repair(&self, group: GroupId) -> bool {
        self.inner.beyond_repair.lock().contains_key(&group)
    }

    /// Handles a message of another node.
    pub fn take(&self, from: NodeId, message: RepairMessage, permit: Option<ReceivePermit>) {
        match message {
            RepairMessage::Ask { id, group, first, last } => {
                self.respond(from, id, group, first, last, permit);
            }
            RepairMessage::Answer { id, entries } => {
                // The message does not name the group; the caller fills it in.
                let record = |(base, entry): &(_, _)| entry::to_record(GroupId(0), entry, *base);
                let records = entries.iter().map(record).collect();
                self.inner.calls.respond(from, id, Response { records, _permit: permit });
            }
            RepairMessage::AskRecords { id, wanted } => {
                self.inner.parts.snapshot_transfers.respond(from, id, wanted, permit);
            }
            RepairMessage::Records { id, part } => {
                self.inner.parts.snapshot_transfers.take(from, id, part, permit);
            }
        }
    }

    fn respond(
        &self,
        from: NodeId,
        id: u64,
        group: GroupId,
        first: Index,
        last: Index,
        permit: Option<ReceivePermit>,
    ) {
        let (repairs, Self { inner }) = (self.clone(), self.clone());
        // After an empty response, the other node may give up its entries.
        if inner.parts.dirs.is_offline(group) {
            return;
        }
        let dir = inner.parts.dirs.of_group(group);
        let (env, permit) = (dir.env.clone(), dir.lend(permit));
        env.spawn_blocking(move || {
            let _permit = permit;
            let Some(entries) = read_available(&repairs, group, first, last) else { return };
            debug!(%group, %first, %last, %from, available = entries.len(), "another node requests entries that are damaged there");
            inner.parts.cluster.send_repair(from, &RepairMessage::Answer { id, entries });
        });
    }

    /// Repairs reported entries for as long as the node runs.
    pub async fn run(self) {
        let mut attempts: BTreeMap<(GroupId, Index), u32> = BTreeMap::new();
        let mut copied = BTreeSet::new();
        loop {
            let known: Vec<_> = self.inner.known.lock().iter().copied().collect();
            for place in known {
                let (group, index) = place;
                let outcome = self.repair(group, index, &mut copied).await;
                if outcome == Outcome::Readable {
                    attempts.remove(&place);
                    copied.retain(|(of, _)| *of != group);
                    self.forget(place);
                    continue;
                }
                let attempts = attempts.entry(place).or_default();
                *attempts += 1;
                let Outcome::Damaged(lacking) = outcome else { continue };
                if *attempts >= SHORT_PAUSE_ATTEMPTS {
                    self.inner.parts.shards.not_repaired(group, index, lacking);
                }
                if *attempts == SHORT_PAUSE_ATTEMPTS {
                    warn!(%group, %index, "no reachable node has the damaged entries; they are not served until they can be repaired");
                }
            }
            let pause = async {
                match attempts.values().min() {
                    Some(fewest) if *fewest < SHORT_PAUSE_ATTEMPTS => tokio::time::sleep(SHORT_PAUSE).await,
                    Some(_) => tokio::time::sleep(LONG_PAUSE).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = self.inner.reported.notified() => {}
                () = pause => {}
            }
        }
    }

    fn forget(&self, place: (GroupId, Index)) {
        let known = {
            let mut known = self.inner.known.lock();
            known.remove(&place);
            known.len()
        };
        self.inner.parts.metrics.damaged_places(known);
        self.inner.beyond_repair.lock().remove(&place.0);
        self.inner.parts.shards.repaired(place.0);
    }

    /// Repairs all damaged entries from `index` on. Unreadable ones are `copied` only once: a disk that can't
    /// read the copy would fill up.
    async fn repair(&self, group: GroupId, index: Index, copied: &mut BTreeSet<(GroupId, Index)>) -> Outcome {
        if self.inner.parts.dirs.is_offline(group) {
            return Outcome::Readable;
        }
        let damaged = match self.find_damage(group, index).await {
            Some(Err(error)) if error.is_unreadable() => {
                self.copy_unreadable(group, index, copied).await;
                return Outcome::Unreadable;
            }
            Some(Ok(damaged)) => damaged,
            // The group was deleted or its log reset, so the entry is no longer needed.
            Some(Err(ReadError::UnknownGroup(_))) => return Outcome::Readable,
            Some(Err(error)) => {
                warn!(%group, %error, "cannot determine which entries are damaged");
                return Outcome::Damaged(Vec::new());
            }
            None => return Outcome::Damaged(Vec::new()),
        };
        for range in damaged {
            if let Err(lacking) = self.repair_range(group, range).await {
                let (wal, next) =
                    (self.inner.parts.dirs.of_group(group).wal.clone(), range.last.to_raft().next().to_wal());
                let end = self
                    .blocking(move || wal.base_offset_at(range.group, next).ok().flatten())
                    .await
                    .flatten();
                self.inner.beyond_repair.lock().insert(group, end.map(|offset| offset.0 as i64));
                return Outcome::Damaged(lacking);
            }
        }
        Outcome::Readable
    }

    async fn copy_unreadable(&self, group: GroupId, from: Index, copied: &mut BTreeSet<(GroupId, Index)>) {
        let wal = self.inner.parts.dirs.of_group(group).wal.clone();
        let Some(Ok(ranges)) =
            self.blocking(move || wal.find_unreadable(group.to_wal(), from.to_wal())).await
        else {
            return;
        };
        for range in ranges {
            let place = (group, range.first.to_raft());
            if !copied.contains(&place) && self.repair_range(group, range).await.is_ok() {
                copied.insert(place);
            }
        }
    }

    /// Finds the damaged ranges of a log. While too many files are open, it waits, because a failed read then
    /// does not mean damage.
    async fn find_damage(&self, group: GroupId, from: Index) -> Option<Result<Vec<DamagedRange>, ReadError>> {
        loop {
            let wal = self.inner.parts.dirs.of_group(group).wal.clone();
            match self.blocking(move || wal.find_damage(group.to_wal(), from.to_wal())).await? {
                Err(ReadError::Io(error)) if is_out_of_files(&error) => {
                    tokio::time::sleep(SHORT_PAUSE).await;
                }
                found => return Some(found),
            }
        }
    }

    /// Fails with the nodes that certainly lack the entries.
    async fn repair_range(&self, group: GroupId, range: DamagedRange) -> Result<(), Vec<NodeId>> {
        let (first, last) = (range.first.to_raft(), range.last.to_raft());
        let (RepairParts { cluster, leaders, .. }, mut lacking) = (&self.inner.parts, Vec::new());
        for node in cluster.nodes_leader_first(leaders, group) {
            let mut next = first;
            while next <= last {
                match self.repair_from(node, group, next, last).await {
                    Ok(through) => next = through.next(),
                    Err(why) => {
                        lacking.extend((why == NoRepair::LacksThem).then_some(node));
                        break;
                    }
                }
            }
            if next > last {
                info!(%group, %first, %last, %node, "repaired damaged entries");
                self.inner.parts.metrics.entries_repaired(last.0 - first.0 + 1);
                return Ok(());
            }
        }
        Err(lacking)
    }

    /// Repairs entries `first ..= last` from one node. Returns the last entry that is repaired.
    async fn repair_from(
        &self,
        node: NodeId,
        group: GroupId,
        first: Index,
        last: Index,
    ) -> Result<Index, NoRepair> {
        let mut records: Vec<Record> = Vec::new();
        loop {
            let next = records.last().map_or(first, |record| record.index.to_raft().next());
            let response = self.request(node, group, next, last).await.ok_or(NoRepair::MayHaveThem)?;
            if response.records.is_empty() {
                return Err(NoRepair::LacksThem);
            }
            records.extend(
                response.records.into_iter().map(|record| Record { group: group.to_wal(), ..record }),
            );
            let through = records
                .last()
                .map(|record| record.index.to_raft())
                .filter(|through| *through <= last)
                .ok_or(NoRepair::MayHaveThem)?;
            let (wal, offered) = (self.inner.parts.dirs.of_group(group).wal.clone(), records.clone());
            let store = move || match offered.iter().any(substitute::may_be_one) {
                true => wal.replace_damaged(&offered),
                false => wal.repair(&offered),
            };
            match self.blocking(store).await.ok_or(NoRepair::MayHaveThem)? {
                Ok(_) => return Ok(through),
                // The later entries may prove the earlier ones.
                Err(RepairError::Unproven) if through < last => {}
                Err(error) => {
                    warn!(%group, %first, %through, %node, %error, "the entries of another node do not repair the damage");
                    let are_others = matches!(error, RepairError::Mismatch(_) | RepairError::Unproven);
                    return Err(if are_others { NoRepair::LacksThem } else { NoRepair::MayHaveThem });
                }
            }
        }
    }

    async fn request(&self, node: NodeId, group: GroupId, first: Index, last: Index) -> Option<Response> {
        let cluster = &self.inner.parts.cluster;
        if cluster.replica_on(node).is_some_and(|disk| cluster.health().is_offline(disk, group)) {
            return None;
        }
        let until = Instant::now() + RESPONSE_TIMEOUT;
        let send = |id| cluster.send_repair(node, &RepairMessage::Ask { id, group, first, last });
        self.inner.calls.call(node, until, send).await
    }

    /// Runs `work` on a blocking thread. Returns `None` if the node stops or a directory fails meanwhile.
    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let RepairParts { env, dirs, .. } = &self.inner.parts;
        dirs.unless_failed(env.spawn_blocking(work)).await?.ok()
    }
}

/// Reads the first of these entries that this node has, each with its offset. They need not be committed,
/// because the requesting node accepts only entries that it can prove to be its own. `None` if the disk doesn't
/// tell now.
fn read_available(
    repairs: &Repairs,
    group: GroupId,
    first: Index,
    last: Index,
) -> Option<Vec<(helix_wal::Offset, Entry<Command>)>> {
    let wal = &repairs.inner.parts.dirs.of_group(group).wal;
    let read = |count: u64| {
        let max_records = count.min(RESPONSE_RECORDS as u64) as usize;
        wal.read(group.to_wal(), first.to_wal(), ReadLimit { max_bytes: RESPONSE_BYTES, max_records })
    };
    let stored = match read(last.0.saturating_sub(first.0).saturating_add(1)) {
        // Later damage here must not hide the entries before it.
        Err(ReadError::Damaged { index, .. }) if index.0 > first.0 => read(index.0 - first.0),
        stored => stored,
    };
    let stored = match stored {
        Ok(stored) => stored,
        Err(error) => {
            debug!(%group, %first, %error, "cannot read the entries that another node requests");
            repairs.report_failed_read(&error);
            return (!matches!(error, ReadError::Io(_))).then(Vec::new);
        }
    };
    let wanted = stored.iter().take_while(|stored| stored.record.index.0 <= last.0);
    Some(
        wanted
            .map_while(|stored| Some((stored.record.base_offset, entry::from_record(&stored.record).ok()?)))
            .collect(),
    )
}
