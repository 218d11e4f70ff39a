//! Finds out who asks: by the cookie of a login, or by name and password in the request (HTTP Basic). Users
//! are those who may log in over Kafka with a password, and those of the single sign-on.

mod cookies;
pub(crate) mod open_addresses;
pub(crate) mod sessions;
mod shared_sessions;
pub(crate) mod sign_on;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod simulated;
pub(crate) mod viewer;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::BoxFuture;
use helix_platform::ops::http::MetricsAccess;
use helix_platform::security::acl::{CLUSTER, Operation, ResourceKind};
use helix_platform::security::login::users::{ProvenUser, Users};
use helix_platform::security::login::{Login, Mechanism, Progress};
use helix_platform::security::principal::Principal;
use serde::Deserialize;

use self::cookies::Cookie;
use self::viewer::Viewer;
use super::Console;
use super::http::refusal::Refusal;

/// The longest name that is logged, in characters.
const MAX_LOGGED_NAME: usize = 200;

/// A name and a password.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Credentials {
    user: String,
    password: String,
}

impl Credentials {
    /// Those of a request with HTTP Basic.
    pub(super) fn of_basic(headers: &HeaderMap) -> Option<Self> {
        let given = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
        let (scheme, encoded) = given.split_once(' ')?;
        let decoded =
            STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let decoded = String::from_utf8(decoded).ok()?;
        let (user, password) = decoded.split_once(':')?;
        Some(Self { user: user.to_owned(), password: password.to_owned() })
    }
}

impl Console {
    /// The user who sends a request; `None` if the caller needs no login.
    ///
    /// # Errors
    /// If the caller needs a login, and the request has none that counts.
    pub(super) async fn user(
        &self,
        headers: &HeaderMap,
        from: SocketAddr,
        arrived_on: Option<IpAddr>,
    ) -> Result<Option<Principal>, Refusal> {
        if self.open_addresses.contains(arrived_on) {
            return Ok(None);
        }
        if !self.config.has_http_login() && self.sign_on.is_none() && self.users().is_empty() {
            return Err(Refusal::denied(
                "no Kafka listener is open on this address, and there is no user who could log in: open the \
                 console on the node's own machine, add a user to helix.users.file, or set helix.console.open=true",
            ));
        }
        self.logged_in(headers, from).await.map(Some)
    }

    async fn logged_in(&self, headers: &HeaderMap, from: SocketAddr) -> Result<Principal, Refusal> {
        if let Some(id) = self.cookie().value(headers) {
            match self.sessions.user(id) {
                Some(user) if self.users().has_unchanged(&user) => return Ok(user.principal),
                _ => self.sessions.end(id),
            }
        }
        match Credentials::of_basic(headers) {
            Some(given) => self.check_password(given, from).await.map(|user| user.principal),
            None => {
                let user = self.signed_in(headers).await?;
                user.ok_or_else(|| Refusal::new(StatusCode::UNAUTHORIZED, "log in first"))
            }
        }
    }

    /// Begins a session. Returns the cookie for the browser.
    pub(super) async fn log_in(
        &self,
        given: Credentials,
        from: SocketAddr,
        arrived_on: Option<IpAddr>,
    ) -> Result<HeaderValue, Refusal> {
        if self.open_addresses.contains(arrived_on) {
            return Err(Refusal::invalid("this node asks for no login"));
        }
        let user = self.check_password(given, from).await?;
        let id = self.sessions.begin(user);
        Ok(self.cookie().set(&id, self.sessions.lifetime()))
    }

    /// Ends the session of a request. Returns a cookie that replaces the browser's.
    pub(super) fn log_out(&self, headers: &HeaderMap) -> HeaderValue {
        if let Some(id) = self.cookie().value(headers) {
            self.sessions.end(id);
        }
        self.cookie().removed()
    }

