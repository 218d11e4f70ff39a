//! Sends the requests of `object_store` with the HTTP and TLS libraries that Helix has anyway.

use std::io;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::{StatusCode, Uri};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::policy::MAX_SILENCE;
use crate::env::Env;
use crate::security::http_client::HttpCall;
use crate::security::http_connection::{self, HttpError as SendError, Limits, Sender};

const LIMITS: Limits = Limits { patience: MAX_SILENCE, max_bytes: 1 << 30, reads_any_body: true };
/// Servers close idle connections soon after this.
const MAX_IDLE: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allowed = options.get_config_value(&ClientConfigKey::AllowHttp).unwrap_or_default();
        Ok(HttpClient::new(Pool {
            allows_http: allowed.eq_ignore_ascii_case("true"),
            idle: Mutex::default(),
        }))
    }
}

#[derive(Debug)]
struct Pool {
    allows_http: bool,
    /// Each with its origin and its last use.
    idle: Mutex<Vec<(String, Instant, Sender)>>,
}

#[async_trait::async_trait]
impl HttpService for Pool {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri();
        let host = uri.authority().map_or("", |it| it.as_str());
        let origin = format!("{}://{host}", uri.scheme_str().unwrap_or_default());
        if !self.allows_http && uri.scheme_str() != Some("https") {
            let text = format!("{origin} has no TLS: use https, or set AWS_ALLOW_HTTP=true");
            return Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(text)));
        }
        // The library repeats errors of this kind. All requests of Helix may be sent twice.
        self.send(&origin, request).await.map_err(|error| {
            let text =
                format!("{origin}: {error}; check that server, AWS_ENDPOINT and, for TLS, SSL_CERT_FILE");
            HttpError::new(HttpErrorKind::Request, io::Error::other(text))
        })
    }
}

impl Pool {
    fn take(&self, origin: &str) -> Option<Sender> {
        let mut idle = self.idle.lock();
        idle.retain(|(_, used, sender)| used.elapsed() < MAX_IDLE && !sender.is_closed());
        let place = idle.iter().rposition(|(to, _, sender)| to == origin && sender.is_ready())?;
        Some(idle.remove(place).2)
    }

    async fn send(&self, origin: &str, request: HttpRequest) -> Result<HttpResponse, SendError> {
        let mut sender = match self.take(origin) {
            Some(sender) => sender,
            None => timeout(LIMITS.patience, connect(request.uri())).await??,
        };
        let request = request.map(|body| body.map_err(Into::into).boxed_unsync());
        let (head, bytes) = http_connection::send(&mut sender, request, LIMITS).await?.into_parts();
        self.idle.lock().push((origin.to_owned(), Instant::now(), sender));
        let body = if head.status.is_success() { bytes } else { explain(head.status, &bytes).into() };
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

async fn connect(uri: &Uri) -> Result<Sender, SendError> {
    let (sender, connection) = http_connection::open(HttpCall::default().connect(uri).await?).await?;
    Env::real().spawn(connection);
    Ok(sender)
}

/// Keeps only the code of an error. The rest may repeat the key id and the session token.
fn explain(status: StatusCode, body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    let code = body.split_once("<Code>").map_or("", |(_, rest)| rest);
    let code =
        String::from_iter(code.chars().take_while(|it| it.is_ascii_alphanumeric() || *it == '.').take(60));
    let advice = advice(status.as_u16(), &code, &body);
    if code.is_empty() { advice.to_owned() } else { format!("{code}; {advice}") }
}

fn advice(status: u16, code: &str, body: &str) -> &'static str {
    let names = |word| body.to_lowercase().contains(word);
    match (status, code) {
        (_, "NoSuchBucket") => "create the bucket",
        (_, "RequestTimeTooSkewed") => "correct the clock",
        (_, "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired") => {
            "renew the session token; AWS_SHARED_CREDENTIALS_FILE allows that without a restart"
        }
        (_, "InvalidObjectState") => "the object is archived: restore it, and remove the lifecycle rule",
        (_, "BadDigest" | "XAmzContentSHA256Mismatch" | "IncompleteBody" | "RequestTimeout") => {
            "the upload has not arrived whole: check the network"
        }
        (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
            "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        }
        (301 | 307 | 404 | 405, _)
        | (400, "" | "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
            "check AWS_ENDPOINT and AWS_REGION"
        }
        (429, _) | (_, "SlowDown") => "the server limits the rate of requests: wait, or raise its limit",
        _ if code.starts_with("KMS") || names("kms:") => {
            "enable the bucket's encryption key, and allow its use"
        }
        _ if status == 507 || code.contains("Quota") || code.contains("Full") => {
            "the store is full: add space"
        }
        (400 | 501, _) if names("checksum") => {
            "set AWS_CHECKSUM_ALGORITHM to sha256 if the server wants checksums, or to none if it has none"
        }
        (401 | 403, _) => "check the rights of the key, and the bucket's policy and locks",
        _ => "check the server",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_only_its_code() {
        let body = b"<Error><Code>NoSuchBucket</Code><AWSAccessKeyId>secret</AWSAccessKeyId></Error>";
        assert_eq!(explain(StatusCode::NOT_FOUND, body), "NoSuchBucket; create the bucket");
        for (code, cause) in [
            ("ExpiredToken", "session token"),
            ("KMS.DisabledException", "encryption key"),
            ("InvalidObjectState", "archived"),
        ] {
            let text = explain(StatusCode::BAD_REQUEST, format!("<Code>{code}</Code>").as_bytes());
            assert!(text.starts_with(code) && text.contains(cause), "{text}");
        }
    }
}
