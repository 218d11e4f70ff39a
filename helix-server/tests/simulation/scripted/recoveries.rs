//! A recovery finishes its own job. Sleeps pass in simulated time.

use kafka_protocol::messages::{
    ApiKey, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use serde_json::json;
use tokio::time::sleep;

use super::lost_nodes::{kill, plan, recover, round};
use super::moves::{move_to, settle};
use super::pairs::lose_newest_segments;
use super::{
    SETTLED, block_on, calm_cluster, calm_plan, leader, partition, readable, start, takes_records,
    write_values,
};
use crate::clients::{keyed, producer, reader};
use crate::epilogue::{self, Epilogue};
use crate::network::Place;
use crate::plan::{Plan, TOPIC};
use crate::witness::Path;
use crate::world::World;

const VALUES: [&str; 3] = ["a kept value", "a lost value", "a new value"];
const GAP: i64 = 1_000_000;
/// The field in which `cluster health` asks for the conditions of the nodes.
const CONDITIONS_TAG: i32 = 0x485C;

/// Node 1 survives without the second value. Also returns the end that the others had.
async fn with_a_loss() -> (World, i64) {
    let mut world = start(Plan { synced: true, ..calm_plan(5, 0) }).await;
    move_to(&world, [1, 2, 3]).await;
    write_values(&world, &VALUES[..1]).await;
    kill(&mut world, &[1]);
    write_values(&world, &VALUES[1..2]).await;
    let lost_end = end(&world).await;
    kill(&mut world, &[2, 3]);
    settle().await;
    world.machines[0].start();
    settle().await;
    (world, lost_end)
}

/// After a further record.
async fn end(world: &World) -> i64 {
    loop {
        if let Some(end) = reader::list_offset(&leader(world).await.1, &partition(), -1).await {
            return end;
        }
    }
}

#[test]
fn a_partition_continues_above_its_lost_offsets_as_planned() {
    block_on(async {
        let (world, lost_end) = with_a_loss().await;
        let shown = recover(&world, &[2, 3]).await;
        let planned = shown["partitions"][0]["continues_at"].as_i64().unwrap();
        let end = end(&world).await;
        assert!(lost_end < planned && planned < end && end < 2 * GAP, "{lost_end} {planned} {end}");
        write_values(&world, &VALUES[2..]).await;
        assert_eq!(readable(&world, VALUES).await, [true, false, true]);
    });
}

#[test]
fn the_gap_comes_although_the_replica_is_killed_at_any_step() {
    for rounds in 1..5 {
        block_on(async {
            let (mut world, _) = with_a_loss().await;
            let first = plan(&world, &[2, 3]).await;
            for _ in 0..rounds {
                round(&world, &first).await.unwrap();
            }
            kill(&mut world, &[1]);
            world.machines[0].start();
            settle().await;
            recover(&world, &[2, 3]).await;
            assert!(end(&world).await > GAP, "{rounds}");
        });
    }
}

#[test]
fn a_second_recovery_continues_above_the_first_gap() {
    block_on(async {
        let (mut world, _) = with_a_loss().await;
        recover(&world, &[2, 3]).await;
        move_to(&world, [4]).await;
        let lost_end = end(&world).await;
        kill(&mut world, &[4]);
        settle().await;
        recover(&world, &[4]).await;
        assert!(end(&world).await > lost_end + GAP / 2);
    });
}

#[test]
fn the_operator_can_widen_or_decline_the_gap() {
    for (gap, ends) in
        [(json!({ "at_least": 5000 * GAP }), 5000 * GAP..5001 * GAP), (json!("declined"), 1..100)]
    {
        block_on(async {
            let (world, _) = with_a_loss().await;
            let socket = world.machines[0].admin_socket().unwrap();
            let shown = socket.ask(json!({ "plan": { "lost": [2, 3], "gap": gap } })).await.unwrap();
            while round(&world, &shown).await.unwrap()["offline"] != 0 {}
            assert!(ends.contains(&end(&world).await), "{gap}");
            assert_eq!(readable(&world, [VALUES[0]]).await, [true]);
        });
    }
}

#[test]
fn a_topic_gets_its_replicas_back_once_there_are_three_nodes() {
    block_on(async {
        let mut world = start(Plan { spares: 2, ..calm_plan(3, 0) }).await;
        write_values(&world, &VALUES[..1]).await;
        kill(&mut world, &[2, 3]);
        settle().await;
        recover(&world, &[2, 3]).await;
        for wanted in [1, 3] {
            let place = world.machines.iter().position(|it| it.is_spare).unwrap();
            let peers = world.peers.clone();
            world.machines[place].only_join(&peers);
            assert!(world.join());
            sleep(60 * SETTLED).await;
            assert_eq!(
                world.image().unwrap().topic_named(TOPIC).unwrap().partitions[0].replicas.len(),
                wanted
            );
        }
    });
}

#[test]
fn a_serving_majority_outlasts_a_mistaken_recovery() {
    for nodes in [3, 5] {
        block_on(async {
            Epilogue::MistakenRecovery.run(&mut start(calm_plan(nodes, 0)).await).await.unwrap();
        });
    }
}

/// Whether this node knows of the condition `split_cluster`.
async fn has_alarm(world: &World, place: Place) -> bool {
    let request = ListPartitionReassignmentsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(CONDITIONS_TAG, Default::default());
    loop {
        let node = world.nodes.connect(place).expect("it runs");
        let response: Option<ListPartitionReassignmentsResponse> =
            node.ask(ApiKey::ListPartitionReassignments, 0, &request).await;
        if let Some(response) = response {
            return String::from_utf8_lossy(&response.unknown_tagged_fields[&CONDITIONS_TAG])
                .contains("split_cluster");
        }
    }
}

#[test]
fn the_alarm_of_a_split_ends_once_the_minority_has_an_empty_directory() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let lone = epilogue::mistaken_recovery(&mut world).await.unwrap();
        let other = (lone + 1) % 3;
        assert!(has_alarm(&world, lone).await && has_alarm(&world, other).await);
        world.machines[lone].kill_process();
        world.lose_disk(lone, false);
        world.machines[lone].start();
        sleep(60 * SETTLED).await;
        assert!(!has_alarm(&world, lone).await && !has_alarm(&world, other).await);
    });
}

