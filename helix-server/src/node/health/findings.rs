//! Puts the conditions of this node into words, each with the next step.

use std::time::Duration;

use helix_api::handlers::Services;
use helix_broker::broker::Broker;
use helix_broker::broker::calls::leader_request::partition_names;
use helix_broker::coordinator::room::Room;
use helix_platform::config::topic::ISR_SHRINK;
use helix_platform::entry::{ToRaft, ToWal};
use helix_platform::env::clock::ClockFault;
use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::{Condition, Finding};
use helix_platform::ops::reports::recovery_plan::CORRUPT_ADVICE;
use helix_raft::GroupId;

use super::symptoms::Symptoms;
use crate::node::disk::{DiskReport, Trouble};

const KEEP_DISK: &str =
    "Keep the old one until the cluster is healthy: it may have the last copy of records.";

pub(super) fn of_symptoms(node: NodeId, symptoms: &Symptoms) -> Vec<Finding> {
    let mut found = Vec::new();
    let (disk_ms, link_ms) = (symptoms.disk.usual_ms(), symptoms.link.usual_ms());
    if let Some(time) = symptoms.stalled_for() {
        let advice = format!(
            "It has waited for {}. Check the volume and the kernel log, then repair or replace the disk. {KEEP_DISK}",
            span(time)
        );
        found.push(Condition::DiskStalled.found(node, advice));
    } else if symptoms.disk.is_slow {
        let advice = format!(
            "It takes {disk_ms} ms, far longer than the others. Check the volume's limits, or replace it. {KEEP_DISK}"
        );
        found.push(Condition::DiskSlow.found(node, advice));
    } else if symptoms.link.is_slow {
        let advice = format!(
            "Its records take {link_ms} ms to reach another node. Check its network, and then that of its followers."
        );
        found.push(Condition::LinkSlow.found(node, advice));
    }
    if symptoms.is_unreadable() {
        found.push(
            Condition::DiskUnreadable
                .found(node, format!("Check the kernel log, and replace the disk. {KEEP_DISK}")),
        );
    }
    found
}

pub(super) fn of_disk(node: NodeId, report: &DiskReport) -> impl Iterator<Item = Finding> {
    let trouble = report.trouble.as_ref().map(|trouble| {
        let condition =
            if matches!(trouble, Trouble::Unknown(_)) { Condition::Unknown } else { Condition::DiskFull };
        condition.found(node, format!("At present {trouble}."))
    });
    let lost = report.diverged_file.as_ref().map(|file| {
        let advice = format!(
            "See {file} in its data directory. Pass what you miss to `helix-server produce --input json`, \
             then delete the file."
        );
        Condition::RecordsLost.found(node, advice)
    });
    trouble.into_iter().chain(lost)
}

pub(super) fn of_clock(node: NodeId, fault: ClockFault) -> Finding {
    let (ClockFault::Wrong { by_ms } | ClockFault::Stepped { by_ms }) = fault;
    let amount = format!(
        "{} {}",
        span(Duration::from_millis(by_ms.unsigned_abs())),
        if by_ms > 0 { "ahead" } else { "behind" }
    );
    let stepped = format!(
        "It is {amount} now. For a day, data expires by the earlier time. Correct the clock or, if it is \
         right, run `helix-server node accept-clock {node}`."
    );
    let wrong = format!("It is {amount}. Check the time service (NTP) of each node.");
    match fault {
        ClockFault::Wrong { .. } => Condition::ClockWrong.found(node, wrong),
        ClockFault::Stepped { .. } => Condition::ClockStepped.found(node, stepped),
    }
}

pub(super) fn of_damage(broker: &Broker) -> Option<Finding> {
    let damaged = broker.repairs().beyond_repair();
    if damaged.is_empty() {
        return None;
    }
    let names = partition_names(&broker.image(), &Vec::from_iter(damaged.keys().copied()));
    let places = names.into_iter().zip(damaged.values()).map(|(name, next)| match next {
        Some(offset) => format!("{name} just before offset {offset}"),
        None => name,
    });
    let advice = format!(
        "No other replica has supplied those of {}, so consumers stop there, and so do replicas that \
         lack them. {CORRUPT_ADVICE} For a partition without a leader, run `helix-server cluster recover`: \
         see \"Corrupt records\" in the manual.",
        Vec::from_iter(places).join(", ")
    );
    Some(Condition::RecordsDamaged.found(broker.node(), advice))
}

pub(super) fn of_lost_ends(broker: &Broker) -> Option<Finding> {
    let hosted = broker.hosted();
    let waits = |group: &GroupId| {
        broker.running_leader(*group).is_none()
            && hosted.find(*group).is_some_and(|(.., it)| hosted.image.expected_in_sync(it) == 1)
    };
    let mut waiting = Vec::new();
    for dir in broker.dirs().all() {
        let is_unchanged = |group: &GroupId| {
            let log = dir.wal.bounds(group.to_wal());
            log.is_some_and(|log| dir.lost_ends.concerns(*group, log.last_index.to_raft()))
        };
        waiting.extend(dir.lost_ends.groups().filter(waits).filter(is_unchanged));
    }
    let advice = format!(
        "The corruption may have destroyed the newest records of partitions that have no other replica: {}. \
         They stay offline until you accept that. Run `helix-server cluster recover`.",
        list(broker, &waiting)
    );
    (!waiting.is_empty()).then(|| Condition::RecordsDamaged.found(broker.node(), advice))
}

