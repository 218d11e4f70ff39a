//! Continues partitions with two replicas once the other disk is replaced, and names in the log those that need
//! an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_raft::{GroupId, ReplicaId, Takeover};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::recovery::takeover_rules::next_term;
use tokio::time::Instant;
use tracing::{info, warn};

use super::{Hosted, given_up, record};

/// Time between two checks, while some partition's voters are not the assigned disks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After this long, the other replica would have taken over if it could.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// The partitions with one or two replicas whose voters may not be the assigned disks.
struct Unsettled {
    /// The disks that counted when the partitions were listed.
    disks: Vec<ReplicaId>,
    partitions: BTreeMap<GroupId, Hosted>,
    /// `None` after the warning.
    warn_at: Option<Instant>,
}

fn disks(broker: &Broker, image: &ClusterImage) -> Vec<ReplicaId> {
    let given_up = given_up(broker, image);
    image.brokers().map(|broker| broker.replica).filter(|disk| !given_up.contains(disk)).collect()
}

/// With the metadata's vote, the survivor also syncs what it acknowledges alone.
fn is_arbitrated(broker: &Broker, image: &ClusterImage, group: GroupId, partition: &Hosted) -> bool {
    partition.least_replicas == 2
        && image.topic(partition.topic_id).is_some_and(|it| it.shrinks_isr())
        && broker.partition(group).is_some_and(|it| it.config().min_insync_replicas < 2)
}

/// Runs until it is dropped.
pub(in crate::node) async fn run(broker: Arc<Broker>, me: ReplicaId) {
    let mut applied = broker.parts.metadata_applied.clone();
    let mut unsettled = Unsettled::list(&broker, &broker.image(), me);
    let mut was_changing = false;
    loop {
        applied.mark_unchanged();
        let image = broker.image();
        // While nodes leave or partitions move, a takeover may become due without a change of the disks.
        let is_changing =
            !image.moves().is_empty() || image.staying_nodes().count() < image.brokers().count();
        if unsettled.disks != disks(&broker, &image) {
            unsettled = Unsettled::list(&broker, &image, me);
        } else if is_changing || was_changing {
            unsettled = Unsettled { warn_at: unsettled.warn_at, ..Unsettled::list(&broker, &image, me) };
        }
        was_changing = is_changing;
        if !unsettled.partitions.is_empty() || is_changing {
            unsettled.check(&broker, &image, me).await;
            tokio::time::sleep(CHECK_INTERVAL).await;
        } else if applied.changed().await.is_err() {
            return;
        }
    }
}

impl Unsettled {
    fn list(broker: &Broker, image: &ClusterImage, me: ReplicaId) -> Self {
        let mut partitions = Hosted::all(broker, image, me);
        partitions.retain(|_, partition| partition.least_replicas <= 2);
        Self { disks: disks(broker, image), partitions, warn_at: Some(Instant::now() + WARN_AFTER) }
    }

    async fn check(&mut self, broker: &Broker, image: &ClusterImage, me: ReplicaId) {
        self.partitions.retain(|_, partition| image.topic(partition.topic_id).is_some());
        let groups: BTreeSet<GroupId> = self.partitions.keys().copied().collect();
        let (mut proposed, mut stranded) = (Vec::new(), Vec::new());
        for status in broker.parts.shards.standings(Some(&groups), false).await {
            let (group, last) = (status.group, image.takeovers().of(status.group));
            let Some((standing, partition)) = status.standing.zip(self.partitions.get(&group)) else {
                continue;
            };
            let assigned = partition.assigned();
            if standing.is_settled(&assigned) {
                self.partitions.remove(&group);
            } else if standing.survives(me, &assigned, last)
                && !is_arbitrated(broker, image, group, partition)
                && !image.arbiter().suspended().contains(&group)
                && let Ok(term) = next_term([standing.term])
            {
                proposed.push(
                    partition.propose(image.last_vote(group), Takeover { term, replica: me, forced: false }),
                );
            } else if !standing.is_electable(&assigned)
                && image.moves().of(group).is_none()
                && broker.running_leader(group).is_none()
            {
                stranded.push(partition.name.clone());
            }
        }
        if let Some(first) = stranded.first()
            && self.warn_at.take_if(|due| *due <= Instant::now()).is_some()
        {
            let count = stranded.len();
            warn!(
                count,
                first,
                "partitions have had no leader since a disk was replaced: run `helix-server cluster recover`"
            );
        }
        if !proposed.is_empty() {
            info!(
                count = proposed.len(),
                "continuing partitions with two replicas whose other disk was replaced"
            );
            if let Err(error) = record(broker, &proposed).await {
                warn!(%error, "the takeovers were not recorded; trying again");
            }
        }
    }
}
