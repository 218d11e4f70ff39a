//! The HTTP server for operators and their tools: metrics, health, forced elections, and the console.

pub mod admin_client;
pub mod admin_socket;
pub mod connection_slots;
pub mod https;
pub mod origin_check;

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use axum::serve::{IncomingStream, Listener};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::Serialize;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::oneshot;

use self::origin_check::{OriginCheck, Refusal, is_from_command};
use super::metrics::Metrics;
use super::readiness::{Readiness, ReadinessCheck};
use super::reports::missing_acls::{LEFT_OUT_PATH, MISSING_ACLS_PATH};
use super::reports::recovery_plan::DISK_PATH;
use crate::ops::reports::force_election::{RECOVER_PATH, RecoverRequest, RecoverResponse};
use crate::ops::reports::recovery_plan::CLUSTER_PATH;
use crate::security::acl::authorizer::DenialLog;

/// The format of [`Metrics::scrape`].
const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const JSON_TYPE: &str = "application/json";
/// The longest request body that is accepted.
const MAX_REQUEST_BYTES: usize = 16 << 10;
/// When the server stops, requests that take longer than this are aborted.
const STOP_GRACE: Duration = Duration::from_secs(2);

/// From where a request comes.
#[derive(Debug, Clone, Copy)]
pub enum Origin {
    /// Over the network, from this address.
    Network(SocketAddr),
    /// Through the socket in the data directory, which only the node's user can open.
    AdminSocket,
}

/// Both ends of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Caller {
    /// The other end.
    pub origin: Origin,
    /// The address of this node that the connection has arrived on, if the system tells it.
    pub arrived_on: Option<IpAddr>,
}

impl Caller {
    pub(super) fn of_network(from: SocketAddr, to: Option<SocketAddr>) -> Self {
        Self { origin: Origin::Network(from), arrived_on: to.map(|to| to.ip().to_canonical()) }
    }
}

impl Connected<IncomingStream<'_, TcpListener>> for Caller {
    fn connect_info(stream: IncomingStream<'_, TcpListener>) -> Self {
        Self::of_network(*stream.remote_addr(), stream.io().local_addr().ok())
    }
}

impl Connected<IncomingStream<'_, UnixListener>> for Caller {
    fn connect_info(_: IncomingStream<'_, UnixListener>) -> Self {
        Self { origin: Origin::AdminSocket, arrived_on: None }
    }
}

impl Origin {
    /// Whether the request comes from the node's own machine.
    fn is_local(self) -> bool {
        match self {
            Self::Network(from) => from.ip().to_canonical().is_loopback(),
            Self::AdminSocket => true,
        }
    }
}

/// What the responses are made from.
#[derive(Clone)]
pub struct HttpState {
    /// For `/metrics`.
    pub metrics: Arc<Metrics>,
    /// For `/health/ready`, called at each request.
    pub readiness: Arc<ReadinessCheck>,
    /// For `/health/can-stop`: whether the cluster can do without this node.
    pub can_stop: Arc<StopCheck>,
    /// For `/health/disk`; `None` until the node has found its cluster.
    pub disk_digest: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    /// For `/admin/recover`. An error is a text for the operator.
    pub recovery: Arc<RecoveryHandler>,
    /// For `/admin/acls/missing`.
    pub denials: Arc<DenialLog>,
    /// Clients need a login or rights, so only the admin socket takes requests of administrators. Behind a
    /// proxy every request comes from the own machine.
    pub is_secured: bool,
    /// For `/metrics`.
    pub metrics_access: Arc<MetricsAccess>,
    /// The routes of the console.
    pub console: Router,
}

/// Finds out whether the node can be stopped.
pub type StopCheck = dyn Fn() -> BoxFuture<'static, Readiness> + Send + Sync;

/// Decides who may read the metrics over the network, by the headers of a request and its address. Returns
/// the refusal, if it is one.
pub type MetricsAccess = dyn Fn(HeaderMap, SocketAddr) -> BoxFuture<'static, Option<Response>> + Send + Sync;

/// Handles the requests for the whole cluster, which are JSON. Returns the response as JSON, or a text for
/// the
/// operator.
pub type ClusterHandler = dyn Fn(Vec<u8>) -> BoxFuture<'static, Result<String, String>> + Send + Sync;

/// Handles the requests of `helix-server recover`.
pub type RecoveryHandler =
    dyn Fn(RecoverRequest) -> BoxFuture<'static, Result<RecoverResponse, String>> + Send + Sync;

