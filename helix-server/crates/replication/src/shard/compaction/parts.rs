//! What passes and snapshot transfers need from the rest of the node.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use helix_platform::config::live::LiveConfig;
use helix_platform::config::topic::compaction::HeadSizes;
use helix_platform::env::Env;
use helix_wal::{SpaceClass, Wal};

use super::ages::Ages;
use super::error::CompactionError;
use crate::log_dirs::LogDirs;
use crate::partition::reader::limits;
use crate::partition::table::PartitionTable;
use crate::partition::view::PartitionView;
use crate::shard::Shards;
use crate::shard::log::entries::delete_cleaned_segments;
use crate::shard::mailbox::{NewSection, SectionCause};

/// A step ends with the batch that takes it beyond this many unpacked bytes.
pub(super) const STEP_UNPACKED_BYTES: u64 = 64 << 20;

/// Each one holds a decompressor, and more would only wait for the disk.
const MAX_PASSES: usize = 8;

/// On a full disk, work waits for the space of the cleaned segments that it has replaced, this often ...
const SPACE_CHECKS: u32 = 30;
/// ... for this long.
const SPACE_PAUSE: Duration = Duration::from_secs(1);

/// Work that is done in steps, so that it can pause and stop.
pub(super) trait Steps: Send + 'static {
    type Result: Send + 'static;

    /// Does a bounded amount of work. Blocks on the disk.
    fn step(&mut self) -> Result<Option<Self::Result>, CompactionError>;

    /// The bytes of records read and written so far.
    fn moved_bytes(&self) -> u64;
}

/// The parts of the node, and its settings.
#[derive(Clone)]
pub struct CompactionParts {
    pub env: Env,
    pub dirs: Arc<LogDirs>,
    pub partitions: Arc<PartitionTable>,
    pub shards: Shards,
    pub config: Arc<LiveConfig>,
    pub sizes: HeadSizes,
    /// By the numbers of the directories.
    pub ages: Arc<[OnceLock<Ages>]>,
}

impl CompactionParts {
    pub(super) fn wal(&self, view: &PartitionView) -> &Wal {
        self.dirs.wal(view)
    }

    /// The first call for a directory reads a file, and must precede its first append.
    pub fn ages(&self, number: usize) -> &Ages {
        let dir = self.dirs.get(number);
        self.ages[number].get_or_init(|| Ages::load(dir.env.clone(), dir.wal.clone(), Arc::clone(&dir.root)))
    }

    /// How many passes may run side by side. They share the memory for keys.
    pub(super) fn max_passes(&self) -> usize {
        self.shards.cores().div_ceil(2).min(MAX_PASSES)
    }

    /// Lends `state` to a blocking thread for one step. After an error it is dropped there, with its files.
    pub(super) async fn step<S: Send + 'static, T: Send + 'static>(
        &self,
        mut state: S,
        step: impl FnOnce(&mut S) -> Result<T, CompactionError> + Send + 'static,
    ) -> Result<(S, T), CompactionError> {
        let stepped = self.env.spawn_blocking(move || step(&mut state).map(|result| (state, result)));
        self.dirs.unless_failed(stepped).await.and_then(Result::ok).ok_or(CompactionError::Overtaken)?
    }

    pub(super) async fn wait_for_space(&self, view: &PartitionView) {
        for _ in 0..SPACE_CHECKS {
            if self.wal(view).check_space(2 * self.sizes.piece_bytes, SpaceClass::Critical).is_ok() {
                return;
            }
            tokio::time::sleep(SPACE_PAUSE).await;
        }
    }

    /// Asks the shard to change a clean section. If it refuses, the new cleaned segments are deleted.
    pub(super) async fn hand_over(&self, new: NewSection) -> Result<(), CompactionError> {
        let (wal, group, to) = (self.wal(&new.view).clone(), new.view.group, new.change.to);
        let first_kept =
            if !matches!(new.cause, SectionCause::Install(_)) && to > new.view.clean_section().end {
                let found = self.step((), move |()| Ok(limits::first_kept(&wal, group, to)?)).await;
                let delete = |_: &_| {
                    delete_cleaned_segments(
                        self.wal(&new.view),
                        new.change.segments.iter().map(|segment| segment.id),
                    );
                };
                found.inspect_err(delete)?.1
            } else {
                None
            };
        if self.shards.change_clean_section(new, first_kept).await {
            Ok(())
        } else {
            Err(CompactionError::Overtaken)
        }
    }
}
