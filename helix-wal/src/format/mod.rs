//! The bytes on disk.

pub(crate) mod fields;
pub(crate) mod footer;
pub(crate) mod frame;
pub(crate) mod meta;
pub(crate) mod segment;
pub(crate) mod segment_index;
