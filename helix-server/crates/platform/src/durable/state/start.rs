//! Decides at the start what a crash may have taken, from the state file. Does no IO; [`super::file`]
//! does that.

use helix_raft::planted;
use thiserror::Error;

use super::{BootId, MountedFileSystem, NodeState, WriteMode};
use crate::durable::founded::Founding;
use crate::durable::state::suspect::Recovering;
use crate::ids::{Incarnation, METADATA_GROUP, NodeId, ReplicaId};

/// What the node knows about itself and its platform before it reads its state.
#[derive(Clone, Copy, Debug)]
pub struct StartContext {
    /// The value of `--node-id`.
    pub node: NodeId,
    /// The value of `--write-durability`.
    pub mode: WriteMode,
    /// The current boot of the machine; `None` if unknown.
    pub boot: Option<BootId>,
    /// Whether the data directory is on a file system whose page cache outlives the process.
    pub page_cache_outlives_process: bool,
    /// That file system, as long as it stays mounted; `None` if unknown.
    pub file_system: Option<MountedFileSystem>,
    /// A random number, which becomes the replica id if the disk is blank.
    pub fresh_replica: ReplicaId,
}

/// Why every log on this node is suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuspectReason {
    /// The node had not stopped cleanly, and the machine has booted since: it has crashed or lost power.
    MachineCrash,
    /// The node had not stopped cleanly, and it is unknown whether the machine has crashed.
    BootUnknown,
    /// The node had not stopped cleanly, and its file system may have lost written data.
    UntrustedFileSystem,
    /// The node stopped because a write or a sync had failed, so the disk may lack data from the page cache.
    DiskFailed,
    /// The node had not stopped cleanly, and the file system was unmounted since, perhaps without writing
    /// everything back.
    Remounted,
    /// The node had not stopped cleanly, and the file system has recorded errors since.
    FileSystemErrors,
}

/// The decision. `state` must be on disk before anything else is written or sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartDecision {
    /// The new state.
    pub state: NodeState,
    /// Whether the data directory was blank.
    pub blank: bool,
    /// Whether everything that the last process wrote is certainly intact. If so, a torn tail of the WAL can
    /// only be its very last write.
    pub writes_intact: bool,
    /// Why this start made every log suspect, if it did.
    pub suspect: Option<SuspectReason>,
}

/// A data directory that belongs to another node.
#[derive(Debug, Error, PartialEq, Eq)]
#[error(
    "the data directory belongs to node {recorded}, but --node-id says {requested}: \
     start with --node-id {recorded}, or name another --data-dir"
)]
pub struct WrongNode {
    recorded: NodeId,
    requested: NodeId,
}

/// Decides the state with which the node runs.
///
/// It removes the clean mark, marks every group as suspect if entries may have been lost, and renews boot and
/// incarnation. All of this is ONE atomic replacement of the file, so no crash can leave the new boot id
/// without the marks that followed from the old one.
///
/// # Errors
/// If the directory belongs to another node.
pub(crate) fn decide(previous: Option<NodeState>, around: &StartContext) -> Result<StartDecision, WrongNode> {
    let Some(mut state) = previous else {
        return Ok(first_start(around));
    };
    check_owner(&state, around.node)?;
    let doubt = doubt_about_page_cache(&state, around);
    let suspect = match state.written_in {
        _ if state.clean => None,
        WriteMode::Fsync => None,
        WriteMode::ReplicationOnly => doubt,
    };
    if planted("recovering-forgotten") {
        state.recovering = Recovering::Nothing;
    }
    if suspect.is_some() {
        // Group 0 acknowledges nothing before it is synced, in both modes. So a crash of the machine takes no
        // acknowledged entry from it.
        let metadata_is_sound = !state.recovering.contains(METADATA_GROUP);
        state.recovering = Recovering::all();
        if metadata_is_sound && !planted("metadata-is-suspect") {
            state.recovering.mark_verified([METADATA_GROUP]);
        }
    }
    let writes_intact = state.clean || doubt.is_none();
    state.clean = false;
    state.disk_failed = false;
    state.boot = around.boot;
    state.file_system = around.file_system;
    state.incarnation = Incarnation(state.incarnation.get() + 1);
    Ok(StartDecision { state, blank: false, writes_intact, suspect })
}

