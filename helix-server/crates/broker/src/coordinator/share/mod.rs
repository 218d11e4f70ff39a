//! What the leader of a partition does for share groups (KIP-932); see `docs/internals/share-groups.md`.
//!
//! A member's [`session`] has a [`reader`] for each partition. All readers of a group share one [`queue`]
//! there, whose [`window`] knows who holds which record. Fetches [`acquire`] records. The queue's [`keeper`]
//! stores the progress with the group's coordinator, ends locks, and sends [`dead_letters`].

pub mod acquire;
pub mod archived;
pub mod dead_letters;
pub(crate) mod first_fetches;
pub mod held;
mod keeper;
mod queue;
mod read;
pub mod reader;
mod runs;
pub mod service;
pub mod session;
#[cfg(test)]
mod tests;
mod turns;
pub mod window;

pub use self::keeper::ask_here;
