//! The platform in production: the operating system.
#![expect(clippy::disallowed_methods, reason = "this is the module that asks the system")]

use std::io;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;

use super::{PeerListener, PeerStream, Platform, transport};
use crate::config::HostPort;
use crate::durable::layout::{self, DataDir, OpenDataDirError};
use crate::durable::state::BootId;

/// The platform of a node in production.
#[derive(Clone, Copy, Debug)]
pub struct OperatingSystem;

impl Platform for OperatingSystem {
    fn unix_ms(&self) -> i64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
    }

    fn random_u64(&self) -> u64 {
        rand::random()
    }

    fn boot(&self) -> Option<BootId> {
        layout::current_boot()
    }

    fn open_log_dir(&self, path: &Path, count: usize) -> Result<DataDir, OpenDataDirError> {
        DataDir::open(path, count)
    }

    fn listen_for_peers(&self, address: &HostPort) -> io::Result<Box<dyn PeerListener>> {
        let bound = std::net::TcpListener::bind((address.host.as_str(), address.port))?;
        transport::tcp_listener(bound)
    }

    fn resolve(&self, address: &str) -> BoxFuture<'static, io::Result<Vec<String>>> {
        let found = tokio::net::lookup_host(address.to_owned());
        Box::pin(async move { Ok(found.await?.map(|address| address.to_string()).collect()) })
    }

    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<PeerStream>> {
        Box::pin(transport::dial_tcp(address))
    }
}
