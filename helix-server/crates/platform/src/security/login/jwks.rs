//! The keys of an identity provider, fetched from time to time, and when a token has an unknown one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::JwkSet;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::{info, warn};

use super::LoginError;
use super::oauth::{self, TokenError, TokenOwner};
use crate::config::access::listeners::OauthConfig;
use crate::security::http_client::HttpCall;
use crate::{secrets, text_file};

/// Unknown keys can't make the node ask the provider more often than this.
const MIN_PAUSE: Duration = Duration::from_secs(10);

/// Checks tokens with the keys of one provider.
#[derive(Debug)]
pub struct TokenLogins {
    config: OauthConfig,
    token_file: Option<PathBuf>,
    keys: ArcSwap<JwkSet>,
    /// When the keys were last asked for.
    asked: Mutex<Option<Instant>>,
}

impl TokenLogins {
    /// Without keys yet.
    #[must_use]
    pub(crate) fn new(config: OauthConfig) -> Self {
        let keys = ArcSwap::from_pointee(JwkSet { keys: Vec::new() });
        Self { config, token_file: None, keys, asked: Mutex::new(None) }
    }

    /// Shows the provider the bearer token in this file. It is read for each fetch, because Kubernetes renews
    /// it.
    #[must_use]
    pub(crate) fn with_token_file(self, token_file: Option<PathBuf>) -> Self {
        Self { token_file, ..self }
    }

    /// Checks the message of a client. `now_s` is the time in seconds since 1970.
    ///
    /// # Errors
    /// If it has no token that is accepted.
    pub async fn log_in(&self, message: &[u8], now_s: u64) -> Result<TokenOwner, LoginError> {
        let refused = |error: TokenError| LoginError { user: None, reason: error.to_string() };
        let token = oauth::token(message).map_err(refused)?;
        let checked = self.verify(token, now_s).await;
        checked.and_then(|(owner, _)| oauth::check_identity(message, owner)).map_err(refused)
    }

    /// The owner and the claims of a valid token.
    async fn verify(&self, token: &str, now_s: u64) -> Result<(TokenOwner, Value), TokenError> {
        let check = || oauth::verify(token, &self.keys.load(), &self.config, now_s);
        match check() {
            Err(TokenError::UnknownKey(_)) => {
                self.refresh(MIN_PAUSE).await;
                check()
            }
            other => other,
        }
    }

    /// Like [`Self::verify`], for a token straight from the provider. It may have replaced a key under the
    /// same name.
    pub(crate) async fn verify_fresh(
        &self,
        token: &str,
        now_s: u64,
    ) -> Result<(TokenOwner, Value), TokenError> {
        self.follow().await;
        if let Ok(verified) = self.verify(token, now_s).await {
            return Ok(verified);
        }
        self.refresh(MIN_PAUSE).await;
        self.verify(token, now_s).await
    }

    /// Fetches the keys if that is due.
    pub(crate) async fn follow(&self) {
        let is_empty = self.keys.load().keys.is_empty();
        self.refresh(if is_empty { MIN_PAUSE } else { self.config.refresh.max(MIN_PAUSE) }).await;
    }

    /// Fetches the keys, unless that was tried within this time. If it fails, the earlier keys stay in force.
    async fn refresh(&self, pause: Duration) {
        let mut asked = self.asked.lock().await;
        if asked.is_some_and(|at| at.elapsed() < pause) {
            return;
        }
        let url = secrets::hidden_in_value(&self.config.keys_url);
        let fetched = self.fetch().await;
        *asked = Some(Instant::now());
        match fetched {
            Ok(keys) if keys == **self.keys.load() => {}
            Ok(keys) => {
                info!(url, keys = keys.keys.len(), "using the new keys of the identity provider");
                self.keys.store(Arc::new(keys));
            }
            Err(error) => warn!(
                url,
                "can't get the keys of the identity provider: {error}; the earlier ones stay in force"
            ),
        }
    }

    async fn fetch(&self) -> Result<JwkSet, String> {
        let read = |path: &std::path::Path| {
            text_file::read(path).map_err(|error| format!("can't read {}: {error}", path.display()))
        };
        let url = &self.config.keys_url;
        if let Some(path) = url.strip_prefix("file:") {
            return read_keys(read(path.strip_prefix("//").unwrap_or(path).as_ref())?.as_bytes());
        }
        let token = self.token_file.as_deref().map(read).transpose()?;
        let authorization = token.map(|token| format!("Bearer {}", token.trim()));
        let answer = HttpCall { url, authorization, ..HttpCall::default() }.send().await;
        read_keys(&answer.map_err(|error| error.to_string())?)
    }
}

