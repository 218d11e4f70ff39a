//! DescribeConfigs, ListConfigResources.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, ListConfigResourcesRequest};

use super::super::case::{Case, call};
use super::common::{Timestamps, create_topic, text};

/// Resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// The first version that returns types and documentation.
const TYPES_FROM: i16 = 3;
/// The version for checking the effects of other APIs.
const LOOK_VERSION: i16 = 4;

pub(super) fn resource(kind: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(keys.map(|keys| keys.iter().map(|key| text(key)).collect()))
}

pub(super) fn request(resources: Vec<DescribeConfigsResource>) -> DescribeConfigsRequest {
    DescribeConfigsRequest::default().with_resources(resources)
}

/// A case that requests some configurations of one resource, or all, with their sources.
pub(super) fn described(what: &str, kind: i8, name: &str, keys: &[&str]) -> Case {
    let keys = Some(keys).filter(|keys| !keys.is_empty());
    call(what, LOOK_VERSION, request(vec![resource(kind, name, keys)]).with_include_synonyms(true))
}

/// Broker configurations that Helix supports, or at least returns, with the same meaning as in Kafka.
const BROKER_CONFIGS: &[&str] = &[
    "auto.create.topics.enable",
    "broker.id",
    "compression.type",
    "connections.max.idle.ms",
    "default.replication.factor",
    "group.initial.rebalance.delay.ms",
    "group.max.session.timeout.ms",
    "group.min.session.timeout.ms",
    "log.cleanup.policy",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "log.segment.bytes",
    "max.connections",
    "message.max.bytes",
    "min.insync.replicas",
    "node.id",
    "num.partitions",
    "offsets.retention.minutes",
];

pub(super) fn describe_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    let name = format!("described-{version}");
    let mut cases = create_topic(
        &name,
        1,
        &[("retention.ms", "86400000"), ("cleanup.policy", "delete"), ("max.message.bytes", "2000000")],
    );
    let all =
        |what: &str, kind: i8, name: &str| call(what, version, request(vec![resource(kind, name, None)]));
    let keyed = |what: &str, kind: i8, name: &str, keys: &[&str]| {
        call(what, version, request(vec![resource(kind, name, Some(keys))]))
    };
    let of_topic = || request(vec![resource(TOPIC, &name, None)]);
    cases.extend([
        all("topic", TOPIC, &name),
        all("topic without own configs", TOPIC, "orders"),
        all("internal topic", TOPIC, "__consumer_offsets"),
        call("topic with synonyms", version, of_topic().with_include_synonyms(true)),
        keyed("one key", TOPIC, &name, &["retention.ms"]),
        keyed("two keys", TOPIC, &name, &["retention.ms", "cleanup.policy"]),
        keyed("the same key twice", TOPIC, &name, &["retention.ms", "retention.ms"]),
        keyed("an unknown key", TOPIC, &name, &["no.such.config"]),
        keyed("known and unknown key", TOPIC, &name, &["no.such.config", "retention.ms"]),
        keyed("an empty key", TOPIC, &name, &[""]),
        keyed("a broker's key", TOPIC, &name, &["log.retention.ms"]),
        keyed("no keys", TOPIC, &name, &[]),
        all("unknown topic", TOPIC, "nowhere"),
        all("empty topic name", TOPIC, ""),
        all("illegal characters", TOPIC, "a b"),
        all("oversized name", TOPIC, &"x".repeat(250)),
        keyed("unknown topic and key", TOPIC, "nowhere", &["no.such.config"]),
        call("nothing", version, request(Vec::new())),
        call(
            "the same topic twice",
            version,
            request(vec![resource(TOPIC, &name, None), resource(TOPIC, &name, None)]),
        ),
        call(
            "the same topic with other keys",
            version,
            request(vec![
                resource(TOPIC, &name, Some(&["retention.ms"])),
                resource(TOPIC, &name, Some(&["cleanup.policy"])),
            ]),
        ),
        call(
            "known, unknown and a broker",
            version,
            request(vec![
                resource(TOPIC, &name, Some(&["retention.ms"])),
                resource(TOPIC, "nowhere", None),
                resource(BROKER, "1", Some(&["log.retention.ms"])),
            ]),
        ),
    ]);
    if version >= TYPES_FROM {
        cases.push(call("topic with documentation", version, of_topic().with_include_documentation(true)));
    }
    cases.extend(describe_brokers(version));
    cases.extend(describe_others(version));
    cases
}

fn describe_brokers(version: i16) -> Vec<Case> {
    let of = |name: &str, keys: Option<&[&str]>| request(vec![resource(BROKER, name, keys)]);
    vec![
        call("broker", version, of("1", None)),
        call("some of a broker", version, of("1", Some(BROKER_CONFIGS)).with_include_synonyms(true)),
        call("unknown key of a broker", version, of("1", Some(&["no.such.config"]))),
        call("topic key of a broker", version, of("1", Some(&["retention.ms"]))),
        call("all brokers", version, of("", None)),
        call("all brokers with keys", version, of("", Some(&["log.retention.ms"]))),
        call("another broker", version, of("2", None)),
        call("negative broker", version, of("-1", None)),
        call("invalid broker id", version, of("abc", None)),
        call("broker id with leading zero", version, of("01", Some(&["log.retention.ms"]))),
        call("broker id with plus sign", version, of("+1", Some(&["log.retention.ms"]))),
        call("broker id with spaces", version, of(" 1 ", Some(&["log.retention.ms"]))),
        call("too large broker id", version, of("9999999999", None)),
    ]
}

fn describe_others(version: i16) -> Vec<Case> {
    let all =
        |what: &str, kind: i8, name: &str| call(what, version, request(vec![resource(kind, name, None)]));
    vec![
        all("loggers", LOGGER, "1"),
        all("loggers without a broker", LOGGER, ""),
        all("another broker's loggers", LOGGER, "2"),
        all("loggers of an invalid broker id", LOGGER, "abc"),
        all("client metrics", CLIENT_METRICS, "unknown"),
        all("client metrics without a name", CLIENT_METRICS, ""),
        all("group", GROUP, "unknown"),
        all("group without a name", GROUP, ""),
        all("unknown type", 0, "orders"),
        all("any type", 1, "orders"),
        all("cluster type", 3, "orders"),
        all("another unknown type", 99, "orders"),
        all("negative type", -1, "orders"),
        call(
            "known topic and unknown type",
            version,
            request(vec![resource(TOPIC, "orders", Some(&["retention.ms"])), resource(99, "other", None)]),
        ),
    ]
}

pub(super) fn list_config_resources(version: i16, _: &Timestamps) -> Vec<Case> {
    if version < 1 {
        return vec![call("plain", version, ListConfigResourcesRequest::default())];
    }
    let of = |what: &str, kinds: &[i8]| {
        call(what, version, ListConfigResourcesRequest::default().with_resource_types(kinds.to_vec()))
    };
    vec![
        of("all types", &[]),
        of("topics", &[TOPIC]),
        of("brokers", &[BROKER]),
        of("loggers", &[LOGGER]),
        of("client metrics", &[CLIENT_METRICS]),
        of("groups", &[GROUP]),
        of("topics and brokers", &[TOPIC, BROKER]),
        of("topics twice", &[TOPIC, TOPIC]),
        of("unknown type", &[0]),
        of("any type", &[1]),
        of("another unknown type", &[99]),
        of("negative type", &[-1]),
        of("known and unknown type", &[TOPIC, 99]),
    ]
}
