//! One error type per operation.

use std::io;
use std::sync::Arc;

use crate::types::{GroupId, LogIndex, SegmentId};

/// The error that stopped the log. No retry: after a failed sync the kernel may have dropped the pages.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the log stopped: {operation} failed: {source}; check the disk, then restart the node")]
pub struct FatalError {
    /// The operation that failed.
    pub operation: String,
    /// The cause.
    #[source]
    pub source: Arc<io::Error>,
}

impl FatalError {
    pub(crate) fn new(operation: impl Into<String>, source: io::Error) -> Self {
        Self { operation: operation.into(), source: Arc::new(source) }
    }
}

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has it open.
    #[error("the data directory is in use by another process; stop that one or choose another directory")]
    Locked,
    /// Written by a newer version.
    #[error("segment {segment} has format version {found}, this build reads {supported}; use a newer build")]
    Version {
        /// The segment.
        segment: SegmentId,
        /// Its format version.
        found: u32,
        /// The newest version that this build supports.
        supported: u32,
    },
    /// An option is invalid.
    #[error("bad option: {0}")]
    Options(String),
    /// The disk failed.
    #[error("{operation}: {source}")]
    Io {
        /// The operation that failed.
        operation: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// Why an append or a sync failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// No new segment can be created. The log is intact; appends succeed again once there is space.
    #[error(
        "the disk is full, or too many files are open; free space or lower the retention, writing resumes by itself"
    )]
    DiskFull,
    /// The log has stopped.
    #[error(transparent)]
    Failed(#[from] FatalError),
    /// The log was closed.
    #[error("the log is closed")]
    Closed,
    /// The record does not fit the group's log. This record and those after it in the same unit were not
    /// written.
    #[error("group {group} index {index} cannot be appended: {reason}")]
    Invalid {
        /// The group.
        group: GroupId,
        /// The index.
        index: LogIndex,
        /// Why it does not fit.
        reason: &'static str,
    },
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The group does not exist.
    #[error("group {0} is not in the log")]
    UnknownGroup(GroupId),
    /// The entry is before the start of the log.
    #[error("group {group} begins after index {start_index}, {requested} is gone")]
    BelowStart {
        /// The group.
        group: GroupId,
        /// The requested index.
        requested: LogIndex,
        /// The log begins after this index.
        start_index: LogIndex,
    },
    /// The entry does not match its checksum. Another replica may have it.
    #[error("group {group} index {index} is damaged on this disk; fetch it from another replica")]
    Damaged {
        /// The group.
        group: GroupId,
        /// The first damaged index.
        index: LogIndex,
    },
    /// The disk failed.
    #[error("reading the log: {0}")]
    Io(#[from] io::Error),
}

impl ReadError {
    /// Whether the disk has failed to deliver the bytes; see [`is_unreadable`](crate::disk::is_unreadable).
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Io(error) if crate::disk::is_unreadable(error))
    }
}

/// Why reclaiming space failed.
#[derive(Debug, thiserror::Error)]
pub enum ReclaimError {
    /// Only one reclaim runs at a time.
    #[error("another reclaim is running; wait for it")]
    AlreadyRunning,
    /// The log could not be synced, so nothing may be removed.
    #[error(transparent)]
    NotSynced(#[from] AppendError),
    /// Live records could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The disk failed.
    #[error("{operation}: {source}")]
    Io {
        /// The operation that failed.
        operation: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// Why damaged entries were not repaired.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The given entries are not the damaged ones.
    #[error("these are not the damaged entries: {0}")]
    Mismatch(&'static str),
    /// Nothing proves that the given entries are the damaged ones.
    #[error("cannot prove that the last entry is the damaged one: the entry after it is needed too")]
    Unproven,
    /// The disk is full.
    #[error("the disk is full; free space or lower the retention, then the repair continues")]
    DiskFull,
    /// The log could not be synced.
    #[error(transparent)]
    NotSynced(#[from] AppendError),
    /// Neighbouring entries could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The disk failed.
    #[error("{operation}: {source}")]
    Io {
        /// The operation that failed.
        operation: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// Why an import or a temporary file was not written.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The disk is full.
    #[error("the disk is full; free space or lower the retention")]
    DiskFull,
    /// The caller has made a mistake.
    #[error("cannot import: {0}")]
    Refused(&'static str),
    /// The log is closed, or could not be synced.
    #[error(transparent)]
    NotSynced(#[from] AppendError),
    /// The disk failed.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for ImportError {
    fn from(error: io::Error) -> Self {
        if crate::disk::is_out_of_space(&error) { Self::DiskFull } else { Self::Io(error) }
    }
}

impl From<ReclaimError> for ImportError {
    fn from(error: ReclaimError) -> Self {
        match error {
            ReclaimError::Io { source, .. } => source.into(),
            other => Self::Io(io::Error::other(other)),
        }
    }
}

/// Why a log did not close cleanly.
#[derive(Debug, thiserror::Error)]
pub enum CloseError {
    /// The log had stopped before, or stopped while closing.
    #[error(transparent)]
    Failed(#[from] FatalError),
}

/// A space check failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{requested} bytes requested, {available} available above a reserve of {reserve}; free space on the log's disk"
)]
pub struct OutOfSpace {
    /// Bytes requested.
    pub requested: u64,
    /// Bytes available above the reserve.
    pub available: u64,
    /// Bytes kept in reserve.
    pub reserve: u64,
    /// No file can be opened, so free disk space cannot be used.
    pub out_of_files: bool,
}
