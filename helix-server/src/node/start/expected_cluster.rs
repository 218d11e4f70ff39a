//! Compares the data directory with what the node knows of its cluster from elsewhere: `--cluster-id`, and
//! the file of `--cluster-id-file`. Both outlive the volume, so a blank one doesn't become a new cluster.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::{fs, io};

use helix_platform::config::ServerConfig;
use helix_platform::ids::ClusterId;
use tracing::warn;

use crate::node::NodeError;

/// The file of `--cluster-id-file` and its text, if the node has had a cluster. A file that is there but
/// can't be read counts too.
fn remembered(config: &ServerConfig) -> Option<(&Path, String)> {
    let path = config.cluster_id_file.as_deref().filter(|path| path.exists())?;
    let text = fs::read_to_string(path).map_or_else(|_| "unknown".to_owned(), |it| it.trim().to_owned());
    (!text.is_empty()).then_some((path, text))
}

/// Whether the node may only join a cluster, because it has had one before.
pub(super) fn forbids_founding(config: &ServerConfig) -> bool {
    remembered(config).is_some()
}

/// Why a blank node founds no cluster, and what the operator can do.
pub(super) fn advice_for_blank(config: &ServerConfig) -> Option<String> {
    let (source, cluster, remedy) = match (config.cluster_id, remembered(config)) {
        (Some(cluster), _) => ("--cluster-id".to_owned(), cluster.to_string(), "remove that setting"),
        (None, Some((path, text))) => (path.display().to_string(), text, "delete that file"),
        (None, None) => return None,
    };
    Some(format!(
        "the data directory {} is blank, but {source} says that this node belongs to cluster {cluster}: mount its \
         volume, or let it join the other nodes of --peers. To found a new, empty cluster instead, {remedy} on \
         every node, and restart them",
        config.data_dir.display()
    ))
}

/// Refuses a data directory of another cluster, and a blank one that has no peers to join. `stored` is the
/// cluster of the directory.
pub(super) fn check(config: &ServerConfig, stored: Option<ClusterId>) -> Result<(), NodeError> {
    let problem = match stored {
        Some(stored) => mismatch(config, stored),
        None if config.peers.is_empty() => advice_for_blank(config),
        None => None,
    };
    unfit_file(config).or(problem).map_or(Ok(()), |it| Err(NodeError::UnexpectedDirectory(it)))
}

/// Why `--cluster-id-file` would guard nothing, or would overwrite another file.
fn unfit_file(config: &ServerConfig) -> Option<String> {
    let path = config.cluster_id_file.as_deref()?;
    if let Some(directory) = config.log_dirs().find(|it| resolved(path).starts_with(resolved(it))) {
        return Some(format!(
            "--cluster-id-file {} is inside the data directory {}, so it would be lost with that: choose a file \
             on another volume",
            path.display(),
            directory.display()
        ));
    }
    // `check` may run as a user who can't read the file.
    let is_foreign =
        path.exists() && (!path.is_file() || fs::read(path).is_ok_and(|it| !is_id_or_empty(&it)));
    is_foreign.then(|| {
        format!("--cluster-id-file {} exists, but holds no cluster's id: choose another path", path.display())
    })
}

fn is_id_or_empty(contents: &[u8]) -> bool {
    str::from_utf8(contents.trim_ascii())
        .is_ok_and(|text| text.is_empty() || text.parse::<ClusterId>().is_ok())
}

/// An absolute path without links. Its end need not exist yet.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let below = |known: &Path| Some(known.canonicalize().ok()?.join(path.strip_prefix(known).ok()?));
    let real = path.ancestors().find_map(below);
    real.unwrap_or(path)
}

fn mismatch(config: &ServerConfig, stored: ClusterId) -> Option<String> {
    if let Some(wanted) = config.cluster_id {
        return (wanted != stored).then(|| {
            format!(
                "--cluster-id is {wanted}, but the data directory belongs to cluster {stored}: check both"
            )
        });
    }
    let (path, text) = remembered(config)?;
    let former = text.parse::<ClusterId>().ok().filter(|former| *former != stored)?;
    Some(format!(
        "the data directory {} belongs to cluster {stored}, but {} says that this node belongs to cluster \
         {former}: mount the right volume. If the directory is right, delete that file",
        config.data_dir.display(),
        path.display()
    ))
}

/// Writes the file of `--cluster-id-file`. The node runs without it, because the file only guards later
/// starts.
pub(super) fn remember(config: &ServerConfig, cluster: ClusterId) {
    let Some(path) = &config.cluster_id_file else { return };
    let text = cluster.to_string();
    // A file that can't be read may be another program's.
    if remembered(config).is_none_or(|(_, stored)| stored != text && is_id_or_empty(stored.as_bytes()))
        && let Err(error) = replace(path, &text)
    {
        warn!(
            %error,
            "can't write {}, so a blank data directory could found a new cluster: let this user write to its \
             folder, or change --cluster-id-file",
            path.display()
        );
    }
}

fn replace(path: &Path, line: &str) -> io::Result<()> {
    let (path, temporary) = (std::path::absolute(path)?, path.with_added_extension("new"));
    let mut file = fs::File::create(&temporary)?;
    writeln!(file, "{line}")?;
    file.sync_all()?;
    fs::rename(temporary, &path)?;
    path.parent().map_or(Ok(()), |folder| fs::File::open(folder)?.sync_all())
}
