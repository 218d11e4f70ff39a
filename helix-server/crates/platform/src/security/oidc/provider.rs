//! Talks to the identity provider: finds its endpoints, redeems codes, and asks for further claims.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use url::{Url, form_urlencoded};

use super::attempt::{self, Attempt};
use super::claims::{self, Identity};
use super::discovery::{self, Endpoints};
use crate::config::BrokerConfig;
use crate::config::access::listeners::OauthConfig;
use crate::config::access::sign_on::{LogoutUrl, SafeUrl};
use crate::security::http_client::HttpCall;
use crate::security::login::jwks::TokenLogins;

/// Where the provider sends the browser back to. Operators register this path there.
pub const CALLBACK_PATH: &str = "/console/oidc/callback";

/// How long the endpoints and keys are used before they are fetched again.
const REFRESH: Duration = Duration::from_secs(3600);
/// After a failed discovery, callers can't make the node ask more often than this.
const RETRY: Duration = Duration::from_secs(2);
const TOKEN_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const CLOCK_SKEW_S: u64 = 30;

/// Why a sign-in has failed.
#[derive(Debug, Clone)]
pub enum SignInError {
    /// The provider doesn't answer, or not as one.
    Unavailable(String),
    Refused(String),
}

pub struct SignedIn {
    pub identity: Identity,
    pub id_token: String,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: Option<String>,
    token_type: Option<String>,
}

struct Discovered {
    endpoints: Endpoints,
    tokens: TokenLogins,
}

/// The outcome of the last discovery, and when the next one is due.
type Cached = (Result<Arc<Discovered>, SignInError>, Instant);

pub struct Provider {
    pub config: BrokerConfig,
    issuer: SafeUrl,
    /// The scheme, host and port of the console.
    pub console_origin: String,
    cached: Mutex<Option<Cached>>,
}

impl Provider {
    /// `None` without single sign-on.
    pub fn of(config: &BrokerConfig) -> Option<Self> {
        Some(Self {
            config: config.clone(),
            issuer: config.oidc_issuer.clone()?,
            console_origin: config.oidc_console_url.as_ref()?.url.origin().ascii_serialization(),
            cached: Mutex::default(),
        })
    }

