//! Stores that are slow or differ between nodes, and history that outlives its only disk.
//!
//! Sleeps pass in simulated time, which advances only while all tasks wait.

use kafka_protocol::messages::{ApiKey, FetchResponse};
use object_store::ObjectStoreExt;
use serde_json::json;
use tokio::time::sleep;

use super::moves::{move_to, settle, stop};
use super::pairs::configure;
use super::tiering::{cluster, read, stop_store, untiered, write};
use super::{SETTLED, block_on, calm_plan, leader, lost_nodes, partition, start, takes_records};
use crate::clients::ledger::{Ledger, Partition};
use crate::clients::{admin, mover, reader};
use crate::machine::Machine;
use crate::network::Place;
use crate::plan::{Extras, FewReplicas, Plan, Shrinking, TOPIC};
use crate::world::World;

/// The least margin after a loss.
const GAP: i64 = 1_000_000;

type Setting = (&'static str, &'static str);

const TIERED: Setting = ("remote.storage.enable", "true");

fn plan(nodes: usize) -> Plan {
    Plan {
        extras: Extras { store: Some(0), ..Extras::default() },
        leader_return_delay_ms: Some(0),
        ..calm_plan(nodes, 0)
    }
}

async fn restart(world: &mut World, place: Place) {
    world.machines[place].kill_process();
    sleep(SETTLED).await;
    world.machines[place].start();
    settle().await;
}

async fn unmount(world: &mut World, place: Place) {
    world.machines[place].set_store(&world.store.unmounted());
    restart(world, place).await;
}

async fn end(world: &World, place: Place) -> i64 {
    loop {
        if let Some(end) =
            reader::list_offset(&world.nodes.connect(place).expect("it runs"), &partition(), -1).await
        {
            return end;
        }
    }
}

#[test]
fn a_slow_consumer_gets_history_beside_local_records() {
    block_on(async {
        let world = cluster().await;
        let twin = untiered(&world).await;
        assert_eq!([write(&world, &twin).await, write(&world, &partition()).await], [0, 0]);
        settle().await;
        let (node, mut request) = (world.nodes.connect(0).unwrap(), reader::request(&twin, 0, 1 << 20));
        request.topics.extend(reader::request(&partition(), 0, 1 << 20).topics);
        for latency in [SETTLED / 20, SETTLED * 4 / 5] {
            world.store.mood.lock().latency = latency;
            let response: FetchResponse = loop {
                sleep(60 * SETTLED).await;
                if let Some(response) = node.ask(ApiKey::Fetch, reader::FETCH_VERSION, &request).await {
                    break response;
                }
            };
            let has_records =
                response.responses.iter().map(|it| !it.partitions[0].records.as_ref().unwrap().is_empty());
            assert_eq!(Vec::from_iter(has_records), [true, true], "{latency:?}");
        }
    });
}

#[test]
fn no_replica_is_given_up_for_one_with_another_store() {
    block_on(async {
        let mut world = start(plan(5)).await;
        move_to(&world, [1, 2, 3]).await;
        leader(&world).await;
        unmount(&mut world, 3).await;
        move_to(&world, [4]).await;
        assert!(world.is_still().is_err());
        assert_eq!(read(&world, 0, 0).await, Ok(Some(0)));
        world.store.mood.lock().is_mounted = true;
        settle().await;
        assert_eq!((world.is_still(), read(&world, 3, 0).await), (Ok(()), Ok(Some(0))));
    });
}

#[test]
fn only_a_store_that_is_worse_than_the_others_costs_a_leadership() {
    block_on(async {
        let mut world = start(plan(3)).await;
        settle().await;
        let (preferred, node) = leader(&world).await;
        stop_store(&world, 60);
        for _ in 0..100 {
            assert!(takes_records(&node).await);
            sleep(SETTLED).await;
        }
        world.machines[preferred].set_store(&world.store.unmounted());
        world.store.mood.lock().is_mounted = true;
        restart(&mut world, preferred).await;
        for is_mounted in [true, false, true] {
            world.store.mood.lock().is_mounted = is_mounted;
            leader(&world).await;
            sleep(90 * SETTLED).await;
            assert_eq!(leader(&world).await.0 == preferred, is_mounted);
        }
        for offset in 0..end(&world, preferred).await {
            assert!(matches!(read(&world, preferred, offset).await, Ok(Some(_))), "{offset}");
        }
    });
}

#[test]
fn a_replica_keeps_the_records_of_an_object_that_it_does_not_find() {
    block_on(async {
        let world = cluster().await;
        admin::configure(
            &world.nodes,
            Some(TOPIC),
            &[("local.retention.ms", "20000"), ("local.retention.bytes", "-1")],
        )
        .await;
        sleep(SETTLED).await;
        assert_eq!(write(&world, &partition()).await, 0);
        settle().await;
        world.store.mood.lock().delay = Some(1000 * SETTLED);
        world.store.objects.delete(world.store.segments().await.first().unwrap()).await.unwrap();
        sleep(30 * SETTLED).await;
        for place in 0..3 {
            assert_eq!(read(&world, place, 0).await, Ok(Some(0)));
        }
    });
}

