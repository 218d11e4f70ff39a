//! Fetch sessions (KIP-227): a client names its partitions once and later sends only changes. Responses
//! contain only partitions with changes.
//!
//! As in Kafka, the cache has a limited number of sessions, and a new one can only replace a session that is
//! idle, or old and smaller. Unlike Kafka, it also limits the partitions in all sessions, because any client
//! can request any number of them. A client without a session names all partitions in each request, which
//! always works. Sessions are not replicated: one node knows them, and they end with it.

mod session;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::security::principal::Principal;
use helix_replication::partition::compaction::consumers::ConsumerId;
use helix_replication::partition::view::PartitionView;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use self::session::{Session, Updated};

/// How long a session must be idle, or old, before another may replace it
/// (`min.incremental.fetch.session.eviction.ms`, which is fixed in Kafka).
const EVICTION_AGE: Duration = Duration::from_secs(120);
/// The most partitions in all sessions together.
const MAX_PARTITIONS: usize = 400_000;
/// The approximate memory of a partition. Names can be much longer than any valid topic name, so every
/// further stretch of this length counts as one more partition.
const PARTITION_BYTES: usize = 200;

/// The id of a session; never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct FetchSessionId(pub i32);

/// The session fields of a fetch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionClaim {
    /// The session's id; 0 if the client has none.
    pub session_id: i32,
    /// The number of this request in the session: 0 requests a new session, -1 none.
    pub epoch: i32,
    /// Whether the request names topics by id (version 13 and up).
    pub by_id: bool,
}

impl SessionClaim {
    /// The epoch of a request for a new session.
    const INITIAL: i32 = 0;
    /// The epoch of a request without a session, or that ends one.
    const FINAL: i32 = -1;

    /// The equivalent of a request in a version without sessions.
    pub const NONE: Self = Self { session_id: 0, epoch: Self::FINAL, by_id: false };
}

/// The epoch after another. It wraps to 1, because 0 has a special meaning.
fn epoch_after(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// How a request names a topic.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TopicKey {
    /// By name, before version 13.
    Name(TopicName),
    /// By id, since version 13.
    Id(Uuid),
}

impl TopicKey {
    /// Like `==`, but doesn't read a long name again for each of the partitions that share it.
    pub fn is_same(&self, other: &Self) -> bool {
        is_same_copy(self, other) || self == other
    }
}

/// How a request names a partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PartitionKey {
    /// The topic.
    pub topic: TopicKey,
    /// The partition's number.
    pub partition: i32,
}

/// A client's request for a partition, valid until the client changes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestedPartition {
    /// The partition.
    pub key: PartitionKey,
    /// The name of its topic id when the partition was added to the session.
    pub known_as: Option<Arc<str>>,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: i32,
    /// The offset of the first requested record.
    pub fetch_offset: i64,
    /// The most bytes of records to return.
    pub max_bytes: i32,
}

/// A summary of the response for a partition, to detect changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionSummary {
    /// The high watermark in the response.
    pub high_watermark: i64,
    /// The last stable offset in the response.
    pub last_stable: i64,
    /// The log start offset in the response.
    pub log_start: i64,
    /// Whether there are records.
    pub has_records: bool,
    /// Whether there is an error.
    pub failed: bool,
    /// Whether the client is sent to another replica.
    pub redirected: bool,
}

/// One fetch request in its session.
#[derive(Debug)]
pub struct FetchContext {
    /// The partitions to read, in this order.
    pub partitions: Vec<RequestedPartition>,
    owner: Principal,
    kind: ContextKind,
}

#[derive(Debug)]
enum ContextKind {
    /// The response contains all partitions; no session is kept.
    Sessionless,
    /// The response contains all partitions; a session starts if there is room.
    Full { by_id: bool },
    /// The response contains only partitions with changes.
    Incremental { session: Arc<Session>, epoch: i32, woken: Arc<Notify> },
}

