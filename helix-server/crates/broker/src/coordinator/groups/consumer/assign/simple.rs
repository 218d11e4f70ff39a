//! The assignor of share groups. Members with the same subscription cover all its partitions: each partition
//! gets equally many of them, and just so many that no member is idle.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::Problem;
use crate::coordinator::groups::consumer::member::{Partition, Partitions};

/// The target of each member.
pub(in super::super) fn solve(ids: &[Uuid], problem: &Problem, before: &[&Partitions]) -> Vec<Partitions> {
    let mut of_classes = vec![Vec::new(); problem.classes.len()];
    for (id, topic) in ids.iter().zip(&problem.topics) {
        for class in &topic.classes {
            of_classes[*class].extend((0..).take(topic.partitions.len()).map(|number| (*id, number)));
        }
    }
    let mut targets = vec![Partitions::new(); before.len()];
    for (members, partitions) in problem.classes.iter().zip(of_classes).filter(|(_, it)| !it.is_empty()) {
        let spread = spread(&partitions, &Vec::from_iter(members.iter().map(|member| before[*member])));
        members.iter().zip(spread).for_each(|(member, target)| targets[*member] = target);
    }
    targets
}

fn spread(partitions: &[Partition], before: &[&Partitions]) -> Vec<Partitions> {
    let sharers = before.len().div_ceil(partitions.len());
    let mut places = BTreeMap::from_iter(partitions.iter().map(|it| (*it, sharers)));
    let mut take_place = |partition: &Partition| {
        places.get_mut(partition).filter(|left| **left > 0).map(|left| *left -= 1).is_some()
    };
    let kept = sharers * partitions.len() / before.len();
    let mut targets: Vec<Partitions> =
        before.iter().map(|it| it.iter().copied().filter(&mut take_place).take(kept).collect()).collect();
    let mut by_load = BTreeSet::from_iter(targets.iter().map(Partitions::len).zip(0..));
    for partition in places.into_iter().flat_map(|(partition, left)| std::iter::repeat_n(partition, left)) {
        if let Some(&(load, member)) =
            by_load.iter().find(|it: &&(usize, usize)| !targets[it.1].contains(&partition))
        {
            by_load.remove(&(load, member));
            by_load.insert((load + 1, member));
            targets[member].insert(partition);
        }
    }
    targets
}

#[test]
fn no_member_and_no_partition_is_idle_while_members_come_and_go() {
    for count in 1..12 {
        let (partitions, mut targets) = (Vec::from_iter((0..count).map(|it| (Uuid::nil(), it))), Vec::new());
        for members in (1..30_usize).chain((1..30).rev()) {
            targets.resize(members, Partitions::new());
            targets = spread(&partitions, &Vec::from_iter(&targets));
            let sharers = members.div_ceil(partitions.len());
            assert!(
                partitions.iter().all(|it| targets.iter().filter(|of| of.contains(it)).count() == sharers)
            );
            let least = sharers * partitions.len() / members;
            assert!(targets.iter().all(|it| (least..=least + 1).contains(&it.len())), "{targets:?}");
        }
    }
}
