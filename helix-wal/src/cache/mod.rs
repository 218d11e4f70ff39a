//! What stays in memory after it was read or written.

pub(crate) mod buffers;
pub(crate) mod chunk_cache;
pub(crate) mod extents;
pub(crate) mod footer_cache;
pub(crate) mod page_cache;
pub(crate) mod page_release;
