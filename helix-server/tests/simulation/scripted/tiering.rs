//! Tiered topics with a store that is late, down, private to a node, or shared with a copy of the cluster.
//!
//! Sleeps pass in simulated time, which advances only while all tasks wait.

use helix_platform::levels::Level;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, FetchResponse, IncrementalAlterConfigsResponse};
use object_store::ObjectStoreExt;
use rand::RngExt;
use tokio::time::{Instant, sleep};

use super::{SETTLED, block_on, calm_plan, leader, partition, start, takes_records};
use crate::clients::ledger::{Ledger, Partition};
use crate::clients::message::{self, MessageId};
use crate::clients::{admin, producer, reader};
use crate::network::Place;
use crate::plan::{Extras, Plan, TOPIC};
use crate::store::Store;
use crate::world::World;

pub(super) async fn cluster() -> World {
    start(Plan { extras: Extras { store: Some(0), ..Extras::default() }, ..calm_plan(3, 0) }).await
}

pub(super) fn stop_store(world: &World, seconds: u32) {
    world.store.mood.lock().down_until = Instant::now() + seconds * SETTLED;
}

/// The error code of a batch with 20 kB.
pub(super) async fn write(world: &World, to: &Partition) -> i16 {
    let batch = message::batch(MessageId { lane: 0, number: 0 }, 1, 20_000, message::NOT_IDEMPOTENT, -1);
    loop {
        if let Some(node) = world.nodes.connect_to_leader(&to.topic, 0).await
            && let Some(code) = producer::write(&node, to, batch.clone()).await
        {
            return code;
        }
        sleep(SETTLED / 10).await;
    }
}

/// The first offset that a replica returns, or its error code.
pub(super) async fn read(world: &World, place: Place, offset: i64) -> Result<Option<i64>, i16> {
    let (node, request) =
        (world.nodes.connect(place).expect("it runs"), reader::request(&partition(), offset, 1));
    loop {
        if let Some(response) =
            node.ask::<FetchResponse>(ApiKey::Fetch, reader::FETCH_VERSION, &request).await
        {
            let data = &response.responses[0].partitions[0];
            let messages =
                message::messages(data.records.clone().unwrap_or_default()).expect("valid batches");
            return if data.error_code == 0 {
                Ok(messages.first().map(|it| it.0))
            } else {
                Err(data.error_code)
            };
        }
    }
}

/// Each replica needs the store for this offset, and gets it there.
async fn assert_only_in_store(world: &World, offset: i64) {
    stop_store(world, 5);
    for expected in [Err(56), Ok(Some(offset))] {
        for place in 0..3 {
            assert_eq!(read(world, place, offset).await, expected, "node {}", place + 1);
        }
        sleep(20 * SETTLED).await;
    }
    assert_eq!(world.witness.verdict(), None);
}

#[test]
fn the_late_upload_of_an_earlier_leader_overwrites_nothing() {
    block_on(async {
        let mut world = cluster().await;
        admin::configure(&world.nodes, Some(TOPIC), &[("remote.log.copy.disable", "true")]).await;
        sleep(SETTLED).await;
        let (place, node) = leader(&world).await;
        assert!(takes_records(&node).await);
        sleep(3 * SETTLED).await;
        assert!(world.store.segments().await.is_empty());
        world.store.mood.lock().delay = Some(20 * SETTLED);
        admin::configure(&world.nodes, Some(TOPIC), &[("remote.log.copy.disable", "false")]).await;
        sleep(2 * SETTLED).await;
        while !admin::delete_below(&world.nodes, &partition(), 1).await {}
        world.machines[place].kill_process();
        sleep(3 * SETTLED).await;
        world.machines[place].start();
        sleep(30 * SETTLED).await;
        assert_only_in_store(&world, 1).await;
        assert_eq!(world.store.segments().await.len(), 2);
    });
}

#[test]
fn history_outlives_all_disks_and_their_replacement_needs_no_store() {
    block_on(async {
        let mut world = cluster().await;
        leader(&world).await;
        sleep(5 * SETTLED).await;
        stop_store(&world, 1000);
        for machine in &mut world.machines {
            machine.lose_disk(false);
            machine.power_up();
            machine.start();
            sleep(60 * SETTLED).await;
        }
        assert_only_in_store(&world, 0).await;
    });
}

