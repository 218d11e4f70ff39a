//! Compacted partitions on slow links and small disks.

use helix_platform::config::topic::compaction::HeadSizes;

use super::compaction::{offsets, put, table};
use super::moves::{move_to, settle, stop, throttle};
use super::*;
use crate::clients::keyed::{self, Keyed, TABLE};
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

const COLD_KEYS: usize = 20;

/// A table of 20 kB that no client updates, with retention and the default sparing.
async fn cold_table(world: &World, configs: &[(&'static str, &'static str)]) -> Keyed {
    let table = table(world).await;
    let usual = [
        ("cleanup.policy", "compact,delete"),
        ("retention.ms", "-1"),
        ("segment.ms", "604800000"),
        ("min.cleanable.dirty.ratio", "0.5"),
    ];
    admin::configure(&world.nodes, Some(TABLE), &[&usual, configs].concat()).await;
    write_keys(&table, (0..COLD_KEYS).map(|number| format!("c{number}")), Some(900)).await;
    table
}

/// Writes a batch for each key, exactly once.
async fn write_keys(table: &Keyed, keys: impl Iterator<Item = String>, value_bytes: Option<usize>) {
    // The replica that shows the end may be behind.
    tokio::time::sleep(SETTLED).await;
    let end = async || offsets(table, 0).await.last().map_or(0, |last| last + 1);
    for (offset, key) in (end().await..).zip(keys) {
        let change = (Some(key.into()), value_bytes.map(|bytes| vec![1; bytes].into()));
        let batch = keyed::batch(vec![change], keyed::PAST_MS);
        let attempt = async || {
            let leader = table.nodes.connect_to_leader(TABLE, 0).await?;
            producer::write(&leader, &keyed::partition(), batch.clone()).await
        };
        while attempt().await != Some(0) {
            // Perhaps only the response was lost.
            tokio::time::sleep(SETTLED).await;
            if end().await > offset {
                break;
            }
        }
    }
}

/// Each update has about 1 kB.
async fn update(table: &Keyed, count: usize) {
    write_keys(table, std::iter::repeat_n("hot".to_owned(), count), Some(900)).await;
}

/// The numbers of cold and of other records, once the cleaner and retention have had their turns.
async fn cold_and_other(table: &Keyed) -> (usize, usize) {
    tokio::time::sleep(5 * SETTLED).await;
    let all = offsets(table, 0).await;
    let cold = all.partition_point(|offset| *offset < COLD_KEYS as i64);
    (cold, all.len() - cold)
}

#[test]
fn updates_are_spared_while_they_fit_under_retention_bytes_and_push_out_no_key() {
    for (limit, fitting) in [("42000", 19), ("63000", 39), ("105000", 79)] {
        block_on(async {
            let world = cluster().await;
            let table = cold_table(&world, &[("retention.bytes", limit)]).await;
            update(&table, fitting).await;
            assert_eq!(cold_and_other(&table).await, (COLD_KEYS, fitting), "{limit}");
            for burst in [3, 3, 3, 10, 10, 300] {
                update(&table, burst).await;
                let (cold, hot) = cold_and_other(&table).await;
                assert!(
                    cold == COLD_KEYS && (fitting - 1..2 * fitting).contains(&hot),
                    "{limit}: {cold}, {hot}"
                );
            }
        });
    }
}

#[test]
fn new_limits_wait_for_the_compaction_of_spared_records() {
    block_on(async {
        let world = cluster().await;
        let table = cold_table(&world, &[]).await;
        update(&table, 1200).await;
        admin::configure(&world.nodes, None, &[("log.cleaner.backoff.ms", "30000")]).await;
        settle().await;
        let limits = [("retention.bytes", "42000"), ("segment.bytes", "1048576")];
        admin::configure(&world.nodes, Some(TABLE), &limits).await;
        assert_eq!(cold_and_other(&table).await, (COLD_KEYS, 1200));
        tokio::time::sleep(90 * SETTLED).await;
        let (cold, hot) = cold_and_other(&table).await;
        assert!(cold == COLD_KEYS && hot < 40, "{cold}, {hot}");
    });
}

#[test]
fn spared_tombstones_take_effect_before_retention_deletes_a_key() {
    block_on(async {
        let world = cluster().await;
        // Retention runs many times between two passes.
        admin::configure(&world.nodes, None, &[("log.cleaner.backoff.ms", "20000")]).await;
        let table = cold_table(&world, &[]).await;
        let keys = || (0..12).map(|number| format!("passing-{number}"));
        write_keys(&table, keys(), Some(8000)).await;
        write_keys(&table, keys(), None).await;
        tokio::time::sleep(30 * SETTLED).await;
        admin::configure(&world.nodes, Some(TABLE), &[("retention.bytes", "63000")]).await;
        tokio::time::sleep(200 * SETTLED).await;
        assert_eq!(cold_and_other(&table).await.0, COLD_KEYS);
    });
}

#[test]
fn retention_bytes_still_limits_a_large_table_young_records_and_a_stuck_cleaner() {
    let (limit, young) = (("retention.bytes", "42000"), ("min.compaction.lag.ms", "3600000"));
    for (rate, configs, written, most) in [
        ("100000000", &[limit][..], 200, 66),
        ("100000000", &[limit, young], 200, 66),
        ("1", &[limit, ("segment.bytes", "1048576")], 1500, 1145),
    ] {
        block_on(async {
            let world = cluster().await;
            admin::configure(&world.nodes, None, &[("log.cleaner.io.max.bytes.per.second", rate)]).await;
            let table = cold_table(&world, configs).await;
            write_keys(&table, (0..written).map(|number| number.to_string()), Some(900)).await;
            let (cold, other) = cold_and_other(&table).await;
            assert!(cold == 0 && (39..=most).contains(&other), "{configs:?}: {cold}, {other}");
        });
    }
}

#[test]
fn retention_bytes_gives_a_pass_a_limited_time_once_the_disk_is_full() {
    block_on(async {
        let mut world = cluster().await;
        admin::configure(&world.nodes, None, &[("log.cleaner.io.max.bytes.per.second", "1")]).await;
        let table = cold_table(&world, &[("retention.bytes", "42000")]).await;
        update(&table, 200).await;
        assert_eq!(cold_and_other(&table).await, (COLD_KEYS, 200));
        for (left_bytes, seconds, keeps_all) in [(64 << 20, 120, true), (1000, 60, true), (1000, 120, false)]
        {
            world.machines.iter_mut().for_each(|machine| machine.fill_disk(left_bytes));
            tokio::time::sleep(seconds * SETTLED).await;
            world.machines.iter_mut().for_each(|machine| machine.repair_disks());
            assert_eq!(cold_and_other(&table).await == (COLD_KEYS, 200), keeps_all, "{left_bytes}");
        }
        let (cold, hot) = cold_and_other(&table).await;
        assert!(cold == 0 && (39..=66).contains(&hot), "{cold}, {hot}");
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
