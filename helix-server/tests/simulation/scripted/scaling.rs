//! Nodes that join, leave or die while something else goes wrong.

use helix_platform::ids::NodeId;
use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, MetadataRequest, MetadataResponse,
};

use super::moves::{move_to, settle, stop, throttle};
use super::*;
use crate::clients::{keyed, mover};
use crate::plan::FewReplicas;

const RECORDS: usize = 120;

/// The topic has its records on these nodes.
async fn cluster<const N: usize>(plan: Plan, nodes: [i32; N]) -> World {
    let world = start(plan).await;
    move_to(&world, nodes).await;
    let (_, node) = leader(&world).await;
    for _ in 0..RECORDS {
        assert!(takes_records(&node).await);
    }
    world
}

fn of_fleet(nodes: usize, spares: usize, fleet: Fleet) -> Plan {
    Plan { spares, fleet, ..calm_plan(nodes, 0) }
}

fn target(world: &World) -> Vec<i32> {
    let nodes = world.image().expect("a running node").topic_named(TOPIC).expect("the topic").partitions[0]
        .target_nodes();
    let mut nodes: Vec<i32> = nodes.into_iter().map(NodeId::get).collect();
    nodes.sort_unstable();
    nodes
}

fn is_moving(world: &World) -> bool {
    !world.image().expect("a running node").moves().is_empty()
}

async fn drain(world: &mut World, place: Place) {
    world.machines[place].prepare_to_leave();
    mover::drain(world.nodes.clone(), place, false).await;
    settle().await;
}

#[test]
fn a_dead_node_is_healed_and_gets_its_place_again() {
    block_on(async {
        let fleet = Fleet { racks: "abca", heal_after_ms: Some(15_000), ..Fleet::default() };
        let mut world = cluster(of_fleet(3, 1, fleet), [1, 2, 3]).await;
        world.join();
        throttle(&world, "2000").await;
        for is_finished in [false, true] {
            world.machines[2].kill_process();
            settle().await;
            assert_eq!(target(&world), [1, 2, 3]);
            settle().await;
            assert_eq!((target(&world), is_moving(&world)), (vec![1, 2, 4], !is_finished));
            assert!(!world.image().unwrap().is_voter(NodeId(3)));
            world.machines[2].start();
            settle().await;
            assert!(target(&world).contains(&3) && world.image().unwrap().is_voter(NodeId(3)));
            assert_eq!((world.is_still(), world.witness.verdict()), (Ok(()), None));
            throttle(&world, "0").await;
        }
    });
}

#[test]
fn restarts_of_all_other_nodes_do_not_put_off_the_healing() {
    block_on(async {
        let fleet = Fleet { heal_after_ms: Some(60_000), ..Fleet::default() };
        let mut world = cluster(of_fleet(4, 0, fleet), [1, 2, 4]).await;
        world.machines[3].kill_process();
        settle().await;
        for machine in &mut world.machines[..3] {
            machine.kill_process();
            machine.start();
            settle().await;
        }
        assert_eq!(target(&world), [1, 2, 4]);
        tokio::time::sleep(27 * SETTLED).await;
        assert_eq!(target(&world), [1, 2, 3]);
    });
}

#[test]
fn a_drain_leaves_a_target_that_has_died_or_filled_up() {
    for dies in [false, true] {
        block_on(async {
            let mut world = cluster(calm_plan(5, 0), [1, 2, 3]).await;
            throttle(&world, "2000").await;
            drain(&mut world, 2).await;
            assert_eq!((target(&world), is_moving(&world)), (vec![1, 2, 4], true));
            if dies {
                world.machines[3].kill_process();
                tokio::time::sleep(25 * SETTLED).await;
                assert_eq!(target(&world), [1, 2, 4], "it may only restart");
            } else {
                world.machines[3].fill_disk(1 << 20);
            }
            settle().await;
            throttle(&world, "0").await;
            settle().await;
            assert_eq!((target(&world), is_moving(&world)), (vec![1, 2, 5], false));
        });
    }
}

