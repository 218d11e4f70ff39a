//! Does for the moves that this node leads what its shards can't: confirms that their image is current, tells
//! them which copies fit on the other disks, and reports to the metadata group the moves that have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::moves::PARTITIONS_PER_COMMAND;
use helix_broker::broker::moves::load::{Detail, allot};
use helix_platform::config::moves::limit;
use helix_platform::ids::NodeId;
use helix_platform::watch;
use helix_raft::{GroupId, Index, Term};
use helix_replication::controller::commands::BaseCommand;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::moves::Arrival;
use helix_replication::shard::mailbox::MoveMessage;
use helix_replication::shard::moves::stage::{Changing, Stage};
use helix_replication::shard::moves::throttle::Throttle;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::debug;

use crate::node::start::engine::Engine;

const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two questions about the other disks, unless further moves begin.
const ROOM_INTERVAL: Duration = Duration::from_secs(1);
const RECEIVER_RATE: &str = "follower.replication.throttled.rate";

#[derive(Clone)]
pub(crate) struct Mover {
    broker: Arc<Broker>,
    followed: watch::Receiver<(Index, Arc<ClusterImage>)>,
    throttle: Arc<Throttle>,
    due: Arc<Notify>,
}

impl Mover {
    pub(crate) fn new(engine: &Engine, broker: Arc<Broker>) -> Self {
        let (throttle, due) = (Arc::clone(&engine.throttle), Arc::clone(&engine.moves_due));
        Self { broker, followed: engine.followed.clone(), throttle, due }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(self) {
        futures_util::future::join(self.report(), self.watch_receivers()).await;
    }

    async fn report(&self) {
        loop {
            self.due.notified().await;
            // The shards have these targets, or later ones, for which an arrival with these numbers is ignored.
            let (_, image) = self.followed.get();
            let changing = self.broker.parts.shards.changing().await;
            let unconfirmed = changing.iter().filter(|one| one.stage == Stage::Unconfirmed);
            let unconfirmed: Arc<[(GroupId, Term)]> = unconfirmed.map(|one| (one.group, one.term)).collect();
            let arrivals = changing.iter().filter_map(|one| arrival(&image, one));
            let arrivals: Vec<Arrival> = arrivals.take(PARTITIONS_PER_COMMAND).collect();
            let is_due = !arrivals.is_empty() || !unconfirmed.is_empty();
            if is_due && self.submit(arrivals).await {
                self.broker.parts.shards.tell_all(|| MoveMessage::ImageConfirmed(Arc::clone(&unconfirmed)));
            }
        }
    }

    /// Returns whether the shards have been sent all metadata from before the call.
    async fn submit(&self, arrivals: Vec<Arrival>) -> bool {
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        let submitted =
            self.broker.controller().submit_until(BaseCommand::Moved(arrivals).into(), deadline).await;
        // At the deadline, the image may still lack the command.
        if submitted.inspect_err(|error| debug!(%error, "cannot report moves")).is_err()
            || Instant::now() >= deadline
        {
            return false;
        }
        let index = self.broker.metadata_applied().get();
        self.followed.clone().wait_for(|(followed, _)| *followed >= index).await.is_ok()
    }

    async fn watch_receivers(&self) {
        let mut followed = self.followed.clone();
        loop {
            if followed.get().1.moves().is_empty() {
                self.throttle.show(0, 0);
                self.broker.parts.shards.tell_all(|| MoveMessage::Room(Arc::default()));
            }
            let Ok((_, image)) = followed.wait_for(|(_, image)| !image.moves().is_empty()).await else {
                return;
            };
            self.throttle.set_receivers_rate(self.receivers_rate(&image));
            let permits = Arc::new(allot(&image, &self.broker.loads(&image, Detail::Sums).await).permits());
            self.broker.parts.shards.tell_all(|| MoveMessage::Room(Arc::clone(&permits)));
            tokio::time::sleep(ROOM_INTERVAL / 5).await;
            let further =
                followed.wait_for(|(_, now)| now.moves().last_number() != image.moves().last_number());
            let _due_anyway = tokio::time::timeout(ROOM_INTERVAL * 4 / 5, further).await;
            self.show_progress().await;
        }
    }

    async fn show_progress(&self) {
        let mut changing = self.broker.parts.shards.changing().await;
        let (_, image) = self.followed.get();
        changing.retain(|one| image.moves().of(one.group).is_some());
        self.throttle.show(changing.len(), changing.iter().map(|one| one.bytes_left).sum());
    }

    /// The nodes that send to a receiver share its limit. This node's pace is that for its slowest receiver.
    fn receivers_rate(&self, image: &ClusterImage) -> Option<u64> {
        let mut senders: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
        for (group, one) in image.moves().iter() {
            let target = image.moving(one).map_or(&[][..], |(_, partition)| &partition.replicas);
            for place in target.iter().filter(|place| one.adds(place.replica)) {
                senders.entry(place.node).or_default().extend(self.broker.leader_node(group));
            }
        }
        senders.retain(|_, senders| senders.contains(&self.broker.node()));
        let share = |(receiver, senders): (NodeId, BTreeSet<NodeId>)| {
            let set =
                [Some(receiver), None].into_iter().find_map(|of| image.broker_configs(of).get(RECEIVER_RATE));
            Some(limit(set?.trim().parse().ok()?)? / senders.len() as u64)
        };
        senders.into_iter().filter_map(share).min()
    }
}

fn arrival(image: &ClusterImage, changing: &Changing) -> Option<Arrival> {
    let Changing { group, stage: Stage::Arrived(floor), .. } = *changing else { return None };
    Some(Arrival { group, number: image.moves().of(group)?.number, floor })
}
