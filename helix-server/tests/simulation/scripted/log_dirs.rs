//! Nodes with several log directories. Sleeps pass in simulated time.

use tokio::time::{sleep, timeout};

use super::disks::{soon, starts};
use super::moves::{settle, stop};
use super::{SETTLED, block_on, calm_plan, leader, partition, start, takes_records};
use crate::clients::ledger::{Ledger, Partition};
use crate::clients::{admin, dir_mover, producer};
use crate::fleet::dir_path;
use crate::machine::dirs::DirFault;
use crate::network::Place;
use crate::plan::{Plan, TOPIC};
use crate::witness::Path;
use crate::world::World;

/// Each node has the partition in the second of its two directories. Returns the leader.
pub(super) async fn cluster(heals: bool) -> (World, Place) {
    // Two directories may fail then, and only syncs promise that nothing is lost.
    let mut plan = Plan { synced: heals, may_lose: false, ..calm_plan(3, 0) };
    (plan.fleet.dirs, plan.fleet.heal_after_ms, plan.sizes.segment_bytes) =
        (vec![2; 3], heals.then_some(4000), 64 << 10);
    let world = start(plan).await;
    for place in 0..3 {
        put(&world, place, &partition(), 1).await;
    }
    let place = write(&world, 5).await;
    (world, place)
}

pub(super) async fn write(world: &World, count: usize) -> Place {
    let (place, node) = leader(world).await;
    for _ in 0..count {
        assert!(takes_records(&node).await);
    }
    place
}

/// `None` if the replica is offline.
pub(super) async fn dir_of(world: &World, place: Place, partition: &Partition) -> Option<String> {
    loop {
        if let Some(all) = dir_mover::describe(&world.nodes.connect(place).expect("it serves")).await {
            return all.into_iter().find(|it| it.0 == *partition && !it.2).map(|it| it.1);
        }
    }
}

async fn ask(world: &World, place: Place, partition: &Partition, dir: usize) {
    while dir_mover::alter(&world.nodes.connect(place).expect("it serves"), partition, dir)
        .await
        .inspect(|code| assert_eq!(*code, 0))
        .is_none()
    {}
}

pub(super) async fn put(world: &World, place: Place, partition: &Partition, dir: usize) {
    ask(world, place, partition, dir).await;
    sleep(2 * SETTLED).await;
    assert_eq!(dir_of(world, place, partition).await, Some(dir_path(dir)));
}

pub(super) async fn repair(mut world: World) {
    for machine in &mut world.machines {
        machine.repair_dirs();
        machine.power_up();
        machine.start();
    }
    settle().await;
    write(&world, 1).await;
    assert!(soon(|| world.witness.agreement().is_ok()).await);
    assert_eq!(world.witness.verdict(), None);
}

#[test]
fn a_node_keeps_its_other_partitions_when_a_disk_fails() {
    for fault in [DirFault::Unplugged, DirFault::FailedSyncs, DirFault::Hung, DirFault::Missing] {
        block_on(async {
            let (mut world, place) = cluster(false).await;
            let other = Partition { topic: "other".to_owned(), number: 0 };
            admin::create(&world.nodes, &Ledger::new(world.witness.clone()), &other.topic, 1, 3).await;
            sleep(SETTLED).await;
            put(&world, place, &other, 0).await;
            world.harm_dir(place, 1, fault);
            assert!(starts(&mut world, place).await);
            leader(&world).await;
            sleep(20 * SETTLED).await;
            assert_eq!(dir_of(&world, place, &partition()).await, None, "{fault:?}");
            assert_ne!(write(&world, 3).await, place);
            // The other partition needs this node for its majority.
            stop(&mut world.machines[(place + 1) % 3]).await;
            let attempt = async || {
                producer::write_plain(&world.nodes.connect_to_leader(&other.topic, 0).await?, &other).await
            };
            timeout(10 * SETTLED, async {
                while attempt().await != Some(0) {
                    sleep(SETTLED / 10).await;
                }
            })
            .await
            .expect("it takes records");
            repair(world).await;
        });
    }
}

#[test]
fn an_older_copy_stays_offline() {
    block_on(async {
        let (mut world, place) = cluster(false).await;
        stop(&mut world.machines[place]).await;
        assert!(starts(&mut world, place).await);
        write(&world, 5).await;
        world.harm_dir(place, 1, DirFault::Older);
        assert!(starts(&mut world, place).await);
        settle().await;
        assert_eq!(dir_of(&world, place, &partition()).await, None);
        repair(world).await;
    });
}

#[test]
fn a_directory_that_was_mounted_again_is_recovering() {
    block_on(async {
        let (mut world, place) = cluster(false).await;
        world.harm_dir(place, 1, DirFault::Remounted);
        assert!(starts(&mut world, place).await);
        assert!(soon(|| world.witness.seen().count(Path::Recovering) == 1).await);
        repair(world).await;
    });
}

