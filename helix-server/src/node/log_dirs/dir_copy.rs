//! Copies one replica to another log directory of this node, while it serves and votes. The copy counts only
//! once it is whole and synced, and the state file names its directory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::durable::log_dirs::directories::DirChange;
use helix_platform::entry::{EntryTag, ToRaft, ToWal};
use helix_raft::planted;
use helix_replication::log_dirs::LogDir;
use helix_replication::partition::compaction::clean_section::{CleanedSegment, CleanedSegmentId};
use helix_replication::partition::reader::clean_section::{CLEAN_SECTION_INDEX, is_complete};
use helix_replication::partition::view::PartitionView;
use helix_replication::shard::log_dirs::future_replica::bare_snapshot;
use helix_replication::shard::mailbox::{ClosedReplica, DirMessage, ShardMessage};
use helix_replication::shard::moves::throttle::Bucket;
use helix_wal::{
    AppendError, Durability, ImportError, ImportedEntry, LogIndex, ReadError, ReadLimit, Record, Term,
};
use thiserror::Error;
use tokio::sync::oneshot;

const PART: ReadLimit = ReadLimit { max_bytes: 2 << 20, max_records: 4096 };
/// The replica is closed for no longer because of a slow target.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(3);
/// While the replica is not ready to close.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Error)]
pub(super) enum CopyError {
    #[error("the replica or its target has changed")]
    Overtaken,
    #[error("the target has no room")]
    NoRoom,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] AppendError),
    #[error(transparent)]
    Import(#[from] ImportError),
}

pub(super) struct DirCopy<'a> {
    pub(super) broker: &'a Broker,
    pub(super) throttle: &'a Bucket,
    pub(super) view: Arc<PartitionView>,
    pub(super) target: Arc<LogDir>,
    /// The last entry of the copy.
    pub(super) last: (LogIndex, Term),
    /// The copy of each cleaned segment. A WAL never takes an id twice, and the replica may move back.
    pub(super) segments: BTreeMap<CleanedSegmentId, CleanedSegmentId>,
}

