//! Local retention. A replica drops only records whose objects it has found itself, in the store that most
//! nodes have.

use std::sync::Arc;

use helix_platform::store::StoreError;
use helix_raft::planted;
use tokio::time::{Instant, sleep};

use super::remote::{HOLE, advice, watched};
use super::replica::Replica;
use super::{RETRY_ROUNDS, probe, upload};
use crate::partition::reader::local_start;
use crate::partition::tier::segments::Segment;
use crate::shard::mailbox::TierMessage;

struct Trimmer<'a> {
    replica: &'a Replica,
}

pub(super) async fn run(replica: &Replica) {
    let trimmer = Trimmer { replica };
    futures_util::future::join(trimmer.follow_retention(), trimmer.relieve_disk()).await;
}

impl Trimmer<'_> {
    async fn follow_retention(&self) {
        let (replica, mut due, mut is_in_doubt) = (self.replica, Instant::now(), true);
        loop {
            while !replica.tier.is_proven() {
                sleep(replica.shared.round).await;
            }
            let mut outcome = Ok(());
            if Instant::now() >= due || replica.is_disk_crowded() {
                due = Instant::now() + replica.tier.config.get().trim_interval();
                outcome = Box::pin(self.trim_expired(is_in_doubt)).await;
            }
            // Looking early reports a wrong store at once, and lets a crowded disk trim during an outage.
            while outcome.is_ok()
                && let Some(segment) = self.next_after(self.found_end())
            {
                outcome = Box::pin(self.find(segment)).await;
            }
            let rounds = if outcome.is_ok() { 1 } else { RETRY_ROUNDS };
            is_in_doubt = outcome.is_err();
            if is_in_doubt {
                due = Instant::now();
            } else {
                replica.view.tier_status().has_found_all = true;
            }
            replica.note(|it| &mut it.trim_error, outcome.err());
            sleep(rounds * replica.shared.round).await;
        }
    }

    async fn relieve_disk(&self) {
        loop {
            // Only while the store gives no answer does an earlier one count.
            let has_error = self.replica.view.tier_status().trim_error.is_some();
            if self.replica.is_disk_crowded() && has_error {
                let _is_reported_by_retention = self.trim(self.found_end()).await;
            }
            sleep(self.replica.shared.round).await;
        }
    }

    fn found_end(&self) -> i64 {
        self.replica.view.tier_status().found_end
    }

    fn local_start(&self) -> i64 {
        local_start(self.replica.tier.dirs.wal(&self.replica.view), &self.replica.view)
    }

    /// The first segment that is still on the disk, and ends above `offset`.
    fn next_after(&self, offset: i64) -> Option<Segment> {
        let offset = offset.max(self.local_start());
        self.replica.view.segments().after(offset).next()
    }

    async fn trim_expired(&self, is_in_doubt: bool) -> Result<(), String> {
        let Replica { config, tier, .. } = self.replica;
        let by_size = match config.local_bytes.filter(|_| self.next_after(0).is_some()) {
            _ if self.replica.is_disk_crowded() => i64::MAX,
            Some(bytes) => self.replica.first_of_newest(bytes).await?,
            None => -1,
        };
        let oldest_ms = config.local_ms.map(|ms| tier.env.expiry_ms().saturating_sub_unsigned(ms));
        let described_end = self.described_end();
        // A timestamp in the future must not keep records on the disk.
        let is_expired = |it: &Segment| {
            it.end <= described_end
                && (it.end <= by_size || Some(it.written_ms.min(it.uploaded_ms)) <= oldest_ms)
        };
        if is_in_doubt || self.next_after(0).filter(is_expired).is_some() {
            self.find_history().await?;
        }
        let (mut end, mut outcome) = (0, Ok(()));
        while outcome.is_ok()
            && let Some(segment) = self.next_after(end).filter(is_expired)
        {
            outcome = self.find(segment).await.map(|()| end = segment.end);
        }
        if end > 0 {
            let _turn = self.replica.shared.checks.acquire(1).await;
            watched(probe::confirm(tier), |slow| self.replica.note(|it| &mut it.trim_error, Some(slow)))
                .await?;
        }
        self.trim(end).await.and(outcome)
    }

    /// A leader keeps what could not be attached yet, while it has room.
    fn described_end(&self) -> i64 {
        let Replica { tier, view, .. } = self.replica;
        let waits = view.leadership().serving && tier.describes() && !self.replica.is_disk_crowded();
        if waits { view.tier_status().described.end } else { i64::MAX }
    }

    /// An empty mount point takes uploads too. The right store has the last trimmed segment, or else the first.
    async fn find_history(&self) -> Result<(), String> {
        let (view, local_start) = (&self.replica.view, self.local_start());
        let Some(last) = view.segments().up_to(local_start).next_back() else { return Ok(()) };
        let first = view.segments().after(0).next().unwrap_or(last);
        let found = match self.read_footer(last).await {
            Err(StoreError::Lost { .. }) => self.read_footer(first).await,
            found => found,
        };
        if let Err(lost @ StoreError::Lost { .. }) = &found {
            view.tier_status().note_lost(0);
            return Err(advice(lost, &first));
        }
        Ok(found?)
    }

    async fn read_footer(&self, segment: Segment) -> Result<(), StoreError> {
        let replica @ Replica { shared, tier, view, .. } = self.replica;
        let _turn = shared.checks.acquire(1).await;
        let report = |slow| replica.note(|it| &mut it.trim_error, Some(slow));
        watched(Arc::clone(&tier.remote).footer(view.group, segment), report).await.map(drop)
    }

    /// A leader uploads a lost object again.
    async fn find(&self, segment: Segment) -> Result<(), String> {
        let replica @ Replica { view, .. } = self.replica;
        let (leadership, mut found) = (view.leadership(), self.read_footer(segment).await);
        if let Err(lost @ StoreError::Lost { .. }) = &found {
            view.tier_status().note_lost(segment.start);
            if leadership.serving && upload::put(replica, leadership, segment).await?.is_some() {
                tracing::warn!(group = %view.group, "{lost}: uploaded it again");
                found = self.read_footer(segment).await;
            }
        }
        match found {
            Err(StoreError::Failed(reason)) => return Err(reason),
            Err(lost) if !planted("trimmed-unseen") => {
                return Err(advice(&lost, &segment));
            }
            _ => view.tier_status().found_end = self.found_end().max(segment.end),
        }
        Ok(())
    }

    async fn trim(&self, end: i64) -> Result<(), String> {
        let Replica { tier, view, .. } = self.replica;
        if end <= self.local_start() || !tier.is_proven() {
            return Ok(());
        }
        if !view.segments().bridges(view.log_start(), end) {
            return Err(HOLE.to_owned());
        }
        // The entries that list the segments must be as durable as the snapshot.
        tier.dirs.of(view).sync().await.map_err(|error| error.to_string())?;
        if self.replica.has_current_settings() {
            self.replica.tell_shard(TierMessage::Trim { end });
        }
        Ok(())
    }
}
