//! ConsumerGroupHeartbeat.

use kafka_protocol::messages::{ApiKey, ConsumerGroupHeartbeatRequest as Heartbeat};

use super::super::super::case::Case;
use super::super::common::{Timestamps, create_topic, group, text, then, topic};
use super::super::membership::TIMEOUT_MS;
use super::super::offsets::commit_offset;
use super::member::{ALL, Group, KEPT, LEAVES, Member, PAUSES};
use super::scenes::{Scene, play};
use super::{classic, offsets};

/// The first version with patterns, and in which a member chooses its id.
pub(super) const PATTERNS_FROM: i16 = 1;

pub(super) fn consumer_group_heartbeat(version: i16, _: &Timestamps) -> Vec<Case> {
    let mut scenes: Vec<Scene> = vec![
        ("invalid join", invalid_joins),
        ("odd join", odd_joins),
        ("no member id", without_id),
        ("missing group", |of| strangers(&of.member("first"))),
        ("unknown member", |of| then(of.stable(), strangers(&of.member("stranger")))),
        ("group with offsets", group_with_offsets),
        ("one member", one_member),
        ("invalid heartbeat", invalid_heartbeats),
        ("revocation", revocation),
        ("epochs", epochs),
        ("lost response", lost_response),
        ("rebalance timeout", rebalance_timeout),
        ("subscriptions", subscriptions),
        ("later topic", later_topic),
        ("assignors", assignors),
        ("static member", static_member),
        ("static member returns", static_member_returns),
        ("repeated static join", repeated_static_join),
    ];
    scenes.extend(classic::MIGRATIONS);
    if version >= PATTERNS_FROM {
        scenes.push(("pattern", pattern));
        scenes.push(("invalid pattern", invalid_patterns));
    }
    play(ApiKey::ConsumerGroupHeartbeat, version, &scenes)
}

pub(super) fn subscribing(names: &[&str]) -> impl Fn(Heartbeat) -> Heartbeat + use<> {
    let names: Vec<_> = names.iter().map(|name| topic(name)).collect();
    move |request| request.with_subscribed_topic_names(Some(names.clone()))
}

fn choosing(assignor: &'static str) -> impl Fn(Heartbeat) -> Heartbeat {
    move |request| request.with_server_assignor(Some(text(assignor)))
}

fn shifted(by: i32) -> impl Fn(Heartbeat) -> Heartbeat {
    move |mut request| {
        request.member_epoch += by;
        request
    }
}

fn invalid_joins(of: &Group) -> Vec<Case> {
    let first = of.member("first");
    let claims = |request: Heartbeat| subscribing(&["orders"])(request.with_rebalance_timeout_ms(TIMEOUT_MS));
    vec![
        first.join_with("has an empty group id", |request| request.with_group_id(group(""))),
        first.join_with("has a blank group id", |request| request.with_group_id(group(" "))),
        first.with_instance("").join_with("has an empty instance", |request| request),
        first.join_with("has an empty rack", |request| request.with_rack_id(Some(text("")))),
        first.join_with("has no rebalance timeout", |request| request.with_rebalance_timeout_ms(-1)),
        first.join_with("has no subscription", |request| request.with_subscribed_topic_names(None)),
        first.join_with("has no list of partitions", |request| request.with_topic_partitions(None)),
        first.owning(ALL).attempt("claims partitions", move |request| claims(request.with_member_epoch(0))),
        first.join_with("names an unknown assignor", choosing("sticky")),
        first.join_with("names an empty assignor", choosing("")),
        first.join_with("names an assignor in capitals", choosing("RANGE")),
        first.claim_epoch("has a very negative epoch", -3),
        first.leave(PAUSES),
        of.describe(),
    ]
}

/// Members that get no partition.
fn odd_joins(of: &Group) -> Vec<Case> {
    let idle = subscribing(&["nowhere"]);
    vec![
        of.member("first").join_with("subscribes to nothing", subscribing(&[])),
        of.member("second").join_with("subscribes to an unknown topic", subscribing(&["nowhere"])),
        of.member("third").join_with("subscribes to illegal topics", subscribing(&["a b", ""])),
        of.member("fourth").join_with("repeats a topic", subscribing(&["nowhere", "nowhere"])),
        of.member("fifth").join_with("has a rack", move |it| idle(it).with_rack_id(Some(text("rack")))),
        of.describe(),
    ]
}

