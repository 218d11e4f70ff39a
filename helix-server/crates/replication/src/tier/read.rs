//! Reads segments. A read never waits: it begins the loads that it needs, and their ends wake the partition's
//! readers.

use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use helix_platform::budget::Budget;
use helix_platform::env::Env;
use helix_platform::log_limit::LogLimit;
use helix_platform::store::StoreError;
use helix_wal::Payload;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

pub use super::cache::Loaded;
use super::cache::{Cache, Key, RESERVED};
use super::object::Page;
use super::remote::{HOLE, NO_STORE, Remote, advice};
use crate::partition::reader::slices::{self, Slice};
use crate::partition::tier::segments::Segment;
use crate::partition::view::PartitionView;

/// Each page that a reader finishes doubles how many are loaded ahead, up to this.
const MAX_PAGES_AHEAD: usize = 32;
/// Other consumers of the same records may come within this time.
const KEPT: Duration = Duration::from_secs(10);

/// A fetch loads so many partitions from the store at a time, so that other consumers get their turn.
pub const MAX_LOADS: usize = 32;
/// A reader that returns within this time finds its page, however busy the cache is.
pub const PICKUP: Duration = Duration::from_millis(RESERVED.as_millis() as u64 / 2);

const ROOM_CHECK: Duration = Duration::from_millis(2);

type Shared<T> = Arc<Mutex<Cache<T>>>;

pub struct Reader {
    env: Env,
    remote: Arc<Remote>,
    footers: Shared<Arc<[Page]>>,
    /// Each with the number of pages that were loaded ahead together with it.
    pages: Shared<(Payload, usize)>,
    /// Loads get their room in turn.
    queue: Budget,
    log: LogLimit,
}

impl Reader {
    pub fn new(env: Env, remote: Arc<Remote>, memory_bytes: usize) -> Self {
        let footers = Arc::new(Mutex::new(Cache::new(memory_bytes / 8)));
        Self {
            env,
            remote,
            footers,
            pages: Arc::new(Mutex::new(Cache::new(memory_bytes / 8 * 7))),
            queue: Budget::new(1),
            log: LogLimit::default(),
        }
    }

