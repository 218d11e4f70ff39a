//! Corrupt records that no replica has intact. Sleeps pass in simulated time.

use super::compaction::MARKED;
use super::disks::starts;
use super::moves::{move_to, settle, stop};
use super::pairs::{assert_whole, writes};
use super::{SETTLED, block_on, calm_plan, leader, readable, start, write_values};
use crate::clients::damaged;
use crate::plan::{Plan, TOPIC};
use crate::world::World;

const VALUES: [&str; 3] = ["an early value", MARKED, "a late value"];
const LAST: &str = "the last value";

async fn cluster<const N: usize>(replicas: [i32; N]) -> World {
    let mut plan = Plan { synced: true, may_lose: false, ..calm_plan(3, 0) };
    plan.sizes.segment_bytes = 64 << 10;
    let world = start(plan).await;
    move_to(&world, replicas).await;
    write_values(&world, &VALUES).await;
    world
}

#[test]
fn an_only_replica_gives_up_one_entry_once_the_operator_agrees() {
    block_on(async {
        let mut world = cluster([1]).await;
        world.machines[0].kill_process();
        world.machines[0].damage_bytes(MARKED.as_bytes());
        world.machines[0].start();
        assert!(!writes(&world, 0).await);
        world.machines[0].force(TOPIC);
        assert_eq!(readable(&world, VALUES).await, [true, false, true]);
        world.machines[0].kill_process();
        assert!(starts(&mut world, 0).await);
        move_to(&world, [2]).await;
        assert_eq!(readable(&world, VALUES).await, [true, false, true]);
        assert_whole(&world).await;
    });
}

#[test]
fn an_older_entry_is_dropped_only_when_every_replica_lacks_it() {
    block_on(async {
        let mut world = cluster([1, 2, 3]).await;
        for machine in &mut world.machines[..3] {
            stop(machine).await;
            machine.damage_bytes(MARKED.as_bytes());
        }
        world.machines[0].start();
        for (place, is_dropped) in [(1, false), (2, true)] {
            assert!(starts(&mut world, place).await);
            settle().await;
            damaged::drop_all(world.nodes.clone(), TOPIC.to_owned()).await;
            assert_eq!(readable(&world, VALUES).await, [true, false, is_dropped]);
        }
        // The next leader finds its own damage when it is read, and then copies the substitute.
        let (former, _) = leader(&world).await;
        stop(&mut world.machines[former]).await;
        assert_eq!(readable(&world, VALUES).await, [true, false, false]);
        assert!(starts(&mut world, former).await);
        tokio::time::sleep(20 * SETTLED).await;
        assert_eq!(readable(&world, VALUES).await, [true, false, true]);
        assert_whole(&world).await;
    });
}

/// So many bytes are wrong in the header of the only replica's last entry.
async fn with_corrupt_last_header(bytes: u64) -> World {
    let mut world = cluster([1]).await;
    write_values(&world, &[LAST]).await;
    world.machines[0].kill_process();
    world.machines[0].damage_header(LAST.as_bytes(), bytes);
    assert!(starts(&mut world, 0).await);
    world
}

#[test]
fn one_wrong_byte_in_the_last_header_costs_nothing() {
    block_on(async {
        let world = with_corrupt_last_header(1).await;
        assert_eq!(readable(&world, [MARKED, LAST]).await, [true; 2]);
        assert_whole(&world).await;
    });
}

#[test]
fn an_only_replica_whose_end_is_destroyed_waits_for_the_operator() {
    block_on(async {
        let mut world = with_corrupt_last_header(40).await;
        for _ in 0..2 {
            assert!(!writes(&world, 0).await);
            assert!(world.machines[0].warns_of("has damaged records"));
            stop(&mut world.machines[0]).await;
            assert!(starts(&mut world, 0).await);
        }
        world.machines[0].force(TOPIC);
        assert_eq!(readable(&world, [MARKED, LAST]).await, [true, false]);
        world.machines[0].kill_process();
        assert!(starts(&mut world, 0).await);
        assert!(writes(&world, 0).await);
        assert!(!world.machines[0].warns_of("has damaged records"));
    });
}

#[test]
fn a_log_that_is_cut_without_a_leader_saves_its_later_records() {
    block_on(async {
        let mut world = cluster([1, 2, 3]).await;
        for machine in &mut world.machines {
            machine.kill_process();
            machine.damage_bytes(MARKED.as_bytes());
        }
        world.machines.iter_mut().for_each(|machine| machine.start());
        assert_eq!(readable(&world, VALUES).await, [true, false, false]);
        let files = Vec::from_iter(world.machines.iter().flat_map(|machine| machine.diverged_files()));
        assert!(files.concat().contains(VALUES[2]), "{files:?}");
    });
}
