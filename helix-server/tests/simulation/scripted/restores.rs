//! A cluster that is restored from copied data directories, and finds later history in its store.
//!
//! Sleeps pass in simulated time, which advances only while all tasks wait.

use std::collections::BTreeSet;

use futures_util::TryStreamExt;
use helix_wal::disk::FaultyDisk;
use object_store::ObjectStore;
use object_store::path::Path as Name;
use tokio::time::sleep;

use super::tiering::{stop_store, untiered, write};
use super::{SETTLED, block_on, calm_plan, start};
use crate::clients::admin;
use crate::clients::ledger::{Ledger, Partition};
use crate::machine::Machine;
use crate::plan::{Extras, Plan};
use crate::world::World;

async fn cluster() -> World {
    let extras = Extras { store: Some(0), ..Extras::default() };
    let world = start(Plan { extras, ..calm_plan(3, 0) }).await;
    world.witness.allow_deletions();
    sweeps().await;
    world
}

/// Time for several passes of object deletion.
async fn sweeps() {
    sleep(30 * SETTLED).await;
}

async fn create(world: &World, topic: &str) -> Partition {
    admin::create(&world.nodes, &Ledger::new(world.witness.clone()), topic, 1, 3).await;
    Partition { topic: topic.to_owned(), number: 0 }
}

/// Writes records, and returns their segments.
async fn upload(world: &World, to: &Partition, records: usize) -> BTreeSet<Name> {
    let before = world.store.segments().await;
    for _ in 0..records {
        while write(world, to).await != 0 {
            sleep(SETTLED).await;
        }
        sleep(SETTLED).await;
    }
    sweeps().await;
    let new = &world.store.segments().await - &before;
    assert!(!new.is_empty());
    new
}

async fn copy_disks(world: &mut World) -> Vec<[FaultyDisk; 2]> {
    sweeps().await;
    world.machines.iter_mut().for_each(Machine::kill_process);
    let copies = world.machines.iter().map(Machine::copy_disks).collect();
    start_all(world).await;
    copies
}

async fn restore(world: &mut World, copies: Vec<[FaultyDisk; 2]>) {
    world.machines.iter_mut().zip(copies).for_each(|(machine, copy)| machine.restore_disks(copy));
    start_all(world).await;
}

async fn start_all(world: &mut World) {
    sleep(SETTLED).await;
    world.machines.iter_mut().for_each(Machine::start);
    sleep(5 * SETTLED).await;
}

/// The descriptions in folders whose numbers no partition has.
async fn count_set_aside(world: &World) -> usize {
    let all: Vec<_> = world.store.objects.list(None).try_collect().await.expect("memory does not fail");
    let group =
        |name: &Name| name.as_ref().split_once("/descriptions/")?.1.split_once('/')?.0.parse::<u64>().ok();
    all.iter().filter(|it| group(&it.location) >= Some(1 << 62)).count()
}

/// A cluster that has lost a tiered topic, and the segments of that. Its store is down.
async fn without_payments() -> (World, BTreeSet<Name>) {
    let mut world = cluster().await;
    let copies = copy_disks(&mut world).await;
    let payments = upload(&world, &create(&world, "payments").await, 3).await;
    stop_store(&world, 100_000);
    restore(&mut world, copies).await;
    (world, payments)
}

#[test]
fn a_deleted_topic_takes_no_history_of_an_earlier_one_with_its_group_id() {
    block_on(async {
        let (mut world, payments) = without_payments().await;
        admin::delete(&world.nodes, &untiered(&world).await.topic).await;
        world.machines.iter_mut().for_each(Machine::kill_process);
        stop_store(&world, 0);
        start_all(&mut world).await;
        sweeps().await;
        assert_eq!((world.store.segments().await, count_set_aside(&world).await), (payments, 1));
    });
}

#[test]
fn unknown_history_is_set_aside_before_its_group_id_returns() {
    block_on(async {
        let (world, payments) = without_payments().await;
        stop_store(&world, 0);
        sweeps().await;
        assert_eq!(count_set_aside(&world).await, 1);
        admin::delete(&world.nodes, &untiered(&world).await.topic).await;
        sweeps().await;
        assert_eq!((world.store.segments().await, count_set_aside(&world).await), (payments, 1));
    });
}

#[test]
fn a_tiered_topic_deletes_only_its_own_segments_in_a_folder_that_it_shares() {
    block_on(async {
        let (world, payments) = without_payments().await;
        let clicks = create(&world, "clicks").await;
        stop_store(&world, 0);
        upload(&world, &clicks, 5).await;
        while !admin::delete_below(&world.nodes, &clicks, 5).await {}
        sweeps().await;
        assert_eq!(world.store.segments().await, payments);
        upload(&world, &clicks, 2).await;
        admin::delete(&world.nodes, &clicks.topic).await;
        sweeps().await;
        assert_eq!((world.store.segments().await, count_set_aside(&world).await), (payments, 1));
    });
}

#[test]
fn the_later_history_of_a_restored_topic_stays_until_that_topic_is_deleted() {
    block_on(async {
        let mut world = cluster().await;
        let clicks = create(&world, "clicks").await;
        upload(&world, &clicks, 2).await;
        let copies = copy_disks(&mut world).await;
        upload(&world, &clicks, 2).await;
        let before = world.store.segments().await;
        assert_eq!(count_set_aside(&world).await, 0, "a restart sets nothing aside");
        restore(&mut world, copies).await;
        upload(&world, &clicks, 3).await;
        while !admin::delete_below(&world.nodes, &clicks, 5).await {}
        sweeps().await;
        assert_eq!((world.store.segments().await, count_set_aside(&world).await), (before, 1));
        admin::delete(&world.nodes, &clicks.topic).await;
        sweeps().await;
        assert_eq!((world.store.segments().await.len(), count_set_aside(&world).await), (0, 0));
    });
}
