//! Partitions that continue on one of two replicas. Sleeps and timeouts pass in simulated time.

use std::time::Duration;

use helix_wal::disk::Disk;
use tokio::time::{sleep, timeout};

use super::compaction::MARKED;
use super::disks::{soon, starts};
use super::moves::{move_to, settle, stop, throttle};
use super::{SETTLED, block_on, calm_plan, leader, partition, start, takes_records};
use crate::clients::admin::{self, ISR_SHRINK};
use crate::clients::{keyed, producer};
use crate::fleet::Fleet;
use crate::network::Place;
use crate::plan::{Plan, Shrinking, TOPIC};
use crate::process::Sickness;
use crate::witness::Path;
use crate::world::World;

/// The metadata keeps its majority without both replicas. Returns the leader and the follower.
pub(super) async fn pair() -> (World, Place, Place) {
    pair_in(Fleet::default()).await
}

pub(super) async fn pair_in(fleet: Fleet) -> (World, Place, Place) {
    let mut plan =
        Plan { fleet, shrinking: Shrinking::Main, synced: false, may_lose: false, ..calm_plan(5, 0) };
    plan.sizes.segment_bytes = 64 << 10;
    let world = start(plan).await;
    move_to(&world, [4, 5]).await;
    configure(&world, ISR_SHRINK, "true").await;
    let (first, _) = leader(&world).await;
    (world, first, 7 - first)
}

pub(super) async fn configure(world: &World, name: &'static str, value: &'static str) {
    admin::configure(&world.nodes, Some(TOPIC), &[(name, value)]).await;
    sleep(2 * SETTLED).await;
}

/// Whether this node acknowledges a record in time.
pub(super) async fn writes_within(world: &World, place: Place, limit: Duration) -> bool {
    let attempt = async || Some(takes_records(&world.nodes.connect(place)?).await);
    let written = async {
        while timeout(SETTLED, attempt()).await != Ok(Some(true)) {
            sleep(SETTLED / 20).await;
        }
    };
    timeout(limit, written).await.is_ok()
}

pub(super) async fn writes(world: &World, place: Place) -> bool {
    writes_within(world, place, 25 * SETTLED).await
}

pub(super) async fn assert_whole(world: &World) {
    assert!(soon(|| world.has_members(1).and(world.witness.agreement()).is_ok()).await);
    assert_eq!(world.witness.verdict(), None);
}

pub(super) fn lose_newest_segments(world: &World, place: Place, count: usize) {
    let [wal, _] = world.machines[place].disks();
    let mut names = wal.list().expect("the disk works");
    names.retain(|name| name.ends_with(".wal") && wal.contents(name).is_some_and(|it| it[0] != 0));
    names.sort();
    names.iter().rev().take(count).for_each(|name| wal.remove(name).expect("it exists"));
    world.witness.disk_damaged(place);
}

fn cycle_power(world: &mut World, place: Place) {
    world.machines[place].lose_power();
    world.machines[place].power_up();
    world.machines[place].start();
}

#[test]
fn writes_continue_through_a_rolling_restart() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        for (round, (stopped, other)) in (1..).zip([(second, first), (first, second)]) {
            world.machines[stopped].ask_to_stop();
            while world.machines[stopped].reap().await.is_none() {
                assert!(writes_within(&world, other, SETTLED).await);
            }
            assert!(writes_within(&world, other, SETTLED).await);
            assert_eq!(world.witness.seen().count(Path::ShrunkForStop), round);
            assert!(starts(&mut world, stopped).await);
            assert_whole(&world).await;
            sleep(SETTLED).await;
        }
    });
}

#[test]
fn a_topic_that_promises_two_copies_never_commits_with_one() {
    for (name, value) in [(ISR_SHRINK, "false"), ("min.insync.replicas", "2")] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            configure(&world, name, value).await;
            stop(&mut world.machines[second]).await;
            assert!(!writes(&world, first).await, "{name}");
            assert_eq!(world.has_members(1), Ok(()), "{name}");
        });
    }
}

#[test]
fn a_lone_replica_refuses_writes_once_the_setting_is_off() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        stop(&mut world.machines[second]).await;
        admin::configure(&world.nodes, Some(TOPIC), &[(ISR_SHRINK, "false")]).await;
        sleep(SETTLED / 5).await;
        assert!(!writes(&world, first).await);
        assert!(world.machines[first].warns_of("refuses writes to lone replicas"));
        world.machines[second].start();
        assert!(writes(&world, first).await);
        assert!(soon(|| !world.machines[first].warns_of("refuses writes to lone replicas")).await);
    });
}

