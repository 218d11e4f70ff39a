//! A connection through the node's own connection code, which may be cut with requests in flight.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use helix_api::net::connection::serve_stream;
use kafka_protocol::messages::{ApiKey, RequestHeader};
use kafka_protocol::protocol::{StrBytes, encode_request_header_into_buffer};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::JoinHandle;

use super::call::{PendingResponse, Port};

/// Bytes in flight each way. Large requests and responses pass in pieces.
const WINDOW_BYTES: usize = 8 << 10;

pub(super) struct Stream {
    client_id: StrBytes,
    /// `None` once the connection is cut.
    outgoing: Mutex<Option<WriteHalf<DuplexStream>>>,
    waiting: mpsc::UnboundedSender<oneshot::Sender<Bytes>>,
    receiver: JoinHandle<()>,
}

impl Stream {
    pub(super) fn connect(port: &Port, client_id: StrBytes) -> Self {
        let (near, far) = tokio::io::duplex(WINDOW_BYTES);
        let (services, security) = (Arc::clone(&port.services), Arc::clone(&port.security));
        port.process.spawn(serve_stream(far, services, security, port.stop.clone()));
        let (incoming, outgoing) = tokio::io::split(near);
        let (waiting, callers) = mpsc::unbounded_channel();
        Self {
            client_id,
            outgoing: Mutex::new(Some(outgoing)),
            waiting,
            receiver: tokio::spawn(receive(incoming, callers)),
        }
    }

    pub(super) async fn send(
        &self,
        key: ApiKey,
        version: i16,
        body: &[u8],
    ) -> Option<PendingResponse<Bytes>> {
        let mut connected = self.outgoing.lock().await;
        // If the caller gives up in the middle of the frame, the connection is of no more use.
        let mut outgoing = connected.take()?;
        let (caller, response) = oneshot::channel();
        self.waiting.send(caller).ok()?;
        outgoing.write_all(&frame(&self.client_id, key, version, body)).await.ok()?;
        *connected = Some(outgoing);
        Some(Box::pin(async { response.await.ok() }))
    }

    /// Gives up the connection and all responses. The node still gets this share of a request, after `delay`.
    pub(super) async fn cut(&self, key: ApiKey, version: i16, body: &[u8], share: f64, delay: Duration) {
        let Some(mut outgoing) = self.outgoing.lock().await.take() else { return };
        self.receiver.abort();
        let mut frame = frame(&self.client_id, key, version, body);
        frame.truncate((frame.len() as f64 * share) as usize);
        tokio::spawn(async move {
            // The time for which the network holds the request.
            tokio::time::sleep(delay).await;
            // The node may have closed the connection.
            let _sent = outgoing.write_all(&frame).await;
        });
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.receiver.abort();
    }
}

fn frame(client_id: &StrBytes, key: ApiKey, version: i16, body: &[u8]) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(key as i16)
        .with_request_api_version(version)
        .with_client_id(Some(client_id.clone()));
    let mut frame = BytesMut::zeroed(4);
    encode_request_header_into_buffer(&mut frame, &header).expect("the header fits its version");
    frame.put_slice(body);
    let length = frame.len() as u32 - 4;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    frame.freeze()
}

/// Passes responses to their callers, in order, until the connection ends.
async fn receive(
    mut incoming: ReadHalf<DuplexStream>,
    mut callers: mpsc::UnboundedReceiver<oneshot::Sender<Bytes>>,
) {
    while let Ok(length) = incoming.read_u32().await {
        let mut response = vec![0; length as usize];
        if incoming.read_exact(&mut response).await.is_err() {
            return;
        }
        // The caller may have given up.
        let _sent = callers.try_recv().expect("every response has a request").send(response.into());
    }
}
