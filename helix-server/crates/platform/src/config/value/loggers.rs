//! The names by which operators set log levels. A *logger* is `helix_server::MODULE`, whichever crate has
//! that module, so that a filter outlasts moves of the code. A log line shows its *target*: the module's path
//! in its crate.

const SERVER: &str = "helix_server";

/// The crates that the logger `helix_server` covers besides the program's own.
pub(crate) const SERVER_CRATES: &[&str] = &[
    "helix_api",
    "helix_broker",
    "helix_console",
    "helix_kafka",
    "helix_platform",
    "helix_replication",
    "helix_schemas",
    "helix_tools",
];

/// The logger and the target of each module in those crates that logs.
pub(crate) const MODULES: &[(&str, &str)] = &[
    ("helix_server::api", "helix_api::handlers"),
    ("helix_server::broker", "helix_broker::broker"),
    ("helix_server::cluster", "helix_replication::cluster"),
    ("helix_server::config", "helix_platform::config"),
    ("helix_server::console", "helix_console"),
    ("helix_server::controller", "helix_replication::controller"),
    ("helix_server::coordinator", "helix_broker::coordinator"),
    ("helix_server::durable", "helix_platform::durable"),
    ("helix_server::env", "helix_platform::env"),
    ("helix_server::founding", "helix_replication::founding"),
    ("helix_server::net", "helix_api::net"),
    ("helix_server::ops", "helix_platform::ops"),
    ("helix_server::partition", "helix_replication::partition"),
    ("helix_server::peers", "helix_replication::peers"),
    ("helix_server::recovery", "helix_broker::recovery"),
    ("helix_server::security", "helix_platform::security"),
    ("helix_server::shard", "helix_replication::shard"),
    ("helix_server::tier", "helix_replication::tier"),
];

/// The targets that a logger covers besides the one of its own name.
pub(crate) fn targets_of(logger: &str) -> Vec<String> {
    if logger == SERVER {
        return SERVER_CRATES.iter().map(ToString::to_string).collect();
    }
    // As in any filter, a name also covers those that merely begin with it.
    let target_of = |(module, target): &(&str, &str)| match below(logger, module) {
        Some(rest) => Some(format!("{target}{rest}")),
        None => (logger.len() > SERVER.len() && module.starts_with(logger)).then(|| (*target).to_owned()),
    };
    MODULES.iter().filter_map(target_of).collect()
}

/// The loggers that a name in a filter stands for. It may be a target that was copied from the log, or a
/// crate, and may have dots as in Kafka.
pub fn loggers_of(name: &str) -> Vec<String> {
    let name = &name.replace('.', "::");
    let logger_of = |(logger, target): &(&str, &str)| match below(name, target) {
        Some(rest) => Some(format!("{logger}{rest}")),
        None => below(target, name).map(|_| (*logger).to_owned()),
    };
    let loggers = Vec::from_iter(MODULES.iter().filter_map(logger_of));
    if loggers.is_empty() { vec![name.clone()] } else { loggers }
}

/// The rest of a path that is `module`, or lies in it.
fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    path.strip_prefix(module).filter(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loggers_and_targets_translate_into_each_other() {
        for (logger, target) in [
            ("helix_server::shard", "helix_replication::shard"),
            ("helix_server::api::fetch::plan", "helix_api::handlers::fetch::plan"),
            ("helix_server::console", "helix_console"),
        ] {
            assert_eq!(targets_of(logger), [target]);
            assert_eq!(loggers_of(target), [logger]);
        }
        assert_eq!(loggers_of("helix_server.net"), ["helix_server::net"]);
        assert_eq!(loggers_of("helix_api"), ["helix_server::api", "helix_server::net"]);
        assert_eq!(targets_of("helix_server::coord"), ["helix_broker::coordinator"]);
        for unchanged in ["helix_server::node", "helix_server::network", "helix_wal", "helix"] {
            assert!(targets_of(unchanged).is_empty());
            assert_eq!(loggers_of(unchanged), [unchanged]);
        }
    }
}
