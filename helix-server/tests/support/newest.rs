//! Bodies of the versions that the `kafka-protocol` crate lacks, made from those of the version before.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Encodable;
use uuid::Uuid;

/// A name that takes as many bytes as a topic id, with its length.
pub(crate) const ID_SIZED: &str = "topic-with-id-0";

/// The last version of which the crate has both the request and the response.
pub(crate) fn last_known(key: ApiKey) -> i16 {
    match key {
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
        ApiKey::TxnOffsetCommit => 5,
        _ => key.valid_versions().max,
    }
}

fn replaced(body: &[u8], old: &[u8], new: &[u8]) -> Bytes {
    let mut body = body.to_vec();
    for at in 0..body.len() {
        if body[at..].starts_with(old) {
            body[at..at + new.len()].copy_from_slice(new);
        }
    }
    body.into()
}

fn encoded_name() -> Vec<u8> {
    [&[16], ID_SIZED.as_bytes()].concat()
}

/// Encodes a request in the API's version with ids. The topic [`ID_SIZED`] gets this one.
pub(crate) fn with_id(key: ApiKey, request: &impl Encodable, id: Uuid) -> Bytes {
    let mut body = BytesMut::new();
    request.encode(&mut body, last_known(key)).expect("the request fits its version");
    replaced(&body, &encoded_name(), id.as_bytes())
}

/// Turns a response with this id into one of the version before, with the topic [`ID_SIZED`].
pub(crate) fn without_id(body: &[u8], id: Uuid) -> Bytes {
    replaced(body, id.as_bytes(), &encoded_name())
}
