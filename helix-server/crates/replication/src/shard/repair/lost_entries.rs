//! Gives up corrupt entries that no replica has, at an operator's request. Substitutes take their place, so all
//! other records keep their offsets.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::entry::ToWal;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::compaction::Repaired;
use helix_raft::{GroupId, Index};
use helix_wal::{DamagedRange, LogIndex, Offset, ReadError, ReadLimit, RepairError, Wal};
use thiserror::Error;
use tokio::time::Instant;
use tracing::warn;

use super::Repairs;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::epochs::EpochNumbering;
use crate::partition::reader::lost_markers;
use crate::partition::substitute;
use crate::partition::transactions::TransactionTable;
use crate::partition::view::PartitionView;
use crate::shard::log::checkpoint::GroupCheckpoint;

const PART: ReadLimit = ReadLimit { max_bytes: 4 << 20, max_records: 4096 };
/// A request of `topics drop-damaged` searches for about this long, so that it ends before the client's
/// timeout.
const REQUEST_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, Error)]
pub enum DropError {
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
pub struct LostEntries<'a> {
    pub repairs: &'a Repairs,
    pub group: GroupId,
    /// `None` if the replica is not open.
    pub view: Option<Arc<PartitionView>>,
    pub numbering: EpochNumbering,
    /// These nodes must say that they lack an entry.
    pub others: Vec<NodeId>,
    pub is_dry_run: bool,
}

impl LostEntries<'_> {
    /// Drops the lost entries from this one on.
    pub async fn drop_from(&self, index: Index) -> Result<Repaired, DropError> {
        self.search(index.to_wal(), 0..0, None).await
    }

    /// Drops the lost entries in the next part of these offsets.
    pub async fn drop_some(&self, offsets: Range<i64>) -> Result<Repaired, DropError> {
        let (group, before) = (self.group.to_wal(), u64::try_from(offsets.start.saturating_sub(1)));
        // Entries without offsets may precede the first record.
        let first =
            self.on_wal(move |wal| match before.map(|offset| wal.index_at_offset(group, Offset(offset))) {
                Ok(Err(ReadError::Damaged { index, .. })) => Ok(index),
                Ok(found) => Ok(found?.unwrap_or_default()),
                Err(_) => Ok(LogIndex(0)),
            });
        let until = Instant::now() + REQUEST_TIME;
        self.search(first.await?, offsets, Some(until)).await
    }

    /// Repairs what other nodes have of the damage from this entry on. Returns the first range that stays
    /// damaged.
    pub async fn first_lost(&self, from: LogIndex) -> Result<Option<DamagedRange>, DropError> {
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

    /// Reads to the end of the log, or until the time is over and some of the `offsets` are done.
    async fn search(
        &self,
        mut next: LogIndex,
        offsets: Range<i64>,
        until: Option<Instant>,
    ) -> Result<Repaired, DropError> {
        let (group, mut found) =
            (self.group.to_wal(), Repaired { left: offsets.end..offsets.end, ..Repaired::default() });
        loop {
            match self.on_wal(move |wal| Ok(wal.scan(group, next.max(LogIndex(1)), PART))).await? {
                Ok(entries) => {
                    let Some(last) = entries.last() else { return Ok(found) };
                    let end = last.record.next_offset().0 as i64;
                    if end > offsets.start
                        && last.record.offset_count > 0
                        && until.is_some_and(|until| Instant::now() >= until)
                    {
                        return Ok(Repaired { left: end..offsets.end, ..found });
                    }
                    next = last.record.index.next();
                }
                Err(ReadError::BelowStart { start_index, .. }) => next = start_index.next(),
                Err(ReadError::Damaged { index, .. }) => {
                    next = next.max(index).next();
                    if let Some(range) = self.first_lost(index).await? {
                        self.replace(range, &mut found).await?;
                        next = next.max(range.last.next());
                    }
                }
                Err(error) => return Err(RepairError::from(error).into()),
            }
        }
    }

    async fn replace(&self, range: DamagedRange, found: &mut Repaired) -> Result<(), DropError> {
        let (&Self { group, numbering, is_dry_run, .. }, view) = (self, self.view.clone());
        let env = self.repairs.inner.parts.env.clone();
        let replacing = self.on_wal(move |wal| {
            let outlines = wal.outline_damage(range)?;
            let offsets = substitute::offsets_of(&outlines);
            let markers = lost_markers::find(wal, &outlines, transactions(wal, group, view.as_deref())?)?;
            if !is_dry_run {
                let complete = |outline| {
                    substitute::from_outline(outline, &markers.by_offset, numbering, env.stamp_ms())
                };
                let substitutes = Vec::from_iter(outlines.iter().map(complete));
                env.show_substitutes(group, &substitutes);
                wal.replace_damaged(&substitutes)?;
                let aborted = &markers.presumed_aborts;
                warn!(%group, ?offsets, ?aborted, "an operator has dropped damaged records");
            }
            Ok((offsets, markers))
        });
        let (offsets, markers) = replacing.await?;
        found.damaged.push((offsets, None));
        found.aborted.extend(markers.presumed_aborts);
        found.in_doubt.extend(markers.in_doubt);
        self.repairs.inner.reported.notify_one();
        Ok(())
    }

    async fn on_wal<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Wal) -> Result<T, RepairError> + Send + 'static,
    ) -> Result<T, DropError> {
        self.repairs.on_wal(self.group, work).await
    }
}

impl Repairs {
    /// The offset at which a stored log ends, and the first offsets of the transactions that are open there.
    pub async fn open_at_end(&self, group: GroupId) -> Result<(i64, Vec<i64>), DropError> {
        self.on_wal(group, move |wal| {
            let Some(log) = wal.bounds(group.to_wal()) else { return Ok((0, Vec::new())) };
            let end = log.next_offset.0 as i64;
            Ok((end, lost_markers::open_at(wal, group.to_wal(), end, transactions(wal, group, None)?)?))
        })
        .await
    }

    async fn on_wal<T: Send + 'static>(
        &self,
        group: GroupId,
        work: impl FnOnce(&Wal) -> Result<T, RepairError> + Send + 'static,
    ) -> Result<T, DropError> {
        let dirs = &self.inner.parts.dirs;
        if dirs.is_offline(group) {
            return Err(DropError::Interrupted);
        }
        let wal = dirs.of_group(group).wal.clone();
        Ok(self.blocking(move || work(&wal)).await.ok_or(DropError::Interrupted)??)
    }
}

/// The newest state of a replica's transactions, and the offset up to which it reaches.
fn transactions(
    wal: &Wal,
    group: GroupId,
    view: Option<&PartitionView>,
) -> Result<(TransactionTable, i64), RepairError> {
    if let Some(view) = view {
        let end = view.high_watermark();
        return Ok((view.transactions().table().clone(), end));
    }
    let Some(stored) = wal.read_group(group.to_wal())?.checkpoint else { return Ok(Default::default()) };
    let whole = GroupCheckpoint::decode(&stored.record.payload.to_bytes()).ok();
    let state = whole.and_then(|it| PartitionCheckpoint::decode_state(&it.state, 0).ok());
    // Without it, the search begins at the start of the log.
    Ok(state.map(|(it, _)| (it.transactions, it.next_offset)).unwrap_or_default())
}
