use helix_raft::Membership;

use super::*;

/// Each word is a node: `s` sound or `r` recovering with its term and end, `e` empty, `d` down or `l` lost.
fn facts(words: &str) -> Facts {
    let voters = Vec::from_iter((1..=words.split(' ').count() as u64).map(ReplicaId));
    let holder = |(number, word): (i32, &str)| {
        let (term, end) =
            word[1..].split_once(':').map_or((0, 0), |it| (it.0.parse().unwrap(), it.1.parse().unwrap()));
        let (last, recovering) = ((Term(term), Index(end)), !word.starts_with('s'));
        let membership =
            if word == "e" { Membership::default() } else { Membership::of_voters(voters.clone()) };
        let replica = match word {
            "d" => Replica::unknown(CopyState::Down),
            "l" => Replica::unknown(CopyState::Lost),
            _ => Replica {
                standing: Some(Standing {
                    term: last.0,
                    last,
                    recovering,
                    may_campaign: word != "e",
                    membership,
                }),
                log: Some(Log { last, offsets: 0..end as i64, committed_end: end as i64 }),
                ..Replica::unknown(if recovering { CopyState::Recovering } else { CopyState::Sound })
            },
        };
        // An empty replica is on a new disk.
        let disk = ReplicaId(number as u64 + if word == "e" { 100 } else { 0 });
        Holder { node: NodeId(number), disk, has_former_disk: word == "e", replica }
    };
    Facts { holders: (1..).zip(words.split(' ')).map(holder).collect(), ..Facts::default() }
}

fn decided(facts: &Facts) -> String {
    let (steps, choice, loss) = facts.decide();
    let loss = loss.to_string();
    format!("{} step(s); {choice}; {}", steps.len(), loss.split(", because").next().unwrap())
}

#[test]
fn the_newest_copy_continues_after_the_steps_that_lose_nothing() {
    for (words, expected) in [
        ("s1:5 s1:7 d", "0 step(s); node 2 gets elected; none"),
        ("r1:5 r1:7 r1:6", "0 step(s); node 2 gets elected; unknown from 7 on"),
        ("s1:5 d d", "2 step(s); node 1 continues; unknown from 5 on"),
        ("s1:5 l l", "0 step(s); node 1 continues; unknown from 5 on"),
        ("r1:9 r2:4 d", "1 step(s); node 2 continues; unknown from 4 on"),
        ("s1:5 l", "0 step(s); node 1 continues; none"),
        ("r1:5 l", "0 step(s); node 1 continues; unknown from 5 on"),
        ("e r1:5", "0 step(s); node 2 continues; unknown from 5 on"),
        ("l e l", "0 step(s); starts empty; unknown from 0 on"),
        ("d", "1 step(s); starts empty; unknown from 0 on"),
    ] {
        assert_eq!(decided(&facts(words)), expected, "{words}");
    }
}

#[test]
fn one_of_two_replicas_may_lack_records_if_a_vote_or_a_takeover_can_have_passed_it() {
    let takeover = Takeover { term: Term(100_001), replica: ReplicaId(2), forced: true };
    for (may_have_shrunk, last_takeover) in [(true, None), (false, Some(takeover))] {
        let facts = Facts { may_have_shrunk, last_takeover, ..facts("s1:5 l") };
        assert_eq!(decided(&facts), "0 step(s); node 1 continues; unknown from 5 on");
    }
}

#[test]
fn the_store_counts_only_where_it_reaches_further() {
    for (words, end, expected) in [
        ("r1:5 l", 9, "0 step(s); continues after the store; unknown from 9 on"),
        ("r1:5 l", 5, "0 step(s); node 1 continues; unknown from 5 on"),
        ("l", 9, "0 step(s); continues after the store; unknown from 9 on"),
    ] {
        assert_eq!(decided(&Facts { stored: Stored::History(0..end), ..facts(words) }), expected, "{words}");
    }
}

#[test]
fn a_store_that_does_not_respond_may_have_everything() {
    let facts = Facts { stored: Stored::Unknown, ..facts("l") };
    assert_eq!(decided(&facts), "0 step(s); continues after the store; unknown from 0 on");
}

#[test]
fn a_corrupt_copy_names_its_loss_and_waits_for_the_nodes_that_may_repair_it() {
    let entry = Corruption::Entries(Vec::from_iter(std::iter::once(3..5)));
    for (words, corruption, expected) in [
        ("l", entry, "0 step(s); node 1 drops what is corrupt; offsets 3..5"),
        ("l s1:6", Corruption::From(3), "0 step(s); node 1 drops what is corrupt; none"),
        ("l d", Corruption::From(3), "1 step(s); node 1 drops what is corrupt; unknown from 3 on"),
        ("l r1:6 l", Corruption::From(3), "0 step(s); node 1 drops what is corrupt; unknown from 6 on"),
    ] {
        let mut facts = facts(words);
        facts.holders[0].replica =
            Replica { corruption: Some(corruption), ..Replica::unknown(CopyState::Corrupt) };
        assert_eq!(decided(&facts), expected, "{words}");
    }
}

#[test]
fn records_that_no_copy_has_seen_committed_are_doubtful() {
    let doubtful_from = |facts: &Facts| match facts.decide().2 {
        Loss::Unknown { from: 9, doubtful_from, .. } => doubtful_from,
        other => panic!("{other:?}"),
    };
    let mut facts = facts("s1:9 s1:4 l l l");
    assert_eq!(doubtful_from(&facts), None);
    facts.holders[0].replica.log.as_mut().unwrap().committed_end = 2;
    assert_eq!(doubtful_from(&facts), Some(4));
    facts.last_takeover = Some(Takeover { term: Term(100_001), replica: ReplicaId(3), forced: true });
    assert_eq!(doubtful_from(&facts), Some(0));
}

#[test]
fn a_former_disk_is_named_if_it_may_have_the_records() {
    let mut returned = facts("s1:5");
    returned.holders[0].has_former_disk = true;
    assert_eq!(returned.former_disks(), []);
    returned.last_takeover = Some(Takeover { term: Term(100_001), replica: ReplicaId(9), forced: true });
    assert_eq!(returned.former_disks(), [NodeId(1)]);
    assert_eq!(facts("r1:5 e").former_disks(), [NodeId(2)]);
}

#[test]
fn a_damaged_pair_needs_the_operator_also_while_it_moves() {
    let facts = Facts { is_moving_pair: true, ..facts("r1:0 s1:2 r1:1") };
    assert_eq!(decided(&facts), "0 step(s); node 2 continues; unknown from 2 on");
}

#[test]
fn two_damaged_voters_need_the_operator_even_if_the_metadata_has_a_third_replica() {
    let mut facts = facts("r1:0 r1:2");
    facts.holders.push(self::facts("d d e").holders.remove(2));
    assert_eq!(decided(&facts), "0 step(s); node 2 continues; unknown from 2 on");
}
