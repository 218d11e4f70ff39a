//! Asks an identity provider or a schema registry over HTTP.

use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Uri};
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::http_connection::{Body, HttpError, Limits, Stream, other, send_once, text_body};
use super::truststore::Truststore;
use super::{certificate_advice, host, tls};

const TIME_LIMIT: Duration = Duration::from_secs(10);
const LIMITS: Limits = Limits { patience: TIME_LIMIT, max_bytes: 1 << 20, reads_any_body: false };
const MAX_REDIRECTS: usize = 5;

/// A GET, or a POST if it has a form.
#[derive(Default)]
pub(crate) struct HttpCall<'a> {
    pub(crate) url: &'a str,
    /// The value of the header `Authorization`. It goes to the origin of `url` alone.
    pub(crate) authorization: Option<String>,
    pub(crate) form: Option<String>,
    /// Trusted besides the authorities of the system.
    pub(crate) authorities: &'a [CertificateDer<'static>],
}

impl HttpCall<'_> {
    /// The body of the answer. A GET follows redirects.
    pub(crate) async fn send(&self) -> Result<Bytes, HttpError> {
        tokio::time::timeout(TIME_LIMIT, self.follow()).await?
    }

    /// Any request. It follows no redirect, and errors have their bodies.
    pub(crate) async fn exchange(
        &self,
        method: &str,
        content_type: &'static str,
        body: String,
        max_bytes: usize,
    ) -> Result<Response<Bytes>, HttpError> {
        let uri = self.url.parse().map_err(other)?;
        let mut request = self.request(&uri, self.authorization.as_deref())?.map(|_| text_body(body));
        *request.method_mut() = method.parse().map_err(other)?;
        request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        let limits = Limits { patience: 4 * TIME_LIMIT, max_bytes, reads_any_body: true };
        let sent = async { send_once(self.connect(&uri).await?, request, limits).await };
        tokio::time::timeout(limits.patience, sent).await?
    }

    async fn follow(&self) -> Result<Bytes, HttpError> {
        let first: Uri = self.url.parse().map_err(other)?;
        let mut uri = first.clone();
        for _ in 0..=MAX_REDIRECTS {
            let is_trusted = origin(&uri)? == origin(&first)?;
            let response = self.ask(&uri, self.authorization.as_deref().filter(|_| is_trusted)).await?;
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            match (response.status(), location) {
                (StatusCode::OK, _) => return Ok(response.into_body()),
                (status, Some(location)) if status.is_redirection() && self.form.is_none() => {
                    uri = redirected(&uri, location)?;
                }
                (status, _) => return Err(HttpError::Status(status)),
            }
        }
        Err(other(format!("more than {MAX_REDIRECTS} redirects")))
    }

    async fn ask(&self, uri: &Uri, authorization: Option<&str>) -> Result<Response<Bytes>, HttpError> {
        let request = self.request(uri, authorization)?;
        send_once(self.connect(uri).await?, request, LIMITS).await
    }

    pub(crate) async fn connect(&self, uri: &Uri) -> Result<Box<dyn Stream>, HttpError> {
        let (has_tls, host, port) = origin(uri)?;
        let stream = TcpStream::connect((host.as_str(), port)).await?;
        stream.set_nodelay(true)?;
        if !has_tls {
            return Ok(Box::new(stream));
        }
        let connector = TlsConnector::from(Arc::new(self.client_config()?));
        let stream = connector.connect(ServerName::try_from(host).map_err(other)?, stream).await;
        Ok(Box::new(stream.map_err(certificate_advice::added)?))
    }

    fn request(&self, uri: &Uri, authorization: Option<&str>) -> Result<Request<Body>, HttpError> {
        let mut request = Request::builder().uri(uri).header(header::USER_AGENT, "helix");
        request = match self.form {
            None => request.header(header::ACCEPT, "application/json, application/jwk-set+json"),
            Some(_) => request
                .method(Method::POST)
                .header(header::ACCEPT, "application/json")
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded"),
        };
        if let Some(authorization) = authorization {
            let value =
                HeaderValue::from_str(authorization).map_err(|_| other("the token is not a single line"))?;
            request = request.header(header::AUTHORIZATION, value);
        }
        request.body(text_body(self.form.clone().unwrap_or_default())).map_err(other)
    }

    fn client_config(&self) -> Result<ClientConfig, HttpError> {
        let store =
            Truststore::of_readable(system_authorities().into_iter().chain(self.authorities.iter().cloned()));
        if store.is_empty() {
            return Err(other(
                "the system trusts no authority: install ca-certificates, or set SSL_CERT_FILE",
            ));
        }
        let builder =
            ClientConfig::builder_with_provider(tls::provider(&[])).with_safe_default_protocol_versions();
        let builder = builder.map_err(other)?.dangerous();
        Ok(builder.with_custom_certificate_verifier(store.for_servers(true)).with_no_client_auth())
    }
}

