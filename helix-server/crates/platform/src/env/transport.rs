//! Connections between nodes. They carry bytes in order until they break. Production uses TCP.

use std::io;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;

/// A connection between two nodes.
pub type PeerStream = Box<dyn PeerConnection>;

/// A connection between nodes. It sends small writes at once.
pub trait PeerConnection: AsyncRead + AsyncWrite + Send + Unpin {
    /// The address of the other node, for log messages.
    fn peer(&self) -> String;

    /// Moves the connection to another runtime.
    ///
    /// # Errors
    /// If that runtime can't take it.
    fn move_to(self: Box<Self>, runtime: &Handle) -> io::Result<PeerStream>;
}

/// The port for other nodes. It is bound when the node starts, so that a taken address fails the start.
pub trait PeerListener: Send {
    /// Accepts the next connection. The runtime that calls this first serves the listener.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<PeerStream>>;
}

impl PeerConnection for TcpStream {
    fn peer(&self) -> String {
        self.peer_addr().map_or_else(|_| "unknown".to_owned(), |address| address.to_string())
    }

    fn move_to(self: Box<Self>, runtime: &Handle) -> io::Result<PeerStream> {
        Ok(Box::new(move_to(*self, runtime)?))
    }
}

/// Has another runtime wait for a socket.
pub(super) fn move_to(socket: TcpStream, runtime: &Handle) -> io::Result<TcpStream> {
    let socket = socket.into_std()?;
    let _inside = runtime.enter();
    TcpStream::from_std(socket)
}

enum TcpPeers {
    /// Not yet registered with a runtime. `None` only if a runtime could not take it.
    Bound(Option<std::net::TcpListener>),
    Listening(TcpListener),
}

/// Accepts connections from other nodes on a bound socket.
///
/// # Errors
/// If the socket can't be used.
pub fn tcp_listener(bound: std::net::TcpListener) -> io::Result<Box<dyn PeerListener>> {
    bound.set_nonblocking(true)?;
    Ok(Box::new(TcpPeers::Bound(Some(bound))))
}

impl TcpPeers {
    async fn next(&mut self) -> io::Result<PeerStream> {
        if let Self::Bound(bound) = self {
            let bound = bound.take().ok_or(io::ErrorKind::NotConnected)?;
            *self = Self::Listening(TcpListener::from_std(bound)?);
        }
        let Self::Listening(listener) = self else { return Err(io::ErrorKind::NotConnected.into()) };
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}

impl PeerListener for TcpPeers {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<PeerStream>> {
        Box::pin(self.next())
    }
}

pub(super) async fn dial_tcp(address: &str) -> io::Result<PeerStream> {
    let stream = TcpStream::connect(address).await?;
    // The system sizes the buffers: Linux adapts them to the round-trip time, and a fixed size would stop
    // that.
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}
