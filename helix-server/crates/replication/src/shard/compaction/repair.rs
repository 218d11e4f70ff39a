//! Writes the records around damage into new cleaned segments, for an operator who gives up what no replica
//! can read.
//!
//! Only the leader does that. Other replicas with damage then get a snapshot transfer from it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use helix_kafka::batch::BatchHeader;
use helix_platform::entry::ToWal;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::compaction::{RepairRequest, Repaired};
use helix_raft::{GroupId, planted};
use helix_wal::{Offset, Payload, ReadError, Wal};
use tracing::warn;

use super::copied::{Copied, Goal};
use super::error::CompactionError;
use super::snapshot_transfer::SnapshotTransfers;
use super::source;
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::reader::clean_section::is_complete;
use crate::partition::reader::slices;
use crate::partition::view::PartitionView;
use crate::peers::codec::repair::{HeadPart, WantedRecords};
use crate::shard::mailbox::{NewSection, SectionCause};

const SECOND_CHANCE: Duration = Duration::from_secs(2);

/// Asks another node for [`SnapshotTransfers::damage_end`] at an offset. `None` if it doesn't tell.
pub(crate) type AskDamageEnd<'a> = dyn Fn(NodeId, i64) -> BoxFuture<'a, Option<i64>> + Sync + 'a;

/// A partition that this node leads.
struct Repair<'a> {
    ask_damage_end: &'a AskDamageEnd<'a>,
    transfers: &'a SnapshotTransfers,
    view: Arc<PartitionView>,
    section: Arc<CleanSection>,
    /// The nodes of the other replicas, each with whether its replica is in service.
    others: &'a [(NodeId, bool)],
    damaged: Vec<(Range<i64>, Option<i32>)>,
}

impl SnapshotTransfers {
    /// Searches one cleaned segment, or as much of the log, and repairs it.
    pub async fn repair<'a>(
        &'a self,
        view: Arc<PartitionView>,
        others: &'a [(NodeId, bool)],
        ask_damage_end: &'a AskDamageEnd<'a>,
        request: RepairRequest,
    ) -> Result<Repaired, CompactionError> {
        let (section, end, mut next) =
            (view.clean_section(), view.stable_end(), request.from.max(view.log_start()));
        let number = section.segment_at(next);
        let segment_end = section.segments.get(number).map(|segment| segment.end);
        let start = if segment_end.is_some() {
            section.segments[..number].last().map_or(0, |it| it.end)
        } else {
            section.end
        };
        let mut repair =
            Repair { ask_damage_end, transfers: self, view, section, others, damaged: Vec::new() };
        let mut read_bytes = 0;
        next = next.max(start);
        while next < segment_end.unwrap_or(end)
            && (segment_end.is_some() || read_bytes < self.parts().sizes.piece_bytes)
        {
            let part;
            (part, next) = repair.read(next..segment_end.unwrap_or(end)).await?;
            read_bytes += part.batches.len() as u64;
        }
        if let Some((last, _)) = repair.damaged.last().filter(|_| !request.is_dry_run) {
            repair.rewrite(start..segment_end.unwrap_or(last.end)).await?;
        }
        Ok(Repaired { left: next..end, damaged: repair.damaged, ..Repaired::default() })
    }

    /// Where the page or entry after the one at this offset begins, in the replica of this node.
    pub async fn damage_end(&self, group: GroupId, offset: i64) -> Option<i64> {
        let view = self.parts().partitions.get(group)?;
        let wal = self.parts().wal(&view).clone();
        let found =
            self.parts().step((), move |()| Ok(damage_end(&wal, &view, &view.clean_section(), offset)?));
        found.await.ok().map(|(_, end)| end)
    }
}

