//! What a plan says of object storage.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use helix_raft::GroupId;
use helix_replication::controller::image::attachments::Attachment;
use helix_replication::controller::image::hosted::Named;
use helix_replication::controller::recovery::rules::Stored;
use tokio::time::{Instant, timeout_at};

use super::history::{self, Listing, STORE_REQUESTS_AT_ONCE};
use crate::broker::Broker;

/// Each takes a request, and a few are enough to warn of.
const MAX_FORGOTTEN_GROUPS: usize = 100;

#[derive(Default)]
pub(super) struct Histories {
    pub(super) of_groups: BTreeMap<GroupId, Stored>,
    /// The topics with history whose creation the metadata doesn't know.
    pub(super) forgotten_topics: BTreeSet<String>,
}

/// Looks up the partitions without a leader. What takes longer than `until` counts as unknown.
pub(super) async fn look_up(
    broker: &Broker,
    offline: &[Named<'_>],
    may_have_lost_settings: bool,
    until: Instant,
) -> Histories {
    let listing = Listing::read(broker, may_have_lost_settings, until).await;
    let may_have_history =
        |(topic, _, partition): &&Named<'_>| listing.may_have_history(topic, partition.group);
    let lookups =
        Vec::from_iter(offline.iter().filter(may_have_history).map(|it| of_one(broker, *it, until)));
    let of_groups = stream::iter(lookups).buffered(STORE_REQUESTS_AT_ONCE).collect().await;

    let image = broker.image();
    let folders = image.attachments().values().flat_map(Attachment::folders);
    let attached =
        BTreeSet::from_iter(folders.filter(|it| it.cluster == broker.cluster_id()).map(|it| it.group));
    let forgotten = listing
        .described
        .iter()
        .copied()
        .filter(|group| !image.knows_creation_of(*group) && !attached.contains(group));
    let forgotten = Vec::from_iter(forgotten.take(MAX_FORGOTTEN_GROUPS));
    Histories { of_groups, forgotten_topics: history::topic_names(broker, forgotten, until).await }
}

async fn of_one(broker: &Broker, (topic, _, partition): Named<'_>, until: Instant) -> (GroupId, Stored) {
    let stored = match timeout_at(until, history::find(broker, topic, partition)).await {
        Ok(Ok(Some(found))) => Stored::History(found.offsets),
        // The operator must see that: a store that is not mounted can look the same.
        Ok(Ok(None)) => Stored::History(0..0),
        _ => Stored::Unknown,
    };
    (partition.group, stored)
}