#[test]
fn a_lone_replica_loses_nothing_with_its_power() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        stop(&mut world.machines[second]).await;
        for _ in 0..3 {
            assert!(writes(&world, first).await);
            cycle_power(&mut world, first);
        }
        world.machines[second].start();
        assert_whole(&world).await;
        assert_eq!(world.witness.seen().count(Path::UncleanRecovery), 0);
    });
}

#[test]
fn a_replica_that_restarts_during_a_slow_move_rejoins_the_isr() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        for _ in 0..100 {
            assert!(writes(&world, first).await);
        }
        throttle(&world, "100").await;
        move_to(&world, [first as i32 + 1, 1]).await;
        stop(&mut world.machines[second]).await;
        assert!(starts(&mut world, second).await);
        settle().await;
        stop(&mut world.machines[first]).await;
        assert!(writes(&world, second).await && world.is_still().is_err());
        world.machines[first].start();
        throttle(&world, "10000000").await;
        assert_whole(&world).await;
    });
}

/// Lets a lone replica write, and takes its disk or its newest segments. Then only force continues.
async fn lose_lone_records(mut world: World, lone: Place, other: Place, lost_segments: Option<usize>) {
    for _ in 0..100 {
        assert!(writes(&world, lone).await);
    }
    sleep(2 * SETTLED).await;
    world.machines[lone].kill_process();
    if let Some(count) = lost_segments {
        lose_newest_segments(&world, lone, count);
        assert!(!starts(&mut world, lone).await && world.machines[lone].reap().await.is_some());
        world.machines[lone].disks()[1].create("accept-loss", 0).expect("the disk works");
    } else {
        world.machines[lone].lose_disk(false);
    }
    // The second start finds nothing missing.
    for _ in 0..2 {
        world.machines[lone].kill_process();
        world.machines.iter_mut().for_each(|it| it.start());
        assert!(!writes(&world, lone).await && !writes_within(&world, other, SETTLED).await);
    }
    for place in [other, lone] {
        world.machines[place].force(TOPIC);
        settle().await;
    }
    leader(&world).await;
    assert_whole(&world).await;
    assert_eq!(world.witness.seen().count(Path::ForcedTakeover), 1);
}

#[test]
fn records_that_are_lost_during_a_stop_need_the_operator() {
    for lost_segments in [None, Some(1), Some(usize::MAX)] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            stop(&mut world.machines[second]).await;
            lose_lone_records(world, first, second, lost_segments).await;
        });
    }
}

#[test]
fn records_after_damage_in_a_lone_log_are_kept_in_a_file() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        stop(&mut world.machines[second]).await;
        let (_, node) = leader(&world).await;
        for value in ["an early value", MARKED, "a late value", "the last value"] {
            let batch = keyed::batch(vec![(None, Some(value.into()))], keyed::PAST_MS);
            assert_eq!(producer::write(&node, &partition(), batch).await, Some(0));
        }
        sleep(2 * SETTLED).await;
        world.machines[first].kill_process();
        world.machines[first].damage_bytes(MARKED.as_bytes());
        world.machines.iter_mut().for_each(|it| it.start());
        assert!(!writes(&world, first).await);
        let [file] = &world.machines[first].diverged_files()[..] else { panic!("not one file") };
        assert_eq!(["early", "a late", "the last"].map(|it| file.contains(it)), [false, true, true]);
        // Each time another node may answer, also one without a replica.
        for _ in 0..20 {
            assert!(world.nodes.connect_to_leader(TOPIC, 0).await.is_none());
        }
        world.machines[first].force(TOPIC);
        assert!(writes(&world, first).await);
        assert_whole(&world).await;
    });
}

