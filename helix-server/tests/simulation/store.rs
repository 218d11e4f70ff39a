//! The store of tiered topics. It is slow, throttles, fails, loses responses, and finishes requests of dead
//! nodes. One node may see an empty mount point in its place. It also corrupts and loses shared objects.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use helix_raft::GroupId;
use object_store::memory::InMemory;
use object_store::path::Path as Name;
use object_store::{
    CopyOptions, Error, GetOptions, GetRange, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

use crate::network::Place;
use crate::witness::{Path, Witness};

/// What can be wrong with shared objects, on which no record depends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    Slow(Duration),
    Hangs,
    /// Only uploads of at least so many bytes hang.
    HangsFrom(usize),
    Fails,
    RefusesReads,
    Corrupts,
    Loses,
}

/// A time of trouble.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Spell {
    pub(crate) trouble: Trouble,
    /// The machine that has it; `None` for all.
    pub(crate) only: Option<Place>,
    pub(crate) until: Instant,
}

impl Spell {
    fn new(random: &mut SmallRng, place: Place) -> Self {
        use Trouble::{Corrupts, Fails, Hangs, HangsFrom, Loses, RefusesReads, Slow};
        let slow = Slow(Duration::from_millis(random.random_range(0..700)));
        let all = [slow, slow, Hangs, HangsFrom(300), Fails, RefusesReads, Corrupts, Loses];
        Self {
            trouble: *all.choose(random).expect("there are some"),
            only: random.random_bool(0.5).then_some(place),
            until: Instant::now() + Duration::from_millis(random.random_range(1..1500)),
        }
    }
}

pub(crate) struct Mood {
    random: SmallRng,
    pub(crate) is_faulty: bool,
    pub(crate) down_until: Instant,
    busy_until: Instant,
    /// Of every request.
    pub(crate) latency: Duration,
    pub(crate) is_mounted: bool,
    /// For the next upload of a segment.
    pub(crate) delay: Option<Duration>,
    pub(crate) spell: Option<Spell>,
}

#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) objects: Arc<InMemory>,
    /// The machine that makes the requests.
    place: Place,
    /// What this node sees unless the store `is_mounted`.
    mount_point: Option<Arc<InMemory>>,
    /// The key of this node may read everything else.
    pub(crate) denies_segments: bool,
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

fn failure(why: &str) -> Error {
    Error::Generic { store: "simulation", source: why.into() }
}

fn is_segment(name: &Name) -> bool {
    name.as_ref().contains("/segments/")
}

fn is_shared(name: &Name) -> bool {
    name.as_ref().contains("/shared/")
}

fn corrupt(result: &mut GetResult) {
    let GetResultPayload::Stream(chunks) = &mut result.payload else { unreachable!("memory has no files") };
    let change = |chunk: Bytes| chunk.iter().map(|byte| byte ^ 1).collect();
    *chunks = std::mem::replace(chunks, stream::empty().boxed()).map_ok(change).boxed();
}

/// The group of a segment, and the offset after it.
fn segment_of(name: &Name) -> Option<(GroupId, u64)> {
    let (group, file) = name.as_ref().split_once("/segments/")?.1.split_once('/')?;
    Some((GroupId(group.parse().ok()?), file.split_once('-')?.0.parse().ok()?))
}

/// The group of a description, and its log start.
fn described_start(name: &Name) -> Option<(GroupId, u64)> {
    let (group, file) = name.as_ref().split_once("/descriptions/")?.1.split_once('/')?;
    Some((GroupId(group.parse().ok()?), file.rsplit_once('-')?.1.parse().ok()?))
}

impl Store {
    pub(crate) fn new(seed: u64, witness: Arc<Witness>) -> Self {
        let mood = Mood {
            random: SmallRng::seed_from_u64(seed),
            is_faulty: false,
            down_until: Instant::now(),
            busy_until: Instant::now(),
            latency: Duration::from_millis(if seed % 5 == 1 { 50 } else { 0 }),
            is_mounted: true,
            delay: None,
            spell: None,
        };
        Self {
            objects: Arc::default(),
            place: 0,
            mount_point: None,
            denies_segments: false,
            mood: Arc::new(Mutex::new(mood)),
            witness,
        }
    }

    pub(crate) async fn segments(&self) -> BTreeSet<Name> {
        let all: Vec<_> = self.objects.list(None).try_collect().await.expect("memory does not fail");
        all.into_iter().map(|it| it.location).filter(is_segment).collect()
    }

    pub(crate) fn of_machine(&self, place: Place) -> Self {
        Self { place, ..self.clone() }
    }

    /// The store as a node sees it that lacks its mount for now.
    pub(crate) fn unmounted(&self) -> Self {
        self.mood.lock().is_mounted = false;
        Self { mount_point: Some(Arc::default()), ..self.clone() }
    }

