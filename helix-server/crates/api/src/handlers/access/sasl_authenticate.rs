//! SaslAuthenticate (key 36): carries the messages of a login.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::request::{Outcome, Reply, Request, RequestError, decode};

/// The response where no login is due: the listener has none, or the client has logged in.
pub(crate) fn handle(_request: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    let message = "no login is in progress: send SaslHandshake first, to a listener with logins";
    refusal(ResponseError::IllegalSaslState, message.to_owned())
}

fn refusal(error: ResponseError, message: String) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_string(message)))
}

/// The message of the client.
pub(crate) fn message(request: &Request) -> Result<Bytes, RequestError> {
    decode::<SaslAuthenticateRequest>(request).map(|decoded| decoded.auth_bytes)
}

/// The next message to the client. `lifetime_ms` is 0 unless the session ends.
pub(crate) fn proceed(request: &Request, message: Vec<u8>, lifetime_ms: i64) -> Outcome {
    let response = SaslAuthenticateResponse::default().with_auth_bytes(message.into());
    let response =
        if request.version >= 1 { response.with_session_lifetime_ms(lifetime_ms) } else { response };
    Reply::to(request).whole(&response)
}

/// Ends the login. The text is the same for every cause, so that it tells nothing about users.
pub(crate) fn refused(request: &Request, mechanism: &str) -> Outcome {
    let message = format!("Authentication failed: invalid credentials with SASL mechanism {mechanism}");
    Reply::to(request).whole(&refusal(ResponseError::SaslAuthenticationFailed, message))
}
