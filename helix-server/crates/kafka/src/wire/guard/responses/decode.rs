//! The only place where responses are decoded.

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};

use crate::wire::guard::GuardError;
use crate::wire::guard::schema::{Schema, int32};
use crate::wire::guard::walk::Walker;

const HEADER: Schema = Schema::new("ResponseHeader", &[int32("correlation_id")]);

/// A request whose response has a schema. No other can be sent.
#[diagnostic::on_unimplemented(note = "describe its response in wire/guard/responses/table.rs")]
pub trait Guarded: Request {
    const RESPONSE: &'static Schema;

    /// The header of the response doesn't tell: that of ApiVersions is never flexible.
    fn is_flexible(version: i16) -> bool {
        Self::header_version(version) >= 2
    }
}

/// Takes the header from a response, and returns its correlation id.
pub fn take_header<R: Guarded>(version: i16, response: &mut Bytes) -> Option<i32> {
    // Its tagged fields are skipped, so they take no memory.
    let mut walker = Walker::new(response, 0, R::Response::header_version(version) >= 1, usize::MAX);
    walker.message(&HEADER).ok()?;
    let length = response.len() - walker.remaining();
    Some(response.split_to(length).get_i32())
}

/// Decodes what follows the header. Texts and records are slices of `body`, and don't count for the limit.
pub fn decode_body<R: Guarded>(
    version: i16,
    mut body: Bytes,
    max_decoded_bytes: usize,
) -> Result<R::Response, String> {
    match Walker::new(&body, version, R::is_flexible(version), max_decoded_bytes).message(R::RESPONSE) {
        Ok(()) => R::Response::decode(&mut body, version).map_err(|error| error.to_string()),
        Err(GuardError::TooLarge { limit }) => {
            Err(format!("it would take more than {} MiB of memory; ask for less at once", limit >> 20))
        }
        Err(error) => Err(error.to_string()),
    }
}
