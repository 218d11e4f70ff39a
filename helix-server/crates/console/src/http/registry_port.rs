//! The port of the schema registry. It shares the console's logins.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aws_lc_rs::hmac;
use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use helix_platform::budget::{Budget, Permit};
use helix_platform::ops::http::{Caller, Origin};
use helix_platform::security::login::users::ProvenUser;
use helix_platform::security::principal::Principal;
use helix_schemas::rest::{CONTENT_TYPE, MAX_REQUEST_BYTES, RestError, RestRequest, RestResponse};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::answer::{Answer, CHUNK_BYTES};
use super::question;
use super::refusal::Refusal;
use super::turns::Turns;
use crate::login::Credentials;
use crate::login::viewer::Viewer;
use crate::{Console, OpenAddresses};

/// Clients send their password with each request, and checking it takes milliseconds.
const PASSWORD_TIME: Duration = Duration::from_secs(60);
const MAX_PASSWORDS: usize = 10_000;
/// For long requests. Forwarding copies each a few times.
const BODIES_BYTES: usize = 16 << 20;

struct RegistryPort {
    console: Arc<Console>,
    open_addresses: OpenAddresses,
    bodies: Budget,
    long_responses: Turns,
    /// By a keyed hash of the header.
    verified: Mutex<HashMap<Vec<u8>, (ProvenUser, Instant)>>,
    key: hmac::Key,
}

impl Console {
    pub fn registry_router(self: &Arc<Self>, open_addresses: OpenAddresses) -> Router {
        let memory_bytes = self.config.broker.memory_bytes;
        Router::new().fallback(serve).with_state(Arc::new(RegistryPort {
            console: Arc::clone(self),
            open_addresses,
            bodies: Budget::new(BODIES_BYTES),
            long_responses: Turns::new(memory_bytes),
            verified: Mutex::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, self.env.random_uuid().as_bytes()),
        }))
    }
}

async fn serve(
    State(port): State<Arc<RegistryPort>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
) -> Response {
    let (head, mut body) = request.into_parts();
    let mut response =
        port.answer(caller, &head, &mut body).await.unwrap_or_else(|Refusal { status, reason }| {
            (status, RestResponse::from(RestError::new(status.as_u16().into(), reason)).body).into_response()
        });
    question::skip_within(&mut body, 4 * MAX_REQUEST_BYTES).await;
    let wants_plain = head.headers.get(header::ACCEPT).is_some_and(|it| it == "application/json");
    let challenge = (response.status() == StatusCode::UNAUTHORIZED)
        .then_some((header::WWW_AUTHENTICATE, "Basic realm=\"Helix\""));
    let usual = [
        (header::CONTENT_TYPE, if wants_plain { "application/json" } else { CONTENT_TYPE }),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    for (name, value) in usual.into_iter().chain(challenge) {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

impl RegistryPort {
    async fn answer(&self, caller: Caller, head: &Parts, body: &mut Body) -> Result<Response, Refusal> {
        let viewer = self.viewer(caller, &head.headers).await?;
        let (body, _memory) = self.receive(body).await?;
        let method = if head.method == "HEAD" { "GET" } else { head.method.as_str() };
        let request = RestRequest {
            body,
            ..RestRequest::new(method, head.uri.path_and_query().map_or("/", |it| it.as_str()), "")
        };
        let RestResponse { status, body } = viewer.ask_registry(request.sent_by(client(&head.headers))).await;
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        if body.len() <= CHUNK_BYTES {
            return Ok((status, body).into_response());
        }
        let busy = || Refusal::over_quota("many long responses are on their way: try again");
        let turn = self.long_responses.try_hold(body.len()).ok_or_else(busy)?;
        Ok((status, Answer::of_text(&body).send_in(turn, &self.console.env)).into_response())
    }

    /// Only bytes that have arrived take memory, so a stalled upload holds up no other.
    async fn receive(&self, body: &mut Body) -> Result<(String, Permit), Refusal> {
        let (mut bytes, mut memory) = (Vec::new(), Some(self.bodies.overdraw(0)));
        let take = |part: &[u8]| {
            let Some(held) = &mut memory else { return };
            bytes.extend_from_slice(part);
            held.resize(bytes.len().saturating_sub(question::SHORT_BYTES));
            if held.amount() > 0 && self.bodies.used() > BODIES_BYTES {
                (bytes, memory) = Default::default();
            }
        };
        if !question::each_part(body, MAX_REQUEST_BYTES, take).await? {
            return Err(Refusal::too_large("a request may have 4 MiB"));
        }
        let memory =
            memory.ok_or_else(|| Refusal::over_quota("many long requests are on their way: try again"))?;
        Ok((String::from_utf8(bytes).map_err(|_| Refusal::invalid("the body is not UTF-8"))?, memory))
    }

    async fn viewer(&self, caller: Caller, headers: &HeaderMap) -> Result<Viewer, Refusal> {
        let console = &self.console;
        let (Origin::Network(from), None) = (caller.origin, headers.get(header::ORIGIN)) else {
            return Err(Refusal::denied("the registry takes no requests from web pages"));
        };
        console.check_address(from).await?;
        // Its users may be old too.
        if !console.has_caught_up.load(Ordering::Acquire) {
            return Err(Refusal::unavailable(
                "this node has not caught up with its cluster: try again, or use another node",
            ));
        }
        let user = match caller.arrived_on {
            own if !self.open_addresses.contains(own) => self.log_in(headers, from).await?,
            Some(own) if !own.is_loopback() => Principal::default(),
            _ => console.origin_check.check_host(headers).map(|()| Principal::default())?,
        };
        Ok(Viewer::new(console.services()?, user, from))
    }

    async fn log_in(&self, headers: &HeaderMap, from: SocketAddr) -> Result<Principal, Refusal> {
        let given = headers.get(header::AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
        let Some(credentials) = Credentials::of_basic(headers) else {
            return self.console.check_token(given, from).await;
        };
        let hash = hmac::sign(&self.key, given).as_ref().to_vec();
        let known = self.verified.lock().get(&hash).cloned();
        if let Some((user, _)) = known.filter(|(user, since)| {
            since.elapsed() < PASSWORD_TIME && self.console.users().has_unchanged(user)
        }) {
            return Ok(user.principal);
        }
        let user = self.console.check_password(credentials, from).await?;
        let mut verified = self.verified.lock();
        if verified.len() >= MAX_PASSWORDS {
            verified.clear();
        }
        verified.insert(hash, (user.clone(), Instant::now()));
        Ok(user.principal)
    }
}

/// Libraries differ in how they number Protobuf's messages.
fn client(headers: &HeaderMap) -> &str {
    let header = ["confluent-client-version", "user-agent"].into_iter().find_map(|it| headers.get(it));
    header.and_then(|it| it.to_str().ok()).unwrap_or_default()
}
