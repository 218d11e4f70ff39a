//! Finds the commit that `--version` names.

use std::process::Command;

/// Names the commit of sources without their repository.
const VARIABLE: &str = "SOURCE_COMMIT";
/// A commit that changes none of these causes no new build.
const SOURCES: [&str; 7] = [
    "src",
    "crates",
    "Cargo.toml",
    "../helix-raft/src",
    "../helix-wal/src",
    "../Cargo.toml",
    "../Cargo.lock",
];

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    for path in SOURCES {
        println!("cargo::rerun-if-changed={path}");
    }
    let commit = std::env::var(VARIABLE).ok().filter(|it| !it.is_empty()).or_else(checked_out);
    println!("cargo::rustc-env=BUILT_FROM={}", commit.as_deref().map_or("unknown commit", str::trim));
}

fn checked_out() -> Option<String> {
    // Without --git-dir, a copy within another repository would get the commit of that one.
    let arguments = ["--git-dir=.git", "describe", "--always", "--abbrev=10", "--dirty", "--exclude=*"];
    let output = Command::new("git").current_dir("..").args(arguments).output().ok()?;
    String::from_utf8(output.stdout).ok().filter(|_| output.status.success())
}
