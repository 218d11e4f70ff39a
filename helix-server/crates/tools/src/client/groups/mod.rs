//! Members and offsets of consumer groups and share groups.

pub(crate) mod assignment;
pub(crate) mod committed;
pub(crate) mod membership;
pub(crate) mod share_consumer;
pub(crate) mod share_offsets;