#[test]
fn a_drain_gives_a_partition_its_rack_back() {
    block_on(async {
        let mut world =
            cluster(of_fleet(5, 0, Fleet { racks: "abcac", ..Fleet::default() }), [1, 2, 3]).await;
        stop(&mut world.machines[4]).await;
        drain(&mut world, 2).await;
        assert_eq!(target(&world), [1, 2, 4]);
        world.machines[4].start();
        settle().await;
        assert!(target(&world).contains(&2) && target(&world).contains(&5) && !is_moving(&world));
    });
}

#[test]
fn new_topics_avoid_a_full_disk() {
    block_on(async {
        let mut world = calm_cluster_of(5, 0).await;
        move_to(&world, [1, 2, 3]).await;
        world.machines[3].fill_disk(1 << 20);
        admin::create(&world.nodes, &Ledger::new(Arc::clone(&world.witness)), "new", 8, 3).await;
        assert_eq!([4, 5].map(|node| world.image().unwrap().held_by(NodeId(node))), [0, 6]);
    });
}

#[test]
fn a_new_leader_does_not_delete_by_its_own_defaults() {
    block_on(async {
        let mut world =
            cluster(of_fleet(3, 1, Fleet { has_careless_spares: true, ..Fleet::default() }), [1, 2, 3]).await;
        world.join();
        move_to(&world, [4]).await;
        let (node, request) = (world.nodes.connect(3).unwrap(), reader::request(&partition(), 0, 1 << 20));
        let response: FetchResponse = node.ask(ApiKey::Fetch, reader::FETCH_VERSION, &request).await.unwrap();
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    });
}

#[test]
fn a_blank_disk_waits_for_its_own_cluster() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        world.start_stranger(&calm_plan(3, 0)).await;
        world.machines[..2].iter().for_each(|machine| machine.pause());
        world.lose_disk(2, false);
        world.machines[2].start();
        settle().await;
        assert_eq!(world.machines[2].state().unwrap().founding.record(), None);
        world.machines.iter().for_each(|machine| machine.resume());
        settle().await;
        assert_eq!((world.has_members(1), world.witness.verdict()), (Ok(()), None));
    });
}

/// Unlike [`World::join`], this never adds the other spares to its `--peers`.
async fn start_spare(world: &mut World, place: Place) {
    world.machines[place].is_spare = false;
    world.machines[place].power_up();
    world.machines[place].start();
    settle().await;
}

/// The active controller, as node 2 knows it.
async fn controller(world: &World) -> Place {
    let (node, request) = (world.nodes.connect(1).expect("a running node"), MetadataRequest::default());
    let response: MetadataResponse = node.ask(ApiKey::Metadata, 8, &request).await.expect("a response");
    Place::try_from(response.controller_id.0 - 1).expect("a node")
}

#[test]
fn a_joining_node_finds_a_controller_that_has_joined_after_it() {
    block_on(async {
        let mut world = start(of_fleet(3, 2, Fleet { racks: "aabac", ..Fleet::default() })).await;
        let is_registered = |world: &World| world.image().unwrap().broker(NodeId(4)).is_some();
        // Node 4 reaches only node 2, which loses its vote to node 5 in the third rack.
        for founder in [0, 2] {
            world.network.cut(founder, 3);
            world.network.cut(3, founder);
        }
        start_spare(&mut world, 3).await;
        start_spare(&mut world, 4).await;
        while let leader @ (0 | 2) = controller(&world).await {
            assert!(!is_registered(&world));
            world.machines[leader].kill_process();
            settle().await;
            world.machines[leader].start();
            settle().await;
        }
        settle().await;
        assert_eq!((controller(&world).await, is_registered(&world)), (4, true));
    });
}

#[test]
fn a_joining_node_finds_a_controller_that_its_list_has_at_an_old_address() {
    block_on(async {
        let mut world = start(of_fleet(3, 2, Fleet::default())).await;
        let mut founders = world.peers[..3].to_vec();
        founders[controller(&world).await].address = world.peers[4].address.clone();
        world.machines[3].only_join(&founders);
        start_spare(&mut world, 3).await;
        settle().await;
        assert!(world.image().unwrap().broker(NodeId(4)).is_some());
    });
}

