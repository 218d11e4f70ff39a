//! `cluster health`.

use std::collections::BTreeMap;

use helix_platform::config::topic::ISR_SHRINK;
use helix_platform::config::topic::tier::is_true;
use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::{Condition, Finding, Fitness, fitness_of};
use serde_json::json;

use super::state::State;
use crate::client::cluster::Cluster;
use crate::client::configs::Resource;
use crate::client::nodes::{Node, NodeState};
use crate::client::topics::{Partition, partition_list};
use crate::commands::failure::Failure;
use crate::commands::output::{Output, counted};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Healthy,
    /// Everything works, but another fault may stop something.
    Degraded,
    /// Some reads, writes or changes fail.
    Unavailable,
}

pub(super) async fn run(cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
    let state = State::read(cluster).await?;
    let conditions = cluster.conditions().await;
    let found = conditions.as_ref().ok().and_then(Option::as_deref);
    let mut problems = of_nodes(cluster, &state).await;
    problems.extend(self::problems(&state, found.unwrap_or_default(), &isr_rules(cluster, &state).await));
    let verdict = problems.iter().map(|(verdict, _)| *verdict).max().unwrap_or(Verdict::Healthy);
    let word = format!("{verdict:?}").to_lowercase();
    let up = state.nodes.iter().filter(|node| node.state == NodeState::Up).count();
    let problems: Vec<String> = problems.into_iter().map(|(_, text)| text).collect();
    let advice = match verdict {
        Verdict::Unavailable => cluster.recovery_advice().await.ok().flatten().unwrap_or_default(),
        Verdict::Healthy | Verdict::Degraded => Vec::new(),
    };
    // They don't change the verdict: scripts wait for it during a rolling change.
    let warnings = cluster.warnings().await.ok().flatten();
    let mut warnings =
        warnings.map(|all| Vec::from_iter(all.iter().map(|it| format!("{}. {}", it.title, it.advice))));
    let notes = found.into_iter().flatten().filter(|it| !it.is_fault).map(ToString::to_string);
    let unknown = conditions.as_ref().err().map(|_| {
        "The conditions of the nodes are unknown. They need the right Describe on the cluster.".to_owned()
    });
    notes.chain(unknown).for_each(|note| warnings.get_or_insert_default().push(note));
    if output.is_json() {
        output.json(&json!({
            "verdict": word,
            "problems": problems,
            "advice": advice,
            "warnings": warnings,
            "conditions": found,
            "controller": state.controller,
            "nodes": state.node_table().to_json(),
            "under_replicated": state.under_replicated().to_json(),
        }))?;
    } else {
        let (nodes, partitions) =
            (counted(state.nodes.len(), "node"), counted(state.partitions().count(), "partition"));
        let warnings = warnings.iter().flatten().map(|warning| format!("warning: {warning}\n"));
        let advice = advice.iter().map(|step| format!("{step}\n"));
        let lines: String =
            problems.iter().map(|problem| format!("* {problem}\n")).chain(advice).chain(warnings).collect();
        output.text(&format!("{word}: {up} of {nodes} up, {partitions}\n{lines}"))?;
    }
    match verdict {
        Verdict::Healthy => Ok(()),
        _ => Err(Failure::new("the cluster is not healthy")),
    }
}

/// `min.insync.replicas`, and `helix.isr.shrink.enable` if it is set.
type IsrRule = (usize, Option<bool>);

/// Those of the topics that lack replicas, as far as the user may see them.
async fn isr_rules(cluster: &mut Cluster, state: &State) -> BTreeMap<String, IsrRule> {
    let mut found = BTreeMap::new();
    for topic in
        state.topics.iter().filter(|topic| topic.partitions.iter().any(Partition::is_under_replicated))
    {
        let configs = cluster.configs(&Resource::Topic(topic.name.clone())).await.unwrap_or_default();
        let value = |name| configs.iter().find(|config| config.name == name)?.value.as_deref();
        let least = value("min.insync.replicas").and_then(|it| it.parse().ok());
        found.extend(least.map(|least| (topic.name.clone(), (least, value(ISR_SHRINK).map(is_true)))));
    }
    found
}

