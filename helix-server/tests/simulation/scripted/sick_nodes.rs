//! Nodes that run, but can't serve.
//!
//! Sleeps pass in simulated time, which advances only while all tasks wait.

use std::sync::Arc;

use helix_platform::ids::NodeId;
use kafka_protocol::messages::{
    ApiKey, BrokerId, DeleteTopicsRequest, DeleteTopicsResponse, FetchResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse,
};
use tokio::time::{sleep, timeout};

use super::disks::{soon, starts};
use super::moves::{move_to, settle, stop};
use super::{SETTLED, block_on, calm_cluster, calm_plan, leader, partition, start, takes_records};
use crate::clients::call::{Connection, topic_name};
use crate::clients::ledger::Ledger;
use crate::clients::reader;
use crate::machine::Ended;
use crate::plan::{Plan, TOPIC};
use crate::process::Sickness;
use crate::witness::Path;
use crate::world::World;

/// Prepared segments are less than the reserve, and reads need the disk.
fn plan(nodes: usize) -> Plan {
    let mut plan = Plan { leader_return_delay_ms: Some(100), ..calm_plan(nodes, 0) };
    (plan.sizes.segment_bytes, plan.sizes.read_cache_bytes) = (64 << 10, 0);
    plan
}

async fn fill(node: &Connection) {
    for _ in 0..40 {
        assert!(takes_records(node).await);
    }
}

async fn fetch_first(node: &Connection) -> i16 {
    loop {
        let request = reader::request(&partition(), 0, 1);
        if let Some(response) =
            node.ask::<FetchResponse>(ApiKey::Fetch, reader::FETCH_VERSION, &request).await
        {
            return response.responses[0].partitions[0].error_code;
        }
    }
}

fn endure(sicknesses: &[Sickness]) {
    for (&sickness, place) in sicknesses.iter().flat_map(|it| [(it, 0), (it, 1)]) {
        block_on(async {
            let mut world = start(plan(3)).await;
            let ledger = Ledger::new(Arc::clone(&world.witness));
            let visitors = crate::sickness::Visitors::arrive(&world, &ledger, true).await;
            assert_eq!(
                visitors.endure(&mut world, &ledger, (place, sickness), sickness.limit()).await,
                Ok(())
            );
            assert_eq!(world.witness.verdict(), None);
        });
    }
}

#[test]
fn clients_continue_beside_a_sick_disk_or_link() {
    endure(&Sickness::ALL[..6]);
}

#[test]
fn a_clock_that_is_wrong_by_years_deletes_and_refuses_nothing() {
    endure(&Sickness::ALL[6..]);
}

#[test]
fn retention_that_runs_before_the_handover_ignores_the_wrong_clock() {
    // Retention runs every 700 ms.
    for tenths in 0..7 {
        block_on(async {
            let mut world = calm_cluster(0).await;
            let (place, _) = leader(&world).await;
            sleep(3 * SETTLED + tenths * SETTLED / 10).await;
            world.machines[place].set_sickness(Some(Sickness::YearsAhead));
            sleep(3 * SETTLED).await;
            assert_eq!(fetch_first(&leader(&world).await.1).await, 0, "{tenths}");
        });
    }
}

#[test]
fn no_leadership_moves_if_all_nodes_have_the_same_trouble() {
    for sickness in [Sickness::HungDisk, Sickness::SlowDisk] {
        block_on(async {
            let mut world = start(plan(3)).await;
            let (place, node) = leader(&world).await;
            let elections = world.witness.seen().count(Path::Election);
            world.machines.iter_mut().for_each(|it| it.set_sickness(Some(sickness)));
            let _waits = timeout(40 * SETTLED, async {
                loop {
                    takes_records(&node).await;
                }
            })
            .await;
            // The leader's disk is the last one to return.
            for other in [1, 2, 0].map(|step| (place + step) % 3) {
                world.machines[other].set_sickness(None);
                sleep(SETTLED * 3 / 4).await;
            }
            settle().await;
            assert!(takes_records(&node).await);
            assert_eq!(world.witness.seen().count(Path::Election), elections, "{sickness:?}");
        });
    }
}

#[test]
fn a_partition_that_is_too_busy_for_any_link_does_not_wander() {
    block_on(async {
        let mut world = start(plan(3)).await;
        leader(&world).await;
        let elections = || world.witness.seen().count(Path::Election);
        let before = elections();
        world.machines.iter_mut().for_each(|it| it.set_sickness(Some(Sickness::SlowLink)));
        let writing = async {
            loop {
                let (_, node) = leader(&world).await;
                while takes_records(&node).await {}
            }
        };
        let _never_ends = timeout(300 * SETTLED, writing).await;
        // The metadata and the partition leave once, and the partition may return to its preferred leader.
        let changes = elections() - before;
        assert!((1..=3).contains(&changes), "{changes}");
    });
}

#[test]
fn waiting_clients_are_sent_on_and_leaderships_return_after_a_healthy_time() {
    block_on(async {
        let mut world = start(plan(3)).await;
        let (place, node) = leader(&world).await;
        fill(&node).await;
        world.machines[place].set_sickness(Some(Sickness::HungDisk));
        let waiting = futures_util::future::join(takes_records(&node), fetch_first(&node));
        let (is_taken, code) = timeout(7 * SETTLED, waiting).await.expect("both get an error");
        assert!(!is_taken && code != 0);

        world.machines[place].set_sickness(None);
        sleep(20 * SETTLED).await;
        assert_ne!(leader(&world).await.0, place);
        sleep(20 * SETTLED).await;
        assert_eq!(leader(&world).await.0, place);
    });
}