#[test]
fn a_damaged_lone_log_waits_for_a_partner_that_is_leaving() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        let (_, node) = leader(&world).await;
        let batch = keyed::batch(vec![(None, Some(MARKED.into()))], keyed::PAST_MS);
        assert_eq!(producer::write(&node, &partition(), batch).await, Some(0));
        sleep(SETTLED).await;
        stop(&mut world.machines[second]).await;
        assert!(writes(&world, first).await);
        stop(&mut world.machines[0]).await;
        move_to(&world, [first as i32 + 1, 1]).await;
        world.machines[first].kill_process();
        world.machines[first].damage_bytes(MARKED.as_bytes());
        world.machines[0].start();
        world.machines[first].start();
        sleep(30 * SETTLED).await;
        assert_eq!(world.machines[first].diverged_files(), [""; 0]);
        world.machines[second].start();
        assert!(writes(&world, first).await);
        assert_whole(&world).await;
    });
}

fn cut(world: &World, one: Place, others: impl IntoIterator<Item = Place>) {
    for other in others.into_iter().filter(|other| *other != one) {
        world.network.cut(one, other);
        world.network.cut(other, one);
    }
}

#[test]
fn either_replica_continues_after_the_other_is_killed_or_cut_off() {
    for (hits_leader, is_cut) in [(true, false), (false, false), (true, true), (false, true)] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            let (failed, other) = if hits_leader { (first, second) } else { (second, first) };
            if is_cut {
                cut(&world, failed, 0..5);
            } else {
                world.machines[failed].kill_process();
            }
            assert!(writes_within(&world, other, 5 * SETTLED).await, "{hits_leader} {is_cut}");
            world.network.heal();
            world.machines[failed].start();
            assert_whole(&world).await;
        });
    }
}

#[test]
fn either_replica_continues_beside_a_sick_one() {
    for sickness in [Sickness::HungDisk, Sickness::HungSyncs, Sickness::FullDisk] {
        for hits_leader in [true, false] {
            block_on(async {
                let (mut world, first, second) = pair().await;
                let (sick, other) = if hits_leader { (first, second) } else { (second, first) };
                // Messages then overtake its syncs.
                world.machines[other].set_slow_disk(50);
                world.machines[sick].set_sickness(Some(sickness));
                writes_within(&world, first, SETTLED).await;
                sleep(sickness.limit()).await;
                assert!(writes_within(&world, other, 4 * SETTLED).await, "{sickness:?} {hits_leader}");
                world.machines[sick].set_sickness(None);
                assert_whole(&world).await;
                assert_eq!(world.witness.seen().count(Path::ShrunkByVote), 1);
            });
        }
    }
}

#[test]
fn only_one_continues_when_the_link_between_them_is_cut() {
    block_on(async {
        let (world, first, second) = pair().await;
        for round in 1..=3 {
            cut(&world, first, [second]);
            sleep(5 * SETTLED).await;
            assert_ne!(
                writes_within(&world, first, SETTLED).await,
                writes_within(&world, second, SETTLED).await
            );
            world.network.heal();
            assert_whole(&world).await;
            assert_eq!(world.witness.seen().count(Path::ShrunkByVote), round);
        }
    });
}

#[test]
fn a_replica_that_has_left_the_isr_waits_for_the_other() {
    for is_planned in [true, false] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            if is_planned {
                stop(&mut world.machines[second]).await;
            }
            world.machines[second].kill_process();
            assert!(writes(&world, first).await);
            world.machines[first].kill_process();
            world.machines[second].start();
            assert!(!writes(&world, second).await, "{is_planned}");
            world.machines[first].start();
            assert_whole(&world).await;
        });
    }
}

#[test]
fn a_replica_that_has_lost_power_waits_for_the_other() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        world.machines[first].kill_process();
        cycle_power(&mut world, second);
        assert!(!writes(&world, second).await);
        world.machines[first].start();
        leader(&world).await;
        assert_whole(&world).await;
    });
}

#[test]
fn records_that_are_lost_during_a_failure_need_the_operator() {
    for lost_segments in [None, Some(1), Some(usize::MAX)] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            world.machines[second].kill_process();
            lose_lone_records(world, first, second, lost_segments).await;
        });
    }
}

#[test]
fn a_stale_replica_does_not_take_over_after_the_setting_is_off() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        world.machines[second].kill_process();
        assert!(writes(&world, first).await);
        configure(&world, ISR_SHRINK, "false").await;
        world.machines[first].lose_disk(false);
        world.machines.iter_mut().for_each(|it| it.start());
        assert!(!writes(&world, second).await);
        assert_eq!(world.witness.verdict(), None);
    });
}
