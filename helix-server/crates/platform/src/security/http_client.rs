//! Asks an identity provider or a schema registry over HTTP.

use std::time::Duration;

use bytes::Bytes;
use hyper::Response;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Method, Request, StatusCode, Url};
use rustls::pki_types::CertificateDer;
use tokio::time::timeout;

use super::acl::host;
use super::http_transport::{self, HttpError, Limits};

const TIME_LIMIT: Duration = Duration::from_secs(10);
const LIMITS: Limits = Limits { patience: TIME_LIMIT, max_bytes: 1 << 20, reads_any_body: false };
const MAX_REDIRECTS: usize = 5;

/// A GET, or a POST if it has a form.
#[derive(Default)]
pub struct HttpCall<'a> {
    pub url: &'a str,
    /// The value of the header `Authorization`. It goes to the origin of `url` alone.
    pub authorization: Option<String>,
    pub form: Option<String>,
    /// Trusted besides the authorities of the system.
    pub authorities: &'a [CertificateDer<'static>],
}

impl HttpCall<'_> {
    /// The body of the answer. A GET follows redirects.
    pub async fn send(&self) -> Result<Bytes, HttpError> {
        let (request, redirects) = match self.form.clone() {
            Some(form) => {
                (self.upload(Method::POST, "application/x-www-form-urlencoded", form)?, Policy::none())
            }
            None => (self.request(Method::GET)?, Policy::custom(redirect)),
        };
        let response = self.execute(request, redirects, LIMITS).await?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            status => Err(HttpError::Status(status)),
        }
    }

    /// Any request. It follows no redirect, and errors have their bodies.
    pub async fn exchange(
        &self,
        method: &str,
        content_type: &'static str,
        body: String,
        max_bytes: usize,
    ) -> Result<Response<Bytes>, HttpError> {
        let request = self.upload(method.parse().map_err(other)?, content_type, body)?;
        let limits = Limits { patience: 4 * TIME_LIMIT, max_bytes, reads_any_body: true };
        self.execute(request, Policy::none(), limits).await
    }

    /// The patience of `limits` is for the whole call.
    async fn execute(
        &self,
        request: Request,
        redirects: Policy,
        limits: Limits,
    ) -> Result<Response<Bytes>, HttpError> {
        let client = http_transport::builder(self.authorities).redirect(redirects).build()?;
        timeout(limits.patience, http_transport::send(&client, request, limits)).await?
    }

    fn request(&self, method: Method) -> Result<Request, HttpError> {
        let mut request = Request::new(method, web_address(self.url)?);
        let accepted = if self.form.is_some() {
            "application/json"
        } else {
            "application/json, application/jwk-set+json"
        };
        request.headers_mut().insert(ACCEPT, HeaderValue::from_static(accepted));
        if let Some(authorization) = &self.authorization {
            let mut value =
                HeaderValue::from_str(authorization).map_err(|_| other("the token is not a single line"))?;
            value.set_sensitive(true);
            request.headers_mut().insert(AUTHORIZATION, value);
        }
        Ok(request)
    }

    fn upload(&self, method: Method, content_type: &'static str, body: String) -> Result<Request, HttpError> {
        let mut request = self.request(method)?;
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        *request.body_mut() = Some(body.into());
        Ok(request)
    }
}

/// Leaves out a user and a password, so that they are neither sent nor logged.
fn web_address(text: &str) -> Result<Url, HttpError> {
    let mut url = Url::parse(text).map_err(|error| other(format!("the address is not valid: {error}")))?;
    let is_web = matches!(url.scheme(), "https" | "http");
    match is_web && url.set_password(None).and(url.set_username("")).is_ok() {
        true => Ok(url),
        false => Err(other("the address must begin with https:// or http://")),
    }
}

/// The library itself drops the header `Authorization` at another origin.
fn redirect(attempt: Attempt<'_>) -> Action {
    let has_tls = |url: &Url| url.scheme() == "https";
    if attempt.previous().len() > MAX_REDIRECTS {
        attempt.error(format!("more than {MAX_REDIRECTS} redirects"))
    } else if attempt.previous().iter().any(has_tls) && !has_tls(attempt.url()) {
        attempt.error("a redirect leads from https to http, where others could change the answer")
    } else {
        attempt.follow()
    }
}

/// Whether others on the network could read what is sent to this address.
pub fn is_exposed(url: &str) -> bool {
    let is_own = |url: &Url| url.host_str().is_some_and(|it| host::is_loopback(it.trim_matches(['[', ']'])));
    web_address(url).is_ok_and(|url| url.scheme() == "http" && !is_own(&url))
}

