//! A node's requests to the store. They run on threads of their own, so that neither signing 32 MiB nor a
//! folder that hangs delays a client.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use helix_platform::budget::Budget;
use helix_platform::env::Env;
use helix_platform::ids::ClusterId;
use helix_platform::store::{Store, StoreError};
use helix_raft::GroupId;
use helix_wal::Payload;
use object_store::PutMode;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{Instant, timeout_at};

use super::members::Members;
use super::object::{self, MAX_FOOTER_BYTES, Page};
use crate::controller::image::ClusterImage;
use crate::controller::image::attachments::Folder;
use crate::partition::tier::segments::Segment;

pub const NO_STORE: &str = "this node has no store: start it with --remote-store";
/// A request that takes longer is reported, and continues.
pub const PATIENCE: Duration = Duration::from_secs(10);
pub(super) const SLOW: &str = "the store takes over 10 s to answer: check it, and the network";
pub(super) const HOLE: &str = "this replica lacks a segment in its list: move it to another node";
const MAX_REQUESTS: usize = 128;

/// Never dropped, because that would wait for a thread that hangs.
static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(threads())
        .max_blocking_threads(16)
        .thread_name("helix-store")
        .enable_all()
        .build()
});

/// A quarter of the cores.
pub(super) fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(4))
}

pub struct Remote {
    env: Env,
    url: Option<String>,
    /// The folder with this cluster's objects.
    pub cluster: ClusterId,
    image: Arc<ArcSwap<ClusterImage>>,
    /// Opened on demand: a start doesn't need it.
    store: OnceLock<Arc<Store>>,
    turns: Budget,
    pub(super) requests: AtomicU64,
    /// A request has failed since the last probe.
    pub(super) has_failed: AtomicBool,
    /// A segment that a client could not get. Rights or keys may differ from those of the token.
    pub(super) unread: Mutex<Option<String>>,
}

/// What to do about a missing or damaged object.
pub(super) fn advice(lost: &StoreError, segment: &Segment) -> String {
    format!(
        "{lost}: check that all nodes have the same store, and that it is mounted. If the object is lost, put it back, \
         or give up ALL records before offset {} with `topics delete-records`",
        segment.end
    )
}

/// Waits for work, and calls `report` if that is slow.
pub async fn watched<T>(work: impl Future<Output = T>, report: impl FnOnce(String)) -> T {
    let mut work = std::pin::pin!(work);
    if let Ok(done) = tokio::time::timeout(PATIENCE, &mut work).await {
        return done;
    }
    report(SLOW.to_owned());
    work.await
}

