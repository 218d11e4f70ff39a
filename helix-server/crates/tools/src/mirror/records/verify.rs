//! Reads a partition from both clusters, as a consumer with `read_committed` does, and compares the records.

use std::collections::VecDeque;
use std::ops::Range;
use std::slice;

use helix_kafka::batch::codec::FetchedBatch;
use helix_kafka::batch::stored::StoredRecord;
use helix_kafka::batch::{Allowance, BatchError, Effort};
use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::compare::{self, Digest, Newest, Pair};
use crate::client::records::consumer::batches_of;
use crate::client::records::fetch_session::{Read, without_session};
use crate::client::retry::Retry;
use crate::client::topics::TopicPartition;
use crate::mirror::lookups::{Bound, Lookup};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;

/// With more keys, a partition is read several times. These take about 140 MB.
const MAX_KEYS: usize = 3_500_000;

/// Reads one cluster, a partition at a time.
pub(crate) struct Reader<'a> {
    site: &'a mut Site,
    listing: Listing,
    partition: TopicPartition,
    topic_id: Uuid,
    /// The offsets that are yet to be unpacked.
    left: Range<i64>,
    /// Retention has deleted the records below this since the reading began.
    deleted_end: i64,
    batches: VecDeque<FetchedBatch>,
    records: VecDeque<Digest>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(site: &'a mut Site, listing: Listing) -> Self {
        let (partition, topic_id, left, deleted_end, batches, records) = Default::default();
        Self { site, listing, partition, topic_id, left, deleted_end, batches, records }
    }

    fn seek(&mut self, partition: &TopicPartition, offsets: Range<i64>) {
        self.topic_id = self.listing.topics.get(&partition.0).map(|topic| topic.id).unwrap_or_default();
        (self.partition, self.left) = (partition.clone(), offsets);
        (self.deleted_end, self.batches, self.records) = Default::default();
    }

    async fn bound(&mut self, bound: Bound) -> Result<i64, String> {
        bound
            .at(self.site, &self.listing, slice::from_ref(&self.partition))
            .await
            .of(&self.partition)
            .copied()
    }

    /// Reads all of a topic's first partition.
    pub(crate) async fn visit(
        &mut self,
        topic: &str,
        mut visit: impl FnMut(&StoredRecord<'_>),
    ) -> Result<(), String> {
        self.seek(&(topic.to_owned(), 0), 0..0);
        self.left = self.bound(Bound::LogStart).await?..self.bound(Bound::LastStable).await?;
        while !self.left.is_empty() {
            match self.batches.pop_front() {
                Some(batch) => {
                    unpack(&batch, &mut self.left, &mut visit).map_err(|error| self.site.side.says(error))?;
                }
                None => Box::pin(self.fetch_patiently()).await?,
            }
        }
        Ok(())
    }

    /// The offset of the next record.
    async fn peek(&mut self) -> Result<Option<i64>, String> {
        while self.records.is_empty() && !self.left.is_empty() {
            let read = match self.batches.pop_front() {
                Some(batch) => unpack(&batch, &mut self.left, |it| self.records.push_back(Digest::of(it)))
                    .map_err(|error| self.site.side.says(error)),
                None => Box::pin(self.fetch_patiently()).await,
            };
            read.map_err(|error| format!("offset {} can't be read in {error}", self.left.start))?;
        }
        Ok(self.records.front().map(|record| record.offset))
    }

    async fn fetch_patiently(&mut self) -> Result<(), String> {
        let mut retry = Retry::new();
        loop {
            match self.fetch().await {
                Err(error) if error.is_temporary && !retry.is_over() => retry.pause().await,
                outcome => return outcome.map_err(|error| error.reason),
            }
            self.listing = self.site.listing().await?;
        }
    }

    async fn fetch(&mut self) -> Result<(), Unread> {
        let side = self.site.side;
        let leader =
            self.listing.leader(&self.partition).ok_or_else(|| side.says("the partition has no leader"))?;
        let read = Read { offset: self.left.start, leader_epoch: leader.epoch };
        let request = without_session(&[((self.topic_id, self.partition.1), read)]);
        let response = self.site.each([(leader.node, request)].into(), 13..=13).await.remove(0).1?;
        let data =
            response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        let error = ResponseError::try_from_code(data.error_code);
        if error == Some(ResponseError::OffsetOutOfRange) {
            let start = self.bound(Bound::LogStart).await?;
            if start > self.left.start {
                (self.left.start, self.deleted_end) = (start, start);
                return Ok(());
            }
        }
        side.check(data.error_code, None)
            .map_err(|reason| Unread { reason, is_temporary: error.is_some_and(|it| it.is_retriable()) })?;
        self.batches = batches_of(data).map_err(|error| side.says(error))?.into();
        self.batches.retain(|batch| batch.header.next_offset() > self.left.start);
        if self.batches.is_empty() && response.throttle_time_ms <= 0 {
            Err(side.says("it sends no records").into())
        } else {
            Ok(())
        }
    }
}

