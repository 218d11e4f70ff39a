//! `topics describe`.

use std::collections::BTreeMap;

use clap::Args;
use serde_json::{Value, json};

use crate::client::cluster::Cluster;
use crate::client::configs::{Config, Resource};
use crate::client::offsets::Offsets;
use crate::client::topics::{Topic, TopicPartition};
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::position::limits;
use crate::commands::table::Table;
use crate::commands::time;
use crate::ops::compaction_report::CompactionReport;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DescribeArgs {
    /// The topics [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Only partitions of which a replica is down or lacks records
    #[arg(long)]
    under_replicated: bool,
}

impl DescribeArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let mut topics = match &self.topics[..] {
            [] => cluster.all_topics().await?,
            names => cluster.topics(names).await?,
        };
        if self.under_replicated {
            for topic in &mut topics {
                topic.partitions.retain(|partition| partition.is_under_replicated());
            }
            topics.retain(|topic| !topic.partitions.is_empty());
        }
        // Without a leader, there is nobody to ask.
        let with_leader: Vec<TopicPartition> = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
            .filter(|(_, partition)| partition.leader.is_some())
            .map(|(topic, partition)| (topic.name.clone(), partition.index))
            .collect();
        // The rest is worth most while nodes are down.
        let (first, next) = limits(cluster, &with_leader).await.unwrap_or_default();
        let mut configured = Vec::new();
        for topic in &topics {
            configured.push((topic, cluster.configs(&Resource::Topic(topic.name.clone())).await?));
        }
        let compacted = configured.iter().filter(|(_, configs)| is_compacted(configs));
        let reports = cluster.compaction(&compacted.map(|(topic, _)| *topic).collect::<Vec<_>>()).await;
        let mut described = Vec::new();
        for (topic, mut configs) in configured {
            let compaction = is_compacted(&configs).then(|| compaction(topic, &reports));
            configs.retain(|config| config.is_own);
            let partitions = partitions(topic, &first, &next);
            if output.is_json() {
                described.push(as_json(topic, &partitions, configs, compaction.as_ref()));
            } else {
                output.text(&as_text(topic, &partitions, &configs, compaction.as_ref()))?;
            }
        }
        if output.is_json() { Ok(output.json(&Value::Array(described))?) } else { Ok(()) }
    }
}

fn partitions(topic: &Topic, first: &Offsets, next: &Offsets) -> Table {
    let mut table =
        Table::new(&["partition", "leader", "replicas", "in_sync", "first_offset", "next_offset"]);
    for partition in &topic.partitions {
        let key = (topic.name.clone(), partition.index);
        table.row([
            partition.index.into(),
            partition.leader.into(),
            partition.replicas.clone().into(),
            partition.in_sync.clone().into(),
            first.get(&key).copied().into(),
            next.get(&key).copied().into(),
        ]);
    }
    table
}

fn is_compacted(configs: &[Config]) -> bool {
    let policy = configs.iter().find(|config| config.name == "cleanup.policy");
    policy.and_then(|policy| policy.value.as_deref()).is_some_and(|words| words.contains("compact"))
}

/// The compaction of each partition on its leader.
fn compaction(topic: &Topic, reports: &BTreeMap<TopicPartition, CompactionReport>) -> Table {
    let mut table =
        Table::new(&["partition", "dirty_percent", "last_pass", "freed_bytes", "state", "reason"]);
    for partition in &topic.partitions {
        let report = reports.get(&(topic.name.clone(), partition.index));
        let unknown = match partition.leader {
            Some(_) => {
                "its leader doesn't tell: that needs Helix with compaction, and the right to describe the cluster"
            }
            None => "it has no leader",
        };
        table.row([
            partition.index.into(),
            report.map(|report| (report.dirty_ratio * 100.0).round() as u64).into(),
            report.and_then(|report| report.last_pass_ms).map(time::format).into(),
            report.map(|report| report.freed_bytes).into(),
            report.map_or("unknown", |report| &report.state).into(),
            report.map_or(unknown, |report| &report.reason).into(),
        ]);
    }
    table
}

fn as_json(topic: &Topic, partitions: &Table, configs: Vec<Config>, compaction: Option<&Table>) -> Value {
    let configs: BTreeMap<String, Option<String>> =
        configs.into_iter().map(|config| (config.name, config.value)).collect();
    let mut described = json!({
        "topic": topic.name,
        "internal": topic.is_internal,
        "partitions": partitions.to_json(),
        "configs": configs,
    });
    if let Some(compaction) = compaction {
        described["compaction"] = compaction.to_json();
    }
    described
}

fn as_text(topic: &Topic, partitions: &Table, configs: &[Config], compaction: Option<&Table>) -> String {
    let configs = configs
        .iter()
        .map(|config| format!(" {}={}", config.name, config.value.as_deref().unwrap_or("(hidden)")));
    let configs: String = configs.collect();
    let configs = if configs.is_empty() { " default configuration".to_owned() } else { configs };
    let compaction =
        compaction.map(|table| format!("Compaction on the leaders:\n{table}\n")).unwrap_or_default();
    format!("{}:{configs}\n{partitions}\n{compaction}", topic.name)
}
