//! Matches what is at the paths of `log.dirs` with the directories that the node had. Pure.
//!
//! A directory that is missing, swapped or old must never count as an empty log: its replicas would vote.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use helix_raft::{ReplicaId, planted};

use super::directories::{DirId, Directories};
use super::secondary::Found;

/// A directory that the node starts without.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offline {
    pub(crate) id: DirId,
    pub(crate) path: PathBuf,
    pub(crate) reason: String,
}

impl std::fmt::Display for Offline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (id {}) is offline: {}", self.path.display(), self.id, self.reason)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Matched {
    pub(crate) present: BTreeMap<DirId, PathBuf>,
    pub(crate) new: Vec<PathBuf>,
    pub(crate) offline: Vec<Offline>,
    /// They leave the list for good.
    pub(crate) retired: Vec<DirId>,
}

/// `known` is `None` if the primary is blank. `lost` are the ids that the operator has given up.
pub(crate) fn matched(
    known: Option<&(ReplicaId, Directories)>,
    found: &[(PathBuf, Found)],
    lost: &[u32],
) -> Result<Matched, String> {
    let (mut all, mut vacant, mut seen) = (Matched::default(), Vec::new(), BTreeMap::new());
    for (path, found) in found {
        let refused = |why: String| format!("{} {why}", path.display());
        match *found {
            Found::Secondary { id, replica, mark } => {
                if let Some(first) = seen.insert(id, path) {
                    return Err(refused(format!(
                        "is a copy of {}: list only the newer one",
                        first.display()
                    )));
                }
                match judge(known, (id, replica, mark), lost.contains(&id.0)).map_err(refused)? {
                    Verdict::Current => _ = all.present.insert(id, path.clone()),
                    Verdict::Older => all.offline.push(Offline {
                        id,
                        path: path.clone(),
                        reason: "it is an older copy".to_owned(),
                    }),
                    Verdict::Unused => vacant.push((path, None)),
                }
            }
            Found::Primary => {
                return Err(refused("is the data directory of a node: list only one of those".to_owned()));
            }
            Found::Blank => vacant.push((path, None)),
            Found::Unusable(ref why) => vacant.push((path, Some(why))),
        }
    }
    let (mut missing, none) = (0, Directories::default());
    let directories = known.map_or(&none, |(_, it)| it);
    for (&id, listed) in directories.secondary.iter().filter(|(id, _)| !seen.contains_key(*id)) {
        let (path, is_empty) =
            (Path::new(&listed.path), listed.is_empty || directories.groups_in(id).next().is_none());
        let there = vacant.iter().find(|(it, _)| *it == path);
        if lost.contains(&id.0) || (is_empty && there.is_none()) {
            all.retired.push(id);
            continue;
        }
        missing += 1;
        if missing > vacant.len() {
            return Err(format!(
                "the log directory {} (id {id}) has replicas, but is not in log.dirs: list it again. If its \
                 disk is lost for good, set helix.log.dirs.lost={id}",
                listed.path
            ));
        }
        let reason =
            there.and_then(|it| it.1.cloned()).unwrap_or_else(|| "its files are not there".to_owned());
        all.offline.push(Offline { id, path: path.to_owned(), reason });
    }
    // While one is missing, a blank path may be its mount point.
    for (path, problem) in vacant.into_iter().filter(|_| missing == 0) {
        match problem {
            Some(why) => {
                return Err(format!(
                    "{} can't become a log directory: {why}; list an empty one",
                    path.display()
                ));
            }
            None => all.new.push(path.clone()),
        }
    }
    Ok(all)
}

enum Verdict {
    Current,
    Older,
    /// A crash has kept it from being listed.
    Unused,
}

