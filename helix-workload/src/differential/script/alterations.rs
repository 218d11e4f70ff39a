//! AlterConfigs, IncrementalAlterConfigs, and their effects on the configurations.

use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource as Resource, AlterableConfig as Alteration,
};
use kafka_protocol::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest};

use super::super::case::{Case, call};
use super::common::{Timestamps, create_topic, text};
use super::configs::{BROKER, CLIENT_METRICS, GROUP, LOGGER, TOPIC, described};
use super::topics::VALUES;

pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;
pub(super) const APPEND: i8 = 2;
pub(super) const SUBTRACT: i8 = 3;

/// A broker may return a change only some time after it has accepted it. This configuration is therefore
/// changed last: once the broker returns its new value, it returns all earlier changes too.
const MARK: &str = "message.timestamp.before.max.ms";
/// The same for the configuration of brokers.
const BROKER_MARK: &str = "message.max.bytes";
/// The first value of these configurations is one higher.
const FIRST_MARK: i32 = 1_000_000;
/// The API version for changes that the script itself needs.
const OWN_VERSION: i16 = 1;

/// The configurations of brokers that the script changes, and whose values it therefore checks.
const BROKER_CONFIGS: &[&str] = &[
    BROKER_MARK,
    "compression.type",
    "log.cleaner.min.cleanable.ratio",
    "log.cleanup.policy",
    "log.preallocate",
    "log.retention.bytes",
    "log.retention.ms",
    "log.roll.ms",
    "log.segment.bytes",
];

pub(super) type Config<'a> = (&'a str, Option<&'a str>);

pub(super) fn replace(kind: i8, name: &str, configs: &[Config<'_>]) -> AlterConfigsResource {
    let one = |(name, value): &Config<'_>| {
        AlterableConfig::default().with_name(text(name)).with_value(value.map(text))
    };
    AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs.iter().map(one).collect())
}

pub(super) type Operation<'a> = (i8, &'a str, Option<&'a str>);

pub(super) fn alter(kind: i8, name: &str, operations: &[Operation<'_>]) -> Resource {
    let one = |(operation, name, value): &Operation<'_>| {
        Alteration::default()
            .with_config_operation(*operation)
            .with_name(text(name))
            .with_value(value.map(text))
    };
    Resource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(operations.iter().map(one).collect())
}

pub(super) fn incremental(resources: Vec<Resource>) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest::default().with_resources(resources)
}

/// The cases of one version, with a check of the configuration after each possible change.
struct CaseList {
    cases: Vec<Case>,
    topic: String,
    mark: i32,
}

impl CaseList {
    fn of(topic: String) -> Self {
        Self { cases: create_topic(&topic, 1, &[]), topic, mark: FIRST_MARK }
    }

    fn push(&mut self, case: Case) {
        self.cases.push(case);
    }

    /// Adds cases that check the configuration of the topic after a change.
    fn check_topic(&mut self, after: &str) {
        let (mark, topic) = (self.next_mark(), self.topic.clone());
        let marking = incremental(vec![alter(TOPIC, &topic, &[(SET, MARK, Some(&mark))])]);
        self.push(call(&format!("mark {mark}"), OWN_VERSION, marking));
        let path = format!("results[{topic}].configs[{MARK}].value");
        self.push(described(&format!("after {after}"), TOPIC, &topic, &[]).until(&path, &mark));
    }

    /// Adds cases that check the configuration of the broker after a change.
    fn check_broker(&mut self, after: &str) {
        let mark = self.next_mark();
        let marking = incremental(vec![alter(BROKER, "1", &[(SET, BROKER_MARK, Some(&mark))])]);
        self.push(call(&format!("mark {mark}"), OWN_VERSION, marking));
        let path = format!("results[1].configs[{BROKER_MARK}].value");
        let after = format!("after {after}");
        self.push(described(&after, BROKER, "1", BROKER_CONFIGS).until(&path, &mark));
        self.push(described(&format!("{after}, for all brokers"), BROKER, "", BROKER_CONFIGS));
    }