/// A lone replica acknowledges nothing once its topic no longer allows that.
pub(super) fn of_lone_replicas(broker: &Broker) -> Option<Finding> {
    let (hosted, mut waiting) = (broker.hosted(), broker.parts.partitions.lone_replicas());
    waiting.retain(|group| {
        hosted.find(*group).is_some_and(|(topic, ..)| !topic.shrinks_isr())
            && broker.partition(*group).is_some_and(|view| view.leadership().serving)
    });
    waiting.sort_unstable();
    let advice = format!(
        "Their topics no longer have {ISR_SHRINK}=true: {}. Start the node of the other replica, or set that again.",
        list(broker, &waiting)
    );
    (!waiting.is_empty()).then(|| Condition::LoneReplicaWaits.found(broker.node(), advice))
}

pub(super) fn of_split(broker: &Broker) -> Option<Finding> {
    let split = broker.parts.cluster.split()?;
    if let Some(drained) = split.minority().filter(|node| broker.image().broker(*node).is_none()) {
        split.forget_minority(drained);
    }
    let (minority, what) = match (split.minority(), split.majority()) {
        (Some(node), _) => {
            (node, format!("A recovery on node {node} has given it up, but it has served all the time."))
        }
        (None, node) => {
            let what = format!(
                "It has given up node {}, whose majority has served all the time. It refuses writes.",
                node?
            );
            (broker.node(), what)
        }
    };
    let advice = format!(
        "{what} Stop node {minority} and the nodes that have joined it, before any other node restarts. Save their \
         new records with `helix-server export`, and start them with empty directories."
    );
    Some(Condition::SplitCluster.found(broker.node(), advice))
}

/// Clients may be using two clusters under one name, for example after blank volumes have founded a second
/// one.
pub(super) fn of_other_clusters(broker: &Broker) -> Option<Finding> {
    let others = Vec::from_iter(broker.parts.cluster.other_clusters().iter().map(ToString::to_string));
    let advice = format!(
        "It belongs to cluster {}, but has met {}. If volumes were blank or not mounted, stop the nodes that \
         have founded a cluster on them, and mount the volumes. Otherwise correct --peers, or decommission the \
         node in the cluster that it has left.",
        broker.cluster_id(),
        others.join(" and ")
    );
    (!others.is_empty()).then(|| Condition::OtherCluster.found(broker.node(), advice))
}

pub(super) fn of_reached_limits(services: &Services) -> Option<Finding> {
    let advise = |(name, room): &(&str, Room)| {
        let (name, property) = (name.replace('_', " "), room.property);
        let percent = room.budget.used() * 100 / room.budget.limit();
        format!(
            "Its {name} take {percent} % of {property}, and the rest is kept for existing ones. Remove those \
             that are unused, or raise that limit and restart the node."
        )
    };
    let mut advice =
        Vec::from_iter(services.rooms().iter().filter(|(_, room)| room.is_refusing()).map(advise));
    advice.extend(services.refused_connections.are_recent().then(|| {
        "All its connections were open within the last minute. Find the client that opens so many, or raise \
         max.connections and the limit of open files."
            .to_owned()
    }));
    (!advice.is_empty()).then(|| Condition::LimitReached.found(services.broker.node(), advice.join(" ")))
}

/// A node only serves at a level that releases before 0.4.0 lack, so such a node is a single straggler.
pub(super) fn of_outdated_nodes(broker: &Broker) -> Option<Finding> {
    let node = *broker.parts.cluster.outdated_nodes().first()?;
    let advice = format!("Node {node} runs a release before 0.4.0: start it with this release.");
    Some(Condition::OutdatedPeer.found(broker.node(), advice))
}

fn list(broker: &Broker, groups: &[GroupId]) -> String {
    let mut names = partition_names(&broker.image(), groups);
    let unnamed = groups.len() - names.len();
    names.extend((unnamed > 0).then(|| format!("{unnamed} more")));
    names.join(", ")
}

pub(super) fn of_probation(node: NodeId, cause: &str, left: Duration) -> Finding {
    Condition::Recovered.found(
        node,
        format!("It had the condition {cause}, which may show only under load. They return in {} at the earliest.", span(left)),
    )
}

pub(super) fn of_demotion(node: NodeId) -> Finding {
    Condition::Demoted.found(node, format!("It leads only where no other node can. To end that, run `helix-server node demote {node} --cancel`."))
}

fn span(time: Duration) -> String {
    let seconds = time.as_secs_f64();
    let units = [(86_400.0, "days"), (3600.0, "hours"), (60.0, "minutes")];
    let (unit_s, name) = units.into_iter().find(|(unit_s, _)| seconds >= 2.0 * unit_s).unwrap_or((1.0, "s"));
    format!("{:.0} {name}", seconds / unit_s)
}
