//! Fills the replicas of a directory again in the others, once it has been offline for `helix.heal.after.ms`.
//! A replica that a move is adding doesn't wait for that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::durable::log_dirs::directories::DirId;
use helix_platform::ids::NodeId;
use helix_platform::log_limit::LogLimit;
use helix_raft::GroupId;
use helix_replication::log_dirs::Location;
use helix_replication::shard::mailbox::{DirMessage, ShardMessage};
use tokio::time::Instant;
use tracing::{info, warn};

const INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const GROUPS_PER_ROUND: usize = 500;
/// Sixteen large replicas are filled at a time, or a thousand small ones.
const FILLING_BYTES: u64 = 64 << 20;
const COUNTED_BYTES: (u64, u64) = (64 << 10, 4 << 20);

#[derive(Default)]
struct Refills {
    offline_since: BTreeMap<DirId, Instant>,
    /// The replicas that are being refilled, each with its new directory and its size.
    filling: BTreeMap<GroupId, (usize, u64)>,
    /// The next round begins after this group, so that replicas which must wait leave the others a turn.
    last_asked: Option<GroupId>,
    no_room: LogLimit,
}

/// Runs until it is dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    let mut refills = Refills::default();
    while !broker.dirs().is_single() {
        tokio::time::sleep(INTERVAL).await;
        for (leader, groups) in refills.due(&broker) {
            let asked =
                broker.parts.leader_requests.ask_to_refill(leader, groups, Instant::now() + ANSWER_TIMEOUT);
            let count = asked
                .await
                .into_iter()
                .filter(|&(group, bytes)| refills.begin(&broker, group, bytes))
                .count();
            if count > 0 {
                info!(count, "filling replicas of an offline log directory again");
            }
        }
    }
}

impl Refills {
    /// The replicas that are due for a refill, by their leaders.
    fn due(&mut self, broker: &Broker) -> BTreeMap<NodeId, Vec<GroupId>> {
        let (dirs, mut by_leader) = (broker.dirs(), BTreeMap::<_, Vec<_>>::new());
        let offline = dirs.offline();
        self.offline_since.retain(|id, _| offline.iter().any(|dir| dir.id == *id));
        for dir in offline {
            self.offline_since.entry(dir.id).or_insert_with(Instant::now);
        }
        if self.offline_since.is_empty() {
            return by_leader;
        }
        let (hosted, after) = (broker.hosted(), broker.config().refill_after());
        let is_added = |group| {
            hosted.image.moves().of(group).is_some_and(|one| one.adds(broker.parts.cluster.own_disk()))
        };
        let is_filled = |group| broker.partition(group).is_some_and(|it| it.is_current());
        self.filling
            .retain(|&group, _| hosted.find(group).is_some() && !dirs.is_offline(group) && !is_filled(group));
        let is_due = |group: &GroupId| match dirs.locate(*group) {
            Location::Offline(id) => {
                is_added(*group)
                    || self
                        .offline_since
                        .get(&id)
                        .zip(after)
                        .is_some_and(|(since, after)| since.elapsed() >= after)
            }
            location => location == Location::Lost,
        };
        let mut due = Vec::from_iter(hosted.groups_of(|_| true).filter(is_due));
        due.sort_unstable_by_key(|group| (Some(*group) <= self.last_asked, *group));
        for group in due.into_iter().take(if self.is_busy() { 0 } else { GROUPS_PER_ROUND }) {
            self.last_asked = Some(group);
            if let Some(leader) = broker.live_leader(group) {
                by_leader.entry(leader).or_default().push(group);
            }
        }
        by_leader
    }

    fn is_busy(&self) -> bool {
        self.filling.values().map(|it| it.1.clamp(COUNTED_BYTES.0, COUNTED_BYTES.1)).sum::<u64>()
            >= FILLING_BYTES
    }

    /// Takes the directory with the most room, after the refills that are under way.
    fn begin(&mut self, broker: &Broker, group: GroupId, bytes: u64) -> bool {
        if self.is_busy() {
            return false;
        }
        let (dirs, config) = (broker.dirs(), broker.config());
        let fitting = dirs.uncordoned(&config).filter_map(|dir| {
            let beside = self.filling.values().filter(|(other, _)| dirs.get(*other).device == dir.device);
            let (needed, room) = (bytes + beside.map(|it| it.1).sum::<u64>(), dir.usage().room);
            let count = self.filling.values().filter(|it| it.0 == dir.number).count() as u64;
            room.takes(needed, true).then(|| ((room.for_healing - needed) / (count + 1), dir.number))
        });
        let Some((_, dir)) = fitting.max() else {
            if self.no_room.admit().is_some() {
                warn!(%group, bytes, "an offline replica fits into no other log directory below 70 %");
            }
            return false;
        };
        self.filling.insert(group, (dir, bytes));
        broker.parts.shards.send(group, ShardMessage::Dir(DirMessage::Refill(group, dir)));
        true
    }
}