#[test]
fn only_a_forced_election_of_the_metadata_holds_retention() {
    // The metadata is synced, so it elects a leader by itself after a power failure.
    for is_held in [false, true] {
        block_on(async {
            let mut world = start(Plan { synced: false, may_lose: true, ..calm_plan(3, 0) }).await;
            let (_, node) = leader(&world).await;
            for _ in 0..80 {
                assert!(takes_records(&node).await);
            }
            settle().await;
            kill(&mut world, &[3]);
            for place in 0..2 {
                if is_held {
                    world.machines[place].kill_process();
                    lose_newest_segments(&world, place, 1);
                } else {
                    world.machines[place].lose_power();
                    world.machines[place].power_up();
                }
                world.machines[place].start();
            }
            settle().await;
            recover(&world, &[3]).await;
            assert_eq!(plan(&world, &[]).await["is_holding"], is_held);
            assert_eq!(world.witness.seen().count(Path::Takeover), 0, "a takeover begins the hold by itself");
        });
    }
}

#[test]
fn an_earlier_retention_waits_for_the_operator() {
    block_on(async { Epilogue::OldSurvivor.run(&mut calm_cluster(0).await).await.unwrap() });
}

#[test]
fn a_partition_that_loses_every_copy_continues_above_its_noted_end() {
    block_on(async {
        let mut world = start(calm_plan(5, 0)).await;
        move_to(&world, [4]).await;
        let batch = keyed::batch(vec![(None, Some("x".into())); 4000], keyed::PAST_MS);
        let (_, node) = leader(&world).await;
        while end(&world).await < GAP + GAP / 4 {
            producer::write(&node, &partition(), batch.clone()).await;
        }
        let lost_end = end(&world).await;
        settle().await;
        kill(&mut world, &[4]);
        settle().await;
        recover(&world, &[4]).await;
        assert!(end(&world).await > lost_end);
    });
}
