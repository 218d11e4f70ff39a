//! What a migration or a failover would lose is told before.

use super::*;
use crate::program::store;
use crate::support::writer::Writer;

#[tokio::test]
async fn a_forced_promotion_tells_what_the_copier_knew_last() {
    let pair = Pair::start().await;
    ["first", "second", "unselected"].iter().for_each(|topic| pair.write(topic, "a"));
    pair.source.run("configs set --topic second helix.write.durability=fsync").ok();
    pair.mirror("run --once --topics first,second").ok();
    assert!(!pair.helix.run("configs describe --topic first").ok().contains("unselected"));
    pair.write("first", "stranded");
    let loss = pair.mirror("status --loss --json").json();
    assert!(loss["age_seconds"].is_i64() && loss["lag"] == 1, "{loss}");
    assert_eq!(loss["differences"][0]["name"], "unselected");

    for topic in ["first", "second"] {
        let told = pair.helix.run(&format!("mirror promote {topic} --force")).errors;
        for words in [
            "it has all records up to",
            "unselected: the topic has no mirror",
            "helix.write.durability of second",
        ] {
            assert_has(&told, words);
        }
    }
    for command in ["promote first", "verify first"] {
        assert_has(pair.mirror(command).failure(), "that the mirror lacks, from offset 1");
    }
}

#[tokio::test]
async fn a_promotion_waits_for_first_offsets_and_keeps_unread_records() {
    let pair = Pair::start().await;
    // Its records are years old.
    let mut writer = Writer::new(&pair.source.node, "main", "ledger", 600_000).await;
    writer.write("old", 2).await.unwrap();
    writer.end(true).await.unwrap();
    pair.source.run("groups reset-offsets finished --topic main --to 2 --execute").ok();
    writer.commit_offset(1).await.unwrap();
    pair.mirror("run --once --config retention.ms=1000").ok();
    assert_has(
        pair.mirror("promote main --timeout 0s").failure(),
        "group ledger: a transaction with its offsets is open",
    );

    writer.end(true).await.unwrap();
    assert_has(pair.mirror("promote main").failure(), "records that group ledger has not read");
    assert_eq!(records(&pair.helix, "main"), "0:old 1:old");
    assert_has(pair.helix.run("mirror promote main --force").errors, "retention.ms deletes records");
}

#[tokio::test]
async fn only_colliding_schema_ids_stop_a_migration() {
    let (pair, folder) = (Pair::start().await, tempfile::tempdir().unwrap());
    let register = |cluster: &Cluster, subject: &str, schema: &str| {
        let file = folder.path().join("schema.avsc");
        std::fs::write(&file, schema).unwrap();
        cluster.run(&format!("schemas register {subject} {}", file.display())).ok();
    };
    pair.write("orders", "a");
    register(&pair.source, "same", r#"{"type":"array","items":"int"}"#);
    register(&pair.helix, "same", r#"{"items":"int","type":"array"}"#);
    register(&pair.source, "orders-value", "\"long\"");
    assert_has(pair.mirror("run --dry-run --topics orders").ok(), "registry lacks them");
    register(&pair.helix, "refunds-value", "\"string\"");
    assert_has(pair.mirror("run --once --topics orders").failure(), "schema ids 2:");
    assert!(!pair.helix.run("topics list").ok().contains("orders"));
    pair.mirror("run --once --topics orders --allow-schema-collisions").ok();
    assert_eq!(records(&pair.helix, "orders"), "0:a");
}

#[tokio::test]
async fn flags_for_tiering_pass_over_compacted_topics() {
    let (url, _folder) = store();
    let pair = Pair {
        source: ready(Node::alone(&SETTINGS)).await,
        helix: ready(Node::alone(&[&format!("helix.remote.store={url}")])).await,
    };
    pair.write("clicks", "a");
    pair.source.run("topics create table --config cleanup.policy=compact").ok();
    pair.mirror("run --once --config remote.storage.enable=true").ok();
    let is_tiered = |topic| {
        pair.helix.run(&format!("topics describe {topic}")).ok().contains("remote.storage.enable=true")
    };
    assert_eq!(["clicks", "table"].map(is_tiered), [true, false]);
}
