//! Clusters below the lowest level at which nodes serve: old ones that migrate, and new ones.
//!
//! The earlier release is this one, limited to a lower level. The tests of stored data have real old
//! directories.

use helix_platform::ids::NodeId;
use helix_platform::levels::Level;
use helix_server::node::NodeError;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::compaction::{offsets, put, table};
use super::*;
use crate::machine::{Ended, Machine};

/// One level for each form of a node's registration.
const OLD_LEVELS: [Level; 3] = [Level::FIRST, Level(9), Level(20)];
const VALUES: [&str; 2] = ["first of the old", "second of the old"];
const NEVER_MS: u64 = 1_000_000_000;
/// Longer than any timeout of a start.
const LONG_ENOUGH: Duration = Duration::from_secs(30);

/// A running cluster of an earlier release, with records.
async fn old_cluster(level: Level, raise_after_ms: u64, seed: u64) -> World {
    let releases = Some((raise_after_ms, vec![level; 3]));
    let world = start(Plan { releases, synced: true, ..calm_plan(3, seed) }).await;
    write_values(&world, &VALUES).await;
    assert_eq!(world.level(), level);
    world
}

/// Stops all nodes, and installs the release with this newest level.
fn install_everywhere(world: &mut World, newest: Level) {
    for machine in &mut world.machines {
        machine.kill_process();
        machine.install(newest);
    }
}

fn allow_migration(world: &mut World) {
    install_everywhere(world, Level::NEWEST);
    world.machines.iter_mut().for_each(Machine::allow_migration);
}

async fn start_all(world: &mut World) {
    world.machines.iter_mut().for_each(Machine::start);
    tokio::time::sleep(LONG_ENOUGH).await;
}

/// Kills one of these nodes or cuts its power, at a random moment within this time, and starts it again.
async fn crash_one(world: &mut World, random: &mut SmallRng, nodes: usize, within_ms: u64) {
    tokio::time::sleep(Duration::from_millis(random.random_range(0..within_ms))).await;
    let machine = &mut world.machines[random.random_range(0..nodes)];
    if random.random() {
        machine.kill_process();
    } else {
        machine.lose_power();
        machine.power_up();
    }
    machine.start();
}

#[test]
fn a_refused_start_leaves_the_data_to_the_earlier_release() {
    for level in OLD_LEVELS {
        block_on(async {
            // A cluster that raises its level at once has not allowed a migration with that.
            let mut world = old_cluster(level, 0, 0).await;
            install_everywhere(&mut world, Level::NEWEST);
            start_all(&mut world).await;
            assert!(world.nodes.services().is_empty(), "a node serves data of level {level}");
            let mut refusals = 0;
            for machine in &mut world.machines {
                match machine.reap().await {
                    Some(Ended::Failed(NodeError::NeedsMigration(_))) => refusals += 1,
                    None => assert!(machine.waits_for("helix.levels.migrate.to=24")),
                    other => panic!("{other:?}"),
                }
            }
            assert!(refusals > 0);

            install_everywhere(&mut world, level);
            start_all(&mut world).await;
            assert_eq!(world.level(), level);
            assert_eq!(readable(&world, VALUES).await, [true; 2]);
            assert_eq!(world.witness.verdict(), None);
        });
    }
}

#[test]
fn a_migration_needs_the_consent_of_every_node() {
    for level in OLD_LEVELS {
        block_on(async {
            let mut world = old_cluster(level, NEVER_MS, 0).await;
            install_everywhere(&mut world, Level::NEWEST);
            world.machines[..2].iter_mut().for_each(Machine::allow_migration);
            start_all(&mut world).await;
            let ended = world.machines[2].reap().await;
            assert!(matches!(ended, Some(Ended::Failed(NodeError::NeedsMigration(_)))), "{ended:?}");
            assert!(world.machines[..2].iter().all(|it| it.waits_for("waits for node 3")), "level {level}");

            install_everywhere(&mut world, level);
            start_all(&mut world).await;
            assert_eq!(world.level(), level);
            assert_eq!(readable(&world, VALUES).await, [true; 2]);
        });
    }
}

