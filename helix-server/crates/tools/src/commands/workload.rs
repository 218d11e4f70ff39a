//! `workload`: the load generator. It is a program of its own, so that brokers don't carry its libraries.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use super::failure::Failure;

const PROGRAM: &str = "helix-workload";

/// Becomes the load generator. It returns only if that fails.
#[must_use]
pub fn replace_process(arguments: &[OsString]) -> Failure {
    let beside = std::env::current_exe().map(|own| own.with_file_name(PROGRAM));
    // Otherwise the system looks for it on the PATH.
    let program = beside.ok().filter(|path| path.is_file()).unwrap_or_else(|| PathBuf::from(PROGRAM));
    let error = Command::new(&program).args(arguments).exec();
    Failure::new(match error.kind() {
        ErrorKind::NotFound => format!(
            "{PROGRAM} is not installed: run `cargo install --locked --path helix-workload` in a clone of Helix"
        ),
        _ => format!("can't run {}: {error}", program.display()),
    })
}