/// What a response depends on, apart from the partitions. They stay parked only while it is the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parking {
    /// For topics, replicas and rights.
    pub metadata_index: u64,
    pub consumer: ConsumerId,
    pub has_rack: bool,
}

impl Parking {
    /// Partitions forget a consumer that doesn't fetch. One with a rack must also leave a sick follower soon.
    fn longest(self) -> Duration {
        Duration::from_secs(if self.has_rack { 2 } else { 30 })
    }
}

impl FetchContext {
    /// Adds the parked partitions that need another look.
    pub fn wake(&mut self, parking: Parking, now: Instant) {
        if let ContextKind::Incremental { session, epoch, .. } = &self.kind {
            self.partitions.extend(session.wake(*epoch, parking, now));
        }
    }

    pub fn has_parked(&self) -> bool {
        matches!(&self.kind, ContextKind::Incremental { session, .. } if session.has_parked())
    }

    /// Is notified when a parked partition has news.
    pub fn woken(&self) -> Arc<Notify> {
        match &self.kind {
            ContextKind::Incremental { woken, .. } => Arc::clone(woken),
            _ => Arc::default(),
        }
    }

    /// Offers partitions whose responses have neither records, nor an error, nor another replica.
    pub fn park<'a>(&self, mut partitions: impl Iterator<Item = (&'a PartitionKey, &'a PartitionView)>) {
        if let ContextKind::Incremental { session, epoch, .. } = &self.kind {
            session.park(*epoch, &mut partitions);
        }
    }
}

/// The session fields of a response.
#[derive(Debug, PartialEq, Eq)]
pub struct SessionAnswer {
    /// The id of the client's session, 0 if it has none.
    pub session_id: i32,
    /// For each partition of the context, whether the response contains it.
    pub included: Vec<bool>,
}

/// All sessions of a node.
#[derive(Debug)]
pub struct FetchSessions {
    limits: Limits,
    cache: Mutex<Cache>,
}

/// The limits of the cache.
#[derive(Debug, Clone, Copy)]
struct Limits {
    sessions: usize,
    partitions: usize,
}

#[derive(Debug, Default)]
struct Cache {
    sessions: HashMap<FetchSessionId, Slot>,
    /// The size of all sessions, as counted by [`size`].
    partitions: usize,
}

/// A session in the cache. Size and last use are those of the last request, so that comparing sessions does
/// not have to lock them.
#[derive(Debug)]
struct Slot {
    session: Arc<Session>,
    /// Only this user may continue it.
    owner: Principal,
    created: Instant,
    last_used: Instant,
    /// The session's size, as counted by [`size`].
    size: usize,
}

impl FetchSessions {
    /// A cache for `slots` sessions (`max.incremental.fetch.session.cache.slots`).
    pub fn new(slots: usize) -> Self {
        Self { limits: Limits { sessions: slots, partitions: MAX_PARTITIONS }, cache: Mutex::default() }
    }

    /// The maximum number of sessions.
    pub fn slots(&self) -> usize {
        self.limits.sessions
    }

    /// The number of sessions.
    pub fn len(&self) -> usize {
        self.cache.lock().sessions.len()
    }

