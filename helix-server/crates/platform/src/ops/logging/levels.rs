//! The log levels in force. Clients can change them while the process runs; a restart resets them.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::{EnvFilter, Registry, reload};

use super::AUDIT;
use crate::config::value::log_filter::filter;
use crate::config::value::loggers::{MODULES, loggers_of, targets_of};
use crate::ordered::CollectOrdered;

/// Stands for everything without a level of its own. Kafka's name for it.
pub const ROOT: &str = "root";

/// The loggers that a node lists besides those of [`MODULES`]. Kafka's tools change only those that it lists.
const OTHER_LOGGERS: &[&str] = &[ROOT, "helix_server", AUDIT, "helix_server::node", "helix_wal"];

/// All nodes of a process share its log.
static IN_FORCE: Mutex<InForce> = Mutex::new(InForce { levels: Levels::NONE, log: None });

struct InForce {
    levels: Levels,
    /// `None` if the process doesn't log.
    log: Option<reload::Handle<EnvFilter, Registry>>,
}

/// The layer that filters the log, at first as the configuration says.
pub(super) fn start(text: &str) -> reload::Layer<EnvFilter, Registry> {
    let levels = Levels::parse(text);
    let (layer, log) = reload::Layer::new(levels.filter());
    *IN_FORCE.lock() = InForce { levels, log: Some(log) };
    layer
}

/// The filter for a text such as `info,helix_server::shard=debug`, whichever crates have its modules.
pub fn filter_of(text: &str) -> EnvFilter {
    Levels::parse(text).filter()
}

/// The level of each module, and of `root`.
pub fn all() -> BTreeMap<String, LevelFilter> {
    IN_FORCE.lock().levels.all()
}

/// Changes the levels of these modules. Without a level of its own, a module has that of the module above it.
pub fn change(changes: impl IntoIterator<Item = (String, Option<LevelFilter>)>) {
    let mut in_force = IN_FORCE.lock();
    for (module, level) in changes {
        match level {
            Some(level) => in_force.levels.of_modules.insert(module, level),
            None => in_force.levels.of_modules.remove(&module),
        };
    }
    if let Some(log) = &in_force.log {
        // It fails only after the log has ended.
        let _ = log.reload(in_force.levels.filter());
    }
}

/// The parts of a log filter.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Levels {
    of_modules: BTreeMap<String, LevelFilter>,
    /// Parts about spans, which clients can't change.
    of_spans: Vec<String>,
}

impl Levels {
    const NONE: Self = Self { of_modules: BTreeMap::new(), of_spans: Vec::new() };

