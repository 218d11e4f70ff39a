//! Sets up logging, and logs how the node was started.

pub mod levels;

use std::io::IsTerminal;

use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt;
use tracing_subscriber::layer::SubscriberExt;

use crate::config::{LogFormat, ServerConfig, effective};

/// The target of the lines about administrative changes. Operators filter by it, so it follows no move of the
/// code.
pub const AUDIT: &str = "helix_server::api::audit";
/// With so many unwritten lines, those who log wait. None is dropped, because some are the audit trail.
const QUEUED_LINES: usize = 8192;

/// Writes log messages to standard error until the result is dropped. A thread of its own does it: on a busy
/// disk one line can take a second.
pub fn start(config: &ServerConfig) -> WorkerGuard {
    let (queue, writing) = NonBlockingBuilder::default()
        .buffered_lines_limit(QUEUED_LINES)
        .lossy(false)
        .thread_name("helix-log")
        .finish(std::io::stderr());
    let filtered = tracing_subscriber::registry().with(levels::start(&config.log_level));
    // This library logs each retry, thousands in an outage. Helix reports the outcome.
    let filtered = filtered.with(filter_fn(|it| !it.target().starts_with("object_store")));
    // In a file, colour codes would get in the way of searches.
    let ansi = std::io::stderr().is_terminal();
    let lines = fmt::layer()
        .with_writer(queue)
        // A lost terminal or a full disk must not cause a panic.
        .log_internal_errors(false);
    // The subscriber's own `init` would also log the records of the crate `log`, in builds with loom.
    let started = match config.log_format {
        LogFormat::Text => tracing::subscriber::set_global_default(filtered.with(lines.with_ansi(ansi))),
        LogFormat::Json => {
            let lines = lines.json().flatten_event(true).with_current_span(false).with_span_list(false);
            tracing::subscriber::set_global_default(filtered.with(lines))
        }
    };
    started.expect("logging starts once");
    writing
}

/// Logs the version, the machine, and everything about the configuration that the operator should know.
pub fn announce(config: &ServerConfig, commit: &str) {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let memory_mib = crate::env::memory::available_bytes() >> 20;
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        commit,
        process = std::process::id(),
        cores,
        memory_mib,
        budget_mib = config.broker.memory_bytes >> 20,
        "helix-server starts"
    );
    let changed: Vec<String> = effective(config)
        .into_iter()
        .filter(|entry| entry.is_changed)
        .map(|entry| format!("{}={}", entry.name, entry.value.unwrap_or_default()))
        .collect();
    if !changed.is_empty() {
        tracing::info!("configuration: {}", changed.join(", "));
    }
    for note in &config.provenance.notes {
        if note.is_warning {
            tracing::warn!("{}", note.text);
        } else {
            tracing::info!("{}", note.text);
        }
    }
}
