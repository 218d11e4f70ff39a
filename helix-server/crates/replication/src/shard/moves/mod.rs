//! Moves replicas between nodes: changes the members of groups, and paces the copies.

pub(super) mod attempt;
pub(super) mod copying;
mod member_steps;
pub(super) mod members;
mod pace;
pub mod stage;
pub mod throttle;