    /// The batches from `offset` on, as far as they are loaded.
    pub fn read(
        &self,
        view: &Arc<PartitionView>,
        mut offset: i64,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Loaded<Slice> {
        let (mut out, mut pages_ahead) = (Slice::default(), 0);
        let mut found = ready!(self.wanted_page(view, offset))?;
        loop {
            let has_room = slices::take_batches(&found.batches, offset, max_bytes, at_least_one, &mut out);
            // The page of a gap must stay until the one after it has arrived.
            if let Some(end) = out.lone_gap_end(offset).filter(|end| view.segments().at(*end).is_some()) {
                (out, offset) = (Slice::default(), end);
                found = ready!(self.wanted_page(view, offset))?;
                continue;
            }
            if out.cut {
                self.pages.lock().release(found.key, Instant::now());
                break;
            }
            self.pages.lock().finish(found.key, Instant::now());
            (offset, pages_ahead) =
                (found.end, (2 * found.pages_ahead.max(pages_ahead)).clamp(2, MAX_PAGES_AHEAD));
            match self.page_at(view, offset, pages_ahead) {
                Poll::Ready(Ok(next)) if has_room => found = next,
                _ => break,
            }
        }
        self.read_ahead(view, offset, pages_ahead);
        Poll::Ready(Ok(Slice { cut: true, ..out }))
    }

    /// Waits for the pages at these offsets. Once the first has come, the others must not cost it its place.
    pub(super) async fn load(&self, mut wanted: Vec<(&Arc<PartitionView>, i64)>, mut deadline: Instant) {
        let changed = Arc::new(Notify::new());
        let _watches = Vec::from_iter(wanted.iter().map(|(view, _)| view.watch(&changed)));
        let mut first = None;
        loop {
            wanted.retain(|(view, offset)| self.wanted_page(view, *offset).is_pending());
            let Some((view, _)) = wanted.first() else { return };
            if *first.get_or_insert(view.group) != view.group {
                deadline = deadline.min(Instant::now() + PICKUP);
            }
            if Instant::now() >= deadline || timeout_at(deadline, changed.notified()).await.is_err() {
                return;
            }
        }
    }

    /// The page with this offset, for a reader that needs no other.
    pub fn single_page(&self, view: &Arc<PartitionView>, offset: i64) -> Loaded<Payload> {
        let found = ready!(self.wanted_page(view, offset))?;
        self.pages.lock().finish(found.key, Instant::now());
        Poll::Ready(Ok(found.batches))
    }

    pub fn pages_of(&self, view: &Arc<PartitionView>, segment: Segment) -> Loaded<Arc<[Page]>> {
        self.footer(view, segment, false)
            .map_err(|error| self.noted(view, segment.start.max(view.log_start()), error))
    }

    /// Ends the report of an error once its records are readable, or deleted.
    pub(super) fn retry_failed(&self, view: &Arc<PartitionView>) {
        let Some(offset) = view.tier_status().read_error.as_ref().map(|it| it.0) else { return };
        if offset < view.log_start() || matches!(self.single_page(view, offset), Poll::Ready(Ok(_))) {
            view.tier_status().read_error = None;
        }
    }

    pub(super) fn forget_unused(&self) {
        if let Some(before) = Instant::now().checked_sub(KEPT) {
            self.footers.lock().evict(0, before);
            self.pages.lock().evict(0, before);
        }
    }

    fn wanted_page(&self, view: &Arc<PartitionView>, offset: i64) -> Loaded<Found> {
        self.page_at(view, offset, 0).map_err(|error| self.noted(view, offset, error))
    }

    fn noted(&self, view: &PartitionView, offset: i64, error: StoreError) -> StoreError {
        let why = match (&error, view.segments().at(offset)) {
            (StoreError::Lost { .. }, Some(it)) => advice(&error, &it),
            (StoreError::Failed(_), Some(it)) => {
                *self.remote.unread.lock() = Some(self.remote.name(view.group, &it));
                error.to_string()
            }
            _ => error.to_string(),
        };
        if offset >= view.log_start()
            && view.tier_status().read_error.replace((offset, why.clone())).is_none()
            && self.log.admit().is_some()
        {
            tracing::warn!(group = %view.group, offset, "can't read from the store: {why}");
        }
        error
    }

    fn read_ahead(&self, view: &Arc<PartitionView>, mut offset: i64, count: usize) {
        let (segments, mut left) = (Vec::from_iter(view.segments().after(offset).take(count)), count);
        for segment in segments {
            // A footer comes one segment before its pages.
            let footer = self.footer(view, segment, true);
            if left == 0 {
                return;
            }
            let Poll::Ready(Ok(pages)) = footer else {
                left = left.saturating_sub(1 + (segment.bytes >> 20) as usize);
                continue;
            };
            for number in (pages.partition_point(|it| it.end <= offset)..pages.len()).take(left) {
                let _is_loaded = self.page(view, segment, (number, &pages[number]), count);
                left -= 1;
            }
            offset = segment.end;
        }
    }

    fn page_at(&self, view: &Arc<PartitionView>, offset: i64, pages_ahead: usize) -> Loaded<Found> {
        let unlisted = || StoreError::Failed(HOLE.to_owned());
        let segment = view.segments().at(offset).ok_or_else(unlisted)?;
        let pages = ready!(self.footer(view, segment, pages_ahead > 0))?;
        let number = pages.partition_point(|it| it.end <= offset);
        self.page(view, segment, (number, &pages[number]), pages_ahead)
    }

    fn footer(&self, view: &Arc<PartitionView>, segment: Segment, is_ahead: bool) -> Loaded<Arc<[Page]>> {
        if !self.remote.exists() {
            return Poll::Ready(Err(StoreError::Failed(NO_STORE.to_owned())));
        }
        let load = || Arc::clone(&self.remote).footer(view.group, segment);
        self.cached(&self.footers, view, ((view.group, segment.end, segment.id, 0), 0), is_ahead, load)
    }

    fn page(
        &self,
        view: &Arc<PartitionView>,
        segment: Segment,
        (number, page): (usize, &Page),
        pages_ahead: usize,
    ) -> Loaded<Found> {
        let (key, bytes) =
            ((view.group, segment.end, segment.id, number), (page.bytes.end - page.bytes.start) as usize);
        let load = || {
            let loading = Arc::clone(&self.remote).page(view.group, segment, page.clone());
            async move { Ok((loading.await?, pages_ahead)) }
        };
        self.cached(&self.pages, view, (key, bytes), pages_ahead > 0, load)
            .map_ok(|(batches, pages_ahead)| Found { key, end: page.end, batches, pages_ahead })
    }

    fn cached<T, F>(
        &self,
        cache: &Shared<T>,
        view: &Arc<PartitionView>,
        (key, bytes): (Key, usize),
        is_ahead: bool,
        load: impl FnOnce() -> F,
    ) -> Loaded<T>
    where
        T: Clone + Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let now = Instant::now();
        if cache.lock().begin(key, bytes, is_ahead, now) {
            let (cache, view, loading) = (Arc::clone(cache), Arc::clone(view), load());
            let queue = self.queue.clone();
            self.env.spawn(async move {
                if !cache.lock().has_room(key) {
                    let _turn = queue.acquire(1).await;
                    while !cache.lock().make_room(key, bytes, Instant::now()) {
                        tokio::time::sleep(ROOM_CHECK).await;
                    }
                }
                let loaded = loading.await;
                cache.lock().fill(key, loaded, Instant::now());
                view.note_remote_change();
            });
        }
        cache.lock().get(key, now)
    }
}

struct Found {
    key: Key,
    end: i64,
    batches: Payload,
    pages_ahead: usize,
}