impl DirCopy<'_> {
    fn source(&self) -> &Arc<LogDir> {
        self.broker.dirs().of(&self.view)
    }

    /// Returns the cleaned segments that the source no longer needs.
    pub(super) async fn run(&mut self) -> Result<BTreeSet<CleanedSegmentId>, CopyError> {
        let group = self.view.group;
        self.write(vec![bare_snapshot(group, Default::default())], Durability::Synced).await?;
        let ClosedReplica { states: [old, new], segments } = self.catch_up_and_close().await?;
        // If the source fails, its shard takes the replica offline.
        self.source().sync().await?;
        let finished = tokio::time::timeout(SWITCH_TIMEOUT, self.finish(new.clone()))
            .await
            .unwrap_or(Err(CopyError::Overtaken));
        let (dir, state) = if finished.is_ok() { (&self.target, new) } else { (self.source(), old) };
        let (reopened, done) = oneshot::channel();
        self.broker
            .parts
            .shards
            .send(group, ShardMessage::Dir(DirMessage::Reopen(group, dir.number, state, reopened)));
        done.await.map_err(|_| CopyError::Overtaken).and(finished).map(|()| segments)
    }

    async fn catch_up_and_close(&mut self) -> Result<ClosedReplica, CopyError> {
        let mut is_probed = false;
        loop {
            for segment in &self.view.clean_section().segments.clone() {
                if !self.segments.contains_key(&segment.id) {
                    self.pace(segment.bytes as usize).await?;
                    self.copy_segment(*segment).await?;
                }
            }
            let (committed, mut round_bytes) = (LogIndex(self.view.applied_index()), 0);
            while let Some(bytes) = self.copy_entries(committed).await? {
                round_bytes += bytes as u64;
                self.pace(bytes).await?;
            }
            // Little must be left to write and to sync while the replica is closed.
            self.target.sync().await?;
            self.pace(0).await?;
            if round_bytes > 8 * PART.max_bytes {
                is_probed = false;
                continue;
            }
            // A closed replica waits for the state file, which a full primary directory doesn't take. The wait
            // for the probe may be long, so another round follows it.
            if !is_probed {
                self.broker.dirs().record(DirChange::Probe).await.map_err(|_| CopyError::Overtaken)?;
                is_probed = true;
                continue;
            }
            let ((reply, closed), view) = (oneshot::channel(), Arc::clone(&self.view));
            self.broker.parts.shards.send(
                view.group,
                ShardMessage::Dir(DirMessage::Close { view, copies: self.segments.clone(), reply }),
            );
            match closed.await {
                Ok(closed) => return Ok(closed),
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    /// The replica has acknowledged its uncommitted entries too.
    async fn finish(&mut self, state: Vec<Record>) -> Result<(), CopyError> {
        let is_short = planted("move-drops-uncommitted");
        while self
            .copy_entries(LogIndex(if is_short { self.view.applied_index() } else { u64::MAX }))
            .await?
            .is_some()
        {}
        let source = self.source().wal.bounds(self.view.group.to_wal());
        source
            .filter(|it| (it.last_index, it.last_term) == self.last || is_short)
            .ok_or(CopyError::Overtaken)?;
        self.write(
            state,
            if planted("move-is-not-synced") { Durability::PageCache } else { Durability::Synced },
        )
        .await
    }

    async fn pace(&self, bytes: usize) -> Result<(), CopyError> {
        let (broker, group) = (self.broker, self.view.group);
        let is_wanted = || {
            broker.dirs().future_of(group) == Some(self.target.id)
                && broker.parts.partitions.get(group).is_some_and(|now| Arc::ptr_eq(&now, &self.view))
        };
        self.throttle.pass(bytes, || broker.config().dir_move_rate().filter(|_| is_wanted())).await;
        match self.target.usage().room.for_moves {
            _ if !is_wanted() => Err(CopyError::Overtaken),
            0 => Err(CopyError::NoRoom),
            _ => Ok(()),
        }
    }

    /// Copies the next part of the entries up to this one, and returns its size. `None` if none is left.
    async fn copy_entries(&mut self, through: LogIndex) -> Result<Option<usize>, CopyError> {
        let (wal, group) = (self.source().wal.clone(), self.view.group);
        let log = wal.bounds(group.to_wal()).ok_or(CopyError::Overtaken)?;
        if self.last.0 < log.start_index {
            let start = (log.start_index.to_raft(), log.start_term.to_raft(), log.start_offset);
            self.write(vec![bare_snapshot(group, start)], Durability::PageCache).await?;
            self.last = (log.start_index, log.start_term);
        }
        let from = self.last.0.next();
        if from > through.min(log.last_index) {
            return Ok(None);
        }
        let read = self.blocking(move || Ok(wal.scan(group.to_wal(), from, PART)?)).await;
        // Retention may have passed them.
        if self.source().wal.bounds(group.to_wal()).is_some_and(|now| now.start_index >= from) {
            return Ok(Some(0));
        }
        let records =
            Vec::from_iter(read?.into_iter().map(|it| it.record).take_while(|it| it.index <= through));
        let bytes = records.iter().map(|it| it.payload.len()).sum();
        self.last = records.last().map(|it| (it.index, it.term)).ok_or(CopyError::Overtaken)?;
        self.write(records, Durability::PageCache).await.map(|()| Some(bytes))
    }

    async fn copy_segment(&mut self, segment: CleanedSegment) -> Result<(), CopyError> {
        let (source, target, id) = (
            self.source().wal.clone(),
            self.target.wal.clone(),
            CleanedSegmentId::random(self.broker.env().random_u64()),
        );
        self.segments.insert(segment.id, id);
        let copied = self.blocking(move || {
            let pages = source.bounds(segment.id.group()).filter(|_| is_complete(&source, &segment));
            let (pages, mut next) =
                (pages.ok_or(ReadError::UnknownGroup(segment.id.group()))?.last_index, LogIndex(1));
            target.prepare_import(pages.0);
            let mut import = target.import(id.group(), segment.bytes)?;
            while let Some(part) =
                Some(source.scan(segment.id.group(), next, PART)?).filter(|it| !it.is_empty())
            {
                for Record { index, base_offset, offset_count, max_timestamp_ms, payload, .. } in
                    part.into_iter().map(|it| it.record)
                {
                    import.add(ImportedEntry {
                        tag: EntryTag::Data.as_u8(),
                        base_offset,
                        offset_count,
                        max_timestamp_ms,
                        payload,
                    })?;
                    next = index.next();
                }
            }
            if import.finish()?.bytes == segment.bytes { Ok(()) } else { Err(CopyError::Overtaken) }
        });
        match copied.await {
            // A pass or retention has replaced it.
            Err(_) if !self.view.clean_section().segments.contains(&segment) => Ok(()),
            Err(CopyError::Read(_)) => Err(ReadError::Damaged {
                group: self.view.group.to_wal(),
                index: CLEAN_SECTION_INDEX.to_wal(),
            }
            .into()),
            outcome => outcome,
        }
    }

    async fn write(&self, records: Vec<Record>, durability: Durability) -> Result<(), CopyError> {
        let written = self.broker.dirs().write_copy(self.view.group, &self.target, records, durability);
        Ok(written.ok_or(CopyError::Overtaken)?.await?)
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, CopyError> + Send + 'static,
    ) -> Result<T, CopyError> {
        let done = self.broker.dirs().unless_failed(self.source().env.spawn_blocking(work)).await;
        done.and_then(Result::ok).ok_or(CopyError::Overtaken)?
    }
}
