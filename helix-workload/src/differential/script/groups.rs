//! FindCoordinator, DescribeGroups, ListGroups, DeleteGroups.

use kafka_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, ListGroupsRequest,
};

use super::super::case::{Case, call};
use super::common::{Timestamps, group, text};
use super::membership::join_and_sync;
use super::offsets::commit_offsets;

/// The first version of FindCoordinator with several keys.
pub(super) const FIND_BATCHED_FROM: i16 = 4;
/// The types of keys.
pub(super) const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub(super) fn find_coordinator(version: i16, _: &Timestamps) -> Vec<Case> {
    let request = |keys: &[&str]| {
        let request = FindCoordinatorRequest::default();
        if version < FIND_BATCHED_FROM {
            return request.with_key(text(keys.first().copied().unwrap_or_default()));
        }
        request.with_coordinator_keys(keys.iter().map(|key| text(key)).collect())
    };
    let mut cases = vec![
        call("a group", version, request(&["group"])),
        call("empty group id", version, request(&[""])),
        call("oversized group id", version, request(&[&"g".repeat(300)])),
    ];
    if version >= 1 {
        for (what, kind) in [("unknown kind", 9), ("negative kind", -1), ("share group", SHARE)] {
            cases.push(call(what, version, request(&["key"]).with_key_type(kind)));
        }
        cases.push(call("transaction", version, request(&["key"]).with_key_type(TRANSACTION)));
        cases.push(call("empty transactional id", version, request(&[""]).with_key_type(TRANSACTION)));
    }
    if version >= FIND_BATCHED_FROM {
        cases.push(call("several", version, request(&["one", "two"])));
        cases.push(call("the same twice", version, request(&["one", "one"])));
        cases.push(call("none", version, request(&[])));
        cases.push(call(
            "several transactions",
            version,
            request(&["a", "b", "a"]).with_key_type(TRANSACTION),
        ));
    }
    cases
}

pub(super) fn describe_groups(version: i16, _: &Timestamps) -> Vec<Case> {
    let (full, empty) = (format!("described-{version}"), format!("described-empty-{version}"));
    let request = |names: &[&str]| {
        DescribeGroupsRequest::default().with_groups(names.iter().map(|n| group(n)).collect())
    };
    let mut cases = join_and_sync(&full, &format!("member of {full}"));
    cases.push(commit_offsets(&empty, 7));
    cases.extend([
        call("with a member", version, request(&[&full])),
        call("with offsets only", version, request(&[&empty])),
        call("unknown", version, request(&["unknown-group"])),
        call("empty group id", version, request(&[""])),
        call("several", version, request(&[&full, "unknown-group", &empty])),
        call("the same twice", version, request(&[&full, &full])),
        call("none", version, request(&[])),
    ]);
    if version >= 3 {
        let request = request(&[&full, "unknown-group"]);
        cases.push(call("operations", version, request.with_include_authorized_operations(true)));
    }
    cases
}

/// The first version of ListGroups with a filter by state.
pub(super) const STATES_FROM: i16 = 4;
/// The first version of ListGroups with a filter by type.
pub(super) const TYPES_FROM: i16 = 5;

pub(super) fn list_groups(version: i16, _: &Timestamps) -> Vec<Case> {
    let all = ListGroupsRequest::default();
    let mut cases = vec![call("all", version, all.clone())];
    if version >= STATES_FROM {
        for states in [&["Stable"][..], &["Empty"], &["Stable", "Empty"], &["stable"], &["nonsense"], &[""]] {
            let filter = states.iter().map(|state| text(state)).collect();
            let what = format!("states {states:?}");
            cases.push(call(&what, version, all.clone().with_states_filter(filter)));
        }
    }
    if version >= TYPES_FROM {
        for types in [&["classic"][..], &["consumer"], &["Classic"], &["share"], &["nonsense"], &[""]] {
            let filter = types.iter().map(|one| text(one)).collect();
            let what = format!("types {types:?}");
            cases.push(call(&what, version, all.clone().with_types_filter(filter)));
        }
    }
    cases
}

pub(super) fn delete_groups(version: i16, _: &Timestamps) -> Vec<Case> {
    let name = |what: &str| format!("gone-{version}-{what}");
    let request = |names: &[&str]| {
        DeleteGroupsRequest::default().with_groups_names(names.iter().map(|n| group(n)).collect())
    };
    let mut cases = join_and_sync(&name("full"), &format!("member of {}", name("full")));
    cases.extend(["one", "two", "three"].map(|what| commit_offsets(&name(what), 7)));
    cases.extend([
        call("with a member", version, request(&[&name("full")])),
        call("with offsets only", version, request(&[&name("one")])),
        call("already deleted", version, request(&[&name("one")])),
        call("unknown", version, request(&["unknown-group"])),
        call("empty group id", version, request(&[""])),
        call("the same twice", version, request(&[&name("two"), &name("two")])),
        call("several", version, request(&[&name("three"), "unknown-group", &name("full")])),
        call("none", version, request(&[])),
    ]);
    cases
}
