//! Counts the paths that schedules reach. A check proves nothing about a path that no schedule takes.

use std::collections::BTreeMap;

macro_rules! paths {
    ($($path:ident),* $(,)?) => {
        /// Something that must happen in some schedule of every standard run.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Path {
            $($path),*
        }

        const ALL: &[Path] = &[$(Path::$path),*];
    };
}

paths! {
    Election,
    Commit,
    Crash,
    Pause,
    Recovering,
    Verified,
    UncleanRecovery,
    Takeover,
    ForcedTakeover,
    AnnouncedLoss,
    GapLeft,
    MajorityOutlasted,
    RetentionHeld,
    ShrunkForStop,
    ShrunkByVote,
    DiskReturned,
    MovedBetweenDirs,
    Refilled,
    SnapshotInstalled,
    MembershipChanged,
    Released,
    MoveCancelled,
    NodeAdded,
    NodeRemoved,
    Healing,
    Damage,
    Sorted,
    LogStartMoved,
    MetadataInstalled,
    RecordsDeleted,
    ReaderOvertaken,
    IncrementalFetch,
    FetchSessionLost,
    ClientThrottled,
    WriteDenied,
    ConnectionCut,
    LateRequest,
    WriterThrottled,
    LongJob,
    Generation,
    AssignedByBroker,
    OffsetCommit,
    ClockTurned,
    LastingSickness,
    Compacted,
    CompactedForSpace,
    UpdateSpared,
    TombstonesRemoved,
    SectionTransferred,
    TableRestored,
    TransactionalWrite,
    TransactionCommitted,
    TransactionAborted,
    ProducerFenced,
    AbortedRead,
    Copied,
    CopyOvertaken,
    WrittenAfterPromotion,
    OffsetCopied,
    ReadFromStore,
    StoreResponseLost,
    ObjectDeletedUnderFaults,
    SchemaRegistered,
    LoggedOut,
    Redelivery,
    DeadLetter,
    ReferenceSent,
    AppendDropped,
    ForwardedReference,
    ForwardedRecords,
    ForwardedRepeat,
    BypassedWithoutRack,
    BypassedWithoutStore,
    BypassedTooSmall,
    BypassedAfterUpload,
    BypassedAfterDownload,
    BypassedSlow,
    BypassedWithoutMemory,
    BypassedForHandOver,
}

impl Path {
    /// The path that a node reports with this name.
    pub(super) fn named(name: &str) -> Self {
        match name {
            "compacted_for_space" => Self::CompactedForSpace,
            "reference_sent" => Self::ReferenceSent,
            "append_dropped" => Self::AppendDropped,
            "forwarded_reference" => Self::ForwardedReference,
            "forwarded_records" => Self::ForwardedRecords,
            "forwarded_repeat" => Self::ForwardedRepeat,
            "no_rack" => Self::BypassedWithoutRack,
            "no_store" => Self::BypassedWithoutStore,
            "too_small" => Self::BypassedTooSmall,
            "upload_failed" => Self::BypassedAfterUpload,
            "download_failed" => Self::BypassedAfterDownload,
            "slow" => Self::BypassedSlow,
            "no_memory" => Self::BypassedWithoutMemory,
            "hand_over" => Self::BypassedForHandOver,
            _ => panic!("add the path {name} to this list"),
        }
    }
}

/// How often each path was reached.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Seen(BTreeMap<Path, u64>);

impl Seen {
    pub(crate) fn reach(&mut self, path: Path) {
        *self.0.entry(path).or_default() += 1;
    }

    pub(crate) fn count(&self, path: Path) -> u64 {
        self.0.get(&path).copied().unwrap_or(0)
    }

    /// The paths that were never reached.
    pub(crate) fn missing(&self) -> Vec<Path> {
        ALL.iter().copied().filter(|path| self.count(*path) == 0).collect()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        other.0.iter().for_each(|(path, count)| *self.0.entry(*path).or_default() += count);
    }
}
