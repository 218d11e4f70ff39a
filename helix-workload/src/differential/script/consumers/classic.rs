//! Members of the classic protocol in groups of the consumer protocol, and the migration of groups.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    ApiKey, ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, SyncGroupRequest, consumer_protocol_assignment, consumer_protocol_subscription,
};
use kafka_protocol::protocol::{Encodable, Request, StrBytes};

use super::super::super::case::{Case, call, call_with};
use super::super::super::variables::{MissingVariable, Variables};
use super::super::common::{Timestamps, text, then, topic};
use super::super::membership::{
    INSTANCE_FROM, LEAVE_BATCHED_FROM, MEMBER_ID_FROM, PROTOCOL_FROM, STATIC_FROM, heartbeat_request, join,
    leave_request, sync,
};
use super::inspection::describe_as_classic;
use super::member::{ALL, Group, KEPT, LEAVES};
use super::offsets;
use super::scenes::{Scene, play};

/// The version of subscriptions and assignments that Java consumers send.
const EMBEDDED: i16 = 3;

/// The only member of the classic protocol in a group. If it founds the group, its id comes before the
/// others', so `range` serves it first.
#[derive(Debug, Clone)]
pub(super) struct Classic(pub(super) Group);

impl Classic {
    fn variables(&self) -> (String, String) {
        (format!("classic member of {}", self.0.id), format!("generation of {}", self.0.id))
    }

    /// Its id and its generation.
    pub(super) fn claim(&self, vars: &Variables) -> Result<(StrBytes, i32), MissingVariable> {
        let (id, generation) = self.variables();
        Ok((vars.text(&id)?, vars.number(&generation)?))
    }

    fn adopting(&self, case: Case) -> Case {
        let (id, generation) = self.variables();
        case.save(&id, "member_id").save(&generation, "generation_id")
    }

    /// A step whose request is made from the version, the group's id, the generation and the member's id.
    fn step<R: Request + 'static>(
        &self,
        what: &str,
        request: impl Fn(i16, &str, i32, StrBytes) -> R + 'static,
    ) -> Case
    where
        R::Response: fmt::Debug,
    {
        let api = ApiKey::try_from(R::KEY).expect("every request of the library has a known API key");
        let (this, version) = (self.clone(), self.0.version(api));
        call_with(&format!("classic member {what}"), version, move |vars| {
            let (id, generation) = this.claim(vars)?;
            Ok(request(version, &this.0.id, generation, id))
        })
    }

    /// A JoinGroup without a member id.
    fn knock(&self, what: &str, change: impl Fn(JoinGroupRequest) -> JoinGroupRequest) -> Case {
        let version = self.0.version(ApiKey::JoinGroup);
        let request = join(version, &self.0.id, StrBytes::default());
        let request = change(request.with_protocols(protocols(&self.0.topic, &[])));
        call(&format!("classic member {what}"), version, request)
    }

    fn join(&self) -> Vec<Case> {
        let with_id = (self.0.version(ApiKey::JoinGroup) >= MEMBER_ID_FROM).then(|| self.rejoin(&[]));
        then(vec![self.adopting(self.knock("arrives", |request| request))], with_id)
    }

    fn rejoin(&self, owned: &[i32]) -> Case {
        let protocols = protocols(&self.0.topic, owned);
        self.adopting(
            self.step("joins", move |version, of, _, id| {
                join(version, of, id).with_protocols(protocols.clone())
            }),
        )
    }

    fn sync(&self, what: &str, change: impl Fn(SyncGroupRequest) -> SyncGroupRequest + 'static) -> Case {
        self.step(what, move |version, of, generation, id| {
            change(sync(version, of, generation, id).with_assignments(Vec::new()))
        })
    }

    fn beat(&self, what: &str, change: fn(HeartbeatRequest) -> HeartbeatRequest) -> Case {
        self.step(what, move |_, of, generation, id| change(heartbeat_request(of, generation, id)))
    }

    fn leave(&self) -> Case {
        self.step("leaves", |version, of, _, id| leave_request(version, of, &[id]))
    }

    /// Forms a classic group, and assigns all partitions to itself.
    pub(super) fn found(&self, user_data: Option<Bytes>) -> Vec<Case> {
        let all = consumer_protocol_assignment::TopicPartition::default()
            .with_topic(topic(&self.0.topic))
            .with_partitions(ALL.to_vec());
        let assignment = ConsumerProtocolAssignment::default().with_assigned_partitions(vec![all]);
        let bytes = embed(&assignment.with_user_data(user_data));
        let assigns = self.step("assigns", move |version, of, generation, id| {
            let mut request = sync(version, of, generation, id);
            request.assignments.iter_mut().for_each(|one| one.assignment = bytes.clone());
            request
        });
        then(self.join(), [assigns])
    }

    /// Then `first` converts the group, and waits for a partition.
    pub(super) fn converted(&self) -> Vec<Case> {
        then(self.found(None), [self.0.member("first").join()])
    }

    /// Then both have their partitions.
    pub(super) fn mixed(&self) -> Vec<Case> {
        let steps = [
            self.rejoin(&[]),
            self.sync("syncs", |it| it),
            self.0.member("first").beat("gets the partition"),
        ];
        then(self.converted(), steps)
    }
}

