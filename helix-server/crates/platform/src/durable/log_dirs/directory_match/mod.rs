//! Matches what is at the paths of `log.dirs` with the directories that the node had. Pure.
//!
//! A directory that is missing, swapped or old must never count as an empty log: its replicas would vote. Each
//! refusal of a directory of this node has a way back that keeps its records.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use helix_raft::planted;

use super::directories::{DirId, Directories, Listed};
use super::secondary::{Found, Known, Label};
use crate::ids::NodeId;

const OLDER: &str = "it is an older copy. If there is no newer one, create the file `accept-loss` in it";

/// A directory that the node runs without.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offline {
    pub id: DirId,
    pub path: PathBuf,
    pub reason: String,
    /// It returns once its disk responds.
    pub hangs: bool,
}

impl Offline {
    pub fn failed(id: DirId, path: &Path, reason: impl Into<String>) -> Self {
        Self { id, path: path.to_owned(), reason: reason.into(), hangs: false }
    }

    pub fn hung(id: DirId, path: &Path) -> Self {
        Self { hangs: true, ..Self::failed(id, path, "it doesn't respond") }
    }
}

impl std::fmt::Display for Offline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (id {}) is offline: {}", self.path.display(), self.id, self.reason)
    }
}

/// How far the logs of a directory can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    Current,
    /// Its last mark is damaged, so its replicas are recovering.
    Unmarked,
    /// The operator accepts an older copy. Its replicas may lack synced entries too.
    Older,
    /// It was given up, or another primary has used it. The state file doesn't say which of its logs count.
    Adopted,
}

/// What the node's configuration says.
#[derive(Clone, Copy, Debug)]
pub struct Settings<'a> {
    pub node: NodeId,
    /// `helix.log.dirs.lost`.
    pub lost: &'a [u32],
    /// `--replace-disk now`.
    pub replaces_disk: bool,
    /// Other nodes have the cluster's metadata.
    pub has_peers: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Matched {
    pub present: BTreeMap<DirId, (PathBuf, Label, Trust)>,
    pub new: Vec<PathBuf>,
    pub offline: Vec<Offline>,
    /// They leave the list.
    pub retired: Vec<DirId>,
}

/// `known` is `None` if the primary is blank.
pub fn matched(
    known: Option<&Known>,
    found: &[(PathBuf, Found)],
    settings: Settings<'_>,
) -> Result<Matched, String> {
    let (mut all, mut vacant, mut seen) = (Matched::default(), Vec::new(), BTreeMap::new());
    for (path, found) in found {
        let refused = |why: String| format!("{} {why}", path.display());
        match *found {
            Found::Secondary(label) => {
                if let Some(first) = seen.insert(label.id, path) {
                    return Err(refused(format!(
                        "is a copy of {}: list only the newer one",
                        first.display()
                    )));
                }
                match judge(known, &label, settings).map_err(refused)? {
                    Some(Trust::Older) if !label.is_accepted => {
                        all.offline.push(Offline::failed(label.id, path, OLDER));
                    }
                    Some(trust) => _ = all.present.insert(label.id, (path.clone(), label, trust)),
                    None => vacant.push((path.as_path(), &Found::Blank)),
                }
            }
            Found::Primary => {
                return Err(refused("is the data directory of a node: list only one of those".to_owned()));
            }
            Found::Blank | Found::Hung | Found::Unusable(_) => vacant.push((path, found)),
        }
    }
    all.check_one_cluster()?;
    let missing = known.map_or(Ok(0), |known| all.add_missing(&known.directories, &vacant, settings.lost))?;
    // While one is missing, a blank path may be its mount point.
    for (path, found) in vacant.into_iter().filter(|_| missing == 0) {
        let why = match found {
            Found::Unusable(why) => why,
            Found::Hung => "it doesn't respond",
            _ => {
                all.new.push(path.to_owned());
                continue;
            }
        };
        return Err(format!("{} can't become a log directory: {why}; list an empty one", path.display()));
    }
    Ok(all)
}

impl Matched {
    /// A blank primary doesn't know its cluster, so only the other directories can tell of a wrong mount.
    fn check_one_cluster(&self) -> Result<(), String> {
        let mut clusters =
            self.present.values().filter_map(|(path, label, _)| Some((path.display(), label.owner?.cluster)));
        let Some((first, cluster)) = clusters.next() else { return Ok(()) };
        clusters.find(|(_, other)| *other != cluster).map_or(Ok(()), |(path, other)| {
            Err(format!("{first} belongs to cluster {cluster}, but {path} to {other}: check the mounts"))
        })
    }

