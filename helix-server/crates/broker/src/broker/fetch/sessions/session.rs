//! A session: the partitions that a client reads, in reading order, and what the last response said about
//! each.
//!
//! A partition that the client has read to its end is *parked*: requests pass it over until it has news, or the
//! client names it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use helix_replication::partition::news::{News, Subscription};
use helix_replication::partition::view::PartitionView;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    FetchSessionId, Parking, PartitionKey, PartitionSummary, RequestedPartition, SessionClaim, TopicKey,
    epoch_after, size,
};

/// Marks a partition for which the client has got no response yet, or an error.
const UNKNOWN: i64 = -1;

/// A session.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: FetchSessionId,
    by_id: bool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The epoch of the next request.
    epoch: i32,
    /// The partitions that are not parked, in reading order.
    partitions: BTreeMap<u64, Cached>,
    parked: BTreeMap<u64, (Cached, Arc<Subscription>)>,
    news: Arc<News>,
    /// On what terms, and since when.
    parking: Option<(Parking, Instant)>,
    /// As counted by [`size`].
    size: usize,
    places: HashMap<PartitionKey, u64>,
    next_place: u64,
}

#[derive(Debug)]
struct Cached {
    asked: RequestedPartition,
    high_watermark: i64,
    last_stable: i64,
    log_start: i64,
}

/// A request that has been applied.
pub(super) struct Updated {
    /// The epoch after it.
    pub(super) epoch: i32,
    pub(super) partitions: Vec<RequestedPartition>,
    pub(super) size: usize,
    pub(super) woken: Arc<Notify>,
}

impl Session {
    /// Creates the session of a full request, with the summary of its response.
    pub(super) fn new(
        id: FetchSessionId,
        by_id: bool,
        asked: &[RequestedPartition],
        answered: &[PartitionSummary],
        name_of: &dyn Fn(Uuid) -> Option<String>,
    ) -> Self {
        let mut state = State { epoch: epoch_after(SessionClaim::INITIAL), ..State::default() };
        let mut names = Names::new(name_of);
        for (asked, answered) in asked.iter().zip(answered) {
            let asked = names.own(asked);
            state.push(Cached {
                asked,
                high_watermark: answered.high_watermark,
                last_stable: answered.last_stable,
                log_start: answered.log_start,
            });
        }
        Self { id, by_id, state: Mutex::new(state) }
    }

    /// Applies the next request.
    pub(super) fn update(
        &self,
        claim: SessionClaim,
        asked: &[RequestedPartition],
        forgotten: &[PartitionKey],
        name_of: &dyn Fn(Uuid) -> Option<String>,
    ) -> Result<Updated, ResponseError> {
        let mut state = self.state.lock();
        if state.epoch != claim.epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        if self.by_id != claim.by_id {
            return Err(ResponseError::FetchSessionTopicIdError);
        }
        let mut names = Names::new(name_of);
        for one in asked {
            state.update(one, &mut names);
        }
        for key in forgotten {
            state.remove(key);
        }
        let woken = state.news.listen();
        for place in state.news.take() {
            state.unpark(place);
        }
        state.learn_names(&mut names);
        state.epoch = epoch_after(state.epoch);
        let partitions = state.partitions.values().map(|cached| cached.asked.clone()).collect();
        Ok(Updated { epoch: state.epoch, partitions, size: state.size, woken })
    }

    /// Ends the parking of the partitions with news, or of all if its terms are over, and returns them.
    pub(super) fn wake(&self, epoch: i32, parking: Parking, now: Instant) -> Vec<RequestedPartition> {
        let mut state = self.state.lock();
        if state.epoch != epoch {
            return Vec::new();
        }
        let mut places = state.news.take();
        if state.parking.is_none_or(|(terms, since)| terms != parking || now >= since + parking.longest()) {
            state.parking = Some((parking, now));
            places = state.parked.keys().copied().collect();
        }
        places.into_iter().filter_map(|place| state.unpark(place).map(|it| it.asked.clone())).collect()
    }

    pub(super) fn has_parked(&self) -> bool {
        !self.state.lock().parked.is_empty()
    }

    /// Parks those of these partitions of which the client knows all.
    pub(super) fn park(
        &self,
        epoch: i32,
        partitions: &mut dyn Iterator<Item = (&PartitionKey, &PartitionView)>,
    ) {
        let mut state = self.state.lock();
        if state.epoch == epoch {
            partitions.for_each(|(key, view)| _ = state.park(key, view));
        }
    }

    /// Which partitions have changed for the client. Those with records are read last the next time, so that
    /// none starves.
    pub(super) fn changed(
        &self,
        epoch: i32,
        asked: &[RequestedPartition],
        answered: &[PartitionSummary],
    ) -> Result<Vec<bool>, ResponseError> {
        let mut state = self.state.lock();
        if state.epoch != epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        Ok(asked.iter().zip(answered).map(|(asked, answered)| state.record(&asked.key, *answered)).collect())
    }
}

