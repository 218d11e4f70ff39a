//! Decides whom a node accepts as a peer, and remembers those that it has refused.

pub(super) mod acquaintances;
pub(super) mod encryption;
pub mod hello;
pub(super) mod marks;
pub(crate) mod other_clusters;
pub(crate) mod split;
