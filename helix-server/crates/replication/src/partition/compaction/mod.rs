//! What a replica knows of its compaction. `shard/compaction/` does the work.

pub mod clean_section;
pub(crate) mod compactable;
pub mod consumers;
pub(crate) mod status;
