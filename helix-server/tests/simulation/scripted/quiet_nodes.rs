//! What a node frees although little is written. Sleeps pass in simulated time.

use tokio::time::sleep;

use super::compaction::MARKED;
use super::disks::starts;
use super::moves::{settle, stop};
use super::{SETTLED, block_on, calm_plan, partition, readable, write_values};
use crate::clients::admin;
use crate::clients::ledger::Ledger;
use crate::plan::TOPIC;
use crate::world::World;

async fn single_node() -> World {
    let mut plan = calm_plan(1, 0);
    plan.sizes.segment_bytes = 64 << 10;
    let mut world = World::new(&mut plan);
    world.machines[0].start();
    admin::create(&world.nodes, &Ledger::new(world.witness.clone()), TOPIC, 1, 1).await;
    world
}

#[test]
fn deleted_records_leave_the_files() {
    block_on(async {
        let world = single_node().await;
        write_values(&world, &[MARKED; 100]).await;
        write_values(&world, &["a later value"]).await;
        while !admin::delete_below(&world.nodes, &partition(), 101).await {}
        settle().await;
        assert!(world.machines[0].has_bytes(MARKED.as_bytes()));
        sleep(660 * SETTLED).await;
        assert!(!world.machines[0].has_bytes(MARKED.as_bytes()));
        assert!(world.machines[0].has_bytes(b"a later value"));
    });
}

#[test]
fn a_single_node_trims_its_metadata_and_survives_a_corrupt_image() {
    block_on(async {
        let mut world = single_node().await;
        let ledger = Ledger::new(world.witness.clone());
        write_values(&world, &[MARKED]).await;
        admin::create(&world.nodes, &ledger, "the-first-of-many", 1, 1).await;
        admin::delete(&world.nodes, "the-first-of-many").await;
        for _ in 0..20 {
            admin::create(&world.nodes, &ledger, "brief", 1, 1).await;
            admin::delete(&world.nodes, "brief").await;
            sleep(SETTLED).await;
        }
        sleep(660 * SETTLED).await;
        assert!(!world.machines[0].has_bytes(b"the-first-of-many"));

        admin::create(&world.nodes, &ledger, "only-in-the-newest-image", 1, 1).await;
        stop(&mut world.machines[0]).await;
        world.machines[0].damage_last(b"only-in-the-newest-image");
        assert!(starts(&mut world, 0).await);
        assert_eq!(readable(&world, [MARKED]).await, [true]);
        assert!(world.image().unwrap().topic_named("only-in-the-newest-image").is_some());
    });
}

#[test]
fn the_records_of_a_topic_whose_creation_is_destroyed_are_saved() {
    block_on(async {
        let mut world = single_node().await;
        write_values(&world, &[MARKED]).await;
        world.machines[0].kill_process();
        world.machines[0].damage_header(TOPIC.as_bytes(), 40);
        assert!(starts(&mut world, 0).await);
        assert!(world.image().unwrap().topic_named(TOPIC).is_none());
        assert_eq!(world.machines[0].diverged_files().len(), 1);
    });
}
