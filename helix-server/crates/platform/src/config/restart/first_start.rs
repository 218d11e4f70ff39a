//! What only a new node refuses. A node with data has started with such settings before, and gets a warning.

use crate::config::error::ConfigError;
use crate::config::log_dirs::primary_dir;
use crate::config::note::Note;
use crate::config::sources::given::{Given, Source};
use crate::config::sources::inert;
use crate::config::value::units::Quantity;

const ONE_NODE: &str = "offsets.topic.replication.factor";
const VOTERS: &str = "controller.quorum.voters";

/// Returns warnings and errors. `given` has Kafka's names too, in ascending order of precedence.
pub(crate) fn check(given: &[Given], is_dev: bool) -> (Vec<Note>, Vec<ConfigError>) {
    let ambiguous = Vec::from_iter(given.iter().filter_map(|it| Some((it, ambiguity(it)?))));
    let split = split_cluster(given).filter(|_| !is_dev);
    if ambiguous.is_empty() && split.is_none() {
        return Default::default();
    }
    if is_dev || primary_dir::is_new_node(given) {
        let errors = ambiguous.into_iter().map(|(it, expected)| ConfigError::BadValue {
            place: it.place.clone(),
            value: it.value.clone(),
            expected,
        });
        return (Vec::new(), errors.chain(split).collect());
    }
    let warnings = ambiguous.into_iter().map(|(it, readings)| {
        Note::warning(format!("{}: {} keeps the first of two meanings. {readings}", it.place, it.value))
    });
    (warnings.collect(), Vec::new())
}

fn ambiguity(given: &Given) -> Option<String> {
    let has_effect = inert::find(&given.name).is_none();
    Quantity::by(&given.name).filter(|_| has_effect)?.ambiguity(&given.value)
}

/// A broker that finds the others through ZooKeeper or separate controllers would be a cluster of its own.
fn split_cluster(given: &[Given]) -> Option<ConfigError> {
    let find = |name: &str| given.iter().rfind(|it| it.name == name).filter(|it| !it.value.trim().is_empty());
    let cause = find("zookeeper.connect")
        .or_else(|| find("process.roles").filter(|it| !it.value.contains("controller")))?;
    if find("peers").or_else(|| find(VOTERS)).is_some()
        || find(ONE_NODE).is_some_and(|it| it.value.trim().parse() == Ok(1))
    {
        return None;
    }
    let node = ["node-id", "node.id", "broker.id"].into_iter().find_map(find);
    let node = node.and_then(|it| it.value.trim().parse::<u32>().ok()).unwrap_or(1);
    let reason = format!(
        "Helix has neither ZooKeeper nor separate controllers, so each node with this setting would be a \
         cluster of its own. For one cluster, give all nodes the same list of their ids and hosts, with a \
         free port:\n    {}={node}@HOST:9093,ID@HOST:9093,...\n  If a single node is meant, start it with \
         `--set {ONE_NODE}=1`, or add:\n    {}=1",
        spelled_like(cause, VOTERS),
        spelled_like(cause, ONE_NODE),
    );
    Some(ConfigError::Refused { place: cause.place.clone(), reason })
}

/// The name of a property where `other` was set.
fn spelled_like(other: &Given, name: &str) -> String {
    let prefix = ["KAFKA_CFG_", "KAFKA_", "HELIX_"].into_iter().find(|it| other.place.starts_with(it));
    match prefix.filter(|_| other.source == Source::Environment) {
        Some(prefix) => format!("{prefix}{}", name.replace('.', "_").to_ascii_uppercase()),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::{ServerConfig, parse_assignment, resolve};

    fn node(directory: &Path, settings: &str) -> Result<ServerConfig, String> {
        let given = settings.split(' ').map(|it| parse_assignment(it).unwrap());
        resolve(given.chain([Given::by_set("log.dirs", directory.to_str().unwrap())]).collect())
            .map_err(|errors| errors.to_string())
    }

    fn warns(config: &ServerConfig, text: &str) -> bool {
        config.provenance.notes.iter().any(|it| it.is_warning && it.text.contains(text))
    }

    #[test]
    fn only_a_node_with_data_reads_a_capital_m_as_minutes() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["log.retention.ms", "log.roll.hours", "log.cleaner.delete.retention.ms"] {
            assert!(node(directory.path(), &format!("{name}=60M")).unwrap_err().contains("60min, or 1800d"));
        }
        std::fs::write(directory.path().join(primary_dir::OF_HELIX), "").unwrap();
        let config = node(directory.path(), "log.retention.ms=6M").unwrap();
        assert_eq!(config.broker.retention_ms(), 360_000);
        assert!(warns(&config, "minutes or months"));
    }

    #[test]
    fn a_new_broker_of_a_larger_cluster_starts_alone_only_if_told_so() {
        let directory = tempfile::tempdir().unwrap();
        let node = |settings: &str| node(directory.path(), settings);
        for cause in ["zookeeper.connect=zk:2181", "process.roles=broker"] {
            let refusal = node(&format!("{cause} broker.id=4 {ONE_NODE}=3")).unwrap_err();
            assert!(refusal.contains("controller.quorum.voters=4@HOST"), "{refusal}");
            for cure in [&*format!("{ONE_NODE}=1"), "peers=1@a:1", &format!("{VOTERS}=1@a:1,2@b:1,3@c:1")] {
                node(&format!("{cause} {cure}")).unwrap();
            }
        }
        let place = "KAFKA_ZOOKEEPER_CONNECT".to_owned();
        let variable =
            [Given { source: Source::Environment, place, ..Given::by_set("zookeeper.connect", "zk") }];
        assert!(check(&variable, false).1[0].to_string().contains("KAFKA_CONTROLLER_QUORUM_VOTERS=1@"));
        assert!(check(&variable, true).1.is_empty());
        std::fs::write(directory.path().join(primary_dir::OF_HELIX), "").unwrap();
        assert!(warns(&node("zookeeper.connect=zk:2181").unwrap(), "a cluster of its own"));
    }
}
