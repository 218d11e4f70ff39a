//! An operator recovers a cluster by its plan alone. Sleeps pass in simulated time.

use serde_json::{Value, json};
use tokio::time::sleep;

use super::disks::starts;
use super::moves::{move_to, settle, stop};
use super::pairs::{configure, lose_newest_segments, pair, writes};
use super::{SETTLED, block_on, calm_plan, leader, partition, readable, start, tiering, write_values};
use crate::clients::ledger::{Ledger, Partition};
use crate::clients::{admin, damaged, mover, producer, reader};
use crate::fleet::Fleet;
use crate::machine::Ended;
use crate::plan::{Extras, Plan, TOPIC};
use crate::witness::Path;
use crate::world::World;

const VALUES: [&str; 2] = ["an early value", "a late value"];

async fn cluster<const N: usize>(replicas: [i32; N]) -> World {
    let world = start(Plan { synced: true, ..calm_plan(5, 0) }).await;
    move_to(&world, replicas).await;
    write_values(&world, &VALUES[..1]).await;
    world
}

pub(super) async fn plan(world: &World, lost: &[i32]) -> Value {
    world.machines[0]
        .admin_socket()
        .expect("it runs")
        .ask(json!({ "plan": { "lost": lost } }))
        .await
        .expect("a plan")
}

pub(super) async fn round(world: &World, plan: &Value) -> Result<Value, String> {
    sleep(SETTLED).await;
    world.machines[0].admin_socket().expect("it runs").ask(json!({ "execute": { "plan": plan["id"] } })).await
}

/// Follows plans to the end, and returns the last one.
pub(super) async fn recover(world: &World, lost: &[i32]) -> Value {
    let mut shown = plan(world, lost).await;
    for _ in 0..200 {
        let progress = round(world, &shown).await.expect("a round");
        if progress["offline"] == 0 && progress["lost"] == json!([]) {
            return shown;
        } else if progress["unannounced"] != 0 {
            shown = plan(world, lost).await;
        }
    }
    panic!("no way out: {}", plan(world, lost).await);
}

pub(super) fn kill(world: &mut World, nodes: &[usize]) {
    nodes.iter().for_each(|node| world.machines[node - 1].kill_process());
}

#[test]
fn the_longest_log_continues_after_most_nodes_are_lost() {
    block_on(async {
        let mut world = cluster([1, 2, 3, 4, 5]).await;
        kill(&mut world, &[1]);
        write_values(&world, &VALUES[1..]).await;
        kill(&mut world, &[3, 4, 5]);
        // A leader would fill node 1 until it resigns.
        settle().await;
        world.machines[0].start();
        settle().await;
        recover(&world, &[3, 4, 5]).await;
        assert_eq!(readable(&world, VALUES).await, [true; 2]);
        assert_eq!(world.image().unwrap().brokers().count(), 2);
    });
}

#[test]
fn a_drain_that_needed_a_lost_node_is_cancelled() {
    block_on(async {
        let mut world = cluster([1, 2, 3, 4]).await;
        kill(&mut world, &[5]);
        settle().await;
        while world.image().unwrap().staying_nodes().count() == 5 {
            mover::drain(world.nodes.clone(), 3, false).await;
            sleep(SETTLED).await;
        }
        assert_eq!(recover(&world, &[5]).await["cancelled_drains"], json!([4]));
        settle().await;
        let image = world.image().unwrap();
        assert_eq!(Vec::from_iter(image.staying_nodes().map(|it| it.get())), [1, 2, 3, 4]);
        assert_eq!(image.topic_named(TOPIC).unwrap().partitions[0].replicas.len(), 4);
    });
}

#[test]
fn a_partition_without_a_copy_starts_empty_as_announced() {
    block_on(async {
        let mut world = cluster([3, 4, 5]).await;
        kill(&mut world, &[3, 4, 5]);
        settle().await;
        let shown = recover(&world, &[3, 4, 5]).await;
        assert_eq!(shown["partitions"][0]["loss"]["unknown"]["from"], 0);
        write_values(&world, &VALUES[1..]).await;
        assert_eq!(readable(&world, VALUES).await, [false, true]);
    });
}

