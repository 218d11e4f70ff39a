//! Reads the variables of the container images of Apache Kafka, Confluent and Bitnami. Pure.

use super::environment::{Found, KAFKA_PREFIX, names};
use super::given::{Given, Source};
use super::inert;
use crate::config::access::ineffective;
use crate::config::error::ConfigError;
use crate::config::note::Note;
use crate::text_file;

/// Bitnami's names that are no properties.
const ALIASES: [(&str, &str); 4] = [
    ("logs.dirs", "log.dirs"),
    ("max.message.bytes", "message.max.bytes"),
    ("segment.bytes", "log.segment.bytes"),
    ("initial.controllers", VOTERS),
];
const VOTERS: &str = "controller.quorum.voters";
const ADVERTISED: &str = "advertised.listeners";

fn property(variable: &str) -> String {
    let name = match variable.strip_prefix("KAFKA_CFG_") {
        Some(name) => name
            .to_ascii_lowercase()
            .replace('_', ".")
            .replace("sasl.ssl", "sasl_ssl")
            .replace("sasl.plaintext", "sasl_plaintext"),
        None => variable
            .trim_start_matches(KAFKA_PREFIX)
            .to_ascii_lowercase()
            .replace('_', ".")
            .replace("...", "-")
            .replace("..", "_"),
    };
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, meant)| (*meant).to_owned())
}

/// Where Kafka's images look for stores, and for the files with their passwords.
const SECRETS: &str = "/etc/kafka/secrets";

fn read_password(file: &str) -> std::io::Result<String> {
    if file.contains("..") {
        return Err(std::io::ErrorKind::InvalidFilename.into());
    }
    text_file::read_exact(format!("{SECRETS}/{file}").as_ref())
}

fn is_property(name: &str) -> bool {
    (names().any(|it| it == name) && (name.contains('.') || name == "listeners"))
        || ineffective::of(name, "").is_some()
}

/// Whether a name that Helix doesn't know seems to restrict access.
pub(super) fn restricts(name: &str, value: &str) -> bool {
    let is_of_logins =
        name.split('.').any(|it| ["authoriser", "jaas", "password", "passwords", "users"].contains(&it));
    let is_limit = name.contains(".max.connection");
    ((ineffective::is_about(name) || is_of_logins || is_limit)
        && !["none", "plaintext"].iter().any(|it| value.eq_ignore_ascii_case(it)))
        || value.contains("java.security.auth.login.config")
}

/// Those that would mean something in the image.
pub(super) fn meaningful(variables: &[(String, String)]) -> Vec<&str> {
    variables
        .iter()
        .filter(|(name, value)| is_property(&property(name)) || restricts(&property(name), value))
        .map(|(name, _)| name.as_str())
        .collect()
}

pub fn read(variables: &[(String, String)], own_host: &str) -> Found {
    let mut found = Found::default();
    // In Bitnami's image, the shorter name wins.
    let (first, last): (Vec<_>, Vec<_>) =
        variables.iter().partition(|(name, _)| name.starts_with("KAFKA_CFG_"));
    for (place, value) in first.into_iter().chain(last).cloned() {
        let name = property(&place);
        if let Some(store) =
            name.strip_suffix(".filename").filter(|it| ["ssl.keystore", "ssl.truststore"].contains(it))
        {
            found.given.push(Given {
                source: Source::Environment,
                name: format!("{store}.location"),
                value: format!("{SECRETS}/{}", value.trim()),
                place,
            });
        } else if let Some(of) = name.strip_suffix(".credentials").filter(|it| it.starts_with("ssl.")) {
            match read_password(value.trim()) {
                Ok(value) => {
                    let name = format!("{of}.password");
                    found.given.push(Given { source: Source::Environment, name, value, place });
                }
                Err(error) => found.notes.push(Note::warning(format!(
                    "{place}: ignored, because its file in {SECRETS} can't be read: {error}"
                ))),
            }
        } else if is_property(&name) {
            found.given.push(Given {
                source: Source::Environment,
                value: usual(&name, value.trim(), own_host),
                name,
                place,
            });
        } else if restricts(&name, &value) {
            let reason = "Helix lacks this variable, which seems to restrict access: see docs/security.md for its own settings, and remove it".to_owned();
            found.problems.push(ConfigError::Refused { place, reason });
        } else {
            let why = inert::of_others(&name)
                .map_or("Helix has no such setting".to_owned(), |whose| format!("it belongs to {whose}"));
            found.notes.push(Note::warning(format!("{place}: ignored, because {why}")));
        }
    }
    let last = |name| found.given.iter().rfind(|it| it.name == name);
    if let (None, Some(advertised)) = (last("listeners"), last(ADVERTISED)) {
        let everywhere = |text: &str| {
            Some(format!("{}://0.0.0.0:{}", text.split_once("://")?.0, text.rsplit_once(':')?.1))
        };
        let listeners = advertised.renamed("listeners", each(&advertised.value, everywhere));
        found.given.push(Given { source: Source::File, ..listeners });
    }
    found
}

/// A value as a file for Helix would have it.
fn usual(name: &str, value: &str, own_host: &str) -> String {
    match name {
        ADVERTISED => each(value, |it| Some(it.replacen("://:", &format!("://{own_host}:"), 1))),
        // Without the ids of directories.
        VOTERS => each(value, |it| {
            it.rsplit_once(':')
                .filter(|(voter, id)| voter.contains(':') && id.parse::<u16>().is_err())
                .map(|(voter, _)| voter.to_owned())
        }),
        _ => value.to_owned(),
    }
}

/// What can't be changed stays, and gets its error later.
fn each(list: &str, change: impl Fn(&str) -> Option<String>) -> String {
    Vec::from_iter(list.split(',').map(str::trim).map(|it| change(it).unwrap_or_else(|| it.to_owned())))
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_become_properties_as_in_their_images() {
        let variables = [
            ("KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___512_SASL_JAAS_CONFIG", "a"),
            ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "b"),
            ("KAFKA_INITIAL_CONTROLLERS", "0@a:9093:bcde, 1@b:9093"),
            ("KAFKA_ADVERTISED_LISTENERS", "IN://:1,OUT://localhost:2"),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas"),
        ];
        let found = read(&variables.map(|(name, value)| (name.to_owned(), value.to_owned())), "own");
        assert_eq!(
            Vec::from_iter(found.given.iter().map(|it| format!("{}={}", it.name, it.value))),
            [
                "listener.name.sasl_ssl.ssl.client.auth=b",
                "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=a",
                "controller.quorum.voters=0@a:9093,1@b:9093",
                "advertised.listeners=IN://own:1,OUT://localhost:2",
                "listeners=IN://0.0.0.0:1,OUT://0.0.0.0:2"
            ]
        );
        assert_eq!((found.notes.len(), found.problems.len()), (1, 1));
    }
}
