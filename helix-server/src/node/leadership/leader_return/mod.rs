//! Returns leaderships to the preferred leaders of their partitions (`auto.leader.rebalance.enable`), so that a
//! restarted node takes its share of the load again. The leader of a partition decides; it asks the other node
//! first, because that may have begun to stop.

mod schedule;

use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::calls::leader_request::HandOverError;
use helix_platform::config::topic::leader_racks::LeaderRacks;
use helix_platform::ops::conditions::Fitness;
use helix_raft::{GroupId, ReplicaId};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};
use tracing::{debug, info, warn};

use self::schedule::Schedule;

/// Time between two checks of all partitions.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Least time between two transfers: at most 50 per second.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(20);
/// Most transfers after a check, before the next one.
const MAX_TRANSFERS: usize = 50;
/// How long the other node may take to say that it is ready.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than any transfer takes; the broker gives up after a few election timeouts.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3600);

/// Returns the leaderships of one node.
pub(crate) struct LeaderReturn {
    broker: Arc<Broker>,
    me: ReplicaId,
    delay: Duration,
    schedule: Schedule,
    /// The leaderships that may belong elsewhere, and the index of the metadata and the digest at which they
    /// did.
    misplaced: (Vec<GroupId>, (u64, u64)),
}

impl LeaderReturn {
    pub(crate) fn new(broker: Arc<Broker>, me: ReplicaId) -> Self {
        let delay = broker.config().leader_return_delay();
        Self { broker, me, delay, schedule: Schedule::new(delay), misplaced: Default::default() }
    }

    /// Runs until it is dropped. Even without `auto.leader.rebalance.enable`, a topic may name racks.
    pub(crate) async fn run(mut self) {
        let (mut checks, mut transfers) = (paced(CHECK_INTERVAL), paced(TRANSFER_INTERVAL));
        loop {
            checks.tick().await;
            let now = Instant::now();
            self.list_misplaced();
            self.schedule.observe(now, self.fit());
            let due: Vec<_> = self.schedule.due(now).take(MAX_TRANSFERS).collect();
            let mut returned = 0;
            for (group, preferred) in due {
                transfers.tick().await;
                if !self.is_ready(preferred).await || !self.transfer(group, preferred).await {
                    // Others may be due that this one holds up.
                    break;
                }
                returned += 1;
            }
            if returned > 0 {
                info!(returned, "returned leaderships to preferred leaders");
            }
        }
    }

    fn list_misplaced(&mut self) {
        let versions = (self.broker.metadata_index(), self.broker.leaders().digest_of(self.me));
        if versions != self.misplaced.1 {
            let (hosted, mut led) = (self.broker.hosted(), self.broker.leaders().groups_of(self.me));
            led.retain(|group| {
                hosted.find(*group).is_some_and(|(topic, _, partition)| {
                    partition.replicas.first().is_some_and(|it| it.replica != self.me)
                        || !LeaderRacks::of(&topic.configs).is_empty()
                })
            });
            self.misplaced = (led, versions);
        }
    }

    /// The partitions that this node leads and whose preferred leader could take over, with that replica.
    fn fit(&self) -> Vec<(GroupId, ReplicaId)> {
        let hosted = self.broker.hosted();
        let (leaders, liveness) = (self.broker.leaders(), self.broker.liveness());
        let partitions = self.misplaced.0.iter().filter_map(|group| hosted.find(*group));
        let fit =
            partitions.filter(|it| self.broker.returns_leaders(it.0)).filter_map(|(topic, _, partition)| {
                let preferred = self.broker.preferred_leader(topic, partition, Fitness::Fit)?.replica;
                let is_fit = preferred != self.me
                    && partition.has_replica(self.me)
                    && liveness.is_alive(preferred)
                    && self.broker.health().replica_fitness(preferred, partition.group) == Fitness::Fit
                    && !self.broker.lacks_store(preferred, topic, partition.group)
                    && leaders.keeps_up(partition.group, preferred, self.me);
                is_fit.then_some((partition.group, preferred))
            });
        fit.collect()
    }

    /// Whether the node of a preferred leader has been ready for long enough, and is not stopping.
    async fn is_ready(&mut self, preferred: ReplicaId) -> bool {
        let Some(node) = self.broker.image().broker_of_replica(preferred).map(|broker| broker.node) else {
            return false;
        };
        let requests = &self.broker.parts.leader_requests;
        let ready_for = match requests.ready_for(node, Instant::now() + RESPONSE_TIMEOUT).await {
            Ok(ready_for) if ready_for >= self.delay => return true,
            Ok(ready_for) => ready_for,
            Err(reason) => {
                debug!(%node, reason, "this node gets no leaderships back yet");
                Duration::ZERO
            }
        };
        self.schedule.not_ready(preferred, Instant::now(), ready_for);
        false
    }

    /// Transfers a leadership, and returns whether the preferred leader has taken over.
    async fn transfer(&mut self, group: GroupId, preferred: ReplicaId) -> bool {
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        let me = self.broker.node();
        let outcome = self.broker.transfer_leadership_to(me, group, preferred, deadline).await;
        match &outcome {
            Ok(()) => self.schedule.returned(group, Instant::now()),
            Err(HandOverError::Refused(reason)) => {
                debug!(%group, reason, "this leadership can't return now");
                self.schedule.refused(group);
            }
            Err(error @ (HandOverError::Abandoned | HandOverError::Timeout)) => {
                warn!(%group, to = %preferred, %error, "the preferred leader has not taken over");
                self.schedule.failed(group, Instant::now());
            }
        }
        outcome.is_ok()
    }
}

/// An interval that is never shorter, even after a delay.
fn paced(least: Duration) -> Interval {
    let mut interval = interval(least);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