/// Reads a set of keys. It leaves out those that it can't read (RFC 7517): otherwise one of them would keep
/// withdrawn keys in force.
///
/// # Errors
/// If it is no set of keys. The reason quotes nothing of it.
pub fn read_keys(json: &[u8]) -> Result<JwkSet, String> {
    let set: Value = serde_json::from_slice(json).map_err(|error| format!("not a set of keys: {error}"))?;
    let listed = set["keys"].as_array().ok_or("not a set of keys: it has no list `keys`")?;
    let key = |mut key: Value| {
        for name in ["n", "e"] {
            if let Some(number) = key[name].as_str().and_then(shortest) {
                key[name] = number.into();
            }
        }
        serde_json::from_value(key).ok()
    };
    Ok(JwkSet { keys: listed.iter().cloned().filter_map(key).collect() })
}

/// A number of an RSA key as RFC 7518 writes it. Providers in Java put a zero byte in front, and some pad it.
fn shortest(number: &str) -> Option<String> {
    let bytes =
        URL_SAFE_NO_PAD.decode(number.trim_end_matches('=').replace('+', "-").replace('/', "_")).ok()?;
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    Some(URL_SAFE_NO_PAD.encode(&bytes[zeros..]))
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::{HeaderMap, StatusCode};
    use axum::response::Redirect;
    use axum::routing::get;
    use serde_json::json;
    use tokio::net::TcpListener;

    use super::*;

    const KEYS: &str = r#"{"keys":[{"kty":"RSA","n":"gAE","e":"AQAB"}]}"#;

    async fn serve(router: Router) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, router).into_future());
        format!("http://{address}")
    }

    /// Serves the keys if this header has this text, or if both are missing.
    fn keys_if(name: &'static str, part: Option<&'static str>) -> axum::routing::MethodRouter {
        get(async move |headers: HeaderMap| match (headers.get(name), part) {
            (None, None) => Ok(KEYS),
            (Some(value), Some(part)) if value.to_str().unwrap().contains(part) => Ok(KEYS),
            _ => Err(StatusCode::FORBIDDEN),
        })
    }

    async fn fetch(keys_url: String, token_file: Option<&std::path::Path>) -> Result<usize, String> {
        let (audiences, user_claim) = (Vec::new(), String::new());
        let config = OauthConfig {
            keys_url,
            audiences,
            issuer: None,
            user_claim,
            clock_skew_s: 0,
            refresh: Duration::ZERO,
        };
        let logins = TokenLogins::new(config).with_token_file(token_file.map(PathBuf::from));
        logins.fetch().await.map(|set| set.keys.len())
    }

    #[tokio::test]
    async fn keys_are_fetched_as_providers_serve_them() {
        let url = serve(
            Router::new()
                .route("/typed", keys_if("accept", Some("application/jwk-set+json")))
                .route("/moved", get(async || Redirect::permanent("typed")))
                .route("/circle", get(async || Redirect::temporary("/circle")))
                .route("/wrong", get(async || "[]")),
        )
        .await;
        let fetch = async |path: &str| fetch(format!("{url}{path}"), None).await;
        assert_eq!((fetch("/typed?a=b").await, fetch("/moved").await), (Ok(1), Ok(1)));
        assert_eq!(fetch("/circle").await.unwrap_err(), "more than 5 redirects");
        assert_eq!(fetch("/missing").await.unwrap_err(), "the answer is 404 Not Found");
        assert!(fetch("/wrong").await.unwrap_err().starts_with("not a set of keys"));
    }

    #[tokio::test]
    async fn the_bearer_token_goes_to_the_provider_alone() {
        let elsewhere = serve(Router::new().route("/", keys_if("authorization", None))).await;
        let url = serve(
            Router::new()
                .route("/keys", keys_if("authorization", Some("Bearer secret")))
                .route("/here", get(async || Redirect::to("/keys")))
                .route("/away", get(async move || Redirect::to(&elsewhere))),
        )
        .await;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "secret\r\n").unwrap();
        for path in ["/keys", "/here", "/away"] {
            assert_eq!(fetch(format!("{url}{path}"), Some(file.path())).await, Ok(1), "{path}");
        }
        assert!(fetch(format!("{url}/keys"), None).await.unwrap_err().contains("403"));
    }

    #[test]
    fn a_leading_zero_and_an_unreadable_key_make_no_difference() {
        let odd =
            json!({"keys": [7, {"kty": "RSA", "kid": 5}, {"kty": "RSA", "n": "AIAB", "e": "AAEAAQ=="}]});
        assert_eq!(read_keys(odd.to_string().as_bytes()), read_keys(KEYS.as_bytes()));
    }
}