    fn next_mark(&mut self) -> String {
        self.mark += 1;
        self.mark.to_string()
    }

    /// Adds cases that reset the configuration of all brokers.
    fn clear_brokers(&mut self) {
        for (what, name) in [("clear all brokers", ""), ("clear the broker", "1")] {
            let all: Vec<Operation<'_>> = BROKER_CONFIGS.iter().map(|name| (DELETE, *name, None)).collect();
            self.push(call(what, OWN_VERSION, incremental(vec![alter(BROKER, name, &all)])));
        }
        let mut check_topic = described("after the reset", BROKER, "1", BROKER_CONFIGS);
        for (name, default) in [(BROKER_MARK, "1048588"), ("log.retention.bytes", "-1")] {
            let of = format!("results[1].configs[{name}]");
            check_topic =
                check_topic.until(&format!("{of}.config_source"), "5").until(&format!("{of}.value"), default);
        }
        self.push(check_topic);
    }
}

/// Resources other than an existing topic or the broker itself, which are refused whatever the change.
const OTHER_RESOURCES: &[(&str, i8, &str)] = &[
    ("unknown topic", TOPIC, "nowhere"),
    ("empty topic name", TOPIC, ""),
    ("illegal characters", TOPIC, "a b"),
    ("oversized name", TOPIC, OVERSIZED),
    ("another broker", BROKER, "2"),
    ("negative broker", BROKER, "-1"),
    ("invalid broker id", BROKER, "abc"),
    ("another broker's loggers", LOGGER, "2"),
    ("loggers without a broker", LOGGER, ""),
    ("loggers of an invalid broker id", LOGGER, "abc"),
    ("unknown type", 0, "altered"),
    ("any type", 1, "altered"),
    ("cluster type", 3, "altered"),
    ("another unknown type", 99, "altered"),
    ("negative type", -1, "altered"),
    ("client metrics", CLIENT_METRICS, "altered"),
    ("client metrics without a name", CLIENT_METRICS, ""),
    ("group", GROUP, "altered"),
    ("group without a name", GROUP, ""),
];

/// One character longer than the longest topic name.
const OVERSIZED: &str = concat!(
    "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
    "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
    "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
    "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
    "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
);

pub(super) fn alter_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    let mut list = CaseList::of(format!("replaced-{version}"));
    let topic = list.topic.clone();
    let request =
        |resources: Vec<AlterConfigsResource>| AlterConfigsRequest::default().with_resources(resources);
    let one = |what: &str, configs: &[Config<'_>]| {
        call(what, version, request(vec![replace(TOPIC, &topic, configs)]))
    };
    let validated = |what: &str, configs: &[Config<'_>]| {
        call(what, version, request(vec![replace(TOPIC, &topic, configs)]).with_validate_only(true))
    };
    for (what, configs) in [
        ("one", &[("retention.ms", Some("86400000"))][..]),
        ("another", &[("retention.bytes", Some("1000000")), ("cleanup.policy", Some("delete"))]),
        ("value with surrounding spaces", &[("retention.ms", Some(" 86400000 "))]),
        ("list with spaces", &[("cleanup.policy", Some("compact , delete"))]),
        ("good and unknown", &[("retention.ms", Some("5")), ("no.such.config", Some("1"))]),
        ("none", &[]),
    ] {
        list.push(one(what, configs));
        list.check_topic(what);
    }
    list.push(one("null value", &[("retention.ms", None)]));
    list.push(one("null value of an unknown config", &[("no.such.config", None)]));
    list.push(one("the same twice", &[("retention.ms", Some("1000")), ("retention.ms", Some("2000"))]));
    list.push(one("the same twice, once null", &[("retention.ms", Some("1000")), ("retention.ms", None)]));
    list.push(validated("validated only", &[("retention.ms", Some("1000"))]));
    list.push(validated("bad and validated only", &[("retention.ms", Some("x"))]));
    for (config, value) in VALUES {
        list.push(validated(&format!("{config}={value}, validated only"), &[(config, Some(value))]));
    }
    list.check_topic("refused and validated-only changes");
    list.push(call("nothing", version, request(Vec::new())));
    let good = || replace(TOPIC, &topic, &[("retention.ms", Some("3600000"))]);
    // Apache Kafka never responds to this, so it is tested with one version only.
    if version == 0 {
        let twice = call("the same topic twice", version, request(vec![good(), good()]));
        list.push(twice.on("blocked"));
    }
    list.push(call("good and bad", version, request(vec![good(), replace(TOPIC, "nowhere", &[])])));
    list.check_topic("good and bad");
    let own = replace(TOPIC, "__consumer_offsets", &[("cleanup.policy", Some("compact"))]);
    list.push(call("internal topic", version, request(vec![own]).with_validate_only(true)));
    for (what, kind, name) in OTHER_RESOURCES {
        list.push(call(what, version, request(vec![replace(*kind, name, &[("retention.ms", Some("1"))])])));
        let empty = request(vec![replace(*kind, name, &[])]);
        list.push(call(&format!("{what}, without changes"), version, empty));
    }
    replace_brokers(&mut list, version);
    list.cases
}

