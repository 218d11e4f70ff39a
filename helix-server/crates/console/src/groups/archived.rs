//! The records that a share group has archived, and the settings that decide on that.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::coordinator::node_call::Callee;
use helix_broker::coordinator::share::archived::{ArchivedRun, RUNS_PER_GROUP};
use helix_platform::ordered::OrderBy;
use helix_platform::security::acl::{Operation, ResourceKind};
use serde::Serialize;
use tokio::time::timeout;

use crate::cluster::alarms::{Alarm, Level};
use crate::configs::{self, Config};
use crate::login::viewer::Viewer;

const PATIENCE: Duration = Duration::from_secs(2);
const ALARM_MS: i64 = 3_600_000;

#[derive(Debug, Serialize)]
pub(super) struct Archived {
    /// The newest first.
    runs: Vec<ArchivedRun>,
    /// Some nodes have not answered.
    is_partial: bool,
    /// `None` if the user may not see them.
    configs: Option<Vec<Config>>,
}

impl Archived {
    /// The user may see the group and the `topics`. Any node may have led them.
    pub(super) async fn find(viewer: &Viewer, group: &str, topics: BTreeSet<String>) -> Self {
        let ask = async |node| match node == viewer.node() {
            true => Some(viewer.services.shares.archived.of(group, &topics)),
            false => timeout(PATIENCE, Callee::new(viewer.broker(), node).archived(group, topics.clone()))
                .await
                .ok()?,
        };
        let nodes = Vec::from_iter(viewer.image.brokers().map(|it| it.node));
        let parts = join_all(nodes.into_iter().map(ask)).await;
        let (is_partial, mut runs) =
            (parts.iter().any(Option::is_none), Vec::from_iter(parts.into_iter().flatten().flatten()));
        runs.order_by_key(|it| Reverse(it.time_ms));
        runs.truncate(RUNS_PER_GROUP);
        let configs = match viewer.sees(Operation::DescribeConfigs, ResourceKind::Group, group) {
            true => configs::of_share_group(viewer, group).await.ok(),
            false => None,
        };
        Self { runs, is_partial, configs }
    }

    pub(super) fn alarm(&self, viewer: &Viewer) -> Option<Alarm> {
        let advice = "They have reached the delivery count limit within the last hour. Find the cause, \
                      and send them again.";
        self.runs
            .first()
            .filter(|it| viewer.broker().env().unix_ms() - it.time_ms < ALARM_MS)
            .map(|_| Alarm::new(Level::Warning, "Messages were archived".to_owned(), advice.to_owned()))
    }
}
