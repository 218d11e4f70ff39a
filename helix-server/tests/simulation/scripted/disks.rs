//! Disks that the cluster knows do not wait like blank ones.

use helix_platform::config::DiskReplacement;

use super::moves::{move_to, settle};
use super::{SETTLED, block_on, calm_cluster_of};
use crate::network::Place;
use crate::world::World;

/// The nodes of the partition, and their places.
const REPLICAS: [i32; 3] = [3, 4, 5];
const SURVIVOR: Place = 2;
const TESTED: Place = 3;
const REPLACED: Place = 4;

/// Whether the condition holds within 30 s. A blank disk asks a node that is down for 10 s.
pub(super) async fn soon(condition: impl Fn() -> bool) -> bool {
    for _ in 0..30_000 {
        if condition() {
            return true;
        }
        // No event says that. Simulated time costs nothing.
        tokio::time::sleep(SETTLED / 1000).await;
    }
    false
}

/// Starts a node, and returns whether it gets ready for clients.
pub(super) async fn starts(world: &mut World, place: Place) -> bool {
    world.machines[place].start();
    let endpoint = world.machines[place].endpoint();
    soon(|| endpoint.get().is_some()).await
}

/// Leaves the partition without a majority in the middle of a replacement, so a blank disk of `TESTED` waits.
async fn stall_a_replacement(world: &mut World) {
    world.machines[TESTED].kill_process();
    world.machines[REPLACED].lose_disk(false);
    assert!(starts(world, REPLACED).await);
    settle().await;
}

#[test]
fn a_former_stand_in_does_not_wait_like_a_blank_disk() {
    block_on(async {
        let mut world = calm_cluster_of(5, 0).await;
        move_to(&world, REPLICAS).await;
        world.machines[TESTED].lose_disk(true);
        assert!(starts(&mut world, TESTED).await, "the stand-in does not join");
        settle().await;
        assert!(world.machines[TESTED].return_disk());
        assert!(starts(&mut world, TESTED).await, "the first disk does not return");
        settle().await;
        stall_a_replacement(&mut world).await;
        assert!(world.machines[TESTED].return_disk());
        assert!(starts(&mut world, TESTED).await, "the former stand-in waits");
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn a_disk_that_registered_just_before_a_crash_stops_waiting() {
    block_on(async {
        let mut world = calm_cluster_of(5, 0).await;
        move_to(&world, REPLICAS).await;
        stall_a_replacement(&mut world).await;
        // The survivor misses the registration, so it keeps reporting the partition.
        for other in [0, 1, REPLACED] {
            world.network.cut(SURVIVOR, other);
            world.network.cut(other, SURVIVOR);
        }
        world.machines[TESTED].lose_disk(false);
        assert!(!starts(&mut world, TESTED).await, "a blank disk does not wait");

        let machine = &mut world.machines[TESTED];
        let disk = machine.disk().expect("it has started");
        machine.kill_process();
        machine.set_replace_disk(DiskReplacement::Now);
        machine.start();
        let nodes = world.nodes.services();
        assert!(soon(|| nodes.iter().any(|it| it.broker.image().broker_of_replica(disk).is_some())).await);
        // The leader has just applied the registration, and no metadata has reached the disk.
        machine.kill_process();
        machine.set_replace_disk(DiskReplacement::Wait);
        // If it reached more nodes than the leader, it would become the leader and tell the survivor.
        world.network.cut(TESTED, REPLACED);
        world.network.cut(REPLACED, TESTED);
        assert!(starts(&mut world, TESTED).await, "the registered disk waits");
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn a_deleted_replica_does_not_return_without_its_vote() {
    for after_ms in [20, 60, 200] {
        block_on(async {
            let mut world = super::calm_cluster(0).await;
            world.witness.keep_deleted_votes();
            // The checkpoint of this stop has the topic.
            super::moves::stop(&mut world.machines[2]).await;
            world.machines[2].start();
            settle().await;
            crate::clients::admin::delete(&world.nodes, super::TOPIC).await;
            tokio::time::sleep(std::time::Duration::from_millis(after_ms)).await;
            world.machines[2].lose_power();
            settle().await;
            world.machines[2].power_up();
            world.machines[2].start();
            settle().await;
            assert_eq!(world.witness.verdict(), None);
        });
    }
}
