//! A connection to one broker: TCP, TLS, the versions that both sides know, and the login.

mod login;
mod msk;
mod scram;
pub(crate) mod settings;
mod tls;
pub(crate) mod token;

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use helix_kafka::wire::CLIENT_ID;
use helix_kafka::wire::guard::responses::{Guarded, decode_body, take_header};
use helix_platform::config::HostPort;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse, RequestHeader};
use kafka_protocol::protocol::{StrBytes, encode_request_header_into_buffer};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use self::settings::{Login, Settings};
use super::error::ClientError;

/// How long a connection, with TLS and login, may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a response may take. It is longer than any timeout in our requests.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The memory of a decoded response besides its own bytes: enough for a million partitions.
const MAX_DECODED_BYTES: usize = 512 << 20;
/// Memory is reserved for this much of a response before it arrives.
const TRUSTED_BYTES: usize = 8 << 20;
/// Enough for the length and the header of a request.
const HEADER_BYTES: usize = 32;
/// In the error for a request that the cluster is too old for.
pub(crate) const UNSUPPORTED: &str = "does not support this";

trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

/// A connection to a broker.
pub(crate) struct Connection {
    address: String,
    stream: Box<dyn Stream>,
    /// The versions and features of the broker.
    about: ApiVersionsResponse,
    next_correlation_id: i32,
    /// What to say if the broker closes the connection now.
    hint: &'static str,
    /// When to log in again, if the broker limits sessions.
    renewal: Option<(Instant, Box<Login>)>,
}

impl Connection {
    /// Connects, agrees on versions, and logs in.
    pub(crate) async fn open(address: &HostPort, settings: &Settings) -> Result<Self, ClientError> {
        let connecting = async {
            let mut connection = Self {
                address: address.to_string(),
                stream: connect(address, settings).await?,
                about: ApiVersionsResponse::default(),
                next_correlation_id: 0,
                renewal: None,
                hint: match settings.tls {
                    None => {
                        "if this port uses TLS, set security.protocol=SSL or SASL_SSL in --command-config"
                    }
                    Some(_) => "is this the port of Kafka's protocol? If so, the broker's log has the reason",
                },
            };
            connection.about = connection.api_versions().await?;
            connection.hint = match settings.login {
                None => "if this port wants a login, set security.protocol and sasl.* in --command-config",
                Some(_) => "the login was not accepted",
            };
            if let Some(login) = &settings.login {
                connection.log_in(Box::new(login.clone())).await?;
            }
            Ok(connection)
        };
        timeout(CONNECT_TIMEOUT, connecting).await.unwrap_or_else(|_| {
            let reason = format!("no answer after {} seconds", CONNECT_TIMEOUT.as_secs());
            Err(ClientError::Connect { address: address.to_string(), reason })
        })
    }

    async fn log_in(&mut self, login: Box<Login>) -> Result<(), ClientError> {
        let begun = Instant::now();
        let lifetime = login::log_in(self, &login).await?;
        self.renewal = lifetime.map(|it| (begun + it * 4 / 5, login));
        Ok(())
    }

    /// Logs in again before the session ends, with a new token. Otherwise the broker would close the
    /// connection at the next request.
    async fn renew_login(&mut self) -> Result<(), ClientError> {
        let Some((_, login)) = self.renewal.take_if(|(due, _)| *due <= Instant::now()) else { return Ok(()) };
        // A new connection may succeed: MSK refuses this once the session of a role has another name.
        Box::pin(self.log_in(login)).await.map_err(|error| ClientError::Broken {
            address: self.address.clone(),
            reason: format!("its login was not renewed: {error}"),
        })
    }

    /// The address.
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// What the broker says about itself.
    pub(super) fn about(&self) -> &ApiVersionsResponse {
        &self.about
    }

