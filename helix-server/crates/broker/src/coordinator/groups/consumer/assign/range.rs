//! Gives each member a range of each topic. Topics with the same subscribers and the same number of partitions
//! are assigned alike, so that a member can join their records by key.

use std::collections::{BTreeMap, BTreeSet};

use super::{Problem, Racks, Unit, racks};

pub(super) fn solve(problem: &Problem) -> Vec<Vec<usize>> {
    let mut alike: BTreeMap<(&BTreeSet<usize>, usize), Vec<usize>> = BTreeMap::new();
    for (number, topic) in problem.topics.iter().enumerate() {
        alike.entry((&topic.classes, topic.partitions.len())).or_default().push(number);
    }
    let mut by_topic = vec![Vec::new(); problem.topics.len()];
    for ((classes, count), topics) in alike {
        let members: BTreeSet<usize> =
            classes.iter().flat_map(|class| &problem.classes[*class]).copied().collect();
        let size = |place: usize| count / members.len() + usize::from(place < count % members.len());
        let ranges =
            members.iter().enumerate().flat_map(|(place, member)| std::iter::repeat_n(*member, size(place)));
        let mut owners: Vec<usize> = ranges.collect();
        let unit = |number: usize| {
            let of_topics = topics.iter().map(|topic| problem.topics[*topic].partitions[number].racks);
            Unit { racks: of_topics.fold(Racks::MAX, |common, racks| common & racks), owner: None }
        };
        racks::bring_near(
            &(0..count).map(unit).collect::<Vec<_>>(),
            &mut owners,
            &problem.member_racks,
            |_, _| true,
        );
        topics.into_iter().for_each(|topic| by_topic[topic].clone_from(&owners));
    }
    by_topic
}