#[test]
fn a_node_with_another_store_keeps_its_records() {
    block_on(async {
        let mut world = cluster().await;
        world.machines[2].kill_process();
        world.machines[2].set_store(&Store::new(0, world.witness.clone()));
        sleep(5 * SETTLED).await;
        world.machines[2].start();
        sleep(5 * SETTLED).await;
        leader(&world).await;
        sleep(10 * SETTLED).await;
        stop_store(&world, 10);
        assert_eq!([read(&world, 0, 0).await, read(&world, 2, 0).await], [Err(56), Ok(Some(0))]);
    });
}

#[test]
fn an_object_that_is_lost_before_the_trim_is_uploaded_again() {
    block_on(async {
        let world = cluster().await;
        admin::configure(
            &world.nodes,
            Some(TOPIC),
            &[("local.retention.ms", "10000000"), ("local.retention.bytes", "-1")],
        )
        .await;
        leader(&world).await;
        sleep(5 * SETTLED).await;
        world.store.objects.delete(world.store.segments().await.first().unwrap()).await.unwrap();
        assert_eq!(read(&world, 0, 0).await, Ok(Some(0)));
        admin::configure(&world.nodes, Some(TOPIC), &[("local.retention.ms", "0")]).await;
        sleep(10 * SETTLED).await;
        assert_only_in_store(&world, 0).await;
    });
}

#[test]
fn no_object_is_deleted_while_a_copy_of_the_cluster_runs() {
    block_on(async {
        let world = cluster().await;
        leader(&world).await;
        sleep(5 * SETTLED).await;
        let before = world.store.segments().await;
        let cluster = before.first().unwrap().as_ref().split_once('/').unwrap().0;
        admin::delete(&world.nodes, TOPIC).await;
        for mark in 0..60 {
            world
                .store
                .objects
                .put(&format!("{cluster}/sweepers/other-{mark}").into(), "".into())
                .await
                .unwrap();
            sleep(SETTLED / 6).await;
        }
        assert_eq!(world.store.segments().await, before);
        sleep(4 * SETTLED).await;
        assert!(world.store.segments().await.is_empty());
    });
}

#[test]
fn a_controller_that_was_paused_does_not_take_its_successor_for_a_copy() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_env_filter("warn").with_writer(log.reopen().unwrap());
    let _capture = tracing::subscriber::set_default(subscriber.finish());
    block_on(async {
        let world = cluster().await;
        for place in (0..3).cycle().take(9) {
            sleep(5 * SETTLED).await;
            world.machines[place].pause();
            sleep(8 * SETTLED).await;
            world.machines[place].resume();
        }
        sleep(5 * SETTLED).await;
    });
    assert!(!std::fs::read_to_string(log.path()).unwrap().contains("another cluster with this id"));
}

pub(super) async fn untiered(world: &World) -> Partition {
    admin::create_with(
        &world.nodes,
        &Ledger::new(world.witness.clone()),
        "twin",
        (1, 3),
        &[("cleanup.policy", "delete")],
    )
    .await;
    sleep(SETTLED).await;
    Partition { topic: "twin".to_owned(), number: 0 }
}

#[test]
fn retention_keeps_what_it_keeps_of_an_untiered_twin() {
    block_on(async {
        let world = cluster().await;
        let twin = untiered(&world).await;
        for topic in [TOPIC, "twin"] {
            admin::configure(&world.nodes, Some(topic), &[("retention.bytes", "110000")]).await;
        }
        for round in 0..20 {
            stop_store(&world, if round >= 12 { 100 } else { 0 });
            for of in [&partition(), &twin] {
                assert_eq!(write(&world, of).await, 0);
                sleep(2 * SETTLED).await;
                let Some(node) = world.nodes.connect_to_leader(&of.topic, 0).await else { continue };
                if let Some((start, end)) =
                    reader::log_start(&node, of).await.zip(reader::list_offset(&node, of, -1).await)
                {
                    // A batch that was sent twice may share its segment.
                    assert!((end.min(6)..=7).contains(&(end - start)), "{of:?}: {start}..{end}");
                }
            }
        }
    });
}

