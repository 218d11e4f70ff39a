//! Members of consumer groups without a client library. Each needs only a task and a connection, so thousands
//! fit into one process, and tests see the coordinator's own generations, assignments and errors.
//!
//! * `member` has the classic protocol: it joins a group, sends heartbeats, commits and leaves;
//! * `group_load` runs thousands of those and measures when their groups are stable;
//! * `consumer_member` has the consumer protocol (KIP-848);
//! * [`ConsumerGroup`] runs a group of those, and `owners` checks what they own;
//! * `observer` describes a group of either protocol without being a member.

mod consumer_group;
pub(crate) mod consumer_member;
pub(crate) mod group_load;
pub(crate) mod member;
pub(crate) mod observer;
mod owners;

pub use consumer_group::{ConsumerGroup, GroupError};
pub use owners::{MemberState, MemberStates};
