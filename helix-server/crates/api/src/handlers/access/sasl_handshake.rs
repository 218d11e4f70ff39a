//! SaslHandshake (key 17): the client chooses how it logs in.

use helix_platform::security::login::Mechanism;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::request::{Outcome, Reply, Request, RequestError, decode};
use crate::handlers::response::errors;

/// The response where no login is due: the listener has none, or the client has logged in.
pub(crate) fn handle(_request: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ResponseError::IllegalSaslState.code())
}

/// The mechanism that the client has chosen, if it is among the enabled ones, and the response.
pub(crate) fn choose(
    request: &Request,
    enabled: &[Mechanism],
) -> Result<(Option<Mechanism>, Outcome), RequestError> {
    let decoded: SaslHandshakeRequest = decode(request)?;
    let chosen = Mechanism::named(&decoded.mechanism).filter(|chosen| enabled.contains(chosen));
    let code = if chosen.is_some() { errors::NONE } else { ResponseError::UnsupportedSaslMechanism.code() };
    let names = enabled.iter().map(|mechanism| StrBytes::from_static_str(mechanism.name()));
    let response = SaslHandshakeResponse::default().with_error_code(code).with_mechanisms(names.collect());
    Ok((chosen, Reply::to(request).whole(&response)))
}
