//! The configuration of `--dev`: a small, empty node for the tests of applications.

use std::path::Path;

use super::given::{Given, Source};
use crate::config::access::listeners::ListenerConfig;
use crate::config::error::ConfigError;
use crate::config::settings::{REGISTRY_LISTEN, ServerConfig};
use crate::config::value::address::HostPort;
use crate::ordered::OrderBy;

const FLAG: &str = "--dev";
const LOOPBACK: &str = "127.0.0.1";
const DEFAULTS: [(&str, &str); 9] = [
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.share.assignment.interval.ms", "0"),
    ("helix.disk.reserve.bytes", "4MiB"),
    ("helix.wal.segment.bytes", "1MiB"),
    ("log-level", "warn"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("write-durability", "replication-only"),
];

impl ServerConfig {
    /// Whether the node runs with `--dev`.
    pub fn is_dev(&self) -> bool {
        self.provenance.places.get("data-dir").is_some_and(|place| place == FLAG)
    }
}

/// The settings of a node that is meant to keep its data.
pub(super) fn refusals(given: &[Given]) -> impl Iterator<Item = ConfigError> {
    let reason =
        "--dev runs a single node in a temporary directory, which it deletes: remove this setting, or --dev";
    given
        .iter()
        .filter(|it| {
            it.source != Source::Image && ["data-dir", "peers", "join", "cluster-id"].contains(&&*it.name)
        })
        .map(|it| ConfigError::Refused { place: it.place.clone(), reason: reason.to_owned() })
}

/// They override those of the container image, and nothing else. `given` is in ascending order of precedence.
pub(super) fn add_defaults(given: &mut Vec<Given>, listener: Option<&ListenerConfig>, directory: &Path) {
    let by_flag = || given.iter().rfind(|it| it.name == "listen")?.value.parse().ok();
    let listen =
        listener.map(|it| it.listen.clone()).or_else(by_flag).unwrap_or(HostPort::new(LOOPBACK, 9092));
    let beside = |port| HostPort::new(&listen.host, if listen.port == 0 { 0 } else { port }).to_string();
    let mut defaults = vec![
        ("data-dir", directory.display().to_string()),
        ("http-listen", beside(9644)),
        (REGISTRY_LISTEN, beside(8081)),
    ];
    if listener.is_none() && listen.is_unspecified() {
        defaults.push(("advertise", HostPort::new(LOOPBACK, listen.port).to_string()));
    }
    defaults.extend(DEFAULTS.map(|(name, value)| (name, value.to_owned())));
    let default = |(name, value): (&str, _)| Given {
        source: Source::Image,
        name: name.to_owned(),
        value,
        place: FLAG.to_owned(),
    };
    given.extend(defaults.into_iter().map(default));
    given.order_by_key(|it| it.source);
}
