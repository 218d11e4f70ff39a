//! The table of a plan: a row for the partitions of a topic that fare alike, the worst first. Pure.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ops::reports::recovery_plan::{Choice, GroupPlan, Loss, Plan};
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use serde_json::json;

use crate::commands::output::counted;
use crate::commands::output::table::Table;

const MAX_ROWS: usize = 12;
const MAX_NAMED_GROUPS: usize = 3;
const MAX_GROUPS_CHARS: usize = 50;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    Everything,
    Newest,
    Corrupt,
    Nothing,
}

impl Harm {
    const fn of(plan: &GroupPlan) -> Self {
        match (&plan.loss, plan.choice) {
            (Loss::None, _) => Self::Nothing,
            (Loss::Offsets(_), _) => Self::Corrupt,
            (_, Choice::Empty(_)) => Self::Everything,
            _ => Self::Newest,
        }
    }
}

pub(super) fn of(plan: &Plan) -> String {
    let mut rows = BTreeMap::<_, Vec<&GroupPlan>>::new();
    for it in plan.groups() {
        let is_internal = [GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&it.topic.as_str());
        // The metadata and the internal topics concern everybody, so no other row displaces them.
        let is_unharmed = Harm::of(it) == Harm::Nothing && !it.topic.is_empty();
        let rank = (is_unharmed, !it.topic.is_empty(), !is_internal, Harm::of(it), &it.topic);
        rows.entry(rank).or_default().push(it);
    }
    let mut table = Table::new(&["partitions", "loss", "continues_at", "groups"]);
    for partitions in rows.values().take(MAX_ROWS) {
        let continues_at = partitions.iter().filter_map(|it| it.continues_at).max();
        table.row([
            json!(name(partitions)),
            json!(loss(partitions)),
            json!(continues_at),
            json!(
                groups(partitions)
                    .or((plan.lacks_groups && continues_at.is_some()).then(|| "unknown".to_owned()))
            ),
        ]);
    }
    let left_out: usize = rows.values().skip(MAX_ROWS).map(Vec::len).sum();
    let more =
        (left_out > 0).then(|| format!("{} more lose at most as much.\n", counted(left_out, "partition")));
    format!("{table}{}", more.unwrap_or_default())
}

fn name(partitions: &[&GroupPlan]) -> String {
    match partitions {
        [only] => only.name(),
        all => format!("{} ({})", all[0].topic, all.len()),
    }
}

fn loss(partitions: &[&GroupPlan]) -> String {
    match (Harm::of(partitions[0]), partitions) {
        (Harm::Nothing, _) => "none".to_owned(),
        (Harm::Everything, _) => "everything".to_owned(),
        (_, [GroupPlan { loss: Loss::Unknown { from, doubtful_from, .. }, .. }]) => {
            format!("unknown from {} on", doubtful_from.unwrap_or(*from))
        }
        (Harm::Newest, _) => "unknown: the newest records".to_owned(),
        (Harm::Corrupt, _) => "the corrupt entries".to_owned(),
    }
}

fn groups(partitions: &[&GroupPlan]) -> Option<String> {
    let all = BTreeSet::from_iter(partitions.iter().flat_map(|it| &it.groups));
    let mut chars = 0;
    let fitting = all.iter().take(MAX_NAMED_GROUPS).take_while(|it| {
        chars += it.chars().count();
        chars <= MAX_GROUPS_CHARS
    });
    let fitting = Vec::from_iter(fitting.map(|it| it.as_str()));
    let named = fitting.join(", ");
    match all.len() - fitting.len() {
        0 => Some(named).filter(|it| !it.is_empty()),
        count if fitting.is_empty() => Some(counted(count, "group")),
        more => Some(format!("{named} and {more} more")),
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::ids::NodeId;
    use helix_raft::GroupId;

    use super::*;

    fn partition(topic: &str, partition: i32, choice: Choice) -> GroupPlan {
        GroupPlan {
            topic: topic.to_owned(),
            partition,
            group: GroupId(1),
            copies: Vec::new(),
            steps: Vec::new(),
            former_disks: Vec::new(),
            choice,
            loss: Loss::Unknown { from: 7, because: String::new(), doubtful_from: None },
            continues_at: Some(1000 + i64::from(partition)),
            groups: BTreeSet::from([format!("g{partition}")]),
        }
    }

    #[test]
    fn a_thousand_partitions_fit_a_screen_and_the_worst_comes_first() {
        let continued = Choice::Replica(NodeId(1));
        let many = (0..1000).map(|at| partition(&format!("a{:02}", at / 10), at % 10, continued));
        let partitions = many.chain([partition("z", 0, Choice::Empty(None))]).collect();
        let text = of(&Plan { partitions, ..Plan::default() });
        let lines = Vec::from_iter(text.lines().map(|it| Vec::from_iter(it.split_whitespace()).join(" ")));
        assert_eq!(lines[1], "z-0 everything 1000 g0");
        assert_eq!(lines[2], "a00 (10) unknown: the newest records 1009 g0, g1, g2 and 7 more");
        assert!(
            lines.len() == MAX_ROWS + 2 && lines[MAX_ROWS + 1].starts_with("890 partitions more"),
            "{text}"
        );
    }
}
