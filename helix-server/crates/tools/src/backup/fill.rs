//! Writes the records of a chain to a mirror.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};
use helix_kafka::batch::BatchHeader;
use helix_platform::config::topic::tier::ENABLE;
use helix_platform::store::Store;
use helix_platform::store::policy::OUTAGE_PATIENCE;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::fetch_response::PartitionData;
use tokio::time::Instant;
use uuid::Uuid;

use super::chain::Part;
use super::choice::Choice;
use super::manifest::Manifest;
use super::replay::{Pages, replay};
use crate::client::retry::Retry;
use crate::mirror::lookups::{Lookup, Reports};
use crate::mirror::records::lane::{self, MAX_REQUEST_BYTES, PARTITION_BYTES};
use crate::mirror::records::marks::Marks;
use crate::mirror::records::position::{Position, Step};
use crate::mirror::site::Site;
use crate::mirror::topics::facts::Stored;
use crate::mirror::topics::gaps;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::settings::Rules;

const JOINED_BYTES: usize = 512 << 10;

pub(crate) struct Fill<'a> {
    site: &'a mut Site,
    choice: &'a Choice,
    pub(crate) mirror_id: Uuid,
    /// Each partition with its leader.
    partitions: Vec<(i32, Stored)>,
    is_known: bool,
    is_held_up: bool,
    /// The offsets that the mirrors of all topics have got.
    progress: &'a Cell<i64>,
}

/// Whether a writable topic came from this choice, whole.
pub(crate) async fn is_restored(site: &mut Site, listing: &Listing, choice: &Choice) -> bool {
    is_whole(site, listing, choice, true).await
}

/// Whether a writable topic came from any round of this backup. Rounds differ in the lower half of the
/// source's id.
pub(crate) async fn has_restored_any(site: &mut Site, listing: &Listing, manifest: &Manifest) -> bool {
    let partitions = Vec::from_iter(manifest.topics.keys().map(|name| (name.clone(), 0)));
    let reports = Reports.at(site, listing, &partitions).await;
    partitions.iter().zip(manifest.topics.values()).any(|(partition, topic)| {
        reports.of(partition).and_then(Stored::read).is_ok_and(|it| {
            it.report.is_writable
                && (1..1 << 64).contains(&(it.facts.source_id.as_u128() ^ topic.id.as_u128()))
        })
    })
}

pub(crate) async fn is_whole(site: &mut Site, listing: &Listing, choice: &Choice, is_writable: bool) -> bool {
    let parts = &choice.topic.chain.parts;
    let partitions = Vec::from_iter((0..parts.len() as i32).map(|index| (choice.name.clone(), index)));
    let reports = Reports.at(site, listing, &partitions).await;
    partitions.iter().zip(parts).all(|(partition, part)| {
        let stored = reports.of(partition).and_then(Stored::read);
        stored.is_ok_and(|it| {
            it.report.is_writable == is_writable
                && it.facts.source_id == choice.source_id
                // Attached history may reach further than the backup.
                && it.report.end >= part.end
        })
    })
}

/// The next copy that these batches allow. Without any, it moves the mirror to the start of the part.
pub(super) fn step(
    stored: &Stored,
    source_id: Uuid,
    part: &Part,
    mut batches: Bytes,
) -> Result<Option<Step>, String> {
    while let Ok(header) = BatchHeader::parse(&batches)
        && header.next_offset() <= stored.report.end.max(part.start)
    {
        batches.advance(header.total_bytes().min(batches.len()));
    }
    let data = PartitionData::default()
        .with_log_start_offset(part.start)
        .with_last_stable_offset(part.end)
        .with_high_watermark(part.end)
        .with_records(Some(batches));
    let mut position = Position::new(stored.clone(), source_id, part.start, None);
    position.take(data, true)?;
    Ok(position.step(&Rules::default(), &Marks::default(), 0))
}

/// Joins the small pages of each partition: a request takes only one of each.
fn joined(pages: Pages) -> Pages {
    let (mut runs, mut open) = (Vec::<(usize, Vec<Bytes>)>::new(), BTreeMap::<usize, (usize, usize)>::new());
    for (index, batches) in pages {
        if let Some((place, bytes)) =
            open.get_mut(&index).filter(|(_, bytes)| bytes + batches.len() <= JOINED_BYTES)
        {
            *bytes += batches.len();
            runs[*place].1.push(batches);
        } else {
            open.insert(index, (runs.len(), batches.len()));
            runs.push((index, vec![batches]));
        }
    }
    let join = |mut run: Vec<Bytes>| if run.len() == 1 { run.remove(0) } else { run.concat().into() };
    runs.into_iter().map(|(index, run)| (index, join(run))).collect()
}

impl<'a> Fill<'a> {
    pub(crate) const fn new(site: &'a mut Site, choice: &'a Choice, progress: &'a Cell<i64>) -> Self {
        Self {
            site,
            choice,
            mirror_id: Uuid::nil(),
            partitions: Vec::new(),
            is_known: false,
            is_held_up: false,
            progress,
        }
    }

