//! The plan for a cluster with offline partitions. It needs no leader of the metadata.
//!
//! Each node describes its replicas (`survey.rs`). The node that was asked collects these and the history in
//! the store (`plan.rs`, `stored.rs`), and `controller/recovery/rules/mod.rs` decides.
//! `node/recovery/cluster_recovery/` carries the plan out.

pub mod gap_rules;
pub mod gaps;
pub mod history;
pub mod offset_notes;
pub mod plan;
pub mod readings;
pub mod removal;
mod stored;
pub mod survey;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_platform::ops::reports::force_election::Forced;
use helix_platform::ops::reports::recovery_plan::Plan;
use helix_raft::GroupId;
use helix_replication::shard::mailbox::PairMessage;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::broker::Broker;

/// Any number of consoles and health checks cost the nodes one survey in this time.
const SHOWN_FOR: Duration = Duration::from_secs(5);

/// Forces these groups on this node, without the replicas of these nodes.
pub type Force = dyn Fn(Vec<GroupId>, BTreeSet<NodeId>) -> BoxFuture<'static, Result<Vec<(GroupId, Forced)>, String>>
    + Send
    + Sync;

#[derive(Default)]
pub struct RecoveryPlans {
    shown: Mutex<Option<(Instant, Arc<Plan>)>>,
    /// Takes the steps that other nodes ask for.
    pub force: OnceLock<Box<Force>>,
}

impl RecoveryPlans {
    pub async fn force_for_peer(
        &self,
        broker: &Broker,
        groups: Vec<GroupId>,
        lost: BTreeSet<NodeId>,
    ) -> Result<Vec<(GroupId, Forced)>, String> {
        check_peer(broker)?;
        self.force.get().ok_or("it is still starting")?(groups, lost).await
    }

    /// A recent plan that gives up no node, for showing only.
    pub async fn recent(&self, broker: &Broker) -> Arc<Plan> {
        if !has_offline_groups(broker) {
            return Arc::default();
        }
        let mut shown = self.shown.lock().await;
        if let Some((_, plan)) = shown.as_ref().filter(|(at, _)| at.elapsed() < SHOWN_FOR) {
            return Arc::clone(plan);
        }
        let plan = Arc::new(plan::make(broker, &BTreeSet::new(), plan::Patience::Short).await);
        *shown = Some((Instant::now(), Arc::clone(&plan)));
        plan
    }
}

pub fn allow_votes(broker: &Broker, groups: &[GroupId]) {
    broker.parts.shards.tell_pairs(|| PairMessage::AllowVotes(groups.to_vec()));
}

pub fn allow_votes_for_peer(broker: &Broker, groups: &[GroupId]) -> Result<(), String> {
    check_peer(broker).map(|()| allow_votes(broker, groups))
}

/// Without TLS between the nodes of a secured cluster, the caller is unknown.
fn check_peer(broker: &Broker) -> Result<(), String> {
    if broker.live_config().started().refuses_new_nodes() {
        return Err(
            "it takes no steps from other nodes, because the cluster is secured and they have no TLS. Run \
                    this command on that node too"
                .to_owned(),
        );
    }
    Ok(())
}

fn has_offline_groups(broker: &Broker) -> bool {
    let image = broker.image();
    let mut groups =
        image.topics().flat_map(|topic| &topic.partitions).map(|it| it.group).chain([METADATA_GROUP]);
    groups.any(|group| broker.running_leader(group).is_none())
}
