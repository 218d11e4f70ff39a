//! Tests of the state machine as clients see it. A test decides when writes are committed or refused.

mod any_order;
mod consumers;
mod expiry;
mod join;
mod later;
mod leave;
mod limits;
mod log;
mod migration;
mod offsets;
mod pending;
mod protocols;
mod static_members;
mod sync;
mod timeouts;
mod undecided;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{BufMut, Bytes, BytesMut};
use helix_platform::config::group::GroupSettings;
use helix_replication::controller::image::ClusterImage;
use helix_replication::partition::append::request::AppendError;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::call::{
    Heartbeat, JoinGroup, JoinRefused, JoinResult, Joined, LeaveGroup, LeavingMember, Protocol, Reply,
    SyncGroup, SyncResult,
};
use super::committed::{CommitOffsets, DeleteOffsets, FetchOffsets, NewOffset};
use super::consumer::call::Matched;
use super::*;
use crate::coordinator::log::MAX_BATCH_BYTES;
use crate::coordinator::machine::Write;

const GROUP: &str = "group";
const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 60_000;

fn config() -> GroupsConfig {
    GroupsConfig {
        initial_rebalance_delay: Duration::from_secs(3),
        min_session_timeout_ms: 6000,
        max_session_timeout_ms: 1_800_000,
        max_size: 100,
        offset_metadata_max_bytes: 10,
        offsets_retention_ms: 1_000_000,
        offsets_retention_check_interval: Duration::from_secs(600),
        limits: Limits::of(&BrokerConfig::default()),
    }
}

/// The groups of one partition, their log, and a clock.
struct World {
    groups: Groups,
    config: GroupsConfig,
    now: Now,
    /// Writes in flight.
    writes: Vec<Write<Continuation>>,
    log: Vec<LogRecord>,
    /// Searches that have not run yet.
    matchings: Vec<Matching>,
    /// Partitions up to this incarnation have been deleted.
    gone: Arc<AtomicU64>,
    cluster: Arc<Mutex<Cluster>>,
}

fn machine(config: GroupsConfig, gone: Arc<AtomicU64>, cluster: Arc<Mutex<Cluster>>) -> Groups {
    // Unique across all coordinators of a test.
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let new_uuid = || Uuid::from_u128(NEXT.fetch_add(1, Ordering::Relaxed).into());
    let is_deleted = move |_: &OffsetKey, incarnation: GroupId| incarnation.0 <= gone.load(Ordering::Relaxed);
    Groups::new(
        config,
        Box::new(new_uuid),
        Box::new(is_deleted),
        Box::new(move |_| cluster.lock().clone()),
        Connections::starting_at(0, None),
    )
}

impl World {
    fn new() -> Self {
        Self::with(config())
    }

    fn with(config: GroupsConfig) -> Self {
        let now = Now { instant: Instant::now(), unix_ms: 1_000_000_000, doubt_ms: 0 };
        let gone = Arc::new(AtomicU64::new(0));
        let (image, settings) =
            (Arc::new(ClusterImage::empty()), GroupSettings::of(&BrokerConfig::default(), &BTreeMap::new()));
        let cluster =
            Arc::new(Mutex::new(Cluster { metadata_index: 1, image, settings, share_settings: settings }));
        let mut groups = machine(config.clone(), Arc::clone(&gone), Arc::clone(&cluster));
        groups.loaded(now, &mut Effects::new());
        Self {
            groups,
            config,
            now,
            writes: Vec::new(),
            log: Vec::new(),
            matchings: Vec::new(),
            gone,
            cluster,
        }
    }

    fn step(&mut self, action: impl FnOnce(&mut Groups, Now, &mut Effects)) {
        let mut effects = Effects::new();
        action(&mut self.groups, self.now, &mut effects);
        for write in &effects.writes {
            assert!(write.records.iter().map(LogRecord::len_bytes).sum::<usize>() <= MAX_BATCH_BYTES);
        }
        self.writes.extend(effects.writes);
        self.matchings.extend(effects.sends);
    }