impl Repair<'_> {
    async fn rewrite(&mut self, offsets: Range<i64>) -> Result<(), CompactionError> {
        let (parts, group) = (self.transfers.parts(), self.view.group);
        let mut copied = Copied::after(
            parts,
            &self.view,
            &self.section,
            offsets.start,
            &Goal::own(&self.view, offsets.end),
        );
        (copied.progress.gone, copied.progress.through) =
            (self.section.progress.gone, self.section.progress.through);
        self.damaged.clear();
        while copied.next < offsets.end {
            let (part, next) = self.read(copied.next..offsets.end).await?;
            copied = copied.with(parts, part, next).await?;
        }
        let change = copied.finish(parts, self.section.version, offsets.end).await?;
        parts
            .hand_over(NewSection { view: Arc::clone(&self.view), change, cause: SectionCause::Repair })
            .await?;
        let wal = parts.wal(&self.view).clone();
        parts.step((), move |()| Ok(wal.sync_now().map_err(helix_wal::ImportError::from)?)).await?;
        self.transfers.retry(group);
        for (offsets, _) in self.damaged.iter().filter(|(_, node)| node.is_none()) {
            warn!(%group, ?offsets, "an operator has dropped damaged records");
        }
        Ok(())
    }

    /// The first records at these offsets, and where to continue.
    async fn read(&mut self, offsets: Range<i64>) -> Result<(HeadPart, i64), CompactionError> {
        let (parts, wanted) = (self.transfers.parts(), self.wanted(&offsets)?);
        let (view, section) = (Arc::clone(&self.view), Arc::clone(&self.section));

        let read = parts.step(parts.clone(), move |parts| match source::read_part(parts, wanted) {
            Err(ReadError::Damaged { .. }) => {
                Ok(Err(damage_end(parts.wal(&view), &view, &section, wanted.from)?))
            }
            read => Ok(Ok(read?.ok_or(CompactionError::Overtaken)?)),
        });
        match read.await?.1 {
            Ok(part) => with_end(part, offsets.end),
            Err(end) if end > offsets.start => self.read_elsewhere(offsets.start..end.min(offsets.end)).await,
            Err(_) => Err(CompactionError::Overtaken),
        }
    }

    async fn read_elsewhere(&mut self, offsets: Range<i64>) -> Result<(HeadPart, i64), CompactionError> {
        let mut silent = None;
        for &(node, is_in_service) in self.others {
            let mut answer = self.transfers.ask(node, self.wanted(&offsets)?).await;
            if matches!(answer, Some((None, _))) {
                // A replica also refuses for a moment after its start, or during a pass.
                tokio::time::sleep(if self.damaged.is_empty() { SECOND_CHANCE } else { Duration::ZERO })
                    .await;
                answer = self.transfers.ask(node, self.wanted(&offsets)?).await;
            }
            match answer {
                Some((Some(part), _)) => {
                    let (part, end) = with_end(part, offsets.end)?;
                    self.damaged.push((offsets.start..end, Some(node.get())));
                    return Ok((part, end));
                }
                Some((None, _)) if is_in_service => {}
                _ => silent = Some(node),
            }
        }
        if let Some(node) = silent {
            return Err(CompactionError::Silent(node));
        }
        if let Some(end) = self.end_of_lagging_replica(&offsets).await? {
            return self.read_from_lagging_replica(offsets, end).await;
        }
        let offsets = offsets.start..self.next_page_elsewhere(&offsets).await;
        let search =
            || first_offset_where(offsets.clone(), |from| self.is_readable_elsewhere(from..offsets.end));
        let mut end = search().await?;
        while !self.others.is_empty() && end > offsets.start + 1 {
            // A refusal may have been for a moment only.
            tokio::time::sleep(SECOND_CHANCE / 4).await;
            match search().await? {
                earlier if earlier < end => end = earlier,
                _ => break,
            }
        }
        match self.damaged.last_mut() {
            Some((last, None)) if last.end == offsets.start => last.end = end,
            _ => self.damaged.push((offsets.start..end, None)),
        }
        Ok((HeadPart { gone: 0, through: 0, stamp: 0, batches: Default::default() }, end))
    }

    /// Where a replica ends that has only the first of these offsets. It can't catch up across the damage.
    async fn end_of_lagging_replica(&self, offsets: &Range<i64>) -> Result<Option<i64>, CompactionError> {
        let is_refused =
            |end| async move { self.is_readable_elsewhere(offsets.start..end).await.map(|it| !it) };
        let end = first_offset_where(offsets.clone(), is_refused).await? - 1;
        // Otherwise it may have a value whose tombstone is gone here, and the key would be back.
        let knows_all_deletions = self.section.progress.gone <= end;
        let is_usable = end > offsets.start && knows_all_deletions && !planted("lagging-is-not-asked");
        Ok(is_usable.then_some(end))
    }

    async fn read_from_lagging_replica(
        &mut self,
        offsets: Range<i64>,
        replica_end: i64,
    ) -> Result<(HeadPart, i64), CompactionError> {
        let wanted = self.wanted(&(offsets.start..replica_end))?;
        for &(node, _) in self.others {
            if let Some((Some(part), _)) = self.transfers.ask(node, wanted).await {
                // A batch counts whole, or the next read would bring it again.
                let limit = if part.batches.is_empty() { replica_end } else { offsets.end };
                let (part, end) = with_end(part, limit)?;
                self.damaged.push((offsets.start..end, Some(node.get())));
                return Ok((part, end));
            }
        }
        Err(CompactionError::Overtaken)
    }

    /// The first offset at which another replica may be readable again. A search could step over it.
    async fn next_page_elsewhere(&self, offsets: &Range<i64>) -> i64 {
        let mut end = offsets.end;
        for &(node, _) in self.others {
            let next = (self.ask_damage_end)(node, offsets.start).await;
            end = next.filter(|next| (offsets.start + 1..end).contains(next)).unwrap_or(end);
        }
        end
    }

    async fn is_readable_elsewhere(&self, offsets: Range<i64>) -> Result<bool, CompactionError> {
        for &(node, _) in self.others {
            let (part, _) = self
                .transfers
                .ask(node, self.wanted(&offsets)?)
                .await
                .ok_or(CompactionError::Silent(node))?;
            if part.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn wanted(&self, offsets: &Range<i64>) -> Result<WantedRecords, CompactionError> {
        let last_epoch = self.view.epochs().epoch_at(offsets.end - 1).ok_or(CompactionError::Overtaken)?;
        Ok(WantedRecords { group: self.view.group, from: offsets.start, end: offsets.end, last_epoch })
    }
}

/// The first offset after the start for which a condition holds, or else the end. Replicas of earlier
/// releases tell only whether they can read given offsets, so it takes a search.
async fn first_offset_where<E, F: Future<Output = Result<bool, E>>>(
    offsets: Range<i64>,
    holds: impl Fn(i64) -> F,
) -> Result<i64, E> {
    let Range { start: mut before, end: mut found } = offsets;
    while found - before > 1 {
        // Long steps could pass sound records between two damaged stretches.
        let probe = before + (1 + (before - offsets.start) / 2).min((found - before) / 2);
        *(if holds(probe).await? { &mut found } else { &mut before }) = probe;
    }
    Ok(found)
}

fn with_end(part: HeadPart, end: i64) -> Result<(HeadPart, i64), CompactionError> {
    let last = slices::batches(&Payload::from_chunks(vec![part.batches.clone()])).last();
    let last = last.map(|batch| BatchHeader::parse(&batch)).transpose()?;
    Ok((part, last.map_or(end, |last| last.next_offset().min(end))))
}

/// Where the page or entry after the damaged one at `offset` begins.
fn damage_end(
    wal: &Wal,
    view: &PartitionView,
    section: &CleanSection,
    offset: i64,
) -> Result<i64, ReadError> {
    let next_in = |group| match wal.index_at_offset(group, Offset(offset as u64))? {
        Some(index) => Ok(wal.base_offset_at(group, index.next())?.map(|base| base.0 as i64)),
        None => Ok(None),
    };
    let Some(segment) = section.segments_from(offset).first() else {
        let end = view.high_watermark();
        return Ok(next_in(view.group.to_wal())?.unwrap_or(end));
    };
    match is_complete(wal, segment).then(|| next_in(segment.id.group())) {
        None | Some(Err(ReadError::Damaged { .. })) => Ok(segment.end),
        Some(next) => Ok(next?.unwrap_or(segment.end)),
    }
}

#[tokio::test]
async fn only_the_offsets_that_no_replica_can_read_are_dropped() {
    for end in [11, 12, 260, 99_999, 100_000] {
        let is_readable =
            |offset| std::future::ready(Ok::<_, ()>(offset >= end && !(510..70_000).contains(&offset)));
        assert_eq!(first_offset_where(10..100_000, is_readable).await, Ok(end));
    }
}