fn judge(
    known: Option<&(ReplicaId, Directories)>,
    (id, replica, mark): (DirId, ReplicaId, u64),
    is_lost: bool,
) -> Result<Verdict, String> {
    const START_OVER: &str =
        "If that is lost, empty all log directories, and the other nodes fill them again";
    let Some((own, directories)) = known else {
        return Err(format!(
            "is in use, but the node's primary directory is missing: mount and list it. {START_OVER}"
        ));
    };
    match directories.secondary.get(&id) {
        _ if replica != *own => Err("belongs to another node: check the mounts".to_owned()),
        None if mark == 0 => Ok(Verdict::Unused),
        _ if is_lost => Err(format!(
            "is there, but helix.log.dirs.lost has its id {id}: empty it or take it out of log.dirs"
        )),
        None => Err(format!(
            "(id {id}) was given up: empty it or take it out of log.dirs. If it wasn't, the primary \
             directory is an older copy"
        )),
        Some(listed) if mark > listed.mark + 1 && !planted("older-primary-starts") => {
            Err(format!("is newer than the primary directory: mount the current primary. {START_OVER}"))
        }
        Some(listed) if mark < listed.mark && !planted("older-directory-counts") => Ok(Verdict::Older),
        Some(_) => Ok(Verdict::Current),
    }
}

#[cfg(test)]
mod tests {
    use helix_raft::GroupId;

    use super::*;
    use crate::durable::directories::Listed;

    fn own(id: u32, mark: u64) -> Found {
        Found::Secondary { id: DirId(id), replica: ReplicaId(7), mark }
    }

    /// The node had directory 1 at /1 and directory 2 at /2. Only the first has a replica.
    fn outcome(found: &[Found], lost: &[u32]) -> String {
        let secondary = [1, 2]
            .map(|id| (DirId(id), Listed { path: format!("/{id}"), mark: 5, ..Listed::default() }))
            .into();
        let known = (
            ReplicaId(7),
            Directories { secondary, assigned: [(GroupId(1), DirId(1))].into(), ..Directories::default() },
        );
        let found = Vec::from_iter((1..).zip(found).map(|(at, it)| (format!("/{at}").into(), it.clone())));
        matched(Some(&known), &found, lost).map_or_else(
            |refusal| refusal,
            |it| {
                format!(
                    "{:?} +{} ?{} -{}",
                    Vec::from_iter(it.present.values()),
                    it.new.len(),
                    it.offline.len(),
                    it.retired.len()
                )
            },
        )
    }

    #[test]
    fn directories_are_matched_by_their_ids_and_marks() {
        let foreign = Found::Secondary { id: DirId(2), replica: ReplicaId(8), mark: 5 };
        for (found, lost, wanted) in [
            (&[own(2, 5), own(1, 6)][..], &[][..], r#"["/2", "/1"] +0 ?0 -0"#),
            (&[own(1, 5), own(2, 5), Found::Blank, own(9, 0)], &[], "+2 ?0 -0"),
            (&[Found::Blank, own(2, 5), Found::Blank], &[], r#"["/2"] +0 ?1 -0"#),
            (&[own(1, 5), Found::Blank], &[], "+0 ?1 -0"),
            (&[own(1, 4), own(2, 5)], &[], r#"["/2"] +0 ?1 -0"#),
            (&[Found::Blank, own(2, 5)], &[1], "+1 ?0 -1"),
            (&[own(1, 5)], &[], "+0 ?0 -1"),
            (&[own(2, 5)], &[], "is not in log.dirs"),
            (&[own(1, 5)], &[1], "helix.log.dirs.lost has its id"),
            (&[own(1, 7)], &[], "newer than the primary"),
            (&[own(1, 5), own(1, 5)], &[], "is a copy of /1"),
            (&[own(1, 5), foreign], &[], "another node"),
            (&[own(1, 5), own(9, 1)], &[], "was given up"),
            (&[own(1, 5), Found::Primary], &[], "data directory of a node"),
        ] {
            let outcome = outcome(found, lost);
            assert!(outcome.contains(wanted), "{found:?}: {outcome}");
        }
        assert!(
            matched(None, &[("/1".into(), own(1, 5))], &[])
                .unwrap_err()
                .contains("primary directory is missing")
        );
    }
}