    fn call<T: Send + 'static>(&mut self, call: impl FnOnce(Reply<T>) -> GroupCall) -> Answer<T> {
        let (reply, answer) = oneshot::channel();
        let call = call(Reply::new(reply));
        self.step(|groups, now, effects| groups.handle(call, now, effects));
        Answer(answer)
    }

    fn run_searches(&mut self) {
        for matching in std::mem::take(&mut self.matchings) {
            let topics =
                matching.expression.search(&mut || true).and_then(|mut search| matching.select(&mut search));
            self.step(|groups, now, effects| {
                groups.handle(GroupCall::Matched(Matched { matching, topics }), now, effects);
            });
        }
    }

    /// Commits all writes in flight.
    fn commit(&mut self) {
        while !self.writes.is_empty() {
            for write in std::mem::take(&mut self.writes) {
                for record in &write.records {
                    self.groups.replay(record).expect("just written");
                }
                self.log.extend(write.records);
                self.step(|groups, now, effects| groups.committed(write.continuation, now, effects));
            }
        }
    }

    /// Refuses all writes in flight.
    fn refuse(&mut self) {
        for write in std::mem::take(&mut self.writes) {
            let error = WriteError::Refused(AppendError::DiskFull);
            self.step(|groups, now, effects| groups.refused(write.continuation, &error, now, effects));
        }
    }

    /// Advances the clock and handles each deadline on the way.
    fn wait_ms(&mut self, ms: u64) {
        let until = self.now.instant + Duration::from_millis(ms);
        while let Some(at) = self.groups.next_deadline().filter(|at| *at <= until) {
            self.set_time(at.max(self.now.instant));
            self.step(|groups, now, effects| groups.expire(now, effects));
        }
        self.set_time(until);
    }

    fn set_time(&mut self, at: Instant) {
        let passed = at - self.now.instant;
        self.now.unix_ms += i64::try_from(passed.as_millis()).unwrap();
        self.now.instant = at;
    }

    /// Starts another coordinator from the log.
    fn fail_over(&mut self) {
        self.groups = machine(self.config.clone(), Arc::clone(&self.gone), Arc::clone(&self.cluster));
        for record in &self.log {
            self.groups.replay(record).expect("just written");
        }
        self.writes.clear();
        self.matchings.clear();
        self.step(|groups, now, effects| groups.loaded(now, effects));
    }

    // ----------------------------------------------------------------------------------------------------

    fn join(&mut self, request: JoinGroup) -> Answer<JoinResult> {
        self.call(|reply| GroupCall::Join(request, reply))
    }

    /// Joins a new member whose version does not require a member id.
    fn newcomer(&mut self, client: &str) -> Answer<JoinResult> {
        self.join(joining(client, ""))
    }

    fn heartbeat(&mut self, member: &str, generation: i32) -> Result<(), GroupError> {
        let request =
            Heartbeat { group: GROUP.to_owned(), generation, member: member.to_owned(), instance: None };
        self.call(|reply| GroupCall::Heartbeat(request, reply)).now()
    }

    fn sync(&mut self, joined: &Joined, assignments: &[(&str, &str)]) -> Answer<SyncResult> {
        let assignments = assignments
            .iter()
            .map(|(member, bytes)| ((*member).to_owned(), Bytes::from((*bytes).to_owned())));
        let request = SyncGroup {
            group: GROUP.to_owned(),
            generation: joined.generation,
            member: joined.member.clone(),
            instance: None,
            protocol_type: None,
            protocol: None,
            assignments: assignments.collect(),
        };
        self.call(|reply| GroupCall::Sync(request, reply))
    }

    fn leave(&mut self, member: &str, instance: Option<&str>) -> Option<GroupError> {
        let who = LeavingMember { member: member.to_owned(), instance: instance.map(ToOwned::to_owned) };
        let request = LeaveGroup { group: GROUP.to_owned(), members: vec![who] };
        let left = self.call(|reply| GroupCall::Leave(request, reply)).now();
        match left {
            Ok(mut left) => left.remove(0).error,
            Err(error) => Some(error),
        }
    }

    /// Forms a stable group of `count` members; returns the leader first.
    fn stable(&mut self, count: usize) -> Vec<Joined> {
        let answers: Vec<_> = (0..count).map(|number| self.newcomer(&format!("client{number}"))).collect();
        self.wait_ms(10_000);
        let mut joined: Vec<Joined> = answers.into_iter().map(Answer::joined).collect();
        joined.sort_by_key(|one| one.leader != one.member);
        self.assign(&joined);
        joined
    }

    /// All members send SyncGroup. Each is assigned its own member id.
    fn assign(&mut self, joined: &[Joined]) {
        let assignments: Vec<(&str, &str)> =
            joined.iter().map(|one| (one.member.as_str(), one.member.as_str())).collect();
        let mut waiting: Vec<_> = joined[1..].iter().map(|one| (one, self.sync(one, &[]))).collect();
        waiting.push((&joined[0], self.sync(&joined[0], &assignments)));
        self.commit();
        for (one, answer) in waiting {
            assert_eq!(answer.now().expect("assigned").assignment, one.member.as_bytes());
        }
    }

    fn state(&mut self) -> Option<&'static str> {
        self.call(|reply| GroupCall::Describe(GROUP.to_owned(), reply)).now().map(|group| group.state)
    }

    fn commit_offset(
        &mut self,
        member: &str,
        generation: i32,
        new: NewOffset,
    ) -> Answer<call::OffsetResults> {
        let request = CommitOffsets {
            transaction: None,
            group: GROUP.to_owned(),
            generation,
            member: member.to_owned(),
            instance: None,
            retention_ms: None,
            offsets: vec![new],
        };
        self.call(|reply| GroupCall::CommitOffsets(request, reply))
    }

    /// Deletes the offset of partition 0 of a topic.
    fn delete_offset(&mut self, topic: &str) -> Result<call::OffsetResults, GroupError> {
        let request = DeleteOffsets { group: GROUP.to_owned(), keys: vec![key(topic)] };
        let answer = self.call(|reply| GroupCall::DeleteOffsets(request, reply));
        self.commit();
        answer.now()
    }

    /// State and protocol type of the group in ListGroups.
    fn listed(&mut self) -> Option<(&'static str, String)> {
        let listed = self.call(GroupCall::List).now();
        listed.into_iter().next().map(|group| (group.state, group.protocol_type))
    }

    /// Waits until the retention check has run.
    fn wait_for_retention_check(&mut self) {
        self.wait_ms(self.config.offsets_retention_check_interval.as_millis() as u64);
        self.commit();
    }

    /// The committed offset of partition 0 of a topic.
    /// The stored offset, even if its topic is deleted.
    fn committed(&mut self, topic: &str) -> Option<i64> {
        let gone = self.gone.swap(0, Ordering::Relaxed);
        let stored = self.fetched(topic);
        self.gone.store(gone, Ordering::Relaxed);
        stored
    }

    /// The offset that a client gets.
    fn fetched(&mut self, topic: &str) -> Option<i64> {
        let partitions = Some(BTreeMap::from([(topic.into(), BTreeSet::from([0]))]));
        let request = FetchOffsets {
            member: None,
            requires_stable: false,
            lists_pending: false,
            group: GROUP.to_owned(),
            partitions,
        };
        let found = self.call(|reply| GroupCall::FetchOffsets(request, reply)).now().expect("never refused");
        found[topic][0].1.committed().map(|committed| committed.offset)
    }

    fn delete(&mut self) -> Answer<Result<(), GroupError>> {
        self.call(|reply| GroupCall::Delete(GROUP.to_owned(), reply))
    }
}

