//! Reads the records of a chain in order, and notices every hole.

use std::pin::pin;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use helix_platform::store::object::{self, Page};
use helix_platform::store::{Store, StoreError};

use super::chain::Chain;

/// This much is read first. It has the index, which may show that the rest is not needed.
const HEAD_BYTES: u64 = 64 << 10;
/// The objects of a quiet topic are all head.
const HEADS_AHEAD: usize = 48;
const OBJECTS_AHEAD: usize = 4;
/// Small objects are passed on together, because each write waits for the replicas.
const LEAST_BYTES: usize = 512 << 10;

/// Batches, each with the number of their partition.
pub(crate) type Pages = Vec<(usize, Bytes)>;
type Object = (String, Vec<(Page, Option<Bytes>)>);

/// Why a chain was not read to its end.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReplayError {
    #[error("{0}")]
    Hole(String),
    /// The backup may be sound.
    #[error("{0}")]
    Interrupted(String),
}

/// Takes the pages that continue their partitions.
struct Sequence {
    next: Vec<i64>,
    loss: Option<StoreError>,
    pages: Pages,
    bytes: usize,
}

impl Sequence {
    fn add(&mut self, (name, pages): Object) {
        for (Page { partition, offsets, .. }, batches) in pages {
            match (self.next.get_mut(partition as usize).filter(|next| offsets.contains(next)), batches) {
                (Some(next), Some(batches)) => {
                    (*next, self.bytes) = (offsets.end, self.bytes + batches.len());
                    // A small page must not keep its whole object in memory.
                    let batches =
                        if self.bytes < LEAST_BYTES { Bytes::copy_from_slice(&batches) } else { batches };
                    self.pages.push((partition as usize, batches));
                }
                (Some(_), None) => drop(self.loss.get_or_insert(StoreError::damaged(&name))),
                (None, _) => {}
            }
        }
    }

    /// No pages means the end.
    async fn gather(
        &mut self,
        objects: &mut (impl Stream<Item = Result<Object, StoreError>> + Unpin),
    ) -> Result<Pages, String> {
        self.bytes = 0;
        while self.bytes < LEAST_BYTES
            && let Some(object) = objects.next().await
        {
            match object {
                Ok(object) => self.add(object),
                Err(StoreError::Failed(error)) => return Err(error),
                Err(lost) => drop(self.loss.get_or_insert(lost)),
            }
        }
        Ok(std::mem::take(&mut self.pages))
    }
}

fn starts(chain: &Chain, ends: &[i64]) -> Vec<i64> {
    chain.parts.iter().zip(ends).map(|(part, end)| part.start.max(*end)).collect()
}

fn first_short(chain: &Chain, ends: &[i64]) -> Option<usize> {
    chain.parts.iter().zip(ends).position(|(part, end)| *end < part.end)
}

fn is_needed(page: &Page, from: &[i64]) -> bool {
    from.get(page.partition as usize).is_some_and(|from| *from < page.offsets.end)
}

/// The objects of a chain. One is read whole if a page that its head lacks `is_wanted`.
fn objects<'a>(
    store: &'a Store,
    chain: &'a Chain,
    is_wanted: &'a dyn Fn(&Page) -> bool,
) -> impl Stream<Item = Result<Object, StoreError>> {
    let head = move |name: String| async move { (store.get(&name, Some(0..HEAD_BYTES)).await, name) };
    let whole = move |(head, name): (Result<Bytes, StoreError>, String)| async move {
        let pages = match object::pages(&name, &head?) {
            Ok(pages) if pages.iter().all(|(page, batches)| batches.is_some() || !is_wanted(page)) => pages,
            _ => object::pages(&name, &store.get(&name, None).await?)?,
        };
        Ok((name, pages))
    };
    stream::iter(chain.objects()).map(head).buffered(HEADS_AHEAD).map(whole).buffered(OBJECTS_AHEAD)
}

/// Passes on the pages after `ends`. Damage ends only the partitions concerned.
pub(crate) async fn replay(
    store: &Store,
    chain: &Chain,
    ends: &[i64],
    mut sink: impl AsyncFnMut(Pages) -> Result<(), String>,
) -> Result<(), ReplayError> {
    let from = starts(chain, ends);
    if first_short(chain, &from).is_none() {
        return Ok(());
    }
    let is_wanted = |page: &Page| is_needed(page, &from);
    let mut objects = pin!(objects(store, chain, &is_wanted).fuse());
    let mut sequence = Sequence { next: from.clone(), loss: None, pages: Pages::new(), bytes: 0 };
    let mut pages = sequence.gather(&mut objects).await.map_err(ReplayError::Interrupted)?;
    while !pages.is_empty() {
        ((), pages) =
            tokio::try_join!(sink(pages), sequence.gather(&mut objects)).map_err(ReplayError::Interrupted)?;
    }
    first_short(chain, &sequence.next).map_or(Ok(()), |index| {
        let (cause, next) =
            (sequence.loss.map_or("no object has them".to_owned(), String::from), sequence.next[index]);
        Err(ReplayError::Hole(format!("partition {index} lacks the records from offset {next}: {cause}")))
    })
}

/// The bytes that [`replay`] would pass on for each partition. It reads only the indexes.
pub(crate) async fn measure(store: &Store, chain: &Chain, ends: &[i64]) -> Result<Vec<u64>, String> {
    let (from, mut bytes) = (starts(chain, ends), vec![0; chain.parts.len()]);
    let mut objects = pin!(objects(store, chain, &|_| false));
    while let Some(object) = objects.next().await {
        if let Err(StoreError::Failed(error)) = object {
            return Err(error);
        }
        for (page, _) in object.iter().flat_map(|(_, pages)| pages).filter(|(page, _)| is_needed(page, &from))
        {
            bytes[page.partition as usize] += u64::from(page.bytes);
        }
    }
    Ok(bytes)
}
