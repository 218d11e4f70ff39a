//! The pages about the whole cluster: its nodes, alarms and past hour.

pub(crate) mod alarms;
mod events;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod log_dirs;
pub(crate) mod overview;
pub(crate) mod recovery;
pub(crate) mod transactions;
