//! A share session: the partitions that a member fetches from this node, and the order of its requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_platform::budget::Permit;
use helix_platform::watch;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;

use super::reader::Reader;
use super::window::Holder;
use crate::coordinator::groups::consumer::member::Partition;

/// The memory of a session with its task, and of each partition with its part of a request.
pub(super) const SESSION_BYTES: usize = 4 << 10;
pub(super) const PARTITION_BYTES: usize = 384;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    pub group: Arc<str>,
    pub member: String,
    pub user: String,
}

pub struct ShareSession {
    pub(super) key: SessionKey,
    pub(super) holder: Arc<Holder>,
    state: Mutex<State>,
}

struct State {
    next_epoch: i32,
    /// The partition that came first in the last response with records.
    served: Option<Partition>,
    partitions: BTreeMap<Partition, Entry>,
    /// It is dropped when the session ends, or begins again.
    lasts: watch::Sender<()>,
    memory: Permit,
}

#[derive(Default)]
struct Entry {
    /// Otherwise it stays only while the member holds records.
    is_fetched: bool,
    reader: Option<Arc<Reader>>,
}

impl ShareSession {
    pub fn group(&self) -> &str {
        &self.key.group
    }

    pub(super) fn new(key: SessionKey, client_id: &str, memory: Permit) -> Self {
        let holder = Arc::new(Holder { member: key.member.clone(), client_id: format!("{client_id:.200}") });
        let state = State {
            next_epoch: 1,
            served: None,
            partitions: BTreeMap::new(),
            lasts: watch::Sender::new(()),
            memory,
        };
        Self { key, holder, state: Mutex::new(state) }
    }

    /// The member keeps its records.
    pub(super) fn restart(&self) {
        let mut state = self.state.lock();
        (state.next_epoch, state.lasts) = (1, watch::Sender::new(()));
        state.partitions.values_mut().for_each(|it| it.is_fetched = false);
    }

    /// Returns when the session ends, or begins again.
    pub fn ended(&self) -> impl Future<Output = ()> + use<> {
        let mut lasts = self.state.lock().lasts.subscribe();
        async move { while lasts.changed().await.is_ok() {} }
    }

    pub fn advance(&self, epoch: i32) -> Result<(), ResponseError> {
        let mut state = self.state.lock();
        if epoch != state.next_epoch {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        state.next_epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }

    /// Returns the number of partitions that are new to the session.
    pub(super) fn change(&self, added: &[Partition], forgotten: &[Partition]) -> usize {
        let State { partitions, memory, .. } = &mut *self.state.lock();
        let before = partitions.len();
        for partition in added {
            partitions.entry(*partition).or_default().is_fetched = true;
        }
        for partition in forgotten {
            partitions.entry(*partition).and_modify(|it| it.is_fetched = false);
        }
        partitions.retain(|_, it| it.is_fetched || it.reader.as_ref().is_some_and(|it| it.holds_records()));
        memory.resize(SESSION_BYTES + self.key.group.len() + partitions.len() * PARTITION_BYTES);
        partitions.len().saturating_sub(before)
    }

    /// The partitions of the next fetch. They take turns to come first.
    pub fn fetched(&self) -> Vec<Partition> {
        let state = self.state.lock();
        let mut all =
            Vec::from_iter(state.partitions.iter().filter(|(_, it)| it.is_fetched).map(|(key, _)| *key));
        let first = all.partition_point(|it| Some(*it) <= state.served);
        all.rotate_left(first);
        all
    }

    pub fn note_served(&self, first: Partition) {
        self.state.lock().served = Some(first);
    }

    /// `None` if its queue has ended.
    pub fn reader(&self, partition: Partition) -> Option<Arc<Reader>> {
        self.state.lock().partitions.get(&partition)?.reader.clone().filter(|it| it.queue.check().is_ok())
    }

    /// `None` if the session no longer has the partition.
    pub(super) fn set_reader(&self, partition: Partition, reader: Reader) -> Option<Arc<Reader>> {
        Some(Arc::clone(self.state.lock().partitions.get_mut(&partition)?.reader.insert(Arc::new(reader))))
    }

    pub(super) fn end(&self) -> Vec<Arc<Reader>> {
        let mut state = self.state.lock();
        state.lasts = watch::Sender::new(());
        std::mem::take(&mut state.partitions).into_values().filter_map(|it| it.reader).collect()
    }
}
