//! Sends all HTTP requests of Helix, with its own checks of certificates and with limits on time and size.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::Body as _;
use parking_lot::Mutex;
use reqwest::redirect::Policy;
use reqwest::{Body, Client, ClientBuilder, Request, StatusCode};
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::CertificateDer;
use thiserror::Error;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

use super::tls;
use super::tls::certificate_advice;
use super::tls::truststore::Truststore;

/// An upload gets time for its bytes at this rate.
const MIN_BYTES_PER_S: u64 = 64 << 10;
/// So much of an upload may wait in the buffers of a slow connection.
const BUFFERED_BYTES: u64 = 1 << 20;

#[derive(Debug, Error)]
pub enum HttpError {
    #[error("no answer in time")]
    TimedOut,
    #[error("the answer is {0}")]
    Status(StatusCode),
    #[error("the answer is larger than {} MiB", .max_bytes >> 20)]
    TooLarge { max_bytes: usize },
    #[error("{0}")]
    Other(String),
}

impl From<Elapsed> for HttpError {
    fn from(_: Elapsed) -> Self {
        Self::TimedOut
    }
}

impl From<reqwest::Error> for HttpError {
    /// The library's own text names no cause, and quotes the address, which may have secrets.
    fn from(error: reqwest::Error) -> Self {
        if error.is_timeout() {
            return Self::TimedOut;
        }
        let error = error.without_url();
        let cause = root_cause(&error);
        Self::Other(cause.downcast_ref().map_or_else(|| cause.to_string(), certificate_advice::explained))
    }
}

fn root_cause<'a>(error: &'a (dyn StdError + 'static)) -> &'a (dyn StdError + 'static) {
    let inner = match error.downcast_ref::<io::Error>() {
        // Its `source` skips the error that it wraps.
        Some(error) => error.get_ref().map(|it| it as _),
        None => error.source(),
    };
    inner.map_or(error, root_cause)
}

/// The bounds of a response.
#[derive(Clone, Copy)]
pub struct Limits {
    /// How long the server may be silent.
    pub patience: Duration,
    pub max_bytes: usize,
    /// Whether the body is read if the status is not 200.
    pub reads_any_body: bool,
}

/// A client without proxies and redirects. It trusts these authorities and those of the system.
pub fn builder(authorities: &[CertificateDer<'static>]) -> ClientBuilder {
    let verifier = Truststore::of_readable(authorities.iter().cloned()).for_servers_with_system();
    let builder = Client::builder().no_proxy().redirect(Policy::none()).referer(false).user_agent("helix");
    // `Limits` says how long a server may take no bytes.
    builder.tcp_user_timeout(None).tls_backend_preconfigured(tls_config(verifier))
}

/// TLS without a client certificate, in which `verifier` checks each connection.
pub fn tls_config(verifier: Arc<dyn ServerCertVerifier>) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(tls::provider(&[]))
        .with_safe_default_protocol_versions()
        .expect("the provider has all of its cipher suites")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    config
}

/// Sends a request, and reads its whole response.
pub async fn send(client: &Client, request: Request, limits: Limits) -> Result<Response<Bytes>, HttpError> {
    let (head, mut body) = Response::from(upload(client, request, limits.patience).await?).into_parts();
    // Chunks are copied: a list of tiny ones would take many times their bytes.
    let mut bytes = Vec::new();
    while (limits.reads_any_body || head.status == StatusCode::OK)
        && let Some(frame) = timeout(limits.patience, body.frame()).await?
    {
        let chunk = frame?.into_data().unwrap_or_default();
        if bytes.len() + chunk.len() > limits.max_bytes {
            return Err(HttpError::TooLarge { max_bytes: limits.max_bytes });
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(Response::from_parts(head, bytes.into()))
}

/// Gives up once the server has neither taken bytes nor answered for a while. The library's timeouts would
/// also end a large upload that makes progress.
async fn upload(
    client: &Client,
    mut request: Request,
    patience: Duration,
) -> Result<reqwest::Response, HttpError> {
    let total_bytes = request.body().map_or(0, |body| body.size_hint().lower());
    let after = move |bytes: u64| {
        Instant::now()
            + patience
            + Duration::from_secs(total_bytes.min(BUFFERED_BYTES + bytes) / MIN_BYTES_PER_S)
    };
    let deadline = Arc::new(Mutex::new(after(0)));
    if let Some(body) = request.body_mut().take_if(|_| total_bytes > BUFFERED_BYTES) {
        let deadline = Arc::clone(&deadline);
        *request.body_mut() = Some(Body::wrap(body.inspect_frame(move |frame| {
            *deadline.lock() = after(frame.data_ref().map_or(0, Bytes::len) as u64);
        })));
    }
    let mut response = std::pin::pin!(client.execute(request));
    loop {
        let until = *deadline.lock();
        match timeout_at(until, &mut response).await {
            Err(_) if *deadline.lock() > until => {}
            outcome => return Ok(outcome??),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const LIMITS: Limits = Limits { patience: Duration::from_secs(600), max_bytes: 4, reads_any_body: true };

    /// Posts `body` to a server that reads it, responds and stays connected. Also returns the request's head.
    async fn post(body: String, response: &str, limits: Limits) -> (String, Result<Bytes, HttpError>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (client, body_bytes) = (builder(&[]).build().unwrap(), body.len());
        let request = client.post(format!("http://{}", listener.local_addr().unwrap())).body(body);
        let serve = async {
            let (mut socket, mut head) = (listener.accept().await.unwrap().0, String::new());
            while !head.ends_with("\r\n\r\n") {
                head.push(socket.read_u8().await.unwrap().into());
            }
            socket.read_exact(&mut vec![0; body_bytes]).await.unwrap();
            socket.write_all(response.as_bytes()).await.unwrap();
            (head, socket)
        };
        let (result, (head, _socket)) = tokio::join!(send(&client, request.build().unwrap(), limits), serve);
        (head, result.map(Response::into_body))
    }

    #[tokio::test]
    async fn small_and_large_uploads_state_their_length() {
        for bytes in [2, 3 << 20] {
            let response = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nfour";
            let (head, body) = post("a".repeat(bytes), response, LIMITS).await;
            assert!(head.contains(&format!("content-length: {bytes}\r\n")), "{head}");
            assert_eq!(body.unwrap(), "four");
        }
    }

    #[tokio::test]
    async fn responses_are_bounded_in_size() {
        let large = "HTTP/1.1 404 Not Found\r\ncontent-length: 5\r\n\r\nlarge";
        let body = async |limits| post(String::new(), large, limits).await.1;
        assert!(matches!(body(LIMITS).await, Err(HttpError::TooLarge { max_bytes: 4 })));
        assert_eq!(body(Limits { reads_any_body: false, ..LIMITS }).await.unwrap(), "");
    }

    #[tokio::test(start_paused = true)]
    async fn responses_are_bounded_in_time() {
        for stalled in ["", "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nfo"] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let client = builder(&[]).build().unwrap();
            let request = client.get(format!("http://{}", listener.local_addr().unwrap())).build().unwrap();
            // The paused clock stands still until this task ends.
            let listener = listener.into_std().unwrap();
            let server = tokio::task::spawn_blocking(move || {
                listener.set_nonblocking(false).unwrap();
                let mut socket = listener.accept().unwrap().0;
                io::Read::read_exact(&mut socket, &mut [0]).unwrap();
                io::Write::write_all(&mut socket, stalled.as_bytes()).unwrap();
                socket
            });
            assert!(matches!(send(&client, request, LIMITS).await, Err(HttpError::TimedOut)), "{stalled}");
            server.await.unwrap();
        }
    }
}
