//! Log directories that come back with their records. Sleeps pass in simulated time.

use tokio::time::{sleep, timeout};

use super::compaction::MARKED;
use super::disks::starts;
use super::log_dirs::{cluster, dir_of, put, repair, write};
use super::moves::{move_to, settle, stop};
use super::{SETTLED, block_on, leader, partition, readable, write_values};
use crate::clients::mover;
use crate::fleet::dir_path;
use crate::machine::dirs::DirFault;
use crate::plan::TOPIC;
use crate::witness::Path;
use crate::world::World;

/// Only the secondary directory of the first node has the marked record.
async fn one_replica() -> World {
    let (world, _) = cluster(true).await;
    move_to(&world, [1]).await;
    write_values(&world, &[MARKED]).await;
    world
}

#[test]
fn all_replicas_return_by_themselves_after_each_pause_of_their_disks() {
    block_on(async {
        let (mut world, _) = cluster(false).await;
        write_values(&world, &[MARKED]).await;
        for _ in 0..2 {
            (0..3).for_each(|place| world.harm_dir(place, 1, DirFault::Hung));
            assert!(timeout(20 * SETTLED, leader(&world)).await.is_err());
            for place in 0..3 {
                assert_eq!(dir_of(&world, place, &partition()).await, None);
                world.machines[place].end_hang();
            }
            assert_eq!(readable(&world, [MARKED]).await, [true]);
            settle().await;
        }
        assert_eq!(world.witness.seen().count(Path::Recovering), 0);
        repair(world).await;
    });
}

#[test]
fn a_directory_that_hangs_at_the_start_opens_later() {
    block_on(async {
        let mut world = one_replica().await;
        stop(&mut world.machines[0]).await;
        world.harm_dir(0, 1, DirFault::Hung);
        assert!(starts(&mut world, 0).await);
        sleep(30 * SETTLED).await;
        assert_eq!(dir_of(&world, 0, &partition()).await, None);
        world.machines[0].end_hang();
        assert_eq!(readable(&world, [MARKED]).await, [true]);
        repair(world).await;
    });
}

#[test]
fn a_replica_that_was_filled_elsewhere_stays_there() {
    block_on(async {
        let (mut world, place) = cluster(true).await;
        world.harm_dir(place, 1, DirFault::Hung);
        sleep(30 * SETTLED).await;
        write(&world, 5).await;
        world.machines[place].end_hang();
        settle().await;
        assert_eq!(dir_of(&world, place, &partition()).await, Some(dir_path(0)));
        repair(world).await;
    });
}

#[test]
fn the_records_of_other_directories_outlive_the_primary() {
    block_on(async {
        let mut world = one_replica().await;
        let former = world.machines[0].disk();
        world.lose_primary(0);
        assert!(starts(&mut world, 0).await);
        assert_ne!(world.machines[0].disk(), former);
        world.machines[0].kill_process();
        assert!(starts(&mut world, 0).await);
        settle().await;
        world.machines[0].force(TOPIC);
        assert_eq!(readable(&world, [MARKED]).await, [true]);
        repair(world).await;
    });
}

#[test]
fn a_directory_that_was_given_up_returns_its_records_to_the_partition_or_to_a_file() {
    for has_continued in [false, true] {
        block_on(async {
            let mut world = one_replica().await;
            world.harm_dir(0, 1, DirFault::Lost);
            assert!(starts(&mut world, 0).await);
            settle().await;
            if has_continued {
                world.machines[0].force(TOPIC);
                write_values(&world, &["a later value"]).await;
            }
            world.return_dir(0);
            settle().await;
            world.machines[0].force(TOPIC);
            assert_eq!(readable(&world, [MARKED, "a later value"]).await, [!has_continued, has_continued]);
            assert_eq!(world.machines[0].diverged_files().concat().contains(MARKED), has_continued);
            repair(world).await;
        });
    }
}

#[test]
fn an_accepted_copy_from_the_time_of_one_replica_does_not_lead_beside_the_others() {
    block_on(async {
        let mut world = one_replica().await;
        stop(&mut world.machines[0]).await;
        assert!(starts(&mut world, 0).await);
        while !mover::reassign(&world.nodes, &(TOPIC.to_owned(), 0), Some(&[1, 2, 3])).await {}
        // After a second, a checkpoint of the metadata would tell the node of the other replicas.
        while world.image().unwrap().moves().iter().next().is_some() {
            sleep(SETTLED / 100).await;
        }
        world.harm_dir(0, 1, DirFault::Older);
        write_values(&world, &["a later value"]).await;
        world.machines[0].accept_dir(1);
        assert!(starts(&mut world, 0).await);
        settle().await;
        assert_eq!(readable(&world, [MARKED, "a later value"]).await, [true; 2]);
        repair(world).await;
    });
}

#[test]
fn a_refill_saves_the_earlier_copy_that_it_replaces() {
    block_on(async {
        let mut world = one_replica().await;
        world.harm_dir(0, 1, DirFault::Lost);
        assert!(starts(&mut world, 0).await);
        settle().await;
        world.machines[0].force(TOPIC);
        write_values(&world, &["a later value"]).await;
        put(&world, 0, &partition(), 1).await;
        // Without the metadata, the node can't deal with the returning copy yet.
        (1..3).for_each(|other| world.machines[other].kill_process());
        world.return_dir(0);
        settle().await;
        world.harm_dir(0, 1, DirFault::Lost);
        // The refill takes the directory with the most room.
        world.machines[0].fill_disk(8 << 20);
        world.machines[0].fill_dir(1, 8 << 20);
        world.machines.iter_mut().for_each(|machine| machine.start());
        sleep(20 * SETTLED).await;
        assert_eq!(dir_of(&world, 0, &partition()).await, Some(dir_path(2)));
        assert!(world.machines[0].diverged_files().concat().contains(MARKED));
    });
}
