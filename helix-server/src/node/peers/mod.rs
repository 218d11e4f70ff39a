//! What a node does with the messages and the absence of other nodes.

pub(super) mod cut_links;
pub(super) mod events;
pub(super) mod introductions;
pub(super) mod outages;
