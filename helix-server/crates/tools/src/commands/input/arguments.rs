//! Parses arguments that several commands have.

use clap::ArgGroup;
use helix_platform::config::value::units;
use helix_platform::security::login::scram::ScramHash;

/// Arguments of which at least one must be given.
pub(crate) fn at_least_one<const N: usize>(name: &'static str, arguments: [&'static str; N]) -> ArgGroup {
    ArgGroup::new(name).args(arguments).multiple(true).required(true)
}

/// Reads `NAME=VALUE`.
pub(crate) fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    if name.trim().is_empty() {
        return Err("the name is missing: write NAME=VALUE");
    }
    Ok((name.trim().to_owned(), value.to_owned()))
}

/// Reads a configuration as `NAME=VALUE`. A duration or size such as `7d` becomes a number.
pub(crate) fn configuration(text: &str) -> Result<(String, String), String> {
    let (name, value) = assignment(text)?;
    units::plain_value(&name, &value).map(|value| (name, value))
}

/// Reads `TOPIC`, or `TOPIC:0,2` for two of its partitions.
pub(crate) fn topic_partitions(text: &str) -> Result<(String, Vec<i32>), String> {
    let Some((name, partitions)) = text.split_once(':') else { return Ok((text.to_owned(), Vec::new())) };
    let partitions = partitions.split(',').map(str::parse).collect::<Result<_, _>>();
    Ok((name.to_owned(), partitions.map_err(|_| "write TOPIC, or TOPIC:0,2 for two of its partitions")?))
}

/// Reads the name of a SCRAM mechanism.
pub fn scram_hash(name: &str) -> Result<ScramHash, &'static str> {
    let found = ScramHash::ALL.into_iter().find(|hash| hash.mechanism() == name);
    found.ok_or("it must be SCRAM-SHA-256 or SCRAM-SHA-512")
}
