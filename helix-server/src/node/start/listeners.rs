//! The ports for Kafka clients and for HTTP, and the admin socket.
//!
//! The node binds the ports before anything else, so that a taken port fails the start. The Kafka port
//! refuses connections until the node can serve them: a refused client tries the next address, but an
//! accepted one waits for a response.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use futures_util::future::BoxFuture;
use helix_api::handlers::Services;
use helix_api::net::listener::{self, Door};
use helix_platform::config::{HostPort, ServerConfig};
use helix_platform::env::open_files;
use helix_platform::ops::http::admin_socket::{self, ADMIN_SOCKET, SocketFile};
use helix_platform::ops::http::https::HttpListener;
use helix_platform::ops::http::origin_check::OriginCheck;
use helix_platform::ops::http::{self, ClusterHandler, HttpState};
use helix_platform::security::listener::Security;
use helix_platform::watch;
use thiserror::Error;
use tokio::net::{TcpListener, TcpSocket, UnixListener};
use tracing::{error, warn};

/// A port is taken or an address does not exist.
#[derive(Debug, Error)]
#[error("can't listen on {address} ({what}): {source}")]
pub struct ListenError {
    /// The address.
    pub(crate) address: String,
    /// The flag that sets it.
    pub(crate) what: &'static str,
    /// The system's error.
    pub(crate) source: io::Error,
}

/// The ports of a node for clients and HTTP. Each is served once.
pub trait Listeners: Send {
    /// The port of the listener with this number in the configuration.
    ///
    /// # Errors
    /// If the system doesn't tell the port.
    fn kafka_port(&self, listener: usize) -> io::Result<u16>;

    /// The addresses on which this listener accepts clients, as far as they are known. `0.0.0.0` and `::`
    /// stand for their families.
    fn kafka_addresses(&self, _listener: usize) -> Vec<IpAddr> {
        Vec::new()
    }

    /// Sets what responds to `cluster recover` and `report`, before [`Self::serve_http`].
    fn set_cluster_handler(&mut self, _handler: Arc<ClusterHandler>) {}

    /// Serves metrics and health until `stop` is true or its sender is dropped. The node has locked its data
    /// directory by now.
    fn serve_http(
        &mut self,
        state: HttpState,
        security: &Security,
        stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()>;

    /// Serves the schema registry in the same way, if it has a port.
    fn serve_registry(
        &mut self,
        _routes: Router,
        _security: &Security,
        _stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    /// Accepts Kafka clients from now on; the future serves them until `stop` is true.
    ///
    /// # Errors
    /// If another process has begun to listen on the port.
    fn serve_kafka(
        &mut self,
        services: Arc<Services>,
        security: &Security,
        stop: watch::Receiver<bool>,
    ) -> Result<BoxFuture<'static, ()>, ListenError>;
}

/// TCP ports, bound when the node starts, and the data directory with the admin socket.
pub(crate) struct TcpListeners {
    kafka: Vec<BoundPort>,
    http: Option<TcpListener>,
    registry: Option<TcpListener>,
    origin_check: OriginCheck,
    data_dir: PathBuf,
    cluster: Option<Arc<ClusterHandler>>,
}

impl TcpListeners {
    /// Writes the HTTP ports that the system has chosen into `config`.
    pub(crate) async fn open(config: &mut ServerConfig) -> Result<Self, ListenError> {
        let mut kafka = Vec::new();
        for listener in &config.listeners {
            kafka.push(BoundPort::bind(&listener.listen, "--listen").await?);
        }
        Ok(Self {
            kafka,
            http: Some(listen_at(&mut config.http_listen, "--http-listen").await?),
            registry: match &mut config.broker.registry_listen {
                Some(address) => Some(listen_at(address, "--registry-listen").await?),
                None => None,
            },
            origin_check: OriginCheck::of(config),
            data_dir: config.data_dir.clone(),
            cluster: None,
        })
    }
}

async fn listen_at(address: &mut HostPort, what: &'static str) -> Result<TcpListener, ListenError> {
    let listener = BoundPort::bind(address, what).await?.listen()?;
    let unknown = |source| ListenError { address: address.to_string(), what, source };
    address.port = listener.local_addr().map_err(unknown)?.port();
    Ok(listener)
}

/// Most connections that may wait to be accepted.
const BACKLOG: u32 = 1024;

/// A port that this process has bound, but that refuses connections until it listens.
struct BoundPort {
    socket: TcpSocket,
    /// For errors.
    address: String,
    what: &'static str,
}

impl BoundPort {
    async fn bind(address: &HostPort, what: &'static str) -> Result<Self, ListenError> {
        let failed = |source| ListenError { address: address.to_string(), what, source };
        let found = tokio::net::lookup_host((address.host.as_str(), address.port)).await.map_err(failed)?;
        let mut last = io::Error::new(io::ErrorKind::AddrNotAvailable, "the host has no address");
        for one in found {
            match bind(one) {
                Ok(socket) => return Ok(Self { socket, address: address.to_string(), what }),
                Err(error) => last = error,
            }
        }
        Err(failed(last))
    }

    fn listen(self) -> Result<TcpListener, ListenError> {
        let Self { socket, address, what } = self;
        // Closed connections keep the port in use for a while, and must not prevent the next process from
        // binding it.
        let listening = socket.set_reuseaddr(true).and_then(|()| socket.listen(BACKLOG));
        listening.map_err(|source| ListenError { address, what, source })
    }
}

/// Without `SO_REUSEADDR`, only one process can bind a port, even before it listens. With it, several can, so
/// it is set only if the port is in use: that may be due to closed connections of an earlier process.
fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let bound = |reuse: bool| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(reuse)?;
        socket.bind(address).map(|()| socket)
    };
    match bound(false) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => bound(true),
        other => other,
    }
}

