//! Moves that meet old metadata, and blank disks.

use helix_platform::ids::NodeId;

use super::{SETTLED, block_on, calm_cluster_of, leader, takes_records};
use crate::clients::{admin, mover};
use crate::machine::Machine;
use crate::plan::TOPIC;
use crate::witness::Path;
use crate::world::World;

pub(super) async fn settle() {
    tokio::time::sleep(10 * SETTLED).await;
}

/// A clean stop writes a checkpoint of the metadata.
pub(super) async fn stop(machine: &mut Machine) {
    machine.ask_to_stop();
    settle().await;
    machine.reap().await.expect("it has stopped");
}

pub(super) async fn move_to<const N: usize>(world: &World, nodes: [i32; N]) {
    while !mover::reassign(&world.nodes, &(TOPIC.to_owned(), 0), Some(&nodes)).await {}
    settle().await;
}

pub(super) async fn throttle(world: &World, bytes_per_s: &'static str) {
    admin::configure(&world.nodes, None, &[("helix.move.bytes.per.second", bytes_per_s)]).await;
}

/// Starts a node with a blank disk, and returns as soon as that has taken the place of the old one.
async fn replace_disk(world: &mut World, node: u8) -> bool {
    let place = usize::from(node) - 1;
    world.machines[place].lose_disk(false);
    world.machines[place].start();
    for _ in 0..10_000 {
        // No event says that. Simulated time costs nothing.
        tokio::time::sleep(SETTLED / 1000).await;
        let image = world.nodes.services()[0].broker.image();
        if image.broker(NodeId(node.into())).map(|broker| broker.replica) == world.machines[place].disk() {
            return true;
        }
    }
    false
}

#[test]
fn a_blank_disk_does_not_wait_for_its_lost_predecessor_to_catch_up() {
    block_on(async {
        let mut world = calm_cluster_of(3, 0).await;
        assert!(replace_disk(&mut world, 3).await);
        assert!(replace_disk(&mut world, 3).await);
        settle().await;
        assert_eq!((world.is_still(), world.witness.verdict()), (Ok(()), None));
    });
}

#[test]
fn a_blank_disk_does_not_wait_for_a_move_that_copies_old_members() {
    block_on(async {
        let mut world = calm_cluster_of(5, 0).await;
        move_to(&world, [1, 2, 4]).await;
        move_to(&world, [1, 2, 3]).await;
        let (_, node) = leader(&world).await;
        for _ in 0..100 {
            assert!(takes_records(&node).await);
        }
        assert!(replace_disk(&mut world, 3).await);
        settle().await;
        throttle(&world, "2000").await;
        // Node 5 is in the middle of the records, where the lost disk of node 3 is still a voter.
        move_to(&world, [1, 2, 5]).await;
        assert!(replace_disk(&mut world, 2).await);
        assert!(!world.nodes.services()[0].broker.image().moves().is_empty(), "the move has already ended");
    });
}

#[test]
fn a_leader_with_old_metadata_does_not_undo_a_move() {
    block_on(async {
        let mut world = calm_cluster_of(5, 0).await;
        move_to(&world, [1, 2, 3]).await;
        stop(&mut world.machines[0]).await;
        move_to(&world, [1, 2, 4]).await;
        let changes = world.witness.seen().count(Path::MembershipChanged);
        // Node 1 gets the partition's log from node 2, but the metadata has no leader.
        world.machines[2..].iter_mut().for_each(|machine| machine.kill_process());
        world.machines[0].start();
        settle().await;
        let elections = world.witness.seen().count(Path::Election);
        stop(&mut world.machines[1]).await;
        world.machines[1].start();
        settle().await;
        assert!(world.witness.seen().count(Path::Election) > elections);
        assert_eq!(world.witness.seen().count(Path::MembershipChanged), changes);
        world.machines.iter_mut().for_each(|machine| machine.start());
        settle().await;
        assert_eq!((world.is_still(), world.witness.verdict()), (Ok(()), None));
    });
}
