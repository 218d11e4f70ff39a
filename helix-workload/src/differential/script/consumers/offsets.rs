//! OffsetCommit, OffsetFetch and OffsetDelete in groups of the consumer protocol.

use kafka_protocol::messages::{ApiKey, OffsetCommitRequest};

use super::super::super::case::{Case, call, call_with};
use super::super::common::{Timestamps, text, then};
use super::super::offsets::{
    ALL_FROM, INSTANCE_FROM, MEMBER_FROM, commit, commit_offsets, offset, offset_delete_of, offset_fetch_of,
    offsets,
};
use super::classic::Classic;
use super::member::{Group, LEAVES, Member};
use super::scenes::{Scene, play};

fn request(of: &Group, partitions: &[i32]) -> OffsetCommitRequest {
    commit(&of.id, vec![offsets(&of.topic, partitions.iter().map(|number| offset(*number, 3)).collect())])
}

/// A commit with an epoch that is `shift` away from the member's.
pub(super) fn commit_as(member: &Member, what: &str, shift: i32, partitions: &[i32]) -> Case {
    let (member, request) =
        (member.clone(), request(&member.group, partitions).with_member_id(text(member.id)));
    call_with(what, member.group.version(ApiKey::OffsetCommit), move |vars| {
        Ok(request.clone().with_generation_id_or_member_epoch(member.epoch(vars)? + shift))
    })
}

/// The same for a member of the classic protocol, and its first partition.
pub(super) fn commit_as_classic(member: &Classic, what: &str, shift: i32) -> Case {
    let member = member.clone();
    call_with(&format!("classic member {what}"), member.0.version(ApiKey::OffsetCommit), move |vars| {
        let (id, generation) = member.claim(vars)?;
        Ok(request(&member.0, &[0]).with_member_id(id).with_generation_id_or_member_epoch(generation + shift))
    })
}

fn commit_with(of: &Group, what: &str, change: fn(OffsetCommitRequest) -> OffsetCommitRequest) -> Case {
    call(what, of.version(ApiKey::OffsetCommit), change(request(of, &[0])))
}

pub(super) fn offset_commit(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes: [Scene; 5] = [
        ("consumer group", |of| then(of.shared(), commits_of_members(of))),
        ("outside a consumer group", |of| then(of.stable(), commits_of_others(of))),
        ("empty consumer group", |of| then(of.abandoned(), commits_of_others(of))),
        ("revoking consumer", |of| {
            then(of.revoking(), [commit_as(&of.member("first"), "by a member", 0, &[2])])
        }),
        ("mixed group", |of| {
            let classic = Classic(of.clone());
            let shifts =
                [("commits", 0), ("has the previous generation", -1), ("has the next generation", 1)];
            then(classic.mixed(), shifts.map(|(what, shift)| commit_as_classic(&classic, what, shift)))
        }),
    ];
    play(ApiKey::OffsetCommit, version, &scenes)
}

fn commits_of_members(of: &Group) -> Vec<Case> {
    let (first, second) = (of.member("first"), of.member("second"));
    vec![
        commit_as(&first, "by a member", 0, &[0]),
        commit_as(&first, "by a member for the partition of another", 0, &[2]),
        commit_as(&first, "by a member for an unknown partition", 0, &[0, 99]),
        commit_as(&first, "by a member with the next epoch", 1, &[0]),
        commit_as(&first, "by a member with the previous epoch", -1, &[0]),
        commit_as(&first, "by a member with the previous epoch for a revoked partition", -1, &[2]),
        commit_as(&first, "by a member with the previous epoch for both", -1, &[0, 2]),
        commit_as(&second, "by a member with an epoch before its partition", -1, &[2]),
        commit_with(of, "by a member without an epoch", |it| it.with_member_id(text("first"))),
    ]
}

fn commits_of_others(of: &Group) -> Vec<Case> {
    let mut cases = vec![
        commit_with(of, "without a member", |it| it),
        commit_with(of, "an epoch only", |it| it.with_generation_id_or_member_epoch(1)),
        commit_with(of, "unknown member without an epoch", |it| it.with_member_id(text("unknown"))),
        commit_with(of, "unknown member", |it| {
            it.with_member_id(text("unknown")).with_generation_id_or_member_epoch(1)
        }),
    ];
    if of.version(ApiKey::OffsetCommit) >= INSTANCE_FROM {
        cases.push(commit_with(of, "an instance only", |it| it.with_group_instance_id(Some(text("one")))));
    }
    then(cases, [all(of)])
}

/// Fetches all offsets of the group.
pub(super) fn all(of: &Group) -> Case {
    let version = of.version(ApiKey::OffsetFetch).max(ALL_FROM);
    call("all offsets", version, offset_fetch_of(version, &[(&of.id, None)]))
}

/// Fetches an offset with this member id, and an epoch that is made from that of `first`.
pub(super) fn fetch_as(of: &Group, what: &str, id: Option<&'static str>, epoch: fn(i32) -> i32) -> Case {
    let (first, version) = (of.member("first"), of.version(ApiKey::OffsetFetch));
    let request = offset_fetch_of(version, &[(&of.id, Some(&[(&of.topic, &[0])]))]);
    call_with(what, version, move |vars| {
        let mut request = request.clone();
        for group in &mut request.groups {
            (group.member_id, group.member_epoch) = (id.map(text), epoch(first.epoch(vars)?));
        }
        Ok(request)
    })
}

pub(super) fn offset_fetch(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes: [Scene; 2] = [
        ("consumer group", |of| then(then(with_offsets(of), of.shared()), fetches(of))),
        ("empty consumer group", |of| then(then(with_offsets(of), of.abandoned()), fetches(of))),
    ];
    play(ApiKey::OffsetFetch, version, &scenes)
}

pub(super) fn with_offsets(of: &Group) -> Vec<Case> {
    let mut commits = commit_offsets(&of.id, 7);
    "commit".clone_into(&mut commits.name);
    vec![commits]
}

fn fetches(of: &Group) -> Vec<Case> {
    let mut cases = vec![fetch_as(of, "without a member", None, |_| -1), all(of)];
    if of.version(ApiKey::OffsetFetch) >= MEMBER_FROM {
        cases.extend([
            fetch_as(of, "by a member", Some("first"), |epoch| epoch),
            fetch_as(of, "by a member with the next epoch", Some("first"), |epoch| epoch + 1),
            fetch_as(of, "by a member with the previous epoch", Some("first"), |epoch| epoch - 1),
            fetch_as(of, "by a member without an epoch", Some("first"), |_| -1),
            fetch_as(of, "by an unknown member", Some("unknown"), |epoch| epoch),
            fetch_as(of, "by an empty member", Some(""), |_| -1),
            fetch_as(of, "by an epoch only", None, |epoch| epoch),
        ]);
    }
    cases
}

pub(super) fn delete(of: &Group) -> Case {
    call("delete offsets", 0, offset_delete_of(&of.id, &[(&of.topic, &[0]), ("empty", &[0])]))
}

pub(super) fn offset_delete(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes: [Scene; 3] = [
        ("consumer group", |of| {
            let steps = [delete(of), all(of), of.member("first").leave(LEAVES), delete(of), all(of)];
            then(then(with_offsets(of), of.stable()), steps)
        }),
        ("pattern", |of| {
            then(then(with_offsets(of), of.member("first").join_by_pattern("ord.rs")), [delete(of), all(of)])
        }),
        ("mixed group", |of| {
            then(then(with_offsets(of), Classic(of.clone()).mixed()), [delete(of), all(of)])
        }),
    ];
    play(ApiKey::OffsetDelete, version, &scenes)
}
