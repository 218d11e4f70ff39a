//! The encoding of *user calls*: Kafka requests that a node sends to another one in the name of a user, and the
//! responses. Pure.

use bytes::{BufMut, Bytes, BytesMut};
use helix_platform::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::DecodeError;
use crate::peers::codec::frame::{self, FRAME_HEADER_BYTES, FrameError, FrameKind};
use crate::peers::heartbeats::clocks::Moment;

/// A part of a user call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserCallMessage {
    /// Identifies the call; chosen by the node that sends the request.
    pub id: u64,
    /// What `body` is.
    pub part: UserCallPart,
    /// An encoded Kafka request without its header, or a response with its header. Nodes encode
    /// their own requests with postcard.
    pub body: Bytes,
}

/// A request, or news about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserCallPart {
    /// A request.
    Request(UserRequest),
    /// The response.
    Response,
    /// There is no response, for this reason.
    Refused(String),
    /// Nobody waits for the response any more.
    Abandoned,
    /// A request in the name of the sender itself, for this node. Another node passes it on.
    NodeRequest(NodeId),
    /// A request that the receiver refuses from this moment on, because its sender then reports an error.
    ExpiringRequest(UserRequest, Moment),
}

/// Who sends a request, and which one it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRequest {
    /// The name of the user, and from feature level 23 on their groups, each after a zero byte. The node that
    /// sends the request has checked who they are.
    pub user: String,
    /// The user's address, as Kafka writes it: with a slash in front.
    pub host: String,
    /// The client id.
    pub client_id: String,
    /// The API's key.
    pub api_key: i16,
    /// The version of the request.
    pub version: i16,
    /// For how long the sender waits for the response.
    pub limit_ms: u32,
}

/// Encodes a message as a frame.
///
/// # Errors
/// If the frame would exceed 4 GiB.
pub fn encode(message: &UserCallMessage) -> Result<Bytes, FrameError> {
    let UserCallMessage { id, part, body } = message;
    let meta = postcard::to_vec(&(part, id, crc32fast::hash(body)))
        .expect("messages of numbers and texts always encode");
    let mut frame = BytesMut::with_capacity(FRAME_HEADER_BYTES + meta.len() + body.len());
    frame.put_bytes(0, FRAME_HEADER_BYTES);
    frame.extend_from_slice(&meta);
    frame::finish(&mut frame, 0, FrameKind::UserCall, body.len())?;
    frame.extend_from_slice(body);
    Ok(frame.freeze())
}

/// Decodes the meta and the payload of a frame.
///
/// # Errors
/// If this release doesn't know the message, or the body was corrupted.
pub fn decode(meta: &[u8], body: Bytes) -> Result<UserCallMessage, DecodeError> {
    // The checksum of the meta was right, so only a later release can have sent something else.
    let unknown = || DecodeError::UnknownMessage(meta.first().copied().unwrap_or_default());
    let decoded = postcard::take_from_bytes::<(UserCallPart, u64, u32)>(meta);
    let Ok(((part, id, crc32), [])) = decoded else { return Err(unknown()) };
    if crc32fast::hash(&body) != crc32 {
        return Err(DecodeError::Payload);
    }
    Ok(UserCallMessage { id, part, body })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};
    use proptest::{collection, sample};

    use super::*;
    use crate::peers::codec::frame::FrameHeader;

    fn messages(texts: [String; 3], numbers: (i16, i16, u32), body: Vec<u8>) -> [UserCallMessage; 4] {
        let ([user, host, client_id], (api_key, version, limit_ms)) = (texts, numbers);
        let reason = user.clone();
        let request = UserRequest { user, host, client_id, api_key, version, limit_ms };
        let body = Bytes::from(body);
        let refused = UserCallPart::Refused(reason);
        [UserCallPart::Request(request), UserCallPart::Response, refused, UserCallPart::Abandoned]
            .map(|part| UserCallMessage { id: u64::from(limit_ms), part, body: body.clone() })
    }

    proptest! {
        #[test]
        fn messages_survive_encoding_and_damage_is_noticed(
            texts: [String; 3],
            numbers: (i16, i16, u32),
            body in collection::vec(any::<u8>(), 1..50),
            at: sample::Index,
        ) {
            for message in messages(texts, numbers, body) {
                let frame = encode(&message).unwrap();
                let header = FrameHeader::decode(frame.first_chunk().unwrap(), usize::MAX).unwrap();
                let (meta, body) = header.open(frame.slice(FRAME_HEADER_BYTES..)).unwrap();
                assert!(decode(&meta[..at.index(meta.len())], body.clone()).is_err());
                let mut damaged = body.to_vec();
                damaged[at.index(body.len())] ^= 1;
                assert_eq!(decode(&meta, damaged.into()), Err(DecodeError::Payload));
                assert_eq!(decode(&meta, body), Ok(message));
            }
        }

        #[test]
        fn decoding_random_bytes_never_panics(meta in collection::vec(any::<u8>(), 0..100)) {
            let _ = decode(&meta, Bytes::new());
        }
    }
}
