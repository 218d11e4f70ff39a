//! Ties each request between nodes to the type of its response.
//!
//! The last field of a request is a [`Returns<T>`]. The caller gets that field from [`Returns::request`], in
//! a function that decodes a `T`. The serving node finds the field in the decoded request, and has no other
//! way to make an [`EncodedResponse`]. So the code compiles only if both sides use the declared type.

use std::marker::PhantomData;

use helix_platform::versioned;
use serde::{Deserialize, Serialize};

/// Declares that the response to a request is a `T`. This field takes no bytes on the wire.
#[derive(Serialize, Deserialize)]
pub struct Returns<T>(PhantomData<fn() -> T>);

/// A response of the type that its request declares.
pub struct EncodedResponse(Vec<u8>);

impl<T> Returns<T> {
    /// Builds a request whose response is a `T`.
    pub fn request<R>(build: impl FnOnce(Self) -> R) -> R {
        build(Self(PhantomData))
    }
}

impl<T: Serialize> Returns<T> {
    /// Encodes the response to the request that held this field.
    pub fn encode(self, response: &T) -> EncodedResponse {
        EncodedResponse(versioned::encode(response))
    }
}

impl EncodedResponse {
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}
