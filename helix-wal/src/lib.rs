//! Shared, segmented, group-committed write-ahead log.
//!
//! One [`Wal`] per data directory holds the records of many groups. It knows nothing of Raft or Kafka: a
//! record is a position in its group's log (index, term, offsets) and opaque bytes. Appenders hand over
//! buffers and get a completion. One writer owns the active segment and writes everything that is queued with
//! one vectored write. One syncer runs `fdatasync` in parallel. `docs/internals/wal-format.md` describes the
//! byte layout and why a crash at any point of any operation is safe.
//!
//! Where to look:
//!
//! - on-disk format: `format`;
//! - threads that change files: `write`, `sealer` and `housekeeper`, which share `shared` and `segment_pool`;
//! - location of every record: `entry_index`, with its old part on disk in `paging`;
//! - reads: `reader`, `search` and `damage`, through `segment_reader` and `cache`;
//! - opening a log: `recovery`;
//! - disk space: `reclaim`;
//! - finding and replacing damaged entries: `scrub`, `lost_ends` and `repair`;
//! - files written beside the writer: `import` and `scratch`;
//! - file system access: [`disk`] alone.
//!
//! ```
//! use helix_wal::disk::RealDisk;
//! use helix_wal::{
//!     Durability, GroupId, LogIndex, Offset, Payload, ReadLimit, Record, RecordKind, Term, Wal, WalOptions,
//! };
//! use std::sync::Arc;
//!
//! let directory = tempfile::tempdir()?;
//! let disk = Arc::new(RealDisk::new(directory.path())?);
//! let (wal, recovered) = Wal::open(disk, WalOptions { segment_bytes: 1 << 20, ..WalOptions::default() })?;
//! assert!(recovered.groups.is_empty());
//!
//! let record = Record {
//!     group: GroupId(7),
//!     kind: RecordKind::Entry { tag: 0 },
//!     index: LogIndex(1),
//!     term: Term(1),
//!     prev_term: Term(0),
//!     base_offset: Offset(0),
//!     offset_count: 1,
//!     max_timestamp_ms: 0,
//!     payload: Payload::from_chunks(vec!["hello".into()]),
//! };
//! let (done, written) = std::sync::mpsc::channel();
//! wal.append(vec![record], Durability::Synced, move |result| {
//!     done.send(result).expect("the receiver outlives the append");
//! });
//! written.recv()??;
//!
//! let read = wal.read(GroupId(7), LogIndex(1), ReadLimit { max_bytes: 1024, max_records: 10 })?;
//! assert_eq!(read[0].record.payload.to_bytes(), "hello");
//! wal.close()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod cache;
mod concurrent;
mod copies;
mod damage;
pub mod disk;
mod entry_index;
mod error;
mod format;
mod gaps;
mod housekeeper;
mod import;
pub mod inspect;
mod inventory;
mod lost_ends;
mod options;
mod paging;
mod payload;
mod planted;
mod range;
mod read_ahead;
mod reader;
mod reclaim;
mod record;
mod recovered;
mod recovery;
mod repair;
mod scratch;
mod scrub;
mod sealer;
mod search;
mod segment_names;
mod segment_pool;
mod segment_reader;
mod shared;
mod space;
mod stats;
mod types;
mod wal;
mod write;
mod zero_fill;

pub use error::{
    AppendError, CloseError, FatalError, ImportError, OpenError, OutOfSpace, ReadError, ReclaimError,
    RepairError,
};
pub use import::{Import, ImportedEntry};
pub use inventory::Loss;
pub use options::{
    FirstUnread, OnFatal, OnSeal, OnWork, SealedSegment, SkippedNumbers, SpaceClass, WalOptions, WalTask,
};
pub use payload::Payload;
pub use read_ahead::{ComingRead, ReadPlan};
pub use reader::ReadLimit;
pub use reclaim::sorting::SortEffort;
pub use reclaim::{ReclaimLimits, ReclaimReport};
pub use record::{Bounds, Durability, Record, RecordKind, StoredRecord, without_timestamps};
pub use recovered::{Damage, DamageScope, DamagedRange, Recovered, RecoveredGroup};
pub use scratch::Scratch;
pub use scrub::{ScrubCursor, ScrubReport};
pub use stats::{LatencyHistogram, WalStats};
pub use types::{GroupId, LogIndex, Lsn, Offset, SegmentId, Term};
pub use wal::{DiskSpace, Wal};
