//! Generates docs/configuration.md from the tables, and tests that it is up to date.

use super::shared::{Rule, SHARED};
use super::sources::inert::INERT;
use super::sources::translate::TRANSLATED;
use super::topic::{DefaultValue, Effect, TOPIC_PROPERTIES, TopicProperty};
use super::{BrokerConfig, PROPERTIES, Property, SETTINGS};

const HEAD: &str = "\
# Configuration

*Settings* say who a node is and where it listens; each has a flag. *Properties* say how it behaves:
`--set name=value`. You can also give both in a file (`--config FILE`, either TOML or the `server.properties`
of Kafka) or in the environment: `HELIX_` and the name in capitals, for example `HELIX_DATA_DIR` or
`HELIX_NUM_PARTITIONS` (`helix.shards` is `HELIX_SHARDS`). Flags win over the environment, and the environment
over the file. Durations and sizes can have units: `7d`, `30s`, `1GiB`. TOML names may have dots:
`num.partitions = 3`. `helix-server check` shows every effective value and where it comes from.

*Alterable* (dynamic) properties can also change while nodes run, for one broker or for all
(`kafka-configs --alter --entity-type brokers`, with `--entity-name ID` or `--entity-default`). The cluster
keeps such a change, and it wins over what a node was started with.

<!-- This page is generated: HELIX_REWRITE=1 cargo test --lib up_to_date -->
";

const SHARED_HEAD: &str = "
## When nodes differ