/// A configuration of all brokers that Apache Kafka does not let clients remove, because it elects leaders by
/// it (KIP-966).
const FIXED: Config<'static> = ("min.insync.replicas", Some("1"));

/// Sets the configuration that Apache Kafka sets for all brokers itself, so that both brokers return the same
/// for topics.
pub(super) fn before_all() -> Case {
    let (name, value) = FIXED;
    call("fixed config", OWN_VERSION, incremental(vec![alter(BROKER, "", &[(SET, name, value)])]))
}

/// Configurations of brokers, with valid and invalid values.
const BROKER_VALUES: &[Config<'static>] = &[
    ("log.retention.bytes", Some("7000000")),
    ("log.retention.ms", Some("90000000")),
    ("log.retention.ms", Some("-2")),
    ("log.retention.ms", Some("x")),
    ("log.retention.ms", None),
    ("max.connections", Some("5000")),
    ("compression.type", Some("zstd")),
    ("compression.type", Some("nonsense")),
    ("log.cleanup.policy", Some("delete")),
    ("log.cleanup.policy", Some("compact,delete")),
    ("log.cleanup.policy", Some("nonsense")),
    ("log.segment.bytes", Some("2000000")),
    ("log.segment.bytes", Some("1")),
    ("log.roll.ms", Some("3600000")),
    ("log.roll.jitter.ms", Some("1")),
    ("log.index.interval.bytes", Some("8192")),
    ("log.index.size.max.bytes", Some("3")),
    ("log.preallocate", Some("perhaps")),
    ("log.cleaner.min.cleanable.ratio", Some("0.25")),
    ("log.cleaner.min.cleanable.ratio", Some("2")),
    ("log.cleaner.delete.retention.ms", Some("-1")),
    ("log.segment.delete.delay.ms", Some("1000")),
    ("log.flush.interval.messages", Some("1")),
    ("unclean.leader.election.enable", Some("true")),
    ("num.partitions", Some("3")),
    ("broker.id", Some("1")),
    ("node.id", Some("1")),
    ("listeners", Some("PLAINTEXT://127.0.0.1:1")),
    ("retention.ms", Some("1")),
    ("no.such.config", Some("1")),
    ("", Some("1")),
];

fn shown(value: Option<&str>) -> &str {
    value.unwrap_or("null")
}