fn other(reason: impl std::fmt::Display) -> HttpError {
    HttpError::Other(reason.to_string())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::Router;
    use axum::http::HeaderMap;
    use axum::response::Redirect;
    use axum::routing::get;
    use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair};
    use rustls::ServerConfig;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::security::tls;

    async fn serve(router: Router) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, router).into_future());
        address.to_string()
    }

    /// Responds to each request with this status and these headers. Returns its address and its certificate.
    async fn serve_tls(
        name: &str,
        head: String,
        usage: ExtendedKeyUsagePurpose,
    ) -> (String, CertificateDer<'static>) {
        let (key, mut params) =
            (KeyPair::generate().unwrap(), CertificateParams::new([name.to_owned()]).unwrap());
        params.extended_key_usages.push(usage);
        let certificate = params.self_signed(&key).unwrap().der().clone();
        let config = ServerConfig::builder_with_provider(tls::provider(&[]))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.clone()], key.serialize_der().try_into().unwrap());
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let response = format!("HTTP/1.1 {head}\r\ncontent-length: 2\r\n\r\nok");
        tokio::spawn(async move {
            loop {
                let Ok(mut stream) = acceptor.accept(listener.accept().await.unwrap().0).await else {
                    continue;
                };
                stream.read_buf(&mut Vec::with_capacity(4096)).await.unwrap();
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.shutdown().await.unwrap();
            }
        });
        (url, certificate)
    }

    async fn fetch(url: &str, authorities: &[CertificateDer<'static>]) -> Result<Bytes, String> {
        HttpCall { url, authorities, ..HttpCall::default() }.send().await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_server_needs_a_trusted_certificate_and_errors_say_what_it_lacks() {
        let (url, trusted) =
            serve_tls("127.0.0.1", "200 OK".to_owned(), ExtendedKeyUsagePurpose::ServerAuth).await;
        let (other_url, of_client) =
            serve_tls("127.0.0.1", "200 OK".to_owned(), ExtendedKeyUsagePurpose::ClientAuth).await;
        let both = [trusted, of_client];
        assert_eq!(fetch(&url, &both).await.unwrap(), "ok");
        assert!(fetch(&url, &both[1..]).await.unwrap_err().contains("certificate"));
        assert!(fetch(&other_url, &both).await.unwrap_err().contains("reissue it"));
        let (url, misnamed) =
            serve_tls("a.example", "200 OK".to_owned(), ExtendedKeyUsagePurpose::ServerAuth).await;
        assert!(fetch(&url, &[misnamed]).await.unwrap_err().contains("not valid for name"));
    }

    #[tokio::test]
    async fn redirects_lead_to_tls_but_not_away_from_it() {
        let plain = serve(Router::new().route("/", get(async || "plain"))).await;
        let head = format!("302 Found\r\nlocation: http://{plain}/");
        let (url, certificate) = serve_tls("127.0.0.1", head, ExtendedKeyUsagePurpose::ServerAuth).await;
        let first = serve(Router::new().route("/", get(async move || Redirect::to(&url)))).await;
        let error = fetch(&format!("http://{first}"), &[certificate]).await.unwrap_err();
        assert!(error.starts_with("a redirect leads from https to http"), "{error}");
    }

    #[tokio::test]
    async fn credentials_reach_no_other_origin() {
        let echo = get(async |headers: HeaderMap| format!("{headers:?}"));
        let routes = Router::new().route("/", get(async || Redirect::to("/echo"))).route("/echo", echo);
        let elsewhere = serve(routes).await;
        let away = format!("http://{elsewhere}/");
        let first = serve(Router::new().route("/", get(async move || Redirect::to(&away)))).await;
        for (url, authorization) in [
            (format!("http://{first}/?key=secret"), Some("Bearer secret".to_owned())),
            (format!("http://user:secret@{elsewhere}/echo"), None),
        ] {
            let seen = HttpCall { url: &url, authorization, ..HttpCall::default() }.send().await.unwrap();
            let seen = String::from_utf8_lossy(&seen);
            assert!(["secret", "authorization", "referer"].iter().all(|it| !seen.contains(it)), "{seen}");
        }
    }

    #[tokio::test]
    async fn a_form_follows_no_redirect() {
        let url =
            format!("http://{}", serve(Router::new().fallback(async || Redirect::temporary("/"))).await);
        let sent = HttpCall { url: &url, form: Some("a=b".to_owned()), ..HttpCall::default() }.send().await;
        assert!(matches!(sent, Err(HttpError::Status(StatusCode::TEMPORARY_REDIRECT))));
    }

    #[tokio::test]
    async fn an_error_names_its_cause_and_not_the_address() {
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let error =
            fetch(&format!("http://{}/?secret", closed.local_addr().unwrap()), &[]).await.unwrap_err();
        assert!(error.contains("refused") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn only_tls_and_loopback_are_not_exposed() {
        for safe in ["https://a.example", "http://LOCALHOST:1", "http://127.0.0.2", "http://[::1]:1/a"] {
            assert!(!is_exposed(safe), "{safe}");
        }
        for exposed in ["HTTP://a.example", "http://localhost@a.example", r"http://a.example\@localhost"] {
            assert!(is_exposed(exposed), "{exposed}");
        }
    }
}
