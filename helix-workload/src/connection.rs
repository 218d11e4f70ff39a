//! Connections to a broker without a client library: an asynchronous one and a blocking one. [`wire`] has the
//! encoding.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::wire::{self, LeaderAddress};

/// The response timeout of requests that do not wait for other members.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const FIND_COORDINATOR_VERSION: i16 = 3;
/// A short response and its length take one system call.
const READ_BUFFER_BYTES: usize = 1024;

/// A connection to one broker. It is unusable after an error.
pub(crate) struct Connection<S = TcpStream> {
    socket: BufReader<S>,
    /// The correlation ids of the last request and the last response.
    sent: i32,
    received: i32,
}

impl Connection {
    /// Connects.
    pub(crate) async fn open(address: &str) -> io::Result<Self> {
        let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
        socket.set_nodelay(true)?;
        Ok(Self::over(socket))
    }

    /// Returns when the connection is unusable. No request may be in flight.
    pub(crate) async fn ended(&self) {
        // No response is due, so the socket becomes readable only at its end or with unexpected data.
        let _ = self.socket.get_ref().peek(&mut [0]).await;
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Uses a stream that is connected already.
    pub(crate) fn over(socket: S) -> Self {
        Self { socket: BufReader::with_capacity(READ_BUFFER_BYTES, socket), sent: 0, received: 0 }
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn call<T: Decodable>(
        &mut self,
        api: ApiKey,
        version: i16,
        request: &impl Encodable,
        time_limit: Duration,
    ) -> io::Result<T> {
        let exchange = async {
            self.send(api, version, std::slice::from_ref(request)).await?;
            self.receive(api, version).await
        };
        timeout(time_limit, exchange).await?
    }

    /// Sends requests in one write, and does not wait for their responses.
    pub(crate) async fn send(
        &mut self,
        api: ApiKey,
        version: i16,
        requests: &[impl Encodable],
    ) -> io::Result<()> {
        let mut frames = Vec::new();
        for request in requests {
            self.sent = self.sent.wrapping_add(1);
            frames.extend_from_slice(&wire::request_with_id(api, version, request, self.sent)?);
        }
        self.socket.write_all(&frames).await?;
        self.socket.flush().await
    }

    /// Waits for the response to the oldest request in flight.
    pub(crate) async fn receive<T: Decodable>(&mut self, api: ApiKey, version: i16) -> io::Result<T> {
        let mut prefix = [0; 4];
        self.socket.read_exact(&mut prefix).await?;
        let mut response = BytesMut::zeroed(wire::response_length(prefix)?);
        self.socket.read_exact(&mut response).await?;
        self.received = self.received.wrapping_add(1);
        wire::decode_response(api, version, self.received, response.freeze())
    }

    /// Asks for the leader of each partition of a topic.
    pub(crate) async fn leaders(&mut self, topic: &str) -> io::Result<Vec<LeaderAddress>> {
        let request = wire::topic_metadata(topic);
        wire::leaders_in(
            &self.call(ApiKey::Metadata, wire::METADATA_VERSION, &request, RESPONSE_TIMEOUT).await?,
        )
    }
}

/// A connection for threads. It carries encoded requests and responses.
pub(crate) struct BlockingConnection(std::net::TcpStream);

impl BlockingConnection {
    /// Connects to `IP:PORT`. `time_limit` applies to each later read and write.
    pub(crate) fn open(address: &str, connect_timeout: Duration, time_limit: Duration) -> io::Result<Self> {
        let address: SocketAddr = address.parse().map_err(io::Error::other)?;
        Self::over(std::net::TcpStream::connect_timeout(&address, connect_timeout)?, time_limit)
    }

    /// Uses a socket that is connected already.
    pub(crate) fn over(socket: std::net::TcpStream, time_limit: Duration) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(time_limit))?;
        socket.set_write_timeout(Some(time_limit))?;
        Ok(Self(socket))
    }

    /// Sends a request, which has its length prefix.
    pub(crate) fn send(&mut self, request: &[u8]) -> io::Result<()> {
        self.0.write_all(request)
    }

    /// Waits for the next response; `None` if the broker closes the connection instead.
    pub(crate) fn receive(&mut self) -> io::Result<Option<Bytes>> {
        use io::ErrorKind::{ConnectionReset, UnexpectedEof};
        let mut prefix = [0; 4];
        match self.0.read_exact(&mut prefix) {
            Err(error) if matches!(error.kind(), UnexpectedEof | ConnectionReset) => return Ok(None),
            other => other?,
        }
        let mut response = vec![0; wire::response_length(prefix)?];
        self.0.read_exact(&mut response)?;
        Ok(Some(response.into()))
    }

    /// Sends a request and waits for its response.
    pub(crate) fn call(&mut self, request: &[u8]) -> io::Result<Bytes> {
        self.send(request)?;
        self.receive()?.ok_or_else(|| io::Error::other("the broker closed the connection"))
    }
}

/// The coordinator of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Coordinator {
    /// The broker's id.
    pub(crate) node: i32,
    /// `HOST:PORT`.
    pub(crate) address: String,
}

/// Asks one broker for the coordinator of a group.
pub(crate) async fn find_coordinator(bootstrap: &str, group: &str) -> io::Result<Coordinator> {
    let request =
        FindCoordinatorRequest::default().with_key(StrBytes::from_string(group.to_owned())).with_key_type(0);
    let mut connection = Connection::open(bootstrap).await?;
    let found: FindCoordinatorResponse = connection
        .call(ApiKey::FindCoordinator, FIND_COORDINATOR_VERSION, &request, RESPONSE_TIMEOUT)
        .await?;
    if found.error_code != 0 {
        return Err(io::Error::other(format!(
            "the broker returned error {} to FindCoordinator",
            found.error_code
        )));
    }
    Ok(Coordinator { node: found.node_id.0, address: format!("{}:{}", found.host.as_str(), found.port) })
}
