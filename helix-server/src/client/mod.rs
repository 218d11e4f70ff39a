//! A client of Kafka's protocol for the command line. It works with any Kafka-compatible cluster.

pub(crate) mod assignment;
pub(crate) mod cluster;
pub(crate) mod committed;
pub(crate) mod configs;
pub(crate) mod connection;
pub(crate) mod consumer;
pub(crate) mod error;
pub(crate) mod fetch_session;
mod last_record;
mod login;
pub(crate) mod membership;
mod moves;
pub(crate) mod nodes;
pub(crate) mod offsets;
pub(crate) mod open_transactions;
pub(crate) mod producer;
mod reports;
pub(crate) mod retry;
mod rights;
pub(crate) mod schemas;
mod scram;
pub(crate) mod settings;
mod tls;
pub(crate) mod token;
pub(crate) mod topics;
pub(crate) mod transactions;