    /// Asks for the versions that the broker serves. Brokers answer in version 0 if they don't know ours.
    async fn api_versions(&mut self) -> Result<ApiVersionsResponse, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str(CLIENT_ID))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let body = self.exchange(3, &request).await?;
        let is_unknown = body.starts_with(&ResponseError::UnsupportedVersion.code().to_be_bytes());
        if is_unknown {
            let body = self.exchange(0, &ApiVersionsRequest::default()).await?;
            return self.decode::<ApiVersionsRequest>(0, body);
        }
        self.decode::<ApiVersionsRequest>(3, body)
    }

    /// Sends a request in the highest version that the broker knows, and waits for the response.
    pub(crate) async fn call<R: Guarded>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, ClientError> {
        self.renew_login().await?;
        self.ask(request, versions).await
    }

    /// The same for the requests of a login.
    pub(super) async fn ask<R: Guarded>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, ClientError> {
        let version = self.version(R::KEY, &versions)?;
        let body = self.exchange(version, request).await?;
        let response = self.decode::<R>(version, body)?;
        self.hint = "try again";
        Ok(response)
    }

    fn version(&self, key: i16, ours: &RangeInclusive<i16>) -> Result<i16, ClientError> {
        let served = self.about.api_keys.iter().find(|served| served.api_key == key);
        let common = served.map(|served| served.max_version.min(*ours.end())).filter(|common| {
            served.is_some_and(|served| served.min_version <= *common) && ours.start() <= common
        });
        common.ok_or_else(|| {
            let name = ApiKey::try_from(key).map_or_else(|()| key.to_string(), |key| format!("{key:?}"));
            ClientError::Usage(format!("the cluster at {} {UNSUPPORTED} ({name})", self.address))
        })
    }

    /// Sends a request, and returns the response without its header.
    async fn exchange<R: Guarded>(&mut self, version: i16, request: &R) -> Result<Bytes, ClientError> {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1);
        let frame = encode(version, request, id)
            .map_err(|reason| ClientError::Usage(format!("the request can't be sent: {reason}")))?;
        let exchanged = timeout(RESPONSE_TIMEOUT, async {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await?;
            read(&mut self.stream, max_response_bytes(R::KEY)).await
        });
        let timed_out = |_| Err(io::Error::new(io::ErrorKind::TimedOut, "no response"));
        let mut response = exchanged.await.unwrap_or_else(timed_out).map_err(|error| self.broken(&error))?;
        match take_header::<R>(version, &mut response) {
            Some(answered) if answered == id => Ok(response),
            _ => Err(self.unreadable("it does not answer the request")),
        }
    }

    fn decode<R: Guarded>(&self, version: i16, body: Bytes) -> Result<R::Response, ClientError> {
        decode_body::<R>(version, body, MAX_DECODED_BYTES).map_err(|reason| self.unreadable(&reason))
    }

    fn unreadable(&self, reason: &str) -> ClientError {
        let reason = format!("the response can't be read: {reason}");
        ClientError::Broken { address: self.address.clone(), reason }
    }

    fn broken(&self, error: &io::Error) -> ClientError {
        let reason = match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
                format!("the broker closed it; {}. Or it limits connections: see its log", self.hint)
            }
            // With TLS 1.3, brokers refuse certificates after the handshake.
            _ if tls::cause(error).is_some() => tls::explain(error),
            _ => error.to_string(),
        };
        ClientError::Broken { address: self.address.clone(), reason }
    }
}

async fn connect(address: &HostPort, settings: &Settings) -> Result<Box<dyn Stream>, ClientError> {
    let failed = |reason: String| ClientError::Connect { address: address.to_string(), reason };
    let stream = TcpStream::connect((address.host.as_str(), address.port)).await.map_err(|error| {
        failed(match error.kind() {
            io::ErrorKind::ConnectionRefused => {
                "connection refused; is a broker running there? --bootstrap names another one".to_owned()
            }
            _ => error.to_string(),
        })
    })?;
    // Requests are written in one piece, so waiting for more gains nothing.
    stream.set_nodelay(true).map_err(|error| failed(error.to_string()))?;
    let Some(tls) = &settings.tls else { return Ok(Box::new(stream)) };
    let name = ServerName::try_from(address.host.clone()).map_err(|error| failed(error.to_string()))?;
    let encrypted = TlsConnector::from(std::sync::Arc::clone(tls)).connect(name, stream).await;
    Ok(Box::new(encrypted.map_err(|error| failed(tls::explain(&error)))?))
}

