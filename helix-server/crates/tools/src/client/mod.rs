//! A client of Kafka's protocol for the command line. It works with any Kafka-compatible cluster.

pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod connection;
pub(crate) mod disk_probe;
pub(crate) mod error;
pub(crate) mod groups;
pub(crate) mod losses;
mod moves;
pub(crate) mod nodes;
pub(crate) mod open_transactions;
pub(crate) mod records;
mod reports;
pub(crate) mod retry;
mod rights;
pub(crate) mod schemas;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod two_replicas;