    fn seen(&self) -> &Arc<InMemory> {
        self.mount_point.as_ref().filter(|_| !self.mood.lock().is_mounted).unwrap_or(&self.objects)
    }

    fn trouble(&self) -> Option<Trouble> {
        let mood = &mut *self.mood.lock();
        mood.spell.take_if(|spell| spell.until <= Instant::now());
        if mood.is_faulty && mood.spell.is_none() && mood.random.random_ratio(1, 60) {
            mood.spell = Some(Spell::new(&mut mood.random, self.place));
        }
        mood.spell.filter(|spell| spell.only.is_none_or(|place| place == self.place)).map(|it| it.trouble)
    }

    /// Delays or fails a request for a shared object. Returns the trouble that remains for a read.
    async fn endure(&self, name: &Name) -> Result<Option<Trouble>> {
        let trouble = is_shared(name).then(|| self.trouble()).flatten();
        match trouble {
            Some(Trouble::Slow(time)) => sleep(time).await,
            Some(Trouble::Hangs) => std::future::pending().await,
            Some(Trouble::Fails) => return Err(failure("500 InternalError")),
            _ => {}
        }
        Ok(trouble)
    }

    async fn get_shared(&self, name: &Name, options: GetOptions) -> Result<GetResult> {
        match self.endure(name).await? {
            Some(Trouble::RefusesReads) => Err(failure("403 AccessDenied")),
            Some(Trouble::Corrupts) => {
                let mut result = self.seen().get_opts(name, options).await?;
                corrupt(&mut result);
                Ok(result)
            }
            Some(Trouble::Loses) => Err(Error::NotFound { path: name.to_string(), source: "404".into() }),
            _ => self.seen().get_opts(name, options).await,
        }
    }

    /// The way of a request, or of its response.
    async fn travel(&self) -> Result<()> {
        let (time, outcome) = {
            let (mood, now) = (&mut *self.mood.lock(), Instant::now());
            let luck = if mood.is_faulty { mood.random.random_range(0..400) } else { 400 };
            let long = Duration::from_millis(mood.random.random_range(0..2000));
            match luck {
                0 => mood.down_until = now + long,
                14 => mood.busy_until = now + long,
                _ => {}
            }
            let error = (luck < 8 || now < mood.down_until)
                .then_some("no response")
                .or((now < mood.busy_until).then_some("503 SlowDown"));
            (
                mood.latency + if (6..14).contains(&luck) { long } else { long / 250 },
                error.map(failure).map_or(Ok(()), Err),
            )
        };
        sleep(time).await;
        outcome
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
        if matches!(self.endure(name).await?, Some(Trouble::HangsFrom(bytes)) if payload.content_length() >= bytes)
        {
            return std::future::pending().await;
        }
        let delay = self.mood.lock().delay.take_if(|_| is_segment(name));
        if let Some((group, end)) = segment_of(name).or_else(|| described_start(name)) {
            self.witness.note_upload(group, end);
        }
        let (objects, name) = (Arc::clone(self.seen()), name.clone());
        self.clone()
            .change(async move {
                sleep(delay.unwrap_or_default()).await;
                objects.put_opts(&name, payload, options).await
            })
            .await
    }

    async fn get_opts(&self, name: &Name, options: GetOptions) -> Result<GetResult> {
        self.travel().await?;
        if is_shared(name) {
            return self.get_shared(name, options).await;
        }
        if self.denies_segments && is_segment(name) {
            return Err(failure("403 AccessDenied"));
        }
        if matches!(&options.range, Some(GetRange::Bounded(range)) if range.start == 0) {
            self.witness.reach(Path::ReadFromStore);
        }
        self.seen().get_opts(name, options).await
    }

    fn delete_stream(&self, names: BoxStream<'static, Result<Name>>) -> BoxStream<'static, Result<Name>> {
        let store = self.clone();
        let delete = self.clone().change(async move {
            let names: Vec<Name> = names.try_collect().await?;
            for name in &names {
                store.seen().delete(name).await?;
                if is_segment(name) && store.mood.lock().is_faulty {
                    store.witness.reach(Path::ObjectDeletedUnderFaults);
                }
            }
            Ok(stream::iter(names).map(Ok))
        });
        stream::once(delete).try_flatten().boxed()
    }

    fn list(&self, prefix: Option<&Name>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (store, prefix) = (self.clone(), prefix.cloned());
        stream::once(async move { store.travel().await.map(|()| store.seen().list(prefix.as_ref())) })
            .try_flatten()
            .boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Name>) -> Result<ListResult> {
        self.travel().await?;
        self.seen().list_with_delimiter(prefix).await
    }

    async fn put_multipart_opts(&self, _: &Name, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Err(failure("not supported"))
    }

    async fn copy_opts(&self, _: &Name, _: &Name, _: CopyOptions) -> Result<()> {
        Err(failure("not supported"))
    }
}