#[test]
fn a_topic_keeps_its_old_values_if_any_node_would_compact_it() {
    for place in 0..3 {
        block_on(async {
            let mut world = old_cluster(Level(4), NEVER_MS, 0).await;
            allow_migration(&mut world);
            world.machines[place].compact_by_default();
            let others = Vec::from_iter((0..3).filter(|other| *other != place));
            for other in &others {
                world.machines[*other].start();
                world.network.slow_down(place, *other, Duration::from_millis(500));
            }
            tokio::time::sleep(LONG_ENOUGH).await;

            // The others raise the level before this slow node can do anything about its topics.
            world.machines[place].start();
            while others.iter().all(|other| world.machines[*other].waits_for("the migration")) {
                // The pause until the next look.
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            world.machines[place].kill_process();
            tokio::time::sleep(LONG_ENOUGH).await;
            let image = world.image().unwrap();
            let lag_ms = image.topic_named(TOPIC).unwrap().configs.get("min.compaction.lag.ms");
            assert_eq!(lag_ms, Some(&i64::MAX.to_string()), "node {}", place + 1);
        });
    }
}

#[test]
fn a_migration_survives_crashes_and_a_lost_disk() {
    for seed in 0..24 {
        block_on(async {
            let (level, loses_disk) = (OLD_LEVELS[seed as usize % 3], seed % 2 == 0);
            let random = &mut SmallRng::seed_from_u64(seed);
            let mut world = old_cluster(level, NEVER_MS, seed).await;
            allow_migration(&mut world);
            world.machines[..2].iter_mut().for_each(Machine::start);
            for _ in 0..4 {
                crash_one(&mut world, random, 2, 2000).await;
            }
            tokio::time::sleep(LONG_ENOUGH).await;
            assert!(world.nodes.services().is_empty(), "seed {seed}: a node serves before the migration");
            assert!(world.machines[0].waits_for("waits for node 3"), "seed {seed}");

            if loses_disk {
                world.lose_disk(2, false);
            }
            world.machines[2].start();
            for within_ms in [20, 100, 500, 500, 2000] {
                crash_one(&mut world, random, 3, within_ms).await;
            }
            tokio::time::sleep(2 * LONG_ENOUGH).await;
            assert_eq!(world.nodes.services().len(), 3, "seed {seed}");
            assert_eq!(world.level(), Level::LOWEST_SERVED, "seed {seed}: the consent names one level");

            // Every majority now needs node 3.
            world.machines[0].kill_process();
            write_values(&world, &["the new"]).await;
            assert_eq!(readable(&world, [VALUES[0], VALUES[1], "the new"]).await, [true; 3], "seed {seed}");
            assert_eq!(world.witness.verdict(), None, "seed {seed}");
        });
    }
}

#[test]
fn a_migration_leaves_it_to_the_operator_to_begin_compaction() {
    block_on(async {
        let mut world = old_cluster(Level(4), NEVER_MS, 0).await;
        let table = table(&world).await;
        allow_migration(&mut world);
        start_all(&mut world).await;
        put(&world, &[("a", Some("1")), ("a", Some("2"))]).await;
        tokio::time::sleep(LONG_ENOUGH).await;
        assert_eq!(offsets(&table, 0).await.len(), 2);

        admin::configure(&world.nodes, Some(keyed::TABLE), &[("min.compaction.lag.ms", "0")]).await;
        tokio::time::sleep(LONG_ENOUGH).await;
        assert_eq!(offsets(&table, 0).await.len(), 1);
    });
}

#[test]
fn a_recovery_does_not_take_closed_partitions_for_lost() {
    block_on(async {
        let mut world = old_cluster(Level(20), NEVER_MS, 0).await;
        allow_migration(&mut world);
        world.machines[0].start();
        tokio::time::sleep(LONG_ENOUGH).await;
        assert!(world.machines[0].waits_for("recover with the earlier release first"));
        let socket = world.machines[0].admin_socket().unwrap();
        let refused = socket.ask(json!({"plan": {"lost": [2, 3]}})).await.unwrap_err();
        assert!(refused.contains("has opened no partition"), "{refused}");
    });
}

#[test]
fn a_new_cluster_begins_although_a_founder_dies_before_it_registers() {
    block_on(async {
        let mut world = World::new(&mut calm_plan(3, 0));
        world.machines.iter_mut().for_each(Machine::start);
        while !world.is_founded() {
            // The pause until the next look.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        world.machines[2].kill_process();
        tokio::time::sleep(LONG_ENOUGH).await;
        assert_eq!((world.nodes.services().len(), world.level()), (2, Level::NEWEST));
        assert!(world.image().unwrap().broker(NodeId(3)).is_none());

        start_all(&mut world).await;
        assert!(world.image().unwrap().is_voter(NodeId(3)));
        admin::create(&world.nodes, &Ledger::new(Arc::clone(&world.witness)), TOPIC, 1, 3).await;
        tokio::time::sleep(SETTLED).await;
        world.machines[0].kill_process();
        write_values(&world, &["the new"]).await;
        assert_eq!(readable(&world, ["the new"]).await, [true]);
        assert_eq!(world.witness.verdict(), None);
    });
}