fn without_id(of: &Group) -> Vec<Case> {
    let nameless = of.member("");
    let joins = nameless.join().save(&format!("member of {}", of.id), "member_id");
    vec![joins, nameless.claim_epoch("beats", 1), nameless.leave(LEAVES), of.describe()]
}

/// Requests of a member that has never joined.
fn strangers(member: &Member) -> Vec<Case> {
    vec![
        member.claim_epoch("beats", 1),
        member.leave(LEAVES),
        member.with_instance("one").claim_epoch("beats with an instance", 1),
        member.with_instance("one").leave(PAUSES),
        member.group.describe(),
    ]
}

fn group_with_offsets(of: &Group) -> Vec<Case> {
    let cases = then(vec![commit_offset(&of.id, &of.topic, 0, 7)], of.stable());
    then(cases, [of.describe(), offsets::all(of)])
}

fn one_member(of: &Group) -> Vec<Case> {
    let first = of.member("first");
    let full = |request: Heartbeat| subscribing(&["orders"])(request.with_rebalance_timeout_ms(TIMEOUT_MS));
    let steps = [
        first.beat("beats"),
        first.owning(ALL).beat_with("sends all fields", full),
        first.beat_with("repeats its subscription", subscribing(&["orders"])),
        first.owning(&[]).beat("claims nothing"),
        first.owning(&[0, 99, -1]).beat("claims unknown partitions"),
        first
            .beat_with("changes its rebalance timeout", |request| request.with_rebalance_timeout_ms(500_000)),
        first.join(),
        of.describe(),
        first.leave(LEAVES),
        first.leave(LEAVES),
        first.attempt("beats after it has left", |request| request),
        of.describe(),
        first.join(),
        first.beat_with("changes its rack", |request| request.with_rack_id(Some(text("rack")))),
    ];
    then(of.stable(), steps)
}

fn invalid_heartbeats(of: &Group) -> Vec<Case> {
    let first = of.member("first");
    let steps = [
        first.attempt("has an empty group id", |request| request.with_group_id(group(""))),
        first.attempt("has an empty rack", |request| request.with_rack_id(Some(text("")))),
        first.attempt("names an unknown assignor", choosing("sticky")),
        first.with_instance("").attempt("has an empty instance", |request| request),
        first.with_instance("one").attempt("has an unknown instance", |request| request),
        first.with_instance("one").leave(PAUSES),
        first.with_instance("one").leave(LEAVES),
        first.leave(PAUSES),
        first.claim_epoch("has a very negative epoch", -3),
        of.describe(),
    ];
    then(of.stable(), steps)
}

fn revocation(of: &Group) -> Vec<Case> {
    let (first, second) = (of.member("first"), of.member("second"));
    let steps = [
        second.beat("waits"),
        first.beat("says nothing"),
        first.owning(ALL).beat("still has all"),
        of.describe(),
        first.owning(KEPT).beat("has revoked"),
        of.describe(),
        second.beat("gets the partition"),
        second.owning(&[2]).beat("acknowledges"),
        of.describe(),
        first.leave(LEAVES),
        of.describe(),
        second.beat("gets all"),
        of.describe(),
    ];
    then(of.revoking(), steps)
}

fn epochs(of: &Group) -> Vec<Case> {
    let first = of.member("first");
    let steps = [
        first.attempt("has the next epoch", shifted(1)),
        first.owning(KEPT).attempt("has a far epoch", shifted(100)),
        first.attempt("has the previous epoch and no list", shifted(-1)),
        first.owning(ALL).attempt("has the previous epoch and all partitions", shifted(-1)),
        first.beat("is still a member"),
        of.member("third").join_with("joins", subscribing(&["nowhere"])),
        first.beat("gets the next epoch"),
        first.owning(KEPT).attempt("has the epoch before the previous", shifted(-2)),
        first.join(),
        of.describe(),
    ];
    then(of.shared(), steps)
}