impl State {
    fn push(&mut self, cached: Cached) {
        let place = self.next_place;
        self.next_place += 1;
        self.size += size([&cached.asked.key].into_iter());
        self.places.insert(cached.asked.key.clone(), place);
        self.partitions.insert(place, cached);
    }

    fn remove(&mut self, key: &PartitionKey) -> Option<Cached> {
        let place = self.places.remove(key)?;
        self.size -= size([key].into_iter());
        self.unpark(place);
        self.partitions.remove(&place)
    }

    fn park(&mut self, key: &PartitionKey, view: &PartitionView) -> Option<()> {
        let (place, (parking, _)) = (*self.places.get(key)?, self.parking?);
        let cached = self.partitions.get(&place).filter(|it| it.asked.fetch_offset == it.high_watermark)?;
        // First, so that no change is missed.
        let subscription = view.subscribe(&self.news, place);
        let serves = view.leadership().serving || parking.has_rack && view.is_following();
        let is_known = (cached.high_watermark, cached.last_stable, cached.log_start)
            == (view.high_watermark(), view.last_stable(), view.log_start());
        if serves && is_known {
            self.parked.insert(place, (self.partitions.remove(&place)?, subscription));
        }
        Some(())
    }

    fn unpark(&mut self, place: u64) -> Option<&Cached> {
        let (cached, _) = self.parked.remove(&place)?;
        Some(self.partitions.entry(place).or_insert(cached))
    }

    fn get_mut(&mut self, key: &PartitionKey) -> Option<&mut Cached> {
        self.partitions.get_mut(self.places.get(key)?)
    }

    fn update(&mut self, asked: &RequestedPartition, names: &mut Names<'_>) {
        if let Some(&place) = self.places.get(&asked.key) {
            self.unpark(place);
        }
        match self.get_mut(&asked.key) {
            Some(cached) => {
                let RequestedPartition { current_leader_epoch, fetch_offset, max_bytes, .. } = *asked;
                cached.asked = RequestedPartition {
                    current_leader_epoch,
                    fetch_offset,
                    max_bytes,
                    ..cached.asked.clone()
                };
            }
            None => {
                let asked = names.own(asked);
                self.push(Cached {
                    asked,
                    high_watermark: UNKNOWN,
                    last_stable: UNKNOWN,
                    log_start: UNKNOWN,
                });
            }
        }
    }

    /// Looks up the names of topic ids that were unknown so far.
    fn learn_names(&mut self, names: &mut Names<'_>) {
        for cached in self.partitions.values_mut() {
            if let (TopicKey::Id(topic_id), None) = (&cached.asked.key.topic, &cached.asked.known_as) {
                cached.asked.known_as = names.of(*topic_id);
            }
        }
    }

    /// Records the response for a partition. Returns whether it differs from the last one.
    fn record(&mut self, key: &PartitionKey, answered: PartitionSummary) -> bool {
        let Some(cached) = self.get_mut(key) else { return false };
        let offsets = (answered.high_watermark, answered.last_stable, answered.log_start);
        let moved = (cached.high_watermark, cached.last_stable, cached.log_start) != offsets;
        (cached.high_watermark, cached.last_stable, cached.log_start) = offsets;
        if answered.failed {
            // So that the end of the error counts as a change.
            cached.high_watermark = UNKNOWN;
        }
        if answered.has_records
            && let Some(cached) = self.remove(key)
        {
            self.push(cached);
        }
        moved || answered.has_records || answered.failed || answered.redirected
    }
}

/// Copies topic names for the session. The names in a request are slices of it and would keep the whole
/// request in memory.
struct Names<'a> {
    name_of: &'a dyn Fn(Uuid) -> Option<String>,
    by_id: HashMap<Uuid, Option<Arc<str>>>,
    last: Option<TopicName>,
}

impl<'a> Names<'a> {
    fn new(name_of: &'a dyn Fn(Uuid) -> Option<String>) -> Self {
        Self { name_of, by_id: HashMap::new(), last: None }
    }

    fn of(&mut self, topic_id: Uuid) -> Option<Arc<str>> {
        let name_of = self.name_of;
        self.by_id.entry(topic_id).or_insert_with(|| name_of(topic_id).map(Into::into)).clone()
    }

    fn own(&mut self, asked: &RequestedPartition) -> RequestedPartition {
        let (topic, known_as) = match &asked.key.topic {
            TopicKey::Name(name) => (TopicKey::Name(self.copy(name)), None),
            TopicKey::Id(topic_id) => (TopicKey::Id(*topic_id), self.of(*topic_id)),
        };
        let key = PartitionKey { topic, partition: asked.key.partition };
        RequestedPartition { key, known_as, ..*asked }
    }

    /// Copies a name. Consecutive partitions of a topic share one copy.
    fn copy(&mut self, name: &TopicName) -> TopicName {
        match &self.last {
            Some(last) if last == name => last.clone(),
            _ => {
                let copy = TopicName(StrBytes::from_string(name.to_string()));
                self.last = Some(copy.clone());
                copy
            }
        }
    }
}
