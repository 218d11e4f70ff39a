//! JoinGroup, SyncGroup, Heartbeat, LeaveGroup.

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    DescribeGroupsRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::super::case::{Case, call, call_with, receive};
use super::common::{Timestamps, group, text};

/// Long enough that no member times out during the script.
pub(super) const TIMEOUT_MS: i32 = 600_000;
/// The API versions that cases of other APIs use.
const JOIN: i16 = 9;
const SYNC: i16 = 5;

fn protocols(names: &[&str]) -> Vec<JoinGroupRequestProtocol> {
    let one = |name: &&str| {
        JoinGroupRequestProtocol::default()
            .with_name(text(name))
            .with_metadata(Bytes::copy_from_slice(&subscription("orders")))
    };
    names.iter().map(one).collect()
}

/// A consumer's subscription to a topic, in its first version.
fn subscription(topic: &str) -> Vec<u8> {
    let length = u8::try_from(topic.len()).expect("topics of the script have short names");
    let mut out = vec![0, 0, 0, 0, 0, 1, 0, length];
    out.extend(topic.as_bytes());
    out.extend([0, 0, 0, 0]);
    out
}

pub(super) fn join(version: i16, of: &str, member: StrBytes) -> JoinGroupRequest {
    let out = JoinGroupRequest::default()
        .with_group_id(group(of))
        .with_session_timeout_ms(TIMEOUT_MS)
        .with_member_id(member)
        .with_protocol_type(text("consumer"))
        .with_protocols(protocols(&["range", "roundrobin"]));
    if version >= 1 { out.with_rebalance_timeout_ms(TIMEOUT_MS) } else { out }
}

pub(super) fn sync(version: i16, of: &str, generation: i32, member: StrBytes) -> SyncGroupRequest {
    let assigned = SyncGroupRequestAssignment::default()
        .with_member_id(member.clone())
        .with_assignment(Bytes::from_static(b"assigned"));
    let out = SyncGroupRequest::default()
        .with_group_id(group(of))
        .with_generation_id(generation)
        .with_member_id(member)
        .with_assignments(vec![assigned]);
    if version < 5 {
        return out;
    }
    out.with_protocol_type(Some(text("consumer"))).with_protocol_name(Some(text("range")))
}

/// Cases that let one member join a group, alone. They save its id as `member` and its generation as
/// `generation of GROUP`.
pub(super) fn join_alone(of: &str, member: &str) -> Vec<Case> {
    let (of, name) = (of.to_owned(), member.to_owned());
    let first = call(&format!("{name} asks for an id"), JOIN, join(JOIN, &of, StrBytes::default()));
    let generation = format!("generation of {of}");
    let second = call_with(&format!("{name} joins"), JOIN, {
        let name = name.clone();
        let of = of.clone();
        move |vars| Ok(join(JOIN, &of, vars.text(&name)?))
    });
    vec![first.save(&name, "member_id"), second.save(&generation, "generation_id")]
}

/// The same, and the member receives its assignment.
pub(super) fn join_and_sync(of: &str, member: &str) -> Vec<Case> {
    let mut cases = join_alone(of, member);
    let (of, name) = (of.to_owned(), member.to_owned());
    cases.push(call_with(&format!("{name} receives its assignment"), SYNC, move |vars| {
        Ok(sync(SYNC, &of, vars.number(&format!("generation of {of}"))?, vars.text(&name)?))
    }));
    cases
}

/// A case that waits until a group has a certain state.
fn await_state(of: &str, state: &str) -> Case {
    call(&format!("until {of} is {state}"), 5, DescribeGroupsRequest::default().with_groups(vec![group(of)]))
        .until(&format!("groups[{of}].group_state"), state)
}

/// The first version of JoinGroup that assigns a member id before joining.
pub(super) const MEMBER_ID_FROM: i16 = 4;
/// The first version of JoinGroup with static members.
pub(super) const STATIC_FROM: i16 = 5;

