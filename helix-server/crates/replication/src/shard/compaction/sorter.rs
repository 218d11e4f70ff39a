//! Sorts any number of items in bounded memory. What does not fit goes to a temporary file, in sorted runs.
//!
//! An item is a few numbers. Of items that agree in their first two, only the largest stays.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use bytes::{Buf, BufMut};
use helix_kafka::varint;
use helix_wal::{ImportError, Scratch, Wal};

/// The items in a block of the file, unless memory is tiny.
const BLOCK_ITEMS: std::ops::RangeInclusive<usize> = 256..=4096;
/// Blocks get small rather than that fewer runs are merged at once: each further merge copies all items.
const WANTED_BLOCKS: usize = 1024;
/// Memory holds at least this many blocks, so that at least as many runs are merged at once.
const MIN_BLOCKS: usize = 8;

fn is_same<const N: usize>(one: &[u64; N], other: &[u64; N]) -> bool {
    one[..N.min(2)] == other[..N.min(2)]
}

/// Each first number is stored as the difference to the one before it, seven bits in a byte. So an offset
/// mostly takes one byte.
fn encode<const N: usize>(items: &[[u64; N]]) -> Vec<u8> {
    let (mut block, mut before) = (Vec::new(), 0);
    for item in items {
        varint::put_u64(&mut block, item[0] - std::mem::replace(&mut before, item[0]));
        item[1..].iter().for_each(|number| block.put_u64_le(*number));
    }
    block
}

/// The block's checksum has been verified.
fn decode<const N: usize>(mut block: &[u8]) -> Vec<[u64; N]> {
    let (mut items, mut first) = (Vec::new(), 0);
    while let Some(difference) = varint::take_u64(&mut block) {
        first += difference;
        items.push(std::array::from_fn(|place| if place == 0 { first } else { block.get_u64_le() }));
    }
    items
}

/// Sorted items: some in memory, and the others in the file.
#[derive(Default)]
struct Run<const N: usize> {
    loaded: std::vec::IntoIter<[u64; N]>,
    position: u64,
    /// The sizes of its blocks from there on.
    unloaded_bytes: VecDeque<usize>,
}

/// Takes items in any order. All calls may block on the disk.
pub(super) struct Sorter<const N: usize> {
    wal: Wal,
    items: Vec<[u64; N]>,
    capacity: usize,
    block_items: usize,
    is_sparing: bool,
    file: Option<Scratch>,
    runs: Vec<Run<N>>,
}

impl<const N: usize> Sorter<N> {
    /// A sorter that keeps up to `capacity` items in memory.
    pub(super) fn new(wal: &Wal, capacity: usize) -> Self {
        let capacity = capacity.max(MIN_BLOCKS);
        let block_items = (capacity / WANTED_BLOCKS)
            .clamp(*BLOCK_ITEMS.start(), *BLOCK_ITEMS.end())
            .min(capacity / MIN_BLOCKS);
        Self {
            wal: wal.clone(),
            items: Vec::new(),
            is_sparing: false,
            capacity,
            block_items,
            file: None,
            runs: Vec::new(),
        }
    }

    /// Limits the sorter's file to half of the free space, which leaves the rest to the log.
    pub(super) fn sparing(self) -> Self {
        Self { is_sparing: true, ..self }
    }

    pub(super) fn push(&mut self, item: [u64; N]) -> Result<(), ImportError> {
        if self.items.len() == self.capacity {
            self.sort();
            // With few keys, most items have just gone.
            if self.items.len() > self.capacity / 2 {
                self.spill()?;
            }
        }
        // Growing in steps would need the memory twice. Pages that are never written take none.
        self.items.reserve_exact(self.capacity - self.items.len());
        self.items.push(item);
        Ok(())
    }

    fn sort(&mut self) {
        self.items.sort_unstable();
        self.items.dedup_by(|later, kept| {
            let is_same = is_same(later, kept);
            if is_same {
                *kept = *later;
            }
            is_same
        });
    }

    /// Moves the sorted items to the file. If memory could not hold a block of each run, they become one run.
    fn spill(&mut self) -> Result<(), ImportError> {
        let mut items = std::mem::take(&mut self.items).into_iter();
        self.write_run(|| Ok(items.next()))?;
        drop(items);
        if self.runs.len() >= self.capacity / self.block_items {
            let mut merged = self.merge()?;
            self.write_run(|| merged.next())?;
        }
        Ok(())
    }

