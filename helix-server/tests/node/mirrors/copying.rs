//! Moves and failovers that succeed.

use serde_json::json;

use super::*;
use crate::support::node::metric_of;
use crate::support::writer::Writer;

#[tokio::test]
async fn a_topic_moves_with_its_committed_records_its_settings_and_its_groups() {
    let pair = Pair::start().await;
    let mut writer = Writer::new(&pair.source.node, "orders", "shop", 600_000).await;
    for (value, is_commit) in [("a", true), ("aborted", false)] {
        writer.write(value, 2).await.unwrap();
        writer.end(is_commit).await.unwrap();
    }
    writer.write("b", 1).await.unwrap();
    pair.source.run("groups reset-offsets readers --topic orders --to 7 --execute").ok();
    assert_has(pair.mirror("run --dry-run").ok(), "1 partition would be mirrored");
    assert_eq!(pair.mirror("status --json").json(), json!([]));

    pair.mirror("run --once --config max.message.bytes=5000").ok();
    assert_eq!(records(&pair.helix, "orders"), "0:a 1:a");
    assert_eq!(pair.status("orders")["state"], "blocked");
    assert_eq!(pair.mirror("status --groups --json").json()[0]["offsets"], "behind");
    assert_has(
        pair.mirror("promote orders --timeout 0s").failure(),
        "a transaction is open in the source from offset 6",
    );

    writer.end(true).await.unwrap();
    pair.write("orders", "c");
    let (mut copier, _) = pair.copier();
    assert_eq!(pair.mirror("promote orders --json").json()[0]["end"], 9);
    pair.helix.run_with("produce orders", "local").ok();
    // The first records are years old, and the default of the destination is a week.
    assert_has(records(&pair.helix, "orders"), "0:a 1:a 6:b");
    assert_eq!(pair.helix.run("consume orders --group readers").ok(), "c\nlocal\n");
    assert_has(pair.helix.run("configs describe --topic orders").ok(), "5000");
    assert_eq!(pair.mirror("verify --json").json()[0]["records"], 4);
    assert_eq!(pair.mirror("promote --all --json").json()[0]["end"], 9);

    pair.write("orders", "forgotten");
    copier.line(&["orders-0", "the source has records that the mirror lacks"]).await;
    pair.source.run("topics alter orders --add-partitions 1").ok();
    pair.source.run_with("produce orders --partition 1", "forgotten").ok();
    assert_has(pair.mirror("status --json").json()[1].to_string(), "the source has records");
}

#[tokio::test]
async fn two_copiers_follow_a_source_and_the_standby_takes_over() {
    let pair = Pair::start().await;
    pair.write("first", "a b c");
    let ((mut killed, _), (_copier, http)) = (pair.copier(), pair.copier());
    pair.until_copied("first", "0:a 1:b 2:c").await;
    pair.write("second", "x");
    pair.write("first", "d");
    killed.kill();
    pair.source.run("topics delete-records first --before 2").ok();
    pair.source.run("topics alter first --add-partitions 1").ok();
    pair.until_copied("first", "2:c 3:d").await;
    pair.until_copied("second", "0:x").await;
    let count =
        async |state| metric_of(&http, &format!("helix_mirror_partitions{{state=\"{state}\"}}")).await;
    until("three partitions", async || count("copying").await.filter(|count| *count == 3.0)).await;
    assert_eq!(metric_of(&http, "helix_mirror_stranded_offsets").await, Some(0.0));

    let alerts = include_str!("../../../../docs/monitoring/alerts.yml").split([' ', '(', '[']);
    for name in alerts.filter(|word| word.starts_with("helix_mirror_")) {
        assert!(metric_of(&http, name).await.is_some(), "{name}");
    }

    let Pair { source, helix } = pair;
    source.node.end().await;
    until("the alarm", async || count("stopped").await.filter(|count| *count == 3.0)).await;
    assert_eq!(metric_of(&http, "helix_mirror_lag_offsets").await, None);
    helix.run("mirror promote --all --force --gap 5000000").ok();
    helix.run_with("produce first --partition 0", "e").ok();
    // The copier's last report may have had a lag, which widens the gap.
    let found = records(&helix, "first");
    assert!(found.starts_with("2:c 3:d 50000") && found.ends_with(":e"), "{found}");
}

#[tokio::test]
async fn a_group_that_has_moved_keeps_its_own_offset() {
    let pair = Pair::start().await;
    pair.write("orders", "a b c");
    let commit = |offset| {
        pair.source.run(&format!("groups reset-offsets readers --topic orders --to {offset} --execute")).ok()
    };
    for (offset, read) in [(1, "b\nc\n"), (2, "")] {
        commit(offset);
        pair.mirror("run --once").ok();
        assert_eq!(pair.helix.run("consume orders --group readers").ok(), read);
    }
    assert_eq!(pair.mirror("status --groups --json").json()[0]["offsets"], "moved");
    pair.helix.run("groups delete-offsets readers --topic orders").ok();
    pair.mirror("run --once").ok();
    assert_eq!(pair.helix.run("consume orders --group readers").ok(), "c\n");
}

#[tokio::test]
async fn a_setting_that_is_unset_follows_the_source_again() {
    let pair = Pair::start().await;
    pair.write("orders", "a");
    pair.mirror("run --once --config retention.ms=1000").ok();
    pair.helix.run("configs unset --topic orders retention.ms").ok();
    for value in ["77777777", "88888888"] {
        pair.source.run(&format!("configs set --topic orders retention.ms={value}")).ok();
        pair.mirror("run --once").ok();
        assert_has(pair.helix.run("configs describe --topic orders").ok(), value);
    }
}

#[tokio::test]
async fn a_promotion_keeps_only_the_values_that_were_chosen_or_differ_from_the_defaults() {
    let pair = Pair::start().await;
    pair.write("orders", "a");
    pair.mirror("run --once --config compression.type=producer").ok();
    pair.source.run("configs set --topic orders cleanup.policy=delete").ok();
    pair.source.run("configs set --broker all message.max.bytes=5000").ok();
    let own = || pair.helix.run("topics describe orders").ok().lines().next().unwrap().to_owned();
    until("the changed default", async || {
        pair.mirror("run --once").ok();
        own().contains("max.message.bytes=5").then_some(())
    })
    .await;
    let promoted = pair.mirror("promote orders --force");
    assert_has(&promoted.errors, "pinned for orders: max.message.bytes=5000, retention.ms=-1.");
    let own = until("the promotion", async || Some(own()).filter(|it| !it.contains("helix.mirror"))).await;
    assert_eq!(own.matches('=').count(), 4, "{own}");
    assert_has(&own, "cleanup.policy=delete");
    assert_has(&own, "compression.type=producer");
}