#[test]
fn a_partition_continues_after_its_history_when_its_only_disk_is_lost() {
    block_on(async {
        let mut world =
            start(Plan { few_replicas: Some(FewReplicas { of_groups: 3, forced_up_to: 2 }), ..plan(3) })
                .await;
        move_to(&world, [3]).await;
        for log_start in [1, 2] {
            restart(&mut world, 2).await;
            for _ in 0..12 {
                assert_eq!(write(&world, &partition()).await, 0);
                sleep(SETTLED).await;
            }
            while !admin::delete_below(&world.nodes, &partition(), log_start).await {}
            settle().await;
            // This one reaches the store, but is never committed.
            let committed_end = end(&world, 2).await;
            world.store.mood.lock().delay = Some(5 * SETTLED);
            assert_eq!(write(&world, &partition()).await, 0);
            sleep(SETTLED).await;
            world.machines[2].lose_disk(false);
            world.machines[2].start();
            sleep(30 * SETTLED).await;
            for (outage_s, expected) in [(1000, Err(6)), (0, Ok(Some(log_start)))] {
                stop_store(&world, outage_s);
                world.machines[2].force(TOPIC);
                settle().await;
                assert_eq!(read(&world, 2, log_start).await, expected);
            }
            let after_gap = committed_end + committed_end.max(GAP);
            assert_eq!((end(&world, 2).await, read(&world, 2, log_start - 1).await), (after_gap, Err(1)));
        }
        assert_eq!(write(&world, &partition()).await, 0);
        move_to(&world, [1]).await;
        restart(&mut world, 0).await;
        let (mut offset, mut records) = (2, 0);
        while let Some(found) = read(&world, 0, offset).await.unwrap() {
            (offset, records) = (found + 1, records + 1);
        }
        assert_eq!((offset, records), (end(&world, 0).await, 2 * 12 - 2 + 1));
        assert_eq!(world.witness.verdict(), None);
    });
}

async fn write_history(world: &World, to: &Partition) {
    for _ in 0..12 {
        assert_eq!(write(world, to).await, 0);
        sleep(SETTLED).await;
    }
    settle().await;
}

/// Only node 1 runs. It has missed these settings of the returned partition, and the records from
/// offset 1 to 12.
async fn with_old_metadata(before: &[Setting], missed: &[Setting]) -> (World, Partition) {
    let mut world = start(plan(3)).await;
    let twin = untiered(&world).await;
    admin::configure(&world.nodes, Some(&twin.topic), &[before, &[("segment.ms", "1000")]].concat()).await;
    assert_eq!(write(&world, &twin).await, 0);
    settle().await;
    world.machines[0].kill_process();
    admin::configure(&world.nodes, Some(&twin.topic), missed).await;
    write_history(&world, &twin).await;
    world.machines[1..].iter_mut().for_each(Machine::kill_process);
    world.machines[0].start();
    settle().await;
    (world, twin)
}

#[test]
fn history_is_found_although_the_metadata_has_lost_its_setting() {
    block_on(async {
        let (world, twin) = with_old_metadata(&[], &[TIERED]).await;
        let shown = lost_nodes::recover(&world, &[2, 3]).await;
        let planned =
            shown["partitions"].as_array().unwrap().iter().find(|it| it["topic"] == twin.topic).unwrap();
        assert_eq!(
            (&planned["choice"], &planned["loss"]["unknown"]["from"]),
            (&json!({ "history": 1 }), &json!(13))
        );
        settle().await;
        assert_eq!(reader::list_offset(&world.nodes.connect(0).unwrap(), &twin, -1).await, Some(13 + GAP));
    });
}

#[test]
fn after_a_loss_of_metadata_every_topic_waits_for_the_store() {
    for is_unmounted in [false, true] {
        block_on(async {
            let (mut world, twin) = with_old_metadata(&[], &[TIERED]).await;
            match is_unmounted {
                true => unmount(&mut world, 0).await,
                false => stop_store(&world, 100_000),
            }
            let shown = lost_nodes::plan(&world, &[2, 3]).await;
            for _ in 0..20 {
                lost_nodes::round(&world, &shown).await.unwrap();
            }
            stop_store(&world, 0);
            world.machines[0].set_store(&world.store);
            restart(&mut world, 0).await;
            lost_nodes::recover(&world, &[2, 3]).await;
            settle().await;
            assert_eq!(
                reader::list_offset(&world.nodes.connect(0).unwrap(), &twin, -1).await,
                Some(13 + GAP)
            );
        });
    }
}

#[test]
fn a_retention_that_the_metadata_has_lost_still_keeps_the_history() {
    block_on(async {
        let before = [TIERED, ("retention.bytes", "50000")];
        let (world, twin) = with_old_metadata(&before, &[("retention.bytes", "-1")]).await;
        lost_nodes::recover(&world, &[2, 3]).await;
        mover::release_hold(&world.nodes).await;
        sleep(60 * SETTLED).await;
        assert_eq!(reader::list_offset(&world.nodes.connect(0).unwrap(), &twin, -2).await, Some(0));
    });
}

