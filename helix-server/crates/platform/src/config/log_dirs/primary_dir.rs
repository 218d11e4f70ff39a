//! Chooses the primary among the entries of `log.dirs`.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use crate::config::settings::DEFAULT_DATA_DIR;
use crate::config::sources::given::{Given, Source};

pub(crate) const METADATA_LOG_DIR: &str = "metadata.log.dir";
/// Every node's directory has this file.
pub(crate) const OF_HELIX: &str = "state";
/// A secondary directory has these files.
const OF_SECONDARY: [&str; 2] = ["directory", "owner"];
/// A path that takes longer counts as blank. A start refuses a blank primary beside a path that hangs.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);

/// What a path has, in the order in which paths become the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Primary,
    Blank,
    Secondary,
}

/// The primary keeps its role wherever it is listed or mounted. Otherwise a blank directory gets it: the
/// `wanted` one, or the first. Returns its place.
pub(crate) fn choose(directories: &[&str], wanted: Option<&str>) -> usize {
    let absolute = |path| std::path::absolute(path).ok();
    let (roles, wanted) = (roles(directories), wanted.and_then(absolute));
    (0..directories.len())
        .min_by_key(|&place| (roles[place], absolute(directories[place]) != wanted))
        .unwrap_or(0)
}

/// Whether the node has never run: none of the directories that it may use has its files.
pub(crate) fn is_new_node(given: &[Given]) -> bool {
    let last = |name: &str| given.iter().rfind(|it| it.name == name && !it.value.trim().is_empty());
    let (own, of_kafka) = (last("data-dir"), last("log.dirs").or_else(|| last("log.dir")));
    let of_kafka = of_kafka.filter(|it| own.is_none_or(|own| own.source < it.source));
    let mut directories = match of_kafka {
        Some(listed) => Vec::from_iter(super::entries(&listed.value)),
        None => vec![own.map_or(DEFAULT_DATA_DIR, |it| it.value.trim())],
    };
    // The data of a container may still be in the image's directory.
    let of_image = given.iter().filter(|it| it.source == Source::Image && it.name == "data-dir");
    // A list of directories gives way to `data-dir`, wherever that is set.
    directories.extend(of_image.chain(own).map(|it| it.value.trim()));
    roles(&directories).iter().all(|role| *role == Role::Blank)
}

/// Ends as soon as the primary is found, so that no other disk can hold it up.
#[expect(clippy::disallowed_methods, reason = "the configuration is read before a node exists")]
fn roles(directories: &[&str]) -> Vec<Role> {
    let ((done, found), mut roles) = (mpsc::channel(), vec![Role::Blank; directories.len()]);
    for (place, path) in directories.iter().map(PathBuf::from).enumerate() {
        let done = done.clone();
        // A late result has no receiver.
        std::thread::spawn(move || _ = done.send((place, role_of(&path))));
    }
    drop(done);
    while !roles.contains(&Role::Primary)
        && let Ok((place, role)) = found.recv_timeout(RESPONSE_TIMEOUT)
    {
        roles[place] = role;
    }
    roles
}

fn role_of(path: &Path) -> Role {
    if path.join(OF_HELIX).exists() {
        Role::Primary
    } else if OF_SECONDARY.iter().any(|name| path.join(name).exists()) {
        Role::Secondary
    } else {
        Role::Blank
    }
}

#[test]
fn metadata_log_dir_chooses_only_among_blank_directories_of_a_node_without_a_primary() {
    let made = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let paths = made.each_ref().map(|it| it.path().to_str().unwrap());
    let with_slash = format!("{}/", paths[2]);
    let chosen =
        || [None, Some("/elsewhere"), Some(paths[0]), Some(&with_slash)].map(|wanted| choose(&paths, wanted));
    assert_eq!(chosen(), [0, 0, 0, 2]);
    std::fs::write(made[0].path().join("directory"), "").unwrap();
    assert_eq!(chosen(), [1, 1, 1, 2]);
    std::fs::write(made[1].path().join(OF_HELIX), "").unwrap();
    assert_eq!(chosen(), [1; 4]);
}