#[test]
fn an_outage_stops_the_tiered_topic_before_it_fills_the_disk() {
    block_on(async {
        let mut world = cluster().await;
        let twin = untiered(&world).await;
        world.machines.iter_mut().for_each(|machine| machine.set_disk_bytes(50 << 20));
        stop_store(&world, 100_000);
        let mut codes = vec![0];
        while codes.ends_with(&[0]) {
            codes.push(write(&world, &partition()).await);
        }
        assert_eq!((codes.pop(), write(&world, &twin).await), (Some(19), 0));
        assert!(codes.len() > 1500, "{}", codes.len());
        for is_paused in ["true", "false"] {
            admin::configure(&world.nodes, Some(TOPIC), &[("remote.log.copy.disable", is_paused)]).await;
            sleep(SETTLED).await;
            assert_eq!(write(&world, &partition()).await, 19);
        }
        stop_store(&world, 0);
        sleep(20 * SETTLED).await;
        assert_eq!(write(&world, &partition()).await, 0);
        assert_only_in_store(&world, 0).await;
    });
}

#[test]
fn a_crowded_disk_drops_what_the_store_has_and_looks_again_if_it_can() {
    for is_down in [false, true] {
        block_on(async {
            let mut world = cluster().await;
            admin::configure(
                &world.nodes,
                Some(TOPIC),
                &[("local.retention.ms", "-1"), ("local.retention.bytes", "-1")],
            )
            .await;
            sleep(SETTLED).await;
            for _ in 0..100 {
                assert_eq!(write(&world, &partition()).await, 0);
            }
            sleep(5 * SETTLED).await;
            if is_down {
                stop_store(&world, 1000);
                admin::configure(&world.nodes, Some(TOPIC), &[("segment.ms", "400")]).await;
            } else {
                world.store.objects.delete(world.store.segments().await.first().unwrap()).await.unwrap();
            }
            assert_eq!(read(&world, 0, 0).await, Ok(Some(0)));
            world.machines.iter_mut().for_each(|machine| machine.fill_disk(300_000));
            sleep(20 * SETTLED).await;
            assert_only_in_store(&world, 0).await;
        });
    }
}

#[test]
fn an_empty_mount_point_gets_no_last_copy() {
    block_on(async {
        let mut world = cluster().await;
        let mut end = None;
        for store in [Store::new(0, world.witness.clone()), world.store.clone()] {
            let (_, node) = leader(&world).await;
            while end.is_none() {
                end = reader::list_offset(&node, &partition(), -1).await;
            }
            sleep(10 * SETTLED).await;
            for machine in &mut world.machines {
                machine.kill_process();
                machine.set_store(&store);
            }
            sleep(SETTLED).await;
            world.machines.iter_mut().for_each(|machine| machine.start());
            sleep(20 * SETTLED).await;
        }
        assert_only_in_store(&world, end.unwrap()).await;
    });
}

#[test]
fn an_outage_does_not_hide_a_copy_of_the_cluster() {
    block_on(async {
        let world = cluster().await;
        leader(&world).await;
        sleep(5 * SETTLED).await;
        let before = world.store.segments().await;
        let cluster = before.first().unwrap().as_ref().split_once('/').unwrap().0;
        admin::delete(&world.nodes, TOPIC).await;
        // Some outage covers nearly all the wait before an object deletion.
        for mark in 0..200 {
            let name = format!("{cluster}/sweepers/other-{mark}").into();
            world.store.objects.put(&name, "".into()).await.unwrap();
            sleep(SETTLED * world.nodes.random(|it| it.random_range(1..20)) / 100).await;
            let outage = SETTLED * world.nodes.random(|it| it.random_range(50..110)) / 100;
            world.store.mood.lock().down_until = Instant::now() + outage;
            sleep(outage + SETTLED / 5).await;
        }
        assert_eq!(world.store.segments().await, before);
    });
}

