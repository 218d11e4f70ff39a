//! Reads settings from environment variables: `HELIX_` and the name in capitals, with `_` for `.` and `-`.

use std::collections::HashMap;
use std::ffi::OsString;

use super::given::Source;
use super::{inert, kafka_variables, restrictions, suggest, translate};
use crate::config::access::ineffective;
use crate::config::topic::defaults;
use crate::config::{ConfigError, Given, Note, PROPERTIES, SETTINGS};
use crate::ordered::OrderBy;

const PREFIX: &str = "HELIX_";
pub(super) const KAFKA_PREFIX: &str = "KAFKA_";
/// The variable of `--dev`.
const DEV: &str = "HELIX_DEV";
/// The variable of `--config`, which [`read`] leaves to the caller.
const CONFIG_FILE: &str = "HELIX_CONFIG";
/// The variables of the container image and of the other packages, and their settings. Every other source
/// overrides them.
const OF_IMAGE: [(&str, &str); 5] = [
    (IMAGE_DATA_DIR, "data-dir"),
    ("HELIX_IMAGE_LISTEN", "listen"),
    ("HELIX_IMAGE_HTTP_LISTEN", "http-listen"),
    ("HELIX_PACKAGE_CLUSTER_ID_FILE", "cluster-id-file"),
    ("HELIX_PACKAGE_STOP_WAIT_MS", "helix.stop.wait.ms"),
];
/// The variable with the data directory of the container image.
pub const IMAGE_DATA_DIR: &str = "HELIX_IMAGE_DATA_DIR";
/// The usual variable of Rust programs for the log filter.
const LOG_FILTER: &str = "RUST_LOG";

/// The settings in the environment.
#[derive(Debug, Default)]
pub struct Found {
    pub(super) is_dev: bool,
    /// The variables for Kafka's images, with their values.
    pub(super) of_kafka: Vec<(String, String)>,
    pub(super) config_file: Option<String>,
    pub(super) given: Vec<Given>,
    pub(super) notes: Vec<Note>,
    pub(super) problems: Vec<ConfigError>,
}

/// The name of the variable for a setting or property.
pub(super) fn variable(name: &str) -> String {
    format!("{PREFIX}{}", without_prefix(name).replace(['.', '-'], "_").to_ascii_uppercase())
}

fn without_prefix(name: &str) -> &str {
    name.strip_prefix("helix.").unwrap_or(name)
}

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    let settings = SETTINGS.iter().map(|setting| setting.name);
    let properties = PROPERTIES.iter().map(|property| property.name);
    let translated = translate::TRANSLATED.iter().map(|(name, _)| *name);
    let inert = inert::all().map(|(inert, _)| inert.name);
    settings
        .chain(properties)
        .chain(defaults::names())
        .chain(translated)
        .chain(inert)
        .chain(ineffective::names())
        .chain(crate::config::access::credentials::NAMES)
}

pub(super) fn read(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Found {
    let known: HashMap<String, &str> = names().map(|name| (variable(name), name)).collect();
    let mut found = Found::default();
    let mut variables: Vec<(String, String)> = variables
        .into_iter()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.to_string_lossy().into_owned())))
        // Many tools write an empty variable for one that is not set.
        .filter(|(name, value)| {
            (name.starts_with(PREFIX) || name == LOG_FILTER || is_of_kafka(name)) && !value.trim().is_empty()
        })
        .collect();
    // HELIX_LOG_LEVEL comes after RUST_LOG, so that it wins.
    variables.order_by_key(|(name, _)| (name != LOG_FILTER, name.clone()));
    let is_in_image = variables.iter().any(|(name, _)| name == IMAGE_DATA_DIR);
    for (variable, value) in variables {
        let given = |name: &str| Given {
            source: Source::Environment,
            name: name.to_owned(),
            value: value.trim().to_owned(),
            place: variable.clone(),
        };
        if is_of_kafka(&variable) {
            found.of_kafka.extend((!is_of_kubernetes(&variable, &value)).then_some((variable, value)));
        } else if variable == DEV {
            found.read_dev(&value);
        } else if variable == CONFIG_FILE {
            found.config_file = Some(value);
        } else if variable == LOG_FILTER {
            found.given.push(given("log-level"));
        } else if let Some((_, name)) = OF_IMAGE.iter().find(|(known, _)| *known == variable) {
            found.given.push(Given { source: Source::Image, ..given(name) });
        } else if let Some(name) = known.get(&variable) {
            found.given.push(given(name));
        } else if !is_of_kubernetes(&variable, &value) {
            found.unknown(&variable, is_in_image, given);
        }
    }
    found
}

/// In the image, an unknown variable may be one of Kafka's whose prefix was changed.
fn restricts_in_image(unknown: &Given) -> bool {
    let of_bitnami = unknown.name.strip_prefix("cfg.").map(|name| unknown.renamed(name, &unknown.value));
    kafka_variables::restricts(&unknown.name, &unknown.value)
        || of_bitnami.is_some_and(|it| it.name == "listeners" || !restrictions::among(&[it], &[]).is_empty())
}

