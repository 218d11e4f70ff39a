//! The Kafka APIs: one file each, with a row in `table`. A connection looks up the row and starts the
//! request, which passes the guard and the decoder; its response leaves as chunks. Handlers are thin: they
//! validate the request, call the broker or a coordinator, and build the response.
#![allow(
    clippy::needless_pass_by_value,
    reason = "all handlers have the same signature, which passes the request by value"
)]

pub mod access;
pub(crate) mod cluster;
pub(crate) mod groups;
pub(crate) mod response;
mod share;
pub(crate) mod steering;
pub mod table;
pub(crate) mod topics;
pub(crate) mod transactions;

mod api_versions;
pub mod audit;
mod configs;
mod context;
mod fetch;
pub mod produce;
mod refused_connections;
mod request;

pub use self::access::permissions::DENIED;
pub(crate) use self::api_versions::unsupported as unsupported_api_versions;
pub use self::context::Services;
pub(crate) use self::context::Session;
pub(crate) use self::fetch::reading_pace::ReadingPace;
pub(crate) use self::produce::note_refused;
pub use self::produce::refused as refused_produce;
pub use self::request::{DECODE_LIMITS, Outcome};
pub(crate) use self::request::{PendingOutcome, Request, RequestError, Response};
pub use self::response::large::LargeResponses;
