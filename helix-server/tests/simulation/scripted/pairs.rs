//! Partitions that continue on one of two replicas. Sleeps and timeouts pass in simulated time.

use std::time::Duration;

use helix_wal::disk::Disk;
use tokio::time::{sleep, timeout};

use super::disks::{soon, starts};
use super::moves::{move_to, settle, stop, throttle};
use super::{SETTLED, block_on, calm_plan, leader, start, takes_records};
use crate::clients::admin::{self, ISR_SHRINK};
use crate::network::Place;
use crate::plan::{Plan, Shrinking, TOPIC};
use crate::witness::Path;
use crate::world::World;

/// The metadata keeps its majority without both replicas. Returns the leader and the follower.
async fn pair() -> (World, Place, Place) {
    let mut plan = Plan { shrinking: Shrinking::Main, synced: false, may_lose: false, ..calm_plan(5, 0) };
    plan.sizes.segment_bytes = 64 << 10;
    let world = start(plan).await;
    move_to(&world, [4, 5]).await;
    configure(&world, ISR_SHRINK, "true").await;
    let (first, _) = leader(&world).await;
    (world, first, 7 - first)
}

async fn configure(world: &World, name: &'static str, value: &'static str) {
    admin::configure(&world.nodes, Some(TOPIC), &[(name, value)]).await;
    sleep(2 * SETTLED).await;
}

/// Whether this node acknowledges a record in time.
async fn writes_within(world: &World, place: Place, limit: Duration) -> bool {
    let attempt = async || Some(takes_records(&world.nodes.connect(place)?).await);
    let written = async {
        while timeout(SETTLED, attempt()).await != Ok(Some(true)) {
            sleep(SETTLED / 20).await;
        }
    };
    timeout(limit, written).await.is_ok()
}

async fn writes(world: &World, place: Place) -> bool {
    writes_within(world, place, 25 * SETTLED).await
}

async fn assert_whole(world: &World) {
    assert!(soon(|| world.has_members(1).and(world.witness.agreement()).is_ok()).await);
    assert_eq!(world.witness.verdict(), None);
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
        configure(&world, ISR_SHRINK, "false").await;
        assert!(!writes(&world, first).await);
        world.machines[second].start();
        assert!(writes(&world, first).await);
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
        let [wal, _] = world.machines[lone].disks();
        let mut names = wal.list().expect("the disk works");
        names.retain(|name| name.ends_with(".wal") && wal.contents(name).is_some_and(|it| it[0] != 0));
        names.sort();
        names.iter().rev().take(count).for_each(|name| wal.remove(name).expect("it exists"));
        world.witness.disk_damaged(lone);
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
