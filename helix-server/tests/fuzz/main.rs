//! The fuzz targets of the server as ordinary tests: see `docs/development.md`.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

#[path = "../../../helix-wal/tests/fuzz/replay.rs"]
mod replay;
#[macro_use]
#[path = "../support/mod.rs"]
mod support;
#[path = "../../../helix-wal/tests/fuzz/target.rs"]
mod target;
mod targets;

use std::path::Path;

use target::Target;

fn replay(target: &Target) {
    target.replay(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fuzz/corpus")));
}

#[test]
fn client_frames() {
    replay(&targets::client_frames::TARGET);
}

#[test]
fn record_batches() {
    replay(&targets::record_batches::TARGET);
}

#[test]
fn patterns() {
    replay(&targets::patterns::TARGET);
}

#[test]
fn peer_frames() {
    replay(&targets::peer_frames::TARGET);
}

#[test]
fn node_files() {
    replay(&targets::node_files::TARGET);
}

#[test]
fn logins() {
    replay(&targets::logins::TARGET);
}

#[test]
fn credentials() {
    replay(&targets::credentials::TARGET);
}

#[test]
fn coordinator_records() {
    replay(&targets::coordinator_records::TARGET);
}

#[test]
fn responses() {
    replay(&targets::responses::TARGET);
}

#[test]
fn schemas() {
    replay(&targets::schemas::TARGET);
}

#[test]
fn command_input() {
    replay(&targets::command_input::TARGET);
}

#[test]
fn searches() {
    replay(&targets::searches::TARGET);
}

#[test]
fn backups() {
    replay(&targets::backups::TARGET);
}

#[test]
fn registry() {
    replay(&targets::registry::TARGET);
}

#[test]
fn segments() {
    replay(&targets::segments::TARGET);
}

#[test]
fn copies() {
    replay(&targets::copies::TARGET);
}
