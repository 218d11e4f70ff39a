//! Coordinators: replicated state machines whose log is a partition of an internal topic.
//!
//! A partition of the topic is an ordinary partition. Its leader runs the coordinator of everything that
//! hashes to it: `coordinators` starts and stops them with the leadership, `runtime` replays the log,
//! takes one call at a time and appends, and `log` encodes records as batches in Kafka's format. The
//! coordinated state is a [`machine::StateMachine`] without IO or a clock; consumer groups (`groups`),
//! `transactions` and schemas (`subjects`) are the three kinds.
//!
//! Why it is safe:
//!
//! * A call returns records, and actions to take once they are committed. **Only the replay of committed
//!   records changes durable state**, on the leader as after a restart. So clients never see state that may
//!   vanish, and nothing has to be rolled back.
//! * An append names the leadership epoch in which it was made and is refused in any other. If the outcome of
//!   an append is unknown, the coordinator ends with the leadership, and the next one reads the log.
//! * A deposed coordinator that does not know it could return old offsets. Before OffsetFetch is answered, a
//!   heartbeat round confirms that this node still led when the request arrived
//!   (`Coordinators::call_confirmed`). Requests that arrive during a round share the next one. Other calls do not need this: they write before
//!   they take effect, or return member state that is out of date on arrival anyway.
//! * The log does not grow without bound. The replicas compact it. Only until they do, the coordinator
//!   rewrites it: when it exceeds `helix.coordinator.log.bytes` and several times the live state, and no
//!   append is in flight, the coordinator appends all live state again and moves the start of the log there.

mod coordinators;
mod find;
pub mod groups;
mod hand_over;
pub mod lag;
pub mod late_requests;
mod log;
pub mod machine;
pub mod matcher;
pub mod node_call;
mod partition_log;
pub mod room;
mod runtime;
pub mod schema_registry;
pub mod share;
pub mod subjects;
pub mod transactions;

pub use self::groups::topic::GroupCoordinators;
pub use self::machine::CoordinatorError;
pub use self::transactions::topic::TransactionCoordinators;