fn problems(
    state: &State,
    conditions: &[Finding],
    rules: &BTreeMap<String, IsrRule>,
) -> Vec<(Verdict, String)> {
    let mut problems = Vec::new();
    let verdict_of = |it: &Finding| match it.is(Condition::LoneReplicaWaits) {
        true => Verdict::Unavailable,
        false => Verdict::Degraded,
    };
    problems.extend(conditions.iter().filter(|it| it.is_fault).map(|it| (verdict_of(it), it.to_string())));
    if state.controller.is_none() {
        let text = "No node leads the metadata, so topics and configurations can't change.";
        problems.push((Verdict::Unavailable, text.to_owned()));
    }
    let mut by_fault: BTreeMap<(Verdict, &str), Vec<(&str, i32)>> = BTreeMap::new();
    for (topic, partition) in
        state.partitions().filter(|(_, it)| it.is_under_replicated() || is_held_up(it, conditions, false))
    {
        let shrinks = rules.get(topic).and_then(|it| it.1).filter(|_| partition.replicas.len() == 2);
        let is_lone = shrinks == Some(true) && partition.in_sync.len() == 1;
        let fault = match rules.get(topic) {
            _ if partition.leader.is_none() => (Verdict::Unavailable, "without a leader"),
            _ if is_held_up(partition, conditions, is_lone) => (Verdict::Unavailable, "held up by a disk"),
            Some((least, _)) if partition.in_sync.len() < partition.replicas.len().min(*least) => {
                (Verdict::Unavailable, "below min.insync.replicas")
            }
            _ if shrinks == Some(false) => (Verdict::Unavailable, "waiting for the second replica"),
            _ => (Verdict::Degraded, "under-replicated"),
        };
        by_fault.entry(fault).or_default().push((topic, partition.index));
    }
    problems.extend(by_fault.into_iter().rev().map(|((verdict, fault), partitions)| {
        let (count, verb) =
            (counted(partitions.len(), "partition"), if partitions.len() == 1 { "is" } else { "are" });
        (verdict, format!("{count} {verb} {fault}: {}", partition_list(partitions)))
    }));
    problems
}

/// Whether the leader can't read or write, or no majority can store records.
fn is_held_up(partition: &Partition, conditions: &[Finding], is_lone: bool) -> bool {
    let fitness = |node: i32| fitness_of(conditions.iter().filter(|it| it.node.get() == node));
    let storing = |nodes: &[i32]| nodes.iter().filter(|node| fitness(**node).stores_records()).count();
    let replicas = partition.replicas.len();
    partition.leader.is_some_and(|leader| fitness(leader) >= Fitness::Unreadable)
        || (!is_lone
            && storing(&partition.replicas) < replicas
            && 2 * storing(&partition.in_sync) <= replicas)
}

async fn of_nodes(cluster: &mut Cluster, state: &State) -> Vec<(Verdict, String)> {
    let has_down = state.nodes.iter().any(|node| node.state == NodeState::Down);
    let report = if has_down { cluster.recovery_report().await.ok().flatten() } else { None };
    let with_new_disks = report.unwrap_or_default().with_new_disks;
    let problems =
        state.nodes.iter().filter_map(|node| of_node(node, with_new_disks.contains(&NodeId(node.id))));
    problems.map(|text| (Verdict::Degraded, text)).collect()
}

fn of_node(Node { id, address, state, .. }: &Node, has_new_disk: bool) -> Option<String> {
    let problem = match state {
        NodeState::Up => return None,
        NodeState::Down if has_new_disk => {
            "runs with a new disk, which has not joined yet. Mount its former disk, if that still exists"
        }
        NodeState::Down => "is down. Start it, and stop no other node meanwhile",
        NodeState::Unreachable => {
            "does not respond, although the cluster counts it as up. Check it and the network"
        }
        NodeState::Disconnected => {
            "responds, but has no contact with the node that was asked. Check the network"
        }
    };
    Some(format!("Node {id} ({address}) {problem}."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::topics::Topic;

    #[test]
    fn missing_replicas_degrade_until_writes_are_refused() {
        let partition = Partition { index: 0, leader: Some(1), replicas: vec![1, 2, 3], in_sync: vec![1, 2] };
        let topics = vec![Topic { name: "t".to_owned(), is_internal: false, partitions: vec![partition] }];
        let state = State { nodes: Vec::new(), controller: Some(1), topics };
        let with = |least| problems(&state, &[], &[("t".to_owned(), (least, None))].into());
        assert_eq!(with(2), [(Verdict::Degraded, "1 partition is under-replicated: t-0".to_owned())]);
        assert_eq!(with(3)[0].0, Verdict::Unavailable);
    }

    #[test]
    fn a_lone_replica_is_available_only_while_its_topic_allows_that() {
        let partition = Partition { index: 0, leader: Some(1), replicas: vec![1, 2], in_sync: vec![1] };
        let topics = vec![Topic { name: "t".to_owned(), is_internal: false, partitions: vec![partition] }];
        let state = State { nodes: Vec::new(), controller: Some(1), topics };
        let worst = |found: &[Finding], rule| {
            problems(&state, found, &[("t".to_owned(), rule)].into()).into_iter().map(|it| it.0).max()
        };
        let stalled = [Condition::DiskStalled.found(NodeId(2), "")];
        assert_eq!(worst(&stalled, (1, Some(true))), Some(Verdict::Degraded));
        assert_eq!(worst(&stalled, (1, None)), Some(Verdict::Unavailable));
        assert_eq!(worst(&[], (1, Some(false))), Some(Verdict::Unavailable));
        assert_eq!(worst(&[], (2, Some(true))), Some(Verdict::Unavailable));
    }
}
