//! Random sequences of events, with writes committed or refused at random.

use proptest::prelude::*;

use super::*;

const RETENTION_MS: i64 = 20_000;
/// The number of the client that is a static member.
const STATIC_CLIENT: usize = 3;

#[derive(Debug, Clone)]
enum Event {
    /// One of four clients joins or rejoins.
    Join {
        client: usize,
        rebalance_timeout_ms: i32,
    },
    /// A client sends SyncGroup, with assignments if it leads.
    Sync(usize),
    Heartbeat(usize),
    Leave(usize),
    Commit(usize),
    /// A client restarts and loses its member id.
    Restart(usize),
    /// A client that is not a member commits.
    CommitWithoutMember,
    DeleteGroup,
    /// The topic is deleted and created again. The coordinator is not notified yet.
    RecreateTopic,
    /// The coordinator is notified of the deleted topic.
    NotifyTopicDeleted,
    /// The first write in flight is committed or refused.
    DecideOne {
        accepted: bool,
    },
    /// All writes in flight are committed or refused.
    DecideAll {
        accepted: bool,
    },
    Wait {
        ms: u64,
    },
    FailOver,
    /// A node of a later release coordinates for a moment, and writes or deletes one of these records.
    WriteLater {
        number: usize,
        value: Option<u8>,
    },
    /// The log is rewritten, unless writes are in flight.
    Rewrite,
}

/// Keys of records that only a later release can read. None belongs to the group of the clients.
fn later_keys() -> [Bytes; 4] {
    let offset_key = records::offset_record("later", &key("topic"), None).key;
    let group_key = records::group_record("later", None).key;
    [later::member_key("later"), offset_key, group_key, Bytes::from_static(b"\0\x63no group")]
}

fn event() -> impl Strategy<Value = Event> {
    let timeout = prop_oneof![4 => Just(REBALANCE_MS), 1 => Just(0), 1 => Just(-1), 1 => Just(i32::MAX)];
    prop_oneof![
        6 => (0..4_usize, timeout)
            .prop_map(|(client, rebalance_timeout_ms)| Event::Join { client, rebalance_timeout_ms }),
        5 => (0..4_usize).prop_map(Event::Sync),
        2 => (0..4_usize).prop_map(Event::Heartbeat),
        2 => (0..4_usize).prop_map(Event::Leave),
        2 => (0..4_usize).prop_map(Event::Commit),
        1 => (0..4_usize).prop_map(Event::Restart),
        3 => Just(Event::CommitWithoutMember),
        1 => Just(Event::DeleteGroup),
        1 => Just(Event::RecreateTopic),
        1 => Just(Event::NotifyTopicDeleted),
        5 => prop::bool::weighted(0.9).prop_map(|accepted| Event::DecideOne { accepted }),
        3 => prop::bool::weighted(0.9).prop_map(|accepted| Event::DecideAll { accepted }),
        4 => (1..8000_u64).prop_map(|ms| Event::Wait { ms }),
        1 => Just(Event::FailOver),
        1 => (0..4_usize, any::<Option<u8>>())
            .prop_map(|(number, value)| Event::WriteLater { number, value }),
        1 => Just(Event::Rewrite),
    ]
}

/// A client as it sees itself.
#[derive(Default)]
struct Client {
    instance: Option<String>,
    member: String,
    generation: i32,
    /// Member and instance ids of all members, if this client leads.
    members: Vec<(String, Option<String>)>,
    joining: Option<Answer<JoinResult>>,
    syncing: Option<Answer<SyncResult>>,
}

impl Client {
    /// The identity that a static member keeps when its member id changes.
    fn name(&self) -> String {
        self.instance.clone().unwrap_or_else(|| self.member.clone())
    }
}

/// A commit without a response so far.
struct PendingCommit {
    at: i64,
    since_ms: i64,
    answer: Answer<call::OffsetResults>,
}

/// What the clients have observed.
#[derive(Default)]
struct Seen {
    /// Counts the groups that have had the same id, because each starts at generation 0.
    group_number: usize,
    /// All assignments by leaders: member, generation, assignment.
    assigned: BTreeSet<(String, i32, String)>,
    /// The owner of each share, by group number and generation.
    owners: BTreeMap<(usize, i32, String), String>,
    next_assignment: u64,
    next_offset: i64,
    incarnation: u64,
    pending_commits: Vec<PendingCommit>,
    /// Offset and time of each acknowledged commit.
    acknowledged: Vec<(i64, i64)>,
    /// A deletion of the offsets up to this one was requested, so they may be gone.
    may_be_deleted: i64,
    /// A deletion of the offsets up to this one was acknowledged, so they must be gone.
    deleted_through: i64,
    deleting: Vec<(i64, Answer<Result<(), GroupError>>)>,
    committed: Option<i64>,
    /// Records of a later release.
    later: BTreeMap<Bytes, Bytes>,
}

