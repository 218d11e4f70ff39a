use proptest::collection::{btree_set, vec};
use proptest::prelude::{any, proptest};

use super::*;

/// All members subscribe to all topics, whose partitions have replicas in these racks.
fn alike(member_racks: &[Racks], topics: &[Vec<Racks>]) -> Problem {
    let topic = |racks: &Vec<Racks>| Topic {
        classes: [0].into(),
        partitions: racks.iter().map(|racks| Unit { racks: *racks, owner: None }).collect(),
    };
    let classes = vec![(0..member_racks.len()).collect()];
    Problem { member_racks: member_racks.to_vec(), classes, topics: topics.iter().map(topic).collect() }
}

fn after(mut problem: Problem, owners: &[Vec<usize>]) -> Problem {
    let members = problem.member_racks.len();
    for (unit, owner) in problem.topics.iter_mut().flat_map(|it| &mut it.partitions).zip(owners.concat()) {
        unit.owner = (owner < members).then_some(owner);
    }
    problem
}

fn sizes(owners: &[Vec<usize>], members: usize) -> Vec<usize> {
    let mut sizes = vec![0; members];
    owners.iter().flatten().for_each(|owner| sizes[*owner] += 1);
    sizes
}

/// From whom and to whom partitions have moved.
fn moves(before: &[Vec<usize>], after: &[Vec<usize>]) -> Vec<(usize, usize)> {
    before.concat().into_iter().zip(after.concat()).filter(|(from, to)| from != to).collect()
}

#[test]
fn ranges_are_alike_in_all_topics() {
    let owners = solve(Assignor::Range, &alike(&[0; 3], &[vec![0; 5], vec![0; 5], vec![0; 2]]));
    assert_eq!(owners, [vec![0, 0, 1, 1, 2], vec![0, 0, 1, 1, 2], vec![0, 1]]);
}

#[test]
fn both_assignors_prefer_a_replica_in_the_rack_of_the_member() {
    let (member_racks, replicas) = ([1, 2, 4], vec![4, 2, 1, 4, 1 | 2, 1]);
    for assignor in [Assignor::Uniform, Assignor::Range] {
        let owners = solve(assignor, &alike(&member_racks, &[replicas.clone(), replicas.clone()]));
        assert_eq!(owners, [[2, 1, 0, 2, 1, 0]; 2], "{assignor:?}");
    }
}

#[test]
fn a_large_group_takes_over_from_its_first_member() {
    let (members, topics) = (20_000, vec![vec![0; 1000]; 100]);
    let owners =
        solve(Assignor::Uniform, &after(alike(&vec![0; members], &topics), &vec![vec![0; 1000]; 100]));
    assert_eq!(sizes(&owners, members), vec![5; members]);
}

proptest! {
    #[test]
    fn only_the_partitions_of_a_member_that_leaves_or_joins_move(members in 1..20_usize, counts in vec(1..40_usize, 1..5)) {
        let topics: Vec<_> = counts.iter().map(|count| vec![0; *count]).collect();
        let (fewer, more) = (alike(&vec![0; members], &topics), alike(&vec![0; members + 1], &topics));
        let first = solve(Assignor::Uniform, &fewer);
        let joined = solve(Assignor::Uniform, &after(more, &first));
        assert!(moves(&first, &joined).iter().all(|(_, to)| *to == members));
        assert_eq!(sizes(&joined, members + 1)[members], counts.iter().sum::<usize>() / (members + 1));
        let left = solve(Assignor::Uniform, &after(fewer, &joined));
        assert!(moves(&joined, &left).iter().all(|(from, _)| *from == members));
    }

    #[test]
    fn subscribers_get_even_shares_that_stay(
        member_racks in vec(0..3_u64, 6),
        topics in vec((btree_set(0..3_usize, 1..=3), vec((0..4_u64, any::<Option<u8>>()), 1..12)), 1..5),
    ) {
        let unit = |(racks, owner): (Racks, Option<u8>)| Unit { racks, owner: owner.map(|it| usize::from(it) % 6) };
        let topics = topics.into_iter().map(|(classes, units)| Topic { classes, partitions: units.into_iter().map(unit).collect() });
        let mut problem = Problem { member_racks, classes: vec![vec![0, 1], vec![2, 3], vec![4, 5]], topics: topics.collect() };
        for assignor in [Assignor::Uniform, Assignor::Range] {
            for (topic, owners) in problem.topics.iter().zip(solve(assignor, &problem)) {
                assert_eq!(owners.len(), topic.partitions.len());
                assert!(owners.iter().all(|owner| topic.classes.contains(&(owner / 2))));
            }
        }
        problem.member_racks.fill(0);
        let owners = solve(Assignor::Uniform, &problem);
        let sizes = sizes(&owners, 6);
        for (topic, owners) in problem.topics.iter().zip(&owners) {
            let smallest = (0..6).filter(|member| topic.classes.contains(&(member / 2))).map(|member| sizes[member]).min().unwrap();
            assert!(owners.iter().all(|owner| sizes[*owner] <= smallest + 1));
        }
        assert_eq!(solve(Assignor::Uniform, &after(problem, &owners)), owners);
    }
}