pub(super) fn join_group(version: i16, _: &Timestamps) -> Vec<Case> {
    let of = format!("joined-{version}");
    let request = || join(version, &of, StrBytes::default());
    let mut cases = vec![
        call("empty group id", version, join(version, "", StrBytes::default())),
        call("too short session timeout", version, request().with_session_timeout_ms(100)),
        call("too long session timeout", version, request().with_session_timeout_ms(10_000_000)),
        call("negative session timeout", version, request().with_session_timeout_ms(-1)),
        call("unknown member of an unknown group", version, join(version, "unknown-group", text("unknown"))),
        call("no protocols", version, request().with_protocols(Vec::new())),
        call("no protocol type", version, request().with_protocol_type(StrBytes::default())),
        call(
            "neither protocols nor type",
            version,
            request().with_protocols(Vec::new()).with_protocol_type(StrBytes::default()),
        ),
        call("first", version, request()).save("member", "member_id").save("generation", "generation_id"),
    ];
    let again = |what: &str, change: fn(JoinGroupRequest) -> JoinGroupRequest| {
        let of = of.clone();
        call_with(what, version, move |vars| Ok(change(join(version, &of, vars.text("member")?))))
            .save("generation", "generation_id")
    };
    if version >= MEMBER_ID_FROM {
        cases.push(again("with its id", |request| request));
    }
    cases.extend([
        again("again before its assignment", |request| request),
        again("with the same protocols in another order", |request| {
            request.with_protocols(protocols(&["roundrobin", "range"]))
        }),
        call("unknown member", version, join(version, &of, text("unknown"))),
        call("another protocol type", version, request().with_protocol_type(text("connect"))),
        call("no common protocol", version, request().with_protocols(protocols(&["other"]))),
        again("itself with another protocol type", |request| request.with_protocol_type(text("connect"))),
        again("itself with another protocol", |request| request.with_protocols(protocols(&["other"]))),
        call(
            "oversized group id",
            version,
            join(version, &format!("{}{version}", "g".repeat(300)), StrBytes::default()),
        ),
        await_state(&of, "CompletingRebalance"),
    ]);
    if version >= 1 {
        let other = format!("joined-{version}-negative");
        let request = join(version, &other, StrBytes::default()).with_rebalance_timeout_ms(-1);
        cases.push(call("negative rebalance timeout", version, request));
    }
    if version >= STATIC_FROM {
        cases.extend(join_static(version));
    }
    cases
}

fn join_static(version: i16) -> Vec<Case> {
    let of = format!("static-{version}");
    let request = {
        let of = of.clone();
        move |member: StrBytes, instance: &str| {
            join(version, &of, member).with_group_instance_id(Some(text(instance)))
        }
    };
    // Uses a separate group, so that it need not wait for other members.
    let alone = |what: &str, instance: &str| {
        let of = format!("{of}-{}", what.replace(' ', "-"));
        let request = join(version, &of, StrBytes::default());
        call(what, version, request.with_group_instance_id(Some(text(instance))))
    };
    let of = of.clone();
    let first = request.clone();
    let mine = request.clone();
    let other = request.clone();
    let anothers = request.clone();
    vec![
        call("static", version, first(StrBytes::default(), "one"))
            .save("static member", "member_id")
            .save("static generation", "generation_id"),
        call_with("static member with its id", version, move |vars| {
            Ok(mine(vars.text("static member")?, "one"))
        })
        .save("static generation", "generation_id"),
        call_with("static member receives its assignment", SYNC, move |vars| {
            let (generation, member) = (vars.number("static generation")?, vars.text("static member")?);
            Ok(sync(SYNC, &of, generation, member).with_group_instance_id(Some(text("one"))))
        }),
        call("static member returns", version, request(StrBytes::default(), "one"))
            .save("replacing member", "member_id"),
        call_with("replaced static member", version, move |vars| {
            Ok(anothers(vars.text("static member")?, "one"))
        }),
        call_with("another instance with the member's id", version, move |vars| {
            Ok(other(vars.text("replacing member")?, "two"))
        }),
        alone("empty instance", ""),
        alone("illegal instance", "a b"),
        alone("oversized instance", &"i".repeat(250)),
        call("unknown member with an instance", version, request(text("unknown"), "one")),
    ]
}

/// The first version of SyncGroup, and of Heartbeat, with static members.
pub(super) const INSTANCE_FROM: i16 = 3;
/// The first version of SyncGroup that names the protocol.
pub(super) const PROTOCOL_FROM: i16 = 5;

