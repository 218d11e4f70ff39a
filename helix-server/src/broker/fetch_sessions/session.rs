//! A session: the partitions that a client reads, in reading order, and what the last response said about
//! each.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use uuid::Uuid;

use super::{
    FetchSessionId, PartitionKey, PartitionSummary, RequestedPartition, SessionClaim, TopicKey, epoch_after,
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

#[derive(Debug)]
struct State {
    /// The epoch of the next request.
    epoch: i32,
    /// The partitions in reading order.
    partitions: BTreeMap<u64, Cached>,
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

impl Session {
    /// Creates the session of a full request, with the summary of its response.
    pub(super) fn new(
        id: FetchSessionId,
        by_id: bool,
        asked: &[RequestedPartition],
        answered: &[PartitionSummary],
        name_of: &dyn Fn(Uuid) -> Option<String>,
    ) -> Self {
        let mut state = State {
            epoch: epoch_after(SessionClaim::INITIAL),
            partitions: BTreeMap::new(),
            places: HashMap::new(),
            next_place: 0,
        };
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

    /// Applies the next request. Returns the epoch after it, and all partitions to read.
    pub(super) fn update(
        &self,
        claim: SessionClaim,
        asked: &[RequestedPartition],
        forgotten: &[PartitionKey],
        name_of: &dyn Fn(Uuid) -> Option<String>,
    ) -> Result<(i32, Vec<RequestedPartition>), ResponseError> {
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
        state.learn_names(&mut names);
        state.epoch = epoch_after(state.epoch);
        let partitions = state.partitions.values().map(|cached| cached.asked.clone()).collect();
        Ok((state.epoch, partitions))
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
        self.places.insert(cached.asked.key.clone(), place);
        self.partitions.insert(place, cached);
    }

    fn remove(&mut self, key: &PartitionKey) -> Option<Cached> {
        let place = self.places.remove(key)?;
        self.partitions.remove(&place)
    }

    fn get_mut(&mut self, key: &PartitionKey) -> Option<&mut Cached> {
        self.partitions.get_mut(self.places.get(key)?)
    }

    fn update(&mut self, asked: &RequestedPartition, names: &mut Names<'_>) {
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
