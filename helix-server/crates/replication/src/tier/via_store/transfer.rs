//! Uploads and downloads shared objects.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::reference::{ObjectId, Reference};
use helix_platform::budget::Permit;
use helix_platform::ids::ClusterId;
use helix_platform::ops::metrics::via_store::Bypass;
use helix_platform::store::StoreError;
use helix_raft::planted;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::layout::Portion;
use crate::peers::inbound::downloads::{Download, KEPT_TIME};
use crate::tier::Tier;

/// Batches go on without the store this long after their upload began.
pub const DEADLINE: Duration = Duration::from_secs(1);

/// Why a node lacks its portion of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub reason: Bypass,
    /// What the store has said, if it was asked.
    pub error: Option<String>,
}

impl From<Bypass> for Failure {
    fn from(reason: Bypass) -> Self {
        Self { reason, error: None }
    }
}

impl Failure {
    fn of_store(reason: Bypass, error: StoreError) -> Self {
        Self { reason, error: Some(error.into()) }
    }
}

/// The folder with the shared objects of a cluster.
pub fn folder(cluster: ClusterId) -> String {
    format!("{cluster}/shared")
}

impl Tier {
    pub fn new_object_id(&self) -> ObjectId {
        let [high, low] = [self.env.random_u64(), self.env.random_u64()].map(u128::from);
        ObjectId((high << 64 | low).to_be_bytes())
    }

    fn name_of(&self, object: ObjectId) -> String {
        format!("{}/{object}", folder(self.remote.cluster))
    }

    /// Memory for an object, or for a part of one.
    pub fn reserve_for_object(&self, bytes: usize) -> Result<Permit, Bypass> {
        let reserve = || self.shared.memory.try_acquire(bytes).filter(|permit| permit.amount() >= bytes);
        let permit = reserve().or_else(|| {
            self.cluster.downloads().lock().make_room(Instant::now());
            reserve()
        });
        permit.ok_or(Bypass::NoMemory)
    }

    pub async fn upload_shared(&self, object: ObjectId, content: Bytes) -> Result<(), Failure> {
        self.shared_metrics.puts.inc();
        let name = self.name_of(object);
        let put = self.remote.call_within(DEADLINE, move |store| async move {
            store.put(&name, vec![content], object_store::PutMode::Overwrite).await
        });
        put.await.ok_or(Bypass::Slow)?.map_err(|error| Failure::of_store(Bypass::UploadFailed, error))
    }

    /// Downloads and checks a portion, and keeps it for the references that follow.
    pub async fn download_shared(&self, portion: Portion) -> Result<(), Failure> {
        let permit = self.reserve_for_object(portion.range.length as usize)?;
        self.shared_metrics.gets.inc();
        let (name, Reference { position, length, .. }) = (self.name_of(portion.range.object), portion.range);
        let get = self.remote.call_within(DEADLINE, move |store| async move {
            let bytes =
                store.get(&name, Some(position.into()..u64::from(position) + u64::from(length))).await?;
            let is_right = bytes.len() == length as usize && crc32fast::hash(&bytes) == portion.crc32;
            if is_right || planted("download-is-unchecked") {
                Ok(bytes)
            } else {
                Err(StoreError::damaged(&name))
            }
        });
        match get.await.ok_or(Bypass::Slow)? {
            Ok(bytes) => self.keep_shared(portion, bytes, permit),
            Err(StoreError::Lost { .. }) if planted("reference-is-stored") => {}
            Err(error) => return Err(Failure::of_store(Bypass::DownloadFailed, error)),
        }
        Ok(())
    }

    /// Keeps the bytes of a portion for the references that follow.
    pub fn keep_shared(&self, portion: Portion, bytes: Bytes, permit: Permit) {
        let (Reference { object, position, .. }, downloads) = (portion.range, self.cluster.downloads());
        let (unused_bytes, since) = (portion.own_bytes, Instant::now());
        downloads.lock().insert(object, Download { position, bytes, unused_bytes, since, _permit: permit });
        let downloads = Arc::downgrade(&downloads);
        self.env.spawn(async move {
            tokio::time::sleep(KEPT_TIME).await;
            if let Some(downloads) = downloads.upgrade() {
                downloads.lock().remove(object);
            }
        });
    }
}
