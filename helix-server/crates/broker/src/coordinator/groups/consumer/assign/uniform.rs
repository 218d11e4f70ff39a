//! Gives all members the same number of partitions, as far as their subscriptions allow, with few moves.

use std::collections::{BTreeSet, BinaryHeap};

use super::{Problem, Unit, racks};

/// Who has what. Partitions are numbered across all topics.
struct Shares<'a> {
    problem: &'a Problem,
    class_of: Vec<usize>,
    /// Topic and number of each partition.
    partitions: Vec<(usize, usize)>,
    of_member: Vec<Vec<usize>>,
    /// The members of each class, by the size of their share.
    by_size: Vec<BTreeSet<(usize, usize)>>,
}

pub(super) fn solve(problem: &Problem) -> Vec<Vec<usize>> {
    let mut shares = Shares::new(problem);
    let unit = |&(topic, number): &(usize, usize)| problem.topics[topic].partitions[number];
    let units: Vec<Unit> = shares.partitions.iter().map(unit).collect();
    let mut free = Vec::new();
    for (partition, unit) in units.iter().enumerate() {
        match unit.owner.filter(|owner| shares.may_take(*owner, partition)) {
            Some(owner) => shares.give(owner, partition),
            None => free.push(partition),
        }
    }
    // Those with the fewest takers first.
    free.sort_by_key(|partition| shares.classes_of(*partition).len());
    for partition in free {
        shares.give(shares.poorest(partition).1, partition);
    }
    while shares.level() {}
    let mut owners = vec![0; units.len()];
    for (member, share) in shares.of_member.iter().enumerate() {
        share.iter().for_each(|partition| owners[*partition] = member);
    }
    racks::bring_near(&units, &mut owners, &problem.member_racks, |member, unit| {
        shares.may_take(member, unit)
    });
    let mut by_topic: Vec<Vec<usize>> =
        problem.topics.iter().map(|it| vec![0; it.partitions.len()]).collect();
    for (&(topic, number), owner) in shares.partitions.iter().zip(owners) {
        by_topic[topic][number] = owner;
    }
    by_topic
}

impl<'a> Shares<'a> {
    fn new(problem: &'a Problem) -> Self {
        let (members, topics) = (problem.member_racks.len(), problem.topics.len());
        let mut class_of = vec![0; members];
        for (class, members) in problem.classes.iter().enumerate() {
            members.iter().for_each(|member| class_of[*member] = class);
        }
        let numbered = problem.topics.iter().enumerate();
        let mut partitions: Vec<_> = numbered
            .flat_map(|(topic, it)| (0..it.partitions.len()).map(move |number| (topic, number)))
            .collect();
        // The topics take turns, so that a busy one is spread over the members.
        partitions.sort_unstable_by_key(|(topic, number)| (*number, (topic + number) % topics));
        let by_size =
            problem.classes.iter().map(|class| class.iter().map(|member| (0, *member)).collect()).collect();
        Self { problem, class_of, partitions, of_member: vec![Vec::new(); members], by_size }
    }

    fn classes_of(&self, partition: usize) -> &'a BTreeSet<usize> {
        &self.problem.topics[self.partitions[partition].0].classes
    }

    fn may_take(&self, member: usize, partition: usize) -> bool {
        self.classes_of(partition).contains(&self.class_of[member])
    }

    /// The subscriber with the smallest share: its size, and the member.
    fn poorest(&self, partition: usize) -> (usize, usize) {
        let of_classes = self.classes_of(partition).iter().filter_map(|class| self.by_size[*class].first());
        *of_classes.min().expect("each topic has a subscriber")
    }

    fn change(&mut self, member: usize, change: impl FnOnce(&mut Vec<usize>)) {
        let (share, class) = (&mut self.of_member[member], &mut self.by_size[self.class_of[member]]);
        class.remove(&(share.len(), member));
        change(share);
        class.insert((share.len(), member));
    }

    fn give(&mut self, member: usize, partition: usize) {
        self.change(member, |share| share.push(partition));
    }

    /// Moves partitions from large shares to small ones, and returns whether it has moved any. The largest
    /// gives first, so that no member gives what it would get back.
    fn level(&mut self) -> bool {
        let members = self.of_member.iter().enumerate();
        // Each with the number of its partitions that are still to be looked at.
        let mut givers: BinaryHeap<_> =
            members.map(|(member, share)| (share.len(), member, share.len())).collect();
        let mut has_moved = false;
        while let Some((_, giver, unseen)) = givers.pop() {
            let share = &self.of_member[giver];
            let Some(place) = share[..unseen].iter().rposition(|it| self.poorest(*it).0 + 1 < share.len())
            else {
                continue;
            };
            let partition = share[place];
            self.give(self.poorest(partition).1, partition);
            self.change(giver, |share| _ = share.swap_remove(place));
            givers.push((self.of_member[giver].len(), giver, place));
            has_moved = true;
        }
        has_moved
    }
}