/// The authorities that the system trusts.
pub(crate) fn system_authorities() -> Vec<CertificateDer<'static>> {
    let found = rustls_native_certs::load_native_certs().certs;
    // The library takes an empty variable for the name of a file.
    if found.is_empty() && std::env::var_os("SSL_CERT_FILE").is_some_and(|it| it.is_empty()) {
        return rustls_native_certs::load_certs_from_paths(None, Some("/etc/ssl/certs".as_ref())).certs;
    }
    found
}

/// Whether an address has TLS, its host, and its port.
fn origin(uri: &Uri) -> Result<(bool, String, u16), HttpError> {
    let has_tls = match uri.scheme_str() {
        Some("https") => true,
        Some("http") => false,
        _ => return Err(other("the address must begin with https:// or http://")),
    };
    let host = uri.host().ok_or_else(|| other("the address has no host"))?.trim_matches(['[', ']']);
    Ok((has_tls, host.to_ascii_lowercase(), uri.port_u16().unwrap_or(if has_tls { 443 } else { 80 })))
}

/// Whether others on the network could read what is sent to this address.
pub(crate) fn is_exposed(url: &str) -> bool {
    let is_own = |name: &str| name == "localhost" || host::address(name).is_some_and(|ip| ip.is_loopback());
    let origin = url.parse().ok().and_then(|uri| origin(&uri).ok());
    origin.is_some_and(|(has_tls, host, _)| !has_tls && !is_own(&host))
}

/// Where a redirect leads. It must not give up TLS.
fn redirected(from: &Uri, location: &str) -> Result<Uri, HttpError> {
    let location = location.split('#').next().unwrap_or_default();
    let (scheme, path) = (from.scheme_str().unwrap_or_default(), from.path());
    let base = format!("{scheme}://{}", from.authority().map_or("", |authority| authority.as_str()));
    let has_scheme = location.split(['/', '?']).next().is_some_and(|first| first.contains(':'));
    let to = match location.as_bytes() {
        _ if has_scheme => location.to_owned(),
        [b'/', b'/', ..] => format!("{scheme}:{location}"),
        [b'/', ..] => format!("{base}{location}"),
        [b'?', ..] => format!("{base}{path}{location}"),
        _ => format!("{base}{}/{location}", path.rsplit_once('/').map_or("", |(folder, _)| folder)),
    };
    let to: Uri = to.parse().map_err(|error| other(format!("a redirect has no valid address: {error}")))?;
    match (origin(from)?.0, origin(&to)?.0) {
        (true, false) => {
            Err(other("a redirect leads from https to http, where others could change the answer"))
        }
        _ => Ok(to),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_lead_anywhere_but_away_from_tls() {
        let from: Uri = "https://login.example/realm/keys?a=b".parse().unwrap();
        let to = |location| redirected(&from, location).map(|uri| uri.to_string()).ok();
        for (location, expected) in [
            ("https://other.example:8443/k#part", "https://other.example:8443/k"),
            ("//other.example/k", "https://other.example/k"),
            ("/k?at=12:00", "https://login.example/k?at=12:00"),
            ("certs", "https://login.example/realm/certs"),
            ("?v=2", "https://login.example/realm/keys?v=2"),
        ] {
            assert_eq!(to(location).as_deref(), Some(expected));
        }
        for refused in ["http://login.example/k", "HTTP://login.example/k", "file:///etc/keys", "ftp://a/b"] {
            assert_eq!(to(refused), None, "{refused}");
        }
    }
}