pub(super) fn sync_group(version: i16, _: &Timestamps) -> Vec<Case> {
    let of = format!("synced-{version}");
    let member = format!("member of {of}");
    let by = |what: &str, change: fn(SyncGroupRequest) -> SyncGroupRequest| {
        let (of, member) = (of.clone(), member.clone());
        call_with(what, version, move |vars| {
            let generation = vars.number(&format!("generation of {of}"))?;
            Ok(change(sync(version, &of, generation, vars.text(&member)?)))
        })
    };
    let mut cases = join_alone(&of, &member);
    cases.extend([
        call("empty group id", version, sync(version, "", 1, text("unknown"))),
        call("unknown group", version, sync(version, "unknown-group", 1, text("unknown"))),
        call("unknown member", version, sync(version, &of, 1, text("unknown"))),
        call("empty member", version, sync(version, &of, 1, StrBytes::default())),
        by("wrong generation", |request| request.with_generation_id(9)),
        by("negative generation", |request| request.with_generation_id(-1)),
    ]);
    if version >= INSTANCE_FROM {
        cases.push(by("unknown instance", |request| request.with_group_instance_id(Some(text("two")))));
    }
    if version >= PROTOCOL_FROM {
        cases.extend([
            by("another protocol", |request| request.with_protocol_name(Some(text("other")))),
            by("another protocol type", |request| request.with_protocol_type(Some(text("connect")))),
            by("no protocol", |request| request.with_protocol_name(None)),
            by("no protocol type", |request| request.with_protocol_type(None)),
        ]);
    }
    cases.extend([
        by("its leader", |request| request),
        by("its leader again", |request| request),
        by("its leader without assignments", |request| request.with_assignments(Vec::new())),
    ]);
    cases.extend(two_members(version));
    cases
}

/// A second member makes the first one rebalance; both receive what the leader assigned.
fn two_members(version: i16) -> Vec<Case> {
    let of = format!("two-{version}");
    let (first, second) = (format!("first of {of}"), format!("second of {of}"));
    let generation = format!("generation of {of}");
    let mut cases = join_and_sync(&of, &first);
    let joins = |what: &str, member: &str| {
        let (of, member) = (of.clone(), member.to_owned());
        call_with(what, JOIN, move |vars| Ok(join(JOIN, &of, vars.text(&member)?)))
    };
    let beats = |what: &str| {
        let (of, member, generation) = (of.clone(), first.clone(), generation.clone());
        call_with(what, 4, move |vars| {
            Ok(heartbeat_request(&of, vars.number(&generation)?, vars.text(&member)?))
        })
    };
    let syncs = |what: &str, member: &str, leads: bool| {
        let (of, member, generation) = (of.clone(), member.to_owned(), generation.clone());
        let both = [first.clone(), second.clone()];
        call_with(what, version, move |vars| {
            let request = sync(version, &of, vars.number(&generation)?, vars.text(&member)?);
            let mut assigned = Vec::new();
            for one in both.iter().filter(|_| leads) {
                let what = if *one == member { "leader's" } else { "other's" };
                let of_one = SyncGroupRequestAssignment::default().with_member_id(vars.text(one)?);
                assigned.push(of_one.with_assignment(Bytes::from_static(what.as_bytes())));
            }
            Ok(request.with_assignments(assigned))
        })
    };
    cases.extend([
        call("second asks for an id", JOIN, join(JOIN, &of, StrBytes::default())).save(&second, "member_id"),
        joins("second starts to join", &second).on("second").send_only(),
        await_state(&of, "PreparingRebalance"),
        beats("heartbeat while another joins"),
        syncs("during a rebalance", &first, true),
        joins("first joins again", &first).save(&generation, "generation_id"),
        receive::<JoinGroupRequest>("second has joined", JOIN, "second"),
        await_state(&of, "CompletingRebalance"),
        beats("heartbeat before the assignment"),
        syncs("second waits for its assignment", &second, false).on("second").send_only(),
        syncs("leader assigns", &first, true),
        receive::<SyncGroupRequest>("second receives its assignment", version, "second"),
        beats("heartbeat afterwards"),
    ]);
    cases
}

pub(super) fn heartbeat_request(of: &str, generation: i32, member: StrBytes) -> HeartbeatRequest {
    HeartbeatRequest::default().with_group_id(group(of)).with_generation_id(generation).with_member_id(member)
}

pub(super) fn heartbeat(version: i16, _: &Timestamps) -> Vec<Case> {
    let of = format!("beating-{version}");
    let member = format!("member of {of}");
    let by = |what: &str, change: fn(HeartbeatRequest) -> HeartbeatRequest| {
        let (of, member) = (of.clone(), member.clone());
        call_with(what, version, move |vars| {
            let generation = vars.number(&format!("generation of {of}"))?;
            Ok(change(heartbeat_request(&of, generation, vars.text(&member)?)))
        })
    };
    let mut cases = join_alone(&of, &member);
    cases.push(by("before the assignment", |request| request));
    cases.extend(join_and_sync(&of, &member).pop());
    cases.extend([
        by("good", |request| request),
        by("wrong generation", |request| request.with_generation_id(9)),
        by("negative generation", |request| request.with_generation_id(-1)),
        call("unknown member", version, heartbeat_request(&of, 1, text("unknown"))),
        call("empty member", version, heartbeat_request(&of, 1, StrBytes::default())),
        call("unknown group", version, heartbeat_request("unknown-group", 1, text("unknown"))),
        call("empty group id", version, heartbeat_request("", 1, text("unknown"))),
    ]);
    if version >= INSTANCE_FROM {
        cases.push(by("unknown instance", |request| request.with_group_instance_id(Some(text("two")))));
        cases.extend(static_heartbeats(version));
    }
    cases
}