const DISABLE_AND_DELETE: [(&str, &str); 2] =
    [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];

#[test]
fn disabling_with_deletion_removes_the_history_and_keeps_the_records_on_the_disks() {
    block_on(async {
        let world = cluster().await;
        let nodes = world.nodes.reliable();
        let (place, _) = leader(&world).await;
        sleep(5 * SETTLED).await;
        admin::configure(&nodes, Some(TOPIC), &DISABLE_AND_DELETE[..1]).await;
        sleep(SETTLED).await;
        let node = nodes.connect(place).expect("it runs");
        let local_start = reader::list_offset(&node, &partition(), -1).await.expect("it leads");
        assert!(takes_records(&node).await);
        assert_only_in_store(&world, 0).await;

        admin::configure(&nodes, Some(TOPIC), &DISABLE_AND_DELETE[1..]).await;
        assert_eq!(reader::list_offset(&node, &partition(), -2).await, Some(local_start));
        assert_eq!(read(&world, place, local_start).await, Ok(Some(local_start)));
        sleep(300 * SETTLED).await;
        assert_eq!(world.store.segments().await.len(), 0);
    });
}

#[test]
fn disabling_with_deletion_keeps_uploaded_records_that_the_disks_have_until_they_are_deleted() {
    block_on(async {
        let world = cluster().await;
        let nodes = world.nodes.reliable();
        let (place, node) = leader(&world).await;
        sleep(5 * SETTLED).await;
        let local = [("local.retention.ms", "-2"), ("local.retention.bytes", "-2")];
        admin::configure(&nodes, Some(TOPIC), &local).await;
        sleep(SETTLED).await;
        let local_start =
            reader::list_offset(&nodes.connect(place).unwrap(), &partition(), -1).await.unwrap();
        assert!(takes_records(&node).await);
        sleep(5 * SETTLED).await;

        admin::configure(&nodes, Some(TOPIC), &DISABLE_AND_DELETE).await;
        sleep(300 * SETTLED).await;
        assert_eq!(read(&world, place, local_start).await, Ok(Some(local_start)));
        assert!(!world.store.segments().await.is_empty());
        while !admin::delete_below(&nodes, &partition(), -1).await {}
        sleep(300 * SETTLED).await;
        assert_eq!(world.store.segments().await.len(), 0);
    });
}

async fn assert_deletion_needs_level(world: &World) {
    assert_eq!(world.level(), Level::SHARED_OBJECTS);
    let request = admin::config_change(admin::TOPIC_RESOURCE, TOPIC, &DISABLE_AND_DELETE);
    for place in 0..3 {
        let node = world.nodes.reliable().connect(place).expect("it runs");
        let asking =
            node.ask::<IncrementalAlterConfigsResponse>(ApiKey::IncrementalAlterConfigs, 1, &request);
        let response = asking.await.expect("it responds").responses.remove(0);
        assert_eq!(response.error_code, ResponseError::InvalidConfig.code());
        assert!(response.error_message.is_some_and(|it| it.contains("feature level 25")));
    }
}

#[test]
fn disabling_with_deletion_is_refused_in_a_mixed_cluster_and_until_the_level_is_raised() {
    block_on(async {
        let releases = Some((100_000, vec![Level::NEWEST, Level::NEWEST, Level::SHARED_OBJECTS]));
        let extras = Extras { store: Some(0), ..Extras::default() };
        let mut world = start(Plan { releases, extras, ..calm_plan(3, 0) }).await;
        leader(&world).await;
        sleep(120 * SETTLED).await;
        assert_deletion_needs_level(&world).await;

        world.machines[2].kill_process();
        world.machines[2].install(Level::NEWEST);
        world.machines[2].start();
        sleep(10 * SETTLED).await;
        assert_deletion_needs_level(&world).await;

        sleep(120 * SETTLED).await;
        assert_only_in_store(&world, 0).await;
        admin::configure(&world.nodes, Some(TOPIC), &DISABLE_AND_DELETE).await;
        sleep(300 * SETTLED).await;
        assert_eq!(world.store.segments().await.len(), 0);
    });
}
