//! The share sessions and the queues of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use helix_platform::env::Job;
use helix_platform::log_limit::LogLimit;
use helix_platform::watch;
use helix_raft::GroupId;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::archived::Archived;
use super::first_fetches::FirstFetches;
use super::held::Held;
use super::keeper::Keeper;
use super::queue::{QUEUE_BYTES, Queue};
use super::reader::Reader;
use super::session::{PARTITION_BYTES, SESSION_BYTES, SessionKey, ShareSession};
use crate::coordinator::GroupCoordinators;
use crate::coordinator::groups::consumer::member::Partition;
use crate::coordinator::room::Room;
use crate::coordinator::transactions::state::Member;

/// New sessions get so many eighths of the memory, and their partitions one more. The rest is for locks.
const EIGHTHS: usize = 6;

type Queues = BTreeMap<(Arc<str>, GroupId), Arc<Queue>>;

pub struct Shares {
    groups: Arc<GroupCoordinators>,
    sessions: Mutex<BTreeMap<SessionKey, Arc<ShareSession>>>,
    queues: Mutex<Queues>,
    pub first_fetches: FirstFetches,
    pub archived: Arc<Archived>,
    room: Room,
    refusals: LogLimit,
    sequence: AtomicU64,
    is_closing: AtomicBool,
    /// Each task has a receiver.
    stop: watch::Sender<bool>,
}

impl Shares {
    pub fn new(groups: Arc<GroupCoordinators>) -> Self {
        Self {
            room: Room::new(groups.broker().config().share_locks_limit()),
            groups,
            sessions: Mutex::default(),
            queues: Mutex::default(),
            first_fetches: FirstFetches::new(),
            archived: Arc::default(),
            refusals: LogLimit::default(),
            sequence: 1.into(),
            is_closing: false.into(),
            stop: watch::Sender::new(false),
        }
    }

    pub fn room(&self) -> (&'static str, Room) {
        ("share_locks", self.room.clone())
    }

    /// The node closes its connections. That is not the fault of the records that members hold.
    pub fn note_closing(&self) {
        self.is_closing.store(true, Ordering::Release);
    }

