//! `topics describe`.

use std::collections::BTreeMap;

use clap::Args;
use helix_platform::config::topic::tier::ENABLE;
use helix_platform::config::value::units::with_unit;
use helix_platform::ops::reports::compaction::{CompactionReport, REPORT_TAG};
use helix_platform::ops::reports::losses::Lost;
use helix_platform::ops::reports::tier::{TIER_TAG, TierReport};
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::Operation;
use serde_json::{Value, json};

use crate::client::cluster::Cluster;
use crate::client::configs::{Config, Resource};
use crate::client::losses::Losses;
use crate::client::records::offsets::Offsets;
use crate::client::topics::{Topic, TopicPartition};
use crate::commands::failure::Failure;
use crate::commands::input::position::limits_now;
use crate::commands::input::time;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, warn};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct DescribeArgs {
    /// The topics [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Only offline and under-replicated partitions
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
            cluster.without_new_replicas(&mut topics).await;
            for topic in &mut topics {
                topic.partitions.retain(|partition| partition.is_under_replicated());
            }
            topics.retain(|topic| !topic.partitions.is_empty());
        }
        let all =
            topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.index)));
        // The rest is worth most while nodes are down.
        let (first, next, errors) = limits_now(cluster, &all.collect::<Vec<_>>()).await;
        let names = topics.iter().map(|topic| topic.name.as_str()).collect();
        let hidden = cluster.denied(names, Operation::DescribeConfigs).await;
        let mut configured = Vec::new();
        for topic in &topics {
            let configs = match hidden.contains(&topic.name) {
                true => None,
                false => Some(cluster.configs(&Resource::Topic(topic.name.clone())).await?),
            };
            configured.push((topic, configs));
        }
        let compacted = configured.iter().filter(|(_, configs)| configs.as_deref().is_some_and(is_compacted));
        let reports =
            cluster.reports(REPORT_TAG, &compacted.map(|(topic, _)| *topic).collect::<Vec<_>>()).await;
        // A topic keeps its segments when tiering is switched off.
        let is_of_tiering =
            |it: &Config| it.is_own && (it.name == ENABLE || it.name.starts_with("local.retention."));
        let tiered = configured.iter().filter(|(_, configs)| configs.iter().flatten().any(is_of_tiering));
        let tiers = cluster.reports(TIER_TAG, &Vec::from_iter(tiered.map(|(topic, _)| *topic))).await;
        let lost = cluster.losses(&Vec::from_iter(topics.iter().map(|it| (it.name.clone(), 0)))).await?;
        let mut described = Vec::new();
        for (topic, mut configs) in configured {
            let compaction =
                configs.as_deref().is_some_and(is_compacted).then(|| compaction(topic, &reports));
            configs.iter_mut().for_each(|configs| configs.retain(|config| config.is_own));
            let partitions = partitions(topic, &first, &next);
            let tiering = tiering(topic, configs.as_deref().unwrap_or_default(), &tiers);
            let sections =
                [("Compaction", compaction), ("Tiering", tiering), ("Losses", losses(topic, &lost))];
            let sections =
                Vec::from_iter(sections.into_iter().filter_map(|(name, table)| Some((name, table?))));
            if output.is_json() {
                described.push(as_json(topic, &partitions, configs, &sections));
            } else {
                output.text(&as_text(topic, &partitions, configs.as_deref(), &sections))?;
            }
        }
        for error in errors {
            warn(&format!("offsets are missing: {error}"));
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

/// `None` if no recovery has lost records of the topic.
fn losses(topic: &Topic, losses: &Losses) -> Option<Table> {
    let mut table = Table::new(&["partition", "lost_from", "continues_at", "recovered"]);
    for partition in &topic.partitions {
        for Lost { gap, at_ms } in losses.of(&(topic.name.clone(), partition.index)) {
            table.row([
                partition.index.into(),
                gap.start.into(),
                gap.end.into(),
                time::format(*at_ms).into(),
            ]);
        }
    }
    Some(table).filter(|it| !it.is_empty())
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

/// `None` if the topic is not tiered, and has nothing in the store.
fn tiering(
    topic: &Topic,
    configs: &[Config],
    reports: &BTreeMap<TopicPartition, TierReport>,
) -> Option<Table> {
    let mut is_tiered = configs.iter().any(|it| it.name == ENABLE && it.value.as_deref() == Some("true"));
    let mut table =
        Table::new(&["partition", "local_start", "tiered_end", "remote_bytes", "state", "tier_error"]);
    for partition in &topic.partitions {
        let report = reports.get(&(topic.name.clone(), partition.index));
        is_tiered |= report.is_some();
        table.row([
            partition.index.into(),
            report.map(|it| it.local_start).into(),
            report.and_then(|it| it.tiered_end).into(),
            report.map(|it| it.remote_bytes).into(),
            report.map_or("unknown", |it| it.idle.as_deref().unwrap_or("on")).into(),
            report.and_then(|it| it.tier_error.clone()).into(),
        ]);
    }
    is_tiered.then_some(table)
}

fn as_json(
    topic: &Topic,
    partitions: &Table,
    configs: Option<Vec<Config>>,
    sections: &[(&str, Table)],
) -> Value {
    let configs: Option<BTreeMap<String, Option<String>>> =
        configs.map(|configs| configs.into_iter().map(|config| (config.name, config.value)).collect_map());
    let mut described = json!({
        "topic": topic.name,
        "internal": topic.is_internal,
        "partitions": partitions.to_json(),
        "configs": configs,
    });
    for (name, table) in sections {
        described[name.to_lowercase()] = table.to_json();
    }
    described
}

/// `NAME=VALUE`. A number that is too long to read at a glance is repeated with a unit.
fn assignment(Config { name, value, .. }: &Config) -> String {
    let value = value.as_deref().unwrap_or("(hidden)");
    match with_unit(name, value).filter(|_| value.len() > 4) {
        Some(readable) => format!(" {name}={value} ({readable})"),
        None => format!(" {name}={value}"),
    }
}

fn as_text(
    topic: &Topic,
    partitions: &Table,
    configs: Option<&[Config]>,
    sections: &[(&str, Table)],
) -> String {
    let configs = match configs {
        None => " configuration unknown, because you lack the right DescribeConfigs".to_owned(),
        Some([]) => " default configuration".to_owned(),
        Some(configs) => configs.iter().map(assignment).collect(),
    };
    let sections =
        Vec::from_iter(sections.iter().map(|(name, table)| format!("{name} on the leaders:\n{table}\n")))
            .concat();
    format!("{}:{configs}\n{partitions}\n{sections}", topic.name)
}
