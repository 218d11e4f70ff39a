//! TLS between nodes. Each node shows a certificate of the nodes' own authority, so that reaching the port
//! is not enough to act as one.
//!
//! A connection belongs to the runtime of its lane before its keys are exchanged: ALPN names the lane, and
//! it is read first.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use helix_platform::config::HostPort;
use helix_platform::env::{PeerConnection, PeerStream};
use helix_platform::security::tls::certificate_advice;
use helix_platform::security::tls::peer_tls::PeerTls;
use rustls::pki_types::ServerName;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio_rustls::server::StartHandshake;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use super::hello::Lane;

/// The first byte of a TLS connection. No frame between nodes begins with it.
const TLS_RECORD: u8 = 0x16;

impl Lane {
    /// Its name in ALPN.
    const fn protocol(self) -> &'static [u8] {
        match self {
            Self::Control => b"helix-control",
            Self::Data => b"helix-data",
            Self::Bulk => b"helix-bulk",
        }
    }
}

/// An accepted connection.
pub(crate) enum Accepted {
    /// Without encryption.
    Plain(PeerStream),
    /// The keys have yet to be exchanged.
    Encrypted(Box<Encrypted>),
}

/// A connection whose client has begun TLS.
pub(crate) struct Encrypted {
    started: StartHandshake<PeerStream>,
    tls: Arc<PeerTls>,
}

/// Reads the beginning of a connection.
///
/// # Errors
/// If it breaks, or is not encrypted but must be.
pub(crate) async fn accept(tls: &Arc<PeerTls>, mut stream: PeerStream) -> io::Result<Accepted> {
    let mut first = [0];
    stream.read_exact(&mut first).await?;
    let stream: PeerStream = Box::new(Replayed { first: Some(first[0]), stream });
    if first[0] != TLS_RECORD {
        let reason = "the other side does not use TLS: set helix.peer.security on every node";
        return if tls.accepts_plain() { Ok(Accepted::Plain(stream)) } else { Err(io::Error::other(reason)) };
    }
    let started = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    Ok(Accepted::Encrypted(Box::new(Encrypted { started, tls: Arc::clone(tls) })))
}

impl Encrypted {
    /// Whether the connection is for the control lane, by its own account.
    pub(crate) fn is_control(&self) -> bool {
        let hello = self.started.client_hello();
        hello.alpn().is_some_and(|mut names| names.any(|name| name == Lane::Control.protocol()))
    }

    /// Moves the connection to another runtime.
    pub(crate) fn move_to(self, runtime: &Handle) -> io::Result<Self> {
        let StartHandshake { accepted, io, .. } = self.started;
        Ok(Self { started: StartHandshake::from_parts(accepted, io.move_to(runtime)?), tls: self.tls })
    }

    /// Exchanges keys and checks the certificate of the other node.
    pub(crate) async fn finish(self) -> io::Result<PeerStream> {
        let address = self.started.io.peer();
        let stream = self.started.into_stream(self.tls.server()).await?;
        Ok(Box::new(TlsPeer { stream, address }))
    }
}

/// Encrypts a new connection to a node.
///
/// # Errors
/// If the node has no certificate for this address, or refuses that of this node.
pub(crate) async fn connect(
    tls: &PeerTls,
    stream: PeerStream,
    address: &str,
    lane: Lane,
) -> io::Result<PeerStream> {
    let host = address.parse::<HostPort>().map_err(io::Error::other)?.host;
    let name = ServerName::try_from(host).map_err(io::Error::other)?;
    let address = stream.peer();
    let mut config = (*tls.client()).clone();
    config.alpn_protocols = vec![lane.protocol().to_vec()];
    let stream = TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
        .map_err(certificate_advice::added)?;
    Ok(Box::new(TlsPeer { stream, address }))
}

/// A connection whose first byte has been read already.
struct Replayed {
    first: Option<u8>,
    stream: PeerStream,
}

impl PeerConnection for Replayed {
    fn peer(&self) -> String {
        self.stream.peer()
    }

    fn move_to(self: Box<Self>, runtime: &Handle) -> io::Result<PeerStream> {
        Ok(Box::new(Self { first: self.first, stream: self.stream.move_to(runtime)? }))
    }
}

impl AsyncRead for Replayed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if buffer.remaining() > 0
            && let Some(first) = self.first.take()
        {
            buffer.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

/// An encrypted connection. It stays on the runtime where its keys were exchanged.
struct TlsPeer<S> {
    stream: S,
    address: String,
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> PeerConnection for TlsPeer<S> {
    fn peer(&self) -> String {
        self.address.clone()
    }

    fn move_to(self: Box<Self>, _: &Handle) -> io::Result<PeerStream> {
        Ok(self)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TlsPeer<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

/// Writes go to the inner stream as they are.
macro_rules! passes_writes {
    ([$($generics:tt)*] $of:ty) => {
        impl<$($generics)*> AsyncWrite for $of {
            fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.stream).poll_write(context, bytes)
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.stream).poll_write_vectored(context, slices)
            }

            fn is_write_vectored(&self) -> bool {
                self.stream.is_write_vectored()
            }

            fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut self.stream).poll_flush(context)
            }

            fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut self.stream).poll_shutdown(context)
            }
        }
    };
}

passes_writes!([] Replayed);
passes_writes!([S: AsyncWrite + Unpin] TlsPeer<S>);