/// A response that may not have arrived yet.
struct Answer<T>(oneshot::Receiver<T>);

impl<T: std::fmt::Debug> Answer<T> {
    /// The response, which must have arrived.
    fn now(mut self) -> T {
        self.0.try_recv().expect("answered")
    }

    fn is_open(&mut self) -> bool {
        matches!(self.0.try_recv(), Err(TryRecvError::Empty))
    }
}

impl Answer<JoinResult> {
    fn joined(self) -> Joined {
        self.now().expect("joined")
    }

    fn refused(self) -> JoinRefused {
        self.now().expect_err("refused")
    }
}

fn joining(client: &str, member: &str) -> JoinGroup {
    let protocol = |name: &str| Protocol { name: name.to_owned(), metadata: subscription(&["topic"]) };
    JoinGroup {
        group: GROUP.to_owned(),
        member: member.to_owned(),
        instance: None,
        client_id: client.to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        protocol_type: "consumer".to_owned(),
        protocols: vec![protocol("range"), protocol("roundrobin")],
        requires_known_member_id: false,
        can_skip_assignment: false,
    }
}

fn static_member(instance: &str) -> JoinGroup {
    JoinGroup { instance: Some(instance.to_owned()), ..joining("client", "") }
}

fn subscription(topics: &[&str]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(0);
    out.put_i32(topics.len() as i32);
    for topic in topics {
        out.put_i16(topic.len() as i16);
        out.put_slice(topic.as_bytes());
    }
    out.put_i32(-1);
    out.freeze()
}

fn key(topic: &str) -> OffsetKey {
    OffsetKey { topic: topic.into(), partition: 0 }
}

fn offset(topic: &str, offset: i64) -> NewOffset {
    NewOffset {
        key: key(topic),
        offset,
        leader_epoch: 1,
        metadata: "note".to_owned(),
        incarnation: None,
        copy: None,
    }
}
