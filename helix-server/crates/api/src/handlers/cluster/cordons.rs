//! Shared by the APIs that add replicas or change `cordoned.log.dirs`: refuses what a cordon forbids
//! (KIP-1066).

use helix_broker::broker::Broker;
use helix_platform::config::live::Overrides;
use helix_platform::config::log_dirs::cordons::{self, CORDONED, DeclaredDirs};
use helix_platform::ids::NodeId;
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::ResponseError;

use crate::handlers::response::errors::ApiError;

/// The nodes that take no new replicas, as of one image.
pub(crate) struct Cordons {
    cordoned: Vec<NodeId>,
    /// The number of nodes that are neither cordoned nor leaving.
    open: usize,
}

impl Cordons {
    pub(crate) fn of(image: &ClusterImage) -> Self {
        let (cordoned, open): (Vec<_>, Vec<_>) = image.staying_nodes().partition(|it| image.is_cordoned(*it));
        Self { cordoned, open: open.len() }
    }

    /// Checks new partitions, which have either these `assignments` or so many `replicas` each.
    pub(crate) fn check_new(
        &self,
        assignments: Option<&[Vec<NodeId>]>,
        replicas: usize,
    ) -> Result<(), ApiError> {
        if let Some(assignments) = assignments {
            return self.check_added(assignments.iter().flatten().copied());
        }
        // The controller has a better message for a factor that the whole cluster is too small for.
        if replicas <= self.open || replicas > self.open + self.cordoned.len() {
            return Ok(());
        }
        let message = format!(
            "replication factor {replicas} needs node {}, whose log directories are all cordoned: use fewer \
             replicas, add a node, or unset {CORDONED} there",
            self.cordoned[0]
        );
        Err(ApiError::new(ResponseError::InvalidReplicationFactor, message))
    }

    /// Checks nodes that a client has chosen for new replicas.
    pub(super) fn check_added(&self, mut nodes: impl Iterator<Item = NodeId>) -> Result<(), ApiError> {
        let Some(node) = nodes.find(|node| self.cordoned.contains(node)) else { return Ok(()) };
        let message = format!(
            "all log directories of node {node} are cordoned: choose another node, or unset {CORDONED} there"
        );
        Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message))
    }
}

/// Checks a change of this node's configuration.
pub(crate) fn check_own(broker: &Broker, before: &Overrides, after: &Overrides) -> Result<(), ApiError> {
    check_value(before, after, &[DeclaredDirs(&broker.live_config().declared().compared)])
}

/// Checks a change of all nodes' configuration. Each path must belong to at least one of them.
pub(crate) fn check_shared(
    image: &ClusterImage,
    before: &Overrides,
    after: &Overrides,
) -> Result<(), ApiError> {
    check_value(before, after, &Vec::from_iter(image.brokers().map(|it| image.dirs_of(it.node))))
}

fn check_value(before: &Overrides, after: &Overrides, nodes: &[DeclaredDirs<'_>]) -> Result<(), ApiError> {
    let [before, after] = [before, after].map(|all| all.get(CORDONED).map_or("", String::as_str));
    cordons::check(before, after, nodes)
        .map_err(|reason| ApiError::new(ResponseError::InvalidRequest, reason))
}
