//! Decides whether the variables of Kafka's images count, and finds the volume that was mounted for Kafka.

use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use super::environment::Found;
use super::given::{Given, Source};
use super::{file, kafka_variables, restrictions};
use crate::config::error::ConfigError;
use crate::config::log_dirs::primary_dir::OF_HELIX;
use crate::config::note::Note;

/// A file in a data directory that began with such variables. Others keep the settings that they have had.
pub const MARK: &str = "kafka-variables";
/// Kafka's directories have this file.
const OF_KAFKA: &str = "meta.properties";
const USUAL_PLACES: [&str; 4] =
    ["/var/lib/kafka/data", "/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs"];
/// Mounts that are not meant for Kafka's data.
const GENERAL: [&str; 4] = ["/", "/tmp", "/var", "/var/lib"];
const CONFIG_FILES: [&str; 2] =
    ["/mnt/shared/config/server.properties", "/bitnami/kafka/config/server.properties"];
/// Kafka's own places. A file there may be a leftover of an installation, so only its restrictions matter.
const INSTALLED_FILES: [&str; 2] =
    ["/opt/bitnami/kafka/config/server.properties", "/opt/kafka/config/server.properties"];

fn is_directory(given: &Given) -> bool {
    ["data-dir", "log.dirs", "log.dir"].contains(&&*given.name)
}

fn has(directory: &Given, file: &str) -> bool {
    let mut paths = crate::config::log_dirs::entries(&directory.value).chain([&*directory.value]);
    paths.any(|path| Path::new(path).join(file).exists())
}

/// What the variables add to `given`, and whether they count.
pub(super) fn take(variables: &[(String, String)], given: &[Given], is_dev: bool) -> (Found, bool) {
    let own = given.iter().filter(|it| is_directory(it)).max_by_key(|it| (it.source, it.name == "data-dir"));
    let Some((own, of_image)) =
        own.zip(given.iter().find(|it| it.source == Source::Image && is_directory(it)))
    else {
        return (
            ignored(variables, "only the container image reads them: write HELIX_ for KAFKA_ or KAFKA_CFG_"),
            false,
        );
    };
    let mut found = kafka_variables::read(variables, &rustix::system::uname().nodename().to_string_lossy());
    let named = found.given.extract_if(.., |it| is_directory(it)).last();
    let (mounts, is_settled) = (
        mounts(),
        is_dev
            || own.source > Source::File
            || own.value.contains(',')
            || has(own, OF_HELIX)
            || has(of_image, OF_HELIX),
    );
    let directory = if is_settled { own.clone() } else { choose(own, named.as_ref(), &mounts) };
    let is_elsewhere = directory != *own;
    let counts = is_dev || !has(&directory, OF_HELIX) || has(&directory, MARK);
    if !counts {
        found = on_earlier_volume(variables, &found, given, &directory.value);
    } else if let Some(named) = named.as_ref().filter(|it| is_dev || it.value != directory.value) {
        found.notes.push(Note::warning(format!(
            "{}: ignored, because the data goes to {}",
            named.place,
            if is_dev { "a temporary directory" } else { &directory.value }
        )));
    }
    if *of_image == directory
        && !is_dev
        && let Some(place) = USUAL_PLACES.iter().find(|it| is_on_volume(it, &mounts))
    {
        found.notes.push(Note::warning(format!(
            "the volume at {place} stays unused, because the data is in {}: stop the node, and move it",
            directory.value
        )));
    }
    let is_for_kafka = counts && (is_elsewhere || named.is_some() || !found.given.is_empty());
    found.problems.extend(unread_file(given, counts));
    if is_for_kafka && !is_dev {
        found.problems.extend(unfit(&directory));
        found.given.extend(usual_address(given, &found.given));
    }
    found.given.extend(
        is_elsewhere.then(|| Given {
            source: Source::Environment,
            ..directory.renamed("data-dir", &directory.value)
        }),
    );
    (found, is_for_kafka)
}

/// A directory that began without the variables ignores them, unless that would leave the node more open.
fn on_earlier_volume(
    variables: &[(String, String)],
    read: &Found,
    given: &[Given],
    directory: &str,
) -> Found {
    let why = format!(
        "{directory} was set up without them: write HELIX_ for KAFKA_ or KAFKA_CFG_ in all of them, or create the empty file {directory}/{MARK}"
    );
    let restricting = restrictions::among(&read.given, given).into_iter().map(|it| &it.place);
    let mut places = Vec::from_iter(restricting.chain(read.problems.iter().filter_map(|it| match it {
        ConfigError::Refused { place, .. } => Some(place),
        _ => None,
    })));
    places.dedup();
    let refused = places.into_iter().map(|place| ConfigError::Refused {
        place: place.clone(),
        reason: format!(
            "it restricts access, but Kafka's variables are ignored, because {why}. To run without it, remove it"
        ),
    });
    Found { problems: refused.collect(), ..ignored(variables, &why) }
}

fn ignored(variables: &[(String, String)], why: &str) -> Found {
    let names = kafka_variables::meaningful(variables).join(", ");
    Found {
        notes: Vec::from_iter(
            (!names.is_empty()).then(|| Note::warning(format!("{names}: ignored, because {why}"))),
        ),
        ..Found::default()
    }
}

