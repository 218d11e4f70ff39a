//! Moves replicas between nodes: changes the members of groups, and paces the copies.

mod member_steps;
pub(super) mod members;
mod pace;
pub mod stage;
pub mod throttle;
