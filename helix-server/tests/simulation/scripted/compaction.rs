//! Damage in compacted partitions. Random faults mostly hit bytes that are dead already.

use bytes::Bytes;
use serde_json::json;

use super::*;
use crate::clients::damaged;
use crate::clients::keyed::{self, Keyed, TABLE};
use crate::witness::Path;

/// The value that gets damaged.
pub(super) const MARKED: &str = "a value that is nowhere else";

pub(super) async fn table(world: &World) -> Keyed {
    let (ledger, plan) = (Ledger::new(Arc::clone(&world.witness)), Plan::new(0, 0).compaction.at_once());
    keyed::create(&world.nodes, &ledger, plan, 3).await;
    let (node_count, begun) = (world.machines.len(), tokio::time::Instant::now());
    Keyed { nodes: world.nodes.clone(), ledger, plan, node_count, begun }
}

/// Writes one batch, and gives the replicas the time for two passes.
pub(super) async fn put(world: &World, changes: &[(&str, Option<&str>)]) {
    put_at(world, changes, keyed::PAST_MS).await;
}

pub(super) async fn put_at(world: &World, changes: &[(&str, Option<&str>)], timestamp_ms: i64) {
    let bytes = |text: &str| Bytes::from(text.to_owned());
    let batch = keyed::batch(
        changes.iter().map(|(key, value)| (Some(bytes(key)), value.map(bytes))).collect(),
        timestamp_ms,
    );
    loop {
        let leader = world.nodes.connect_to_leader(TABLE, 0).await;
        if let Some(leader) = leader
            && producer::write(&leader, &keyed::partition(), batch.clone()).await == Some(0)
        {
            return tokio::time::sleep(3 * SETTLED).await;
        }
        tokio::time::sleep(SETTLED / 10).await;
    }
}

/// The keys with values that a replica shows, after a snapshot transfer.
async fn keys_after_transfer(world: &World, table: &Keyed, place: Place) -> Vec<Bytes> {
    for _ in 0..100 {
        let is_transferred = world.witness.seen().count(Path::SectionTransferred) > 0;
        if let Some(read) = table.restore(place, 0).await.filter(|_| is_transferred) {
            assert_eq!(world.witness.verdict(), None);
            return read.into_values().filter_map(|(key, value)| value.and(key)).collect();
        }
        tokio::time::sleep(SETTLED).await;
    }
    panic!("the replica gets no snapshot transfer");
}

#[test]
fn a_damaged_clean_section_is_copied_again() {
    for place in 0..3 {
        block_on(async {
            let world = calm_cluster(0).await;
            let table = table(&world).await;
            put(&world, &[("a", Some("1")), ("b", Some(MARKED)), ("a", Some("2"))]).await;
            world.machines[place].damage_bytes(MARKED.as_bytes());
            assert_eq!(keys_after_transfer(&world, &table, place).await, ["b", "a"]);
        });
    }
}

#[test]
fn a_key_stays_deleted_if_its_tombstone_is_damaged_here_and_gone_elsewhere() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let table = table(&world).await;
        put(&world, &[("deleted", Some("1")), ("a", Some("1"))]).await;
        world.machines[2].kill_process();
        world.machines[2].delay_cleaner();
        tokio::time::sleep(3 * SETTLED).await;
        world.machines[2].start();
        tokio::time::sleep(5 * SETTLED).await;
        put(&world, &[("deleted", None), ("b", Some(MARKED))]).await;
        // The tombstone leaves the memory.
        put(&world, &[("c", Some(&"-".repeat(5000)))]).await;
        world.machines[2].damage_bytes(MARKED.as_bytes());
        assert_eq!(keys_after_transfer(&world, &table, 2).await, ["a", "b", "c"]);
    });
}

#[test]
fn the_newest_updates_are_spared_after_the_repair_of_a_log() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let table = table(&world).await;
        moves::stop(&mut world.machines[2]).await;
        world.machines[2].delay_cleaner();
        world.machines[2].start();
        tokio::time::sleep(5 * SETTLED).await;
        put(&world, &[("b", Some(MARKED))]).await;
        admin::configure(&world.nodes, Some(TABLE), &[("segment.ms", "60000")]).await;
        put(&world, &[("a", Some("1")), ("a", Some(&"-".repeat(5000)))]).await;
        world.machines[2].damage_bytes(MARKED.as_bytes());
        assert_eq!(keys_after_transfer(&world, &table, 2).await, ["b", "a", "a"]);
        admin::configure(&world.nodes, None, &[("log.cleaner.backoff.ms", "300")]).await;
        tokio::time::sleep(30 * SETTLED).await;
        assert_eq!(offsets(&table, 2).await, [0, 1, 2]);
        tokio::time::sleep(40 * SETTLED).await;
        assert_eq!(offsets(&table, 2).await, [0, 2]);
    });
}

#[test]
fn a_lagging_replica_supplies_its_part_of_a_page_that_the_plan_names_as_corrupt() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let table = table(&world).await;
        put(&world, &[("a", Some("1"))]).await;
        moves::stop(&mut world.machines[2]).await;
        put(&world, &[("b", Some(MARKED))]).await;
        put(&world, &[("c", Some("1"))]).await;
        for machine in &mut world.machines[..2] {
            moves::stop(machine).await;
            machine.damage_bytes(MARKED.as_bytes());
        }
        world.machines.iter_mut().for_each(|machine| machine.start());
        tokio::time::sleep(30 * SETTLED).await;
        assert_eq!(lost_nodes::plan(&world, &[]).await["corrupt"], json!([[TABLE, 0]]));

        damaged::drop_all(world.nodes.clone(), TABLE.to_owned()).await;
        tokio::time::sleep(60 * SETTLED).await;
        assert_eq!(lost_nodes::plan(&world, &[]).await["corrupt"], json!([]));
        for place in 0..3 {
            assert_eq!(offsets(&table, place).await, [0]);
        }
    });
}

/// The offsets that a replica shows now. Some responses are lost, so it may be asked again.
pub(super) async fn offsets(table: &Keyed, place: Place) -> Vec<i64> {
    for _ in 0..20 {
        if let Some(read) = table.restore(place, 0).await {
            return read.into_keys().collect();
        }
    }
    panic!("node {} shows no table", place + 1);
}
