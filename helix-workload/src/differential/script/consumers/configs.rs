//! The configurations of groups.

use kafka_protocol::messages::{AlterConfigsRequest, ApiKey, ListConfigResourcesRequest};

use super::super::super::case::{Case, call};
use super::super::alterations::{
    APPEND, Config, DELETE, Operation, SET, SUBTRACT, alter, incremental, replace,
};
use super::super::common::{Timestamps, then};
use super::super::configs::{GROUP, request, resource};
use super::member::Group;
use super::scenes::{Scene, play};

const SESSION: &str = "consumer.session.timeout.ms";
const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";
const ASSIGNMENT: &str = "consumer.assignment.interval.ms";
/// The sources of a value.
const OF_GROUP: &str = "8";
const DEFAULT: &str = "5";

/// Valid and invalid values.
const VALUES: &[Config<'static>] = &[
    (SESSION, Some("45000")),
    (SESSION, Some("60000")),
    (SESSION, Some(" 50000 ")),
    (SESSION, Some("44999")),
    (SESSION, Some("60001")),
    (SESSION, Some("-1")),
    (SESSION, Some("x")),
    (SESSION, Some("")),
    (SESSION, None),
    (HEARTBEAT, Some("5000")),
    (HEARTBEAT, Some("15000")),
    (HEARTBEAT, Some("4999")),
    (HEARTBEAT, Some("15001")),
    (ASSIGNMENT, Some("0")),
    (ASSIGNMENT, Some("15000")),
    (ASSIGNMENT, Some("15001")),
    (ASSIGNMENT, Some("-1")),
    ("consumer.assignor.offload.enable", Some("false")),
    ("share.auto.offset.reset", Some("earliest")),
    ("group.consumer.session.timeout.ms", Some("50000")),
    ("no.such.config", Some("1")),
];

fn change(of: &Group, what: &str, operations: &[Operation<'_>], validate_only: bool) -> Case {
    let request = incremental(vec![alter(GROUP, &of.id, operations)]).with_validate_only(validate_only);
    call(what, of.version(ApiKey::IncrementalAlterConfigs), request)
}

fn replace_all(of: &Group, what: &str, configs: &[Config<'_>], validate_only: bool) -> Case {
    let request = AlterConfigsRequest::default().with_resources(vec![replace(GROUP, &of.id, configs)]);
    call(what, of.version(ApiKey::AlterConfigs), request.with_validate_only(validate_only))
}

fn describe_keys(of: &Group, what: &str, keys: Option<&[&str]>, synonyms: bool) -> Case {
    let request = request(vec![resource(GROUP, &of.id, keys)]).with_include_synonyms(synonyms);
    call(what, of.version(ApiKey::DescribeConfigs), request)
}

pub(super) fn describe(of: &Group) -> Case {
    describe_keys(of, "describe", Some(&[SESSION, HEARTBEAT, ASSIGNMENT]), true)
}

/// Describes the configurations once that of the heartbeats has this source.
fn describe_when(of: &Group, source: &str) -> Case {
    describe(of).until(&format!("results[0].configs[{HEARTBEAT}].config_source"), source)
}

pub(super) fn set(of: &Group) -> Case {
    change(of, "set", &[(SET, HEARTBEAT, Some("6000"))], false)
}

pub(super) fn replace_one(of: &Group) -> Case {
    replace_all(of, "replace", &[(HEARTBEAT, Some("6000"))], false)
}

pub(super) fn describe_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    let steps = |of: &Group| {
        vec![
            describe(of),
            set(of),
            describe_when(of, OF_GROUP),
            describe_keys(of, "all", None, false),
            describe_keys(of, "known and unknown key", Some(&[HEARTBEAT, "no.such.config"]), false),
        ]
    };
    play(ApiKey::DescribeConfigs, version, &[("group", steps)])
}

/// Checks each of [`VALUES`].
fn validations(validate: impl Fn(&str, Config<'_>) -> Case) -> Vec<Case> {
    let one = |(name, value): &Config<'_>| {
        validate(&format!("{name}={}, validated only", value.unwrap_or("null")), (name, *value))
    };
    VALUES.iter().map(one).collect()
}

pub(super) fn alter_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    let steps = |of: &Group| {
        let steps = [
            replace_all(of, "another", &[(SESSION, Some("50000"))], false),
            replace_one(of),
            describe_when(of, OF_GROUP),
            replace_all(of, "none", &[], false),
            describe_when(of, DEFAULT),
        ];
        then(validations(|what, config| replace_all(of, what, &[config], true)), steps)
    };
    play(ApiKey::AlterConfigs, version, &[("group", steps)])
}

pub(super) fn incremental_alter_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes: [Scene; 2] = [
        ("group", |of| {
            let steps = [
                change(of, "append", &[(APPEND, SESSION, Some("50000"))], false),
                change(of, "subtract", &[(SUBTRACT, SESSION, Some("50000"))], false),
                change(of, "delete an unset config", &[(DELETE, SESSION, None)], false),
                change(of, "delete an unknown config", &[(DELETE, "no.such.config", None)], false),
                change(
                    of,
                    "good and bad",
                    &[(SET, SESSION, Some("50000")), (SET, HEARTBEAT, Some("1"))],
                    false,
                ),
                change(
                    of,
                    "the same twice",
                    &[(SET, SESSION, Some("50000")), (DELETE, SESSION, None)],
                    false,
                ),
                set(of),
                describe_when(of, OF_GROUP),
                change(of, "delete", &[(DELETE, HEARTBEAT, None)], false),
                describe_when(of, DEFAULT),
            ];
            then(validations(|what, (name, value)| change(of, what, &[(SET, name, value)], true)), steps)
        }),
        ("configured group", |of| {
            let beats = of.member("first").beat("gets the interval").until("heartbeat_interval_ms", "6000");
            then(of.stable(), [set(of), beats])
        }),
    ];
    play(ApiKey::IncrementalAlterConfigs, version, &scenes)
}

fn list(of: &Group) -> Case {
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP]);
    call("list", of.version(ApiKey::ListConfigResources), request)
}

pub(super) fn list_config_resources(version: i16, _: &Timestamps) -> Vec<Case> {
    let steps = |of: &Group| {
        let name = format!("config_resources[{}].resource_name", of.id);
        vec![
            set(of),
            list(of).until(&name, &of.id),
            change(of, "delete", &[(DELETE, HEARTBEAT, None)], false),
            list(of).repeat_while(&name, &of.id),
        ]
    };
    play(ApiKey::ListConfigResources, version, &[("group", steps)])
}