impl Remote {
    pub fn new(
        env: Env,
        url: Option<String>,
        cluster: ClusterId,
        image: Arc<ArcSwap<ClusterImage>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            env,
            url,
            cluster,
            store: OnceLock::new(),
            turns: Budget::new(MAX_REQUESTS),
            requests: 0.into(),
            has_failed: false.into(),
            unread: Mutex::default(),
            image,
        })
    }

    pub const fn exists(&self) -> bool {
        self.url.is_some()
    }

    fn open(&self) -> Result<Arc<Store>, String> {
        if let Some(store) = self.store.get() {
            return Ok(Arc::clone(store));
        }
        let url = self.url.as_deref().ok_or(NO_STORE)?;
        let store = self
            .env
            .platform()
            .store()
            .map_or_else(|| Store::open(url), |it| Ok(Store::simulated(url, it)))?;
        // Earlier releases left history open, also that of clusters which no longer write.
        store.close_folders(is_of_cluster);
        Ok(Arc::clone(self.store.get_or_init(|| Arc::new(store))))
    }

    pub async fn call<T, F>(
        self: &Arc<Self>,
        request: impl FnOnce(Arc<Store>) -> F + Send + 'static,
    ) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        let turn = self.turns.acquire(1).await;
        self.requests.fetch_add(1, Ordering::Relaxed);
        let outcome = self.run(turn, request).await;
        outcome.inspect_err(|_| self.has_failed.store(true, Ordering::Relaxed))
    }

    /// Like [`Self::call`], for a request that producers wait for. It takes no turn, so neither it nor the
    /// readers of history starve each other. After `limit` it is cancelled, and the result is `None`.
    pub(super) async fn call_within<T, F>(
        self: &Arc<Self>,
        limit: Duration,
        request: impl FnOnce(Arc<Store>) -> F + Send + 'static,
    ) -> Option<Result<T, StoreError>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        let until = Instant::now() + limit;
        let limited = move |store| async move { timeout_at(until, request(store)).await.ok().transpose() };
        // The store's threads may all be blocked, and then miss the limit.
        timeout_at(until, self.run((), limited)).await.ok()?.transpose()
    }

    /// Runs a request on the store's threads. It holds `turn` until it ends, even if its caller goes away.
    async fn run<T, F>(
        self: &Arc<Self>,
        turn: impl Send + 'static,
        request: impl FnOnce(Arc<Store>) -> F + Send + 'static,
    ) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        let runtime = match self.env.is_simulated() {
            true => Handle::current(),
            false => {
                RUNTIME.as_ref().map_err(|error| StoreError::Failed(error.to_string()))?.handle().clone()
            }
        };
        let remote = Arc::clone(self);
        let task = self.env.spawn_on(&runtime, async move {
            let _turn = turn;
            request(remote.open().map_err(StoreError::Failed)?).await
        });
        task.await.map_err(|error| StoreError::Failed(error.to_string()))?
    }

    pub const fn own_folder(&self, group: GroupId) -> Folder {
        Folder { cluster: self.cluster, group }
    }

    /// Attached segments stay where they were uploaded.
    pub(super) fn folder(&self, group: GroupId, segment: &Segment) -> Folder {
        let origin = || self.image.load().attachments().get(&group)?.folder_of(segment.end);
        segment.is_attached().then(origin).flatten().unwrap_or(self.own_folder(group))
    }

    pub(super) fn name(&self, group: GroupId, segment: &Segment) -> String {
        object::name(self.folder(group, segment), segment)
    }

    pub async fn members(self: &Arc<Self>, cluster: ClusterId) -> Result<Members, StoreError> {
        self.call(move |store| async move { Members::read(&store, cluster).await }).await
    }

    pub async fn names(self: &Arc<Self>, folder: String) -> Result<Vec<String>, StoreError> {
        self.call(|store| async move { store.names(&folder).await }).await
    }

    pub async fn put(self: &Arc<Self>, name: String, chunks: Vec<Bytes>) -> Result<(), StoreError> {
        self.call(|store| async move { store.put(&name, chunks, PutMode::Overwrite).await }).await
    }

    pub(super) async fn footer(
        self: Arc<Self>,
        group: GroupId,
        segment: Segment,
    ) -> Result<Arc<[Page]>, StoreError> {
        let (name, range) = (self.name(group, &segment), segment.bytes..segment.bytes + MAX_FOOTER_BYTES);
        self.call(move |store| async move {
            Ok(object::pages(&name, &segment, &store.get(&name, Some(range)).await?)?.into())
        })
        .await
    }

    pub(super) async fn page(
        self: Arc<Self>,
        group: GroupId,
        segment: Segment,
        page: Page,
    ) -> Result<Payload, StoreError> {
        let name = self.name(group, &segment);
        self.call(move |store| async move {
            let batches = page.check(&name, store.get(&name, Some(page.bytes.clone())).await?)?;
            Ok(if segment.is_attached() { object::without_epochs(&batches) } else { batches })
        })
        .await
    }
}

/// A foreign folder may have a name that looks like an id.
fn is_of_cluster(folder: &std::path::Path) -> bool {
    let id = folder.file_name().and_then(|name| name.to_str()?.parse::<ClusterId>().ok());
    id.is_some() && folder.join("members").is_dir()
}

/// Tries the store. Blocks.
pub fn check(env: &Env, url: &str) -> Result<(), String> {
    let (store, folder) = (Store::open(url)?, format!("check-{:016x}", env.random_u64()));
    Ok(RUNTIME.as_ref().map_err(ToString::to_string)?.block_on(store.probe(&folder))?)
}
