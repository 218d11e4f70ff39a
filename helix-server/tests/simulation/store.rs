//! The store of tiered topics. It is slow, fails, loses responses, and finishes requests of dead nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path as Name;
use object_store::{
    CopyOptions, Error, GetOptions, GetRange, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::time::{Instant, sleep};

use crate::witness::{Path, Witness};

pub(crate) struct Mood {
    random: SmallRng,
    pub(crate) is_faulty: bool,
    pub(crate) down_until: Instant,
    /// For the next upload of a segment.
    pub(crate) delay: Option<Duration>,
}

#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) objects: Arc<InMemory>,
    pub(crate) mood: Arc<Mutex<Mood>>,
    witness: Arc<Witness>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

impl std::fmt::Display for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the simulated store")
    }
}

fn failure() -> Error {
    Error::Generic { store: "simulation", source: "no response".into() }
}

fn is_segment(name: &Name) -> bool {
    name.as_ref().contains("/segments/")
}

impl Store {
    pub(crate) fn new(seed: u64, witness: Arc<Witness>) -> Self {
        let mood = Mood {
            random: SmallRng::seed_from_u64(seed),
            is_faulty: false,
            down_until: Instant::now(),
            delay: None,
        };
        Self { objects: Arc::default(), mood: Arc::new(Mutex::new(mood)), witness }
    }

    pub(crate) async fn segments(&self) -> BTreeSet<Name> {
        let all: Vec<_> = self.objects.list(None).try_collect().await.expect("memory does not fail");
        all.into_iter().map(|it| it.location).filter(is_segment).collect()
    }

    /// The way of a request, or of its response.
    async fn travel(&self) -> Result<()> {
        let (ms, fails) = {
            let Mood { random, is_faulty, down_until, .. } = &mut *self.mood.lock();
            let (luck, long_ms) =
                (if *is_faulty { random.random_range(0..400) } else { 400 }, random.random_range(0..2000));
            if luck == 0 {
                *down_until = Instant::now() + Duration::from_millis(long_ms);
            }
            (
                if (6..14).contains(&luck) { long_ms } else { long_ms % 8 },
                luck < 8 || Instant::now() < *down_until,
            )
        };
        sleep(Duration::from_millis(ms)).await;
        if fails { Err(failure()) } else { Ok(()) }
    }

    async fn change<T: Send + 'static>(
        self,
        change: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let store = self.clone();
        let done = tokio::spawn(async move {
            store.travel().await?;
            change.await
        });
        // The sender may give up before the change happens.
        self.travel().await.inspect_err(|_| self.witness.reach(Path::StoreResponseLost))?;
        done.await?
    }
}

#[async_trait::async_trait]
impl ObjectStore for Store {
    async fn put_opts(&self, name: &Name, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let delay = self.mood.lock().delay.take_if(|_| is_segment(name));
        let (objects, name) = (Arc::clone(&self.objects), name.clone());
        self.clone()
            .change(async move {
                sleep(delay.unwrap_or_default()).await;
                objects.put_opts(&name, payload, options).await
            })
            .await
    }

    async fn get_opts(&self, name: &Name, options: GetOptions) -> Result<GetResult> {
        self.travel().await?;
        if matches!(&options.range, Some(GetRange::Bounded(range)) if range.start == 0) {
            self.witness.reach(Path::ReadFromStore);
        }
        self.objects.get_opts(name, options).await
    }

    fn delete_stream(&self, names: BoxStream<'static, Result<Name>>) -> BoxStream<'static, Result<Name>> {
        let store = self.clone();
        let delete = self.clone().change(async move {
            let names: Vec<Name> = names.try_collect().await?;
            for name in &names {
                store.objects.delete(name).await?;
                if is_segment(name) && store.mood.lock().is_faulty {
                    store.witness.reach(Path::SweptUnderFaults);
                }
            }
            Ok(stream::iter(names).map(Ok))
        });
        stream::once(delete).try_flatten().boxed()
    }

    fn list(&self, prefix: Option<&Name>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (store, prefix) = (self.clone(), prefix.cloned());
        stream::once(async move { store.travel().await.map(|()| store.objects.list(prefix.as_ref())) })
            .try_flatten()
            .boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Name>) -> Result<ListResult> {
        self.travel().await?;
        self.objects.list_with_delimiter(prefix).await
    }

    async fn put_multipart_opts(&self, _: &Name, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Err(failure())
    }

    async fn copy_opts(&self, _: &Name, _: &Name, _: CopyOptions) -> Result<()> {
        Err(failure())
    }
}
