use std::path::Path;

use super::sources::given::Source;
use super::*;
use crate::config::access::listeners::SecurityProtocol;
use crate::ids::NodeId;
use crate::security::login::Mechanism;
use crate::security::login::scram::ScramHash;

fn given(source: Source, name: &str, value: &str) -> Given {
    let place = match source {
        Source::Set => format!("--set {name}"),
        Source::Flag => format!("--{name}"),
        Source::Image | Source::File | Source::Environment => name.to_owned(),
    };
    Given { source, name: name.to_owned(), value: value.to_owned(), place }
}

fn resolved(values: &[(Source, &str, &str)]) -> Result<ServerConfig, ConfigErrors> {
    resolve(values.iter().map(|(source, name, value)| given(*source, name, value)).collect())
}

fn refusal(values: &[(Source, &str, &str)]) -> String {
    resolved(values).expect_err("refused").to_string()
}

#[test]
fn the_default_is_a_single_node() {
    let config = resolve(Vec::new()).expect("the defaults are valid");
    assert_eq!(config.node_id, NodeId(1));
    assert_eq!(config.usual_listener().listen.to_string(), "127.0.0.1:9092");
    assert_eq!(config.usual_listener().advertise, config.usual_listener().listen);
    assert_eq!(config.http_listen.to_string(), "127.0.0.1:9644");
    assert_eq!((config.peer_listen, config.peers.len()), (None, 0));
    assert_eq!(config.write_durability, WriteDurability::ReplicationOnly);
    assert_eq!(config.broker, BrokerConfig::default());
}

#[test]
fn defaults_lie_within_their_ranges() {
    let defaults = BrokerConfig::default();
    for property in PROPERTIES {
        let shown = property.show(&defaults);
        if shown != "not set" {
            let mut config = BrokerConfig::default();
            property.set(&mut config, &shown).unwrap_or_else(|error| panic!("{}: {error}", property.name));
            assert_eq!(config, defaults, "{}", property.name);
        }
    }
}

#[test]
fn a_wish_for_tls_between_brokers_is_told_the_property_for_it() {
    let message = refusal(&[
        (Source::Flag, "peers", "1@a:1,2@b:1,3@c:1"),
        (Source::Set, "security.inter.broker.protocol", "SSL"),
    ]);
    assert!(message.contains("set helix.peer.security=tls"), "{message}");
}

#[test]
fn names_are_unique() {
    let mut names: Vec<_> = PROPERTIES
        .iter()
        .map(|property| property.name)
        .chain(SETTINGS.iter().map(|setting| setting.name))
        .collect();
    names.sort_unstable();
    let all = names.len();
    names.dedup();
    assert_eq!(names.len(), all);
}

#[test]
fn flags_override_set_which_overrides_the_file() {
    use Source::{File, Flag, Set};
    let config = resolved(&[
        (Flag, "node-id", "3"),
        (Set, "node-id", "2"),
        (File, "node-id", "1"),
        (Set, "num.partitions", "7"),
        (File, "num.partitions", "6"),
        (Set, "helix.shards", "1"),
        (Set, "helix.shards", "2"),
    ])
    .expect("valid");
    assert_eq!(config.node_id, NodeId(3));
    assert_eq!(config.broker.num_partitions, 7);
    assert_eq!(config.broker.shards, 2, "the last one of a source counts");
}

#[test]
fn errors_suggest_a_name_and_describe_the_valid_values() {
    assert_eq!(
        refusal(&[(Source::Set, "num.partition", "3")]),
        "--set num.partition: unknown setting; did you mean num.partitions?"
    );
    assert_eq!(
        refusal(&[(Source::File, "data_dir", "x")]),
        "data_dir: unknown setting; did you mean data-dir?"
    );
    assert_eq!(
        refusal(&[(Source::Set, "num.partitions", "0")]),
        "--set num.partitions: invalid value \"0\": it must be a whole number from 1 to 100000"
    );
    assert_eq!(
        refusal(&[(Source::Set, "auto.create.topics.enable", "treu")]),
        "--set auto.create.topics.enable: invalid value \"treu\": it must be true or false; did you mean true?"
    );
    assert_eq!(
        refusal(&[(Source::Flag, "write-durability", "fsnyc")]),
        "--write-durability: invalid value \"fsnyc\": it must be replication-only or fsync; did you mean fsync?"
    );
    assert_eq!(refusal(&[(Source::Set, "colour", "1")]), "--set colour: unknown setting");
    assert_eq!(
        refusal(&[(Source::Set, "log.retention.ms", "a week")]),
        "--set log.retention.ms: invalid value \"a week\": it must be a whole number from -1 to 9223372036854775807; \
         a number with a unit such as 7d, 12h, 30s or 500ms is also valid"
    );
}