    /// Decides on the listed directories that were not found. Returns how many of them need a vacant path.
    fn add_missing(
        &mut self,
        directories: &Directories,
        vacant: &[(&Path, &Found)],
        lost: &[u32],
    ) -> Result<usize, String> {
        let mut missing = 0;
        for (&id, listed) in &directories.secondary {
            if self.present.contains_key(&id) || self.offline.iter().any(|it| it.id == id) {
                continue;
            }
            let path = Path::new(&listed.path);
            let is_empty = listed.is_empty || directories.groups_in(id).next().is_none();
            let there = vacant.iter().find(|(it, _)| *it == path).map(|(_, found)| found);
            if lost.contains(&id.0) || (is_empty && there.is_none()) {
                self.retired.push(id);
                continue;
            }
            missing += usize::from(!self.is_displaced(directories, listed));
            if missing > vacant.len() {
                return Err(format!(
                    "the log directory {} (id {id}) has replicas, but is not in log.dirs: list it again. If its \
                     disk is lost for good, set helix.log.dirs.lost={id}",
                    listed.path
                ));
            }
            self.offline.push(match there {
                Some(Found::Hung) => Offline::hung(id, path),
                Some(Found::Unusable(why)) => Offline::failed(id, path, why),
                Some(_) => Offline::failed(id, path, "its files are not there"),
                None => {
                    Offline::failed(id, path, "its files are not there, or another disk is mounted over them")
                }
            });
        }
        Ok(missing)
    }

    /// Whether a directory has returned to the path of this one, which had replaced it.
    fn is_displaced(&self, directories: &Directories, listed: &Listed) -> bool {
        self.present.iter().any(|(id, (path, ..))| {
            path == Path::new(&listed.path)
                && directories.secondary.get(id).is_none_or(|it| it.path == listed.path)
        })
    }
}

/// `None` if a crash has kept the directory from being listed and used.
fn judge(known: Option<&Known>, label: &Label, settings: Settings<'_>) -> Result<Option<Trust>, String> {
    let Label { id, mark, .. } = *label;
    let listed = known.and_then(|known| known.directories.secondary.get(&id));
    let own = known.filter(|known| known.replica == label.replica);
    if own.is_none() {
        label.check_origin(settings.node, known.and_then(|known| known.founded.as_ref()))?;
    }
    let is_newer = listed.is_some_and(|listed| mark > listed.mark + 1) && !planted("older-primary-starts");
    match (own, listed) {
        (Some(_), None) if mark == 0 && label.owner.is_none() => Ok(None),
        _ if settings.lost.contains(&id.0) => Err(format!(
            "is there, but helix.log.dirs.lost has its id {id}: take the id out of that setting to use its \
             records, or take the path out of log.dirs"
        )),
        (_, Some(listed)) if !is_newer => Ok(Some(trust_in(label, listed))),
        (Some(_), Some(_)) => Err(format!(
            "is newer than the primary directory: mount the current primary. {}",
            without_primary(settings)
        )),
        (Some(known), None) if known.retired.contains(&id) || label.is_accepted => Ok(Some(Trust::Adopted)),
        (Some(_), None) => Err(format!(
            "(id {id}) is unknown to the primary directory, which may be an older copy. If it was given up \
             instead, create the file `accept-loss` in it to use its records again"
        )),
        (None, _) if settings.replaces_disk && settings.has_peers => Ok(Some(Trust::Adopted)),
        (None, _) if known.is_some() && settings.has_peers => {
            Err("was last used with another primary directory: mount that one, or start with \
             --replace-disk now to use it with this one"
                .to_owned())
        }
        (None, _) => Err(format!(
            "is in use, but the node's primary directory is missing: mount and list it. {}",
            without_primary(settings)
        )),
    }
}

fn trust_in(label: &Label, listed: &Listed) -> Trust {
    if label.mark >= listed.mark || planted("older-directory-counts") {
        Trust::Current
    } else if label.may_have_next_mark && label.mark + 1 == listed.mark {
        Trust::Unmarked
    } else {
        Trust::Older
    }
}

const fn without_primary(settings: Settings<'_>) -> &'static str {
    if settings.has_peers {
        "If that is lost, list an empty directory in its place, and start with --replace-disk now: the node then \
         keeps the records of its other directories"
    } else {
        "Only that has the topics of a single node. If it is lost, keep this directory for `helix-server export`, \
         and start with new ones"
    }
}

#[cfg(test)]
mod tests;
