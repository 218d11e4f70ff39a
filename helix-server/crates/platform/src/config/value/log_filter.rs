//! Parses the filter for log messages.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use super::loggers::SERVER_CRATES;

/// Further crates whose name alone is a valid filter, which logs everything from that crate.
const CRATES: &[&str] = &["axum", "helix_raft", "helix_server", "helix_wal", "hyper", "mio", "tokio"];

/// Parses a filter such as `info` or `info,helix_server::coordinator=debug`.
///
/// # Errors
/// If it is not a valid filter, or matches nothing that could be logged.
pub(crate) fn filter(text: &str) -> Result<EnvFilter, String> {
    let expected = "it must be error, warn, info, debug, trace or off, or have such levels for single modules: \
                    info,helix_server::coordinator=debug";
    if text.trim().is_empty() {
        return Err(expected.to_owned());
    }
    for part in text.split(',').map(str::trim).filter(|part| !part.contains(['=', '[', ':'])) {
        // The library reads any other word as the name of a program, and then would log nothing.
        if part.parse::<LevelFilter>().is_err() && !CRATES.contains(&part) && !SERVER_CRATES.contains(&part) {
            return Err(expected.to_owned());
        }
    }
    EnvFilter::builder().parse(text).map_err(|error| format!("{expected} ({error})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_checked() {
        for valid in [
            "info",
            "WARN",
            "off",
            "info,helix_server::coordinator=debug",
            "helix_wal",
            "helix_api",
            "my_tool=trace",
            "2",
        ] {
            filter(valid).unwrap_or_else(|error| panic!("{valid}: {error}"));
        }
        for invalid in ["inof", "verbose", "helix_server=dbug", "info;debug", ""] {
            assert!(filter(invalid).is_err(), "{invalid}");
        }
    }
}
