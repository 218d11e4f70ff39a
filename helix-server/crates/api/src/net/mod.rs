//! Client connections. Requests are bounded and checked before anything is decoded.

mod admission;
mod authentication;
mod body;
pub mod connection;
mod connection_log;
pub mod direct;
mod handshake;
pub mod listener;
mod login;
mod measured;
pub mod node_request;
mod request_memory;
mod reserve;
mod throttle;
mod turn_away;
mod unread;
pub mod user_request;
mod waiting_room;
mod writer;