fn lost_response(of: &Group) -> Vec<Case> {
    let first = of.member("first").owning(KEPT);
    let full = |request: Heartbeat| subscribing(&["orders"])(request.with_rebalance_timeout_ms(TIMEOUT_MS));
    let steps = [
        first.attempt("has the previous epoch", shifted(-1)),
        first.attempt("has the previous epoch and all fields", move |request| full(shifted(-1)(request))),
        first.owning(&[0]).attempt("has the previous epoch and fewer partitions", shifted(-1)),
        of.describe(),
    ];
    then(of.shared(), steps)
}

fn rebalance_timeout(of: &Group) -> Vec<Case> {
    let (first, second) = (of.member("first"), of.member("second"));
    vec![
        first.join_with("joins", |request| request.with_rebalance_timeout_ms(50)),
        second.join(),
        first.beat("is told to revoke"),
        second.beat("gets all").until("assignment.topic_partitions[0].partitions[2]", "2"),
        first.owning(KEPT).beat("has revoked too late"),
    ]
}

fn subscriptions(of: &Group) -> Vec<Case> {
    let first = of.member("first");
    let steps = [
        first.beat_with("adds a topic", subscribing(&["orders", "empty"])),
        of.describe(),
        first.beat_with("drops a topic", subscribing(&["empty"])),
        of.describe(),
        first.beat_with("drops all", subscribing(&[])),
        first.owning(&[]).beat("has revoked"),
        of.describe(),
    ];
    then(of.stable(), steps)
}

fn later_topic(of: &Group) -> Vec<Case> {
    let first = of.member("first");
    let joins = first.join_with("joins", subscribing(&[&of.id]));
    let gets = first.beat("gets the topic").until("assignment.topic_partitions[0].partitions[1]", "1");
    then(then(vec![joins], create_topic(&of.id, 2, &[])), [gets, of.describe()])
}

fn assignors(of: &Group) -> Vec<Case> {
    let first = of.member("first");
    vec![
        first.join_with("names none", |request| request.with_server_assignor(None)),
        of.describe(),
        first.beat_with("names range", choosing("range")),
        of.describe(),
        first.beat_with("names uniform", choosing("uniform")),
        first.beat("names none"),
        of.describe(),
    ]
}

fn static_member(of: &Group) -> Vec<Case> {
    let (first, second) = (of.member("first").with_instance("one"), of.member("second").with_instance("one"));
    vec![
        first.join(),
        first.owning(ALL).beat("acknowledges"),
        of.member("first").beat("omits its instance"),
        first.with_instance("two").attempt("has another instance", |request| request),
        second.join(),
        second.claim_epoch("beats", 1),
        second.leave(PAUSES),
        second.leave(LEAVES),
        of.describe(),
        first.leave(LEAVES),
        of.describe(),
        second.join(),
    ]
}

fn static_member_returns(of: &Group) -> Vec<Case> {
    let (first, second) = (of.member("first").with_instance("one"), of.member("second").with_instance("one"));
    vec![
        first.join(),
        first.leave(PAUSES),
        first.leave(PAUSES),
        first.attempt("beats in its pause", |request| request),
        of.describe(),
        second.join(),
        first.attempt("beats after its replacement", |request| request),
        first.leave(LEAVES),
        of.describe(),
        second.leave(PAUSES),
        second.join_with("returns with its id", |request| request),
        of.describe(),
    ]
}

fn repeated_static_join(of: &Group) -> Vec<Case> {
    let first = of.member("first").with_instance("one");
    vec![first.join(), first.join(), of.describe()]
}

fn pattern(of: &Group) -> Vec<Case> {
    let first = of.member("first");
    let steps = [
        of.describe(),
        first.beat_with("drops the pattern", |request| request.with_subscribed_topic_regex(Some(text("")))),
        first.owning(&[]).beat("has revoked"),
        of.describe(),
    ];
    // A pattern must match the whole name, so this finds only one topic.
    then(first.join_by_pattern("ord.rs|empt"), steps)
}

fn invalid_patterns(of: &Group) -> Vec<Case> {
    let with =
        |pattern: &'static str| move |it: Heartbeat| it.with_subscribed_topic_regex(Some(text(pattern)));
    let joins = ["[", "(a", "a)(b", "*", "a{2,1}", "(?=a)", "(a)\\1", "a\\"]
        .map(|pattern| of.member("second").join_with(&format!("joins with {pattern}"), with(pattern)));
    then(then(of.stable(), joins), [of.member("first").attempt("changes to [", with("[")), of.describe()])
}