#[test]
fn defaults_for_topics_have_kafkas_names() {
    use Source::Set;
    resolved(&[(Set, "log.cleanup.policy", "compact"), (Set, "log.preallocate", "true")]).expect("valid");
    resolved(&[(Set, "unclean.leader.election.enable", "false")]).expect("what Helix does");
    assert_eq!(
        refusal(&[(Set, "log.segment.bytes", "1")]),
        "--set log.segment.bytes: invalid value \"1\": Value must be at least 1048576"
    );
    let config = resolved(&[(Set, "log.flush.interval.ms", "100")]).expect("valid");
    let flush = topic::TopicConfig::resolve(&[].into(), &config.broker).flush;
    assert_eq!(flush.time, Some(std::time::Duration::from_millis(100)));
    assert!(config.provenance.notes.is_empty(), "it has an effect");
    let config = resolved(&[(Set, "unclean.leader.election.enable", "true")]).expect("valid");
    assert!(config.provenance.notes[0].text.contains("only an operator"));
}

#[test]
fn retention_is_set_in_the_smallest_unit_given() {
    let retention = |values: &[(Source, &str, &str)]| resolved(values).expect("valid").broker.retention_ms();
    use Source::Set;
    assert_eq!(retention(&[]), 168 * 3_600_000);
    assert_eq!(retention(&[(Set, "log.retention.hours", "-1")]), -1);
    assert_eq!(retention(&[(Set, "log.retention.hours", "1"), (Set, "log.retention.minutes", "2")]), 120_000);
    assert_eq!(retention(&[(Set, "log.retention.ms", "5"), (Set, "log.retention.minutes", "2")]), 5);
}

#[test]
fn contradictions_are_found() {
    use Source::{Flag, Set};
    assert!(refusal(&[(Set, "helix.heartbeat.interval.ms", "500")]).contains("three times"));
    let config = resolved(&[(Set, "message.max.bytes", "200000000")]).expect("a warning only");
    let [note] = &config.provenance.notes[..] else { panic!("one warning") };
    assert!(note.is_warning && note.text.contains("socket.request.max.bytes"));
    assert!(refusal(&[(Flag, "listen", "0.0.0.0:9092")]).contains("--advertise"));
    assert!(refusal(&[(Flag, "peers", "2@b:1,3@c:1")]).contains("does not list this node"));
}

#[test]
fn the_peer_address_comes_from_the_list() {
    let config = resolved(&[
        (Source::Flag, "node-id", "2"),
        (Source::Flag, "peers", "1@a:19091,2@b:19092"),
        (Source::Flag, "listen", "[::]:9092"),
        (Source::Flag, "advertise", "b.example:9092"),
    ])
    .expect("valid");
    assert_eq!(config.peer_listen, Some(HostPort::new("b", 19092)));
    assert_eq!(config.usual_listener().advertise.to_string(), "b.example:9092");
}

#[test]
fn values_have_units() {
    use Source::Set;
    let config = resolved(&[
        (Set, "log.retention.ms", "7d"),
        (Set, "helix.wal.segment.bytes", "1GiB"),
        (Set, "log.segment.bytes", "64MiB"),
        (Set, "connections.max.idle.ms", "5 min"),
    ])
    .expect("valid");
    assert_eq!(config.broker.retention_ms(), 604_800_000);
    assert_eq!((config.broker.wal_segment_bytes, config.broker.connections_max_idle_ms), (1 << 30, 300_000));
}

#[test]
fn all_problems_are_reported_at_once() {
    let message = refusal(&[
        (Source::Set, "num.partition", "3"),
        (Source::Set, "num.partitions", "x"),
        (Source::Set, "principal.builder.class", "com.example.Builder"),
        (Source::Flag, "peers", "2@b:1,3@c:1"),
    ]);
    let lines: Vec<&str> = message.lines().collect();
    assert_eq!(lines.len(), 5, "{message}");
    assert_eq!(lines[0], "4 problems with the configuration:");
    assert!(lines[3].contains("principal.builder.class") && lines[3].contains("protect nothing"));
}

