//! Regroups the directories of sealed segments by group. What exceeds the memory waits in a temporary file.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::resolve::{Candidates, SegmentView};
use crate::disk::{Disk, DiskFile, is_out_of_space};
use crate::entry_index::StateRef;
use crate::format::fields::{Fields, damaged, end_block, put};
use crate::options::WalOptions;
use crate::paging::catalog::TEMPORARY_NAME;
use crate::range::Range;
use crate::types::GroupId;

/// During a start, the memory of requests and of the other caches is unused.
const BUDGETS: u64 = 4;

pub(super) struct ByGroup<'a> {
    disk: &'a dyn Disk,
    pub(super) in_memory: BTreeMap<GroupId, Candidates>,
    records: usize,
    max_records: usize,
    file: Option<Arc<dyn DiskFile>>,
    end: u64,
    /// Position and length of each group's last block, which begins with those of the one before it.
    last_blocks: BTreeMap<GroupId, [u64; 2]>,
}

impl<'a> ByGroup<'a> {
    pub(super) fn new(disk: &'a dyn Disk, options: &WalOptions) -> Self {
        let max_records = (options.footer_cache_bytes / size_of::<Range>() as u64 * BUDGETS) as usize;
        Self {
            disk,
            in_memory: BTreeMap::new(),
            records: 0,
            max_records,
            file: None,
            end: 0,
            last_blocks: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, segment: &SegmentView) -> io::Result<()> {
        segment.add_to(&mut self.in_memory);
        self.records += segment.runs.len() + segment.states.len();
        if self.records <= self.max_records {
            return Ok(());
        }
        match self.spill() {
            Err(error) if is_out_of_space(&error) => {
                tracing::warn!(
                    "the disk has no room to rebuild the index, so this start needs more memory; free some space if it fails"
                );
                self.max_records = usize::MAX;
                Ok(())
            }
            other => other,
        }
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(self.disk.create(TEMPORARY_NAME, 0)?),
        };
        for (group, Candidates { runs, states, .. }) in &mut self.in_memory {
            if runs.is_empty() && states.is_empty() {
                continue;
            }
            let (mut block, [position, len]) =
                (Vec::new(), self.last_blocks.get(group).copied().unwrap_or_default());
            put(&mut block, &[position, len, runs.len() as u64]);
            runs.iter().for_each(|(range, _)| range.encode(&mut block));
            put(&mut block, &[states.len() as u64]);
            states.iter().for_each(|state| state.encode(&mut block));
            end_block(&mut block, 0, self.end);
            file.write_at(&block, self.end)?;
            self.last_blocks.insert(*group, [self.end, block.len() as u64]);
            self.end += block.len() as u64;
            (*runs, *states) = Default::default();
        }
        self.records = 0;
        Ok(())
    }

    pub(super) fn get(&self, group: GroupId) -> io::Result<Candidates> {
        let mut found = self.in_memory.get(&group).cloned().unwrap_or_default();
        let mut next = self.last_blocks.get(&group).copied().unwrap_or_default();
        while let (Some(file), [position, len @ (1..)]) = (&self.file, next) {
            next =
                decode(&file.read_new(len as usize, position)?, position, &mut found).ok_or_else(damaged)?;
        }
        Ok(found)
    }
}

fn decode(block: &[u8], position: u64, found: &mut Candidates) -> Option<[u64; 2]> {
    let mut fields = Fields::of(block, position)?;
    let before = [fields.number()?, fields.number()?];
    found.runs.append(&mut fields.list(|it| Some((Range::decode(it)?, false)))?);
    found.states.append(&mut fields.list(StateRef::decode)?);
    Some(before)
}