fn is_of_kafka(variable: &str) -> bool {
    variable.starts_with(KAFKA_PREFIX) || variable == "CLUSTER_ID"
}

impl Found {
    fn read_dev(&mut self, value: &str) {
        match value.trim().to_ascii_lowercase().as_str() {
            "true" | "1" | "yes" => self.is_dev = true,
            "false" | "0" | "no" => {}
            _ => self.problems.push(ConfigError::Refused {
                place: DEV.to_owned(),
                reason: "set it to true or false".to_owned(),
            }),
        }
    }

    fn unknown(&mut self, variable: &str, is_in_image: bool, given: impl Fn(&str) -> Given) {
        let as_name = variable[PREFIX.len()..].replace('_', ".").to_ascii_lowercase();
        if ineffective::of(&as_name, "").is_some() {
            self.given.push(given(&as_name));
        } else if let Some(nearest) = suggest::nearest(&as_name, names().map(without_prefix)) {
            self.problems.push(ConfigError::UnknownVariable {
                variable: variable.to_owned(),
                nearest: self::variable(nearest),
            });
        } else if ineffective::is_about(&as_name) || (is_in_image && restricts_in_image(&given(&as_name))) {
            let reason =
                "unknown setting that seems to restrict access, which Helix never ignores: remove the variable".to_owned();
            self.problems.push(ConfigError::Refused { place: variable.to_owned(), reason });
        } else {
            // Other programs may use such variables too.
            self.notes.push(Note::info(format!("{variable}: unknown setting, ignored")));
        }
    }
}

/// Whether Kubernetes has set this variable. Every pod gets the addresses of services in such variables, and
/// a service may be named "helix".
fn is_of_kubernetes(variable: &str, value: &str) -> bool {
    let is_of_port = || {
        let (_, port) = variable.split_once("_PORT_")?;
        port.split('_').next()?.parse::<u16>().ok()
    };
    variable.ends_with("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || (variable.ends_with("_PORT") && value.contains("://"))
        || is_of_port().is_some()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn found(variables: &[(&str, &str)]) -> Found {
        read(variables.iter().map(|(name, value)| (name.into(), value.into())))
    }

    #[test]
    fn every_name_has_its_own_variable() {
        let all: BTreeSet<&str> = names().collect();
        // `node.id` and `node-id` are the same setting.
        let all: BTreeSet<&str> = all.into_iter().filter(|name| *name != "node.id").collect();
        let variables: BTreeSet<String> = all.iter().map(|name| variable(name)).collect();
        assert_eq!(variables.len(), all.len());
        assert_eq!(variable("helix.wal.segment.bytes"), "HELIX_WAL_SEGMENT_BYTES");
        assert_eq!(variable("data-dir"), "HELIX_DATA_DIR");
        assert!(!all.iter().any(|name| is_of_kubernetes(&variable(name), "tcp://10.0.0.1:9092")));
    }

    #[test]
    fn variables_set_settings() {
        let found = found(&[
            ("PATH", "/bin"),
            ("HELIX_NUM_PARTITIONS", " 3 "),
            ("HELIX_CONFIG", "/etc/helix.toml"),
            ("HELIX_LOG_LEVEL", "debug"),
            ("RUST_LOG", "warn"),
            ("HELIX_RACK", ""),
            ("HELIX_SSL_KEYSTORE_LOCATION", "/x"),
        ]);
        let given: Vec<(&str, &str)> =
            found.given.iter().map(|given| (given.name.as_str(), given.value.as_str())).collect();
        assert_eq!(
            given,
            [
                ("log-level", "warn"),
                ("log-level", "debug"),
                ("num.partitions", "3"),
                ("ssl.keystore.location", "/x")
            ]
        );
        assert_eq!(found.config_file.as_deref(), Some("/etc/helix.toml"));
    }

    #[test]
    fn a_mistyped_variable_is_an_error_and_an_unrelated_one_is_not() {
        let found = found(&[
            ("HELIX_WRITE_DURABILTY", "fsync"),
            ("HELIX_COLOUR", "red"),
            ("HELIX_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("HELIX_SERVICE_HOST", "10.0.0.1"),
            ("HELIX_AUTH_PORT", "tcp://10.0.0.1:9092"),
            ("HELIX_HTTP_PORT", "8080"),
            ("HELIX_TLS_CERT", "/x"),
        ]);
        let problems: Vec<String> = found.problems.iter().map(ToString::to_string).collect();
        assert!(problems[0].starts_with("HELIX_TLS_CERT: unknown setting"), "{problems:?}");
        assert!(problems[1].ends_with("did you mean HELIX_WRITE_DURABILITY?"), "{problems:?}");
        assert_eq!(problems.len(), 2);
        let notes: Vec<&str> = found.notes.iter().map(|note| note.text.as_str()).collect();
        assert!(notes[0].starts_with("HELIX_COLOUR") && notes[1].starts_with("HELIX_HTTP_PORT"), "{notes:?}");
        assert_eq!(notes.len(), 2);
        assert!(found.given.is_empty());
    }
}
