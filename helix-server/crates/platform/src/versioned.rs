//! The encoding of small values on disk and between nodes whose format changes over releases: a version byte,
//! then postcard. The hot path has its own encodings.

use std::convert::Infallible;

use bytes::Bytes;
use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::levels::Level;

/// The version of formats that have never changed.
pub const FORMAT_VERSION: u8 = 1;

/// Why postcard cannot decode a slice.
pub type PostcardError = DeserializerError<UnexpectedEnd, Infallible>;

/// A value cannot be decoded.
#[derive(Debug, Error)]
pub enum VersionedError {
    /// Written by a newer version of Helix.
    #[error("format version {found} is newer than this release understands ({newest}): upgrade this node")]
    Version {
        /// The version found.
        found: u8,
        /// The newest version that this release can read.
        newest: u8,
    },
    /// Written at a feature level that this release does not support.
    #[error("it needs level {0} of helix.version, which this release does not support: upgrade this node")]
    Level(Level),
    /// The bytes do not form a value.
    #[error("the value is damaged: {}", damage(.0))]
    Damaged(#[from] PostcardError),
    /// The bytes can be decoded, but no encoder writes such a value.
    #[error("the value contradicts itself, so it is damaged although it can be decoded")]
    Contradiction,
    /// No bytes at all.
    #[error("the value is empty")]
    Empty,
}

/// Postcard's own messages are only the names of its variants.
fn damage(error: &PostcardError) -> &'static str {
    match error {
        DeserializerError::Decode(DecodeError::Pop(_)) => "it ends too early",
        _ => "a field has an impossible value",
    }
}

/// Encodes a value with version 1.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_as(FORMAT_VERSION, value)
}

/// Encodes a value with the given version.
pub fn encode_as<T: Serialize>(version: u8, value: &T) -> Vec<u8> {
    let mut out = vec![version];
    postcard::to_extend(value, &mut out).expect("plain owned data always serialises into a growing buffer");
    out
}

/// Encodes `before`, the chunks as one `Vec<u8>`, and `after`, as [`encode_as`] would. It shares the chunks
/// instead of copying them.
pub fn encode_around(
    version: u8,
    before: &impl Serialize,
    chunks: Vec<Bytes>,
    after: &impl Serialize,
) -> Vec<Bytes> {
    let head = encode_as(version, &(before, chunks.iter().map(Bytes::len).sum::<usize>()));
    let tail = Bytes::from(encode(after)).slice(1..);
    std::iter::once(head.into()).chain(chunks).chain([tail]).collect()
}

/// Decodes a value written by [`encode`].
///
/// # Errors
/// If the version is newer than this release knows, or the bytes are damaged.
pub fn decode<T: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<T, VersionedError> {
    match split(bytes)? {
        (FORMAT_VERSION, rest) => decode_rest(rest),
        (found, _) => Err(VersionedError::Version { found, newest: FORMAT_VERSION }),
    }
}

/// Adds a further value to one that is encoded with version 1, for [`decode_extended`]. The first chunk is
/// not empty.
pub fn extend<E: Serialize>(encoded: &[Bytes], extended: u8, more: &E) -> Vec<Bytes> {
    let head = [Bytes::from(vec![extended]), encoded[0].slice(1..)];
    let tail = Bytes::from(encode(more)).slice(1..);
    head.into_iter().chain(encoded[1..].iter().cloned()).chain([tail]).collect()
}

/// Decodes a value of version 1, or of the version `extended`, which has a further value after it.
///
/// # Errors
/// If the version is another one, or the bytes are damaged.
pub fn decode_extended<T, E>(bytes: &[u8], extended: u8) -> Result<(T, Option<E>), VersionedError>
where
    T: for<'a> Deserialize<'a>,
    E: for<'a> Deserialize<'a>,
{
    match split(bytes)? {
        (FORMAT_VERSION, rest) => Ok((decode_rest(rest)?, None)),
        (found, rest) if found == extended => decode_rest(rest).map(|(value, more)| (value, Some(more))),
        (found, _) => Err(VersionedError::Version { found, newest: extended }),
    }
}

/// Splits an encoded value into its version and the rest, for [`decode_rest`].
///
/// # Errors
/// If there are no bytes.
pub fn split(bytes: &[u8]) -> Result<(u8, &[u8]), VersionedError> {
    bytes.split_first().map(|(version, rest)| (*version, rest)).ok_or(VersionedError::Empty)
}

/// Decodes what follows the version byte.
///
/// # Errors
/// If the bytes are damaged.
pub fn decode_rest<T: for<'a> Deserialize<'a>>(rest: &[u8]) -> Result<T, VersionedError> {
    Ok(postcard::from_bytes(rest)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_encoded_as_one_list_of_bytes() {
        let chunks = encode_around(1, &7_u32, vec![vec![1; 200].into(), vec![2; 100].into()], &"end");
        let value = (7_u32, [vec![1_u8; 200], vec![2; 100]].concat(), "end");
        assert_eq!(chunks.concat(), encode(&value));
        assert_eq!(extend(&chunks, 2, &true).concat(), encode_as(2, &(value, true)));
    }

    #[test]
    fn values_survive_a_round_trip_and_newer_versions_are_rejected() {
        let value = (7u32, "orders".to_owned());
        let mut bytes = encode(&value);
        assert_eq!(decode::<(u32, String)>(&bytes).unwrap(), value);
        bytes[0] = FORMAT_VERSION + 1;
        assert!(matches!(
            decode::<(u32, String)>(&bytes),
            Err(VersionedError::Version { found: 2, newest: 1 })
        ));
        assert!(matches!(decode::<u32>(&[]), Err(VersionedError::Empty)));
    }
}
