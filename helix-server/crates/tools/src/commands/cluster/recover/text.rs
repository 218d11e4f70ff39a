//! The words of `cluster recover`. Pure.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ids::NodeId;
use helix_platform::ops::reports::recovery_plan::{
    CORRUPT_ADVICE, Choice, Gap, GroupPlan, Loss, Plan, Port, Progress, Step,
};
use helix_replication::controller::image::internal_topics::{
    GROUPS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC,
};
use serde_json::json;

use super::summary;
use crate::commands::output::counted;
use crate::commands::output::table::Table;

pub(super) const SLOW: &str = "the lost nodes leave once their replicas are copied, at the rate of \
    helix.move.bytes.per.second: see `helix-server node status`. If you interrupt this command, run it again later";

const DETAILS: &str = "--details shows each partition with its copies.\n";

pub(super) fn of_plan(plan: &Plan, has_details: bool) -> String {
    let made_by =
        plan.made_by.as_ref().map(|(node, cluster)| format!("Asked node {node} of cluster {cluster}.\n"));
    let mut text = made_by.unwrap_or_default();
    text += &match (&plan.metadata, plan.partitions.len()) {
        (None, 0) => "Every partition has a leader.\n".to_owned(),
        (None, count) => format!("Without a leader: {}.\n", counted(count, "partition")),
        (Some(_), 0) => "Without a leader: the metadata. The partitions appear once it has one.\n".to_owned(),
        (Some(_), count) => format!(
            "Without a leader: the metadata and {}. More may appear once the metadata has one.\n",
            counted(count, "partition")
        ),
    };
    if plan.is_holding && plan.groups().next().is_none() {
        text += "Retention and compaction still wait for `helix-server cluster release`.\n";
    }
    if !plan.steps().is_empty() {
        text += "\nFirst, what loses nothing:\n";
        text.extend(plan.steps().iter().map(|step| format!("* {step}\n")));
        text += "\nOnly if that is impossible:\n";
    }
    if plan.groups().next().is_some() {
        text +=
            &format!("\n{}", if has_details { table(plan).to_string() } else { summary::of(plan) + DETAILS });
    }
    text.extend(warnings(plan).map(|warning| format!("\n{warning}\n")));
    if plan.refusal().is_some() {
        return text;
    }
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
            "Too few nodes remain, so {} will have fewer replicas until you add nodes.\n",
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

/// The asked node may have other topics than the one that continues the metadata.
fn of_older_metadata(plan: &Plan) -> Option<String> {
    let (metadata, (asked, _)) = (plan.metadata.as_ref()?, plan.made_by.as_ref()?);
    let copy_of = |node: NodeId| metadata.copies.iter().find(|it| it.node == Some(node));
    let position = |node| copy_of(node).map(|it| (it.term, it.offsets.clone()));
    let newest = metadata.choice.node().filter(|node| position(*node) != position(*asked))?;
    Some(format!(
        "Node {newest} has newer metadata, so run this command there for an exact list of partitions."
    ))
}

fn of_corruption(plan: &Plan) -> String {
    if plan.corrupt.is_empty() {
        return String::new();
    }
    let names = Vec::from_iter(plan.corrupt.iter().map(|(topic, number)| format!("{topic}-{number}")));
    format!("\nConsumers stop at corrupt records in {}. {CORRUPT_ADVICE}\n", names.join(", "))
}

/// What the table doesn't show. The confirmation repeats it.
fn warnings(plan: &Plan) -> impl Iterator<Item = String> {
    let metadata = plan.metadata.as_ref().filter(|it| it.loss != Loss::None).map(|_| {
        let retention = match plan.finishes_itself {
            true => "Retention and compaction then wait until you release them.",
            false => {
                "This node knows of no feature level 26, with which retention waits for you. Without it, an earlier, \
                 shorter retention deletes untiered records at once."
            },
        };
        format!(
            "The latest changes of the metadata may be LOST: new topics, configurations, users and ACLs vanish, and \
             deleted ones return. {retention}"
        )
    });
    [
        metadata,
        plan.lacks_groups.then(|| "Some groups are unknown until their coordinators are back. Their offsets may then widen the gaps.".to_owned()),
        of_unknown_ends(plan),
        of_older_metadata(plan),
        of_former_disks(plan),
        of_transactions(plan),
        of_settings(&plan.settings.kept, "The recovery keeps them, as `configs set --broker all` does."),
        of_settings(
            &plan.settings.ending,
            "They end, unless you first restart the remaining nodes with them.",
        ),
        of_forgotten_topics(plan),
        without_history(plan),
    ]
    .into_iter()
    .flatten()
}

/// Only the metadata tells how far a partition without a copy had got.
fn of_unknown_ends(plan: &Plan) -> Option<String> {
    let is_guessed = |it: &&GroupPlan| matches!(it.choice, Choice::Empty(_)) && it.continues_at.is_some();
    let count = plan.partitions.iter().filter(is_guessed).count();
    let may_be_old = plan.is_holding || plan.metadata.as_ref().is_some_and(|it| it.loss != Loss::None);
    (count > 0 && may_be_old).then(|| {
        format!(
            "This metadata may not know how far {} without a copy had got. If readers were beyond CONTINUES_AT, add --gap.",
            counted(count, "partition")
        )
    })
}

fn of_settings(values: &BTreeMap<String, String>, fate: &str) -> Option<String> {
    let list = Vec::from_iter(values.iter().map(|(name, value)| format!("{name}={value}"))).join(", ");
    (!values.is_empty())
        .then(|| format!("These values are in force only because of the lost nodes: {list}. {fate}"))
}

fn of_transactions(plan: &Plan) -> Option<String> {
    let harm = if plan.partitions.iter().any(|it| it.loss != Loss::None) {
        "The last transactions may be aborted, partly committed or hanging, even if they were acknowledged. An \
         aborted one may be committed with the next."
    } else if plan.partitions.iter().any(|it| !matches!(it.choice, Choice::Election(_))) {
        "Open transactions may be aborted."
    } else {
        return None;
    };
    let advice =
        "Afterwards, restart the producers that are fenced, and see `helix-server transactions list`.";
    plan.has_transactions.then(|| format!("{harm} {advice}"))
}

fn of_forgotten_topics(plan: &Plan) -> Option<String> {
    let names = Vec::from_iter(plan.forgotten_topics.iter().map(String::as_str)).join(", ");
    let advice = match plan.made_by.as_ref().filter(|_| plan.keeps_forgotten_topics) {
        Some((_, cluster)) => format!(
            "Afterwards, `helix-server tier attach URL --cluster {cluster} --topic NAME` gets it back."
        ),
        None => "New topics can overwrite it, so copy the store first. Another cluster can attach the copy."
            .to_owned(),
    };
    (!names.is_empty()).then(|| {
        format!("Object storage has the history of topics that the metadata doesn't know: {names}. {advice}")
    })
}

fn of_former_disks(plan: &Plan) -> Option<String> {
    let metadata = plan.metadata.as_ref().filter(|it| !it.former_disks.is_empty())?;
    Some(format!(
        "After this, the former disks of {} can form a second cluster. Don't start a node with them again: \
         `helix-server export` reads their records.",
        nodes(&metadata.former_disks.iter().copied().collect())
    ))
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
    let mut table = Table::new(&["partition", "copies", "choice", "loss", "continues_at", "groups"]);
    for it in groups {
        table.row(
            [it.name(), it.describe_copies(), it.choice.to_string(), it.describe_loss()]
                .map(|cell| json!(cell))
                .into_iter()
                .chain([json!(it.continues_at), json!(it.groups)]),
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
    } else if let Some(Port { node, host, port, .. }) = plan.serving.first() {
        format!(
            "\nNode {node} responds at {host}:{port} with its disk. Repair the network between the nodes.\n"
        )
    } else if down != plan.lost {
        let list = Vec::from_iter(down.iter().map(ToString::to_string)).join(",");
        format!("\nIf nothing can bring {} back, add --lost {list} --execute.\n", nodes(&down))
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
        0 if plan.groups().any(|it| it.loss != Loss::None) => {
            "The loss of the partitions that wait is not known yet, and needs another confirmation."
                .to_owned()
        }
        0 => "No acknowledged record is lost.".to_owned(),
        count => {
            format!("Acknowledged records of {} may be LOST, as shown above.", counted(count, "partition"))
        }
    };
    if empty > 0 {
        text += &format!(" ALL records of {} are LOST.", counted(empty, "partition"));
    }
    text.extend(warnings(plan).map(|warning| format!(" {warning}")));
    if plan.metadata.is_some() {
        text += " If the recovered metadata shows a greater loss, a new plan follows.";
    }
    if !plan.lost.is_empty() {
        text += &format!(
            " Make sure that {} can't run: nodes that are only cut off can form a second cluster.",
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
        _ => format!("{} left without a leader", offline(progress)),
    }
}

pub(super) fn offline(progress: &Progress) -> String {
    match progress.is_metadata_offline {
        true => "the metadata".to_owned(),
        false => counted(progress.offline, "partition"),
    }
}

pub(super) fn conclusion(executed: &[Plan], with_gaps: Vec<GroupPlan>, gap: Gap) -> String {
    let mut text = "\nEvery partition has a leader.\n".to_owned();
    if !with_gaps.is_empty() {
        let table = summary::of(&Plan { partitions: with_gaps, ..Plan::default() });
        text +=
            &format!("These continue after a gap, which `helix-server topics describe` shows:\n\n{table}\n");
    }
    if executed.iter().any(|plan| !plan.lost.is_empty()) {
        text += "The cluster now refuses the disks of the lost nodes. If one turns up, `helix-server export` reads its records.\n";
    }
    let steps = Vec::from_iter(left_to_do(executed, gap).map(|step| format!("* {step}\n")));
    text + if steps.is_empty() { "Nothing is left to do.\n" } else { "\nLeft to do:\n" } + &steps.concat()
}

fn left_to_do(executed: &[Plan], gap: Gap) -> impl Iterator<Item = &'static str> {
    let any = |holds: fn(&Plan) -> bool| executed.iter().any(holds);
    let finishes_itself = executed.last().is_some_and(|it| it.finishes_itself);
    let lacks_gaps = any(|plan| {
        let is_of_users =
            |it: &&GroupPlan| ![GROUPS_TOPIC, TRANSACTIONS_TOPIC, SCHEMAS_TOPIC].contains(&&*it.topic);
        let mut partitions = plan.partitions.iter().filter(is_of_users);
        partitions.any(|it| matches!(it.loss, Loss::Unknown { .. }) && it.continues_at.is_none())
    });
    // Otherwise only mirrors lack a gap.
    let may_repeat = !finishes_itself || gap == Gap::Declined;
    let steps = [
        (
            any(|it| it.with_fewer_replicas > 0),
            match finishes_itself {
                true => "Add nodes. The topics then get their replicas back.",
                false => {
                    "Add nodes, and then restore the replicas with `topics alter TOPIC --replication-factor N`."
                }
            },
        ),
        (
            executed.last().is_some_and(|it| it.is_holding),
            "Run `helix-server cluster release`: retention and compaction wait for it.",
        ),
        (any(|it| of_transactions(it).is_some()), "Restart the transactional producers that are fenced."),
        (
            lacks_gaps && !may_repeat,
            "Run `helix-server mirror run`: mirrors get their lost records from their sources.",
        ),
        (
            lacks_gaps && may_repeat,
            "Move back the groups that had read beyond a loss without a gap, or they skip new records: \
             `groups reset-offsets GROUP --topic TOPIC:PARTITION --to N --execute`.",
        ),
    ];
    steps.into_iter().filter_map(|(is_left, step)| is_left.then_some(step))
}

fn nodes(all: &BTreeSet<NodeId>) -> String {
    let list = Vec::from_iter(all.iter().map(ToString::to_string)).join(", ");
    format!("node{} {list}", if all.len() == 1 { "" } else { "s" })
}
