//! When updates vanish from a compacted partition, and from its files.

use super::compaction::{MARKED, offsets, put, put_at, table};
use super::moves::{settle, stop};
use super::*;
use crate::clients::keyed::{self, FUTURE_MS, Keyed, PAST_MS, TABLE};
use crate::clients::mover;

const TWICE: [(&str, Option<&str>); 2] = [("a", Some("1")), ("a", Some("2"))];

async fn set(world: &World, configs: &[(&'static str, &'static str)]) {
    admin::configure(&world.nodes, Some(TABLE), configs).await;
}

/// The number of records that each replica has after this time.
async fn counts_after(table: &Keyed, seconds: u32) -> Vec<usize> {
    tokio::time::sleep(seconds * SETTLED).await;
    vec![offsets(table, 0).await.len(), offsets(table, 1).await.len(), offsets(table, 2).await.len()]
}

#[test]
fn the_minimum_lag_counts_from_the_arrival_also_across_a_restart() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let table = table(&world).await;
        set(&world, &[("min.compaction.lag.ms", "80000")]).await;
        put(&world, &TWICE).await;
        assert_eq!(counts_after(&table, 40).await, [2; 3]);
        world.machines.iter_mut().for_each(|machine| machine.kill_process());
        settle().await;
        world.machines.iter_mut().for_each(|machine| machine.start());
        assert_eq!(counts_after(&table, 20).await, [2; 3]);
        assert_eq!(counts_after(&table, 20).await, [1; 3]);
    });
}

#[test]
fn updates_are_spared_from_their_arrival_until_segment_ms_also_across_a_restart() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let table = table(&world).await;
        set(&world, &[("segment.ms", "80000")]).await;
        put(&world, &TWICE).await;
        put_at(&world, &TWICE, FUTURE_MS).await;
        assert_eq!(counts_after(&table, 40).await, [4; 3]);
        world.machines.iter_mut().for_each(|machine| machine.kill_process());
        settle().await;
        world.machines.iter_mut().for_each(|machine| machine.start());
        assert_eq!(counts_after(&table, 20).await, [4; 3]);
        assert_eq!(counts_after(&table, 25).await, [1; 3]);
    });
}

#[test]
fn the_maximum_lag_ends_the_sparing_and_does_not_start_again_on_a_new_replica() {
    block_on(async {
        let (world, named) = (calm_cluster(0).await, (TABLE.to_owned(), 0));
        let table = table(&world).await;
        while !mover::reassign(&world.nodes, &named, Some(&[1])).await {}
        set(&world, &[("segment.ms", "3600000"), ("max.compaction.lag.ms", "100000")]).await;
        settle().await;
        // The simulation began at this time.
        put_at(&world, &TWICE, PAST_MS + 86_400_000).await;
        tokio::time::sleep(70 * SETTLED).await;
        while !mover::reassign(&world.nodes, &named, Some(&[1, 2])).await {}
        let counts = async || [offsets(&table, 0).await.len(), offsets(&table, 1).await.len()];
        settle().await;
        assert_eq!(counts().await, [2; 2]);
        tokio::time::sleep(30 * SETTLED).await;
        assert_eq!(counts().await, [1; 2]);
    });
}

#[test]
fn timestamps_neither_hasten_nor_postpone_the_maximum_lag() {
    block_on(async {
        let world = calm_cluster(0).await;
        let table = table(&world).await;
        put(&world, &TWICE).await;
        set(
            &world,
            &[
                ("min.cleanable.dirty.ratio", "1"),
                ("min.compaction.lag.ms", "1"),
                ("max.compaction.lag.ms", "20000"),
            ],
        )
        .await;
        put(&world, &TWICE).await;
        assert_eq!(
            (counts_after(&table, 10).await, counts_after(&table, 10).await),
            (vec![3; 3], vec![1; 3])
        );
        put_at(&world, &TWICE, FUTURE_MS).await;
        assert_eq!(
            (counts_after(&table, 10).await, counts_after(&table, 10).await),
            (vec![3; 3], vec![1; 3])
        );
    });
}

#[test]
fn new_settings_withdraw_what_was_allowed_even_from_a_running_pass() {
    for setting in
        [("min.compaction.lag.ms", "3600000"), ("segment.ms", "3600000"), ("cleanup.policy", "delete")]
    {
        block_on(async {
            let world = calm_cluster(0).await;
            let table = table(&world).await;
            admin::configure(&world.nodes, None, &[("log.cleaner.io.max.bytes.per.second", "10")]).await;
            put(&world, &TWICE).await;
            set(&world, &[setting]).await;
            assert_eq!(counts_after(&table, 60).await, [2; 3], "{setting:?}");
        });
    }
}

#[test]
fn a_deleted_value_leaves_the_files_of_idle_nodes_once_its_topic_has_a_deadline() {
    block_on(async {
        let world = calm_cluster(0).await;
        let table = table(&world).await;
        let holders = || world.machines.iter().filter(|it| it.has_bytes(MARKED.as_bytes())).count();
        put(&world, &[("person", Some(MARKED))]).await;
        put(&world, &[("person", None), ("other", Some("1"))]).await;
        assert_eq!((counts_after(&table, 10).await, holders()), (vec![1; 3], 3));
        set(&world, &[("max.compaction.lag.ms", "1000")]).await;
        assert_eq!((counts_after(&table, 30).await, holders()), (vec![1; 3], 0));
        put(&world, &[("other", Some(MARKED))]).await;
        put(&world, &[("other", Some("2"))]).await;
        assert_eq!((counts_after(&table, 30).await, holders()), (vec![1; 3], 0));
        set(&world, &[("cleanup.policy", "compact,delete")]).await;
        put(&world, &[("person", Some(MARKED)), ("other", Some("3"))]).await;
        let last = *offsets(&table, 0).await.last().expect("a record");
        while !admin::delete_below(&world.nodes, &keyed::partition(), last).await {}
        assert_eq!((counts_after(&table, 30).await, holders()), (vec![1; 3], 0));
    });
}

#[test]
fn a_deleted_topic_is_erased_after_a_restart_beside_an_idle_partition() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let _table = table(&world).await;
        set(&world, &[("max.compaction.lag.ms", "1000"), ("segment.ms", "3600000")]).await;
        put(&world, &TWICE).await;
        tokio::time::sleep(30 * SETTLED).await;
        put(&world, &[("person", Some(MARKED))]).await;
        compaction_space::write(&world, &partition(), 1, 1, 1).await;
        admin::delete(&world.nodes, TABLE).await;
        settle().await;
        for machine in &mut world.machines {
            assert!(machine.has_bytes(MARKED.as_bytes()));
            stop(machine).await;
            machine.start();
            tokio::time::sleep(30 * SETTLED).await;
            assert!(!machine.has_bytes(MARKED.as_bytes()));
        }
    });
}
