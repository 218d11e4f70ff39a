//! Deletes the objects of deleted records and topics. Only the leader of the metadata does, and only in the
//! folders that its cluster owns. It also deletes `shared` objects, independently of the rest.
//!
//! A power failure can take a log start back. So it counts only if the same leadership reports it twice, an
//! interval apart.

mod attached;
mod folders;
mod pass;
mod shared;
mod users;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use helix_broker::broker::Broker;
use helix_platform::ids::{ClusterId, GroupId};
use helix_raft::{Term, planted};
use helix_replication::controller::commands::{Command, METADATA_GROUP};
use helix_replication::controller::image::attachments::{Attachment, Folder};
use helix_replication::tier::marks::{CLONE, MARKS, Marker, STILL_RUNS};
use helix_replication::tier::members::NOT_OWNED;
use helix_replication::tier::remote::{PATIENCE, watched};
use tokio::time::{Instant, sleep};

use self::pass::{Pass, UNDELETED};

const GROUPS_PER_COMMAND: usize = 10_000;
/// How many partitions are worked on at a time.
const AT_ONCE: usize = 16;

struct ObjectDeletion<'a> {
    broker: &'a Broker,
    interval: Duration,
    marker: Marker,
}

pub(super) async fn run(broker: Arc<Broker>) {
    if !broker.tier().remote.exists() {
        return;
    }
    let interval = Duration::from_millis(broker.config().remote_sweep_interval_ms);
    join(delete_history(&broker, interval), shared::run(&broker, interval)).await;
}

async fn delete_history(broker: &Broker, interval: Duration) {
    let deletion =
        ObjectDeletion { broker, interval, marker: Marker::new(broker.env().random_u64(), interval) };
    loop {
        let outcome = match deletion.term() {
            Some(term) => deletion.once(term).await,
            None => Ok(()),
        };
        let rest = if outcome.is_ok() { Duration::from_secs(1) } else { PATIENCE };
        deletion.note(outcome.err().map(|why| format!("old objects are not deleted: {why}")));
        sleep(rest.min(deletion.marker.pause)).await;
    }
}

