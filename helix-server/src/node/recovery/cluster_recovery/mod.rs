//! Responds to `cluster recover`, `cluster reset-connection-limits` and `report`, for the whole cluster.

mod execution;
mod lost_nodes;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::BoxFuture;
use helix_api::handlers::Services;
use helix_api::handlers::access::lock_outs;
use helix_api::monitor::bug_report;
use helix_broker::broker::Broker;
use helix_broker::recovery::plan::{self, Patience};
use helix_broker::recovery::{gaps, history};
use helix_platform::ids::NodeId;
use helix_platform::ops::http::ClusterHandler;
use helix_platform::ops::reports::recovery_plan::{ClusterRequest, Plan, Progress};
use helix_replication::controller::levels;
use helix_replication::controller::levels::migration;
use serde::Serialize;
use tokio::sync::Mutex;

use self::execution::Execution;
use super::force_election;

/// Several operators may look at plans before one of them confirms.
const REMEMBERED_PLANS: usize = 4;

#[derive(Clone, Default)]
pub(crate) struct ClusterRecovery {
    services: Arc<OnceLock<Weak<Services>>>,
    /// The plans that were shown, the newest last. The lock lets one round run at a time.
    shown: Arc<Mutex<Vec<Execution>>>,
}

impl ClusterRecovery {
    /// The node has found its cluster.
    pub(crate) fn join(&self, services: &Arc<Services>) {
        let broker = Arc::downgrade(&services.broker);
        let force = move |groups, lost| -> BoxFuture<'static, _> {
            let broker = broker.upgrade();
            Box::pin(async move {
                force_election::for_plan(&*broker.ok_or("the node is stopping")?, groups, lost).await
            })
        };
        // A node joins only once.
        let _set =
            (self.services.set(Arc::downgrade(services)), services.recovery.force.set(Box::new(force)));
    }

    pub(crate) fn disk_digest(&self) -> Option<String> {
        Some(self.services.get()?.upgrade()?.broker.disk_digest())
    }

    pub(crate) fn handler(&self) -> Arc<ClusterHandler> {
        let recovery = self.clone();
        Arc::new(move |request| Box::pin(recovery.clone().respond(request)))
    }

    async fn respond(self, request: Vec<u8>) -> Result<String, String> {
        let request = serde_json::from_slice(&request).map_err(|error| error.to_string())?;
        let services = self.services.get().and_then(Weak::upgrade);
        let services = services.ok_or("the node has not found its cluster yet: see /health/ready")?;
        match request {
            ClusterRequest::Plan { lost, is_only_shown, gap } => {
                let mut plan = make_plan(&services.broker, &lost).await?;
                gaps::add_to(&mut plan, services.readings(), gap).await;
                if !is_only_shown {
                    self.remember(Execution::of(&plan, gap)).await;
                }
                json(&plan)
            }
            ClusterRequest::Execute { plan } => json(&self.execute(&services, plan).await?),
            ClusterRequest::Report => json(&bug_report::of_cluster(&services).await),
            ClusterRequest::ResetConnectionLimits => json(&lock_outs::reset_limits(&services).await?),
        }
    }

    async fn remember(&self, execution: Execution) {
        let mut shown = self.shown.lock().await;
        let forgotten = (shown.len() + 1).saturating_sub(REMEMBERED_PLANS);
        shown.drain(..forgotten);
        shown.push(execution);
    }

    async fn execute(&self, services: &Services, id: u64) -> Result<Progress, String> {
        // The plan may have been made before the node knew its topics.
        migration::check_recoverable(&services.broker.image(), services.broker.parts.config.started())?;
        let mut shown = self.shown.lock().await;
        let place = shown.iter().position(|it| it.plan_id == id);
        let place = place.ok_or("the node has restarted, or has made newer plans: run the command again")?;
        // The plan in use is the last to be forgotten.
        shown[place..].rotate_left(1);
        let last = shown.len() - 1;
        shown[last].round(services).await
    }
}

async fn make_plan(broker: &Broker, lost: &BTreeSet<NodeId>) -> Result<Plan, String> {
    migration::check_recoverable(&broker.image(), broker.parts.config.started())?;
    check_known(broker, lost)?;
    check_accepted(broker)?;
    history::await_store(broker).await;
    let (id, made_by) =
        (broker.env().random_u64() >> 11, Some((broker.node(), broker.cluster_id().to_string())));
    Ok(Plan { id, made_by, ..plan::make(broker, lost, Patience::Long).await })
}

/// A node that the others refuse can't see the cluster, so its plan would be wrong.
fn check_accepted(broker: &Broker) -> Result<(), String> {
    for node in levels::nodes(&broker.parts.founded, &broker.image()) {
        if let Some(refusal) = broker.parts.cluster.refusal_by(node) {
            return Err(format!(
                "run this command on node {node}. It is running, and refuses this node: {refusal}"
            ));
        }
    }
    Ok(())
}

/// A node that has been removed may be named again, so that the command can be repeated.
fn check_known(broker: &Broker, lost: &BTreeSet<NodeId>) -> Result<(), String> {
    let image = broker.image();
    let mut known = levels::nodes(&broker.parts.founded, &image);
    known.extend(image.removed_disks().values());
    if lost.contains(&broker.node()) {
        return Err(format!("node {} is not lost: it is the node that you are asking", broker.node()));
    }
    match lost.iter().find(|node| !known.contains(node)) {
        Some(node) => Err(format!("this node knows no node {node}: check --lost")),
        None => Ok(()),
    }
}

fn json(response: &impl Serialize) -> Result<String, String> {
    serde_json::to_string(response).map_err(|error| error.to_string())
}