/// Reads the configuration from a file with this name.
fn file_named(name: &str, bytes: &[u8]) -> Result<ServerConfig, ConfigErrors> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join(name);
    std::fs::write(&path, bytes).expect("writing it");
    Gathered::read([], Some(&path)).resolve()
}

fn toml(text: &str) -> Result<ServerConfig, ConfigErrors> {
    file_named("helix.toml", text.as_bytes())
}

fn properties(text: &str) -> Result<ServerConfig, ConfigErrors> {
    file_named("server.properties", text.as_bytes())
}

#[test]
fn files_may_quote_names_or_nest_them() {
    let config = toml(
        "node-id = 4\n\"num.partitions\" = 3\nauto.create.topics.enable = false\nlog.cleanup.policy = ['compact', 'delete']\n\
         [log.retention]\nms = 5\n",
    )
    .expect("valid");
    assert_eq!(config.node_id, NodeId(4));
    assert_eq!(config.broker.num_partitions, 3);
    assert!(!config.broker.auto_create_topics_enable);
    assert_eq!(config.broker.retention_ms(), 5);
}

#[test]
fn problems_in_files_have_line_numbers() {
    let lines = |error: ConfigErrors| -> Vec<String> {
        let place = |problem: &ConfigError| {
            let text = problem.to_string();
            text.split_once(".toml").or_else(|| text.split_once(".properties")).expect("a file").1.to_owned()
        };
        error.0.iter().map(place).collect()
    };
    let found = lines(
        toml("rack = 'a'\nnum.partitions = \nhelix.shard = 2\nrack.since = 2020-01-01\n")
            .expect_err("refused"),
    );
    assert!(found.iter().any(|line| line.starts_with(":2: not valid TOML")), "{found:?}");
    assert!(found.iter().any(|line| line.starts_with(":3: helix.shard: ")), "{found:?}");
    let found = lines(properties("# Kafka\n\nbroker.id=x\nnum.partition=1\n").expect_err("refused"));
    assert!(
        found[0].starts_with(":4: num.partition: ") || found[1].starts_with(":4: num.partition: "),
        "{found:?}"
    );
    let missing =
        Gathered::read([], Some(Path::new("/nonexistent/helix.toml"))).resolve().expect_err("missing");
    assert!(missing.to_string().contains("/nonexistent/helix.toml"));
}

#[test]
fn files_may_have_any_common_encoding_and_line_ends() {
    let text = "# Z\u{fc}rich\nrack = 'Z\u{fc}rich'\nnum.partitions = 3\n";
    let utf16 =
        |unit: fn(u16) -> [u8; 2], text: &str| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
    let with_mark = format!("\u{feff}{text}");
    for bytes in [
        with_mark.clone().into_bytes(),
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        utf16(u16::to_le_bytes, &with_mark),
        utf16(u16::to_be_bytes, &with_mark),
    ] {
        let config = file_named("helix.toml", &bytes).expect("valid");
        assert_eq!((config.rack.as_deref(), config.broker.num_partitions), (Some("Z\u{fc}rich"), 3));
    }
    for name in ["helix.toml", "server.properties"] {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let refused = file_named(name, &utf16(unit, text)).expect_err("no mark").to_string();
            assert!(refused.contains("zero bytes") && refused.contains("UTF-8"), "{refused}");
        }
    }
    // Another encoding is ignored in comments, but an error in values.
    file_named("helix.toml", b"# Z\xfcrich\nnum.partitions = 3\n").expect("valid");
    let refused =
        file_named("helix.toml", b"rack = 'Z\xfcrich'\n").expect_err("an unknown encoding").to_string();
    assert!(refused.contains("helix.toml:1: rack: ") && refused.contains("UTF-8"), "{refused}");
}

/// The `server.properties` of Apache Kafka 4.1, without comments.
const KAFKAS: &str = "\
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

#[test]
fn kafkas_own_file_is_accepted() {
    let config = properties(KAFKAS).expect("valid");
    assert_eq!(config.usual_listener().listen.to_string(), "0.0.0.0:9092");
    assert_eq!(config.usual_listener().advertise.to_string(), "localhost:9092");
    assert_eq!((config.peers.len(), config.data_dir.to_str()), (0, Some("/tmp/kraft-combined-logs")));
    assert!(config.provenance.places["listen"].ends_with("server.properties:4: listeners"));
    let notes = &config.provenance.notes;
    assert!(notes.iter().any(|note| note.text.contains("num.io.threads: it has no effect")));
    assert!(notes.iter().all(|note| !note.is_warning), "{notes:?}");
}

