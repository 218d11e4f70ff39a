//! Holds idle producers in immutable pages, in the order of their ids.
//!
//! A page has the bytes of a checkpoint, so a checkpoint shares it instead of encoding its producers. A change
//! writes only the pages that it concerns.

use std::sync::Arc;

use bytes::Bytes;

use super::packed::PackedProducer;

/// A lookup reads through one page, and a change copies it.
const PAGE_PRODUCERS: usize = 128;

#[derive(Debug, Clone, Default)]
pub(super) struct Pages(Vec<Arc<Page>>);

/// Some producers, and what lets a search skip them.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) bytes: Bytes,
    /// When each producer was last active.
    active_ms: Box<[i64]>,
    first_id: i64,
    last_id: i64,
    pub(super) earliest_active_ms: i64,
    /// The earliest timestamp among the producers' last batches, of those that have one.
    pub(super) earliest_timestamp_ms: Option<i64>,
    first_base_offset: Option<i64>,
    last_base_offset: Option<i64>,
    has_later_epochs: bool,
}

impl Page {
    /// As few pages as hold these producers, about equally full.
    fn all_of(producers: &[PackedProducer<'_>]) -> Vec<Arc<Self>> {
        let pages = producers.len().div_ceil(PAGE_PRODUCERS).max(1);
        producers.chunks(producers.len().div_ceil(pages).max(1)).map(Self::of).map(Arc::new).collect()
    }

    fn of(producers: &[PackedProducer<'_>]) -> Self {
        let mut bytes = Vec::with_capacity(producers.iter().map(PackedProducer::encoded_bytes).sum());
        producers.iter().for_each(|producer| producer.write(&mut bytes));
        let active_ms: Box<[i64]> = producers.iter().map(|producer| producer.last_active_ms).collect();
        let last_batches = || producers.iter().filter_map(PackedProducer::last_batch);
        Self {
            bytes: bytes.into(),
            first_id: producers[0].id,
            last_id: producers[producers.len() - 1].id,
            earliest_active_ms: active_ms.iter().copied().fold(i64::MAX, i64::min),
            earliest_timestamp_ms: last_batches().map(|it| it.timestamp_ms).filter(|ms| *ms >= 0).min(),
            has_later_epochs: producers.iter().any(|producer| producer.epoch > 0),
            first_base_offset: producers.iter().filter_map(|it| Some(it.first_batch()?.base_offset)).min(),
            last_base_offset: last_batches().map(|batch| batch.base_offset).max(),
            active_ms,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.active_ms.len()
    }

    pub(super) fn producers(&self) -> impl Iterator<Item = PackedProducer<'_>> {
        let mut rest = &self.bytes[..];
        let read = move |active_ms: &i64| PackedProducer::read(&mut rest, *active_ms);
        self.active_ms.iter().map(read).map(|it| it.expect("a page has only producers that it has written"))
    }
}

impl Pages {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Page> {
        self.0.iter().map(Arc::as_ref)
    }

    pub(super) fn get(&self, id: i64) -> Option<PackedProducer<'_>> {
        let page = self.0.get(self.place_of(id)).filter(|page| page.first_id <= id)?;
        page.producers().find(|producer| producer.id >= id).filter(|producer| producer.id == id)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.iter().map(|page| size_of::<Page>() + page.bytes.len() + size_of_val(&*page.active_ms)).sum()
    }

    /// Adds or replaces these producers, whose ids ascend.
    pub(super) fn insert(&mut self, mut producers: &[PackedProducer<'_>]) {
        while let Some(first) = producers.first() {
            let place = self.place_of(first.id).min(self.0.len().saturating_sub(1));
            let is_last = place + 1 >= self.0.len();
            let count = producers.partition_point(|it| is_last || it.id <= self.0[place].last_id);
            let (these, later) = producers.split_at(count);
            let replaced = place..self.0.len().min(place + 1);
            let present = self.0[replaced.clone()].iter().flat_map(|page| page.producers());
            let mut merged = Vec::from_iter(these.iter().cloned().chain(present));
            // The sort is stable, so the new state of a producer comes first, and stays.
            merged.sort_by_key(|producer| producer.id);
            merged.dedup_by_key(|producer| producer.id);
            let pages = Page::all_of(&merged);
            self.0.splice(replaced, pages);
            producers = later;
        }
    }

    /// Removes the producers with these ids, which ascend.
    pub(super) fn remove(&mut self, ids: &[i64]) {
        let first_from = |id| ids.get(ids.partition_point(|it| *it < id));
        self.rewrite(
            |page| first_from(page.first_id).is_some_and(|id| *id <= page.last_id),
            |producer| ids.binary_search(&producer.id).is_err().then_some(producer),
        );
    }

    /// Applies [`PackedProducer::before`] to all.
    pub(super) fn cut_at(&mut self, offset: i64) {
        self.0.retain(|page| page.has_later_epochs || page.first_base_offset.is_some_and(|it| it < offset));
        self.rewrite(|page| page.last_base_offset >= Some(offset), |producer| producer.before(offset));
    }

    /// The first page that may have this id.
    fn place_of(&self, id: i64) -> usize {
        self.0.partition_point(|page| page.last_id < id)
    }

    fn rewrite(
        &mut self,
        is_concerned: impl Fn(&Page) -> bool,
        change: impl Fn(PackedProducer<'_>) -> Option<PackedProducer<'_>>,
    ) {
        self.0.retain_mut(|page| {
            if !is_concerned(page) {
                return true;
            }
            let left = Vec::from_iter(page.producers().filter_map(&change));
            if left.is_empty() {
                return false;
            }
            *page = Arc::new(Page::of(&left));
            true
        });
    }
}