fn embed(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(EMBEDDED);
    message.encode(&mut bytes, EMBEDDED).expect("this version has all fields");
    bytes.freeze()
}

fn protocols(name: &str, owned: &[i32]) -> Vec<JoinGroupRequestProtocol> {
    let partitions = consumer_protocol_subscription::TopicPartition::default().with_topic(topic(name));
    let owned = (!owned.is_empty()).then(|| partitions.with_partitions(owned.to_vec()));
    let subscription = ConsumerProtocolSubscription::default()
        .with_topics(vec![text(name)])
        .with_owned_partitions(owned.into_iter().collect());
    vec![JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(embed(&subscription))]
}

/// The scenes in which ConsumerGroupHeartbeat meets a classic group.
pub(super) const MIGRATIONS: [Scene; 6] = [
    ("migration", migration),
    ("cooperative migration", cooperative_migration),
    ("classic group", |of| {
        let first = of.member("first");
        let steps = [first.claim_epoch("beats", 1), first.leave(LEAVES), describe_as_classic(of)];
        then(Classic(of.clone()).found(None), steps)
    }),
    ("classic group with user data", |of| {
        let cases = Classic(of.clone()).found(Some(Bytes::from_static(b"data")));
        then(cases, [of.member("first").join(), describe_as_classic(of)])
    }),
    ("classic group of another type", |of| {
        let classic = Classic(of.clone());
        let connect = |request: JoinGroupRequest| {
            request.with_protocol_type(text("connect")).with_group_instance_id(Some(text("one")))
        };
        vec![classic.knock("joins", connect), of.member("first").join(), describe_as_classic(of)]
    }),
    ("empty classic group", |of| {
        let classic = Classic(of.clone());
        then(then(then(classic.found(None), [classic.leave()]), of.stable()), [of.describe()])
    }),
];

fn migration(of: &Group) -> Vec<Case> {
    let (classic, first) = (Classic(of.clone()), of.member("first"));
    let steps = [
        offsets::commit_as_classic(&classic, "commits", 0),
        first.join(),
        of.describe(),
        classic.beat("is told to join", |it| it),
        classic.rejoin(&[]),
        classic.sync("syncs", |it| it),
        first.beat("gets the partition"),
        classic.beat("beats", |it| it),
        of.describe(),
        first.leave(LEAVES),
        describe_as_classic(of).until("groups[0].group_state", "PreparingRebalance"),
        of.describe(),
        classic.beat("is told to join", |it| it),
        classic.rejoin(&[]),
        offsets::all(of),
    ];
    then(classic.found(None), steps)
}

fn cooperative_migration(of: &Group) -> Vec<Case> {
    let (classic, first) = (Classic(of.clone()), of.member("first"));
    let steps = [
        classic.rejoin(ALL),
        classic.sync("is told to revoke", |it| it),
        first.beat("waits"),
        classic.beat("beats", |it| it),
        classic.rejoin(KEPT),
        classic.sync("syncs", |it| it),
        first.beat("gets the partition"),
        classic.leave(),
        first.beat("gets all"),
        of.describe(),
    ];
    then(classic.converted(), steps)
}

pub(super) fn join_group(version: i16, _: &Timestamps) -> Vec<Case> {
    let mut scenes: Vec<Scene> = vec![
        ("consumer group", |of| {
            let classic = Classic(of.clone());
            // `range` serves a static member first, whichever id the broker draws for the other.
            let first = of.member("first").with_instance("one").join();
            then(then(vec![first], classic.join()), [classic.sync("syncs", |it| it), of.describe()])
        }),
        ("empty consumer group", |of| {
            then(then(of.abandoned(), Classic(of.clone()).found(None)), [describe_as_classic(of)])
        }),
        ("mixed group", invalid_joins),
    ];
    if version >= STATIC_FROM {
        scenes.push(("replaced by a consumer", replaced_by_consumer));
    }
    play(ApiKey::JoinGroup, version, &scenes)
}

