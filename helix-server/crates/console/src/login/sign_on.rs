//! The console's single sign-on: its two routes, its cookies, and its logout. `security::oidc` has the
//! protocol.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use axum::Router;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::routing::get;
use helix_broker::broker::Broker;
use helix_platform::config::BrokerConfig;
use helix_platform::config::access::sign_on::SafeUrl;
use helix_platform::ops::http::{Caller, Origin};
use helix_platform::security::oidc::attempt::{Attempt, random_secret};
use helix_platform::security::oidc::provider::{CALLBACK_PATH, Provider, SignInError, SignedIn};
use helix_platform::security::oidc::{Identity, admission};
use helix_platform::security::principal::Principal;
use helix_replication::controller::image::console_sessions::{SessionChange, SessionKey};

use super::cookies::Cookie;
use super::shared_sessions::{self, SharedSessions};
use crate::Console;
use crate::http::assets;
use crate::http::refusal::Refusal;
use crate::http::turns::Turns;

const START_PATH: &str = "/console/oidc/start";
/// How long a user may take at the provider.
const ATTEMPT_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// A longer ID token isn't kept for the logout, because proxies often allow only 4 KiB of headers.
const MAX_HINT_BYTES: usize = 2048;

pub(crate) struct SignOn {
    provider: Provider,
    sessions: SharedSessions,
    /// Anybody can make the node redeem a code, so addresses take turns.
    redemptions: Turns,
    attempt_cookie: Cookie,
    session_cookie: Cookie,
    /// The ID token, which tells the provider whose session a logout ends. It gives no access to the console.
    hint_cookie: Cookie,
}

/// What a browser has to do after a logout.
#[derive(Default)]
pub(crate) struct SignedOut {
    pub(crate) cookies: Vec<HeaderValue>,
    /// Where it ends its session at the provider.
    pub(crate) next_url: Option<String>,
}

impl SignOn {
    pub(crate) fn of(config: &BrokerConfig) -> Option<Self> {
        // A load balancer may end TLS, so the address that browsers use decides.
        let has_tls = config.oidc_console_url.as_ref().is_some_and(SafeUrl::has_tls);
        Some(Self {
            provider: Provider::of(config)?,
            sessions: SharedSessions::default(),
            redemptions: Turns::new(config.memory_bytes),
            attempt_cookie: Cookie::lax("helix-sign-in", has_tls),
            // The callback has to see it. Other sites can still cause no call: see `OriginCheck`.
            session_cookie: Cookie::lax("helix-session", has_tls),
            hint_cookie: Cookie::strict("helix-sign-out", has_tls),
        })
    }

    pub(crate) fn start_url(&self) -> String {
        format!("{}{START_PATH}", self.provider.console_origin)
    }

    fn key_in(&self, headers: &HeaderMap) -> Option<SessionKey> {
        self.session_cookie.value(headers).map(session_key)
    }

    fn attempt_answered_by(&self, headers: &HeaderMap, query: &str) -> Option<Attempt> {
        self.attempt_cookie.value(headers).and_then(Attempt::of_cookie).filter(|it| it.is_answered_by(query))
    }

    async fn end_session(&self, broker: &Broker, headers: &HeaderMap) -> Result<(), Refusal> {
        let Some(key) = self.key_in(headers) else { return Ok(()) };
        // Only a session that exists is worth an entry in the metadata log.
        if let Some(identity) = self.sessions.identity(broker, &key).await? {
            shared_sessions::change(broker, SessionChange::End(key)).await?;
            tracing::info!(user = identity.user, "signed out of the console");
        }
        Ok(())
    }

    fn cookies(&self, session_id: &str, id_token: &str) -> Vec<HeaderValue> {
        let lifetime = Duration::from_millis(self.provider.config.oidc_session_ms.unsigned_abs());
        let is_token = id_token.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it));
        let hint = match is_token && id_token.len() <= MAX_HINT_BYTES {
            true => self.hint_cookie.set(id_token, lifetime),
            false => self.hint_cookie.removed(),
        };
        vec![self.session_cookie.set(session_id, lifetime), hint]
    }
}