impl ObjectDeletion<'_> {
    /// The term in which this node leads the metadata, with the cluster's store. After a takeover it still
    /// leaves marks, so that its successor deletes nothing while it runs.
    fn term(&self) -> Option<Term> {
        let leads = self.broker.health().view().stores.is_shared
            && self.broker.live_leader(METADATA_GROUP) == Some(self.broker.node());
        self.broker.leaders().get(METADATA_GROUP).filter(|_| leads).map(|it| it.term)
    }

    fn note(&self, error: Option<String>) {
        let mut known = self.broker.tier().deletion_error.lock();
        if let Some(error) = error.as_ref().filter(|_| known.is_none()) {
            tracing::warn!("{error}");
        }
        *known = error;
    }

    async fn once(&self, term: Term) -> Result<(), String> {
        let (own, mut passes) = (self.broker.tier().remote.cluster, Vec::new());
        let (clusters, deleted) =
            (users::clusters(&self.broker.image(), own), users::deleted_attachments(&self.broker.image()));
        for cluster in clusters {
            let mut pass = watched(Pass::begin(self.broker, cluster), |slow| self.note(Some(slow))).await?;
            pass.ask_starts().await;
            passes.push(pass);
        }
        self.set_unknown_history_aside(&mut passes[0], term).await?;
        let wait =
            passes.iter().map(|it| self.marker.least_wait(&it.marks)).fold(self.interval, Duration::max);
        if !self.wait(term, Instant::now() + wait).await? {
            return Ok(());
        }
        match self.delete(passes).await {
            Ok(()) => self.detach(&deleted).await,
            Err(error) if error == CLONE && !planted("successor-is-a-copy") => self.confirm_copy(term).await,
            Err(error) => Err(error),
        }
    }

    /// After a pause, a controller and its successor see each other's marks. Only those of a copy go on.
    async fn confirm_copy(&self, term: Term) -> Result<(), String> {
        let remote = &self.broker.tier().remote;
        let marks = || remote.names(format!("{}/{MARKS}", remote.cluster));
        let known = marks().await?;
        let wait = self.marker.least_wait(&known).max(self.broker.config().election_timeout());
        let leads = self.wait(term, Instant::now() + wait).await?;
        if leads && self.marker.finds_new(&known, &marks().await?) { Err(CLONE.to_owned()) } else { Ok(()) }
    }

    async fn set_unknown_history_aside(&self, pass: &mut Pass<'_>, term: Term) -> Result<(), String> {
        if !pass.has_unknown_history() || !self.owns(pass.cluster).await? || planted("unknown-history-stays")
        {
            return Ok(());
        }
        // Once this empty command is applied in time, the image has every topic that the listing can have.
        let begun = Instant::now();
        self.submit(Command::Attach(Vec::new())).await?;
        if self.term() == Some(term) && begun.elapsed() < PATIENCE {
            pass.set_unknown_history_aside().await?;
        }
        Ok(())
    }

    async fn delete(&self, mut passes: Vec<Pass<'_>>) -> Result<(), String> {
        let attached = passes.split_off(1);
        for pass in passes {
            pass.check_marks(&self.marker).await?;
            self.owns(pass.cluster).await?.then_some(()).ok_or(NOT_OWNED)?;
            pass.delete().await?;
        }
        self.delete_attached(attached).await
    }

    /// If one of their clusters still runs, it may read the folders of the others too.
    async fn delete_attached(&self, passes: Vec<Pass<'_>>) -> Result<(), String> {
        let mut owned = Vec::new();
        for pass in passes {
            if self.owns(pass.cluster).await? {
                pass.check_marks(&self.marker).await?;
                owned.push(pass);
            }
        }
        for pass in owned {
            pass.delete().await?;
        }
        Ok(())
    }

    /// Returns whether this node still leads.
    async fn wait(&self, term: Term, mut until: Instant) -> Result<bool, String> {
        let tier = self.broker.tier();
        while Instant::now() < until && self.term() == Some(term) {
            let mark = self.marker.name(tier.remote.cluster, self.broker.env().random_u64());
            let begun = Instant::now();
            if tier.remote.put(mark, vec!["helix".into()]).await.is_ok() {
                tier.deletion_error
                    .lock()
                    .take_if(|it| ![CLONE, STILL_RUNS, UNDELETED].iter().any(|lasting| it.contains(lasting)));
                self.detach_foreign().await?;
            } else if !planted("sweep-counts-outage") {
                // An outage doesn't count: other clusters can't leave marks either. The probe reports it.
                until += begun.elapsed() + self.marker.pause;
            }
            sleep(self.marker.pause).await;
        }
        Ok(self.term() == Some(term))
    }

    async fn owns(&self, cluster: ClusterId) -> Result<bool, String> {
        let (remote, stores) = (&self.broker.tier().remote, &self.broker.health().view().stores);
        // The addresses count only in the cluster's own folder, whose pass comes first.
        Ok(remote.members(cluster).await?.owner.is_some_and(|it| {
            if cluster == remote.cluster { it.is(cluster, stores) } else { it.cluster == remote.cluster }
        }))
    }

    /// A topic that is deleted without the right to delete its history keeps that, also after a later
    /// takeover.
    async fn detach_foreign(&self) -> Result<(), String> {
        let (image, own) = (self.broker.image(), self.broker.tier().remote.cluster);
        let mut deleted = users::deleted_attachments(&image);
        // Only its attachment lets the next pass delete the folder of a forgotten topic.
        let is_forgotten = |it: Folder| it.cluster == own && !image.knows_creation_of(it.group);
        deleted.retain(|group| !image.attachments()[group].folders().any(is_forgotten));
        for cluster in users::clusters(&image, own).into_iter().skip(1) {
            if !deleted.is_empty() && self.owns(cluster).await? {
                deleted.retain(|group| image.attachments()[group].folders().all(|it| it.cluster != cluster));
            }
        }
        self.detach(&deleted).await
    }

    async fn detach(&self, groups: &[GroupId]) -> Result<(), String> {
        for part in groups.chunks(GROUPS_PER_COMMAND) {
            let command = Command::Attach(part.iter().map(|group| (*group, Attachment::default())).collect());
            self.submit(command).await?;
        }
        Ok(())
    }

    async fn submit(&self, command: Command) -> Result<(), String> {
        let outcome = self.broker.controller().submit_until(command, Instant::now() + PATIENCE).await;
        outcome.map(drop).map_err(|it| it.to_string())
    }
}