#[test]
fn a_lost_deletion_is_repeated_if_its_objects_are_gone() {
    block_on(async {
        let mut world = start(plan(3)).await;
        write_history(&world, &partition()).await;
        world.machines[0].kill_process();
        let stored = world.store.segments().await.len();
        world.witness.allow_deletions();
        while !admin::delete_below(&world.nodes, &partition(), 6).await {}
        while world.store.segments().await.len() >= stored {
            settle().await;
        }
        world.machines[1..].iter_mut().for_each(Machine::kill_process);
        world.machines[0].start();
        settle().await;
        lost_nodes::recover(&world, &[2, 3]).await;
        settle().await;
        let start = reader::list_offset(&world.nodes.connect(0).unwrap(), &partition(), -2).await.unwrap();
        assert!((1..=6).contains(&start), "{start}");
        assert_eq!(read(&world, 0, start).await, Ok(Some(start)));
    });
}

#[test]
fn a_second_recovery_from_another_disk_skips_the_group_ids_in_the_store() {
    block_on(async {
        let mut world = start(plan(3)).await;
        leader(&world).await;
        settle().await;
        world.machines[1..].iter_mut().for_each(Machine::kill_process);
        let old_disk = world.machines[0].copy_disks();
        settle().await;
        let group_after_recovery = async |world: &World| {
            lost_nodes::recover(world, &[2, 3]).await;
            admin::create(&world.nodes, &Ledger::new(world.witness.clone()), "later", 1, 1).await;
            admin::configure(&world.nodes, Some("later"), &[TIERED]).await;
            write_history(world, &Partition { topic: "later".to_owned(), number: 0 }).await;
            world.image().unwrap().topic_named("later").unwrap().partitions[0].group
        };
        let first = group_after_recovery(&world).await;
        world.machines[0].restore_disks(old_disk);
        restart(&mut world, 0).await;
        assert!(group_after_recovery(&world).await.0 > first.0 + 1000);
    });
}

#[test]
fn an_empty_mount_point_lets_no_partition_start_empty() {
    block_on(async {
        let mut world = start(plan(3)).await;
        move_to(&world, [3]).await;
        write_history(&world, &partition()).await;
        let stored_end = end(&world, 2).await;
        world.machines[2].kill_process();
        let (mounted, empty) = (world.store.clone(), world.store.unmounted());
        for (store, offline) in [(empty, 1), (mounted, 0)] {
            for place in 0..2 {
                world.machines[place].set_store(&store);
                restart(&mut world, place).await;
            }
            let shown = lost_nodes::plan(&world, &[3]).await;
            for _ in 0..40 {
                lost_nodes::round(&world, &shown).await.unwrap();
            }
            assert_eq!(lost_nodes::round(&world, &shown).await.unwrap()["offline"], offline);
        }
        // Finding the leader writes one record.
        assert_eq!(end(&world, leader(&world).await.0).await, stored_end + GAP + 1);
    });
}

#[test]
fn a_leader_that_may_not_read_its_segments_hands_over() {
    block_on(async {
        let mut world = start(plan(3)).await;
        settle().await;
        let ((preferred, _), mut store) = (leader(&world).await, world.store.clone());
        settle().await;
        store.denies_segments = true;
        world.machines[preferred].set_store(&store);
        restart(&mut world, preferred).await;
        assert_eq!((leader(&world).await.0, read(&world, preferred, 0).await), (preferred, Err(56)));
        sleep(30 * SETTLED).await;
        assert_eq!(read(&world, leader(&world).await.0, 0).await, Ok(Some(0)));
    });
}

#[test]
fn a_forced_replica_with_an_old_log_continues_after_the_history() {
    block_on(async {
        let few_replicas = Some(FewReplicas { of_groups: 3, forced_up_to: 2 });
        let mut world = start(Plan { few_replicas, shrinking: Shrinking::Main, ..plan(3) }).await;
        move_to(&world, [2, 3]).await;
        configure(&world, admin::ISR_SHRINK, "true").await;
        for is_alone in [false, true] {
            if is_alone {
                stop(&mut world.machines[1]).await;
            }
            for _ in 0..6 {
                assert_eq!(write(&world, &partition()).await, 0);
                sleep(SETTLED).await;
            }
        }
        settle().await;
        let committed_end = end(&world, 2).await;
        world.lose_disk(2, false);
        world.machines.iter_mut().for_each(|machine| machine.start());
        sleep(30 * SETTLED).await;
        world.machines[1].force(TOPIC);
        settle().await;
        assert_eq!(write(&world, &partition()).await, 0);
        restart(&mut world, 1).await;
        let (place, _) = leader(&world).await;
        for offset in 0..committed_end {
            assert_eq!(read(&world, place, offset).await, Ok(Some(offset)));
        }
        assert_eq!(read(&world, place, committed_end).await, Ok(Some(committed_end + GAP)));
        assert!(end(&world, place).await > committed_end + 1);
        assert_eq!(world.witness.verdict(), None);
    });
}
