//! Sends requests of the command line to a running node.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use hyper::Response;
use hyper::ext::ReasonPhrase;
use reqwest::{ClientBuilder, StatusCode, Version, header};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use super::admin_socket::{self, ADMIN_SOCKET};
use crate::config::HostPort;
use crate::security::http_transport::{self, HttpError, Limits};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// More time and more bytes than a node takes for any response.
const LIMITS: Limits =
    Limits { patience: Duration::from_secs(20), max_bytes: 256 << 20, reads_any_body: true };

/// Where a command reaches the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeAddress {
    /// At its HTTP address.
    Http(HostPort),
    /// Through the socket in its data directory.
    DataDir(PathBuf),
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Http(address) => write!(f, "{address}"),
            Self::DataDir(directory) => write!(f, "{}", directory.join(ADMIN_SOCKET).display()),
        }
    }
}

/// Why a request to a node failed.
#[derive(Debug, Error)]
pub enum RequestError {
    /// The connection failed.
    #[error("can't reach the node at {address}: {source}; {}", .address.hint())]
    Io {
        /// The node's address.
        address: NodeAddress,
        /// The system's error.
        source: io::Error,
    },
    /// The node refused the request.
    #[error("the node at {address} answers {status}: {reason}")]
    Refused {
        /// The node's address.
        address: String,
        /// The HTTP status.
        status: String,
        /// The node's reason.
        reason: String,
    },
}

impl NodeAddress {
    /// The first address at which a node accepts connections, or else the last one.
    pub fn first_reachable(addresses: &[Self]) -> Option<&Self> {
        addresses.iter().find(|address| address.is_reachable()).or(addresses.last())
    }

    /// What to check if the node can't be reached.
    pub(crate) fn hint(&self) -> &'static str {
        match self {
            Self::Http(_) => "is it running, and is that its --http-listen?",
            Self::DataDir(_) => "is it running, is that its --data-dir, and does it run as your user?",
        }
    }

    fn is_reachable(&self) -> bool {
        match self {
            Self::Http(address) => {
                let mut resolved =
                    (address.host.as_str(), address.port).to_socket_addrs().into_iter().flatten();
                resolved.any(|it| TcpStream::connect_timeout(&it, CONNECT_TIMEOUT).is_ok())
            }
            Self::DataDir(directory) => admin_socket::connect(directory).is_ok(),
        }
    }

    /// Sends a request of an administrator.
    ///
    /// # Errors
    /// If the node can't be reached, or refuses.
    pub fn request<T: DeserializeOwned>(
        &self,
        path: &str,
        request: &impl Serialize,
    ) -> Result<T, RequestError> {
        let body = serde_json::to_string(request).expect("names and numbers can be written as JSON");
        // The caller may be a task, whose thread can't run a second runtime.
        let posted = std::thread::scope(|scope| scope.spawn(|| self.post(path, body)).join());
        let response = posted
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(|source| RequestError::Io { address: self.clone(), source })?;
        let refused = |reason: String| {
            let (address, status) = (self.to_string(), status_text(&response));
            RequestError::Refused { address, status, reason }
        };
        let body = String::from_utf8_lossy(response.body());
        if response.status() != StatusCode::OK {
            return Err(refused(body.trim().to_owned()));
        }
        serde_json::from_str(&body)
            .map_err(|error| refused(format!("{error}; is it a node of this version?")))
    }

    fn post(&self, path: &str, json: String) -> io::Result<Response<Bytes>> {
        let builder = http_transport::builder(&[]).connect_timeout(CONNECT_TIMEOUT);
        let (builder, host, _open_directory) = match self {
            Self::Http(address) => (builder, address.to_string(), None),
            Self::DataDir(directory) => {
                let (socket, open_directory) = admin_socket::short_path(directory)?;
                (builder.unix_socket(socket), "localhost".to_owned(), open_directory)
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(post_json(builder, &host, path, json)).map_err(|error| match error {
            HttpError::TimedOut => io::ErrorKind::TimedOut.into(),
            other => io::Error::other(other),
        })
    }
}

async fn post_json(
    builder: ClientBuilder,
    host: &str,
    path: &str,
    json: String,
) -> Result<Response<Bytes>, HttpError> {
    let client = builder.build()?;
    // By this version, nodes tell commands from browsers.
    let request = client.post(format!("http://{host}{path}")).version(Version::HTTP_10);
    let request = request.header(header::HOST, host).header(header::CONTENT_TYPE, "application/json");
    http_transport::send(&client, request.body(json).build()?, LIMITS).await
}

/// The status code, with the server's own words if they are not the standard ones.
fn status_text(response: &Response<Bytes>) -> String {
    match response.extensions().get::<ReasonPhrase>() {
        Some(words) => {
            format!("{} {}", response.status().as_u16(), String::from_utf8_lossy(words.as_bytes()))
        }
        None => response.status().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_node_that_accepts_connections_is_asked() {
        let directory = tempfile::tempdir().unwrap();
        let addresses = [
            NodeAddress::DataDir(directory.path().to_owned()),
            NodeAddress::DataDir(directory.path().join("missing")),
        ];
        assert_eq!(NodeAddress::first_reachable(&addresses), Some(&addresses[1]), "none is running");
        let _running = admin_socket::listen(directory.path()).unwrap();
        assert_eq!(NodeAddress::first_reachable(&addresses), Some(&addresses[0]));
    }

    #[test]
    fn a_data_directory_may_have_a_long_path() {
        use std::io::{Read, Write};

        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("d".repeat(120));
        std::fs::create_dir(&directory).unwrap();
        let (listener, _file) = admin_socket::listen(&directory).unwrap();
        listener.set_nonblocking(false).unwrap();
        std::thread::spawn(move || {
            let mut socket = listener.accept().unwrap().0;
            assert!(socket.read(&mut [0; 1000]).unwrap() > 0);
            socket.write_all(b"HTTP/1.0 200 OK\r\n\r\n8").unwrap();
        });
        assert_eq!(NodeAddress::DataDir(directory).request::<u8>("/admin/a", &7).unwrap(), 8);
    }

    #[tokio::test]
    async fn a_task_can_ask_and_is_known_as_a_command() {
        use std::io::{Read, Write};

        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = NodeAddress::Http(listener.local_addr().unwrap().to_string().parse().unwrap());
        let node = std::thread::spawn(move || {
            let (mut socket, mut request) = (listener.accept().unwrap().0, [0; 1000]);
            let bytes = socket.read(&mut request).unwrap();
            socket.write_all(b"HTTP/1.0 599 Proxy down\r\n\r\nnot here\n").unwrap();
            String::from_utf8_lossy(&request[..bytes]).into_owned()
        });
        let error = address.request::<()>("/admin/a", &7).unwrap_err();
        assert_eq!(error.to_string(), format!("the node at {address} answers 599 Proxy down: not here"));
        let request = node.join().unwrap();
        assert!(
            request.starts_with("POST /admin/a HTTP/1.0\r\n") && request.ends_with("\r\n\r\n7"),
            "{request}"
        );
    }
}