    /// Starts processing a request. `name_of` returns the current name of a topic id.
    ///
    /// # Errors
    /// If the request does not continue its session: 70, 71 or 106. The client then starts a new session.
    pub fn begin(
        &self,
        owner: &Principal,
        claim: SessionClaim,
        asked: Vec<RequestedPartition>,
        forgotten: &[PartitionKey],
        name_of: &dyn Fn(Uuid) -> Option<String>,
        now: Instant,
    ) -> Result<FetchContext, ResponseError> {
        if matches!(claim.epoch, SessionClaim::INITIAL | SessionClaim::FINAL) {
            // A full request ends the session that it names.
            self.cache.lock().remove_of(owner, FetchSessionId(claim.session_id));
            let kind = if claim.epoch == SessionClaim::FINAL {
                ContextKind::Sessionless
            } else {
                ContextKind::Full { by_id: claim.by_id }
            };
            return Ok(FetchContext { partitions: distinct(asked), owner: owner.clone(), kind });
        }
        let id = FetchSessionId(claim.session_id);
        if size_of_asked(&asked).max(size(forgotten.iter())) > self.limits.partitions {
            // No session can be that large. The client starts over and gets none.
            self.cache.lock().remove_of(owner, id);
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        let found = |cache: &Cache| {
            let slot = cache.sessions.get(&id).filter(|slot| slot.owner == *owner)?;
            Some(Arc::clone(&slot.session))
        };
        let session = found(&self.cache.lock());
        let session = session.ok_or(ResponseError::FetchSessionIdNotFound)?;
        let Updated { epoch, partitions, size, woken } = session.update(claim, &asked, forgotten, name_of)?;
        if size == 0 {
            self.cache.lock().remove(id);
            let kind = ContextKind::Sessionless;
            return Ok(FetchContext { partitions: distinct(asked), owner: owner.clone(), kind });
        }
        if !self.cache.lock().touch(id, size, self.limits, now) {
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        let kind = ContextKind::Incremental { session, epoch, woken };
        Ok(FetchContext { partitions, owner: owner.clone(), kind })
    }

    /// Ends the session of a request, or keeps it from getting one. Its response has all partitions.
    pub fn end(&self, context: &mut FetchContext) {
        if let ContextKind::Incremental { session, .. } = &context.kind {
            self.cache.lock().remove(session.id);
        }
        context.kind = ContextKind::Sessionless;
    }

    /// Selects the partitions for the response. `answered` has one summary for each partition of the context.
    /// `random` chooses the id of a new session.
    ///
    /// # Errors
    /// If a later request of the session was processed in the meantime: 71.
    pub fn finish(
        &self,
        context: FetchContext,
        answered: &[PartitionSummary],
        name_of: &dyn Fn(Uuid) -> Option<String>,
        mut random: impl FnMut() -> u64,
        now: Instant,
    ) -> Result<SessionAnswer, ResponseError> {
        let all = vec![true; answered.len()];
        match context.kind {
            ContextKind::Sessionless => Ok(SessionAnswer { session_id: 0, included: all }),
            ContextKind::Full { by_id } => {
                let mut cache = self.cache.lock();
                let size = size_of_asked(&context.partitions);
                if !cache.make_room(self.limits, size, now) {
                    return Ok(SessionAnswer { session_id: 0, included: all });
                }
                let id = cache.free_id(&mut random);
                let session = Arc::new(Session::new(id, by_id, &context.partitions, answered, name_of));
                cache.insert(id, Slot { session, owner: context.owner, created: now, last_used: now, size });
                Ok(SessionAnswer { session_id: id.0, included: all })
            }
            ContextKind::Incremental { session, epoch, .. } => {
                let included = session.changed(epoch, &context.partitions, answered)?;
                Ok(SessionAnswer { session_id: session.id.0, included })
            }
        }
    }
}

impl Cache {
    fn insert(&mut self, id: FetchSessionId, slot: Slot) {
        self.partitions += slot.size;
        self.sessions.insert(id, slot);
    }

    /// Removes a session at the request of a user.
    fn remove_of(&mut self, owner: &Principal, id: FetchSessionId) {
        if self.sessions.get(&id).is_some_and(|slot| slot.owner == *owner) {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: FetchSessionId) {
        if let Some(slot) = self.sessions.remove(&id) {
            self.partitions -= slot.size;
        }
    }

    /// Updates the size and last use of a session. Returns false if it no longer exists, or is removed
    /// because it has grown too large.
    fn touch(&mut self, id: FetchSessionId, size: usize, limits: Limits, now: Instant) -> bool {
        let Some(slot) = self.sessions.get_mut(&id) else { return false };
        self.partitions = self.partitions - slot.size + size;
        (slot.size, slot.last_used) = (size, now);
        if self.partitions > limits.partitions {
            self.remove(id);
            return false;
        }
        true
    }

    /// Makes room for a session of this size, by removing another one if necessary. Returns whether there is
    /// room.
    fn make_room(&mut self, limits: Limits, size: usize, now: Instant) -> bool {
        let fits = |cache: &Self| {
            cache.sessions.len() < limits.sessions && cache.partitions + size <= limits.partitions
        };
        if fits(self) {
            return true;
        }
        if let Some(id) = self.evictable(size, now) {
            self.remove(id);
        }
        fits(self)
    }

    /// The session to remove for one of this size. Checks all sessions, which is cheap enough: they are few,
    /// and this happens only when the cache is full.
    fn evictable(&self, size: usize, now: Instant) -> Option<FetchSessionId> {
        let (oldest, slot) = self.sessions.iter().min_by_key(|(id, slot)| (slot.last_used, **id))?;
        if now.saturating_duration_since(slot.last_used) > EVICTION_AGE {
            return Some(*oldest);
        }
        let aged = |slot: &Slot| slot.last_used.saturating_duration_since(slot.created) > EVICTION_AGE;
        let (smallest, slot) =
            self.sessions.iter().filter(|(_, slot)| aged(slot)).min_by_key(|(id, slot)| (slot.size, **id))?;
        (slot.size < size).then_some(*smallest)
    }

    fn free_id(&self, random: &mut impl FnMut() -> u64) -> FetchSessionId {
        loop {
            let id = FetchSessionId((random() % i32::MAX as u64) as i32 + 1);
            if !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }
}

/// Removes duplicate partitions. Keeps the position of the first mention and the values of the last.
fn distinct(asked: Vec<RequestedPartition>) -> Vec<RequestedPartition> {
    let mut topics = TopicNumbers::default();
    let mut places = HashMap::with_capacity(asked.len());
    let mut out: Vec<RequestedPartition> = Vec::with_capacity(asked.len());
    for one in asked {
        let key = (topics.number(&one.key.topic), one.key.partition);
        match places.get(&key) {
            // It keeps the copy of the name that its neighbours have.
            Some(&place) => {
                let first: &mut RequestedPartition = &mut out[place];
                *first = RequestedPartition { key: first.key.clone(), ..one };
            }
            None => {
                places.insert(key, out.len());
                out.push(one);
            }
        }
    }
    out
}

/// Assigns numbers to topics. Consecutive partitions of a topic share its name. The name may be so long that
/// it must not be hashed for each of them.
#[derive(Debug, Default)]
struct TopicNumbers {
    numbers: HashMap<TopicKey, usize>,
    last: Option<(TopicKey, usize)>,
}

impl TopicNumbers {
    fn number(&mut self, topic: &TopicKey) -> usize {
        if let Some((last, number)) = &self.last
            && is_same_copy(last, topic)
        {
            return *number;
        }
        let next = self.numbers.len();
        let number = *self.numbers.entry(topic.clone()).or_insert(next);
        self.last = Some((topic.clone(), number));
        number
    }
}

/// Whether two keys are the same id, or names at the same memory address.
fn is_same_copy(one: &TopicKey, other: &TopicKey) -> bool {
    match (one, other) {
        (TopicKey::Id(one), TopicKey::Id(other)) => one == other,
        (TopicKey::Name(one), TopicKey::Name(other)) => std::ptr::eq(one.as_bytes(), other.as_bytes()),
        _ => false,
    }
}

/// The size of a session with these partitions: their number, plus more for names longer than any valid topic
/// name.
fn size<'a>(partitions: impl Iterator<Item = &'a PartitionKey>) -> usize {
    let size = |key: &PartitionKey| match &key.topic {
        TopicKey::Name(name) => 1 + name.len() / PARTITION_BYTES,
        TopicKey::Id(_) => 1,
    };
    partitions.map(size).sum()
}

fn size_of_asked(asked: &[RequestedPartition]) -> usize {
    size(asked.iter().map(|one| &one.key))
}

#[cfg(test)]
mod tests;