impl HttpState {
    /// Serves metrics and health. `readiness` is called at each request. There are no groups.
    #[cfg(test)]
    pub(crate) fn new(
        metrics: Arc<Metrics>,
        readiness: impl Fn() -> Readiness + Send + Sync + 'static,
    ) -> Self {
        let nothing = |_| -> BoxFuture<'static, _> { Box::pin(async { Ok(RecoverResponse::default()) }) };
        Self {
            metrics,
            readiness: Arc::new(readiness),
            can_stop: Arc::new(|| Box::pin(async { Readiness::ready() })),
            disk_digest: Arc::new(|| None),
            recovery: Arc::new(nothing),
            denials: Arc::default(),
            is_secured: false,
            metrics_access: Arc::new(|_, _| Box::pin(async { None })),
            console: Router::new(),
        }
    }

    /// The same for the admin socket, which only the node's user can open, and no browser.
    #[must_use]
    pub fn without_console(self) -> Self {
        Self { console: Router::new(), ..self }
    }
}

impl fmt::Debug for HttpState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpState")
    }
}

/// Serves until `stop` completes and the current requests are answered. `names` has the node's host names,
/// and `cluster` responds for its cluster.
///
/// # Errors
/// If the listener fails permanently.
pub async fn serve<L: Listener<Addr: fmt::Debug>>(
    names: OriginCheck,
    listener: L,
    state: HttpState,
    cluster: Option<Arc<ClusterHandler>>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()>
where
    Caller: for<'a> Connected<IncomingStream<'a, L>>,
{
    let console = state.console.clone();
    let admin = Router::new()
        .route(RECOVER_PATH, post(recover))
        .route(CLUSTER_PATH, post(move |body| ask_cluster(cluster, body)))
        .route(MISSING_ACLS_PATH, denials(DenialLog::missing))
        .route(LEFT_OUT_PATH, denials(DenialLog::left_out))
        .route_layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES))
        .route_layer(from_fn_with_state(AdminCheck { names, is_secured: state.is_secured }, only_admins));
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .route("/health/can-stop", get(can_stop))
        .route(DISK_PATH, get(disk))
        .merge(admin)
        .with_state(state)
        .merge(console);
    serve_routes(listener, router, stop).await
}

