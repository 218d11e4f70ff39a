//! Logs misbehaving connections: the first of each kind in a while, with the number suppressed.

use helix_kafka::wire::frame::{FrameError, OtherProtocol};
use helix_platform::env::open_files;
use helix_platform::log_limit::LogLimit;
use helix_platform::security::login::{LoginError, Mechanism};
use rustix::io::Errno;
use tracing::warn;

use super::connection::ConnectionError;
use super::listener::ConnectionLimit;
use crate::handlers::Session;

/// The longest name that is logged, in characters.
const MAX_LOGGED_NAME: usize = 200;

/// One limit for each message that clients can trigger at will. Shared by all connections.
#[derive(Debug, Default)]
pub(crate) struct ConnectionLog {
    http: LogLimit,
    tls: LogLimit,
    proxy: LogLimit,
    framing: LogLimit,
    unserved: LogLimit,
    too_large: LogLimit,
    no_memory: LogLimit,
    malformed: LogLimit,
    no_login: LogLimit,
    login_failed: LogLimit,
    handshake: LogLimit,
    too_many: LogLimit,
    too_fast: LogLimit,
    not_accepted: LogLimit,
}

impl ConnectionLog {
    /// Logs that a connection was closed because of what the client sent.
    pub(super) fn closed(&self, peer: &str, error: &ConnectionError) {
        let limit = match error {
            ConnectionError::Socket(_) => return,
            ConnectionError::Frame(FrameError::OtherProtocol(protocol)) => match protocol {
                OtherProtocol::Http => &self.http,
                OtherProtocol::Tls => &self.tls,
                OtherProtocol::Proxy => &self.proxy,
            },
            ConnectionError::Frame(_) => &self.framing,
            ConnectionError::Unserved { .. } => &self.unserved,
            ConnectionError::NoLogin { .. }
            | ConnectionError::SessionEnded
            | ConnectionError::UserDeleted
            | ConnectionError::Stray => &self.no_login,
            ConnectionError::Reserved { .. } => &self.too_many,
            ConnectionError::Tls(_) => &self.handshake,
            ConnectionError::TooLarge { .. } => &self.too_large,
            ConnectionError::NoMemory { .. } => &self.no_memory,
            ConnectionError::Request { .. } => &self.malformed,
        };
        if let Some(suppressed) = limit.admit() {
            warn!(peer, %error, suppressed, "connection closed because of what the client sent");
        }
    }

    /// Logs that a client has not proved who it is.
    pub(super) fn login_failed(&self, client: &Session, mechanism: Mechanism, error: &LoginError) {
        let Some(suppressed) = self.login_failed.admit() else { return };
        let (host, user) = (client.host.trim_start_matches('/'), error.user.as_deref().unwrap_or("?"));
        let (listener, reason) = (&*client.listener, &error.reason);
        let user: String = user.chars().take(MAX_LOGGED_NAME).collect();
        warn!(host, user, listener, mechanism = mechanism.name(), reason, suppressed, "login refused");
    }

    /// Logs that a new connection was closed because the limit of connections is reached.
    pub(super) fn too_many(&self, peer: &std::net::SocketAddr, limit: ConnectionLimit) {
        let Some(suppressed) = self.too_many.admit() else { return };
        let connections = limit.connections;
        match limit.open_files {
            None => warn!(%peer, connections, suppressed, "connection refused: max.connections are open"),
            Some(open_files) => warn!(
                %peer, connections, open_files, suppressed,
                "connection refused: the limit of open files is reached; raise the hard limit (ulimit -Hn) and restart"
            ),
        }
    }

    pub(super) fn too_many_from(&self, peer: &std::net::SocketAddr, connections: usize) {
        let Some(suppressed) = self.too_many.admit() else { return };
        warn!(%peer, connections, suppressed, "connection refused: its address has reached max.connections.per.ip");
    }

    /// Logs that a new connection was closed because of this limit on the rate.
    pub(super) fn too_fast(&self, peer: &std::net::SocketAddr, limit: &str) {
        let Some(suppressed) = self.too_fast.admit() else { return };
        warn!(%peer, suppressed, "connection refused: it is above {limit}; reuse connections, or raise the limit");
    }

    /// Logs that the system failed to accept a connection.
    pub(super) fn not_accepted(&self, error: &std::io::Error) {
        let Some(suppressed) = self.not_accepted.admit() else { return };
        match Errno::from_io_error(error) {
            Some(Errno::MFILE | Errno::NFILE) => warn!(
                %error, limit = open_files::limit(), suppressed,
                "cannot open more files: new clients wait until others disconnect; raise the limit (ulimit -Hn) and restart"
            ),
            _ => warn!(%error, suppressed, "cannot accept a connection"),
        }
    }
}
