use std::sync::Arc;

use helix_platform::ops::conditions::Fitness::{
    self, Demoted, Fit, Full, Recovered, Slow, Stalled, Unreadable,
};
use helix_raft::{
    BallotCount, CommittedMembership, GroupId, Index, Membership, ReplicaId, ReplicaProgress, Role, Status,
    Term,
};

use super::stop::Effect;
use super::{PeerSnapshot, Reach, is_live, is_spare};
use crate::cluster::health::{HealthView, Impaired, NodeHealth};

const ME: ReplicaId = ReplicaId(1);
const SECOND: ReplicaId = ReplicaId(2);
const THIRD: ReplicaId = ReplicaId(3);
const GROUP: GroupId = GroupId(9);
const END: Index = Index(10);

/// Live nodes with the disks 1, 2 and so on.
fn health(nodes: &[Fitness]) -> HealthView {
    let node = |fitness| NodeHealth { fitness, can_take_over: true, stalled_for: None };
    let nodes = (1..).map(ReplicaId).zip(nodes.iter().copied().map(node)).collect();
    HealthView { nodes, ..HealthView::default() }
}

pub(crate) fn snapshot(nodes: &[Fitness]) -> PeerSnapshot {
    PeerSnapshot::new(ME, Arc::new(health(nodes)), Reach::default())
}

/// Three fit nodes, but the second one has the group in an offline directory.
fn with_offline_replica() -> PeerSnapshot {
    let mut health = health(&[Fit; 3]);
    health.impaired.insert(SECOND, Arc::new(Impaired { offline: [GROUP].into(), ..Impaired::default() }));
    PeerSnapshot::new(ME, Arc::new(health), Reach::default())
}

pub(crate) fn follower(replica: ReplicaId) -> ReplicaProgress {
    ReplicaProgress {
        replica,
        matched: END,
        replicating: true,
        lagging_ticks: 0,
        caught_up: Some(true),
        heard: true,
        recovering: false,
    }
}

pub(crate) fn leading(followers: &[ReplicaProgress]) -> Status {
    let voters = [ME].into_iter().chain(followers.iter().map(|it| it.replica));
    let membership = Membership::of_voters(Vec::from_iter(voters));
    Status {
        role: Role::Leader,
        term: Term(1),
        leader: Some(ME),
        commit: END,
        applied: END,
        start_index: Index::ZERO,
        last_index: END,
        stored_index: END,
        leader_ready: true,
        quorum_contact: true,
        recovering: false,
        may_campaign: true,
        ballots: BallotCount::default(),
        transferring_to: None,
        progress: followers.to_vec(),
        committed_membership: CommittedMembership { index: Index::ZERO, membership: membership.clone() },
        membership,
    }
}

#[test]
fn a_leadership_moves_to_a_fitter_replica_only_if_that_helps() {
    let status = leading(&[follower(SECOND), follower(THIRD)]);
    for (nodes, fitter, last) in [
        ([Fit, Fit, Slow], None, Some(SECOND)),
        ([Recovered, Fit, Slow], None, Some(SECOND)),
        ([Demoted, Slow, Fit], Some(THIRD), Some(THIRD)),
        ([Full, Recovered, Fit], Some(THIRD), Some(THIRD)),
        // Every majority needs a full disk.
        ([Full, Fit, Full], None, Some(SECOND)),
        ([Fit, Stalled, Stalled], None, None),
    ] {
        let peers = snapshot(&nodes);
        assert_eq!(peers.fitter_successor(GROUP, &status), fitter, "{nodes:?}");
        assert_eq!(peers.last_successor(GROUP, &status), last, "{nodes:?}");
    }
    assert_eq!(with_offline_replica().last_successor(GROUP, &leading(&[follower(SECOND)])), None);
}

#[test]
fn an_operator_cannot_choose_a_leader_that_is_sicker_than_this_node() {
    let may_lead = |nodes: [Fitness; 2]| snapshot(&nodes).may_lead(SECOND);
    let cases = [[Fit, Recovered], [Slow, Slow], [Fit, Demoted], [Slow, Full]];
    assert_eq!(cases.map(may_lead), [true, true, false, false]);
}

#[test]
fn only_a_sound_follower_that_is_heard_counts() {
    let sound = follower(THIRD);
    let (silent, recovering) =
        (ReplicaProgress { heard: false, ..sound }, ReplicaProgress { recovering: true, ..sound });
    let lagging = ReplicaProgress { matched: Index(3), lagging_ticks: 6, ..sound };
    for (third, counts, has_all) in
        [(sound, true, true), (silent, false, false), (recovering, false, false), (lagging, true, false)]
    {
        let status = leading(&[follower(SECOND), third]);
        assert!(is_live(&status, ME));
        assert_eq!(is_live(&status, THIRD), counts, "{third:?}");
        assert_eq!(is_spare(&status, ME, SECOND), has_all, "{third:?}");
        assert_eq!(snapshot(&[Fit; 3]).stays_in_sync(GROUP, &third, 5), has_all, "{third:?}");
    }
    assert!(!with_offline_replica().stays_in_sync(GROUP, &follower(SECOND), 5));
}

