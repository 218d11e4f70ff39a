//! Sends HTTP requests with exactly the version and the headers that a test chooses.

use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::node::{connect, within};

pub(crate) const JSON: &str = "Content-Type: application/json";

/// A response.
pub(crate) struct Answer {
    pub(crate) status: u16,
    /// With the status line.
    pub(crate) headers: String,
    pub(crate) body: String,
}

impl Answer {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("{} {}", self.status, self.body))
    }
}

/// Sends a request that begins with this line. `None` if the connection ends without a response.
pub(crate) async fn send(
    mut connection: impl AsyncRead + AsyncWrite + Unpin,
    line: &str,
    headers: &[&str],
    body: &str,
) -> Option<Answer> {
    let head = [&[line, "Connection: close"][..], headers].concat().join("\r\n");
    let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    connection.write_all(request.as_bytes()).await.ok()?;
    let mut response = String::new();
    within(line, connection.read_to_string(&mut response)).await.ok()?;
    let (headers, body) = response.split_once("\r\n\r\n")?;
    let status = headers.split(' ').nth(1)?.parse().ok()?;
    Some(Answer { status, headers: headers.to_owned(), body: body.to_owned() })
}

pub(crate) async fn get(connection: impl AsyncRead + AsyncWrite + Unpin, path: &str) -> Option<Answer> {
    send(connection, &format!("GET {path} HTTP/1.0"), &[], "").await
}

/// Calls the console as its page does, with further headers.
pub(crate) async fn ask_console(address: &str, call: &str, question: &Value, headers: &[&str]) -> Answer {
    let (line, host) = (format!("POST /console/api/{call} HTTP/1.1"), format!("Host: {address}"));
    let headers = [&[JSON, &*host][..], headers].concat();
    send(connect(address).await, &line, &headers, &question.to_string()).await.expect("a response")
}
