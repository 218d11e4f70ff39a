//! The rights that each request needs, as in Kafka. Requests are checked before their handlers see them:
//! what a client may not do is taken out, and added to the response with an error.
//!
//! Handlers that encode their own responses, such as Produce and Fetch, check each partition themselves. Every
//! other request has an entry here, or its API does not compile.

mod cluster;
mod configurations;
mod groups;
mod offsets;
mod producers;
mod share_groups;
mod topics;
mod transactions;

use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::rights::Rights;
use crate::handlers::context::Context;
use crate::handlers::request::topic_ids::unknown_id_in;

pub const DENIED: &str = "Authorization failed.";

/// Changes a response: adds what was taken out of the request, or removes what the client may not see.
pub(crate) type Amendment<R> = Box<dyn FnOnce(&mut R) + Send>;

/// The outcome of a check.
pub(crate) enum Checked<R> {
    /// The handler gets the request. Its response may have to be amended.
    Allowed(Option<Amendment<R>>),
    /// The whole request is refused with this response.
    Refused(R),
}

/// A request that needs rights.
pub(crate) trait Restricted: Sized {
    /// Its response.
    type Response: 'static;

    /// Takes out what the client may not do.
    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response>;
}

/// Checks a request if there is an authorizer.
pub(crate) fn check<Q: Restricted>(context: &Context, request: &mut Q) -> Checked<Q::Response> {
    match Rights::of(&context.services.broker, &context.session) {
        Some(rights) => request.check(&rights, context.version),
        None => Checked::Allowed(None),
    }
}

impl<R> Checked<R> {
    const ALLOWED: Self = Self::Allowed(None);

    fn amended(amend: impl FnOnce(&mut R) + Send + 'static) -> Self {
        Self::Allowed(Some(Box::new(amend)))
    }

    /// Adds `denied` to the response, if there is any.
    fn with<T: Send + 'static>(denied: Vec<T>, add: impl FnOnce(&mut R, Vec<T>) + Send + 'static) -> Self {
        if denied.is_empty() { Self::ALLOWED } else { Self::amended(|response| add(response, denied)) }
    }

    fn refused_unless(allowed: bool, refused: impl FnOnce() -> R) -> Self {
        if allowed { Self::ALLOWED } else { Self::Refused(refused()) }
    }
}

/// Takes out of a request what is not allowed.
fn take<T>(all: &mut Vec<T>, mut is_allowed: impl FnMut(&T) -> bool) -> Vec<T> {
    all.extract_if(.., |one| !is_allowed(one)).collect()
}

/// Whether a name stands for an id that no topic has. The error for it tells nothing, so it needs no right.
fn is_unknown_id(name: &str, is_by_id: bool) -> bool {
    is_by_id && unknown_id_in(name).is_some()
}

fn message() -> Option<StrBytes> {
    Some(StrBytes::from_static_str(DENIED))
}

/// Requests that need no right.
macro_rules! free {
    ($($request:ident => $response:ident),+ $(,)?) => {$(
        impl Restricted for $request {
            type Response = $response;

            fn check(&mut self, _: &Rights, _: i16) -> Checked<$response> {
                Checked::ALLOWED
            }
        }
    )+};
}

free! {
    ApiVersionsRequest => ApiVersionsResponse,
    SaslHandshakeRequest => SaslHandshakeResponse,
    SaslAuthenticateRequest => SaslAuthenticateResponse,
}
