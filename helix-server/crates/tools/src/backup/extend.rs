//! Adds objects to a chain, until it has what the cluster had when the round began.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use helix_platform::env::Env;
use helix_platform::ordered::CollectOrdered;
use helix_platform::store::object::Builder;
use helix_platform::store::{Store, StoreError};
use kafka_protocol::messages::fetch_response::PartitionData;
use object_store::PutMode;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use uuid::Uuid;

use super::chain::{Chain, Part};
use crate::client::records::fetch_session::{Read, without_session};
use crate::mirror::records::lane::obey;
use crate::mirror::records::marks::Marks;
use crate::mirror::records::position::{Position, has_whole_batch};
use crate::mirror::shared::{Shared, now_ms};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Leader;
use crate::mirror::topics::settings::Rules;

/// An object ends with the response that takes it past this.
const OBJECT_BYTES: usize = 12 << 20;
const FETCH_BYTES: i32 = 4 << 20;
const PARTITIONS_PER_FETCH: usize = 200;
/// Then other topics have their turn.
const OBJECTS_PER_TURN: usize = 8;

/// A node sends nothing while it waits for the store of a tiered topic. It reports an error long before this.
const MAX_SILENCE: Duration = Duration::from_secs(30);
const SILENCE_PAUSE: Duration = Duration::from_millis(20);

pub(super) const CUT_OFF: &str =
    "the cluster has lost records that earlier rounds have; the topic is copied anew";

/// What a partition is to reach in this round.
pub(super) struct Goal {
    pub(super) index: usize,
    pub(super) leader: Leader,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) time_ms: i64,
    /// The cluster has shown the last batch again.
    pub(super) is_confirmed: bool,
}

impl Goal {
    fn position(&self, part: &Part) -> Position {
        let mut position = Position::new(part.stored(), Uuid::nil(), self.start, None);
        if !self.is_confirmed {
            position.confirm();
        }
        position
    }

    /// Notes in the part whether it has been reached.
    pub(super) fn check(&self, part: &mut Part) -> bool {
        let is_reached = part.end >= self.end && part.start >= self.start;
        part.saved_ms = is_reached.then_some(self.time_ms).or(part.saved_ms);
        is_reached
    }
}

pub(super) struct Extension<'a> {
    pub(super) name: &'a str,
    pub(super) topic_id: Uuid,
    pub(super) rules: Rules,
    pub(super) chain: &'a mut Chain,
    /// The most urgent comes first. One that fails waits for the next round.
    pub(super) goals: Vec<Goal>,
    pub(super) shared: &'a Shared,
}

impl Extension<'_> {
    /// Uploads some objects at once. Each needs one of the `buffers`. The chain gets all of them or none.
    pub(super) async fn turn(
        &mut self,
        site: &mut Site,
        store: &Store,
        buffers: &Semaphore,
        time: Duration,
    ) -> Result<(), StoreError> {
        self.delete_orphans(store).await;
        let (before, mut deadline) = (self.chain.clone(), None);
        let mut has_time = || Instant::now() < *deadline.get_or_insert_with(|| Instant::now() + time);
        let uploads = stream::unfold((&mut *self, site, &mut has_time), async |(this, site, has_time)| {
            let (buffer, mut object) = (buffers.acquire().await, Builder::default());
            while object.bytes < OBJECT_BYTES && !this.goals.is_empty() && has_time() {
                this.fetch(site, &mut object).await;
            }
            let (bytes, shared) = (object.bytes as u64, this.shared);
            let name = (bytes > 0).then(|| this.chain.add(bytes, Env::real().random_u64()))?;
            let upload = async move {
                store.put(&name, object.finish(&name), PutMode::Overwrite).await?;
                shared.copied_bytes.update(|total| total + bytes);
                drop(buffer);
                Ok(())
            };
            Some((upload, (this, site, has_time)))
        });
        let outcome: Result<(), _> =
            uploads.take(OBJECTS_PER_TURN).buffer_unordered(OBJECTS_PER_TURN).try_collect().await;
        if outcome.is_err() {
            self.chain.return_to(before);
            self.delete_orphans(store).await;
        }
        outcome
    }

    /// A store that refuses this must still get new records.
    async fn delete_orphans(&mut self, store: &Store) {
        match store.delete(self.chain.orphans.clone()).await {
            Ok(()) => self.chain.orphans.clear(),
            Err(error) => self.shared.report(format!("can't delete failed uploads: {error}")),
        }
    }

    /// Asks the leader of the first goal.
    async fn fetch(&mut self, site: &mut Site, object: &mut Builder) {
        let node = self.goals[0].leader.node;
        let mut goals =
            Vec::from_iter(self.goals.extract_if(.., |it| it.leader.node == node).take(PARTITIONS_PER_FETCH));
        let wanted = Vec::from_iter(goals.iter().map(|it| {
            let offset = it.position(&self.chain.parts[it.index]).fetch_offset().unwrap_or(it.start);
            ((self.topic_id, it.index as i32), Read { offset, leader_epoch: it.leader.epoch })
        }));
        let request = without_session(&wanted).with_max_bytes(FETCH_BYTES);
        let response = match site.each([(node, request)].into(), 13..=13).await.remove(0).1 {
            Ok(response) => response,
            Err(error) => {
                // Each further topic would wait for a silent node again.
                site.give_up(node);
                return self.shared.report(error);
            }
        };
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let mut fetched = partitions.map(|it| (it.partition_index as usize, it)).collect_map();
        let had_room = !fetched.values().any(has_whole_batch) && response.throttle_time_ms == 0;
        self.chain.silent_since = had_room.then(|| self.chain.silent_since.unwrap_or_else(Instant::now));
        let is_silent = self.chain.silent_since.is_some_and(|since| since.elapsed() >= MAX_SILENCE);
        goals.retain_mut(|goal| {
            let taken = fetched.remove(&goal.index).map_or(Ok(false), |data| {
                site.side.check(data.error_code, None)?;
                self.take(goal, data, object)
            });
            let error = match taken {
                Ok(false) if is_silent => site.side.says("it sends no records"),
                Ok(_) => return !goal.check(&mut self.chain.parts[goal.index]),
                Err(error) => error,
            };
            self.shared.report(format!("{}-{}: {error}", self.name, goal.index));
            false
        });
        if goals.is_empty() && !is_silent {
            self.chain.silent_since = None;
        } else if had_room {
            tokio::time::sleep(SILENCE_PAUSE).await;
        }
        self.goals.splice(..0, goals);
        obey(response.throttle_time_ms).await;
    }

    /// Returns whether the part has changed.
    fn take(&mut self, goal: &mut Goal, data: PartitionData, object: &mut Builder) -> Result<bool, String> {
        let part = &mut self.chain.parts[goal.index];
        let mut position = goal.position(part);
        position.take(data, false)?;
        goal.is_confirmed = position.unconfirmed.is_none();
        let marks = Marks::reached_at(part.saved_ms.unwrap_or_default());
        let Some(step) = position.step(&self.rules, &marks, now_ms()) else { return Ok(false) };
        let (report, facts) = (step.after.report, step.after.facts);
        if report.end > part.end {
            object.add(goal.index as u32, part.end..report.end, step.batches);
        }
        *part = Part { start: report.log_start, end: report.end, facts, ..*part };
        if part.facts.trouble.is_some() { Err(CUT_OFF.to_owned()) } else { Ok(true) }
    }
}
