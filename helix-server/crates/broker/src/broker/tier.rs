//! What nodes ask each other about tiered partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use helix_platform::config::topic::tier::{DELETE_ON_DISABLE, ENABLE, asks_for_deletion};
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::moves::Warning;
use helix_platform::ops::reports::tier::{TierReport, TierSample};
use helix_platform::ordered::CollectOrdered;
use helix_raft::GroupId;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::Broker;
use super::calls::returns::Returns;
use super::calls::typed_request::TypedRequest;

/// Pages and commands show the rest without a slow node.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const OBJECT_DELETION_TIMEOUT: Duration = Duration::from_secs(30);
/// Further topics are named once these are dealt with.
const MAX_NAMED_TOPICS: usize = 20;

/// By partition, the leader's epoch and its log start.
pub type LogStarts = BTreeMap<GroupId, (i32, i64)>;

impl Broker {
    /// The answers of the running nodes. Without any sign of tiering, only this one is asked.
    async fn ask_about_tiers<T: DeserializeOwned>(
        &self,
        timeout: Duration,
        request: impl Fn(NodeId, Returns<T>) -> TypedRequest,
    ) -> Vec<(NodeId, T)> {
        let (image, until) = (self.image(), Instant::now() + timeout);
        let is_used = self.tier().remote.exists() || image.topics().any(|it| it.configs.contains_key(ENABLE));
        let is_asked = |node: &NodeId| *node == self.node() || (is_used && self.is_alive(*node));
        let (requests, request) = (&self.parts.leader_requests, &request);
        let ask = async |node| Some((node, requests.ask(node, move |it| request(node, it), until).await?));
        let nodes = Vec::from_iter(image.brokers().map(|it| it.node).filter(is_asked));
        join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// The reports of the leaders, each with the first error of any replica.
    pub async fn tier_reports(&self, groups: BTreeSet<GroupId>) -> BTreeMap<GroupId, TierReport> {
        let request = |_, it| TypedRequest::TierReports(groups.clone(), it);
        let (mut reports, mut errors) = (BTreeMap::new(), BTreeMap::new());
        for (node, all) in self.ask_about_tiers(REPORT_TIMEOUT, request).await {
            for (group, report) in all {
                let leads = self.leader_node(group) == Some(node);
                if let Some(error) =
                    report.tier_error.as_ref().filter(|_| leads || !errors.contains_key(&group))
                {
                    errors.insert(group, format!("node {node}: {error}"));
                }
                reports.extend(leads.then_some((group, report)));
            }
        }
        reports
            .into_iter()
            .map(|(group, it)| (group, TierReport { tier_error: errors.remove(&group), ..it }))
            .collect_map()
    }

    pub async fn tier_warnings(&self) -> Vec<Warning> {
        let samples = self.ask_about_tiers(REPORT_TIMEOUT, |_, it| TypedRequest::TierSample(it)).await;
        let warning = |(node, sample): (NodeId, TierSample)| {
            Some(Warning {
                title: format!(
                    "Node {node} has {} problem(s) with the store of tiered topics",
                    sample.errors
                ),
                advice: format!(
                    "The first: {}. `helix-server topics describe` shows each partition.",
                    sample.first_error?
                ),
            })
        };
        samples.into_iter().filter_map(warning).chain(self.undeleted_history().await).collect()
    }

    /// Names the topics whose settings ask for a deletion of their history that no change has ordered.
    async fn undeleted_history(&self) -> Option<Warning> {
        let image = self.image();
        let mut topics = Vec::from_iter(image.topics().filter(|it| asks_for_deletion(&it.configs)));
        topics.retain(|it| !image.deletes_history(it.topic_id));
        let groups = BTreeSet::from_iter(topics.iter().flat_map(|it| &it.partitions).map(|it| it.group));
        let reports = self.tier_reports(Some(groups).filter(|it| !it.is_empty())?).await;
        topics.retain(|topic| topic.partitions.iter().any(|it| reports.contains_key(&it.group)));
        (!topics.is_empty()).then(|| Warning {
            title: format!(
                "{DELETE_ON_DISABLE}=true has not deleted the history of {}",
                Vec::from_iter(topics.iter().take(MAX_NAMED_TOPICS).map(|it| it.name.as_str())).join(", ")
            ),
            advice:
                "It was stored when it had no effect. To keep the history, unset it. To delete the history, \
                     unset it and set it again."
                    .to_owned(),
        })
    }

    /// Partitions are missing if their log starts at 0, or if no confirmed leader answers.
    pub async fn log_starts(&self, groups: &BTreeSet<GroupId>) -> LogStarts {
        let request = |node, returns| {
            let led = groups.iter().copied().filter(|it| self.leader_node(*it) == Some(node));
            TypedRequest::LogStarts(led.collect(), returns)
        };
        self.ask_about_tiers(OBJECT_DELETION_TIMEOUT, request)
            .await
            .into_iter()
            .flat_map(|(_, found)| found)
            .collect_map()
    }
}