fn session_key(session_id: &str) -> SessionKey {
    digest(&SHA256, session_id.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

impl From<SignInError> for Refusal {
    fn from(error: SignInError) -> Self {
        match error {
            SignInError::Unavailable(reason) => Self::new(StatusCode::BAD_GATEWAY, reason),
            SignInError::Refused(reason) => Self::denied(reason),
        }
    }
}

pub(crate) fn routes() -> Router<Arc<Console>> {
    Router::new().route(START_PATH, get(visit)).route(CALLBACK_PATH, get(visit))
}

async fn visit(
    State(console): State<Arc<Console>>,
    ConnectInfo(Caller { origin, .. }): ConnectInfo<Caller>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let (Some(sign_on), Origin::Network(from)) = (&console.sign_on, origin) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let query = uri.query().unwrap_or_default();
    let response = match console.origin_check.check_host(&headers) {
        Err(refusal) => Err(refusal.into()),
        Ok(()) if uri.path() == START_PATH => console.start_sign_in(sign_on, query).await,
        Ok(()) => console.finish_sign_in(sign_on, &headers, query, from).await,
    };
    let mut response = match response {
        Ok(response) => response,
        Err(refusal) => {
            console.note_failure("", &refusal.reason, from).await;
            assets::failure_page("Sign-in failed", &refusal)
        }
    };
    // A state counts once, also if the sign-in has failed.
    if uri.path() == CALLBACK_PATH && sign_on.attempt_answered_by(&headers, query).is_some() {
        response.headers_mut().append(header::SET_COOKIE, sign_on.attempt_cookie.removed());
    }
    response
}

/// 303 keeps a browser from repeating a form (RFC 9700, section 4.12).
fn redirect(to: &str, cookies: Vec<HeaderValue>) -> Response {
    let headers = [
        (header::LOCATION, to),
        (header::CACHE_CONTROL, "no-store"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    let cookies = AppendHeaders(cookies.into_iter().map(|cookie| (header::SET_COOKIE, cookie)));
    (StatusCode::SEE_OTHER, headers, cookies).into_response()
}

impl Console {
    async fn start_sign_in(&self, sign_on: &SignOn, query: &str) -> Result<Response, Refusal> {
        let attempt = Attempt::begin(query).map_err(Refusal::invalid)?;
        // A node without services could not store the session.
        self.services()?;
        let url = sign_on.provider.sign_in_url(&attempt).await?;
        Ok(redirect(url.as_str(), vec![sign_on.attempt_cookie.set(&attempt.to_cookie(), ATTEMPT_LIFETIME)]))
    }

    async fn finish_sign_in(
        &self,
        sign_on: &SignOn,
        headers: &HeaderMap,
        query: &str,
        from: SocketAddr,
    ) -> Result<Response, Refusal> {
        let attempt = sign_on.attempt_answered_by(headers, query).ok_or_else(|| {
            Refusal::denied(
                "the state is not that of this browser's last sign-in, or that has taken too long",
            )
        })?;
        let host = from.ip().to_canonical().to_string();
        let turn = sign_on.redemptions.take_after(&host, async {}).await;
        let now_s = || self.env.unix_ms().max(0) as u64 / 1000;
        let SignedIn { identity, id_token } = sign_on.provider.finish(&attempt, query, now_s).await?;
        drop(turn);
        let principal = self.admit(&identity)?;
        let (session_id, now_ms) = (random_secret(), self.env.unix_ms());
        let (key, expires_ms) = (session_key(&session_id), now_ms + sign_on.provider.config.oidc_session_ms);
        let (broker, begin) =
            (&self.services()?.broker, SessionChange::Begin { key, identity, now_ms, expires_ms });
        // No later logout could end the session whose cookie this one replaces.
        tokio::try_join!(shared_sessions::change(broker, begin), sign_on.end_session(broker, headers))?;
        tracing::info!(user = principal.name(), host, "signed in to the console");
        let page = format!("{}{}", sign_on.provider.console_origin, attempt.page);
        Ok(redirect(&page, sign_on.cookies(&session_id, &id_token)))
    }

    /// Each request is admitted anew, because the authorizer's mode, ACLs and the local users can change.
    fn admit(&self, identity: &Identity) -> Result<Principal, Refusal> {
        let broker = &self.services()?.broker;
        let image = broker.image();
        let rules = admission::Rules {
            config: &broker.config(),
            acls: &image.access().acls,
            local_users: &self.users(),
            does_any_node_only_report: image.brokers().any(|it| image.only_reports(it.node)),
        };
        admission::principal(identity, &rules).map_err(Refusal::denied)
    }

    /// The user whose session a request names, if that still counts.
    pub(super) async fn signed_in(&self, headers: &HeaderMap) -> Result<Option<Principal>, Refusal> {
        let Some((sign_on, key)) = self.sign_on.as_ref().and_then(|it| Some((it, it.key_in(headers)?)))
        else {
            return Ok(None);
        };
        // The page then offers a login with a password.
        let log_in_again = |it: Refusal| Refusal::new(StatusCode::UNAUTHORIZED, it.reason);
        let identity =
            sign_on.sessions.identity(&self.services()?.broker, &key).await.map_err(log_in_again)?;
        identity.map(|it| self.admit(&it).map_err(log_in_again)).transpose()
    }

    /// Ends the session of a request on every node.
    pub(crate) async fn sign_out(&self, headers: &HeaderMap) -> Result<SignedOut, Refusal> {
        let Some(sign_on) = self.sign_on.as_ref().filter(|it| it.key_in(headers).is_some()) else {
            return Ok(SignedOut::default());
        };
        sign_on.end_session(&self.services()?.broker, headers).await?;
        let cookies = vec![sign_on.session_cookie.removed(), sign_on.hint_cookie.removed()];
        // The console's session has ended, even if the provider is down.
        let url = sign_on.provider.sign_out_url(sign_on.hint_cookie.value(headers)).await.ok().flatten();
        Ok(SignedOut { cookies, next_url: url.map(String::from) })
    }
}
