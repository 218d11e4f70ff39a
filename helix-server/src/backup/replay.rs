//! Reads the records of a chain in order, and notices every hole.

use std::pin::pin;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::chain::Chain;
use crate::store::object::{self, Page};
use crate::store::{Store, StoreError};

/// This much is read first. It has the index, which may show that the rest is not needed.
const HEAD_BYTES: usize = 64 << 10;
const READ_AHEAD: usize = 4;

/// Batches, each with the number of their partition.
pub(crate) type Pages = Vec<(usize, Bytes)>;

/// Passes on the pages after `ends`, an object at a time. Damage ends only the partitions concerned.
pub(crate) async fn replay(
    store: &Store,
    chain: &Chain,
    ends: &[i64],
    mut sink: impl AsyncFnMut(Pages) -> Result<(), String>,
) -> Result<(), String> {
    let from = Vec::from_iter(chain.parts.iter().zip(ends).map(|(part, end)| part.start.max(*end)));
    let short = |ends: &[i64]| chain.parts.iter().zip(ends).position(|(part, end)| *end < part.end);
    let (mut next, mut loss) = (from.clone(), None);
    let names = short(&from).into_iter().flat_map(|_| chain.objects());
    let mut objects = pin!(stream::iter(names).map(|name| read(store, name, &from)).buffered(READ_AHEAD));
    let mut coming = objects.next().await;
    while let Some(object) = coming {
        let mut pages = Pages::new();
        match object {
            Err(StoreError::Failed(error)) => return Err(error),
            Err(lost) => loss = loss.or(Some(lost)),
            Ok((name, all)) => {
                for (Page { partition, offsets, .. }, batches) in all {
                    match (next.get_mut(partition as usize).filter(|next| offsets.contains(next)), batches) {
                        (Some(next), Some(batches)) => {
                            *next = offsets.end;
                            pages.push((partition as usize, batches));
                        }
                        (Some(_), None) => loss = loss.or(Some(StoreError::damaged(&name))),
                        (None, _) => {}
                    }
                }
            }
        }
        ((), coming) = tokio::try_join!(sink(pages), async { Ok(objects.next().await) })?;
    }
    short(&next).map_or(Ok(()), |index| {
        let cause = loss.map_or("no object has them".to_owned(), String::from);
        Err(format!("partition {index} lacks the records from offset {}: {cause}", next[index]))
    })
}

async fn read(
    store: &Store,
    name: String,
    from: &[i64],
) -> Result<(String, Vec<(Page, Option<Bytes>)>), StoreError> {
    let head = store.get(&name, Some(0..HEAD_BYTES as u64)).await?;
    let is_needed =
        |page: &Page| from.get(page.partition as usize).is_some_and(|from| *from < page.offsets.end);
    let pages = match object::pages(&name, &head) {
        Ok(pages) if pages.iter().all(|(page, batches)| batches.is_some() || !is_needed(page)) => pages,
        _ => object::pages(&name, &store.get(&name, None).await?)?,
    };
    Ok((name, pages))
}