#[test]
fn a_recovery_continues_after_its_node_has_restarted_at_any_step() {
    for rounds in 1..6 {
        block_on(async {
            let mut world = cluster([2, 3, 4]).await;
            kill(&mut world, &[3, 4, 5]);
            settle().await;
            let first = plan(&world, &[3, 4, 5]).await;
            for _ in 0..rounds {
                round(&world, &first).await.unwrap();
            }
            kill(&mut world, &[1]);
            world.machines[0].start();
            settle().await;
            recover(&world, &[3, 4, 5]).await;
            assert_eq!(readable(&world, [VALUES[0]]).await, [true], "{rounds}");
        });
    }
}

#[test]
fn only_nodes_that_are_named_and_unheard_are_given_up() {
    block_on(async {
        let mut world = cluster([1, 3, 4]).await;
        kill(&mut world, &[3, 4]);
        settle().await;
        let heard = plan(&world, &[3, 4, 5]).await;
        assert!(round(&world, &heard).await.unwrap_err().contains("node 5 is not lost"));
        let unnamed = plan(&world, &[]).await;
        for _ in 0..20 {
            assert_eq!(round(&world, &unnamed).await.unwrap()["blocked"], 1);
        }
        world.machines[2].start();
        assert_eq!(readable(&world, [VALUES[0]]).await, [true]);
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn lost_nodes_that_return_disturb_nothing() {
    block_on(async {
        let mut world = cluster([2, 3, 4]).await;
        kill(&mut world, &[3, 4, 5]);
        settle().await;
        recover(&world, &[3, 4, 5]).await;
        write_values(&world, &VALUES[1..]).await;
        world.machines[2..].iter_mut().for_each(|machine| machine.start());
        settle().await;
        assert_eq!(plan(&world, &[]).await["partitions"], json!([]));
        kill(&mut world, &[3, 4, 5]);
        assert_eq!(readable(&world, VALUES).await, [true; 2]);
    });
}

/// Cuts one machine off from the first three.
fn cut_off(world: &World, far: usize) {
    for near in 0..3 {
        world.network.cut(near, far);
        world.network.cut(far, near);
    }
}

#[test]
fn a_lost_node_that_thaws_hands_no_leadership_to_another() {
    block_on(async {
        let mut world = cluster([4, 5]).await;
        (3..5).for_each(|place| cut_off(&world, place));
        settle().await;
        let (first, _) = leader(&world).await;
        recover(&world, &[4, 5]).await;
        let elections = world.witness.seen().count(Path::Election);
        world.network.heal();
        cut_off(&world, 7 - first);
        sleep(3 * SETTLED).await;
        world.machines[first].prepare_to_leave();
        assert!(matches!(world.machines[first].reap().await, Some(Ended::Removed)));
        assert_eq!(world.witness.seen().count(Path::Election), elections);
    });
}

#[test]
fn the_shorter_retention_of_a_survivor_deletes_nothing() {
    block_on(async {
        let fleet = Fleet { has_careless_spares: true, ..Fleet::default() };
        let mut world = start(Plan { spares: 1, fleet, ..calm_plan(3, 0) }).await;
        world.join();
        move_to(&world, [4]).await;
        for _ in 0..3 {
            assert_eq!(tiering::write(&world, &partition()).await, 0);
        }
        kill(&mut world, &[1, 2, 3]);
        settle().await;
        let socket = world.machines[3].admin_socket().expect("it runs");
        let shown = socket.ask(json!({ "plan": { "lost": [1, 2, 3] } })).await.unwrap();
        assert_eq!(shown["settings"]["kept"]["log.retention.bytes"], "-1");
        for _ in 0..30 {
            socket.ask(json!({ "execute": { "plan": shown["id"] } })).await.unwrap();
            sleep(SETTLED).await;
        }
        assert_eq!(world.image().unwrap().brokers().count(), 1);
        mover::release_hold(&world.nodes).await;
        settle().await;
        assert_eq!(reader::list_offset(&world.nodes.connect(3).unwrap(), &partition(), -2).await, Some(0));
    });
}

#[test]
fn a_lost_node_remembers_its_removal() {
    block_on(async {
        let mut world = cluster([4, 5]).await;
        kill(&mut world, &[4, 5]);
        settle().await;
        recover(&world, &[4, 5]).await;
        world.machines[3].prepare_to_leave();
        for _start in 0..2 {
            world.machines[3].start();
            settle().await;
            assert!(matches!(world.machines[3].reap().await, Some(Ended::Removed)));
            cut_off(&world, 3);
        }
    });
}

#[test]
fn a_node_that_the_others_refuse_does_not_give_them_up() {
    block_on(async {
        let mut world = start(calm_plan(3, 0)).await;
        let copy = world.machines[0].copy_disks();
        leader(&world).await;
        settle().await;
        settle().await;
        world.machines[0].restore_disks(copy);
        assert!(!starts(&mut world, 0).await);
        let socket = world.machines[0].admin_socket().expect("it runs");
        let refusal = socket.ask(json!({ "plan": { "lost": [2, 3] } })).await.unwrap_err();
        assert!(refusal.contains("run this command on node 2"), "{refusal}");
    });
}

/// Node 1 is down while `meanwhile` runs. Then nodes 2 and 3 die, and node 1 starts.
async fn with_old_survivor(meanwhile: impl AsyncFnOnce(&mut World)) -> World {
    let mut world = start(Plan { synced: true, spares: 1, ..calm_plan(3, 0) }).await;
    move_to(&world, [2, 1]).await;
    write_values(&world, &VALUES[..1]).await;
    settle().await;
    kill(&mut world, &[1]);
    settle().await;
    meanwhile(&mut world).await;
    settle().await;
    kill(&mut world, &[2, 3]);
    settle().await;
    world.machines[0].start();
    settle().await;
    world
}

/// Returns the first plan.
async fn recover_metadata(world: &World, lost: &[i32]) -> Value {
    let first = plan(world, lost).await;
    while plan(world, lost).await["metadata"] != Value::Null {
        round(world, &first).await.expect("a round");
    }
    first
}

#[test]
fn old_metadata_does_not_vouch_for_one_of_two_replicas() {
    block_on(async {
        let world = with_old_survivor(async |world| {
            configure(world, "helix.isr.shrink.enable", "true").await;
            write_values(world, &VALUES[1..]).await;
        })
        .await;
        for shown in [recover_metadata(&world, &[2, 3]).await, plan(&world, &[2, 3]).await] {
            assert_ne!(shown["partitions"][0]["loss"]["unknown"], Value::Null, "{shown}");
        }
    });
}

#[test]
fn a_new_topic_never_gets_the_log_of_a_forgotten_one() {
    let create = async |world: &World, topic: &str, replicas| {
        admin::create(&world.nodes, &Ledger::new(world.witness.clone()), topic, 1, replicas).await;
        settle().await;
        world.image().unwrap().topic_named(topic).unwrap().partitions[0].group
    };
    block_on(async {
        let mut forgotten = None;
        let mut world = with_old_survivor(async |world| {
            forgotten = Some(create(world, "forgotten", 2).await);
            let partition = Partition { topic: "forgotten".to_owned(), number: 0 };
            assert_eq!(tiering::write(world, &partition).await, 0);
        })
        .await;
        recover_metadata(&world, &[2, 3]).await;
        settle().await;
        assert_ne!(Some(create(&world, "new", 1).await), forgotten);
        world.machines[2].start();
        settle().await;
        assert_eq!(world.machines[2].diverged_files().len(), 1);
    });
}

#[test]
fn a_node_that_has_joined_meanwhile_is_not_passed_over() {
    block_on(async {
        let world = with_old_survivor(async |world| {
            assert!(world.join());
            while world.nodes.connect(3).is_none() {
                sleep(SETTLED).await;
            }
        })
        .await;
        let refusal = round(&world, &plan(&world, &[2, 3]).await).await.unwrap_err();
        assert!(refusal.contains("node 4 has joined"), "{refusal}");
    });
}

#[test]
fn nothing_is_reassigned_before_the_operator_has_seen_the_loss() {
    block_on(async {
        let mut world = cluster([4, 5]).await;
        let early = plan(&world, &[4, 5]).await;
        assert_eq!(early["partitions"], json!([]));
        kill(&mut world, &[4, 5]);
        settle().await;
        for _ in 0..15 {
            round(&world, &early).await.unwrap();
        }
        assert_eq!(round(&world, &early).await.unwrap()["unannounced"], 1);
        assert!(world.image().unwrap().moves().is_empty());
        world.machines[3..].iter_mut().for_each(|machine| machine.start());
        assert_eq!(readable(&world, [VALUES[0]]).await, [true]);
    });
}

#[test]
fn the_plan_doubts_what_a_leader_has_stored_after_it_was_cut_off() {
    block_on(async {
        let mut world = cluster([1, 2, 3]).await;
        let (survivor, node) = leader(&world).await;
        let others = Vec::from_iter((0..5).filter(|place| *place != survivor));
        for &other in &others {
            world.network.cut(survivor, other);
            world.network.cut(other, survivor);
        }
        assert_ne!(producer::write_plain(&node, &partition()).await, Some(0));
        settle().await;
        write_values(&world, &VALUES[1..]).await;
        others.iter().for_each(|place| world.machines[*place].kill_process());
        let socket = world.machines[survivor].admin_socket().unwrap();
        let plan = socket.ask(json!({ "plan": { "lost": [] } })).await.unwrap();
        let loss = &plan["partitions"][0]["loss"]["unknown"];
        assert_eq!(loss["doubtful_from"], loss["from"].as_i64().unwrap() - 1, "{loss}");
    });
}

#[test]
fn the_plan_names_the_temporary_disk_that_has_the_only_replica() {
    block_on(async {
        let mut world = cluster([1]).await;
        world.machines[1].lose_disk(true);
        assert!(starts(&mut world, 1).await);
        move_to(&world, [2]).await;
        assert!(world.machines[1].return_disk());
        assert!(starts(&mut world, 1).await);
        settle().await;
        assert_eq!(plan(&world, &[]).await["partitions"][0]["former_disks"], json!([2]));
        assert!(world.machines[1].return_disk());
        assert!(starts(&mut world, 1).await);
        assert_eq!(readable(&world, [VALUES[0]]).await, [true]);
    });
}

#[test]
fn a_secured_node_without_tls_takes_steps_only_from_its_own_operator() {
    block_on(async {
        let mut world =
            start(Plan { extras: Extras { acls: true, ..Extras::default() }, ..calm_plan(3, 0) }).await;
        move_to(&world, [2]).await;
        world.machines[1].lose_disk(false);
        assert!(starts(&mut world, 1).await);
        settle().await;
        let shown = plan(&world, &[]).await;
        assert_eq!(shown["closed_nodes"], json!([2]));
        assert!(round(&world, &shown).await.unwrap()["remarks"].to_string().contains("takes no steps"));
        settle().await;
        assert_eq!(round(&world, &shown).await.unwrap()["offline"], 1);
        let socket = world.machines[1].admin_socket().unwrap();
        let own = socket.ask(json!({ "plan": { "lost": [] } })).await.unwrap();
        socket.ask(json!({ "execute": { "plan": own["id"] } })).await.unwrap();
        write_values(&world, &VALUES[1..]).await;
    });
}

#[test]
fn a_blank_disk_that_could_not_register_takes_part() {
    block_on(async {
        let mut world = cluster([1, 2, 3]).await;
        kill(&mut world, &[3, 4, 5]);
        world.machines[1].lose_disk(false);
        world.machines[1].start();
        settle().await;
        recover(&world, &[3, 4, 5]).await;
        assert_eq!(readable(&world, [VALUES[0]]).await, [true]);
    });
}

#[test]
fn a_partition_that_waited_for_a_node_loses_nothing_without_a_new_confirmation() {
    block_on(async {
        let mut world = cluster([2]).await;
        world.machines[1].lose_disk(true);
        settle().await;
        let waiting = plan(&world, &[]).await;
        assert_eq!(waiting["partitions"][0]["steps"], json!([{ "start_node": 2 }]));
        assert!(starts(&mut world, 1).await);
        for _ in 0..15 {
            round(&world, &waiting).await.unwrap();
        }
        assert_eq!(round(&world, &waiting).await.unwrap()["unannounced"], 1);
        assert!(world.machines[1].return_disk());
        world.machines[1].start();
        assert_eq!(readable(&world, [VALUES[0]]).await, [true]);
    });
}

#[test]
fn a_survivor_that_has_restarted_without_a_quorum_plans_for_its_partitions() {
    block_on(async {
        let mut calm = Plan { synced: true, ..calm_plan(3, 0) };
        // A new segment would bring a checkpoint too.
        calm.sizes.segment_bytes = 4 << 20;
        let mut world = start(calm).await;
        write_values(&world, &VALUES[..1]).await;
        sleep(SETTLED).await;
        kill(&mut world, &[1, 2, 3]);
        world.machines[0].start();
        settle().await;
        let shown = plan(&world, &[2, 3]).await;
        assert_eq!(shown["partitions"][0]["choice"], json!({ "replica": 1 }), "{shown}");
        recover(&world, &[2, 3]).await;
        assert_eq!(readable(&world, [VALUES[0]]).await, [true]);
    });
}

#[test]
fn a_damaged_replica_votes_for_the_copy_that_the_plan_has_chosen() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        write_values(&world, &VALUES).await;
        for _ in 0..400 {
            assert!(writes(&world, first).await);
        }
        sleep(2 * SETTLED).await;
        for (place, segments) in [(first, 2), (second, 1)] {
            world.machines[place].kill_process();
            lose_newest_segments(&world, place, segments);
        }
        world.machines.iter_mut().for_each(|machine| machine.start());
        assert!(!writes(&world, second).await);
        assert_eq!(recover(&world, &[]).await["partitions"][0]["choice"], json!({ "replica": second + 1 }));
        assert_eq!(readable(&world, VALUES).await, [true; 2]);
    });
}

