//! Requests of steered clients, which take a follower in their rack for the leader.

pub(super) mod divisible;
pub(super) mod fetch_doubts;
pub(super) mod forwarding;
