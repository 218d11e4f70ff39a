//! Share groups whose leaders are cut off, restarted or lost.
use serde_json::json;

use super::moves::{settle, stop};
use super::{lost_nodes, *};
use crate::clients::share_member::{GROUP_RESOURCE, Member};
use crate::clients::sharing::{ACCEPT, GROUP};

/// A member, and what its first fetch has got.
pub(super) async fn fetching(world: &World, name: &str, topic: &str) -> (Member, Vec<(i64, i16)>) {
    loop {
        let mut member = Member::join(&world.nodes, name, topic).await;
        if let Some(held) = member.fetch(&[], 1).await {
            return (member, held);
        }
    }
}

/// Creates the topic `single` with one replica. Returns a member that has fetched, and the replica's place.
async fn member_of_single(world: &World) -> (Member, usize) {
    admin::create(&world.nodes, &Ledger::new(Arc::clone(&world.witness)), "single", 1, 1).await;
    let (member, _) = fetching(world, "member", "single").await;
    let image = world.image().expect("it runs");
    (member, image.topic_named("single").expect("it exists").partitions[0].target_nodes()[0].0 as usize - 1)
}

async fn write(world: &World) -> Option<i16> {
    let single = Partition { topic: "single".to_owned(), number: 0 };
    producer::write_plain(&world.nodes.connect_to_leader("single", 0).await?, &single).await
}

fn isolate(world: &World, place: usize) {
    for other in (0..3).filter(|other| *other != place) {
        world.network.cut(place, other);
        world.network.cut(other, place);
    }
}

#[test]
fn deliveries_pause_while_no_progress_is_stored() {
    block_on(async {
        let world = calm_cluster(0).await;
        let (mut member, place) = member_of_single(&world).await;
        assert_eq!([write(&world).await, write(&world).await], [Some(0); 2]);
        assert_eq!(member.fetch(&[], 1).await, Some(vec![(0, 1)]));
        isolate(&world, place);
        assert_eq!(member.fetch(&[(0, ACCEPT)], 0).await, None);
        assert_eq!(member.fetch(&[], 1).await, Some(Vec::new()));
        world.network.heal();
        let mut held = Vec::new();
        for _ in 0..50 {
            held.extend(member.fetch(&[], 1).await.expect("the leader stays"));
        }
        assert_eq!(held.first(), Some(&(1, 1)));
    });
}

#[test]
fn a_leader_that_is_cut_off_neither_confirms_nor_delivers() {
    block_on(async {
        let world = calm_cluster(0).await;
        let (mut idle, _) = fetching(&world, "idle", TOPIC).await;
        let (place, node) = leader(&world).await;
        assert!(takes_records(&node).await);
        let (mut holder, held) = fetching(&world, "holder", TOPIC).await;
        assert_eq!(held, [(0, 1)]);
        isolate(&world, place);
        assert_eq!(tokio::join!(holder.fetch(&[(0, ACCEPT)], 0), idle.fetch(&[], 1)), (None, None));
        // The next leader does not resolve `latest` again.
        assert_eq!(fetching(&world, "next", TOPIC).await.1, held);
    });
}

#[test]
fn restarts_raise_no_delivery_count() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        fetching(&world, "member", TOPIC).await;
        for _ in 0..10 {
            let (place, _) = leader(&world).await;
            let (_member, held) = fetching(&world, "member", TOPIC).await;
            assert_eq!(held, [(0, 1)]);
            stop(&mut world.machines[place]).await;
            world.machines[place].start();
            settle().await;
        }
    });
}

#[test]
fn new_records_with_the_offsets_of_lost_ones_are_delivered() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let (mut member, place) = member_of_single(&world).await;
        assert_eq!(write(&world).await, Some(0));
        assert_eq!(member.fetch(&[], 1).await, Some(vec![(0, 1)]));
        assert_eq!(member.fetch(&[(0, ACCEPT)], 0).await, Some(Vec::new()));
        drop(member);
        world.machines[place].lose_disk(false);
        world.machines[place].power_up();
        world.machines[place].start();
        while write(&world).await != Some(0) {
            settle().await;
            let Some(socket) = world.machines[0].admin_socket() else { continue };
            if let Ok(plan) = socket.ask(json!({ "plan": { "lost": [], "gap": "declined" } })).await {
                let _is_repeated = lost_nodes::round(&world, &plan).await;
            }
        }
        assert_eq!(fetching(&world, "member", "single").await.1, [(0, 1)]);
    });
}

#[test]
fn a_leader_with_late_metadata_starts_a_group_as_configured() {
    // In some of these, the slow link comes from the leader of the metadata, and not from the coordinator.
    for seed in 0..16 {
        block_on(async {
            let world = calm_cluster(seed).await;
            let (place, _) = leader(&world).await;
            let mut member = Member::join(&world.nodes, "member", TOPIC).await;
            world.network.slow_down((place + 1 + seed as usize % 2) % 3, place, Duration::from_millis(100));
            let settings = [("share.auto.offset.reset", "earliest")];
            admin::configure_resource(&world.nodes, GROUP_RESOURCE, GROUP, &settings).await;
            let mut held = Vec::new();
            for _ in 0..20 {
                // One response in 300 is lost.
                held.extend(member.fetch(&[], 1).await.into_iter().flatten());
            }
            assert_eq!(held.first(), Some(&(0, 1)), "seed {seed}");
        });
    }
}
