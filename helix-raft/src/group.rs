//! One consensus group. `state` holds its state, `step` dispatches events, and each other file holds one part
//! of the protocol.

mod confirm;
mod election;
mod follower;
mod leader;
mod leader_state;
mod membership;
mod output;
mod pair;
mod replication;
mod state;
mod step;
mod takeover;

pub(crate) use state::{DigestInputs, Group};
