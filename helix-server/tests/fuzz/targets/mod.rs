//! One file per target.

pub(crate) mod backups;
pub(crate) mod batches;
pub(crate) mod client_frames;
pub(crate) mod command_input;
pub(crate) mod coordinator_records;
pub(crate) mod copies;
pub(crate) mod cost;
pub(crate) mod credentials;
pub(crate) mod logins;
pub(crate) mod node_files;
pub(crate) mod patterns;
pub(crate) mod peer_frames;
pub(crate) mod record_batches;
pub(crate) mod registry;
pub(crate) mod responses;
pub(crate) mod schemas;
pub(crate) mod searches;
pub(crate) mod segments;