/// Heartbeats of a static member: with its own id, with another one, and without an id, as librdkafka sends
/// them after a session timeout.
fn static_heartbeats(version: i16) -> Vec<Case> {
    let of = format!("beating-static-{version}");
    let (member, generation) = (format!("member of {of}"), format!("generation of {of}"));
    let joins = join(JOIN, &of, StrBytes::default()).with_group_instance_id(Some(text("one")));
    let by = |what: &str, id: Option<&'static str>| {
        let (of, member, generation) = (of.clone(), member.clone(), generation.clone());
        call_with(what, version, move |vars| {
            let id = id.map_or_else(|| vars.text(&member), |id| Ok(text(id)))?;
            Ok(heartbeat_request(&of, vars.number(&generation)?, id)
                .with_group_instance_id(Some(text("one"))))
        })
    };
    vec![
        call("instance joins", JOIN, joins).save(&member, "member_id").save(&generation, "generation_id"),
        by("instance with its id", None),
        by("instance with the id of another", Some("unknown")),
        by("instance without an id", Some("")),
        by("instance with its id again", None),
    ]
}

/// The first version of LeaveGroup with several members.
pub(super) const LEAVE_BATCHED_FROM: i16 = 3;

pub(super) fn leave_request(version: i16, of: &str, members: &[StrBytes]) -> LeaveGroupRequest {
    let request = LeaveGroupRequest::default().with_group_id(group(of));
    if version < LEAVE_BATCHED_FROM {
        return request.with_member_id(members.first().cloned().unwrap_or_default());
    }
    let one = |member: &StrBytes| MemberIdentity::default().with_member_id(member.clone());
    request.with_members(members.iter().map(one).collect())
}

pub(super) fn leave_group(version: i16, _: &Timestamps) -> Vec<Case> {
    let of = format!("left-{version}");
    let member = format!("member of {of}");
    let request = move |of: &str, members: &[StrBytes]| leave_request(version, of, members);
    let by = |what: &str, count: usize| {
        let (of, member) = (of.clone(), member.clone());
        call_with(what, version, move |vars| Ok(request(&of, &vec![vars.text(&member)?; count])))
    };
    let mut cases = join_and_sync(&of, &member);
    cases.extend([
        call("unknown group", version, request("unknown-group", &[text("unknown")])),
        call("empty group id", version, request("", &[text("unknown")])),
        call("unknown member", version, request(&of, &[text("unknown")])),
        call("empty member", version, request(&of, &[StrBytes::default()])),
    ]);
    if version >= LEAVE_BATCHED_FROM {
        let instance = |member: StrBytes, instance: &str| {
            let one =
                MemberIdentity::default().with_member_id(member).with_group_instance_id(Some(text(instance)));
            request(&of, &[]).with_members(vec![one])
        };
        cases.extend([
            call("no members", version, request(&of, &[])),
            call("no members of an unknown group", version, request("unknown-group", &[])),
            call("two unknown members", version, request(&of, &[text("unknown"), text("another")])),
            call("unknown instance", version, instance(StrBytes::default(), "one")),
            call("unknown instance with an id", version, instance(text("unknown"), "one")),
            by("the same twice", 2),
        ]);
        cases.extend(leave_static(version));
    } else {
        cases.push(by("a member", 1));
    }
    cases.push(by("already left", 1));
    cases.push(await_state(&of, "Empty"));
    cases
}

fn leave_static(version: i16) -> Vec<Case> {
    let of = format!("left-static-{version}");
    let join_alone = join(JOIN, &of, StrBytes::default()).with_group_instance_id(Some(text("one")));
    let leave = |member: StrBytes| {
        let one = MemberIdentity::default().with_member_id(member).with_group_instance_id(Some(text("one")));
        LeaveGroupRequest::default().with_group_id(group(&of)).with_members(vec![one])
    };
    vec![
        call("static member joins", JOIN, join_alone),
        call("instance with the id of another", version, leave(text("unknown"))),
        call("by instance", version, leave(StrBytes::default())),
        call("by instance again", version, leave(StrBytes::default())),
    ]
}