    /// Refuses a request for metrics from someone who may not read them: they name all topics and groups.
    pub(super) async fn refuse_metrics(&self, headers: &HeaderMap, from: SocketAddr) -> Option<Response> {
        if !self.config.has_http_login() {
            return None;
        }
        let allowed = async {
            self.check_scraper(from).await?;
            let user = self.logged_in(headers, from).await?;
            let Some(services) = self.services.get().and_then(Weak::upgrade) else { return Ok(()) };
            match Viewer::new(services, user, from).may(Operation::Describe, ResourceKind::Cluster, CLUSTER) {
                true => Ok(()),
                false => Err(Refusal::denied("metrics need the ACL Describe on the cluster")),
            }
        };
        let refusal = allowed.await.err()?;
        let mut response = refusal.into_response();
        if response.status() == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"Helix\", charset=\"UTF-8\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        Some(response)
    }

    /// Everyone who may log in with a password at the moment.
    pub(super) fn users(&self) -> Users {
        let in_file = Users::clone(&self.security.users().users());
        match self.services.get().and_then(Weak::upgrade) {
            Some(services) => in_file.and(&services.broker.image().access().users),
            None => in_file,
        }
    }

    pub(super) async fn check_password(
        &self,
        given: Credentials,
        from: SocketAddr,
    ) -> Result<ProvenUser, Refusal> {
        let Credentials { user, password } = given;
        let (users, message) = (self.users(), format!("\0{user}\0{password}"));
        let turn = self.password_checks.acquire(1).await;
        let checked = self.env.spawn_blocking(move || {
            // The thread continues if the client is gone, so it holds the permit.
            let _turn = turn;
            Login::new(Mechanism::Plain).take(message.as_bytes(), &users).map(|progress| (progress, users))
        });
        let reason = match checked.await {
            Ok(Ok((Progress::Done(_, user), users))) => return Ok(users.proven(user)),
            Ok(Ok((Progress::Continue(_), _))) => "the login has ended too early".to_owned(),
            Ok(Err(error)) => error.reason,
            Err(error) => error.to_string(),
        };
        self.note_failure(&user, &reason, from).await;
        Err(Refusal::new(StatusCode::UNAUTHORIZED, "wrong user or password"))
    }

    /// Accepts the header `Authorization` with a token that a Kafka listener would accept.
    pub(super) async fn check_token(&self, header: &[u8], from: SocketAddr) -> Result<Principal, Refusal> {
        if header.is_empty() {
            return Err(Refusal::new(
                StatusCode::UNAUTHORIZED,
                "log in with a user and password, or with a token",
            ));
        }
        let (message, now_s) = ([b"n,,\x01auth=", header].concat(), self.env.unix_ms().max(0) as u64 / 1000);
        let mut reason = "no listener accepts tokens".to_owned();
        let listeners =
            self.security.listeners().iter().filter(|it| it.mechanisms.contains(&Mechanism::OauthBearer));
        for tokens in Vec::from_iter(listeners.filter_map(|it| it.tokens.as_ref())) {
            match tokens.log_in(&message, now_s).await {
                Ok(owner) => return Ok(Principal::user(&owner.user)),
                Err(error) => reason = error.reason,
            }
        }
        self.note_failure("", &reason, from).await;
        Err(Refusal::new(StatusCode::UNAUTHORIZED, "the login is not valid; the node's log says why"))
    }

    pub(super) async fn note_failure(&self, user: &str, reason: &str, from: SocketAddr) {
        self.metrics.login_failed();
        if let Some(suppressed) = self.refused_logins.admit() {
            let (host, user) =
                (from.ip().to_canonical(), user.chars().take(MAX_LOGGED_NAME).collect::<String>());
            tracing::warn!(%host, user, listener = "HTTP", reason, suppressed, "login refused");
        }
        let delay_ms = self.connection_limits(|limits| limits.failed_login_delay_ms);
        tokio::time::sleep(Duration::from_millis(delay_ms as u64)).await;
    }

    /// Browsers share cookies between the ports of a host, so each node has its own name.
    fn cookie(&self) -> Cookie {
        Cookie::strict(&format!("helix-{}", self.config.node_id), self.security.http().is_some())
    }

    /// Who may read `/metrics` over the network.
    pub fn metrics_access(self: &Arc<Self>) -> Arc<MetricsAccess> {
        let console = Arc::clone(self);
        Arc::new(move |headers: HeaderMap, from: SocketAddr| -> BoxFuture<'static, Option<Response>> {
            let console = Arc::clone(&console);
            Box::pin(async move { console.refuse_metrics(&headers, from).await })
        })
    }
}
