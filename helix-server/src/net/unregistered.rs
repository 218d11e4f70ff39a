//! The Kafka ports of a node that waits for a majority of its cluster. They tell Helix's commands which disk it
//! has, so that no recovery gives it up, and close all other connections at once.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse, RequestHeader};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::handshake::shake_hands;
use super::listener::{ACCEPT_RETRY, Door, accept};
use crate::env::Env;
use crate::ops::recovery_plan::DISK_TAG;
use crate::security::listener::ListenerSecurity;
use crate::wire::CLIENT_ID;

const MAX_CONNECTIONS: usize = 256;
const CONNECTION_TIME: Duration = Duration::from_secs(2);
/// Enough for the first request of a command.
const MAX_REQUEST_BYTES: u32 = 256;
/// The version in which commands ask, and that of its header.
const VERSIONS: (i16, i16) = (3, 2);

/// Runs until it is dropped.
pub(crate) async fn run(doors: &[Door], disk_digest: &str, env: &Env) {
    let accepted = stream::unfold(0, async |mut last| Some((accept(doors, &mut last, env).await, last)));
    let serving =
        accepted.for_each_concurrent(MAX_CONNECTIONS, async |(security, accepted)| match accepted {
            Ok((socket, _)) => drop(timeout(CONNECTION_TIME, serve(socket, security, disk_digest)).await),
            Err(_) => sleep(ACCEPT_RETRY).await,
        });
    serving.await;
}

async fn serve(socket: TcpStream, security: Arc<ListenerSecurity>, disk_digest: &str) -> Option<()> {
    match &security.tls {
        Some(tls) => {
            respond(shake_hands(socket, tls, &security.principal_rules).await.ok()?.0, disk_digest).await
        }
        None => respond(socket, disk_digest).await,
    }
}

async fn respond(mut client: impl AsyncRead + AsyncWrite + Unpin, disk_digest: &str) -> Option<()> {
    let length = client.read_u32().await.ok().filter(|it| *it <= MAX_REQUEST_BYTES)?;
    let mut request = vec![0; length as usize];
    client.read_exact(&mut request).await.ok()?;
    let response = response_to(request.into(), disk_digest)?;
    client.write_u32(response.len() as u32).await.ok()?;
    client.write_all(&response).await.ok()?;
    client.shutdown().await.ok()
}

/// `None` unless a command greets the node. Not every client would try another node after the error.
fn response_to(mut request: Bytes, disk_digest: &str) -> Option<BytesMut> {
    let header = RequestHeader::decode(&mut request, VERSIONS.1).ok()?;
    let is_greeting =
        (header.request_api_key, header.request_api_version) == (ApiKey::ApiVersions as i16, VERSIONS.0);
    header.client_id.filter(|id| is_greeting && id.as_str() == CLIENT_ID)?;
    let mut response = BytesMut::from(&header.correlation_id.to_be_bytes()[..]);
    let body = ApiVersionsResponse::default()
        .with_error_code(ResponseError::BrokerNotAvailable.code())
        .with_unknown_tagged_field(DISK_TAG, disk_digest.to_owned().into());
    body.encode(&mut response, VERSIONS.0).ok().map(|()| response)
}