/// Encodes a request with its length in front.
fn encode<R: Guarded>(version: i16, request: &R, correlation_id: i32) -> Result<BytesMut, String> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_static_str(CLIENT_ID)));
    let mut frame = BytesMut::with_capacity(HEADER_BYTES + request.compute_size(version).unwrap_or(0));
    frame.put_u32(0);
    encode_request_header_into_buffer(&mut frame, &header).map_err(|error| error.to_string())?;
    request.encode(&mut frame, version).map_err(|error| error.to_string())?;
    let length = i32::try_from(frame.len() - 4).map_err(|_| "it is larger than 2 GiB".to_owned())?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    Ok(frame)
}

/// Longer responses can't come from a broker that answers our requests.
fn max_response_bytes(key: i16) -> usize {
    match ApiKey::try_from(key) {
        Ok(ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) => 1 << 20,
        // A broker sends the first batch whole, whatever limit the request has.
        Ok(ApiKey::Fetch | ApiKey::ShareFetch) => 1 << 30,
        _ => 256 << 20,
    }
}

/// Reads a response with its header. Beyond [`TRUSTED_BYTES`], memory grows with the bytes that arrive.
async fn read(stream: &mut (impl AsyncRead + Unpin), max_bytes: usize) -> io::Result<Bytes> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix).await?;
    let length = u32::from_be_bytes(prefix) as usize;
    if length > max_bytes {
        let reason = match &prefix {
            [21, 3, ..] => "this port uses TLS: set security.protocol=SSL or SASL_SSL in --command-config",
            b"HTTP" => "this port speaks HTTP, not Kafka's protocol",
            _ => "the response is too long; is this the port of Kafka's protocol?",
        };
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    let mut response = Vec::with_capacity(length.min(TRUSTED_BYTES) + 1);
    stream.take(length as u64).read_to_end(&mut response).await?;
    if response.len() < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(response.into())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use kafka_protocol::messages::{
        FetchRequest, MetadataRequest, MetadataResponse, SaslAuthenticateResponse, SaslHandshakeResponse,
    };
    use kafka_protocol::protocol::Encodable;
    use tokio::io::duplex;

    use super::*;
    use crate::client::connection::token::TokenSource;

    /// A response to the request with this correlation id.
    fn response(correlation_id: i32, body: &impl Encodable, version: i16) -> Vec<u8> {
        let mut bytes = BytesMut::new();
        bytes.put_i32(correlation_id);
        body.encode(&mut bytes, version).unwrap();
        [&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat()
    }

    fn connection(stream: impl Stream + 'static) -> Connection {
        let address = "broker:9092".to_owned();
        let about = ApiVersionsResponse::default();
        Connection {
            address,
            stream: Box::new(stream),
            about,
            next_correlation_id: 0,
            hint: "a hint",
            renewal: None,
        }
    }

    #[tokio::test]
    async fn old_brokers_are_asked_in_the_first_version() {
        let (ours, mut theirs) = duplex(1 << 16);
        let unknown = ApiVersionsResponse::default().with_error_code(35);
        let metadata = ApiVersion::default().with_api_key(3).with_max_version(5);
        let known = ApiVersionsResponse::default().with_api_keys(vec![metadata]);
        theirs.write_all(&response(0, &unknown, 0)).await.unwrap();
        theirs.write_all(&response(1, &known, 0)).await.unwrap();
        let mut connection = connection(ours);
        connection.about = connection.api_versions().await.unwrap();
        assert_eq!(connection.version(3, &(4..=9)).unwrap(), 5);
        for missing in [connection.version(3, &(6..=9)), connection.version(4, &(0..=9))] {
            assert!(missing.unwrap_err().to_string().contains("does not support"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_is_renewed_with_a_new_token_before_its_session_ends() {
        let ((ours, mut theirs), file) = (duplex(1 << 16), tempfile::NamedTempFile::new().unwrap());
        let session = SaslAuthenticateResponse::default().with_session_lifetime_ms(100_000);
        for first in [0, 3] {
            theirs.write_all(&response(first, &SaslHandshakeResponse::default(), 1)).await.unwrap();
            theirs.write_all(&response(first + 1, &session, 1)).await.unwrap();
            theirs.write_all(&response(first + 2, &MetadataResponse::default(), 1)).await.unwrap();
        }
        let mut connection = connection(ours);
        let served = |key: ApiKey| ApiVersion::default().with_api_key(key as i16).with_max_version(1);
        connection.about.api_keys =
            [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::Metadata].map(served).into();
        std::fs::write(&file, "old").unwrap();
        let login = Login::Token { source: TokenSource::File(file.path().into()), extensions: Vec::new() };
        connection.log_in(Box::new(login)).await.unwrap();
        std::fs::write(&file, "new").unwrap();
        for (seconds, is_renewed) in [(70, false), (20, true)] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            connection.call(&MetadataRequest::default(), 1..=1).await.unwrap();
            let mut sent = Vec::with_capacity(1 << 16);
            theirs.read_buf(&mut sent).await.unwrap();
            assert_eq!(String::from_utf8_lossy(&sent).contains("Bearer new"), is_renewed);
        }
    }

    #[tokio::test]
    async fn a_closed_connection_and_a_wrong_answer_are_explained() {
        let (ours, theirs) = duplex(1 << 16);
        drop(theirs);
        let error = connection(ours).api_versions().await.unwrap_err().to_string();
        assert!(error.contains("closed it; a hint"), "{error}");
        let (ours, mut theirs) = duplex(1 << 16);
        theirs.write_all(&response(7, &ApiVersionsResponse::default(), 3)).await.unwrap();
        let error = connection(ours).api_versions().await.unwrap_err().to_string();
        assert!(error.contains("does not answer the request"), "{error}");
    }

    /// Reads a response that consists of these numbers, and then of zeros.
    async fn answered<R: Guarded + Default>(
        version: i16,
        numbers: &[u32],
        zeros: u32,
    ) -> Result<R::Response, ClientError> {
        let head = [4 + 4 * numbers.len() as u32 + zeros, 0];
        let start: Vec<u8> = head.iter().chain(numbers).flat_map(|number| number.to_be_bytes()).collect();
        let bytes = io::Cursor::new(start).chain(io::Cursor::new(vec![0; zeros as usize]));
        let mut connection = connection(tokio::io::join(bytes, tokio::io::sink()));
        let body = connection.exchange(version, &R::default()).await?;
        connection.decode::<R>(version, body)
    }

    #[tokio::test]
    async fn huge_responses_pass_unless_their_lengths_lie() {
        let error = answered::<MetadataRequest>(0, &[0x7FFF_FFFF], 0).await.unwrap_err().to_string();
        assert!(error.contains("brokers reaches past the end"), "{error}");
        let metadata = answered::<MetadataRequest>(0, &[0, 1, 0, 200_000], 200_000 * 18).await.unwrap();
        assert_eq!(metadata.topics[0].partitions.len(), 200_000);
        // One topic without a name, and one partition.
        let fetch = [0, 1, 0, 1 << 16, 0, 0, 0, 0, 0, 0, 300 << 20];
        let fetched = answered::<FetchRequest>(4, &fetch, 300 << 20).await.unwrap();
        assert_eq!(fetched.responses[0].partitions[0].records.as_ref().unwrap().len(), 300 << 20);
    }

    #[tokio::test]
    async fn other_protocols_are_recognised() {
        for (answer, text) in
            [(&b"HTTP/1.1 400"[..], "HTTP"), (&[21, 3, 3, 0, 2, 2, 40], "TLS"), (&[0xFF; 8], "too long")]
        {
            let error = read(&mut &*answer, max_response_bytes(ApiKey::ApiVersions as i16))
                .await
                .unwrap_err()
                .to_string();
            assert!(error.contains(text), "{error}");
        }
    }
}
