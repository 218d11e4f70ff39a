//! `cordoned.log.dirs`: which values a node takes, and whether it has a directory left for new replicas.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::entries;
use crate::config::settings::ServerConfig;

/// The property's name.
pub const CORDONED: &str = "cordoned.log.dirs";
const LOG_DIRS: &str = "log.dirs";
/// What a node's relative paths start from. Java has this name for it.
const WORKING_DIR: &str = "user.dir";
/// The entry that stands for all directories.
pub(super) const ALL: &str = "*";

/// What a node tells the others of its directories.
pub(crate) fn declared(config: &ServerConfig) -> impl Iterator<Item = (String, String)> {
    let dirs = Vec::from_iter(config.log_dirs().map(|path| path.to_string_lossy())).join(",");
    let cordoned = config.broker.cordoned_dirs.0.clone();
    let working_dir =
        config.log_dirs().find(|path| path.is_relative()).and_then(|_| std::env::current_dir().ok());
    let working_dir = working_dir.unwrap_or_default().to_string_lossy().into_owned();
    let values = [(LOG_DIRS, dirs), (CORDONED, cordoned), (WORKING_DIR, working_dir)].into_iter();
    values.filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value))
}

/// The log directories of one node, as it has declared them.
#[derive(Clone, Copy)]
pub struct DeclaredDirs<'a>(pub &'a BTreeMap<String, String>);

impl DeclaredDirs<'_> {
    /// Whether the node takes no new replicas. `altered` overrides the value with which it was started.
    pub fn are_all_cordoned(self, altered: Option<&String>) -> bool {
        let Some(cordoned) = altered.or(self.0.get(CORDONED)) else { return false };
        let is_cordoned = |dir: &PathBuf| entries(cordoned).any(|entry| self.resolve(entry) == *dir);
        entries(cordoned).any(|entry| entry == ALL)
            || self.paths().is_some_and(|dirs| dirs.iter().all(is_cordoned))
    }

    /// Whether the node has this directory. `None` if its release doesn't tell.
    fn has(self, entry: &str) -> Option<bool> {
        Some(self.paths()?.contains(&self.resolve(entry)))
    }

    /// `None` for a node of an earlier release.
    fn paths(self) -> Option<Vec<PathBuf>> {
        Some(entries(self.0.get(LOG_DIRS)?).map(|dir| self.resolve(dir)).collect())
    }

    fn resolve(self, path: &str) -> PathBuf {
        Path::new(self.0.get(WORKING_DIR).map_or("", String::as_str)).join(path)
    }
}

/// Checks the value with which a node starts.
pub fn check_own(config: &ServerConfig) -> Result<(), String> {
    check("", &config.broker.cordoned_dirs.0, &[DeclaredDirs(&declared(config).collect())])
}

/// Checks a new value for these nodes. Entries that are stored already may stay.
pub fn check(before: &str, after: &str, nodes: &[DeclaredDirs<'_>]) -> Result<(), String> {
    let mut added = entries(after).filter(|entry| entries(before).all(|stored| stored != *entry)).peekable();
    if added.peek().is_some() && entries(after).any(|entry| entry == ALL) && entries(after).count() > 1 {
        return Err(format!("{CORDONED} is either {ALL} or a list of paths: leave out one of them"));
    }
    let is_unknown = |entry: &&str| *entry != ALL && nodes.iter().all(|node| node.has(entry) == Some(false));
    let Some(unknown) = added.find(is_unknown) else { return Ok(()) };
    let mut known =
        Vec::from_iter(nodes.iter().filter_map(|node| node.0.get(LOG_DIRS)).flat_map(|it| entries(it)));
    known.sort_unstable();
    known.dedup();
    Err(format!("{unknown:?} in {CORDONED} is no entry of {LOG_DIRS}: choose from {}", known.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(values: &[(&str, &str)]) -> BTreeMap<String, String> {
        values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_node_is_cordoned_once_all_its_directories_are() {
        let two = node(&[(LOG_DIRS, "/a,/b")]);
        let started_so = node(&[(LOG_DIRS, "/a"), (CORDONED, "/a")]);
        let earlier_release = node(&[]);
        let relative = node(&[(LOG_DIRS, "./data"), (WORKING_DIR, "/srv")]);
        for (declared, altered, expected) in [
            (&two, None, false),
            (&two, Some("/a"), false),
            (&two, Some("/b/,/a"), true),
            (&two, Some("*"), true),
            (&relative, Some("data"), true),
            (&relative, Some("/srv/data"), true),
            (&relative, Some("/data"), false),
            (&started_so, None, true),
            (&started_so, Some(""), false),
            (&earlier_release, Some("/a"), false),
            (&earlier_release, Some("*"), true),
        ] {
            let found = DeclaredDirs(declared).are_all_cordoned(altered.map(str::to_owned).as_ref());
            assert_eq!(found, expected, "{declared:?} with {altered:?}");
        }
    }

    #[test]
    fn a_new_entry_must_be_a_directory_of_one_of_the_nodes() {
        let (first, second, earlier_release) =
            (node(&[(LOG_DIRS, "/a,/b")]), node(&[(LOG_DIRS, "/c")]), node(&[]));
        for (before, after, nodes, is_valid) in [
            ("", "/b", &[&first][..], true),
            ("", "*", &[&first], true),
            ("/a", "", &[&first], true),
            ("", "/c", &[&first], false),
            ("", "*,/a", &[&first], false),
            ("/gone,/a", "/gone", &[&first], true),
            ("", "/c", &[&first, &second], true),
            ("", "/d", &[&first, &second], false),
            ("", "/d", &[&first, &earlier_release], true),
        ] {
            let verdict = check(before, after, &Vec::from_iter(nodes.iter().map(|it| DeclaredDirs(it))));
            assert_eq!(verdict.is_ok(), is_valid, "{before} to {after}: {verdict:?}");
        }
    }
}
