//! Checks that the configuration names the directory with this node's data.

use std::path::{Path, PathBuf};
use std::{fs, io};

use helix_platform::config::ServerConfig;
use helix_platform::config::access::jaas_users;
use helix_platform::config::sources::kafka_volume;
use helix_platform::durable::layout::{STATE_FILE, VOTES_FILE, WAL_DIRECTORY};
use helix_platform::durable::log_dirs::directory_match::Offline;
use helix_platform::durable::state::NodeState;
use helix_platform::durable::state::file::StartError;
use helix_platform::durable::state::start::check_owner;
use helix_platform::env::Env;
use helix_platform::ops::reports::recovery_plan::REFUSED_DIRECTORY_ADVICE;
use helix_replication::founding;
use thiserror::Error;

use super::expected_cluster;
use super::storage::OpenStorageError;
use crate::node::NodeError;
use crate::node::log_dirs::secondary_dirs::Survey;

/// Marks the image's directory as one that a configuration file has named itself. Whoever changes that line
/// knows where the data was.
const NAMED_BY_FILE: &str = "named-by-file";

/// The node would start empty, although the container has its data.
#[derive(Debug, Error)]
#[error(
    "the configuration file names the data directory {blank}, which is blank, but {used} holds a node's data: \
     move the data to {blank}, or remove the directory from the file",
    blank = blank.display(), used = used.display()
)]
pub struct DataElsewhere {
    blank: PathBuf,
    used: PathBuf,
}

/// Refuses a blank directory of the file while that of the container image holds data.
pub(super) fn check_image(config: &ServerConfig) -> Result<(), DataElsewhere> {
    // A directory that can't be read is not blank; opening it says what is wrong.
    let has = |directory: &Path, file| directory.join(file).try_exists().unwrap_or(true);
    match &config.image_data_dir {
        Some(used)
            if has(used, STATE_FILE) && !has(used, NAMED_BY_FILE) && !has(&config.data_dir, STATE_FILE) =>
        {
            Err(DataElsewhere { blank: config.data_dir.clone(), used: used.clone() })
        }
        _ => Ok(()),
    }
}

/// Refuses a member of a cluster that has lost its log or its votes. Its disk would count as sound, and could
/// elect a leader that lacks committed records.
pub(super) fn check_complete(directory: &Path) -> Result<(), OpenStorageError> {
    // Opening the directory reports files that can't be read.
    let state = fs::read(directory.join(STATE_FILE)).ok().and_then(|stored| NodeState::decode(&stored).ok());
    // A first start may have ended before it created them.
    if state.is_none_or(|state| state.founding.founded().is_none()) {
        return Ok(());
    }
    let (wal, votes) = (directory.join(WAL_DIRECTORY), directory.join(VOTES_FILE));
    let (what, finding) = if lacks_segments(&wal) {
        ("the log", format!("{} has no segments", wal.display()))
    } else if votes.try_exists().is_ok_and(|exists| !exists) {
        ("the votes", format!("{} is missing", votes.display()))
    } else {
        return Ok(());
    };
    let advice = "mount it or move it back, but don't use an older copy. If it is lost, move the whole data \
                  directory away to start with a blank disk, which gets only what other nodes have";
    let message = format!("{finding}: {advice}. {REFUSED_DIRECTORY_ADVICE}");
    let source = io::Error::new(io::ErrorKind::NotFound, message);
    Err(OpenStorageError::Io { what, source })
}

fn lacks_segments(wal: &Path) -> bool {
    match fs::read_dir(wal) {
        Ok(files) => !files.flatten().any(|file| file.path().extension().is_some_and(|kind| kind == "wal")),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Records that the configuration file names the image's directory, if it does.
pub(super) fn note_choice(config: &ServerConfig) -> io::Result<()> {
    match &config.image_data_dir {
        Some(directory) if *directory == config.data_dir => fs::write(directory.join(NAMED_BY_FILE), ""),
        _ => Ok(()),
    }
}

/// Marks what counts only on a node that began with it. This precedes the state, because a directory that has
/// only the state looks like one of an earlier release.
pub(super) fn note_first_start(config: &ServerConfig) -> io::Result<()> {
    for (name, is_needed) in [
        (kafka_volume::MARK, config.takes_kafka_variables),
        (jaas_users::MARK, config.credentials.jaas_users.need_mark()),
    ] {
        let mark = config.data_dir.join(name);
        if is_needed && !mark.exists() {
            fs::File::create(mark)?;
            fs::File::open(&config.data_dir)?.sync_all()?;
        }
    }
    Ok(())
}

/// Refuses a directory that is not that of the node's cluster, before a start writes into an empty mount
/// point.
pub(crate) fn check_cluster(config: &ServerConfig) -> Result<(), NodeError> {
    let stored = match fs::read(config.data_dir.join(STATE_FILE)).map(|it| NodeState::decode(&it)) {
        Ok(Ok(state)) => state.founding.record().map(|record| record.cluster),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        // Opening the directory reports a state that can't be read.
        _ => return Ok(()),
    };
    expected_cluster::check(config, stored)
}

/// Checks, without changing anything, that the node would accept its data directory. One that this user can't
/// read passes.
///
/// # Errors
/// If it belongs to another node or cluster, its state can't be used, or the data is elsewhere or missing.
pub fn check_directory(config: &ServerConfig) -> Result<(), NodeError> {
    check_image(config).map_err(OpenStorageError::from)?;
    if let Err(source) = check_log_dirs(&Env::real(), config)
        && source.kind() == io::ErrorKind::Other
    {
        return Err(OpenStorageError::Io { what: super::storage::LOG_DIRS, source }.into());
    }
    check_cluster(config)?;
    let Ok(stored) = fs::read(config.data_dir.join(STATE_FILE)) else { return Ok(()) };
    let state = own_state(&stored, config).map_err(OpenStorageError::from)?;
    check_complete(&config.data_dir)?;
    let nodes: Vec<_> = config.peers.iter().map(|peer| peer.node).collect();
    match state.founding.founded().map(|record| founding::check_peers(record, &nodes)) {
        Some(Err(conflict)) => Err(conflict.into()),
        _ => Ok(()),
    }
}

/// Returns the directories that a start would leave offline. Changes nothing.
pub(crate) fn check_log_dirs(env: &Env, config: &ServerConfig) -> io::Result<Vec<Offline>> {
    Ok(Survey::new(env, config).find_unlocked()?.offline)
}

fn own_state(stored: &[u8], config: &ServerConfig) -> Result<NodeState, StartError> {
    let state = NodeState::decode(stored)?;
    check_owner(&state, config.node_id)?;
    Ok(state)
}