fn mounts() -> Vec<PathBuf> {
    let text = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    text.lines()
        .filter_map(|line| line.split(' ').nth(4))
        .filter(|it| !GENERAL.contains(it))
        .map(|it| it.replace(r"\040", " ").into())
        .collect()
}

fn is_on_volume(path: &str, mounts: &[PathBuf]) -> bool {
    mounts.iter().any(|mount| Path::new(path).starts_with(mount))
}

/// A place that has the node's data, or else a volume. Many files name a directory beside their volume.
fn choose(own: &Given, named: Option<&Given>, mounts: &[PathBuf]) -> Given {
    let named = named.map(|it| it.renamed("data-dir", it.value.split(',').next().unwrap_or_default().trim()));
    let usual = USUAL_PLACES
        .map(|path| Given { place: "a mounted volume".to_owned(), ..own.renamed("data-dir", path) });
    let places =
        || named.iter().chain((own.source == Source::File).then_some(own)).chain(&usual).chain([own]);
    let on_volume = || places().find(|it| is_on_volume(&it.value, mounts));
    places().find(|it| has(it, OF_HELIX)).or_else(on_volume).or(named.as_ref()).unwrap_or(own).clone()
}

fn unfit(directory: &Given) -> Option<ConfigError> {
    let (path, user) = (&directory.value, rustix::process::geteuid().as_raw());
    let existing =
        Path::new(crate::config::log_dirs::entries(path).next()?).ancestors().find(|it| it.exists())?;
    let reason = if has(directory, OF_KAFKA) {
        format!(
            "{path} has Kafka's files, which Helix can't read: mount an empty volume, and copy the topics with `helix-server mirror`"
        )
    } else if access(existing, Access::WRITE_OK | Access::EXEC_OK).is_err() {
        format!("user {user} can't write to {path}: give the volume to that user, with `chown -R {user}`")
    } else {
        return None;
    };
    Some(ConfigError::Refused { place: directory.place.clone(), reason })
}

/// Kafka's images read these by themselves, and they may restrict access.
fn unread_file(given: &[Given], takes_variables: bool) -> Option<ConfigError> {
    let expects_file = takes_variables && given.iter().all(|it| it.source != Source::File);
    let matters =
        |path: &str| (expects_file && CONFIG_FILES.contains(&path)) || may_restrict(path.as_ref(), given);
    let file =
        CONFIG_FILES.into_iter().chain(INSTALLED_FILES).find(|it| Path::new(it).exists() && matters(it))?;
    Some(ConfigError::Refused {
        place: file.to_owned(),
        reason: "Helix reads this file only if HELIX_CONFIG names it".to_owned(),
    })
}

/// A file that can't be read may restrict anything. One that is in force restricts nothing more.
fn may_restrict(path: &Path, given: &[Given]) -> bool {
    let (read, others) = (file::read(path), given.iter().cloned());
    // The operator's own file must not count as a replacement of this one.
    let others =
        others.filter(|it| it.source != Source::File || read.given.iter().any(|own| is_same(own, it)));
    access(path, Access::READ_OK).is_err()
        || !restrictions::among(&read.given, &Vec::from_iter(others)).is_empty()
}

fn is_same(one: &Given, other: &Given) -> bool {
    (&one.name, &one.value) == (&other.name, &other.value)
}

/// As in Apache Kafka's image.
fn usual_address(given: &[Given], more: &[Given]) -> Option<Given> {
    let is_set = given.iter().chain(more).any(|it| {
        it.source != Source::Image
            && ["listen", "advertise", "listeners", "advertised.listeners"].contains(&&*it.name)
    });
    let listen = given.iter().find(|it| it.name == "listen").filter(|_| !is_set)?;
    Some(listen.renamed("advertise", format!("localhost:{}", listen.value.rsplit_once(':')?.1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_is_in_force_or_harmless_may_stay_unread() {
        let folder = tempfile::tempdir().unwrap();
        let written = |name: &str, text: &str| {
            std::fs::write(folder.path().join(name), text).unwrap();
            folder.path().join(name)
        };
        let strict = written("strict.properties", "max.connections.per.ip=5");
        let other = file::read(&written("other.properties", "max.connections.per.ip=500")).given;
        assert!(may_restrict(&strict, &[]) && may_restrict(&strict, &other));
        assert!(may_restrict(&folder.path().join("unreadable.properties"), &[]));
        assert!(!may_restrict(&strict, &file::read(&strict).given));
        assert!(!may_restrict(&written("harmless.properties", "num.partitions=3"), &other));
    }

    #[test]
    fn data_goes_to_a_volume_even_if_a_variable_names_another_place() {
        let own = Given { source: Source::Image, ..Given::by_flag("data-dir", "/own") };
        for (named, mount, expected) in [
            (None, "/bitnami", "/bitnami/kafka/data"),
            (Some("/beside"), "/var/lib/kafka/data", "/var/lib/kafka/data"),
            (Some("/volume/a,/volume/b"), "/volume", "/volume/a"),
            (Some("/beside"), "/etc/hosts", "/own"),
        ] {
            assert_eq!(
                choose(
                    &own,
                    named.map(|it| Given::by_set("log.dirs", it)).as_ref(),
                    &["/own".into(), mount.into()]
                )
                .value,
                expected
            );
        }
    }
}