    /// Where the browser signs in.
    pub async fn sign_in_url(&self, attempt: &Attempt) -> Result<Url, SignInError> {
        let others =
            self.config.oidc_scopes.split([' ', ',']).filter(|scope| !["", "openid"].contains(scope));
        let scopes = Vec::from_iter(["openid"].into_iter().chain(others)).join(" ");
        let mut url = self.discovered().await?.endpoints.authorization.clone();
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.config.oidc_client_id),
            ("redirect_uri", &self.callback_url()),
            ("scope", &scopes),
            ("state", &attempt.state()),
            ("nonce", &attempt.nonce()),
            ("code_challenge", &attempt.challenge()),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url)
    }

    /// Where the browser ends its session at the provider, if that has such a place.
    pub async fn sign_out_url(&self, id_token: Option<&str>) -> Result<Option<Url>, SignInError> {
        if let Some(LogoutUrl(address)) = &self.config.oidc_logout_url {
            return Ok(Some(address.url.clone()));
        }
        let Some(mut url) = self.discovered().await?.endpoints.end_session.clone() else { return Ok(None) };
        url.query_pairs_mut()
            .append_pair("client_id", &self.config.oidc_client_id)
            .append_pair("post_logout_redirect_uri", &format!("{}/", self.console_origin))
            .extend_pairs(id_token.map(|token| ("id_token_hint", token)));
        Ok(Some(url))
    }

    /// Finds out who has signed in. `query` is the provider's response to this attempt.
    pub async fn finish(
        &self,
        attempt: &Attempt,
        query: &str,
        now_s: impl Fn() -> u64,
    ) -> Result<SignedIn, SignInError> {
        use SignInError::Refused;
        assert!(attempt.is_answered_by(query), "the caller has checked the state");
        let Discovered { endpoints, tokens } = &*self.discovered().await?;
        let code = attempt::code(query, &self.issuer.text, endpoints.names_itself).map_err(Refused)?;
        let Tokens { id_token, access_token, token_type } = self.redeem(endpoints, attempt, &code).await?;
        let verified = tokens.verify_fresh(&id_token, now_s()).await;
        let (_, claims) = verified.map_err(|error| Refused(format!("the ID token is not valid: {error}")))?;
        claims::check_id_token(&claims, &self.config, &attempt.nonce()).map_err(Refused)?;
        let info = match &endpoints.user_info {
            Some(url) if claims::needs_user_info(&claims, &self.config) => {
                let is_bearer = token_type.is_some_and(|it| it.eq_ignore_ascii_case("bearer"));
                let missing = || Refused("the provider has sent no bearer token for its UserInfo".to_owned());
                Some(user_info(url, &access_token.filter(|_| is_bearer).ok_or_else(missing)?).await?)
            }
            _ => None,
        };
        let identity = claims::identity(&claims, info.as_ref(), &self.config).map_err(Refused)?;
        Ok(SignedIn { identity, id_token })
    }

    fn callback_url(&self) -> String {
        format!("{}{CALLBACK_PATH}", self.console_origin)
    }

    async fn discovered(&self) -> Result<Arc<Discovered>, SignInError> {
        let mut cached = self.cached.lock().await;
        if let Some((outcome, _)) = cached.as_ref().filter(|(_, due)| Instant::now() < *due) {
            return outcome.clone();
        }
        let outcome = self.discover().await.map(Arc::new);
        *cached = Some((outcome.clone(), Instant::now() + if outcome.is_ok() { REFRESH } else { RETRY }));
        outcome
    }

    async fn discover(&self) -> Result<Discovered, SignInError> {
        let url = &discovery::address(&self.issuer);
        let answer = HttpCall { url, ..HttpCall::default() }.send().await.map_err(|error| error.to_string());
        let endpoints = answer
            .and_then(|json| discovery::read(&json, &self.issuer))
            .map_err(|reason| SignInError::Unavailable(format!("can't use {url}: {reason}")))?;
        let tokens = TokenLogins::new(OauthConfig {
            keys_url: endpoints.keys.to_string(),
            audiences: vec![self.config.oidc_client_id.clone()],
            issuer: Some(self.issuer.text.clone()),
            user_claim: "sub".to_owned(),
            clock_skew_s: CLOCK_SKEW_S,
            refresh: REFRESH,
        });
        Ok(Discovered { endpoints, tokens })
    }

    async fn redeem(
        &self,
        endpoints: &Endpoints,
        attempt: &Attempt,
        code: &str,
    ) -> Result<Tokens, SignInError> {
        let unavailable = |reason: &dyn std::fmt::Display| {
            SignInError::Unavailable(format!("the provider's token endpoint doesn't work: {reason}"))
        };
        let secret = self.config.read_sign_on_secret().map_err(SignInError::Unavailable)?;
        let (authorization, form) = self.token_request(endpoints, attempt, code, secret);
        let call = HttpCall { url: endpoints.token.as_str(), authorization, ..HttpCall::default() };
        let sent = call.exchange("POST", "application/x-www-form-urlencoded", form, MAX_RESPONSE_BYTES);
        let response = timeout(TOKEN_TIMEOUT, sent)
            .await
            .map_err(|it| unavailable(&it))?
            .map_err(|it| unavailable(&it))?;
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        match (response.status(), body["error"].as_str()) {
            (_, Some("invalid_client")) => Err(SignInError::Unavailable(
                "the identity provider refuses the console with invalid_client: check its id and secret, and \
                 helix.console.oidc.client.secret.post"
                    .to_owned(),
            )),
            (_, Some(error)) => Err(SignInError::Refused(format!(
                "the identity provider refuses the code with {}",
                attempt::error_code(error)
            ))),
            (StatusCode::OK, _) => {
                Tokens::deserialize(body).map_err(|_| unavailable(&"it sends no ID token"))
            }
            (status, _) => Err(unavailable(&status)),
        }
    }

    /// The header `Authorization` and the form.
    fn token_request(
        &self,
        endpoints: &Endpoints,
        attempt: &Attempt,
        code: &str,
        secret: Option<String>,
    ) -> (Option<String>, String) {
        let client_id = &self.config.oidc_client_id;
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs([
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &self.callback_url()),
            ("code_verifier", &attempt.verifier()),
        ]);
        match secret {
            Some(secret) if !endpoints.wants_secret_in_form && !self.config.oidc_secret_post => {
                // RFC 6749 encodes both parts before it joins them.
                let encoded =
                    |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
                let credentials = STANDARD.encode(format!("{}:{}", encoded(client_id), encoded(&secret)));
                (Some(format!("Basic {credentials}")), form.finish())
            }
            secret => {
                form.append_pair("client_id", client_id).extend_pairs(secret.map(|it| ("client_secret", it)));
                (None, form.finish())
            }
        }
    }
}

async fn user_info(url: &Url, access_token: &str) -> Result<Value, SignInError> {
    let authorization = Some(format!("Bearer {access_token}"));
    let answer = HttpCall { url: url.as_str(), authorization, ..HttpCall::default() }.send().await;
    answer
        .map_err(|error| error.to_string())
        .and_then(|json| serde_json::from_slice(&json).map_err(|_| "it sends no JSON".to_owned()))
        .map_err(|it| {
            SignInError::Unavailable(format!("the provider's UserInfo endpoint doesn't work: {it}"))
        })
}
