//! Sends requests of the command line to a running node.

use std::fmt;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use super::admin_socket::{self, ADMIN_SOCKET};
use crate::config::HostPort;

/// How long the node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer responses can't come from a node.
const MAX_RESPONSE_BYTES: u64 = 256 << 20;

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

trait Connection: Read + Write {}
impl<T: Read + Write> Connection for T {}

impl NodeAddress {
    /// The first address at which a node accepts connections, or else the last one.
    pub fn first_reachable(addresses: &[Self]) -> Option<&Self> {
        addresses.iter().find(|address| address.connect().is_ok()).or(addresses.last())
    }

    /// What to check if the node can't be reached.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Http(_) => "is it running, and is that its --http-listen?",
            Self::DataDir(_) => "is it running, is that its --data-dir, and does it run as your user?",
        }
    }

    fn connect(&self) -> io::Result<Box<dyn Connection>> {
        // The node is given more time to respond than it takes for any request.
        let (read, write) = (Some(2 * RESPONSE_TIMEOUT), Some(RESPONSE_TIMEOUT));
        match self {
            Self::Http(address) => {
                let resolved = (address.host.as_str(), address.port).to_socket_addrs()?.next();
                let resolved = resolved.ok_or(io::ErrorKind::AddrNotAvailable)?;
                let stream = TcpStream::connect_timeout(&resolved, RESPONSE_TIMEOUT)?;
                stream.set_read_timeout(read)?;
                stream.set_write_timeout(write)?;
                Ok(Box::new(stream))
            }
            Self::DataDir(directory) => {
                let stream = admin_socket::connect(directory)?;
                stream.set_read_timeout(read)?;
                stream.set_write_timeout(write)?;
                Ok(Box::new(stream))
            }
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
        let text =
            self.post(path, &body).map_err(|source| RequestError::Io { address: self.clone(), source })?;
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
        let status =
            head.lines().next().and_then(|line| line.split_once(' ')).map_or("", |(_, status)| status);
        let refused = |reason: String| {
            let (address, status) = (self.to_string(), status.to_owned());
            RequestError::Refused { address, status, reason }
        };
        if !status.starts_with("200") {
            return Err(refused(body.trim().to_owned()));
        }
        serde_json::from_str(body).map_err(|error| refused(format!("{error}; is it a node of this version?")))
    }

    /// Posts JSON to a path, and returns the whole HTTP response.
    fn post(&self, path: &str, body: &str) -> io::Result<String> {
        let host = match self {
            Self::Http(address) => address.to_string(),
            Self::DataDir(_) => "localhost".to_owned(),
        };
        let mut stream = self.connect()?;
        // With HTTP/1.0, the response ends with the connection and is not chunked.
        let request = format!(
            "POST {path} HTTP/1.0\r\nHost: {host}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        // In one piece: a node that needs only the head may close the connection before a second write.
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut response)?;
        Ok(response)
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
}
