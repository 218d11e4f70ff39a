//! Sends the requests of `object_store`, and checks the answers before the library reads them.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use hyper::Response;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::{Body, Client};

use super::answer::Cloud;
use super::policy::MAX_SILENCE;
use crate::security::http_transport::{self, HttpError as SendError, Limits};

const LIMITS: Limits = Limits { patience: MAX_SILENCE, max_bytes: 1 << 30, reads_any_body: true };
/// Servers close idle connections soon after this.
const MAX_IDLE: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(super) struct Connector(pub(super) &'static Cloud);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allowed = options.get_config_value(&ClientConfigKey::AllowHttp).unwrap_or_default();
        let client =
            http_transport::builder(&[]).connect_timeout(MAX_SILENCE).pool_idle_timeout(MAX_IDLE).build();
        Ok(HttpClient::new(Service {
            cloud: self.0,
            allows_http: allowed.eq_ignore_ascii_case("true"),
            client: client
                .map_err(|error| object_store::Error::Generic { store: "HTTP", source: error.into() })?,
        }))
    }
}

#[derive(Debug)]
struct Service {
    cloud: &'static Cloud,
    allows_http: bool,
    client: Client,
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (cloud, method, uri) = (self.cloud, request.method().clone(), request.uri().clone());
        let failed = |kind, text: String| HttpError::new(kind, io::Error::other(text));
        let host = uri.authority().map_or("", |it| it.as_str());
        let origin = format!("{}://{host}", uri.scheme_str().unwrap_or_default());
        if !self.allows_http && uri.scheme_str() != Some("https") {
            let text = format!("{origin} has no TLS: use https, or set {}=true", cloud.allow_http);
            return Err(failed(HttpErrorKind::Unknown, text));
        }
        // The library repeats errors of this kind. All requests of Helix may be sent twice.
        let answer = self.send(request).await.map_err(|error| {
            let text = format!(
                "{origin}: {error}; check that server, {} and, for TLS, SSL_CERT_FILE",
                cloud.address
            );
            failed(HttpErrorKind::Request, text)
        })?;
        cloud.check(&method, &uri, &answer).map_err(|text| failed(HttpErrorKind::Unknown, text))?;
        let explained = (!answer.status().is_success()).then(|| cloud.explain(&answer).into());
        Ok(answer.map(|body| explained.unwrap_or(body).into()))
    }
}

impl Service {
    async fn send(&self, request: HttpRequest) -> Result<Response<Bytes>, SendError> {
        http_transport::send(&self.client, request.map(Body::wrap).try_into()?, LIMITS).await
    }
}