fn replace_brokers(list: &mut CaseList, version: i16) {
    let (bytes, ms) = (("log.retention.bytes", Some("7000000")), ("log.retention.ms", Some(" 80000000 ")));
    for (whose, name, saved) in [("broker", "1", None), ("all brokers", "", Some(FIXED))] {
        let request = |configs: &[Config<'_>]| {
            let all: Vec<Config<'_>> = saved.iter().chain(configs).copied().collect();
            AlterConfigsRequest::default().with_resources(vec![replace(BROKER, name, &all)])
        };
        for (config, value) in BROKER_VALUES {
            let what = format!("{whose}: {config}={}, validated only", shown(*value));
            list.push(call(&what, version, request(&[(config, *value)]).with_validate_only(true)));
        }
        for (what, configs) in [("two", &[bytes, ms][..]), ("one", &[ms]), ("none", &[])] {
            let what = format!("{whose}: {what}");
            list.push(call(&what, version, request(configs)));
            list.check_broker(&what);
        }
    }
    list.clear_brokers();
}

pub(super) fn incremental_alter_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    let mut list = CaseList::of(format!("altered-{version}"));
    let topic = list.topic.clone();
    let one = |what: &str, operations: &[Operation<'_>]| {
        call(what, version, incremental(vec![alter(TOPIC, &topic, operations)]))
    };
    for (what, operations) in changes() {
        list.push(one(what, &operations));
        list.check_topic(what);
    }
    for (what, operations) in refusals() {
        list.push(one(what, &operations));
    }
    list.check_topic("refused changes");
    let validated = |what: &str, operations: &[Operation<'_>]| {
        let request = incremental(vec![alter(TOPIC, &topic, operations)]);
        call(what, version, request.with_validate_only(true))
    };
    list.push(validated("validated only", &[(SET, "retention.ms", Some("1000"))]));
    list.push(validated("bad and validated only", &[(SET, "retention.ms", Some("x"))]));
    list.check_topic("validated-only changes");
    for (number, round) in rounds().iter().enumerate() {
        for (config, value) in round {
            list.push(one(&format!("{config}={value}"), &[(SET, config, Some(value))]));
        }
        let what = format!("round {number}");
        list.check_topic(&what);
        let back: Vec<Operation<'_>> = round.iter().map(|(config, _)| (DELETE, *config, None)).collect();
        list.push(one(&format!("{what}, reset"), &back));
    }
    list.check_topic("all rounds were reset");
    several(&mut list, version);
    for (what, kind, name) in OTHER_RESOURCES {
        let operations = [(SET, "retention.ms", Some("1"))];
        list.push(call(what, version, incremental(vec![alter(*kind, name, &operations)])));
        let empty = incremental(vec![alter(*kind, name, &[])]);
        list.push(call(&format!("{what}, without changes"), version, empty));
    }
    alter_others(&mut list, version);
    alter_brokers(&mut list, version);
    list.cases
}

/// Groups the values into rounds with at most one value for each configuration.
fn rounds() -> Vec<Vec<(&'static str, &'static str)>> {
    let mut out: Vec<Vec<(&str, &str)>> = Vec::new();
    for (config, value) in VALUES {
        let free = out.iter_mut().find(|round| round.iter().all(|(taken, _)| taken != config));
        match free {
            Some(round) => round.push((config, value)),
            None => out.push(vec![(config, value)]),
        }
    }
    out
}