impl Seen {
    fn observe(&mut self, world: &mut World, clients: &mut [Client]) {
        let begins = |group: &Group| group.stored.is_none() && group.classic.generation == 0;
        if world.groups.groups.get(GROUP).is_none_or(begins) {
            self.group_number += 1;
        }
        clients.iter_mut().for_each(|client| self.observe_client(client));
        self.observe_responses();
        let now = world.committed("topic");
        let old = now.zip(self.committed).is_some_and(|(now, before)| now < before);
        assert!(!old, "{now:?} after {:?}", self.committed);
        assert!(
            now.is_none_or(|now| now > self.deleted_through),
            "{now:?}, and {} was deleted",
            self.deleted_through
        );
        let kept_from = world.now.unix_ms - RETENTION_MS;
        let kept =
            self.acknowledged.iter().filter(|(at, since)| *at > self.may_be_deleted && *since > kept_from);
        let least = kept.map(|(at, _)| *at).max().unwrap_or(0);
        assert!(now.unwrap_or(0) >= least, "{now:?}, and {least} was acknowledged");
        self.committed = now;
        self.check_later(world);
    }

    /// A rewritten log would have every record of the later release.
    fn check_later(&self, world: &World) {
        let keys = later_keys();
        let kept = world.groups.snapshot().into_iter().filter(|record| keys.contains(&record.key));
        let kept: BTreeMap<Bytes, Bytes> =
            kept.filter_map(|record| Some((record.key, record.value?))).collect();
        assert_eq!(kept, self.later);
    }

    fn write_later(&mut self, world: &mut World, number: usize, value: Option<u8>) {
        let key = later_keys()[number].clone();
        let value = value.map(later::later_value);
        match &value {
            Some(value) => self.later.insert(key.clone(), value.clone()),
            None => self.later.remove(&key),
        };
        world.log.push(LogRecord { key, value });
        world.fail_over();
    }

    fn observe_client(&mut self, client: &mut Client) {
        match client.joining.as_mut().and_then(|answer| answer.0.try_recv().ok()) {
            None => {}
            Some(Ok(joined)) => {
                client.joining = None;
                client.member = joined.member;
                client.generation = joined.generation;
                client.members = joined.members.into_iter().map(|one| (one.id, one.instance)).collect();
            }
            Some(Err(refused)) => {
                client.joining = None;
                let got_id = refused.error == GroupError::MemberIdRequired;
                client.member = if got_id { refused.member } else { String::new() };
            }
        }
        let Some(answer) = client.syncing.as_mut().and_then(|answer| answer.0.try_recv().ok()) else {
            return;
        };
        client.syncing = None;
        let Ok(synced) = answer else { return };
        let assignment = String::from_utf8(synced.assignment.to_vec()).unwrap();
        let (name, generation) = (client.name(), client.generation);
        let received = (name.clone(), generation, assignment.clone());
        assert!(self.assigned.contains(&received), "no leader assigned {received:?}");
        let share = assignment.split('@').next().unwrap().to_owned();
        let owner = self.owners.entry((self.group_number, generation, share)).or_insert_with(|| name.clone());
        assert_eq!(*owner, name, "two members own {assignment} in generation {generation}");
    }

    fn observe_responses(&mut self) {
        for mut one in std::mem::take(&mut self.pending_commits) {
            match one.answer.0.try_recv() {
                Ok(results) if results[0].1.is_none() => self.acknowledged.push((one.at, one.since_ms)),
                Err(TryRecvError::Empty) => self.pending_commits.push(one),
                _ => {}
            }
        }
        for (through, mut answer) in std::mem::take(&mut self.deleting) {
            match answer.0.try_recv() {
                Ok(Ok(())) => self.deleted_through = self.deleted_through.max(through),
                Err(TryRecvError::Empty) => self.deleting.push((through, answer)),
                _ => {}
            }
        }
    }

    fn commit(&mut self, world: &mut World, member: &str, generation: i32) {
        self.next_offset += 1;
        let (at, since_ms) = (self.next_offset, world.now.unix_ms);
        let new = NewOffset { incarnation: Some(GroupId(self.incarnation + 1)), ..offset("topic", at) };
        let answer = world.commit_offset(member, generation, new);
        self.pending_commits.push(PendingCommit { at, since_ms, answer });
    }

    fn sync(&mut self, world: &mut World, client: &mut Client) {
        let mut assignments = Vec::new();
        for (number, (member, instance)) in client.members.iter().enumerate() {
            self.next_assignment += 1;
            let assignment = format!("{number}@{}", self.next_assignment);
            let name = instance.clone().unwrap_or_else(|| member.clone());
            self.assigned.insert((name, client.generation, assignment.clone()));
            assignments.push((member.clone(), Bytes::from(assignment)));
        }
        let request = SyncGroup {
            group: GROUP.to_owned(),
            generation: client.generation,
            member: client.member.clone(),
            instance: client.instance.clone(),
            protocol_type: None,
            protocol: None,
            assignments,
        };
        client.syncing = Some(world.call(|reply| GroupCall::Sync(request, reply)));
    }
}

