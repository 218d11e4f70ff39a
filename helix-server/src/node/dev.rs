//! What only a node with `--dev` does: it prints its addresses, and deletes its data.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use helix_broker::broker::Broker;
use helix_platform::config::{HostPort, ServerConfig};
use helix_platform::watch;

use super::start::storage::OpenStorageError;

/// Removed when it is dropped.
pub(super) struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    /// Fails if it exists, so it never deletes the files of others.
    pub(super) fn of(config: &ServerConfig) -> Result<Option<Self>, OpenStorageError> {
        if !config.is_dev() {
            return Ok(None);
        }
        let path = &config.data_dir;
        fs::DirBuilder::new().mode(0o700).create(path).map_err(|error| {
            let text = format!("{}: {error}: set TMPDIR to a writable directory", path.display());
            OpenStorageError::Io { what: "files", source: io::Error::new(error.kind(), text) }
        })?;
        Ok(Some(Self(path.clone())))
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, "cannot delete {}: delete it yourself", self.0.display());
        }
    }
}

/// Prints one line of JSON once the node is ready and has all features: clients ask for them only once.
pub(super) async fn announce(
    config: &ServerConfig,
    broker: &Broker,
    mut lagging: watch::Receiver<Option<usize>>,
) {
    let has_features = || broker.image().levels().helix() == config.levels.newest();
    if !config.is_dev()
        || broker.metadata_applied().wait_for(|_| has_features()).await.is_err()
        || lagging.wait_for(|it| *it == Some(0)).await.is_err()
    {
        return;
    }
    let kafka = &config.usual_listener().advertise;
    let scheme = if config.broker.http_keystore.0.is_some() { "https" } else { "http" };
    let url = |at: &HostPort| {
        format!(
            "{scheme}://{}",
            HostPort::new(if at.is_unspecified() { &kafka.host } else { &at.host }, at.port)
        )
    };
    let addresses = serde_json::json!({
        "http": url(&config.http_listen),
        "kafka": kafka.to_string(),
        "registry": config.broker.registry_listen.as_ref().map(url),
    });
    if let Err(error) = writeln!(io::stdout(), "{addresses}") {
        tracing::warn!(%error, %addresses, "cannot print the addresses");
    }
}
