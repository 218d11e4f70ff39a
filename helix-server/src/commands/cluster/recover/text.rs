//! The words of `cluster recover`. Pure.

use std::collections::BTreeSet;

use serde_json::json;

use crate::commands::output::counted;
use crate::commands::table::Table;
use crate::ids::NodeId;
use crate::ops::recovery_plan::{CORRUPT_ADVICE, Choice, GroupPlan, Loss, Plan, Progress, Step};

pub(super) fn of_plan(plan: &Plan) -> String {
    let mut text = match (&plan.metadata, plan.partitions.len()) {
        (None, 0) => "Every partition has a leader.\n".to_owned(),
        (None, count) => format!("Without a leader: {}.\n", counted(count, "partition")),
        (Some(_), 0) => "Without a leader: the metadata. The partitions appear once it has one.\n".to_owned(),
        (Some(_), count) => format!(
            "Without a leader: the metadata and {}. More may appear once the metadata has one.\n",
            counted(count, "partition")
        ),
    };
    if !plan.steps().is_empty() {
        text += "\nFirst, what loses nothing:\n";
        text.extend(plan.steps().iter().map(|step| format!("* {step}\n")));
        text += "\nOnly if that is impossible:\n";
    }
    if plan.groups().next().is_some() {
        text += &format!("\n{}", table(plan));
    }
    text += &without_history(plan).map_or_else(String::new, |warning| format!("\n{warning}\n"));
    if !plan.lost.is_empty() {
        text += &format!(
            "\nThe cluster removes {}, and reassigns {}.\n",
            nodes(&plan.lost),
            counted(plan.reassigned, "partition")
        );
    }
    if !plan.cancelled_drains.is_empty() {
        text += &format!(
            "It cancels the drain of {}, because too few nodes would remain.\n",
            nodes(&plan.cancelled_drains)
        );
    }
    if plan.with_fewer_replicas > 0 {
        text += &format!(
            "Too few nodes remain, so {} will have fewer replicas.\n",
            counted(plan.with_fewer_replicas, "partition")
        );
    }
    if !plan.closed_nodes.is_empty() {
        text += &format!(
            "\nThe cluster is secured, and its nodes have no TLS, so they take no steps from each other. Run this \
             command on {} too.\n",
            nodes(&plan.closed_nodes)
        );
    }
    text + &of_corruption(plan)
}

fn of_corruption(plan: &Plan) -> String {
    if plan.corrupt.is_empty() {
        return String::new();
    }
    let names = Vec::from_iter(plan.corrupt.iter().map(|(topic, number)| format!("{topic}-{number}")));
    format!("\nConsumers stop at corrupt records in {}. {CORRUPT_ADVICE}\n", names.join(", "))
}

fn without_history(plan: &Plan) -> Option<String> {
    let has_none =
        |it: &&GroupPlan| it.copies.iter().any(|copy| copy.node.is_none() && copy.offsets == Some(0..0));
    let count = plan.partitions.iter().filter(has_none).filter(|it| it.loss != Loss::None).count();
    (count > 0).then(|| {
        format!(
            "Object storage has nothing of {}. If it is only not mounted, mount it first.",
            counted(count, "tiered partition")
        )
    })
}

/// The groups that lose nothing come first.
fn table(plan: &Plan) -> Table {
    let mut groups = Vec::from_iter(plan.groups());
    groups.sort_by_key(|it| (!it.topic.is_empty(), it.loss != Loss::None));
    let mut table = Table::new(&["partition", "copies", "choice", "loss"]);
    for it in groups {
        table.row(
            [it.name(), it.describe_copies(), it.choice.to_string(), it.loss.to_string()]
                .map(|cell| json!(cell)),
        );
    }
    table
}

/// What to run after a plan that was only shown.
pub(super) fn next_command(plan: &Plan) -> String {
    let mut down = plan.lost.clone();
    down.extend(plan.groups().flat_map(|it| &it.steps).filter_map(|step| match step {
        Step::StartNode(node) => Some(*node),
        _ => None,
    }));
    if plan.refusal().is_some() {
        String::new()
    } else if down != plan.lost {
        let list = Vec::from_iter(down.iter().map(ToString::to_string)).join(",");
        format!("\nIf the machines of {} are off for good, add --lost {list} --execute.\n", nodes(&down))
    } else if !down.is_empty()
        || plan.groups().any(|it| it.steps.is_empty() && !matches!(it.choice, Choice::Election(_)))
    {
        "\nTo carry this out, add --execute.\n".to_owned()
    } else {
        String::new()
    }
}

pub(super) fn confirmation(plan: &Plan) -> String {
    let is_losing = |it: &&GroupPlan| !it.topic.is_empty() && it.loss != Loss::None;
    let losing = Vec::from_iter(plan.ready_groups().filter(is_losing));
    let empty = losing.iter().filter(|it| matches!(it.choice, Choice::Empty(_))).count();
    let mut text = match losing.len() {
        0 if plan.metadata.is_some() => "The loss of records is not known yet.".to_owned(),
        0 => "No acknowledged record is lost.".to_owned(),
        count => {
            format!("Acknowledged records of {} may be LOST, as shown above.", counted(count, "partition"))
        }
    };
    if empty > 0 {
        text += &format!(" ALL records of {} are LOST.", counted(empty, "partition"));
    }
    text += &without_history(plan).map_or_else(String::new, |warning| format!(" {warning}"));
    if plan.metadata.is_some() {
        text += " If the recovered metadata shows a greater loss, a new plan follows.";
    }
    if plan.metadata.as_ref().is_some_and(|it| it.loss != Loss::None) {
        text += " The latest changes of topics, users and ACLs may be LOST.";
    }
    if !plan.lost.is_empty() {
        text += &format!(
            " The machines of {} must be off: if they run, they can form a second cluster.",
            nodes(&plan.lost)
        );
    }
    text
}

pub(super) fn of_progress(progress: &Progress) -> String {
    match (progress.offline, progress.reassigning) {
        (0, 0) if progress.lost.is_empty() => "every partition has a leader".to_owned(),
        (0, 0) => format!("every partition has a leader; removing {}", nodes(&progress.lost)),
        (0, count) => {
            format!("every partition has a leader; {} left to reassign", counted(count, "partition"))
        }
        (count, _) => format!("{} left without a leader", counted(count, "Raft group")),
    }
}

pub(super) fn conclusion(executed: &[Plan]) -> String {
    let mut text = "\nEvery partition has a leader.\n".to_owned();
    if executed.iter().any(|plan| !plan.lost.is_empty()) {
        text += "The cluster now refuses the disks of the lost nodes. If one turns up, `helix-server export` reads its records.\n";
    }
    if executed.iter().any(|plan| plan.with_fewer_replicas > 0) {
        text +=
            "Add nodes, and then restore the replicas with `topics alter TOPIC --replication-factor N`.\n";
    }
    if executed.iter().flat_map(|plan| &plan.partitions).any(|it| it.loss != Loss::None) {
        text += "Lost offsets are used again. Move groups that are beyond the end with `groups reset-offsets --to end`.\n";
    }
    text
}

fn nodes(all: &BTreeSet<NodeId>) -> String {
    let list = Vec::from_iter(all.iter().map(ToString::to_string)).join(", ");
    format!("node{} {list}", if all.len() == 1 { "" } else { "s" })
}