    pub(crate) fn ends(&self) -> Vec<i64> {
        self.partitions.iter().map(|(_, stored)| stored.report.end).collect()
    }

    pub(crate) async fn run(&mut self, store: &Store) -> Result<(), String> {
        let chain = &self.choice.topic.chain;
        // Empty partitions have no pages, and an interrupted copy may lack its log start.
        self.write((0..chain.parts.len()).map(|index| (index, Bytes::new())).collect()).await?;
        // The operator may promote an unfinished mirror by force.
        let (name, id, extents) = (&self.choice.name, self.mirror_id, self.choice.telling_extents());
        self.site.insist(async |site| gaps::copy(site, name, id, &extents).await).await?;
        replay(store, chain, &self.ends(), async |pages| self.write(joined(pages)).await)
            .await
            .map_err(|it| it.to_string())
    }

    async fn write(&mut self, mut pages: Pages) -> Result<(), String> {
        let (mut retry, mut since) = (Retry::new(), Instant::now());
        while !pages.is_empty() {
            match if self.is_known { self.send(&mut pages).await } else { self.ask().await } {
                Ok(true) => (retry, since) = (Retry::new(), Instant::now()),
                Ok(false) => {}
                // A tiered topic refuses records while its disks wait for the store.
                Err(_) if retry.is_over() && self.is_held_up && since.elapsed() < OUTAGE_PATIENCE => {
                    retry = Retry::new();
                }
                Err(error) if retry.is_over() => return Err(error),
                Err(_) => {
                    self.is_known = false;
                    retry.pause().await;
                }
            }
        }
        Ok(())
    }

    /// Asks where the mirror ends. That is no progress.
    async fn ask(&mut self) -> Result<bool, String> {
        self.is_held_up = false;
        let (name, count) = (&self.choice.name, self.choice.topic.chain.parts.len());
        let listing = self.site.listing_of(Some(name)).await?;
        let mirror = listing
            .topics
            .get(name)
            .filter(|it| it.source.as_ref() == Some(&self.choice.pin) && it.leaders.len() == count);
        let mirror = mirror.ok_or("its mirror was deleted or promoted meanwhile")?;
        let partitions = Vec::from_iter(mirror.partitions(name));
        let reports = Reports.at(self.site, &listing, &partitions).await;
        self.partitions.resize_with(count, Default::default);
        self.mirror_id = mirror.id;
        for (index, partition) in partitions.iter().enumerate() {
            let stored = Stored::read(reports.of(partition)?)?;
            // The pages in between have been dropped, and a later one would hide the hole.
            if stored.report.end < self.partitions[index].1.report.end {
                return Err("its mirror has lost records".to_owned());
            }
            self.note(index, listing.leader(partition).ok_or("it has no leader")?.node, stored);
        }
        self.is_known = true;
        Ok(false)
    }

    fn note(&mut self, index: usize, leader: i32, stored: Stored) {
        let end = |it: &Stored| it.report.end.max(self.choice.topic.chain.parts[index].start);
        self.progress.update(|count| count + end(&stored) - end(&self.partitions[index].1));
        self.partitions[index] = (leader, stored);
    }

    /// Sends each leader a request, with the first page of each partition. Drops the pages that are stored.
    async fn send(&mut self, pages: &mut Pages) -> Result<bool, String> {
        let (mut requests, mut busy) = (BTreeMap::<i32, ProduceRequest>::new(), BTreeSet::new());
        let (mut sent, mut left) = (BTreeMap::<i32, (usize, Vec<_>)>::new(), Pages::new());
        for (index, batches) in pages.iter().cloned() {
            let (leader, stored) = &self.partitions[index];
            let (bytes, copies) = sent.entry(*leader).or_default();
            if !busy.contains(&index) && (*bytes == 0 || *bytes + batches.len() <= MAX_REQUEST_BYTES) {
                let part = &self.choice.topic.chain.parts[index];
                let Some(step) = step(stored, self.choice.source_id, part, batches.clone())? else {
                    continue;
                };
                *bytes += PARTITION_BYTES + step.batches.len();
                copies.push((
                    index,
                    lane::add_copy(
                        requests.entry(*leader).or_insert_with(lane::copies),
                        (self.mirror_id, index as i32),
                        step,
                    ),
                ));
            }
            busy.insert(index);
            left.push((index, batches));
        }
        *pages = left;
        for (leader, response) in self.site.each(requests, 13..=13).await {
            let response = response?;
            let results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            for ((index, after), result) in
                sent.remove(&leader).unwrap_or_default().1.into_iter().zip(results)
            {
                self.is_held_up = result.error_code == ResponseError::NotEnoughReplicas.code()
                    && self.choice.topic.configs.contains_key(ENABLE);
                self.site.side.check(result.error_code, result.error_message.as_ref())?;
                self.note(index, leader, after);
            }
            lane::obey(response.throttle_time_ms).await;
        }
        Ok(true)
    }
}