impl Listeners for TcpListeners {
    fn kafka_port(&self, listener: usize) -> io::Result<u16> {
        let port = self.kafka.get(listener).ok_or(io::ErrorKind::NotConnected)?;
        Ok(port.socket.local_addr()?.port())
    }

    fn kafka_addresses(&self, listener: usize) -> Vec<IpAddr> {
        let Some(BoundPort { socket, .. }) = self.kafka.get(listener) else { return Vec::new() };
        let bound = socket.local_addr().ok().map(|address| address.ip());
        let is_dual_stack = bound.is_some_and(|ip| ip.is_ipv6() && ip.is_unspecified())
            && socket2::SockRef::from(socket).only_v6().is_ok_and(|only_v6| !only_v6);
        bound.into_iter().chain(is_dual_stack.then_some(Ipv4Addr::UNSPECIFIED.into())).collect()
    }

    fn set_cluster_handler(&mut self, handler: Arc<ClusterHandler>) {
        self.cluster = Some(handler);
    }

    fn serve_http(
        &mut self,
        state: HttpState,
        security: &Security,
        stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        let tls = security.http().cloned();
        let listener = self.http.take().map(|listener| {
            HttpListener::new(listener, tls, open_files::max_http_connections(open_files::limit()))
        });
        let (names, cluster) = (self.origin_check.clone(), self.cluster.take());
        let admin = listen_for_admin(&self.data_dir);
        Box::pin(async move {
            let stopped = |mut stop: watch::Receiver<bool>| async move {
                let _stopped_or_dropped = stop.wait_for(|stop| *stop).await;
            };
            let network = async {
                if let Some(listener) = listener
                    && let Err(error) =
                        http::serve(names, listener, state.clone(), cluster.clone(), stopped(stop.clone()))
                            .await
                {
                    error!(%error, "the HTTP server failed");
                }
            };
            let local = async {
                let state = state.clone().without_console();
                if let Some((listener, _file)) = admin
                    && let Err(error) = http::serve(
                        OriginCheck::new([]),
                        listener,
                        state,
                        cluster.clone(),
                        stopped(stop.clone()),
                    )
                    .await
                {
                    error!(%error, "the server of the admin socket failed");
                }
            };
            tokio::join!(network, local);
        })
    }

    fn serve_registry(
        &mut self,
        routes: Router,
        security: &Security,
        mut stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()> {
        let (listener, tls) = (self.registry.take(), security.http().cloned());
        Box::pin(async move {
            let Some(listener) = listener else { return };
            if let Ok(address) = listener.local_addr() {
                tracing::info!(
                    "schema registry on {}://{address}",
                    if tls.is_some() { "https" } else { "http" }
                );
            }
            let listener = HttpListener::new(
                listener,
                tls,
                open_files::max_http_connections(open_files::limit()).div_ceil(2),
            );
            let stopped = async move {
                let _stopped_or_dropped = stop.wait_for(|stop| *stop).await;
            };
            if let Err(error) = http::serve_routes(listener, routes, stopped).await {
                error!(%error, "the server of the schema registry failed");
            }
        })
    }

    fn serve_kafka(
        &mut self,
        services: Arc<Services>,
        security: &Security,
        stop: watch::Receiver<bool>,
    ) -> Result<BoxFuture<'static, ()>, ListenError> {
        let mut doors = Vec::new();
        for (port, security) in self.kafka.drain(..).zip(security.listeners()) {
            doors.push(Door { listener: port.listen()?, security: Arc::clone(security) });
        }
        Ok(Box::pin(listener::run(doors, services, stop)))
    }
}

/// Opens the admin socket. The node can do without it.
fn listen_for_admin(data_dir: &Path) -> Option<(UnixListener, SocketFile)> {
    let listening = admin_socket::listen(data_dir)
        .and_then(|(listener, file)| Ok((UnixListener::from_std(listener)?, file)));
    let explain = |error: &io::Error| {
        warn!(
            %error,
            "can't create {ADMIN_SOCKET} in the data directory: `helix-server recover` reaches this node only at a \
             loopback address (--http HOST:PORT)"
        );
    };
    listening.inspect_err(explain).ok()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_bound_port_is_taken_and_refuses_connections_until_it_listens() {
        let any = HostPort::new("127.0.0.1", 0);
        let bound = BoundPort::bind(&any, "--listen").await.unwrap();
        let address = bound.socket.local_addr().unwrap();
        let same = HostPort::new("127.0.0.1", address.port());
        let taken = BoundPort::bind(&same, "--listen").await.map(|_| ()).unwrap_err();
        assert_eq!(taken.source.kind(), io::ErrorKind::AddrInUse);
        let refused = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let listener = bound.listen().unwrap();
        let client = TcpStream::connect(address).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        // The side that closes first keeps the port in use for a while.
        drop((accepted, listener));
        drop(client);
        BoundPort::bind(&same, "--listen").await.unwrap().listen().unwrap();
    }
}