#[test]
fn a_full_disk_is_left_behind_unless_its_group_needs_it() {
    let members = Membership::of_voters(vec![ME, SECOND, THIRD]);
    for (nodes, is_needed, is_left) in [
        (&[Fit, Fit, Fit][..], false, false),
        (&[Fit, Full, Fit], false, true),
        (&[Fit, Full, Full], true, false),
        (&[Fit, Full], true, false),
    ] {
        let peers = snapshot(nodes);
        assert_eq!(peers.needs_full_disk(GROUP, &members), is_needed, "{nodes:?}");
        assert_eq!(peers.is_left_behind(GROUP, SECOND, || is_needed), is_left, "{nodes:?}");
    }
}

#[test]
fn a_node_that_stores_nothing_counts_only_if_this_one_is_no_better() {
    let counts = |nodes: [Fitness; 2]| snapshot(&nodes).counts_without_me(SECOND);
    let cases = [[Fit, Slow], [Full, Full], [Fit, Full], [Full, Stalled]];
    assert_eq!(cases.map(counts), [true, true, false, false]);
}

#[test]
fn a_pair_continues_on_the_healthier_replica() {
    for (nodes, is_held_up, can_continue) in [
        (&[Fit, Fit][..], false, true),
        (&[Fit, Demoted], false, true),
        (&[Fit], true, true),
        (&[Fit, Slow], true, true),
        (&[Slow, Slow], false, true),
        (&[Full], true, false),
    ] {
        let peers = snapshot(nodes);
        assert_eq!(peers.holds_up_pair(GROUP, SECOND), is_held_up, "{nodes:?}");
        assert_eq!(peers.may_rejoin(GROUP, SECOND), !is_held_up, "{nodes:?}");
        assert_eq!(peers.can_continue_alone(GROUP), can_continue, "{nodes:?}");
    }
    let peers = with_offline_replica();
    assert!(peers.holds_up_pair(GROUP, SECOND) && !peers.has_failed(SECOND));
    assert!(!peers.can_outlast_me(GROUP, SECOND) && peers.can_outlast_me(GroupId(1), SECOND));
}

#[test]
fn a_replica_that_cannot_read_or_write_never_becomes_the_only_one() {
    for (fitness, serves) in [(Fit, true), (Slow, true), (Unreadable, false), (Full, false), (Stalled, false)]
    {
        let partner_stops = Reach { stopping: [SECOND].into(), ..Reach::default() };
        let own = PeerSnapshot::new(ME, Arc::new(health(&[fitness, Fit])), partner_stops);
        assert_eq!([own.can_continue_alone(GROUP), own.outlasts(GROUP, SECOND)], [serves; 2], "{fitness:?}");
        let other = snapshot(&[Fit, fitness]);
        assert_eq!(other.can_outlast_me(GROUP, SECOND), serves, "{fitness:?}");
        let effects = [other, snapshot(&[fitness; 2])].map(|it| it.effect_of_leaving_to(GROUP, SECOND));
        let expected = if serves { [Effect::Continues; 2] } else { [Effect::Stops, Effect::Pauses] };
        assert_eq!(effects, expected, "{fitness:?}");
    }
}

#[test]
fn a_partner_that_stops_or_flaps_stays_out() {
    let with = |reach| PeerSnapshot::new(ME, Arc::new(health(&[Fit; 2])), reach);
    let unreachable = with(Reach { unreachable: [SECOND].into(), ..Reach::default() });
    let returned = with(Reach { just_returned: [SECOND].into(), ..Reach::default() });
    let stopping = with(Reach { stopping: [SECOND].into(), ..Reach::default() });
    let both_stop = with(Reach { stopping: [ME, SECOND].into(), ..Reach::default() });
    let all = [&unreachable, &returned, &stopping, &both_stop];
    assert_eq!(all.map(|peers| peers.may_rejoin(GROUP, SECOND)), [false; 4]);
    assert_eq!(all.map(|peers| peers.has_failed(SECOND)), [true, false, false, false]);
    assert_eq!(all.map(|peers| peers.outlasts(GROUP, SECOND)), [false, false, true, false]);
    assert!(!both_stop.can_outlast_me(GROUP, SECOND));
}

#[test]
fn a_slow_partner_rejoins_an_unreadable_leader_but_a_full_one_never_does() {
    let cases = [[Unreadable, Slow], [Fit, Slow], [Unreadable, Full], [Full, Full]];
    assert_eq!(cases.map(|nodes| snapshot(&nodes).may_rejoin(GROUP, SECOND)), [true, false, false, false]);
}
