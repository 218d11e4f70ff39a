//! Keeps the state file up to date while the node runs: records which suspect logs were verified or given up,
//! and that the disk has failed, and marks the disk from time to time.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::durable::log_dirs::directories::DirChange;
use helix_platform::durable::state::file::{StateFile, WriteStateError};
use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_platform::env::{Env, Job, Task};
use helix_platform::ops::fatal::Fatal;
use helix_replication::cluster::ClusterLink;
use helix_replication::log_dirs::{DirUpdate, LogDirs};
use helix_replication::peers::codec::control::ControlMessage;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};
use tracing::{info, warn};

use crate::node::parts::Parts;

/// Most updates that one write records.
const MAX_AT_ONCE: usize = 10_000;
/// Pause before another attempt to record updates after the disk was full.
const RETRY: Duration = Duration::from_secs(1);

/// Time between two marks on the disk, while something is written.
const MARK_INTERVAL: Duration = Duration::from_secs(10);

/// Marks the disk and tells the other nodes, so that they recognise an older copy of it.
pub(crate) struct Marker {
    pub(crate) dirs: Arc<LogDirs>,
    pub(crate) cluster: ClusterLink,
    /// Whether the cluster has accepted this process. A refused copy must not catch up with its marks.
    pub(crate) is_accepted: helix_platform::watch::Receiver<bool>,
}

impl Marker {
    pub(crate) fn start(
        self,
        parts: &Parts,
        state: StateFile,
        updates: mpsc::UnboundedReceiver<SuspectLogUpdate>,
        of_dirs: mpsc::UnboundedReceiver<DirUpdate>,
    ) -> Task<StateFile> {
        let keeping = run(state, updates, of_dirs, self, parts.env.clone(), parts.fatal.clone());
        parts.env.start_job(Job::StateFile, keeping)
    }

    /// How much has been written since the start. Without new records, a copy lacks nothing.
    fn written(&self) -> u64 {
        self.dirs.stats().frames
    }

    async fn mark(&self, state: StateFile, env: &Env) -> (StateFile, Result<(), WriteStateError>) {
        let (state, marked) = change(state, env, StateFile::leave_mark).await;
        let result = match marked {
            Ok(mark) => {
                self.cluster.broadcast(&ControlMessage::Marked { mark });
                Ok(())
            }
            // The next one will do.
            Err(error) if error.is_out_of_space() => Ok(()),
            Err(error) => Err(error),
        };
        (state, result)
    }
}

/// What to record next.
enum Next {
    Updates(usize),
    Directories,
    DiskFailed,
    Mark,
}

/// Records updates until all shards have ended, and then returns the state file.
async fn run(
    mut state: StateFile,
    mut updates: mpsc::UnboundedReceiver<SuspectLogUpdate>,
    mut of_dirs: mpsc::UnboundedReceiver<DirUpdate>,
    marker: Marker,
    env: Env,
    fatal: Fatal,
) -> StateFile {
    let mut marks = tokio::time::interval_at(Instant::now() + MARK_INTERVAL, MARK_INTERVAL);
    marks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut marked_at = 0;
    let (mut batch, mut dir_batch) = (Vec::new(), Vec::new());
    let mut failure_recorded = false;
    loop {
        let next = tokio::select! {
            biased;
            () = fatal.disk_failed(), if !failure_recorded => Next::DiskFailed,
            received = updates.recv_many(&mut batch, MAX_AT_ONCE) => Next::Updates(received),
            // Second, so that no earlier verification follows the loss of a log.
            1.. = of_dirs.recv_many(&mut dir_batch, MAX_AT_ONCE) => Next::Directories,
            _ = marks.tick() => Next::Mark,
        };
        let result;
        match next {
            Next::Updates(0) => return state,
            Next::Mark => {
                let written = marker.written();
                if written == marked_at || failure_recorded || !marker.is_accepted.get() {
                    continue;
                }
                marked_at = written;
                (state, result) = marker.mark(state, &env).await;
            }
            Next::Updates(_) => {
                (state, result) = record(state, &mut batch, &mut updates, &env).await;
            }
            Next::Directories => {
                (state, result) = record_directories(state, &mut dir_batch, &updates, &env).await;
            }
            Next::DiskFailed => {
                failure_recorded = true;
                (state, result) = change(state, &env, StateFile::mark_disk_failed).await;
            }
        }
        if let Err(error) = result {
            fatal.report(error.to_string());
        }
    }
}

/// Records a batch. While the disk has no space for it, this batch and later ones wait. Once the shards have
/// ended, nothing depends on the batch any more, and a full disk is an error.
async fn record(
    mut state: StateFile,
    batch: &mut Vec<SuspectLogUpdate>,
    updates: &mut mpsc::UnboundedReceiver<SuspectLogUpdate>,
    env: &Env,
) -> (StateFile, Result<(), WriteStateError>) {
    let was_suspect = |group: &_| state.state().recovering.contains(*group);
    let verified =
        batch.iter().filter(|it| matches!(it, SuspectLogUpdate::Verified(group) if was_suspect(group)));
    let verified = verified.count();
    loop {
        let mut recorded = std::mem::take(batch);
        let result;
        (state, (*batch, result)) = change(state, env, move |state| {
            let result = state.record(&mut recorded);
            (recorded, result)
        })
        .await;
        match &result {
            Err(error) if error.is_out_of_space() && !updates.is_closed() => {
                warn!(%error, "no space to record the state of suspect logs, trying again");
                tokio::time::sleep(RETRY).await;
                continue;
            }
            Ok(()) if verified > 0 => info!(count = verified, "replicas are sound again"),
            _ => {}
        }
        batch.clear();
        return (state, result);
    }
}

/// Records a batch of changes to the directories, and waits for space if need be. The failure of a directory
/// can't wait: a crash would leave that directory trusted.
async fn record_directories(
    mut state: StateFile,
    batch: &mut Vec<DirUpdate>,
    updates: &mpsc::UnboundedReceiver<SuspectLogUpdate>,
    env: &Env,
) -> (StateFile, Result<(), WriteStateError>) {
    let (changes, waiting): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
    let may_wait = !changes.iter().any(|it| matches!(it, DirChange::Failed(_)));
    loop {
        let changes = changes.clone();
        let result;
        (state, result) = change(state, env, move |state| state.record_directories(&changes)).await;
        if result.is_ok() {
            waiting.into_iter().for_each(|recorded| recorded());
        } else if result.as_ref().is_err_and(WriteStateError::is_out_of_space)
            && may_wait
            && !updates.is_closed()
        {
            warn!("no space to record the directories of replicas, trying again");
            tokio::time::sleep(RETRY).await;
            continue;
        }
        return (state, result);
    }
}

/// Changes the state file on a thread that may wait for the disk.
async fn change<T: Send + 'static>(
    mut state: StateFile,
    env: &Env,
    change: impl FnOnce(&mut StateFile) -> T + Send + 'static,
) -> (StateFile, T) {
    let changed = env.spawn_blocking(move || {
        let result = change(&mut state);
        (state, result)
    });
    match changed.await {
        Ok(changed) => changed,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}