#[test]
fn a_lost_replica_is_filled_again_despite_a_crash() {
    for fault in [DirFault::Unplugged, DirFault::Lost] {
        block_on(async {
            let (mut world, place) = cluster(true).await;
            world.harm_dir(place, 1, fault);
            world.machines[place].start();
            let refilled = soon(|| world.witness.seen().count(Path::Refilled) == 1);
            if fault == DirFault::Unplugged {
                leader(&world).await;
            }
            assert!(refilled.await, "{fault:?}");
            world.machines[place].kill_process();
            assert!(starts(&mut world, place).await);
            settle().await;
            assert_eq!(world.witness.agreement(), Ok(()));
            repair(world).await;
        });
    }
}

#[test]
fn a_replica_that_the_majority_needs_is_not_emptied_and_its_leader_resigns() {
    block_on(async {
        let (mut world, place) = cluster(true).await;
        let [first, second] = [1, 2].map(|it| (place + it) % 3);
        world.harm_dir(first, 1, DirFault::Missing);
        assert!(starts(&mut world, first).await);
        // It asks a moment later, while the leader has yet to resign.
        sleep(4 * SETTLED).await;
        world.harm_dir(second, 1, DirFault::Missing);
        assert!(starts(&mut world, second).await);
        sleep(30 * SETTLED).await;
        assert_eq!(world.witness.seen().count(Path::Refilled), 0);
        // A request that waited for its timeout would hold up those for other topics.
        let node = world.nodes.connect(place).expect("it serves");
        assert_eq!(timeout(SETTLED, takes_records(&node)).await, Ok(false));
        repair(world).await;
    });
}

#[test]
fn a_move_takes_uncommitted_entries_and_survives_a_power_loss() {
    block_on(async {
        let (mut world, place) = cluster(false).await;
        let (moves, node) = (world.witness.seen().count(Path::MovedBetweenDirs), leader(&world).await.1);
        (1..3).for_each(|it| world.network.slow_down((place + it) % 3, place, SETTLED / 5));
        let writer = tokio::spawn(async move {
            loop {
                tokio::join!(timeout(SETTLED / 20, takes_records(&node)), sleep(SETTLED / 20)).0.ok();
            }
        });
        sleep(SETTLED).await;
        ask(&world, place, &partition(), 0).await;
        assert!(soon(|| world.witness.seen().count(Path::MovedBetweenDirs) > moves).await);
        world.machines[place].lose_power();
        writer.abort();
        world.network.heal();
        repair(world).await;
    });
}

#[test]
fn an_empty_replica_is_listed_throughout_its_move() {
    block_on(async {
        let (world, place) = cluster(false).await;
        let empty = Partition { topic: "empty".to_owned(), number: 0 };
        admin::create(&world.nodes, &Ledger::new(world.witness.clone()), &empty.topic, 1, 3).await;
        sleep(SETTLED).await;
        put(&world, place, &empty, 0).await;
        world.machines[place].set_slow_disk(20);
        ask(&world, place, &empty, 1).await;
        let moved = async {
            while dir_of(&world, place, &empty).await.expect("it is listed") != dir_path(1) {
                sleep(SETTLED / 1000).await;
            }
        };
        timeout(20 * SETTLED, moved).await.expect("it moves");
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn replicas_leave_a_disk_that_fills_up() {
    block_on(async {
        let (world, place) = cluster(false).await;
        world.machines[place].fill_dir(1, 500_000);
        settle().await;
        assert_eq!(dir_of(&world, place, &partition()).await, Some(dir_path(0)));
        repair(world).await;
    });
}

#[test]
fn a_log_is_deleted_only_after_the_checkpoint_of_its_deletion() {
    block_on(async {
        let (mut world, place) = cluster(false).await;
        stop(&mut world.machines[place]).await;
        assert!(starts(&mut world, place).await);
        world.witness.keep_deleted_votes();
        admin::delete(&world.nodes, TOPIC).await;
        sleep(SETTLED).await;
        world.machines[place].kill_process();
        (1..3).for_each(|it| world.machines[(place + it) % 3].kill_process());
        world.machines[place].start();
        settle().await;
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn a_hung_directory_does_not_spoil_the_stop() {
    block_on(async {
        let (mut world, place) = cluster(false).await;
        world.plan.fleet.waits_for_dirs = true;
        world.add_dir(place);
        stop(&mut world.machines[place]).await;
        assert!(starts(&mut world, place).await);
        settle().await;
        world.harm_dir(place, 1, DirFault::Hung);
        stop(&mut world.machines[place]).await;
        assert!(world.machines[place].state().is_some_and(|it| it.clean));
        repair(world).await;
    });
}
