//! Errors after which the node must stop. Any part of the node can report one; the node then logs it and
//! stops.

use std::sync::Arc;

use tracing::error;

use crate::watch;

/// Reports errors that stop the node.
#[derive(Debug, Clone)]
pub struct Fatal {
    reason: Arc<watch::Sender<Option<String>>>,
    disk_failed: Arc<watch::Sender<bool>>,
    stops_node: bool,
}

impl Fatal {
    /// Without a reported error.
    pub fn new() -> Self {
        Self {
            reason: Arc::new(watch::Sender::new(None)),
            disk_failed: Arc::new(watch::Sender::new(false)),
            stops_node: true,
        }
    }

    /// For errors that stop only a secondary log directory.
    pub fn of_directory() -> Self {
        Self { stops_node: false, ..Self::new() }
    }

    /// Reports that a write or a sync has failed, so that the page cache may hold data that the disk lacks.
    pub fn report_disk(&self, reason: String) {
        self.disk_failed.send_replace(true);
        self.report(reason);
    }

    /// Waits until a write or a sync has failed.
    pub async fn disk_failed(&self) {
        let mut receiver = self.disk_failed.subscribe();
        if receiver.wait_for(|failed| *failed).await.is_err() {
            // The sender lives as long as `self`.
            std::future::pending::<()>().await;
        }
    }

    /// Reports an error. The node stops because of the first one.
    pub fn report(&self, reason: String) {
        if self.stops_node {
            error!(reason, "the node cannot go on");
        }
        self.reason.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert(reason);
            is_first
        });
    }

    /// The first reported error.
    pub fn reason(&self) -> Option<String> {
        self.reason.get()
    }

    /// Waits until an error is reported.
    pub async fn reported(&self) -> String {
        let mut receiver = self.reason.subscribe();
        match receiver.wait_for(Option::is_some).await {
            Ok(reason) => reason.unwrap_or_default(),
            // The sender lives as long as `self`.
            Err(_) => std::future::pending().await,
        }
    }
}

impl Default for Fatal {
    fn default() -> Self {
        Self::new()
    }
}