/// The record is corrupt on these nodes, and a consumer has tried to read it.
async fn with_corrupt_value(nodes: &[usize]) -> World {
    let mut world = cluster([1, 2, 3]).await;
    write_values(&world, &VALUES[1..]).await;
    for machine in &mut world.machines[..3] {
        stop(machine).await;
    }
    for node in nodes {
        world.machines[node - 1].damage_bytes(VALUES[0].as_bytes());
        world.machines[node - 1].start();
    }
    assert_eq!(readable(&world, VALUES).await, [false; 2]);
    settle().await;
    world
}

#[test]
fn the_plan_names_a_partition_whose_record_no_replica_has() {
    block_on(async {
        let world = with_corrupt_value(&[1, 2, 3]).await;
        assert_eq!(plan(&world, &[]).await["corrupt"], json!([[TOPIC, 0]]));
        damaged::drop_all(world.nodes.clone(), TOPIC.to_owned()).await;
        assert_eq!(readable(&world, VALUES).await, [false, true]);
        sleep(60 * SETTLED).await;
        assert_eq!(plan(&world, &[]).await["corrupt"], json!([]));
    });
}

#[test]
fn nothing_is_dropped_that_another_replica_has_intact() {
    block_on(async {
        let mut world = with_corrupt_value(&[1, 2]).await;
        damaged::drop_all(world.nodes.clone(), TOPIC.to_owned()).await;
        assert!(starts(&mut world, 2).await);
        damaged::drop_all(world.nodes.clone(), TOPIC.to_owned()).await;
        sleep(60 * SETTLED).await;
        assert_eq!(readable(&world, VALUES).await, [true; 2]);
    });
}
