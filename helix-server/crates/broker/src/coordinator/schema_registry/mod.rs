//! The schema registry of a node. `forward` takes a request to the leader of `_schemas`, where `lead` has
//! `subjects` decide it. `ownership` creates, adopts and releases the topic.

mod forward;
mod lead;
mod ownership;
mod replay;
mod sender;
mod service;
mod turns;
mod valid_ids;

pub use self::ownership::note_possible_loss;
pub(crate) use self::sender::Forwarded;
pub use self::sender::Sender;
pub use self::service::SchemaRegistry;