#[test]
fn a_file_with_every_default_of_kafka_is_accepted() {
    properties(include_str!("kafka-defaults.properties")).expect("valid");
}

#[test]
fn clients_get_an_address_on_which_the_node_listens() {
    let addresses = |text: &str, listen: Option<&str>| {
        let mut gathered = Gathered::default();
        for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
            gathered.add(Ok(given(Source::File, name, value)));
        }
        if let Some(address) = listen {
            gathered.add(Ok(given(Source::Flag, "listen", address)));
        }
        let config = gathered.resolve().expect("valid");
        (config.usual_listener().listen.to_string(), config.usual_listener().advertise.to_string())
    };
    let of = |listen: &str, advertise: &str| (listen.to_owned(), advertise.to_owned());
    assert_eq!(
        addresses("listeners=PLAINTEXT://:9092", Some("127.0.0.1:22000")),
        of("127.0.0.1:22000", "127.0.0.1:22000")
    );
    let advertised = "advertised.listeners=PLAINTEXT://broker1.example:9092";
    assert_eq!(addresses(advertised, None), of("0.0.0.0:9092", "broker1.example:9092"));
    assert_eq!(addresses(advertised, Some("127.0.0.1:9092")), of("127.0.0.1:9092", "broker1.example:9092"));
    let both = format!("listen=127.0.0.1:9092\n{advertised}");
    assert_eq!(addresses(&both, None), of("127.0.0.1:9092", "broker1.example:9092"));
}

#[test]
fn a_node_of_a_larger_cluster_does_not_silently_form_its_own() {
    let voter = "controller.quorum.voters=1@localhost:9093\n";
    properties(&format!("{KAFKAS}{voter}")).expect("it votes for itself");
    let other =
        properties(&format!("{KAFKAS}{voter}").replace("node.id=1", "node.id=2")).expect_err("refused");
    assert!(other.to_string().contains("this is node 2"), "{other}");
    let config = properties(&KAFKAS.replace("roles=broker,controller", "roles=broker")).expect("valid");
    assert!(
        config
            .provenance
            .notes
            .iter()
            .any(|note| note.is_warning && note.text.contains("a cluster of its own"))
    );
}

#[test]
fn the_nodes_of_a_kafka_cluster_become_peers() {
    let voters = "controller.quorum.voters=1@k1:9093,2@k2:9093,3@k3:9093\n";
    let config = properties(&(KAFKAS.replace("node.id=1", "node.id=2") + voters)).expect("valid");
    assert_eq!((config.node_id, config.peers.len()), (NodeId(2), 3));
    assert_eq!(config.peer_listen, Some(HostPort::new("0.0.0.0", 9093)));
}

#[test]
fn settings_that_cannot_be_translated_are_refused_with_a_reason() {
    let refusal = |line: &str| properties(&format!("{KAFKAS}{line}\n")).expect_err("refused").to_string();
    assert!(refusal("log.dirs=,").contains("one directory"));
    assert!(refusal("process.roles=controller").contains("broker and controller"));
    assert!(refusal("authorizer.class.name=com.example.Authorizer").contains("only Kafka's own rules"));
    assert!(refusal("super.users=User:admin").contains("without authorizer.class.name"));
    let anonymous = "authorizer.class.name=StandardAuthorizer\nsuper.users=User:admin;User:ANONYMOUS";
    assert!(refusal(anonymous).contains("clients without a login could do anything"));
    assert!(refusal("broker.id=7").contains("the same as node.id"));
    assert!(refusal("broker.rack=a # the first").contains("a line of its own"));
    let config = properties("zookeeper.connect=zk:2181\nbroker.id=4\noffsets.topic.replication.factor=1\n")
        .expect("valid");
    assert_eq!(config.node_id, NodeId(4));
    assert!(config.provenance.notes.iter().any(|note| note.is_warning && note.text.contains("ZooKeeper")));
}

/// A node with these lines, a users file, and a certificate.
fn secured(lines: &str) -> Result<ServerConfig, String> {
    let files = "helix.users.file=users\nssl.keystore.location=node.pem\nssl.keystore.type=PEM\n";
    properties(&format!("{files}{lines}\n")).map_err(|error| error.to_string())
}