    /// Ends all tasks, and waits for them.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        self.stop.closed().await;
    }

    /// The session ends at the latest with the sender of `connection`.
    pub fn open(
        self: &Arc<Self>,
        key: SessionKey,
        client_id: &str,
        mut connection: watch::Receiver<()>,
    ) -> Result<Arc<ShareSession>, ResponseError> {
        let mut sessions = self.sessions.lock();
        if !sessions.contains_key(&key) && !self.admits_session(&key.group, sessions.len()) {
            return Err(ResponseError::ShareSessionLimitReached);
        }
        let new = |key: &SessionKey| {
            Arc::new(ShareSession::new(key.clone(), client_id, self.room.hold(SESSION_BYTES)))
        };
        let session = sessions.entry(key).and_modify(|it| it.restart()).or_insert_with_key(new);
        let (shares, watched, ended, mut stop) =
            (Arc::clone(self), Arc::clone(session), session.ended(), self.stop.subscribe());
        self.groups.broker().env().spawn(async move {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => {}
                () = ended => {}
                _ = connection.changed() => shares.close(&watched),
            }
        });
        Ok(Arc::clone(session))
    }

    fn admits_session(&self, group: &str, sessions: usize) -> bool {
        let is_full = sessions >= self.groups.broker().config().group_share_max_share_sessions;
        if is_full && self.refusals.admit().is_some() {
            tracing::warn!(sessions, "refused a share session: raise group.share.max.share.sessions");
        }
        !is_full && self.room.admits(group, SESSION_BYTES, EIGHTHS)
    }

    pub fn session(&self, key: &SessionKey) -> Result<Arc<ShareSession>, ResponseError> {
        self.sessions.lock().get(key).cloned().ok_or(ResponseError::ShareSessionNotFound)
    }

    /// Changes the partitions of a session. Without room for them, it ends.
    pub fn change(
        &self,
        session: &Arc<ShareSession>,
        added: &[Partition],
        forgotten: &[Partition],
    ) -> Result<(), ResponseError> {
        let growth = session.change(added, forgotten) * PARTITION_BYTES;
        if self.room.admits_above(
            self.room.used().saturating_sub(growth),
            &session.key.group,
            growth,
            EIGHTHS + 1,
        ) {
            return Ok(());
        }
        self.close(session);
        Err(ResponseError::ShareSessionLimitReached)
    }

    pub fn close(&self, session: &Arc<ShareSession>) {
        remove(&self.sessions, &session.key, session);
        for reader in session.end().iter().filter(|_| !self.is_closing.load(Ordering::Acquire)) {
            reader.leave();
        }
    }

    /// A reader that can take records, and whether it is new; `None` while it waits for the coordinator.
    pub async fn reader(
        self: &Arc<Self>,
        session: &ShareSession,
        partition: Partition,
        until: Instant,
    ) -> Result<Option<(Arc<Reader>, bool)>, ResponseError> {
        if let Some(reader) = session.reader(partition) {
            return Ok((reader.queue.check()? >= reader.since).then_some((reader, false)));
        }
        // The first attempt may find that a reset has ended the queue.
        for _ in 0..2 {
            let Some(reader) = session.set_reader(partition, self.new_reader(session, partition)?) else {
                return Ok(None);
            };
            match Box::pin(reader.await_stored(reader.since, until)).await {
                Err(ResponseError::NotLeaderOrFollower) => {}
                Err(ResponseError::RequestTimedOut) => return Ok(None),
                stored => return stored.map(|()| Some((reader, true))),
            }
        }
        Err(ResponseError::NotLeaderOrFollower)
    }

    fn new_reader(
        self: &Arc<Self>,
        session: &ShareSession,
        (topic_id, number): Partition,
    ) -> Result<Reader, ResponseError> {
        let (broker, group) = (self.groups.broker(), &session.key.group);
        let partition = broker
            .image()
            .topic(topic_id)
            .and_then(|it| Member::of(it, number))
            .ok_or(ResponseError::UnknownTopicId)?;
        let (key, mut queues) = ((Arc::clone(group), partition.group), self.queues.lock());
        if let Some(Ok(reader)) = queues.get(&key).map(|queue| Reader::new(queue, &session.holder)) {
            return Ok(reader);
        }
        if !self.room.admits(group, QUEUE_BYTES, EIGHTHS + 1) {
            // Clients retry this one.
            return Err(ResponseError::KafkaStorageError);
        }
        let view = broker.partition(partition.group).ok_or(ResponseError::NotLeaderOrFollower)?;
        let queue = Arc::new(Queue::new(
            Arc::clone(broker),
            Arc::clone(group),
            partition,
            view,
            self.room.hold(QUEUE_BYTES),
            Arc::clone(&self.archived),
        ));
        let reader = Reader::new(&queue, &session.holder)?;
        if let Some(old) = queues.insert(key, Arc::clone(&queue)) {
            // A handover may fail, and leave this node in the same epoch.
            old.end(&mut old.lock(), ResponseError::NotLeaderOrFollower);
        }
        broker.env().spawn(Arc::clone(self).keep(queue, self.stop.subscribe()));
        Ok(reader)
    }

    async fn keep(self: Arc<Self>, queue: Arc<Queue>, mut stop: watch::Receiver<bool>) {
        let keeper = Keeper {
            queue: &queue,
            groups: &self.groups,
            sequence: &self.sequence,
            first_fetches: &self.first_fetches,
        };
        let running = self.groups.broker().env().run_job(Job::SharePartition, Box::pin(keeper.run()));
        let reason = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => ResponseError::NotLeaderOrFollower,
            // After a panic, the clients' next fetch creates a queue from the stored progress.
            reason = running => reason.unwrap_or(ResponseError::NotLeaderOrFollower),
        };
        queue.end(&mut queue.lock(), reason);
        remove(&self.queues, &(Arc::clone(&queue.group), queue.view.group), &queue);
    }

    /// The open records of a group in these topics, as far as this node leads them.
    pub fn held(&self, group: &str, topics: &BTreeSet<String>) -> Held {
        let keys = (group.into(), GroupId(0))..=(group.into(), GroupId(u64::MAX));
        let queues = Vec::from_iter(self.queues.lock().range(keys).map(|(_, queue)| Arc::clone(queue)));
        let mut held = Held::default();
        for queue in queues.iter().filter(|it| topics.contains(&it.partition.topic)) {
            held.add(Held::of(queue));
        }
        held
    }
}

/// Leaves a successor in place.
fn remove<K: Ord, V>(all: &Mutex<BTreeMap<K, Arc<V>>>, key: &K, value: &Arc<V>) {
    let mut all = all.lock();
    if all.get(key).is_some_and(|it| Arc::ptr_eq(it, value)) {
        all.remove(key);
    }
}
