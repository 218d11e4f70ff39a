//! Counts what replication through the object store saves, and why records go directly instead.

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};

/// Why records cross racks directly, although their topic replicates through the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bypass {
    /// One of the two nodes has no `broker.rack`.
    NoRack,
    /// The two nodes have no store in common that works.
    NoStore,
    /// The object would be below `helix.shared.object.min.bytes`.
    TooSmall,
    /// The store has refused the object.
    UploadFailed,
    /// The store has not returned the object, or has returned other bytes.
    DownloadFailed,
    /// The other node has not confirmed its download in time, or the append has come too late.
    Slow,
    /// One of the two nodes has no memory for further waiting batches or objects.
    NoMemory,
    /// The node hands a leadership over, or stops.
    HandOver,
}

impl Bypass {
    pub(crate) const ALL: [Self; 8] = [
        Self::NoRack,
        Self::NoStore,
        Self::TooSmall,
        Self::UploadFailed,
        Self::DownloadFailed,
        Self::Slow,
        Self::NoMemory,
        Self::HandOver,
    ];

    pub const fn label(self) -> &'static str {
        match self {
            Self::NoRack => "no_rack",
            Self::NoStore => "no_store",
            Self::TooSmall => "too_small",
            Self::UploadFailed => "upload_failed",
            Self::DownloadFailed => "download_failed",
            Self::Slow => "slow",
            Self::NoMemory => "no_memory",
            Self::HandOver => "hand_over",
        }
    }
}

type Counters = Family<[(&'static str, &'static str); 1], Counter>;

/// The counters of one node. Bytes count once for each time that they would cross racks.
#[derive(Debug)]
pub struct SharedObjectMetrics {
    requests: Counters,
    bypassed: Counters,
    /// The same counters, in the order of [`Bypass::ALL`].
    bypassed_bytes: [Counter; Bypass::ALL.len()],
    pub puts: Counter,
    pub gets: Counter,
    pub saved_bytes: Counter,
    pub forwarded_bytes: Counter,
    /// What the store said when an upload of this node, or a download of its objects, last failed.
    pub last_error: Mutex<Option<String>>,
}

impl Default for SharedObjectMetrics {
    fn default() -> Self {
        let (requests, bypassed) = (Counters::default(), Counters::default());
        let [puts, gets] = ["put", "get"].map(|it| requests.get_or_create(&[("operation", it)]).clone());
        let bypassed_bytes = Bypass::ALL.map(|it| bypassed.get_or_create(&[("reason", it.label())]).clone());
        Self {
            requests,
            bypassed,
            bypassed_bytes,
            puts,
            gets,
            saved_bytes: Counter::default(),
            forwarded_bytes: Counter::default(),
            last_error: Mutex::default(),
        }
    }
}

impl SharedObjectMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Uploads and downloads of shared objects";
        registry.register("shared_object_requests", help, self.requests.clone());
        let help =
            "Bytes of records that this node did not send to other racks, because the store carried them";
        registry.register("shared_object_saved_bytes", help, self.saved_bytes.clone());
        let help =
            "Bytes of records that went to other racks directly, in spite of helix.replicate.via.store";
        registry.register("shared_object_bypassed_bytes", help, self.bypassed.clone());
        let help =
            "Bytes of records that this node took from producers in its rack, for leaders in other racks";
        registry.register("produce_forwarded_bytes", help, self.forwarded_bytes.clone());
    }

    pub fn bypassed_bytes(&self, reason: Bypass) -> &Counter {
        &self.bypassed_bytes[reason as usize]
    }

    /// Counts records that go directly although they were downloaded, because their append came too late.
    pub fn count_late(&self, bytes: usize) {
        self.bypassed_bytes(Bypass::Slow).inc_by(bytes as u64);
    }
}