/// Advances the clock, and checks that the state machine does not request endless wakes meanwhile.
fn wait(world: &mut World, ms: u64) {
    let until = world.now.instant + Duration::from_millis(ms);
    for _ in 0..1000 {
        match world.groups.next_deadline().filter(|at| *at <= until) {
            Some(at) => {
                world.set_time(at.max(world.now.instant));
                world.step(|groups, now, effects| groups.expire(now, effects));
            }
            None => return world.set_time(until),
        }
    }
    panic!("a thousand wakes in {ms} ms");
}

fn join(world: &mut World, client: &mut Client, rebalance_timeout_ms: i32) {
    let request = JoinGroup {
        instance: client.instance.clone(),
        requires_known_member_id: true,
        rebalance_timeout_ms,
        ..joining("client", &client.member)
    };
    client.joining = Some(world.join(request));
}

fn apply_event(world: &mut World, clients: &mut [Client], seen: &mut Seen, event: &Event) {
    match *event {
        Event::Join { client, rebalance_timeout_ms } => {
            join(world, &mut clients[client], rebalance_timeout_ms);
        }
        Event::Sync(number) => seen.sync(world, &mut clients[number]),
        Event::Heartbeat(number) => {
            let (member, generation) = (clients[number].member.clone(), clients[number].generation);
            if world.heartbeat(&member, generation) == Err(GroupError::UnknownMemberId) {
                clients[number].member = String::new();
            }
        }
        Event::Leave(number) => {
            let member = std::mem::take(&mut clients[number].member);
            world.leave(&member, None);
        }
        Event::Commit(number) => {
            let (member, generation) = (clients[number].member.clone(), clients[number].generation);
            seen.commit(world, &member, generation);
        }
        Event::Restart(number) => {
            let instance = clients[number].instance.clone();
            clients[number] = Client { instance, ..Client::default() };
        }
        Event::CommitWithoutMember => seen.commit(world, "", -1),
        Event::DeleteGroup => {
            let mut answer = world.delete();
            if answer.is_open() {
                seen.may_be_deleted = seen.next_offset;
                seen.deleting.push((seen.next_offset, answer));
            }
        }
        Event::RecreateTopic => {
            seen.may_be_deleted = seen.next_offset;
            seen.incarnation += 1;
            world.gone.store(seen.incarnation, Ordering::Relaxed);
        }
        Event::NotifyTopicDeleted => world.topics_deleted("topic"),
        Event::DecideOne { accepted: true } if !world.writes.is_empty() => world.commit_one(),
        Event::DecideOne { accepted: false } if !world.writes.is_empty() => world.refuse_one(),
        Event::DecideOne { .. } => {}
        Event::DecideAll { accepted: true } => world.commit(),
        Event::DecideAll { accepted: false } => world.refuse(),
        Event::Wait { ms } => wait(world, ms),
        Event::FailOver => world.fail_over(),
        Event::WriteLater { number, value } => seen.write_later(world, number, value),
        Event::Rewrite if world.writes.is_empty() => world.log = world.groups.snapshot(),
        Event::Rewrite => {}
    }
}

impl World {
    /// Refuses the first write in flight.
    fn refuse_one(&mut self) {
        let write = self.writes.remove(0);
        let error = WriteError::Refused(AppendError::DiskFull);
        self.step(|groups, now, effects| groups.refused(write.continuation, &error, now, effects));
    }
}

/// Waits longer than any timeout.
fn wait_long(world: &mut World) {
    for _ in 0..20 {
        world.set_time(world.now.instant + Duration::from_secs(30 * 24 * 60 * 60));
        world.step(|groups, now, effects| groups.expire(now, effects));
        world.commit();
    }
}

/// The rewritten log restores the same state, and nothing is left of deleted topics.
fn check_end(world: &mut World, last_offset_of_deleted_topic: i64) {
    world.commit();
    let whole = world.groups.snapshot();
    world.log.clone_from(&whole);
    world.fail_over();
    assert_eq!(world.groups.snapshot(), whole);
    world.commit();
    let found = world.committed("topic");
    assert!(
        found.is_none_or(|at| at > last_offset_of_deleted_topic),
        "{found:?}, but offsets up to {last_offset_of_deleted_topic} were deleted"
    );
    wait_long(world);
    assert!(world.groups.groups.is_empty(), "all groups must expire");
    assert_eq!(world.config.limits.node.used(), 0);
}

proptest! {
    #[test]
    fn no_share_has_two_owners_and_no_acknowledged_commit_is_lost(
        events in prop::collection::vec(event(), 0..120),
    ) {
        let mut world = World::with(GroupsConfig {
            offsets_retention_ms: RETENTION_MS,
            offsets_retention_check_interval: Duration::from_secs(5),
            ..config()
        });
        let mut clients: Vec<Client> = (0..4).map(|_| Client::default()).collect();
        clients[STATIC_CLIENT].instance = Some("fixed".to_owned());
        let mut seen = Seen::default();
        let mut last_offset_of_deleted_topic = 0;
        for event in &events {
            apply_event(&mut world, &mut clients, &mut seen, event);
            if matches!(event, Event::RecreateTopic) {
                last_offset_of_deleted_topic = seen.next_offset;
            }
            seen.observe(&mut world, &mut clients);
        }
        check_end(&mut world, last_offset_of_deleted_topic);
        seen.check_later(&world);
    }
}
