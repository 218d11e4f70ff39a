//! `helix-workload`: load generator and checker for any Kafka-compatible cluster.

mod arguments;
mod commands;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    let arguments = arguments::Arguments::parse();
    // Otherwise a wait for this program's code on a busy disk counts as latency of the brokers. It needs a
    // right that not every user has.
    let _ = rustix::mm::mlockall(rustix::mm::MlockAllFlags::CURRENT);
    match commands::run(arguments.command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("helix-workload: {error}");
            ExitCode::FAILURE
        }
    }
}