#[test]
fn each_listener_has_its_own_protocol_and_files() {
    let config = secured(
        "listeners=IN://:9092,OUT://0.0.0.0:9093\n\
         advertised.listeners=IN://in.example:9092,OUT://out.example:443\n\
         listener.security.protocol.map=IN:SASL_PLAINTEXT,OUT:SASL_SSL\n\
         listener.name.in.sasl.enabled.mechanisms=SCRAM-SHA-256\n\
         listener.name.out.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\n\
         listener.name.out.ssl.keystore.location=/certificates/out",
    )
    .expect("valid");
    let [inside, outside] = &config.listeners[..] else { panic!("{:?}", config.listeners) };
    assert_eq!((inside.name.as_str(), inside.protocol), ("IN", SecurityProtocol::SaslPlaintext));
    assert_eq!(inside.mechanisms, [Mechanism::Scram(ScramHash::Sha256)]);
    assert!(inside.tls.is_none());
    assert_eq!(outside.advertise.to_string(), "out.example:443");
    assert_eq!(outside.mechanisms, [Mechanism::Plain, Mechanism::Scram(ScramHash::Sha512)]);
    let tls = outside.tls.as_ref().expect("a certificate");
    assert_eq!(tls.key_store.to_str(), Some("/certificates/out"));
}

#[test]
fn listeners_that_would_protect_less_than_they_seem_to_are_refused() {
    let refusal = |lines: &str| secured(lines).expect_err(lines);
    let sasl = "listeners=SASL_SSL://:9093\nsasl.enabled.mechanisms=PLAIN\n";
    secured(sasl).expect("valid");
    assert!(refusal("listeners=SASL_SSL://:9093").contains("set sasl.enabled.mechanisms"));
    assert!(refusal(&sasl.replace("SASL_SSL", "SASL_PLAINTEXT")).contains("it needs TLS"));
    assert!(refusal(&sasl.replace("PLAIN", "GSSAPI")).contains("SCRAM-SHA-512"));
    assert!(refusal(&format!("{sasl}listen=0.0.0.0:9092")).contains("remove this"));
    assert!(refusal(&format!("{sasl}ssl.keystore.type=JCEKS")).contains("keytool"));
    assert!(refusal(&format!("{sasl}ssl.client.auth=required")).contains("ssl.truststore.location"));
    assert!(refusal("listeners=PLAINTEXT://:9092").contains("no listener uses it"));
    assert!(refusal("listeners=OUT://:9092").contains("has no protocol for OUT"));
    assert!(refusal(&format!("{sasl}helix.users.file=")).contains("must not be empty"));
}

#[test]
fn flags_override_the_file_under_both_names() {
    let mut gathered = Gathered::default();
    for given in [given(Source::File, "node-id", "1"), given(Source::Set, "broker.id", "2")] {
        gathered.add(Ok(given));
    }
    assert_eq!(gathered.resolve().expect("valid").node_id, NodeId(2));
}

#[test]
fn every_value_in_force_has_its_source() {
    let config =
        resolved(&[(Source::Set, "num.partitions", "3"), (Source::Set, "log.retention.hours", "168")])
            .expect("valid");
    let all = effective(&config);
    let one = |name: &str| all.iter().find(|entry| entry.name == name).expect("it is shown").clone();
    assert_eq!(one("num.partitions").place.as_deref(), Some("--set num.partitions"));
    assert!(one("num.partitions").is_changed && !one("log.retention.hours").is_changed);
    assert_eq!((one("listen").value.as_deref(), one("listen").place), (Some("127.0.0.1:9092"), None));
}

#[test]
fn a_new_cluster_of_three_has_three_replicas_unless_it_asks_for_fewer() {
    let replicas =
        |values| resolved(values).expect("valid").for_new_cluster().broker.default_replication_factor;
    let peers = (Source::Flag, "peers", "1@127.0.0.1:19091,2@127.0.0.1:19092,3@127.0.0.1:19093");
    let fewer = [peers, (Source::Set, "default.replication.factor", "1")];
    assert_eq!([&fewer[..0], &fewer[..1], &fewer[..]].map(replicas), [1, 3, 1]);
}

#[test]
fn a_bad_value_for_share_groups_does_not_stop_an_upgrade() {
    let name = "group.share.delivery.count.limit";
    let config = resolved(&[(Source::File, name, "100")]).expect("it starts");
    assert_eq!(config.broker.group_share_delivery_count_limit, 5);
    assert!(config.provenance.notes.iter().any(|it| it.is_warning && it.text.contains(name)));
}