fn invalid_joins(of: &Group) -> Vec<Case> {
    let classic = Classic(of.clone());
    let other = |mut request: JoinGroupRequest| {
        request.protocols.iter_mut().for_each(|protocol| protocol.name = text("other"));
        request
    };
    let steps = [
        classic.knock("has another protocol type", |it| it.with_protocol_type(text("connect"))),
        classic.knock("has no protocols", |it| it.with_protocols(Vec::new())),
        classic.knock("has no common protocol", other),
        classic.knock("has too short a session", |it| it.with_session_timeout_ms(100)),
        of.describe(),
    ];
    then(classic.mixed(), steps)
}

fn replaced_by_consumer(of: &Group) -> Vec<Case> {
    let classic = Classic(of.clone());
    let instance = |request: JoinGroupRequest| request.with_group_instance_id(Some(text("one")));
    let steps = [
        classic.adopting(classic.knock("joins with an instance", instance)),
        classic.adopting(classic.knock("returns", instance)),
        of.member("second").with_instance("one").join(),
        classic.beat("beats", |it| it.with_group_instance_id(Some(text("one")))),
        of.describe(),
    ];
    then(of.stable(), steps)
}

pub(super) fn sync_group(version: i16, _: &Timestamps) -> Vec<Case> {
    play(
        ApiKey::SyncGroup,
        version,
        &[("mixed group", |of| {
            let (classic, version) = (Classic(of.clone()), of.version(ApiKey::SyncGroup));
            let mut cases = classic.mixed();
            cases.extend([
                classic.sync("syncs again", |it| it),
                classic.sync("has a wrong generation", |it| it.with_generation_id(9)),
                classic.sync("has an unknown id", |it| it.with_member_id(text("unknown"))),
                classic.sync("has the id of a consumer", |it| it.with_member_id(text("first"))),
            ]);
            if version >= INSTANCE_FROM {
                cases
                    .push(classic.sync("has an instance", |it| it.with_group_instance_id(Some(text("one")))));
            }
            if version >= PROTOCOL_FROM {
                cases.push(classic.sync("has another protocol", |it| it.with_protocol_name(Some(text("a")))));
                cases.push(classic.sync("has another type", |it| it.with_protocol_type(Some(text("a")))));
            }
            cases
        })],
    )
}

pub(super) fn heartbeat(version: i16, _: &Timestamps) -> Vec<Case> {
    play(
        ApiKey::Heartbeat,
        version,
        &[("mixed group", |of| {
            let classic = Classic(of.clone());
            let steps = [
                classic.beat("beats", |it| it),
                classic.beat("has a wrong generation", |it| it.with_generation_id(9)),
                classic.beat("has an unknown id", |it| it.with_member_id(text("unknown"))),
                classic.beat("has the id of a consumer", |it| it.with_member_id(text("first"))),
                of.member("second").join(),
                classic.beat("is told to join", |it| it),
            ];
            then(classic.mixed(), steps)
        })],
    )
}

pub(super) fn leave_group(version: i16, _: &Timestamps) -> Vec<Case> {
    let mut scenes: Vec<Scene> = vec![
        ("mixed group", |of| {
            let classic = Classic(of.clone());
            then(classic.mixed(), [classic.leave(), classic.leave(), of.describe()])
        }),
        ("consumer group", |of| {
            then(of.shared(), [remove(of, "unknown", |it| it), remove(of, "first", |it| it), of.describe()])
        }),
    ];
    if version >= LEAVE_BATCHED_FROM {
        scenes.push(("static consumer", |of| {
            let instance = |mut request: LeaveGroupRequest| {
                request.members.iter_mut().for_each(|one| one.group_instance_id = Some(text("one")));
                request
            };
            let joins = of.member("first").with_instance("one").join();
            vec![joins, remove(of, "unknown", instance), remove(of, "", instance), of.describe()]
        }));
    }
    play(ApiKey::LeaveGroup, version, &scenes)
}

/// An administrator removes a member.
fn remove(of: &Group, id: &str, change: fn(LeaveGroupRequest) -> LeaveGroupRequest) -> Case {
    let version = of.version(ApiKey::LeaveGroup);
    call(&format!("remove {id:?}"), version, change(leave_request(version, &of.id, &[text(id)])))
}