pub async fn serve_routes<L: Listener<Addr: fmt::Debug>>(
    listener: L,
    router: Router,
    stop: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()>
where
    Caller: for<'a> Connected<IncomingStream<'a, L>>,
{
    let router = router.into_make_service_with_connect_info::<Caller>();
    let (stopping, stopped) = oneshot::channel();
    let stop = async move {
        stop.await;
        // This fails only if the server has ended already.
        let _ = stopping.send(());
    };
    let grace_over = async move {
        match stopped.await {
            Ok(()) => tokio::time::sleep(STOP_GRACE).await,
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        served = axum::serve(listener, router).with_graceful_shutdown(stop).into_future() => served,
        () = grace_over => Ok(()),
    }
}

async fn metrics(
    ConnectInfo(Caller { origin, .. }): ConnectInfo<Caller>,
    State(state): State<HttpState>,
    headers: HeaderMap,
) -> Response {
    if let Origin::Network(from) = origin
        && let Some(refusal) = (state.metrics_access)(headers, from).await
    {
        return refusal;
    }
    ([(header::CONTENT_TYPE, METRICS_TYPE)], state.metrics.scrape().await).into_response()
}

async fn disk(State(state): State<HttpState>) -> Result<String, StatusCode> {
    (state.disk_digest)().ok_or(StatusCode::SERVICE_UNAVAILABLE)
}

#[derive(Serialize)]
struct Health {
    status: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reasons: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// Decides whether a request may come from an administrator. Forced elections, for example, can lose data. So
/// only the node's own machine may send such requests, and no page of another site.
#[derive(Clone)]
struct AdminCheck {
    names: OriginCheck,
    is_secured: bool,
}

impl AdminCheck {
    fn check(&self, origin: Origin, request: &Request) -> Result<(), Refusal> {
        let refused = |status, reason: &str| Err((status, reason.to_owned()));
        let (headers, is_network) = (request.headers(), matches!(origin, Origin::Network(_)));
        if self.is_secured && is_network {
            return refused(StatusCode::NOT_FOUND, "use the admin socket: name the node by --data-dir DIR");
        }
        if !origin.is_local() {
            let reason = "ask on the node's own machine, with --data-dir or at a loopback address";
            return refused(StatusCode::FORBIDDEN, reason);
        }
        if is_network && !is_from_command(request.version(), headers) {
            self.names.check_request(headers)?;
        }
        if headers.get(header::CONTENT_TYPE).is_none_or(|kind| kind != JSON_TYPE) {
            return refused(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the request must be application/json");
        }
        Ok(())
    }
}

async fn only_admins(
    State(admin): State<AdminCheck>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let Err(refusal) = admin.check(caller.origin, &request) else { return next.run(request).await };
    // Closing a socket with unread bytes resets the connection.
    let _body = axum::body::to_bytes(request.into_body(), MAX_REQUEST_BYTES).await;
    refusal.into_response()
}

/// The route for a list of rights that clients have lacked.
fn denials(list: fn(&DenialLog) -> Vec<String>) -> MethodRouter<HttpState> {
    // The body is read although it is empty: closing a socket with unread bytes resets the connection.
    let answer = move |State(state): State<HttpState>, _body: Bytes| async move {
        let lines = serde_json::to_string(&list(&state.denials)).expect("texts can be written as JSON");
        ([(header::CONTENT_TYPE, JSON_TYPE)], lines).into_response()
    };
    post(answer)
}

async fn ask_cluster(handler: Option<Arc<ClusterHandler>>, body: Bytes) -> Response {
    let Some(handler) = handler else { return StatusCode::NOT_FOUND.into_response() };
    match handler(body.into()).await {
        Ok(response) => ([(header::CONTENT_TYPE, JSON_TYPE)], response).into_response(),
        Err(reason) => (StatusCode::CONFLICT, reason).into_response(),
    }
}

async fn recover(State(state): State<HttpState>, body: Bytes) -> Response {
    let request = match serde_json::from_slice::<RecoverRequest>(&body) {
        Ok(request) => request,
        Err(error) => return (StatusCode::BAD_REQUEST, error.to_string()).into_response(),
    };
    match (state.recovery)(request).await {
        Ok(response) => {
            let response =
                serde_json::to_string(&response).expect("names and numbers can be written as JSON");
            ([(header::CONTENT_TYPE, JSON_TYPE)], response).into_response()
        }
        Err(reason) => (StatusCode::CONFLICT, reason).into_response(),
    }
}

async fn live() -> Response {
    health(StatusCode::OK, &Health { status: "live", reasons: Vec::new(), warnings: Vec::new() })
}

async fn ready(State(state): State<HttpState>) -> Response {
    answer((state.readiness)(), ["ready", "not ready"])
}

async fn can_stop(State(state): State<HttpState>) -> Response {
    answer((state.can_stop)().await, ["can stop", "cannot stop"])
}

fn answer(readiness: Readiness, [yes, no]: [&'static str; 2]) -> Response {
    let (code, status) = match readiness.is_ready() {
        true => (StatusCode::OK, yes),
        false => (StatusCode::SERVICE_UNAVAILABLE, no),
    };
    let Readiness { reasons, warnings } = readiness;
    health(code, &Health { status, reasons, warnings })
}

fn health(status: StatusCode, body: &Health) -> Response {
    let body = serde_json::to_string(body).expect("a status and a list of texts can be written as JSON");
    (status, [(header::CONTENT_TYPE, JSON_TYPE)], body).into_response()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use kafka_protocol::messages::ApiKey;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::task::JoinHandle;

    use super::*;

    struct Server {
        address: SocketAddr,
        ready: Arc<AtomicBool>,
        stop: oneshot::Sender<()>,
        serving: JoinHandle<io::Result<()>>,
    }

    async fn start() -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let ready = Arc::new(AtomicBool::new(false));
        let queried = Arc::clone(&ready);
        let readiness = move || match queried.load(Ordering::SeqCst) {
            true => Readiness { warnings: vec!["the disk is full".to_owned()], ..Readiness::ready() },
            false => Readiness { reasons: vec!["still \"recovering\"".to_owned()], ..Readiness::ready() },
        };
        let metrics = Arc::new(Metrics::new([ApiKey::Produce]));
        metrics.produce_held();
        let state = HttpState::new(metrics, readiness);
        let (stop, stopped) = oneshot::channel();
        let serving = tokio::spawn(serve(OriginCheck::new([]), listener, state, None, async {
            stopped.await.expect("a request to stop");
        }));
        Server { address, ready, stop, serving }
    }

    /// The whole response to a GET.
    async fn get(address: SocketAddr, path: &str) -> String {
        exchange(address, &format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n")).await
    }

    async fn exchange(address: SocketAddr, request: &str) -> String {
        let mut socket = TcpStream::connect(address).await.expect("it listens");
        socket.write_all(request.as_bytes()).await.expect("it reads");
        let mut response = String::new();
        socket.read_to_string(&mut response).await.expect("it answers");
        response
    }

    #[tokio::test]
    async fn metrics_and_health_are_served_until_the_server_stops() {
        let server = start().await;
        let metrics = get(server.address, "/metrics").await;
        assert!(metrics.starts_with("HTTP/1.1 200 OK\r\n"), "{metrics}");
        assert!(metrics.contains("helix_produce_held_total 1\n"), "{metrics}");
        assert!(metrics.ends_with("# EOF\n"), "{metrics}");

        assert!(get(server.address, "/health/live").await.starts_with("HTTP/1.1 200 OK\r\n"));
        let not_ready = get(server.address, "/health/ready").await;
        assert!(not_ready.starts_with("HTTP/1.1 503 "), "{not_ready}");
        assert!(
            not_ready.ends_with(r#"{"status":"not ready","reasons":["still \"recovering\""]}"#),
            "{not_ready}"
        );
        server.ready.store(true, Ordering::SeqCst);
        let ready = get(server.address, "/health/ready").await;
        assert!(
            ready.starts_with("HTTP/1.1 200 OK\r\n")
                && ready.ends_with(r#"{"status":"ready","warnings":["the disk is full"]}"#),
            "{ready}"
        );
        let can_stop = get(server.address, "/health/can-stop").await;
        assert!(can_stop.ends_with(r#"{"status":"can stop"}"#), "{can_stop}");
        assert!(get(server.address, "/nothing").await.starts_with("HTTP/1.1 404 "));

        server.stop.send(()).expect("it serves");
        server.serving.await.expect("it does not panic").expect("it ends well");
    }

    #[tokio::test]
    async fn a_recovery_request_must_be_json() {
        let server = start().await;
        let recover_request = |content_type: &str, body: &str| {
            format!(
                "POST /admin/recover HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
                 Content-Type: {content_type}\r\n\
                 Content-Length: {}\r\n\r\n{body}",
                body.len()
            )
        };
        let body = r#"{"groups":"all","force":true}"#;
        let refused = exchange(server.address, &recover_request("text/plain", body)).await;
        assert!(refused.starts_with("HTTP/1.1 415 "), "{refused}");
        let nonsense =
            exchange(server.address, &recover_request("application/json", r#"{"groups":"some"}"#)).await;
        assert!(nonsense.starts_with("HTTP/1.1 400 "), "{nonsense}");
        let response = exchange(server.address, &recover_request("application/json", body)).await;
        assert!(
            response.starts_with("HTTP/1.1 200 ") && response.ends_with(r#"{"groups":[]}"#),
            "{response}"
        );
        server.stop.send(()).expect("it serves");
        server.serving.await.expect("it does not panic").expect("it ends well");
    }

    #[tokio::test]
    async fn admin_routes_refuse_other_sites_and_serve_commands_under_any_name() {
        let (server, body) = (start().await, r#"{"groups":"all","force":true}"#);
        for path in [RECOVER_PATH, MISSING_ACLS_PATH, LEFT_OUT_PATH] {
            for (head, status) in [
                ("1.1\r\nHost: 127.0.0.1:9644", "200"),
                ("1.0\r\nHost: alias.example", "200"),
                ("1.1\r\nHost: other.example", "421"),
                ("1.0\r\nHost: other.example\r\nOrigin: http://other.example", "421"),
                ("1.1\r\nHost: localhost\r\nOrigin: http://other.example", "403"),
                ("1.0\r\nHost: localhost\r\nSec-Fetch-Site: cross-site", "403"),
            ] {
                let request = format!(
                    "POST {path} HTTP/{head}\r\nConnection: close\r\nContent-Type: {JSON_TYPE}\r\n\
                     Content-Length: {}\r\n\r\n{body}",
                    body.len()
                );
                assert_eq!(&exchange(server.address, &request).await[9..12], status, "{request}");
            }
        }
    }

    #[test]
    fn only_the_own_machine_may_force_elections() {
        let from = |address: &str| Origin::Network(address.parse().expect("an address")).is_local();
        assert_eq!(
            ["127.0.0.1:5", "[::1]:5", "[::ffff:127.0.0.1]:5", "192.0.2.1:5"].map(from),
            [true, true, true, false]
        );
        assert!(Origin::AdminSocket.is_local());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_never_finishes_does_not_delay_the_stop() {
        let server = start().await;
        let mut socket = TcpStream::connect(server.address).await.expect("it listens");
        socket.write_all(b"GET /metrics HTTP/1.1\r\n").await.expect("it reads");
        server.stop.send(()).expect("it serves");
        server.serving.await.expect("it does not panic").expect("it ends well");
    }
}
