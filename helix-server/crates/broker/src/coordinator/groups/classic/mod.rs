//! The members of a group under the classic protocol. [`membership`] holds their state. Each other file
//! handles one kind of request: [`join`], [`sync`], [`heartbeat`] (and expired sessions), [`leave`] and
//! [`commits`].
//!
//! The rules are those of Apache Kafka's `GroupMetadataManager` for classic groups (KIP-62, 98, 134, 345,
//! 394, 429, 559, 814).

mod commits;
mod heartbeat;
mod join;
mod leave;
pub(super) mod membership;
mod size;
mod sync;
