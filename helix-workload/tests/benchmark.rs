//! Runs `steady_state_throughput` first. Cargo starts the test programs in the order of their names, and
//! `cluster` takes minutes.

#[path = "steady_state_throughput.rs"]
mod steady_state_throughput;
