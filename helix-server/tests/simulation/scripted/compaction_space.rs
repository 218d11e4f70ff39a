//! Compacted partitions on slow links and small disks.

use helix_server::config::compaction::HeadSizes;

use super::compaction::{offsets, put, table};
use super::moves::{move_to, settle, stop, throttle};
use super::*;
use crate::clients::keyed::{self, TABLE};
use crate::clients::mover;
use crate::witness::Path;

/// Parts of 16 kB, and segments of 64 KiB.
async fn cluster() -> World {
    let mut plan = calm_plan(3, 0);
    (plan.compaction.sizes, plan.sizes.segment_bytes) =
        (HeadSizes { piece_bytes: 20_000, page_bytes: 1000 }, 64 << 10);
    plan.compaction.key_bytes = 64 << 10;
    start(plan).await
}

/// Writes batches of different keys.
pub(super) async fn write(
    world: &World,
    partition: &Partition,
    batches: usize,
    keys: usize,
    value_bytes: usize,
) {
    for batch in 0..batches {
        let change = |key| (Some(format!("{batch}-{key}").into()), Some(vec![1; value_bytes].into()));
        let batch = keyed::batch((0..keys).map(change).collect(), keyed::PAST_MS);
        let attempt = async || {
            producer::write(
                &world.nodes.connect_to_leader(&partition.topic, 0).await?,
                partition,
                batch.clone(),
            )
            .await
        };
        while attempt().await != Some(0) {
            tokio::time::sleep(SETTLED / 10).await;
        }
    }
    settle().await;
}

fn is_moving(world: &World) -> bool {
    !world.image().expect("a running node").moves().is_empty()
}

#[test]
fn a_slow_move_ends_while_tombstones_expire() {
    block_on(async {
        let world = cluster().await;
        let (_table, named) = (table(&world).await, (TABLE.to_owned(), 0));
        while !mover::reassign(&world.nodes, &named, Some(&[1])).await {}
        write(&world, &keyed::partition(), 50, 1, 900).await;
        throttle(&world, "1000").await;
        while !mover::reassign(&world.nodes, &named, Some(&[1, 2])).await {}
        for round in 0..30 {
            put(&world, &[(&round.to_string(), None)]).await;
            assert!(round > 10 || is_moving(&world), "the move is not throttled");
        }
        assert!(!is_moving(&world));
    });
}

#[test]
fn a_replica_catches_up_beside_a_slow_move() {
    block_on(async {
        let mut world = cluster().await;
        let table = table(&world).await;
        admin::configure(
            &world.nodes,
            Some(TOPIC),
            &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1")],
        )
        .await;
        move_to(&world, [1]).await;
        write(&world, &partition(), 100, 1, 900).await;
        throttle(&world, "100").await;
        move_to(&world, [1, 3]).await;
        put(&world, &[("a", Some("damaged here"))]).await;
        world.machines[2].damage_bytes(b"damaged here");
        assert_eq!(table.restore(2, 0).await, None);
        settle().await;
        assert_eq!(offsets(&table, 2).await.len(), 1);
        stop(&mut world.machines[2]).await;
        put(&world, &[("b", Some("1"))]).await;
        world.machines[2].start();
        settle().await;
        assert_eq!((offsets(&table, 2).await.len(), is_moving(&world)), (2, true));
    });
}

#[test]
fn a_follower_that_has_missed_a_tombstone_needs_no_room_for_two_tables() {
    block_on(async {
        let mut world = cluster().await;
        let table = table(&world).await;
        write(&world, &keyed::partition(), 200, 1, 10_000).await;
        stop(&mut world.machines[2]).await;
        put(&world, &[("0-0", None), ("last", Some("1"))]).await;
        world.machines[2].fill_disk(300_000);
        world.machines[2].start();
        tokio::time::sleep(60 * SETTLED).await;
        assert_eq!(offsets(&table, 2).await.len(), 200);
        assert!(world.witness.seen().count(Path::SectionTransferred) > 1);
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn a_pass_needs_no_room_for_all_keys() {
    block_on(async {
        let mut world = cluster().await;
        let table = table(&world).await;
        while !mover::reassign(&world.nodes, &(TABLE.to_owned(), 0), Some(&[1])).await {}
        admin::configure(&world.nodes, Some(TABLE), &[("min.compaction.lag.ms", "3600000")]).await;
        for _ in 0..2 {
            write(&world, &keyed::partition(), 40, 500, 0).await;
        }
        world.machines[0].fill_disk(200_000);
        admin::configure(&world.nodes, Some(TABLE), &[("min.compaction.lag.ms", "0")]).await;
        tokio::time::sleep(60 * SETTLED).await;
        assert_eq!(offsets(&table, 0).await.len(), 20_000);
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn only_the_replica_with_a_short_disk_spares_nothing_and_it_waits_for_no_check() {
    assert_left_on_a_short_disk(2000, &[1]);
}

#[test]
fn a_short_disk_takes_no_spared_records_that_free_next_to_nothing() {
    assert_left_on_a_short_disk(1, &[0, 1]);
}

fn assert_left_on_a_short_disk(value_bytes: usize, left: &[i64]) {
    block_on(async {
        let mut world = cluster().await;
        let table = table(&world).await;
        admin::configure(&world.nodes, Some(TABLE), &[("segment.ms", "3600000")]).await;
        put(&world, &[("a", Some(&"1".repeat(value_bytes))), ("a", Some("2"))]).await;
        admin::configure(&world.nodes, None, &[("log.cleaner.backoff.ms", "300000")]).await;
        settle().await;
        assert_eq!(offsets(&table, 2).await, [0, 1]);
        world.machines[2].fill_disk(100_000);
        tokio::time::sleep(10 * SETTLED).await;
        // A follower with a full disk serves no consumers.
        world.machines[2].repair_disks();
        tokio::time::sleep(120 * SETTLED).await;
        assert_eq!([offsets(&table, 0).await, offsets(&table, 2).await], [&[0, 1], left]);
    });
}

#[test]
fn damage_that_nobody_reads_is_found_and_repaired() {
    block_on(async {
        let world = cluster().await;
        let _table = table(&world).await;
        put(&world, &[("a", Some("in a head"))]).await;
        write(&world, &partition(), 150, 1, 900).await;
        let (follower, values) = (&world.machines[2], [&b"in a head"[..], b"\x0817-0"]);
        values.iter().for_each(|value| follower.damage_bytes(value));
        for (interval_ms, is_repaired) in [("-1", false), ("20000", true)] {
            admin::configure(&world.nodes, None, &[("helix.wal.scrub.interval.ms", interval_ms)]).await;
            tokio::time::sleep(60 * SETTLED).await;
            assert_eq!(values.map(|value| follower.has_bytes(value)), [is_repaired; 2]);
        }
    });
}