#[test]
fn a_stalled_node_is_healed_and_can_be_stopped() {
    block_on(async {
        let mut plan = plan(4);
        plan.fleet.heal_after_ms = Some(8000);
        let mut world = start(plan).await;
        move_to(&world, [1, 2, 3]).await;
        world.machines[0].set_sickness(Some(Sickness::HungDisk));
        let broker = Arc::clone(&world.nodes.services()[1].broker);
        let is_healed = || {
            let image = broker.image();
            image.moves().is_empty()
                && image.topic_named(TOPIC).unwrap().partitions[0]
                    .replicas
                    .iter()
                    .all(|it| it.node != NodeId(1))
        };
        assert!(soon(is_healed).await);
        world.machines[0].ask_to_stop();
        sleep(12 * SETTLED).await;
        assert!(matches!(world.machines[0].reap().await, Some(Ended::Failed(_))));
    });
}

#[test]
fn bad_sectors_are_repaired_from_another_replica() {
    block_on(async {
        let world = start(plan(3)).await;
        let (place, node) = leader(&world).await;
        fill(&node).await;
        world.machines[place].disks()[0].fail_reads_of_old_files();
        assert_ne!(fetch_first(&node).await, 0);
        sleep(60 * SETTLED).await;
        assert_eq!((fetch_first(&node).await, world.witness.verdict()), (0, None));
    });
}

#[test]
fn a_full_follower_keeps_room_for_the_metadata_and_starts_again() {
    block_on(async {
        let mut world = start(plan(3)).await;
        let (place, node) = leader(&world).await;
        let full = (place + 1) % 3;
        world.machines[full].set_sickness(Some(Sickness::FullDisk));
        sleep(3 * SETTLED).await;
        for _ in 0..5 {
            fill(&node).await;
        }
        crate::clients::admin::configure(&world.nodes, Some(TOPIC), &[("retention.bytes", "9000000")]).await;
        let broker = Arc::clone(&world.nodes.services()[full].broker);
        assert!(
            soon(|| broker.image().topic_named(TOPIC).unwrap().configs.contains_key("retention.bytes")).await
        );
        world.machines[full].kill_process();
        assert!(starts(&mut world, full).await);
    });
}

#[test]
fn a_deletion_frees_a_full_follower_that_has_fallen_behind() {
    block_on(async {
        let mut world = start(plan(3)).await;
        let (place, node) = leader(&world).await;
        for _ in 0..25 {
            fill(&node).await;
        }
        world.machines[(place + 1) % 3].set_sickness(Some(Sickness::FullDisk));
        sleep(3 * SETTLED).await;
        fill(&node).await;
        settle().await;
        assert!(world.witness.agreement().is_err());
        while !crate::clients::admin::delete_below(&world.nodes, &partition(), 900).await {}
        assert!(soon(|| world.witness.agreement().is_ok()).await);
        assert_eq!(world.witness.verdict(), None);
    });
}

async fn tell(world: &World, place: usize, action: &'static str) {
    let request = UnregisterBrokerRequest::default()
        .with_broker_id(BrokerId(place as i32 + 1))
        .with_unknown_tagged_field(0x4858, format!("{action:?}").into());
    let node = world.nodes.connect(place).expect("it runs");
    while node
        .ask::<UnregisterBrokerResponse>(ApiKey::UnregisterBroker, 0, &request)
        .await
        .is_none_or(|it| it.error_code != 0)
    {}
    settle().await;
}

#[test]
fn a_demotion_outlasts_restarts_until_it_is_cancelled() {
    block_on(async {
        let mut world = start(plan(3)).await;
        let (place, _) = leader(&world).await;
        tell(&world, place, "demote").await;
        assert_ne!(leader(&world).await.0, place);
        for machine in &mut world.machines {
            stop(machine).await;
        }
        world.machines.iter_mut().for_each(|machine| machine.start());
        settle().await;
        assert_ne!(leader(&world).await.0, place);
        tell(&world, place, "canceldemotion").await;
        assert_eq!(leader(&world).await.0, place);
    });
}

#[test]
fn a_jump_of_all_clocks_deletes_records_only_once_it_is_accepted() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        leader(&world).await;
        world.machines.iter_mut().for_each(|it| it.set_sickness(Some(Sickness::YearsAhead)));
        settle().await;
        let (_, node) = leader(&world).await;
        assert_eq!(fetch_first(&node).await, 0);
        for place in 0..2 {
            tell(&world, place, "acceptclock").await;
        }
        assert_eq!(fetch_first(&node).await, kafka_protocol::ResponseError::OffsetOutOfRange.code());
    });
}

/// The schema registry relies on this to know that its topic doesn't exist.
#[test]
fn a_node_whose_disk_has_failed_confirms_no_change_that_it_lacks() {
    let is_refused = async |seed| {
        let mut world = calm_cluster(seed).await;
        let place = seed as usize % 3;
        let (node, services) = (world.nodes.connect(place).unwrap(), world.nodes.services().remove(place));
        // The node then takes a while to end.
        world.machines[place].set_slow_disk(300);
        world.machines[place].fail_syncs(false);
        let request =
            DeleteTopicsRequest::default().with_topic_names(vec![topic_name(TOPIC)]).with_timeout_ms(5000);
        let response: Option<DeleteTopicsResponse> = node.ask(ApiKey::DeleteTopics, 5, &request).await;
        let error = response.map(|it| it.responses[0].error_code);
        assert!(error != Some(0) || services.broker.image().topic_named(TOPIC).is_none(), "seed {seed}");
        error.is_some_and(|it| it != 0)
    };
    assert!((0..6).filter(|seed| block_on(is_refused(*seed))).count() > 0);
}
