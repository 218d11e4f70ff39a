//! The guard checks each request and each response before the decoder.
//!
//! The decoder (`kafka-protocol`) only requires one byte for each element that an array claims, and then
//! allocates them all. An element can take a hundred times that, so a few large requests could abort the
//! process. The guard therefore walks the request by its schema first. It checks that every length fits into
//! the bytes that have arrived, and that the decoder will not allocate more than a limit. A schema is data
//! (see `schema.rs`); the table of APIs names one for each.

pub mod cluster;
pub mod configs;
pub mod describe;
pub mod groups;
pub mod log;
pub mod responses;
mod schema;
pub mod security;
pub mod share;
mod texts;
pub mod topics;
pub mod transactions;
mod walk;

use bytes::Bytes;
use thiserror::Error;

pub use self::schema::Schema;
use self::walk::Walker;

/// The memory that decoding a request header may allocate: enough for thousands of tagged fields, although
/// none is defined.
const MAX_HEADER_DECODED_BYTES: usize = 1024 * 1024;

/// The limits of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GuardLimits {
    /// The memory that decoding may allocate besides the request's own buffer. For requests with much larger
    /// responses, it includes the least memory of the response.
    pub max_decoded_bytes: usize,
}

/// The cost of a request that passed the guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GuardReport {
    /// An upper bound of the memory that decoding allocates. For requests with much larger responses, it
    /// includes the least memory of the response. Strings and records are slices of the request and do not
    /// count.
    pub decoded_bytes: usize,
    /// Bytes after the last field, which are ignored.
    pub trailing_bytes: usize,
}

/// Why a request must not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum GuardError {
    /// The API is not served.
    #[error("API {api_key} is not served")]
    UnknownApi {
        /// The API key of the request.
        api_key: i16,
    },
    /// This version of the API is not served.
    #[error("API {api_key} is served in versions {min} to {max}, not {version}")]
    Version {
        /// The API key of the request.
        api_key: i16,
        /// The version of the request.
        version: i16,
        /// Lowest version served.
        min: i16,
        /// Highest version served.
        max: i16,
    },
    /// The request ends in the middle of a field.
    #[error("field {field} reaches past the end of the message")]
    Truncated {
        /// Name of the field.
        field: &'static str,
    },
    /// A length below -1, or null where there must be a value.
    #[error("field {field} has an impossible length, or is null but must not be")]
    Length {
        /// Name of the field.
        field: &'static str,
    },
    /// A variable-length integer that does not fit into 32 bits.
    #[error("field {field} holds a malformed variable-length integer")]
    VarInt {
        /// Name of the field.
        field: &'static str,
    },
    /// Tagged fields out of order, of the wrong size, or not defined in this version.
    #[error("tagged field {tag} of {field} {reason}")]
    Tag {
        /// Name of the structure that contains it.
        field: &'static str,
        /// The tag.
        tag: u32,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// Decoding would allocate too much.
    #[error("decoding the request would take more than {limit} bytes of memory: send fewer elements at once")]
    TooLarge {
        /// The limit.
        limit: usize,
    },
}

/// The body of a request (what follows its header), not decoded yet.
#[derive(Debug, Clone, Copy)]
pub struct Body<'a> {
    /// The schema of the request.
    pub schema: &'static Schema,
    /// The version of the request.
    pub version: i16,
    /// Whether that version has compact lengths and tagged fields.
    pub is_flexible: bool,
    /// The body itself.
    pub bytes: &'a [u8],
}

impl<'a> Body<'a> {
    fn walker(&self, limits: &GuardLimits) -> Walker<'a> {
        Walker::new(self.bytes, self.version, self.is_flexible, limits.max_decoded_bytes)
    }

    /// Checks the request. Afterwards, the decoder either decodes it or returns an error.
    ///
    /// # Errors
    /// If the request is malformed or would take more memory than the limits allow.
    pub fn check(&self, limits: &GuardLimits) -> Result<GuardReport, GuardError> {
        let mut walker = self.walker(limits);
        walker.message(self.schema)?;
        // Bytes after the last field are ignored, as in Kafka: librdkafka 2.12 sends three bytes too many
        // when it requests all topics in Metadata version 13.
        Ok(GuardReport { decoded_bytes: walker.decoded_bytes(), trailing_bytes: walker.remaining() })
    }

    /// Replaces invalid UTF-8 in the texts of the request by replacement characters (U+FFFD), as Kafka does.
    /// `None` if all texts are valid.
    ///
    /// # Errors
    /// If the request is malformed or would take more memory than the limits allow.
    pub fn with_valid_texts(&self, limits: &GuardLimits) -> Result<Option<Bytes>, GuardError> {
        let mut walker = self.walker(limits).collecting_edits();
        walker.message(self.schema)?;
        let decoded_bytes = walker.decoded_bytes();
        let edits = walker.into_edits();
        if edits.is_empty() {
            return Ok(None);
        }
        if decoded_bytes.saturating_add(self.bytes.len()) > limits.max_decoded_bytes {
            return Err(GuardError::TooLarge { limit: limits.max_decoded_bytes });
        }
        Ok(Some(texts::edited(self.bytes, &edits)))
    }
}

/// Checks a request header of version 1 or 2 and returns its length.
///
/// # Errors
/// [`GuardError::Truncated`] if `bytes` end before the header does, another error if it is malformed.
pub fn check_header(header_version: i16, bytes: &[u8]) -> Result<usize, GuardError> {
    let mut walker = Walker::new(bytes, header_version, header_version >= 2, MAX_HEADER_DECODED_BYTES);
    walker.message(&cluster::REQUEST_HEADER)?;
    Ok(bytes.len() - walker.remaining())
}
