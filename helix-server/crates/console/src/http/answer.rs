//! Sends answers. A long one counts until it has been sent, so clients that don't read pile none up.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use helix_platform::env::Env;
use serde::Serialize;
use tokio::sync::mpsc;

use super::refusal::Refusal;
use super::turns::Turn;

pub(super) const CHUNK_BYTES: usize = 64 << 10;
/// An answer that takes longer to send is broken off if another question needs its memory.
const SEND_TIME: Duration = Duration::from_secs(5);

/// An answer in JSON. It is in chunks, so it grows without being copied and is freed while it is sent.
pub(crate) struct Answer(Vec<Vec<u8>>);

impl io::Write for Answer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(last) = self.0.last_mut().filter(|last| last.len() < CHUNK_BYTES) else {
            self.0.push(Vec::with_capacity(CHUNK_BYTES));
            return self.write(bytes);
        };
        last.write(&bytes[..bytes.len().min(CHUNK_BYTES - last.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Answer {
    pub(crate) fn of(answer: &impl Serialize) -> Result<Self, Refusal> {
        let failed = |error: serde_json::Error| Refusal::unavailable(error.to_string());
        let mut chunks = Self(Vec::new());
        serde_json::to_writer(&mut chunks, answer).map_err(failed)?;
        Ok(chunks)
    }

    pub(super) fn of_text(text: &str) -> Self {
        Self(text.as_bytes().chunks(CHUNK_BYTES).map(Vec::from).collect())
    }

    pub(super) fn send_in(self, mut turn: Turn, env: &Env) -> Response {
        let length: usize = self.0.iter().map(Vec::len).sum();
        if length <= CHUNK_BYTES {
            return self.into_response();
        }
        turn.keep_only(length);
        let (sender, mut chunks) = mpsc::channel(1);
        // The server doesn't poll a body while its socket is full. The task ends with the connection.
        drop(env.spawn(self.feed(sender, turn)));
        let body = Body::from_stream(futures_util::stream::poll_fn(move |context| chunks.poll_recv(context)));
        ([(header::CONTENT_LENGTH, length)], response(body)).into_response()
    }

    async fn feed(self, sender: mpsc::Sender<Result<Vec<u8>, Infallible>>, turn: Turn) {
        let sent = async {
            for chunk in self.0 {
                if sender.send(Ok(chunk)).await.is_err() {
                    break;
                }
            }
        };
        let displaced = async {
            tokio::time::sleep(SEND_TIME).await;
            turn.give_way().await;
        };
        tokio::select! {
            biased;
            () = sent => {}
            () = displaced => {}
        }
    }
}

impl IntoResponse for Answer {
    fn into_response(self) -> Response {
        response(self.0.concat().into())
    }
}

fn response(body: Body) -> Response {
    ([(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::turns::Turns;

    #[tokio::test(start_paused = true)]
    async fn an_unread_answer_is_given_up_only_for_lack_of_memory() {
        let (turns, env) = (Turns::new(0), Env::real());
        let ask = async |chunks| {
            Answer(vec![vec![0; CHUNK_BYTES]; chunks]).send_in(turns.take_after("a", async {}).await, &env)
        };
        let (slow, unread, last) = (ask(200).await, ask(200).await, ask(9).await);
        tokio::time::sleep(9 * SEND_TIME).await;
        for (answer, chunks) in [(slow, 200), (unread, 1), (last, 9)] {
            let body = axum::body::to_bytes(answer.into_body(), usize::MAX).await.unwrap();
            assert_eq!(body.len(), chunks * CHUNK_BYTES);
        }
    }
}
