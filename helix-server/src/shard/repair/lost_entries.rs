//! Gives up corrupt entries that no replica has, at an operator's request. Substitutes take their place, so all
//! other records keep their offsets.

use std::ops::Range;

use helix_raft::{GroupId, Index};
use helix_wal::{DamagedRange, LogIndex, Offset, ReadError, ReadLimit, RepairError, Wal};
use thiserror::Error;
use tracing::warn;

use super::Repairs;
use crate::entry::ToWal;
use crate::ids::NodeId;
use crate::ops::compaction_report::Repaired;
use crate::partition::epochs::EpochNumbering;
use crate::partition::substitute;

const PART: ReadLimit = ReadLimit { max_bytes: 4 << 20, max_records: 4096 };
/// A request of `topics drop-damaged` reads this much, so that it ends before the client's timeout.
const REQUEST_BYTES: u64 = 128 << 20;

#[derive(Debug, Error)]
pub(crate) enum DropError {
    #[error(
        "node {0} has not answered, and may have the corrupt records intact: start it, or repair its disk. If it \
         is gone for good, drain it first"
    )]
    Silent(NodeId),
    #[error("its log directory has gone offline, or the node is stopping: try again")]
    Interrupted,
    #[error("{0}: check the disk, and try again")]
    Wal(#[from] RepairError),
}

/// A search of one replica's log.
pub(crate) struct LostEntries<'a> {
    pub(crate) repairs: &'a Repairs,
    pub(crate) group: GroupId,
    pub(crate) numbering: EpochNumbering,
    /// These nodes must say that they lack an entry.
    pub(crate) others: Vec<NodeId>,
    pub(crate) is_dry_run: bool,
}

impl LostEntries<'_> {
    /// Drops what is lost from this entry on. Returns the offsets of the dropped records.
    pub(crate) async fn drop_from(&self, index: Index) -> Result<Vec<Range<i64>>, DropError> {
        Ok(self.search(index.to_wal(), u64::MAX).await?.0)
    }

    /// Drops what is lost in the next part of these offsets.
    pub(crate) async fn drop_some(&self, offsets: Range<i64>) -> Result<Repaired, DropError> {
        let (group, before) = (self.group.to_wal(), u64::try_from(offsets.start.saturating_sub(1)));
        // Entries without offsets may precede the first record.
        let first =
            self.on_wal(move |wal| match before.map(|offset| wal.index_at_offset(group, Offset(offset))) {
                Ok(Err(ReadError::Damaged { index, .. })) => Ok(index),
                Ok(found) => Ok(found?.unwrap_or_default()),
                Err(_) => Ok(LogIndex(0)),
            });
        let (dropped, next) = self.search(first.await?, REQUEST_BYTES).await?;
        let with_records = dropped.into_iter().filter(|offsets| !offsets.is_empty());
        let damaged = with_records.map(|offsets| (offsets, None)).collect();
        Ok(Repaired { left: next.unwrap_or(offsets.end)..offsets.end, damaged })
    }

    /// Repairs what other nodes have of the damage from this entry on. Returns the first range that stays damaged.
    pub(crate) async fn first_lost(&self, from: LogIndex) -> Result<Option<DamagedRange>, DropError> {
        let group = self.group.to_wal();
        let find = || self.on_wal(move |wal| Ok(wal.find_damage(group, from)?));
        for range in find().await? {
            let Err(lacking) = self.repairs.repair_range(self.group, range).await else { continue };
            if let Some(silent) = self.others.iter().find(|node| !lacking.contains(node)) {
                return Err(DropError::Silent(*silent));
            }
            // A node may have had the first entries of the range.
            return Ok(find().await?.into_iter().find(|rest| rest.last == range.last));
        }
        Ok(None)
    }

    /// Returns the dropped offsets, and the offset at which to continue unless the log has ended.
    async fn search(
        &self,
        mut next: LogIndex,
        max_bytes: u64,
    ) -> Result<(Vec<Range<i64>>, Option<i64>), DropError> {
        let (group, mut dropped, mut read_bytes) = (self.group.to_wal(), Vec::new(), 0);
        loop {
            match self.on_wal(move |wal| Ok(wal.scan(group, next.max(LogIndex(1)), PART))).await? {
                Ok(entries) => {
                    let Some(last) = entries.last() else { return Ok((dropped, None)) };
                    read_bytes += entries.iter().map(|it| it.record.payload.len() as u64).sum::<u64>();
                    if read_bytes >= max_bytes {
                        return Ok((dropped, Some(last.record.next_offset().0 as i64)));
                    }
                    next = last.record.index.next();
                }
                Err(ReadError::BelowStart { start_index, .. }) => next = start_index.next(),
                Err(ReadError::Damaged { index, .. }) => {
                    next = next.max(index).next();
                    if let Some(range) = self.first_lost(index).await? {
                        dropped.extend(self.replace(range).await?);
                        next = next.max(range.last.next());
                    }
                }
                Err(error) => return Err(RepairError::from(error).into()),
            }
        }
    }

    /// Returns the offsets of the entries.
    async fn replace(&self, range: DamagedRange) -> Result<Option<Range<i64>>, DropError> {
        let (group, env) = (self.group, self.repairs.inner.parts.env.clone());
        let outlines = self.on_wal(move |wal| wal.outline_damage(range)).await?;
        let ends = outlines.first().zip(outlines.last());
        let offsets = ends.map(|(first, last)| first.base_offset.0 as i64..last.next_offset().0 as i64);
        if !self.is_dry_run {
            let complete = |outline| substitute::from_outline(outline, self.numbering, env.stamp_ms());
            let substitutes = Vec::from_iter(outlines.into_iter().map(complete));
            env.show_substitutes(group, &substitutes);
            self.on_wal(move |wal| wal.replace_damaged(&substitutes)).await?;
            warn!(%group, ?offsets, "an operator has dropped damaged records");
            self.repairs.inner.reported.notify_one();
        }
        Ok(offsets)
    }

    async fn on_wal<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Wal) -> Result<T, RepairError> + Send + 'static,
    ) -> Result<T, DropError> {
        let dirs = &self.repairs.inner.parts.dirs;
        if dirs.is_offline(self.group) {
            return Err(DropError::Interrupted);
        }
        let wal = dirs.of_group(self.group).wal.clone();
        Ok(self.repairs.blocking(move || work(&wal)).await.ok_or(DropError::Interrupted)??)
    }
}
