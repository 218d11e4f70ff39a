//! A member of a share group that reads one partition.

use std::time::Duration;

use kafka_protocol::messages::{ApiKey, ShareGroupHeartbeatResponse};
use rand::RngExt;

use super::call::{Connection, Nodes};
use super::sharing::{self, GROUP, Session};
use super::transactor::{Target, connect_to_coordinator};

pub(crate) const GROUP_RESOURCE: i8 = 32;

/// Its records are released when it is dropped.
pub(crate) struct Member {
    leader: Connection,
    session: Session,
    is_exact: bool,
}

impl Member {
    /// Joins, and connects to the leader of partition 0. It has not fetched yet.
    pub(crate) async fn join(nodes: &Nodes, name: &str, topic: &str) -> Self {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if let Some(coordinator) = connect_to_coordinator(nodes, Target::Group, GROUP).await
                && let Some(ShareGroupHeartbeatResponse { error_code: 0, .. }) =
                    coordinator.ask(ApiKey::ShareGroupHeartbeat, 1, &sharing::heartbeat(name, 0, topic)).await
                && let Some(leader) = nodes.connect_to_leader(topic, 0).await
                && let Some(id) = leader
                    .process
                    .upgrade()
                    .and_then(|it| Some(it.broker.image().topic_named(topic)?.topic_id))
            {
                return Self {
                    leader,
                    session: Session::new(name, id, 0),
                    is_exact: nodes.random(RngExt::random),
                };
            }
        }
    }

    /// The acquired offsets with their delivery counts. `None` unless all of the request has succeeded.
    pub(crate) async fn fetch(
        &mut self,
        acknowledged: &[(i64, i8)],
        max_records: i32,
    ) -> Option<Vec<(i64, i16)>> {
        let request = sharing::second_version(self.session.fetch(acknowledged, max_records), self.is_exact);
        let outcome = sharing::outcome(&self.leader.ask(ApiKey::ShareFetch, 2, &request).await?);
        outcome.inspect_err(|code| tracing::debug!(code, self.session.member, "share fetch failed")).ok()
    }
}
