//! A value for each of some offsets. Work and memory follow the number of runs, however long they are. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

pub(super) const ALL: Range<i64> = 0..i64::MAX;

#[derive(Debug)]
pub(super) struct Runs<T> {
    /// By its end, the start and the value of each.
    all: BTreeMap<i64, (i64, T)>,
    offsets: i64,
}

impl<T> Default for Runs<T> {
    fn default() -> Self {
        Self { all: BTreeMap::new(), offsets: 0 }
    }
}

impl<T: Clone + PartialEq> Runs<T> {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) const fn offsets(&self) -> i64 {
        self.offsets
    }

    /// The parts of runs within these offsets.
    pub(super) fn within(&self, Range { start, end }: Range<i64>) -> impl Iterator<Item = (Range<i64>, &T)> {
        let later = self.all.range(start.saturating_add(1)..);
        later
            .map(move |(to, (from, value))| (start.max(*from)..end.min(*to), value))
            .take_while(|(it, _)| !it.is_empty())
    }

    /// Removes and returns those parts that `is_wanted` accepts.
    pub(super) fn take(
        &mut self,
        offsets: Range<i64>,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Vec<(Range<i64>, T)> {
        let taken = Vec::from_iter(
            self.within(offsets).filter(|(_, it)| is_wanted(it)).map(|(part, it)| (part, it.clone())),
        );
        for (part, value) in &taken {
            let Some((&end, &(start, _))) = self.all.range(part.end..).next() else { continue };
            self.all.remove(&end);
            let rests = [start..part.start, part.end..end].into_iter().filter(|rest| !rest.is_empty());
            self.all.extend(rests.map(|rest| (rest.end, (rest.start, value.clone()))));
            self.offsets -= part.end - part.start;
        }
        taken
    }

    /// Adds offsets that have no value.
    pub(super) fn put(&mut self, Range { mut start, end }: Range<i64>, value: T) {
        if start >= end {
            return;
        }
        self.offsets += end - start;
        if let Some(&(earlier, _)) = self.all.get(&start).filter(|(_, before)| *before == value) {
            self.all.remove(&std::mem::replace(&mut start, earlier));
        }
        self.all.insert(end, (start, value));
    }
}