/// Changes of a topic's configuration that are accepted; each builds on those before it.
fn changes() -> Vec<(&'static str, Vec<Operation<'static>>)> {
    let (list, number) = ("cleanup.policy", "retention.ms");
    vec![
        ("set", vec![(SET, number, Some("86400000"))]),
        ("set to the default", vec![(SET, number, Some("604800000"))]),
        ("set with spaces", vec![(SET, number, Some(" 86400000 "))]),
        ("set two", vec![(SET, "retention.bytes", Some("1000000")), (SET, number, Some("1000000"))]),
        ("delete", vec![(DELETE, number, None)]),
        ("delete an unset config", vec![(DELETE, number, None)]),
        ("delete with a value", vec![(DELETE, "retention.bytes", Some("x"))]),
        ("delete an unknown config", vec![(DELETE, "no.such.config", None)]),
        ("append to the default", vec![(APPEND, list, Some("compact"))]),
        ("append an existing word", vec![(APPEND, list, Some("compact"))]),
        ("subtract", vec![(SUBTRACT, list, Some("compact"))]),
        ("subtract a missing word", vec![(SUBTRACT, list, Some("compact"))]),
        ("subtract an unknown word", vec![(SUBTRACT, list, Some("nonsense"))]),
        ("append two", vec![(APPEND, list, Some("delete,compact"))]),
        ("subtract one of two", vec![(SUBTRACT, list, Some("delete"))]),
        ("set a list", vec![(SET, list, Some("delete,compact"))]),
        ("set a list with a word twice", vec![(SET, list, Some("compact,compact"))]),
        ("append nothing", vec![(APPEND, list, Some(""))]),
        ("subtract all", vec![(SUBTRACT, list, Some("delete,compact"))]),
        ("delete a list", vec![(DELETE, list, None)]),
        ("subtract all from the default", vec![(SUBTRACT, list, Some("delete"))]),
        ("set a list to nothing", vec![(SET, list, Some(""))]),
        ("delete a list again", vec![(DELETE, list, None)]),
        ("set a list with spaces", vec![(SET, list, Some(" compact , delete "))]),
        ("delete a list with spaces", vec![(DELETE, list, None)]),
        ("append with blanks", vec![(APPEND, list, Some(" delete , compact "))]),
        ("delete the appended list", vec![(DELETE, list, None)]),
    ]
}

/// Changes of a topic's configuration that are refused.
fn refusals() -> Vec<(&'static str, Vec<Operation<'static>>)> {
    let (list, number) = ("cleanup.policy", "retention.ms");
    vec![
        ("set to null", vec![(SET, number, None)]),
        ("append null", vec![(APPEND, list, None)]),
        ("subtract null", vec![(SUBTRACT, list, None)]),
        ("append an unknown word", vec![(APPEND, list, Some("nonsense"))]),
        ("append to a number", vec![(APPEND, number, Some("1"))]),
        ("subtract from a number", vec![(SUBTRACT, number, Some("1"))]),
        ("append to an unknown config", vec![(APPEND, "no.such.config", Some("1"))]),
        ("subtract from an unknown config", vec![(SUBTRACT, "no.such.config", Some("1"))]),
        ("append null to a number", vec![(APPEND, number, None)]),
        ("unknown operation", vec![(4, number, Some("1"))]),
        ("negative operation", vec![(-1, number, Some("1"))]),
        ("unknown operation on an unknown config", vec![(9, "no.such.config", Some("1"))]),
        ("unknown operation with null", vec![(9, number, None)]),
        ("the same twice", vec![(SET, number, Some("1")), (SET, number, Some("2"))]),
        ("set and deleted", vec![(SET, number, Some("1")), (DELETE, number, None)]),
        ("appended twice", vec![(APPEND, list, Some("compact")), (APPEND, list, Some("delete"))]),
        ("the same twice, once null", vec![(SET, number, Some("1")), (SET, number, None)]),
        ("good and unknown", vec![(SET, number, Some("1")), (SET, "no.such.config", Some("1"))]),
        ("good and bad", vec![(SET, number, Some("1")), (SET, "retention.bytes", Some("x"))]),
    ]
}

/// Requests with several resources.
fn several(list: &mut CaseList, version: i16) {
    let topic = list.topic.clone();
    let good = || alter(TOPIC, &topic, &[(SET, "retention.ms", Some("7200000"))]);
    let nowhere = || alter(TOPIC, "nowhere", &[(SET, "retention.ms", Some("7200000"))]);
    for (what, resources) in [
        ("nothing", Vec::new()),
        ("a topic without changes", vec![alter(TOPIC, &topic, &[])]),
        ("the same topic twice", vec![good(), good()]),
        ("the same unknown topic twice", vec![nowhere(), nowhere()]),
        ("the same topic twice and another", vec![good(), nowhere(), good()]),
        ("known and unknown topic", vec![nowhere(), good()]),
    ] {
        list.push(call(what, version, incremental(resources)));
    }
    list.check_topic("requests with several resources");
    let own = alter(TOPIC, "__consumer_offsets", &[(SET, "cleanup.policy", Some("compact"))]);
    let own = incremental(vec![own]).with_validate_only(true);
    list.push(call("internal topic", version, own));
}

