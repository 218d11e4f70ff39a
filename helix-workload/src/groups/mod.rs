//! Members of consumer groups without a client library. Each needs only a task and a connection, so thousands
//! fit into one process, and tests see the coordinator's own generations, assignments and errors.
//!
//! * [`member`] joins a group, sends heartbeats, commits and leaves;
//! * [`observer`] describes a group without being a member;
//! * [`group_load`] runs thousands of members and measures when their groups are stable.

pub(crate) mod group_load;
pub(crate) mod member;
pub(crate) mod observer;