/// Visits the records of a batch that are `left`, and takes them from it.
fn unpack(
    batch: &FetchedBatch,
    left: &mut Range<i64>,
    mut visit: impl FnMut(&StoredRecord<'_>),
) -> Result<(), BatchError> {
    if batch.has_records() && batch.header.base_offset < left.end {
        let allowance = Allowance::new(Effort::Full);
        let mut records = batch.records(&allowance)?;
        while let Some(record) = records.next()? {
            if left.contains(&record.offset) {
                visit(&record);
            }
        }
    }
    left.start = left.start.max(batch.header.next_offset());
    Ok(())
}

struct Unread {
    reason: String,
    is_temporary: bool,
}

impl From<String> for Unread {
    fn from(reason: String) -> Self {
        Self { reason, is_temporary: true }
    }
}

pub(crate) struct Verifier<'a> {
    /// Of the source, then of Helix.
    pub(crate) readers: [Reader<'a>; 2],
    /// It is told each offset that has been compared.
    pub(crate) progress: &'a mut dyn FnMut(&TopicPartition, i64),
}

impl Verifier<'_> {
    /// Returns the number of records in the mirror, or the first difference.
    pub(crate) async fn verify(
        &mut self,
        partition: &TopicPartition,
        offsets: Range<i64>,
        is_compacted: bool,
    ) -> Result<u64, String> {
        let (mut shares, mut records) = (vec![(0, 1)], 0);
        'shares: while let Some((share, count)) = shares.pop() {
            self.readers.iter_mut().for_each(|reader| reader.seek(partition, offsets.clone()));
            let mut newest = Newest::new(share, count);
            records = 0;
            while let Some(pair) = self.next().await? {
                records += u64::from(pair[1].is_some());
                if is_compacted { newest.add(pair) } else { compare::same(pair) }?;
                if newest.keys() > MAX_KEYS {
                    shares.extend([(share, 2 * count), (share + count, 2 * count)]);
                    continue 'shares;
                }
            }
            let start = self.start();
            if newest.same_from(start).is_err() {
                self.ignore_later_keys(partition, offsets.end, &mut newest).await?;
                newest.same_from(start)?;
            }
        }
        Ok(records)
    }

    fn start(&self) -> i64 {
        self.readers[0].deleted_end.max(self.readers[1].deleted_end)
    }

    /// The records at the next offset that has any.
    async fn next(&mut self) -> Result<Option<Pair>, String> {
        loop {
            let next = [self.readers[0].peek().await?, self.readers[1].peek().await?];
            let Some(offset) = next.into_iter().flatten().min() else { return Ok(None) };
            let pair = self.readers.each_mut().map(|it| {
                it.records
                    .front()
                    .filter(|record| record.offset == offset)
                    .copied()
                    .inspect(|_| _ = it.records.pop_front())
            });
            if offset >= self.start() {
                (self.progress)(&self.readers[0].partition, offset);
                return Ok(Some(pair));
            }
        }
    }

    async fn ignore_later_keys(
        &mut self,
        partition: &TopicPartition,
        from: i64,
        newest: &mut Newest,
    ) -> Result<(), String> {
        for reader in &mut self.readers {
            let end = reader.bound(Bound::LastStable).await?;
            reader.seek(partition, from..end);
            while reader.peek().await?.is_some() {
                reader.records.drain(..).for_each(|record| newest.ignore(&record));
            }
        }
        Ok(())
    }
}
