//! `helix-server doctor`: checks the machine for a node, and says what to change. It reads local files only.

mod cluster;
mod data_dir;
mod finding;
mod machine;
mod ports;

use std::path::Path;

use helix_platform::config::ServerConfig;
use helix_platform::env::Env;
use helix_tools::commands::failure::Failure;
use helix_tools::commands::output::Output;
use serde_json::Value;

use self::finding::{Finding, Verdict};
use crate::node;

/// Checks the machine for a node with this configuration. Returns whether the node can run well.
///
/// # Errors
/// If standard output can't be written.
pub fn run(config: &ServerConfig, json: bool) -> Result<bool, Failure> {
    let findings = findings(config);
    let mut output = Output::new(json);
    if json {
        output.json(&findings.iter().map(Finding::to_json).collect::<Value>())?;
    } else {
        output.text(&findings.iter().map(Finding::to_string).collect::<String>())?;
    }
    Ok(findings.iter().all(|finding| finding.verdict != Verdict::Problem))
}

fn findings(config: &ServerConfig) -> Vec<Finding> {
    let mut findings: Vec<Finding> = Vec::new();
    let warnings = config.provenance.notes.iter().filter(|note| note.is_warning);
    findings.extend(warnings.map(|note| Finding::warning("configuration", note.text.clone(), "change it")));
    if findings.is_empty() {
        findings.push(Finding::ok("configuration", "valid".to_owned()));
    }
    match node::check_files(&Env::real(), config) {
        Ok(warnings) => findings
            .extend(warnings.into_iter().map(|it| Finding::warning("security", it, "check the truststore"))),
        Err(error) => findings.push(Finding::problem(
            "security",
            error.to_string(),
            "the node does not start with this file",
        )),
    }
    match node::check_last_start(config) {
        Ok(warnings) => {
            findings.extend(
                warnings.into_iter().map(|it| Finding::warning("last start", it, "check the configuration")),
            );
        }
        Err(error) => findings.push(Finding::problem(
            "last start",
            error.to_string(),
            "the node does not start like this",
        )),
    }
    if let Err(error) = node::check_directory(config) {
        findings.push(Finding::problem(
            "data",
            error.to_string(),
            "the node does not start with this directory",
        ));
    }
    if let Err(error) = node::check_store(&Env::real(), config) {
        findings.push(Finding::problem("store", error.to_string(), "tiered topics can't use it until then"));
    }
    findings.extend(cluster::check(config));
    findings.push(machine::open_files(config.broker.max_connections as u64));
    findings.push(machine::memory(config));
    findings.extend(data_dir::check(&config.data_dir, &config.broker));
    findings.extend(data_dir::check_secondary(config));
    let running = data_dir::running_node(&config.data_dir, Path::new("/proc"));
    findings.extend(ports::check(config, running, Path::new("/proc")));
    findings
}