    /// Takes a valid filter apart.
    fn parse(text: &str) -> Self {
        let mut levels = Self::NONE;
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            if part.contains('[') {
                levels.of_spans.push(part.to_owned());
                continue;
            }
            let (module, level) = match (part.split_once('='), part.parse()) {
                (Some((module, level)), _) if !level.is_empty() => (module, level.parse().ok()),
                (None, Ok(level)) => (ROOT, Some(level)),
                _ => (part.trim_end_matches('='), None),
            };
            // A module without a level logs everything.
            let level = level.unwrap_or(LevelFilter::TRACE);
            levels.of_modules.extend(loggers_of(module).into_iter().map(|logger| (logger, level)));
        }
        levels
    }

    fn filter(&self) -> EnvFilter {
        let of_modules = self.of_modules.iter().map(|(logger, level)| (logger.as_str(), format!("={level}")));
        let of_spans = self
            .of_spans
            .iter()
            .filter_map(|part| part.split_once('['))
            .map(|(logger, rest)| (logger, format!("[{rest}")));
        let mut text = self.to_string();
        // Of two parts with the same target the later one counts, and a logger sorts after those above it.
        for (logger, rest) in of_modules.chain(of_spans) {
            text.extend(targets_of(logger).into_iter().map(|target| format!(",{target}{rest}")));
        }
        filter(&text).unwrap_or_else(|_| EnvFilter::new("info"))
    }

    fn all(&self) -> BTreeMap<String, LevelFilter> {
        let names = OTHER_LOGGERS.iter().copied().chain(MODULES.iter().map(|(logger, _)| *logger));
        let names = names.chain(self.of_modules.keys().map(String::as_str));
        names.map(|name| (name.to_owned(), self.of(name))).collect_map()
    }

    /// The level in force for a module: that of the longest name with which its own begins.
    fn of(&self, module: &str) -> LevelFilter {
        let above = self.of_modules.iter().filter(|(name, _)| module.starts_with(name.as_str()));
        let nearest = above.max_by_key(|(name, _)| name.len()).map(|(_, level)| level);
        nearest.or_else(|| self.of_modules.get(ROOT)).copied().unwrap_or(LevelFilter::OFF)
    }
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of_modules = self.of_modules.iter().map(|(name, level)| match name.as_str() {
            ROOT => level.to_string(),
            name => format!("{name}={level}"),
        });
        f.write_str(&of_modules.chain(self.of_spans.iter().cloned()).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use tracing_subscriber::filter::Targets;

    use super::*;
    use crate::config::value::loggers::SERVER_CRATES;

    #[test]
    fn a_module_has_the_level_of_the_nearest_one_above_it() {
        let levels = Levels::parse("warn, helix_server::api=debug,helix_server::api::audit=off,helix_wal");
        let of = |name| levels.of(name).to_string();
        assert_eq!(
            (of(ROOT), of("helix_server"), of("helix_server::net")),
            ("warn".into(), "warn".into(), "warn".into())
        );
        assert_eq!(
            (of("helix_server::api"), of("helix_server::api::produce")),
            ("debug".into(), "debug".into())
        );
        assert_eq!((of("helix_server::api::audit"), of("helix_wal::disk")), ("off".into(), "trace".into()));
        assert_eq!(Levels::parse("helix_wal=info").of("helix_server"), LevelFilter::OFF);
    }

    #[test]
    fn a_filter_stays_the_same_when_it_is_taken_apart() {
        for text in ["info", "off", "helix_wal=trace", "helix_server::node=debug,warn", "info,[append]=debug"]
        {
            assert_eq!(Levels::parse(text).to_string(), text);
            assert_eq!(Levels::parse(text).filter().to_string(), filter(text).unwrap().to_string());
        }
    }

    /// Whether something is logged in a file, or in any file of a folder.
    fn logs(path: &Path) -> bool {
        match std::fs::read_dir(path) {
            Ok(mut entries) => entries.any(|entry| logs(&entry.unwrap().path())),
            Err(_) => std::fs::read_to_string(path).is_ok_and(|text| text.contains("tracing::")),
        }
    }

    /// The targets of the top modules that log, in all crates of the server.
    fn logging_modules() -> Vec<String> {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let name = |path: &Path| path.file_stem().unwrap().to_str().unwrap().to_owned();
        let entries = |folder: PathBuf| std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let parts = entries(crates.clone()).map(|part| (format!("helix_{}", name(&part)), part));
        let mut targets = Vec::new();
        for (package, folder) in parts.chain([("helix_server".to_owned(), crates.join(".."))]) {
            assert!(
                package == "helix_server" || SERVER_CRATES.contains(&package.as_str()),
                "add {package} to SERVER_CRATES"
            );
            for module in entries(folder.join("src")).filter(|path| logs(path)).map(|path| name(&path)) {
                let is_root = module == "lib" || module == "main";
                targets.push(if is_root { package.clone() } else { format!("{package}::{module}") });
            }
        }
        targets
    }

    fn shows_debug(text: &str, target: &str) -> bool {
        let in_force: Targets = Levels::parse(text).filter().to_string().parse().unwrap();
        in_force.would_enable(target, &tracing::Level::DEBUG)
    }

    #[test]
    fn every_module_that_logs_has_a_level() {
        let (listed, targets) = (Levels::NONE.all(), logging_modules());
        for target in &targets {
            let [logger] = &loggers_of(target)[..] else { panic!("{target} has several loggers") };
            let logger =
                if logger.starts_with("helix_server::console") { "helix_server::console" } else { logger };
            assert!(listed.contains_key(logger), "add {target} to MODULES");
            assert!(shows_debug(&format!("info,{logger}=debug"), target), "{target}");
            assert!(shows_debug("info,helix_server=debug", target), "{target}");
        }
        assert!(targets.len() > 15, "{targets:?}");
    }

    #[test]
    fn a_logger_changes_its_own_module_alone() {
        for (logger, own) in MODULES {
            for (_, target) in MODULES {
                assert_eq!(
                    shows_debug(&format!("info,{logger}=debug"), target),
                    own == target,
                    "{logger}: {target}"
                );
                assert_eq!(shows_debug(&format!("{logger}=info,helix_server=debug"), target), own != target);
                assert_eq!(
                    shows_debug(&format!("info,{own}=debug"), target),
                    own == target,
                    "{own}: {target}"
                );
            }
        }
        assert!(
            filter_of("helix_server::shard[{group}]=debug")
                .to_string()
                .contains("helix_replication::shard[{group}]")
        );
        assert!(shows_debug("warn,helix_server::api=debug", AUDIT));
        assert!(!shows_debug("warn,helix_server::api::audit=debug", "helix_api::handlers::produce"));
    }
}
