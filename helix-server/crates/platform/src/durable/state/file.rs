//! The state file. Every change is durable before the call that makes it returns.

use std::io;
use std::sync::Arc;

use helix_wal::disk::{Disk, is_out_of_space};
use thiserror::Error;

use super::start::{StartContext, StartDecision, WrongNode, decide};
use super::{DecodeStateError, NodeState, WriteMode};
use crate::durable::founded::{FoundedCluster, Founding};
use crate::durable::layout::STATE_FILE;
use crate::durable::log_dirs::directories::{DirChange, DirId, Directories};
use crate::durable::state::suspect::{Recovering, SuspectLogUpdate};
use crate::durable::whole_file;
use crate::ids::GroupId;
use crate::ops::reports::recovery_plan::REFUSED_DIRECTORY_ADVICE;

const TEMPORARY_FILE: &str = "state.tmp";
/// Lists the suspect logs that may lack synced entries too, unlike after a power failure.
const DAMAGE_FILE: &str = "damaged";

/// Why the state could not be read or updated at the start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The disk failed.
    #[error("can't read the state file: {0}; check the disk and the permissions of the data directory")]
    Read(#[source] io::Error),
    /// The file is damaged, or from a newer version.
    #[error(
        "can't use the state file: {0}; if the file can't be restored, move the data directory away: \
         the node then starts with a blank disk, as a new replica. {REFUSED_DIRECTORY_ADVICE}"
    )]
    Decode(#[from] DecodeStateError),
    /// It belongs to another node.
    #[error(transparent)]
    WrongNode(#[from] WrongNode),
    /// The new state could not be stored.
    #[error(transparent)]
    Write(#[from] WriteStateError),
}

/// Why the state could not be stored. The node must not continue with what depends on it.
#[derive(Debug, Error)]
pub enum WriteStateError {
    /// The disk failed.
    #[error("can't write the state file: {0}; check the disk")]
    Io(#[from] io::Error),
    /// The node has already marked its data as clean.
    #[error("the state file was closed by a clean stop")]
    Stopped,
    /// The disk belongs to another cluster, or the node has accepted another founding record.
    #[error("this disk is already bound to cluster {bound}, it can't join {requested}")]
    BoundElsewhere {
        /// The cluster that it belongs to.
        bound: crate::ids::ClusterId,
        /// The other one.
        requested: crate::ids::ClusterId,
    },
}

impl WriteStateError {
    /// Whether only space was missing. The state on disk is then unchanged, and can be stored later.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Io(error) if is_out_of_space(error))
    }
}

/// Why a change that needs a synced WAL has failed.
#[derive(Debug, Error)]
pub enum SyncedChangeError<E: std::error::Error + 'static> {
    /// The sync of the WAL failed; the state is unchanged.
    #[error("can't sync the log: {0}")]
    Sync(#[source] E),
    /// The state could not be stored.
    #[error(transparent)]
    Write(#[from] WriteStateError),
}

/// Reads the state, applies [`decide`] to it, and stores the result before anything else is written. `judge`
/// adds what follows for the other directories to the same write. It learns whether the stop was clean.
///
/// # Errors
/// If the state can't be read, belongs to another node, or can't be stored. The node must not start then.
pub fn start(
    disk: Arc<dyn Disk>,
    around: &StartContext,
    judge: impl FnOnce(&mut StartDecision, &mut Directories, bool),
) -> Result<Starting, StartError> {
    let previous = read(&*disk).map_err(StartError::Read)?;
    let (previous, directories) = previous.as_deref().map(NodeState::decode_all).transpose()?.unzip();
    let (was_clean, mut directories) =
        (previous.as_ref().is_none_or(|it| it.clean), directories.unwrap_or_default());
    let suspect = previous.as_ref().map(|state| state.recovering.clone()).unwrap_or_default();
    let mut decision = decide(previous, around)?;
    judge(&mut decision, &mut directories, was_clean);
    change_damaged(&*disk, |damaged| damaged.intersect(&suspect)).map_err(WriteStateError::Io)?;
    write(&*disk, &decision.state, &directories).map_err(WriteStateError::Io)?;
    Ok(Starting { disk, decision, directories })
}

/// The state of a node that must not write data yet, because its write mode is not settled.
#[must_use]
pub struct Starting {
    disk: Arc<dyn Disk>,
    decision: StartDecision,
    directories: Directories,
}

impl Starting {
    /// What [`decide`] has decided.
    #[must_use]
    pub const fn decision(&self) -> &StartDecision {
        &self.decision
    }

    pub const fn directories(&self) -> &Directories {
        &self.directories
    }

    /// Stores a change of the directories. The `damaged` groups may lack entries, also synced ones.
    pub fn change_directories(
        &mut self,
        damaged: &[GroupId],
        change: impl FnOnce(&mut Directories),
    ) -> Result<(), WriteStateError> {
        change_directories(&*self.disk, (&mut self.decision.state, &mut self.directories), damaged, change)
    }

    /// Records that any log may lack entries, also synced ones.
    pub fn mark_all_recovering(&mut self) -> Result<(), WriteStateError> {
        change_damaged(&*self.disk, |damaged| *damaged = Recovering::all())?;
        (self.decision.state.recovering, self.decision.writes_intact) = (Recovering::all(), false);
        Ok(write(&*self.disk, &self.decision.state, &self.directories)?)
    }

    /// Records that the WAL can't be opened because the disk failed, so that the disk may lack data from the
    /// page cache.
    ///
    /// # Errors
    /// If the state can't be stored.
    pub fn mark_disk_failed(&self) -> Result<(), WriteStateError> {
        Ok(write(&*self.disk, &after_disk_failure(&self.decision.state), &self.directories)?)
    }

    /// Settles the mode in which data is written from now on. If it differs from the previous one, `sync_wal`
    /// first syncs the existing data, because the guarantees of the new mode apply to that too.
    ///
    /// # Errors
    /// If the sync fails, or the state can't be stored.
    pub fn begin_writing<E: std::error::Error + 'static>(
        self,
        mode: WriteMode,
        sync_wal: impl FnOnce() -> Result<(), E>,
    ) -> Result<StateFile, SyncedChangeError<E>> {
        let Self { disk, directories, decision: StartDecision { mut state, .. } } = self;
        if state.written_in != mode {
            sync_wal().map_err(SyncedChangeError::Sync)?;
            state.written_in = mode;
            write(&*disk, &state, &directories).map_err(WriteStateError::Io)?;
        }
        Ok(StateFile { disk, state, directories, stopped: false })
    }
}

/// The state of a running node. It has one owner. Every method that changes it waits for the disk.
pub struct StateFile {
    disk: Arc<dyn Disk>,
    state: NodeState,
    directories: Directories,
    stopped: bool,
}

impl StateFile {
    /// The stored state.
    #[must_use]
    pub const fn state(&self) -> &NodeState {
        &self.state
    }

    pub const fn directories(&self) -> &Directories {
        &self.directories
    }

    pub fn record_directories(&mut self, changes: &[DirChange]) -> Result<(), WriteStateError> {
        let emptied = changes.iter().filter_map(|change| match change {
            DirChange::Emptied(group, _) if !helix_raft::planted("emptied-is-sound") => Some(*group),
            DirChange::Damaged(group) => Some(*group),
            _ => None,
        });
        for change in changes {
            if let DirChange::OpenedLate(id, _) = change {
                self.distrust_if_failed(*id)?;
            }
        }
        if changes.contains(&DirChange::Probe) {
            write(&*self.disk, &self.state, &self.directories)?;
        }
        let apply = |all: &mut Directories| changes.iter().for_each(|change| all.apply(*change));
        change_directories(
            &*self.disk,
            (&mut self.state, &mut self.directories),
            &Vec::from_iter(emptied),
            apply,
        )
    }

    fn distrust_if_failed(&mut self, id: DirId) -> Result<(), WriteStateError> {
        let has_failed = self.directories.secondary.get(&id).is_some_and(|listed| listed.has_failed);
        let groups = Vec::from_iter(self.directories.groups_in(id).filter(|_| has_failed));
        self.change_recovering(|recovering| recovering.mark(groups))
    }

    /// Binds this disk to a founding record that not every node may have accepted yet.
    ///
    /// # Errors
    /// If it is bound to another one, or the state can't be stored.
    pub fn accept_founding(&mut self, record: &FoundedCluster) -> Result<(), WriteStateError> {
        self.bind(Founding::Accepted(record.clone()))
    }

    /// Records that every founding node has accepted the record: the node now belongs to the cluster.
    ///
    /// # Errors
    /// If it is bound to another one, or the state can't be stored.
    pub fn complete_founding(&mut self, record: &FoundedCluster) -> Result<(), WriteStateError> {
        self.bind(Founding::Founded(record.clone()))
    }

    fn bind(&mut self, founding: Founding) -> Result<(), WriteStateError> {
        self.change(|state| {
            if let (Some(bound), Some(requested)) = (state.founding.record(), founding.record())
                && bound != requested
            {
                let (bound, requested) = (bound.cluster, requested.cluster);
                return Err(WriteStateError::BoundElsewhere { bound, requested });
            }
            if state.founding.founded().is_none() {
                state.founding = founding;
            }
            Ok(())
        })
    }

    /// Marks groups as suspect, because they may have lost entries.
    ///
    /// # Errors
    /// If the state can't be stored.
    pub fn mark_recovering(&mut self, groups: &[GroupId]) -> Result<(), WriteStateError> {
        change_damaged(&*self.disk, |damaged| damaged.mark(groups.iter().copied()))?;
        self.change_recovering(|recovering| recovering.mark(groups.iter().copied()))
    }

    /// Marks groups as sound: their logs were confirmed, or they were just created. If a crash loses this, no
    /// harm is done, so many groups may be collected for one call.
    ///
    /// # Errors
    /// If the state can't be stored.
    #[cfg(test)]
    pub(crate) fn mark_verified(&mut self, groups: &[GroupId]) -> Result<(), WriteStateError> {
        self.change_recovering(|recovering| recovering.mark_verified(groups.iter().copied()))
    }

    /// Records updates in their order, and then notifies their senders.
    ///
    /// # Errors
    /// If the state can't be stored. `updates` is then unchanged, and no sender is notified.
    pub fn record(&mut self, updates: &mut Vec<SuspectLogUpdate>) -> Result<(), WriteStateError> {
        if updates.iter().any(|update| matches!(update, SuspectLogUpdate::Suspect { .. })) {
            let suspect = updates.iter().filter_map(|update| match update {
                SuspectLogUpdate::Suspect { group, .. } => Some(*group),
                _ => None,
            });
            change_damaged(&*self.disk, |damaged| damaged.mark(suspect))?;
        }
        let relaxed = updates.iter().any(|update| matches!(update, SuspectLogUpdate::Relaxed { .. }));
        self.change(|state| {
            state.recovering.apply(updates);
            if relaxed {
                state.written_in = WriteMode::ReplicationOnly;
            }
            Ok(())
        })?;
        updates.drain(..).for_each(SuspectLogUpdate::notify_recorded);
        Ok(())
    }

    /// Records that a write or a sync has failed. The disk may lack data from the page cache, so the next
    /// start must not trust it.
    ///
    /// # Errors
    /// If the state can't be stored.
    pub fn mark_disk_failed(&mut self) -> Result<(), WriteStateError> {
        self.change(|state| {
            *state = after_disk_failure(state);
            Ok(())
        })
    }

    /// Leaves the next mark on the disk, and returns it.
    ///
    /// # Errors
    /// If the state can't be stored.
    pub fn leave_mark(&mut self) -> Result<u64, WriteStateError> {
        self.change(|state| {
            state.mark += 1;
            Ok(())
        })?;
        Ok(self.state.mark)
    }

    fn change_recovering(&mut self, change: impl FnOnce(&mut Recovering)) -> Result<(), WriteStateError> {
        self.change(|state| {
            change(&mut state.recovering);
            Ok(())
        })
    }

    /// Sets the clean mark after `close_wal` has synced and closed the WAL. The state can't change
    /// afterwards.
    ///
    /// # Errors
    /// If the WAL can't be synced (the next start then doesn't trust the page cache), or the state can't be
    /// stored.
    pub fn stop_cleanly<E: std::error::Error + 'static>(
        &mut self,
        close_wal: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), SyncedChangeError<E>> {
        if let Err(error) = close_wal() {
            if let Err(unmarked) = self.mark_disk_failed() {
                tracing::warn!(error = %unmarked, "can't record in the state file that the log is not synced");
            }
            return Err(SyncedChangeError::Sync(error));
        }
        self.change(|state| {
            state.clean = true;
            Ok(())
        })?;
        self.stopped = true;
        Ok(())
    }

    fn change(
        &mut self,
        change: impl FnOnce(&mut NodeState) -> Result<(), WriteStateError>,
    ) -> Result<(), WriteStateError> {
        if self.stopped {
            return Err(WriteStateError::Stopped);
        }
        let mut state = self.state.clone();
        change(&mut state)?;
        if state != self.state {
            write(&*self.disk, &state, &self.directories)?;
            self.state = state;
        }
        Ok(())
    }
}

/// The suspect logs that may lack synced entries; all of them if that is unknown.
pub fn damaged(disk: &dyn Disk) -> Recovering {
    match whole_file::read(disk, DAMAGE_FILE) {
        Ok(None) => Recovering::Nothing,
        Ok(Some(bytes)) => Recovering::decode(&bytes),
        Err(_) => Recovering::all(),
    }
}

fn change_directories(
    disk: &dyn Disk,
    (stored, listed): (&mut NodeState, &mut Directories),
    damaged: &[GroupId],
    change: impl FnOnce(&mut Directories),
) -> Result<(), WriteStateError> {
    let (mut state, mut directories) = (stored.clone(), listed.clone());
    change(&mut directories);
    if !damaged.is_empty() {
        change_damaged(disk, |known| known.mark(damaged.iter().copied()))?;
        state.recovering.mark(damaged.iter().copied());
    }
    if state != *stored || directories != *listed {
        write(disk, &state, &directories)?;
        (*stored, *listed) = (state, directories);
    }
    Ok(())
}

fn change_damaged(disk: &dyn Disk, change: impl FnOnce(&mut Recovering)) -> io::Result<()> {
    let before = damaged(disk);
    let mut now = before.clone();
    change(&mut now);
    match now {
        _ if now == before => Ok(()),
        Recovering::Nothing => disk.remove(DAMAGE_FILE),
        _ => whole_file::replace(disk, DAMAGE_FILE, TEMPORARY_FILE, &now.encode()),
    }
}

fn after_disk_failure(state: &NodeState) -> NodeState {
    NodeState { disk_failed: true, boot: None, ..state.clone() }
}

fn read(disk: &dyn Disk) -> io::Result<Option<Vec<u8>>> {
    whole_file::read(disk, STATE_FILE)
}

fn write(disk: &dyn Disk, state: &NodeState, directories: &Directories) -> io::Result<()> {
    whole_file::replace(disk, STATE_FILE, TEMPORARY_FILE, &state.encode_with(directories))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::atomic::{AtomicBool, Ordering};

    use helix_wal::disk::{Crash, FaultyDisk};

    use super::*;
    use crate::durable::state::BootId;
    use crate::durable::state::start::SuspectReason;
    use crate::durable::state::tests::example;
    use crate::ids::{ClusterId, Incarnation, NodeId, ReplicaId};

    fn around(boot: u8) -> StartContext {
        StartContext {
            node: NodeId(2),
            mode: WriteMode::ReplicationOnly,
            boot: Some(BootId([boot; 16])),
            page_cache_outlives_process: true,
            file_system: None,
            fresh_replica: ReplicaId(u64::from(boot)),
        }
    }

    fn start_on(disk: &FaultyDisk, boot: u8) -> Result<Starting, StartError> {
        start(Arc::new(disk.clone()), &around(boot), |_, _, _| {})
    }

    fn no_sync_needed() -> Result<(), Infallible> {
        panic!("the mode does not change")
    }

    fn run(disk: &FaultyDisk, boot: u8) -> StateFile {
        start_on(disk, boot).unwrap().begin_writing(WriteMode::ReplicationOnly, no_sync_needed).unwrap()
    }

    fn record() -> FoundedCluster {
        example().founding.record().unwrap().clone()
    }

    /// Runs `scenario` again and again, with a crash of the process or the machine at each operation in turn.
    /// `check` gets the remaining disk, and whether the scenario had succeeded.
    fn crash_everywhere(
        prepare: impl Fn(&FaultyDisk),
        scenario: impl Fn(&FaultyDisk) -> bool,
        check: impl Fn(&FaultyDisk, bool),
    ) {
        for crash in [Crash::Process, Crash::Machine] {
            for seed in 0..20 {
                for operation in 0.. {
                    let disk = FaultyDisk::new(seed);
                    prepare(&disk);
                    disk.stop_after(operation);
                    let succeeded = scenario(&disk);
                    let reached = disk.is_stopped();
                    disk.crash(crash);
                    check(&disk, succeeded);
                    if !reached {
                        assert!(succeeded);
                        break;
                    }
                }
            }
        }
    }

    fn blank(_disk: &FaultyDisk) {}

    fn unclean(disk: &FaultyDisk) {
        drop(run(disk, 3));
    }

    fn power_loss(disk: &FaultyDisk) -> &FaultyDisk {
        disk.crash(Crash::Machine);
        disk
    }

    #[test]
    fn the_identity_and_the_incarnation_are_kept() {
        let disk = FaultyDisk::new(1);
        assert!(start_on(&disk, 3).unwrap().decision().blank);
        let again = start_on(power_loss(&disk), 3).unwrap();
        let state = &again.decision().state;
        assert_eq!((state.replica, state.incarnation), (ReplicaId(3), Incarnation(2)));
        assert_eq!(again.decision().suspect, None);
    }

    #[test]
    fn a_crash_during_the_first_start_leaves_a_blank_or_a_complete_disk() {
        crash_everywhere(
            blank,
            |disk| start_on(disk, 3).is_ok(),
            |disk, succeeded| {
                let after = start_on(disk, 4).unwrap();
                assert!(!succeeded || !after.decision().blank);
            },
        );
    }

    #[test]
    fn a_crash_at_any_point_of_a_start_never_forgets_that_the_node_is_recovering() {
        crash_everywhere(
            unclean,
            |disk| start_on(disk, 4).is_ok(),
            |disk, _| {
                // The process is started again in the same boot.
                let state = start_on(disk, 4).unwrap().decision().state.clone();
                assert!(state.recovering.contains(GroupId(1)));
                assert!(state.incarnation.get() >= 2);
            },
        );
    }

    #[test]
    fn incarnations_never_repeat_once_used() {
        crash_everywhere(
            unclean,
            |disk| start_on(disk, 3).is_ok(),
            |disk, succeeded| {
                let next = start_on(disk, 3).unwrap().decision().state.incarnation;
                assert!(next >= Incarnation(if succeeded { 3 } else { 2 }));
            },
        );
    }

    #[test]
    fn the_clean_mark_follows_the_sync_of_the_log() {
        let disk = FaultyDisk::new(1);
        let mut state = run(&disk, 3);
        let failed = state.stop_cleanly(|| Err(io::Error::other("log")));
        assert!(matches!(failed, Err(SyncedChangeError::Sync(_))));
        assert!(!state.state().clean);
        state.stop_cleanly(|| Ok::<_, Infallible>(())).unwrap();
        assert!(matches!(state.mark_recovering(&[GroupId(1)]), Err(WriteStateError::Stopped)));

        let started = start_on(power_loss(&disk), 4).unwrap();
        assert_eq!(started.decision().suspect, None);
        // The mark is gone while the node runs.
        assert!(start_on(&disk, 5).unwrap().decision().suspect.is_some());
    }

    #[test]
    fn a_change_of_mode_syncs_first() {
        let disk = FaultyDisk::new(1);
        drop(run(&disk, 3));
        let starting = start_on(&disk, 3).unwrap();
        let failed = starting.begin_writing(WriteMode::Fsync, || Err(io::Error::other("log")));
        assert!(matches!(failed, Err(SyncedChangeError::Sync(_))));
        // The data was written in the old mode, and a crash of the machine makes it suspect.
        assert!(start_on(&disk, 4).unwrap().decision().suspect.is_some());

        let state =
            start_on(&disk, 4).unwrap().begin_writing(WriteMode::Fsync, || Ok::<_, Infallible>(())).unwrap();
        assert_eq!(state.state().written_in, WriteMode::Fsync);
        assert_eq!(start_on(&disk, 5).unwrap().decision().suspect, None);
    }

    #[test]
    fn acknowledging_unsynced_data_makes_a_syncing_node_suspect_after_a_crash() {
        let disk = FaultyDisk::new(1);
        let mut state =
            start_on(&disk, 3).unwrap().begin_writing(WriteMode::Fsync, || Ok::<_, Infallible>(())).unwrap();
        state.record(&mut vec![SuspectLogUpdate::Verified(GroupId(1))]).unwrap();
        assert_eq!(start_on(&disk, 4).unwrap().decision().suspect, None);
        let recorded_now = Arc::new(AtomicBool::new(false));
        let setter = Arc::clone(&recorded_now);
        let recorded = Box::new(move || setter.store(true, Ordering::Relaxed));
        state.record(&mut vec![SuspectLogUpdate::Relaxed { recorded }]).unwrap();
        assert!(recorded_now.load(Ordering::Relaxed), "unsynced data may be acknowledged only after this");
        assert!(start_on(power_loss(&disk), 4).unwrap().decision().suspect.is_some());
    }

    #[test]
    fn updates_are_recorded_once_there_is_space() {
        let disk = FaultyDisk::new(1);
        let mut state = run(&disk, 3);
        let recorded_now = Arc::new(AtomicBool::new(false));
        let setter = Arc::clone(&recorded_now);
        let recorded = Box::new(move || setter.store(true, Ordering::Relaxed));
        let mut updates = vec![SuspectLogUpdate::Suspect { group: GroupId(1), recorded }];
        disk.refuse_to_open(true);
        assert!(state.record(&mut updates).unwrap_err().is_out_of_space());
        disk.refuse_to_open(false);
        disk.set_capacity_bytes(0);
        assert!(state.record(&mut updates).unwrap_err().is_out_of_space());
        assert!(!recorded_now.load(Ordering::Relaxed) && !state.state().recovering.contains(GroupId(1)));
        disk.set_capacity_bytes(u64::MAX);
        state.record(&mut updates).unwrap();
        assert!(recorded_now.load(Ordering::Relaxed) && updates.is_empty());
        assert!(start_on(power_loss(&disk), 3).unwrap().decision().state.recovering.contains(GroupId(1)));
    }

    #[test]
    fn after_a_failed_write_the_next_start_does_not_trust_the_page_cache() {
        let disk = FaultyDisk::new(1);
        let mut state = run(&disk, 3);
        state.mark_disk_failed().unwrap();
        let again = start_on(&disk, 3).unwrap();
        assert_eq!(again.decision().suspect, Some(SuspectReason::DiskFailed));
        // The WAL can't be opened either.
        again.mark_disk_failed().unwrap();
        assert_eq!(start_on(&disk, 3).unwrap().decision().suspect, Some(SuspectReason::DiskFailed));
        // The WAL can be opened, but not closed.
        let mut state = run(&disk, 3);
        let failed = state.stop_cleanly(|| Err(io::Error::other("log")));
        assert!(matches!(failed, Err(SyncedChangeError::Sync(_))));
        assert_eq!(start_on(&disk, 3).unwrap().decision().suspect, Some(SuspectReason::DiskFailed));
        assert_eq!(start_on(&disk, 3).unwrap().decision().suspect, None, "the groups are already marked");
    }

    #[test]
    fn a_disk_is_bound_to_one_record_forever() {
        let disk = FaultyDisk::new(1);
        let mut state = run(&disk, 3);
        state.accept_founding(&record()).unwrap();
        let mut other = record();
        other.cluster = ClusterId::from_bytes([8; 16]);
        let error = state.accept_founding(&other).unwrap_err();
        assert!(matches!(error, WriteStateError::BoundElsewhere { .. }), "{error}");
        state.complete_founding(&record()).unwrap();
        // A late message changes nothing.
        state.accept_founding(&record()).unwrap();
        let state = start_on(power_loss(&disk), 3).unwrap().decision().state.clone();
        assert_eq!(state.founding, Founding::Founded(record()));
    }

    #[test]
    fn an_accepted_record_survives_every_crash() {
        crash_everywhere(
            |disk| drop(start_on(disk, 3).unwrap()),
            |disk| {
                let Ok(starting) = start_on(disk, 3) else { return false };
                let begun = starting.begin_writing(WriteMode::ReplicationOnly, no_sync_needed);
                begun.is_ok_and(|mut state| state.accept_founding(&record()).is_ok())
            },
            |disk, succeeded| {
                let state = start_on(disk, 3).unwrap().decision().state.clone();
                assert!(!succeeded || state.founding == Founding::Accepted(record()));
            },
        );
    }

    #[test]
    fn groups_are_marked_durably() {
        let disk = FaultyDisk::new(1);
        let mut state = run(&disk, 3);
        state.mark_recovering(&[GroupId(1), GroupId(2)]).unwrap();
        state.mark_verified(&[GroupId(1)]).unwrap();
        state.record(&mut vec![SuspectLogUpdate::Hosted([1, 2, 3].map(GroupId).into())]).unwrap();
        let state = start_on(power_loss(&disk), 3).unwrap().decision().state.clone();
        assert_eq!(state.recovering, Recovering::Groups([GroupId(2)].into()));
    }

    #[test]
    fn a_damaged_state_stops_the_node() {
        let disk = FaultyDisk::new(1);
        drop(run(&disk, 3));
        assert!(disk.flip_bit(STATE_FILE, 30, 1));
        let error = start_on(&disk, 3).err().unwrap().to_string();
        assert!(error.contains("damaged") && error.contains("move the data directory away"), "{error}");
    }
}
