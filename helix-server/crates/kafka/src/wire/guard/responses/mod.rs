//! The guard for responses, which the commands read from any cluster, and the console from other nodes.

mod decode;
mod samples;
mod table;
#[cfg(test)]
mod tests;

pub use self::decode::{Guarded, decode_body, take_header};
pub use self::table::RESPONSE_CHECKS;
