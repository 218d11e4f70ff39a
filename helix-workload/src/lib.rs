//! Load generation, fault injection and verification for Kafka-compatible clusters.
//!
//! The modules, in the order in which a benchmark uses them:
//!
//! * [`profile`] defines the load, [`message`] the format of its messages;
//! * [`engine`] runs the producers (one thread each, [`producer`]) and records every acknowledgement in a
//!   [`history`];
//! * [`verify`] reads everything back ([`reader`]) and compares it with the history by the rules of
//!   [`check`];
//! * [`floor`] measures what the same work costs at least on this machine, in the same run;
//! * [`mod@bench`] combines these, and [`report`] prints the result;
//! * [`flood`] measures the brokers alone, with prebuilt requests over plain connections;
//! * [`groups`] implements members of consumer groups without a client library, so that one process can run
//!   thousands; [`transactions`] does the same for transactional producers and their readers;
//! * [`compare`] runs a table of workloads on Helix and on Apache Kafka in turn and writes a page with the
//!   results;
//! * [`differential`] sends the same requests to both and compares the responses field by field.
//!
//! [`cluster`] starts, kills and restarts real `helix-server` processes, for the tests under `tests/` and for
//! [`chaos`], which injects faults while [`two_loads`] run. [`operator`] runs the commands that change a
//! cluster's nodes. `message`, `history` and `check` are pure: no IO, no clock.

pub mod bench;
pub mod bootstrap;
pub mod certificates;
pub mod chaos;
pub mod check;
pub mod client;
pub mod cluster;
pub mod compare;
mod connection;
pub mod differential;
pub mod engine;
pub mod flood;
pub mod floor;
mod gaps;
pub mod groups;
pub mod history;
pub mod kafka;
mod load_options;
mod load_state;
pub mod message;
pub mod metrics;
pub mod operator;
pub mod preload;
pub mod process;
pub mod producer;
pub mod profile;
pub mod progress;
pub mod reader;
pub mod report;
pub mod server_binary;
pub mod table;
pub mod transactions;
pub mod two_loads;
pub mod upgrade;
pub mod verify;
pub mod wait;
mod wire;