    fn write_run(
        &mut self,
        mut next: impl FnMut() -> Result<Option<[u64; N]>, ImportError>,
    ) -> Result<(), ImportError> {
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(self.wal.scratch()?),
        };
        let mut run = Run { position: file.end(), ..Run::default() };
        loop {
            let items = std::iter::from_fn(|| next().transpose())
                .take(self.block_items)
                .collect::<Result<Vec<_>, _>>()?;
            if items.is_empty() {
                break;
            }
            if self.is_sparing && file.end() > self.wal.disk_space()?.free_bytes {
                return Err(ImportError::DiskFull);
            }
            let block = encode(&items);
            file.append(&block)?;
            run.unloaded_bytes.push_back(block.len());
        }
        self.runs.push(run);
        Ok(())
    }

    fn merge(&mut self) -> Result<Sorted<N>, ImportError> {
        let (file, runs) = (self.file.take(), std::mem::take(&mut self.runs));
        let mut sorted = Sorted { file, runs, firsts: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|number| sorted.advance(number))?;
        Ok(sorted)
    }

    /// All items, in order. The sorter is empty afterwards.
    pub(super) fn finish(&mut self) -> Result<Sorted<N>, ImportError> {
        self.sort();
        if self.file.is_some() {
            self.spill()?;
        } else {
            self.runs.push(Run { loaded: std::mem::take(&mut self.items).into_iter(), ..Run::default() });
        }
        self.merge()
    }
}

/// Returns items in order. All calls may block on the disk.
pub(super) struct Sorted<const N: usize> {
    file: Option<Scratch>,
    runs: Vec<Run<N>>,
    /// The next item of each run, with the run's number.
    firsts: BinaryHeap<Reverse<([u64; N], usize)>>,
}

impl<const N: usize> Sorted<N> {
    fn advance(&mut self, number: usize) -> Result<(), ImportError> {
        let run = &mut self.runs[number];
        if let Some(file) = self.file.as_ref().filter(|_| run.loaded.len() == 0)
            && let Some(bytes) = run.unloaded_bytes.pop_front()
        {
            run.loaded = decode(&file.read(&mut run.position, bytes)?).into_iter();
        }
        self.firsts.extend(run.loaded.next().map(|item| Reverse((item, number))));
        Ok(())
    }

    /// The smallest item. Another one may still replace it.
    pub(super) fn peek(&self) -> Option<[u64; N]> {
        self.firsts.peek().map(|Reverse((item, _))| *item)
    }

    pub(super) fn next(&mut self) -> Result<Option<[u64; N]>, ImportError> {
        while let Some(Reverse((item, number))) = self.firsts.pop() {
            self.advance(number)?;
            if !self.peek().is_some_and(|next| is_same(&item, &next)) {
                return Ok(Some(item));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use helix_wal::WalOptions;
    use helix_wal::disk::{Disk, FaultyDisk};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_largest_item_of_each_key_comes_out_in_order_with_any_memory(
            items in prop::collection::vec([0..10_u64, 0..30_u64, 0..u64::MAX], 0..600),
            capacity in prop::sample::select(vec![0, 9, 50, 1000]),
        ) {
            let disk = FaultyDisk::new(1);
            let options = WalOptions { segment_bytes: 4096, ..WalOptions::default() };
            let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
            let mut sorter = Sorter::new(&wal, capacity);
            let mut largest = BTreeMap::new();
            for item in items {
                sorter.push(item).unwrap();
                prop_assert!(sorter.items.capacity() <= sorter.capacity);
                prop_assert!(sorter.runs.len() * sorter.block_items <= sorter.capacity);
                largest.entry([item[0], item[1]]).and_modify(|known| *known = item.max(*known)).or_insert(item);
            }
            let mut sorted = sorter.finish().unwrap();
            prop_assert!(std::iter::from_fn(|| sorted.next().unwrap()).eq(largest.into_values()));
            drop(sorted);
            prop_assert!(!disk.list().unwrap().iter().any(|name| name.ends_with(".tmp")));
        }
    }
}
