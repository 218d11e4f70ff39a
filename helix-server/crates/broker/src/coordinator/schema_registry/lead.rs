//! Answers a request on the leader.

use std::sync::Arc;

use helix_platform::config::WriteDurability;
use helix_platform::ops::logging::AUDIT;
use helix_platform::security::acl::Operation;
use helix_schemas::rest::RestResponse;

use super::sender::{Forwarded, Sender, SenderRights};
use super::service::SchemaRegistry;
use super::turns::{Decided, Origin};
use crate::coordinator::machine::{LogRecord, WriteError};
use crate::coordinator::node_call::CALL_BACKOFF;
use crate::coordinator::subjects::errors::{Outcome, not_permitted, unavailable, unknown_outcome};
use crate::coordinator::subjects::machine::{Call, Revision};
use crate::coordinator::subjects::question::{Decision, Parsed, Rights};
use crate::coordinator::subjects::routes::{self, Work};

/// What a request takes besides its texts.
const OVERHEAD_BYTES: usize = 4 << 10;
/// So many fit into a batch.
const OPENING_RECORDS: usize = 500;
const NOT_OWNED: &str = "the topic _schemas is a mirror, or may belong to another registry: stop that one, promote the mirror, and run `helix-server schemas adopt`";

/// `None` if nothing has changed, and the request should be repeated.
type Attempt = Outcome<Option<RestResponse>>;

impl SchemaRegistry {
    /// `None` if nothing has changed, and the request should be repeated.
    pub async fn lead(&self, call: Forwarded) -> Option<RestResponse> {
        let Forwarded { sender, request, metadata_index } = call;
        if self.broker().metadata_index() < metadata_index {
            return None;
        }
        let (path, bytes) =
            (request.path.clone(), OVERHEAD_BYTES + 32 * request.path.len() + 3 * request.body.len());
        let request = Arc::new(Parsed::new(request).ok()?);
        let work = routes::work_of(&request);
        let _memory = if work == Work::Quick { None } else { Some(self.requests.try_acquire(bytes)?) };
        let audit = || {
            tracing::info!(
                target: AUDIT,
                user = sender.name(),
                host = sender.host(),
                method = request.method,
                path,
                "changed the schema registry"
            );
        };
        let attempt = match (request.method.as_str(), &request.segments()[..]) {
            ("POST", ["helix", action @ ("adopt" | "release")]) => {
                Box::pin(self.change_owner(&sender, &request, *action == "adopt", audit)).await
            }
            _ => Box::pin(self.answer(&sender, &request, work, audit)).await,
        };
        attempt.unwrap_or_else(|error| Some(error.into()))
    }

    async fn change_owner(
        &self,
        sender: &Sender,
        request: &Parsed,
        adopts: bool,
        audit: impl Fn(),
    ) -> Attempt {
        SenderRights::new(self.broker(), sender).check(Operation::Alter, None)?;
        let _turn = self.changes.acquire(1).await;
        self.refresh_metadata().await?;
        let was_owned = self.owns_topic();
        let response = if adopts { self.adopt(request).await? } else { Some(self.release().await?) };
        if was_owned != self.owns_topic() {
            audit();
        }
        if adopts && !request.flag("dryRun") && response.is_some() {
            // Compaction begins now, so the opening records can't wait for the first change.
            let mut backoff = CALL_BACKOFF;
            while !self.open().await? {
                backoff.pause().await;
                if self.led_view().is_none() || !self.owns_topic() {
                    return Ok(None);
                }
            }
        }
        Ok(response)
    }

    async fn answer(&self, sender: &Sender, request: &Arc<Parsed>, work: Work, audit: impl Fn()) -> Attempt {
        let Some(origin) = self.origin().await? else { return Ok(None) };
        let Some(Decided { decision: Decision { response, records }, revision, is_open, turn: _turn }) =
            self.decide(sender, request, work, &origin).await?
        else {
            return Ok(None);
        };
        if records.is_empty() {
            Ok(Some(response))
        } else if matches!(origin, Origin::Mirror(_)) {
            Err(unavailable(NOT_OWNED))
        } else if matches!(origin, Origin::NoTopic) {
            self.create_topic().await.map(|()| None)
        } else if !is_open {
            self.open().await.map(|_| None)
        } else {
            Ok(self.write(revision, records).await?.then(audit).map(|()| response))
        }
    }

    /// `None` unless this node leads the topic.
    async fn origin(&self) -> Outcome<Option<Origin>> {
        if !self.topic().is_some_and(|it| it.is_registry() || it.is_mirror()) {
            // Another node may just have created it.
            self.refresh_metadata().await?;
        }
        let Some(topic) = self.topic() else { return Ok(Some(Origin::NoTopic)) };
        if topic.is_registry() {
            drop(self.mirrored.try_lock().map(|mut it| std::mem::take(&mut *it)));
            // Every later state on this node includes what was acknowledged before this call.
            return Ok(self
                .coordinators
                .call_confirmed("", Call::Snapshot)
                .await
                .ok()
                .map(|_| Origin::Coordinator));
        }
        if !self.is_readable_copy(&topic) {
            return Err(unavailable(NOT_OWNED));
        }
        let Some(view) = self.led_view() else { return Ok(None) };
        Ok(Some(Origin::Mirror(self.replay(&view, Arc::clone(&self.mirrored)).await?)))
    }

    /// Before its first change, a leader makes sure that it still owns the topic, and knows of all losses. Its
    /// write also reveals records of another registry that were on their way.
    async fn open(&self) -> Outcome<bool> {
        let Some((state, mut revision)) = self.snapshot().await else { return Ok(false) };
        self.note_loss().await?;
        self.refresh_metadata().await?;
        let is_synced =
            self.led_view().is_some_and(|it| it.config().write_durability == Some(WriteDurability::Fsync));
        let Some(gaps) = self.topic().and_then(|it| it.registry_gaps()).filter(|_| is_synced) else {
            return Ok(false);
        };
        let records = state.opening_records(gaps);
        drop(state);
        // The last record says that the gaps are made. If it is lost, some ids only skip twice.
        for part in records.chunks(OPENING_RECORDS) {
            match self.write(revision, part.to_vec()).await {
                Ok(true) => revision.writes += 1,
                Err(error) if error.status() != unknown_outcome().status() => return Err(error),
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    async fn write(&self, revision: Revision, records: Vec<LogRecord>) -> Outcome<bool> {
        let written = self.coordinators.call("", |reply| Call::Write(revision, records, reply)).await;
        written.map_err(|_| unknown_outcome())?.map_err(|error| match error {
            WriteError::TooLarge { .. } => not_permitted("the change is too large: delete single versions"),
            WriteError::Refused(error) => {
                unavailable(format_args!("the topic _schemas can't be written: {error}"))
            }
        })
    }
}