/// Resources other than topics, brokers and groups that have configurations in Apache Kafka.
fn alter_others(list: &mut CaseList, version: i16) {
    let one = |what: &str, kind: i8, name: &str, operations: &[Operation<'_>]| {
        call(what, version, incremental(vec![alter(kind, name, operations)]))
    };
    let interval = "interval.ms";
    list.push(one("client metrics: set", CLIENT_METRICS, "altered", &[(SET, interval, Some("30000"))]));
    list.push(one("client metrics: set too low", CLIENT_METRICS, "altered", &[(SET, interval, Some("1"))]));
    list.push(one("client metrics: delete", CLIENT_METRICS, "altered", &[(DELETE, interval, None)]));
    let logger = "kafka.log.LogCleaner";
    list.push(one("loggers: set", LOGGER, "1", &[(SET, logger, Some("DEBUG"))]));
    list.push(one("loggers: set to an unknown level", LOGGER, "1", &[(SET, logger, Some("LOUD"))]));
    list.push(one("loggers: an unknown logger", LOGGER, "1", &[(SET, "no.such.logger", Some("DEBUG"))]));
    list.push(one("loggers: append", LOGGER, "1", &[(APPEND, logger, Some("DEBUG"))]));
    list.push(one("loggers: delete", LOGGER, "1", &[(DELETE, logger, None)]));
}

fn alter_brokers(list: &mut CaseList, version: i16) {
    let one = |what: &str, name: &str, operations: &[Operation<'_>]| {
        call(what, version, incremental(vec![alter(BROKER, name, operations)]))
    };
    for (whose, name) in [("all brokers", ""), ("broker", "1")] {
        for (config, value) in BROKER_VALUES {
            let what = format!("{whose}: {config}={}, validated only", shown(*value));
            let request = incremental(vec![alter(BROKER, name, &[(SET, config, *value)])]);
            list.push(call(&what, version, request.with_validate_only(true)));
        }
        let retention = "log.retention.ms";
        for (what, operations) in [
            ("set", &[(SET, retention, Some("90000000"))][..]),
            ("set with spaces", &[(SET, retention, Some(" 80000000 "))]),
            ("set another", &[(SET, "log.retention.bytes", Some("7000000"))]),
            ("delete", &[(DELETE, retention, None)]),
            ("delete an unset config", &[(DELETE, retention, None)]),
            ("delete a read-only config", &[(DELETE, "num.partitions", None)]),
            ("delete an unknown config", &[(DELETE, "no.such.config", None)]),
            ("append to a list", &[(APPEND, "log.cleanup.policy", Some("delete"))]),
            ("append another to a list", &[(APPEND, "log.cleanup.policy", Some("compact"))]),
            (
                "set configs that topics inherit",
                &[(SET, "log.segment.bytes", Some(" 2000000 ")), (SET, "log.roll.ms", Some("3600000"))],
            ),
            (
                "set configs without an effect",
                &[
                    (SET, "log.preallocate", Some("TRUE")),
                    (SET, "log.cleaner.min.cleanable.ratio", Some("0.25")),
                ],
            ),
            ("append to a number", &[(APPEND, retention, Some("1"))]),
            ("append to an unknown config", &[(APPEND, "no.such.config", Some("1"))]),
            ("subtract from a number", &[(SUBTRACT, retention, Some("1"))]),
            ("unknown operation", &[(9, retention, Some("1"))]),
            ("the same twice", &[(SET, retention, Some("1")), (SET, retention, Some("2"))]),
        ] {
            let what = format!("{whose}: {what}");
            list.push(one(&what, name, operations));
            list.check_broker(&what);
        }
        list.check_topic(&format!("changing {whose}"));
    }
    list.clear_brokers();
    list.check_topic("resetting the brokers");
}