/// Refuses the state of another node.
pub fn check_owner(state: &NodeState, node: NodeId) -> Result<(), WrongNode> {
    if state.node == node { Ok(()) } else { Err(WrongNode { recorded: state.node, requested: node }) }
}

fn doubt_about_page_cache(state: &NodeState, around: &StartContext) -> Option<SuspectReason> {
    match (state.boot, around.boot) {
        _ if !around.page_cache_outlives_process => Some(SuspectReason::UntrustedFileSystem),
        _ if state.disk_failed => Some(SuspectReason::DiskFailed),
        (Some(then), Some(now)) if then == now => doubt_about_file_system(state, around),
        (Some(_), Some(_)) => Some(SuspectReason::MachineCrash),
        _ => Some(SuspectReason::BootUnknown),
    }
}

/// If either file system is unknown, the unchanged boot is enough.
fn doubt_about_file_system(state: &NodeState, around: &StartContext) -> Option<SuspectReason> {
    let (then, now) = state.file_system.zip(around.file_system)?;
    if then.instance != now.instance {
        Some(SuspectReason::Remounted)
    } else if then.errors != now.errors {
        Some(SuspectReason::FileSystemErrors)
    } else {
        None
    }
}

fn first_start(around: &StartContext) -> StartDecision {
    let state = NodeState {
        node: around.node,
        replica: if planted("blank-disk-keeps-its-id") {
            ReplicaId(around.node.get().unsigned_abs().into())
        } else {
            around.fresh_replica
        },
        incarnation: Incarnation(1),
        boot: around.boot,
        clean: false,
        written_in: around.mode,
        recovering: Recovering::Nothing,
        founding: Founding::Blank,
        file_system: around.file_system,
        disk_failed: false,
        mark: 0,
    };
    StartDecision { state, blank: true, writes_intact: true, suspect: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::durable::state::tests::{FILE_SYSTEM, example};
    use crate::ids::GroupId;

    const OLD_BOOT: BootId = BootId([3; 16]);
    const NEW_BOOT: BootId = BootId([4; 16]);

    fn around(boot: Option<BootId>) -> StartContext {
        StartContext {
            node: NodeId(2),
            mode: WriteMode::ReplicationOnly,
            boot,
            page_cache_outlives_process: true,
            file_system: Some(FILE_SYSTEM),
            fresh_replica: ReplicaId(77),
        }
    }

    #[test]
    fn a_blank_directory_gets_an_identity() {
        let decision = decide(None, &around(Some(OLD_BOOT))).unwrap();
        assert!(decision.blank && decision.writes_intact && decision.suspect.is_none());
        assert_eq!(decision.state.replica, ReplicaId(77));
        assert_eq!(decision.state.incarnation, Incarnation(1));
        assert_eq!(decision.state.founding, Founding::Blank);
        assert!(!decision.state.clean);
    }

    #[test]
    fn another_node_id_is_refused() {
        let mut other = around(None);
        other.node = NodeId(5);
        let error = decide(Some(example()), &other).unwrap_err().to_string();
        assert!(error.contains("belongs to node 2") && error.contains("--node-id says 5"), "{error}");
    }

    #[test]
    fn the_table_of_starts() {
        use SuspectReason::{BootUnknown, MachineCrash, UntrustedFileSystem};
        use WriteMode::{Fsync, ReplicationOnly};
        // boot now, trusted file system, clean, mode that wrote => writes intact, suspect
        let table = [
            (Some(OLD_BOOT), true, false, ReplicationOnly, true, None),
            (Some(OLD_BOOT), true, false, Fsync, true, None),
            (Some(NEW_BOOT), true, false, ReplicationOnly, false, Some(MachineCrash)),
            (Some(NEW_BOOT), true, false, Fsync, false, None),
            (Some(NEW_BOOT), true, true, ReplicationOnly, true, None),
            (None, true, false, ReplicationOnly, false, Some(BootUnknown)),
            (None, true, true, ReplicationOnly, true, None),
            (Some(OLD_BOOT), false, false, ReplicationOnly, false, Some(UntrustedFileSystem)),
            (Some(OLD_BOOT), false, false, Fsync, false, None),
            (Some(OLD_BOOT), false, true, ReplicationOnly, true, None),
        ];
        for (boot, trusted, clean, written_in, intact, suspect) in table {
            let mut state = example();
            state.clean = clean;
            state.written_in = written_in;
            let mut around = around(boot);
            around.page_cache_outlives_process = trusted;
            let decision = decide(Some(state.clone()), &around).unwrap();
            let case = format!("{boot:?} {trusted} {clean} {written_in:?}");
            assert_eq!((decision.writes_intact, decision.suspect), (intact, suspect), "{case}");
            assert_eq!(decision.state.boot, boot, "{case}");
            assert_eq!(decision.state.incarnation, Incarnation(42), "{case}");
            assert_eq!(decision.state.replica, state.replica, "{case}");
            assert!(!decision.state.clean && !decision.blank, "{case}");
            let recovering = &decision.state.recovering;
            let all = matches!(recovering, Recovering::AllBut(sound) if sound.iter().eq([&METADATA_GROUP]));
            assert_eq!(all, suspect.is_some(), "{case}");
            assert!(all || *recovering == state.recovering, "{case}");
        }
    }

    #[test]
    fn the_same_boot_does_not_prove_that_the_page_cache_is_intact() {
        use SuspectReason::{DiskFailed, FileSystemErrors, Remounted};
        let remounted = MountedFileSystem { instance: 1 + FILE_SYSTEM.instance, ..FILE_SYSTEM };
        let with_errors = MountedFileSystem { errors: 1 + FILE_SYSTEM.errors, ..FILE_SYSTEM };
        // file system then and now, disk failed => suspect
        let table = [
            (Some(FILE_SYSTEM), Some(FILE_SYSTEM), false, None),
            (Some(FILE_SYSTEM), Some(remounted), false, Some(Remounted)),
            (Some(FILE_SYSTEM), Some(with_errors), false, Some(FileSystemErrors)),
            (Some(FILE_SYSTEM), Some(FILE_SYSTEM), true, Some(DiskFailed)),
            (None, Some(FILE_SYSTEM), false, None),
            (Some(FILE_SYSTEM), None, false, None),
        ];
        for (then, now, disk_failed, suspect) in table {
            let state = NodeState { file_system: then, disk_failed, ..example() };
            let around = StartContext { file_system: now, ..around(Some(OLD_BOOT)) };
            let decision = decide(Some(state.clone()), &around).unwrap();
            let case = format!("{then:?} {now:?} {disk_failed}");
            assert_eq!((decision.suspect, decision.writes_intact), (suspect, suspect.is_none()), "{case}");
            assert_eq!(decision.state.recovering.contains(GroupId(1)), suspect.is_some(), "{case}");
            assert_eq!((decision.state.file_system, decision.state.disk_failed), (now, false), "{case}");
            let clean = decide(Some(NodeState { clean: true, ..state }), &around).unwrap();
            assert_eq!(clean.suspect, None, "{case}: everything was synced");
        }
    }

    #[test]
    fn a_second_crash_does_not_forget_the_first() {
        let mut state = example();
        state.recovering = Recovering::Nothing;
        let crashed = decide(Some(state), &around(Some(NEW_BOOT))).unwrap();
        // The process dies right after its start, and starts again in the same boot.
        let again = decide(Some(crashed.state), &around(Some(NEW_BOOT))).unwrap();
        assert_eq!(again.suspect, None);
        assert!(again.state.recovering.contains(GroupId(1)));
    }

    #[test]
    fn a_crash_of_the_machine_makes_metadata_suspect_only_if_it_was() {
        let mut state = example();
        state.recovering = Recovering::Groups([METADATA_GROUP].into());
        let crashed = decide(Some(state), &around(Some(NEW_BOOT))).unwrap();
        assert!(crashed.state.recovering.contains(METADATA_GROUP));
        assert!(crashed.state.recovering.contains(GroupId(1)));
    }

    #[test]
    fn the_mode_of_the_data_is_not_the_configured_mode() {
        let mut requested = around(Some(NEW_BOOT));
        requested.mode = WriteMode::Fsync;
        let decision = decide(Some(example()), &requested).unwrap();
        assert_eq!(decision.state.written_in, WriteMode::ReplicationOnly);
        assert_eq!(decision.suspect, Some(SuspectReason::MachineCrash));
    }
}
