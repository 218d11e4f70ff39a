//! The HTTP address, with TLS if it has a certificate.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, TlsAcceptor};

use super::Caller;
use super::connection_slots::{ConnectionSlot, ConnectionSlots};
use crate::security::tls::TlsIdentity;

/// Accepts HTTP connections, a limited number at a time.
#[derive(Debug)]
pub struct HttpListener {
    listener: TcpListener,
    tls: Option<Arc<TlsIdentity>>,
    slots: ConnectionSlots,
}

impl HttpListener {
    /// Uses TLS if there is a certificate. At most `max_connections` are open; when another begins, the
    /// address with the most loses its oldest one.
    #[must_use]
    pub fn new(listener: TcpListener, tls: Option<Arc<TlsIdentity>>, max_connections: usize) -> Self {
        Self { listener, tls, slots: ConnectionSlots::new(max_connections) }
    }
}

impl Listener for HttpListener {
    type Io = HttpConnection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (HttpConnection, SocketAddr) {
        let (socket, from) = Listener::accept(&mut self.listener).await;
        // Otherwise the end of a long response waits for an acknowledgement.
        let _set = socket.set_nodelay(true);
        let local = socket.local_addr().ok();
        let stream = match &self.tls {
            None => HttpStream::Plain(socket),
            Some(tls) => HttpStream::Beginning(Box::new(TlsAcceptor::from(tls.config()).accept(socket))),
        };
        (HttpConnection { stream, local, slot: self.slots.take_for(Some(from.ip())) }, from)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl Connected<IncomingStream<'_, HttpListener>> for Caller {
    fn connect_info(stream: IncomingStream<'_, HttpListener>) -> Self {
        Self::of_network(*stream.remote_addr(), stream.io().local)
    }
}

/// A connection. It fails once a newer one has taken its slot.
pub struct HttpConnection {
    stream: HttpStream,
    local: Option<SocketAddr>,
    slot: ConnectionSlot,
}

/// A stream with or without TLS. The handshake begins with the first read, so that a slow client keeps no other
/// waiting.
enum HttpStream {
    Plain(TcpStream),
    Beginning(Box<Accept<TcpStream>>),
    Encrypted(Box<TlsStream<TcpStream>>),
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

impl HttpStream {
    /// The stream as soon as it can carry requests.
    fn poll_begun(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Pin<&mut dyn Stream>>> {
        if let Self::Beginning(handshake) = self {
            *self = Self::Encrypted(Box::new(ready!(Pin::new(handshake).poll(context))?));
        }
        Poll::Ready(match self {
            Self::Plain(stream) => Ok(Pin::new(stream)),
            Self::Encrypted(stream) => Ok(Pin::new(stream)),
            Self::Beginning(_) => Err(io::ErrorKind::NotConnected.into()),
        })
    }
}

impl HttpConnection {
    fn poll_stream(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Pin<&mut dyn Stream>>> {
        if self.slot.poll_lost(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        self.stream.poll_begun(context)
    }
}

impl AsyncRead for HttpConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_stream(context))?.poll_read(context, buffer)
    }
}

impl AsyncWrite for HttpConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_stream(context))?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_stream(context))?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_stream(context))?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::ops::http::origin_check::OriginCheck;
    use crate::ops::http::{self, HttpState};
    use crate::ops::metrics::Metrics;
    use crate::ops::readiness::Readiness;

    #[tokio::test]
    async fn idle_connections_do_not_keep_a_health_check_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let state = HttpState::new(Arc::new(Metrics::new([])), Readiness::ready);
        let serving = tokio::spawn(http::serve(
            OriginCheck::new([]),
            HttpListener::new(listener, None, 2),
            state,
            None,
            std::future::pending(),
        ));
        let mut idle = Vec::new();
        for _ in 0..3 {
            let mut socket = TcpStream::connect(address).await.expect("it listens");
            // A response shows that the connection has been accepted.
            socket.write_all(b"GET /health/live HTTP/1.1\r\nHost: node\r\n\r\n").await.expect("it reads");
            let mut response = [0; 12];
            socket.read_exact(&mut response).await.expect("it answers");
            assert_eq!(&response, b"HTTP/1.1 200");
            idle.push(socket);
        }
        // The oldest one has ended.
        let mut rest = Vec::new();
        idle[0].read_to_end(&mut rest).await.expect("the rest of the response");
        assert!(rest.ends_with(br#"{"status":"live"}"#));
        serving.abort();
    }
}