#[test]
fn a_diverged_replica_is_kept_when_its_node_returns() {
    for has_left in [false, true] {
        block_on(async {
            let few_replicas = Some(FewReplicas { of_groups: 3, forced_up_to: 2 });
            let mut world = cluster(Plan { few_replicas, ..calm_plan(3, 0) }, [3]).await;
            if has_left {
                throttle(&world, "2000").await;
                drain(&mut world, 2).await;
                stop(&mut world.machines[2]).await;
            } else {
                world.lose_disk(2, true);
                world.machines[2].start();
                settle().await;
                move_to(&world, [1]).await;
            }
            settle().await;
            world.machines.iter().for_each(|machine| machine.force(TOPIC));
            settle().await;
            assert!(!is_moving(&world) && world.machines[2].return_disk() != has_left);
            world.machines[2].start();
            settle().await;
            let [file] = &world.machines[2].diverged_files()[..] else { panic!("not one file: {has_left}") };
            let offset = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["offset"].as_u64();
            assert!(file.lines().map(offset).take(RECORDS + 1).eq((0..=RECORDS as u64).map(Some)));
        });
    }
}

#[test]
fn blank_founders_follow_a_later_node_that_has_restarted() {
    block_on(async {
        let mut world = start(of_fleet(3, 1, Fleet::default())).await;
        world.join();
        settle().await;
        let record = |machine: &crate::machine::Machine| machine.state().unwrap().founding.record().cloned();
        let (before, founders) = (record(&world.machines[3]), world.peers[..3].to_vec());
        world.machines[3].kill_process();
        for machine in &mut world.machines[..3] {
            machine.lose_disk(false);
            machine.only_join(&founders);
        }
        world.machines.iter_mut().for_each(|machine| machine.start());
        settle().await;
        assert!(before.is_some() && world.machines.iter().all(|machine| record(machine) == before));
    });
}

#[test]
fn a_target_that_was_left_gets_no_more_records() {
    block_on(async {
        let mut world = cluster(calm_plan(5, 0), [1, 2, 3]).await;
        throttle(&world, "2000").await;
        move_to(&world, [1, 2, 4]).await;
        // It stays a learner until the next target responds.
        world.machines[4].kill_process();
        move_to(&world, [1, 2, 5]).await;
        let used_bytes = world.machines[3].written_bytes();
        throttle(&world, "0").await;
        settle().await;
        assert!(world.machines[3].written_bytes() < used_bytes + 20_000);
    });
}

#[test]
fn the_report_names_damage_and_the_deletion_that_gets_past_it() {
    block_on(async {
        const MARKED: &str = "a value that is nowhere else";
        const REPORT_TAG: i32 = 0x4858;
        let world = cluster(calm_plan(3, 0), [3]).await;
        let (node, batch) = (
            world.nodes.connect(2).unwrap(),
            keyed::batch(vec![(None, Some(MARKED.into()))], keyed::PAST_MS),
        );
        assert_eq!(producer::write(&node, &partition(), batch).await, Some(0));
        assert!(takes_records(&node).await);
        settle().await;
        world.machines[2].damage_bytes(MARKED.as_bytes());
        move_to(&world, [1]).await;
        let request =
            ListPartitionReassignmentsRequest::default().with_unknown_tagged_field(REPORT_TAG, "".into());
        let response: ListPartitionReassignmentsResponse =
            node.ask(ApiKey::ListPartitionReassignments, 0, &request).await.unwrap();
        let report = String::from_utf8_lossy(&response.unknown_tagged_fields[&REPORT_TAG]);
        let (_, advice) = report.split_once("delete-records main --partition 0 --before ").expect(&report);
        while !admin::delete_below(&world.nodes, &partition(), advice[..3].parse().unwrap()).await {}
        settle().await;
        assert!(!is_moving(&world), "{report}");
    });
}