A new node [inherits](scaling.md#settings-of-a-new-node) these properties, and `cluster health` warns if nodes
differ in them. All others concern only their own node. A coordinator keeps using the expiry times that
applied when it was elected.

";

const MISSING_LINES: &str = "
## When a line is missing

A node compares its file, flags and variables with those of its last start, and so do `helix-server check` and `doctor`.
A line that was overridden then, such as `log.retention.hours` beside `log.retention.ms`, counts as missing too.

**It keeps a value if the default may delete more**, and `cluster health` warns until you set the property again, in the
configuration or with `configs set`. `configs unset` then works as in Kafka. These properties are kept: KEEPING.

**It refuses to start if it would be more open.** To open it on purpose, start it once with the line that the refusal
names. An empty variable counts as missing, so use the file or `--set` for an empty value.

| it had | it needs |
|--|--|
| enforced ACLs | `authorizer.class.name=`, with an empty value, and no `super.users` |
| a listener with logins or client certificates | `listeners`, and for that listener its protocol or `ssl.client.auth` |
| a listener with TLS | `listeners` |
| HTTP with TLS | `helix.http.ssl.keystore.location=`, with an empty value |
| a listener's `ssl.principal.mapping.rules`, or its own truststore | that property |
| `helix.console.enable=false` | `helix.console.enable` |
| single sign-on, beside a listener without logins | `helix.console.oidc.client.id=`, with an empty value |
| a list of those who may sign in to the console | `helix.console.oidc.allowed.groups=`, with an empty value |
| `helix.peer.security=tls` | `helix.peer.security` |
| `max.connections.per.ip=0`, or a 0 in `max.connections.per.ip.overrides` | that property, which for the overrides may be empty |
";

const TOPICS_HEAD: &str = "
## Topic configurations

Set these when you create a topic, or later with `kafka-configs --alter --entity-type topics`; changes take
effect at once. `kafka-configs --describe` shows the effective values and where they come from. Where the
default is a property of the broker, that property sets it for all topics.

Helix accepts, stores and shows Kafka's topic configurations, so you can copy topics from other clusters. It
lacks those that came after Kafka 4.1, such as `max.decompressed.message.bytes` and `remote.copy.lag.bytes`. A
topic can't be both compacted and tiered.

";

const HELD_HEAD: &str = "
Helix accepts these, but doesn't need them:

";

const IGNORED_HEAD: &str = "
These have no effect. If a topic has a value other than the default, the log says so once.

";

const KAFKA_HEAD: &str = "
## Kafka's broker properties

A node reads the `server.properties` of a Kafka broker. A new node with `zookeeper.connect` or `process.roles=broker` needs
`controller.quorum.voters` or `--peers`, unless `offsets.topic.replication.factor=1` or `--dev` says that it is alone.
Properties in the tables above work as described there. These have other names in Helix:

";

const ACCESS_HEAD: &str = "
Listeners use Kafka's `ssl.*` and `sasl.*` properties, for all or for one (`listener.name.NAME.ssl.client.auth`). [Security](security.md) lists them.

**A node refuses to start rather than ignore a security setting.** It does so if `principal.builder.class`, `security.providers` or
a policy class has a value, with `rsm.config.encryption.enabled=true` or `log.cleaner.threads=0`, or if an `ssl.*` or `sasl.*` property could restrict clients and no listener uses
it. Clients that try to alter such a property get `INVALID_CONFIG`. Quota properties are the exception: Helix
ignores those in the next table, so set [quotas](security.md#quotas) with `kafka-configs`.

Helix accepts and shows these properties, but they have no effect. The log names them when a node starts:

";

fn table(out: &mut String, head: &[&str], rows: impl Iterator<Item = Vec<String>>) {
    let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
    let head: Vec<String> = head.iter().map(|&cell| cell.to_owned()).collect();
    out.push_str(&line(&head));
    out.push_str(&format!("|{}\n", "--|".repeat(head.len())));
    for row in rows {
        out.push_str(&line(&row.iter().map(|cell| cell.replace('|', "\\|")).collect::<Vec<_>>()));
    }
}

fn valid_values(property: &Property) -> String {
    match &property.range {
        None => property.type_name.to_owned(),
        Some(range) if *range.start() == i64::MIN => "any number".to_owned(),
        Some(range) if *range.end() >= i64::MAX / 4 => format!("from {}", range.start()),
        Some(range) => format!("{} to {}", range.start(), range.end()),
    }
}

fn property_row(property: &Property) -> Vec<String> {
    let follows_nodes = [super::memory::MEMORY_BYTES, "default.replication.factor"].contains(&property.name);
    let default = if follows_nodes { "not set".to_owned() } else { property.show(&BrokerConfig::default()) };
    vec![
        format!("`{}`", property.name),
        if default == "not set" { default } else { format!("`{default}`") },
        property.unit.to_owned(),
        if property.dynamic { "yes" } else { "no" }.to_owned(),
        valid_values(property),
        property.doc.trim().to_owned(),
    ]
}

fn topic_row(property: &TopicProperty) -> Vec<String> {
    let default = match property.default {
        DefaultValue::Broker(name) => format!("the broker's `{name}`"),
        DefaultValue::Literal { value, brokers } => match brokers.name() {
            Some(name) => format!("`{value}`, or the broker's `{name}`"),
            None if value.is_empty() => "(empty)".to_owned(),
            None => format!("`{value}`"),
        },
        DefaultValue::Retired => "none".to_owned(),
    };
    let valid = property.valid.describe(property.kind);
    vec![format!("`{}`", property.name), default, valid, property.doc.to_owned()]
}

fn shared_row((rule, names): &(Rule, &[&str])) -> Vec<String> {
    let in_force = match rule {
        Rule::Highest => "the highest, or -1",
        Rule::Lowest => "the lowest",
        Rule::Word(word) => &format!("`{word}`, if any node has it"),
        Rule::Common => "the policies that all nodes have",
        Rule::Usual => "that of most nodes",
        Rule::Own => "each node's own",
        Rule::Compared => "each node's own; not inherited",
    };
    vec![in_force.to_owned(), format!("`{}`", names.join("`, `"))]
}

fn page() -> String {
    let mut out = HEAD.to_owned();
    out.push_str("\n## Settings\n\n");
    table(
        &mut out,
        &["flag", "value", "default", "meaning"],
        SETTINGS.iter().map(|setting| {
            let cells = [&format!("`--{}`", setting.name), setting.value_name, setting.default, setting.doc];
            cells.map(str::to_owned).into()
        }),
    );
    let columns = ["name", "default", "unit", "alterable", "valid values", "meaning"];
    out.push_str("\n## Properties that Kafka has too\n\n");
    let (own, kafka): (Vec<_>, Vec<_>) =
        PROPERTIES.iter().partition(|property| property.name.starts_with("helix."));
    table(&mut out, &columns, kafka.into_iter().map(property_row));
    out.push_str("\n## Helix's own properties\n\n");
    table(&mut out, &columns, own.into_iter().map(property_row));
    out.push_str(SHARED_HEAD);
    table(&mut out, &["effective value", "properties"], SHARED.iter().map(shared_row));
    let keeping = super::restart::lines::KEEPING.map(|name| format!("`{name}`")).join(", ");
    out.push_str(&MISSING_LINES.replace("KEEPING", &keeping));
    out.push_str(TOPICS_HEAD);
    let why = |property: &TopicProperty| match property.effect {
        Effect::NoneNeeded(why) | Effect::NoEffect(why) => Some(why),
        _ => None,
    };

    let (without, with): (Vec<_>, Vec<_>) =
        TOPIC_PROPERTIES.iter().partition(|property| why(property).is_some());
    table(&mut out, &["name", "default", "valid values", "meaning"], with.into_iter().map(topic_row));
    let (held, ignored): (Vec<_>, Vec<_>) =
        without.into_iter().partition(|property| matches!(property.effect, Effect::NoneNeeded(_)));
    let row = |property: &TopicProperty| {
        let mut row = topic_row(property);
        row.push(why(property).unwrap_or_default().to_owned());
        row
    };
    out.push_str(HELD_HEAD);
    let columns = ["name", "default", "valid values", "what it asks for", "why nothing is needed"];
    table(&mut out, &columns, held.into_iter().map(row));
    out.push_str(IGNORED_HEAD);
    let columns = ["name", "default", "valid values", "what it asks for", "what applies instead"];
    table(&mut out, &columns, ignored.into_iter().map(row));
    out.push_str(KAFKA_HEAD);
    let translated = TRANSLATED.iter().map(|(name, here)| vec![format!("`{name}`"), (*here).to_owned()]);
    table(&mut out, &["name", "in Helix"], translated);
    out.push_str(ACCESS_HEAD);
    let inert = INERT.iter().map(|group| {
        let names: Vec<String> =
            group.properties.iter().map(|property| format!("`{}`", property.name)).collect();
        vec![names.join(", "), group.why.to_owned()]
    });
    table(&mut out, &["names", "why"], inert);
    out
}

#[test]
fn configuration_page_is_up_to_date() {
    crate::manual::check_page("configuration.md", &page());
}
