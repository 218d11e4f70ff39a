//! Sources that lose, delete or compact what the mirror lacks.

use std::process::Command;

use super::*;

#[tokio::test]
async fn a_gap_or_a_new_topic_of_the_same_name_stops_only_its_mirror() {
    let pair = Pair::start().await;
    let topics = ["deleted", "overtaken", "sound"];
    topics.iter().for_each(|topic| pair.write(topic, "a"));
    pair.mirror("run --once").ok();
    pair.source.run("topics delete deleted").ok();
    topics.iter().for_each(|topic| pair.write(topic, "b c"));
    pair.source.run("topics delete-records overtaken --before 3").ok();
    pair.write("overtaken", "d");

    let (mut copier, _) = pair.copier();
    pair.until_copied("sound", "0:a 1:b 2:c").await;
    for (topic, reason) in [("deleted", "created again"), ("overtaken", "--accept-gaps")] {
        copier.first_line(&[topic, reason]).await;
        assert_eq!(
            (records(&pair.helix, topic).as_str(), pair.status(topic)["state"].as_str()),
            ("0:a", Some("stopped"))
        );
        assert_has(pair.mirror(&format!("promote {topic} --timeout 0s")).failure(), reason);
        assert_has(pair.mirror(&format!("verify {topic}")).failure(), reason);
    }
    copier.kill();
    pair.mirror("run --once --accept-gaps --exclude-topics deleted").ok();
    assert_eq!(records(&pair.helix, "overtaken"), "3:d");
}

#[tokio::test]
async fn a_source_that_was_truncated_and_has_grown_again_is_not_spliced() {
    let directory = tempfile::tempdir().unwrap();
    let [data, older] = ["data", "older"].map(|name| directory.path().join(name));
    let mut pair = Pair { source: in_directory(&data).await, helix: ready(Node::alone(&SETTINGS)).await };
    pair.write("orders", "a");
    pair.source.node.end().await;
    assert!(
        Command::new("cp").args(["-r", "--sparse=always"]).args([&data, &older]).status().unwrap().success()
    );
    pair.source = in_directory(&data).await;
    pair.write("orders", "lost lost");
    let url = format!("file://{}", directory.path().display());
    let backup = format!("backup run {url} --once");
    pair.source.run(&backup).ok();
    pair.mirror("run --once").ok();
    pair.source.node.end().await;
    // It has the same epoch again, and a batch that ends at the same offset.
    pair.source = in_directory(&older).await;
    ["b c", "d"].iter().for_each(|words| pair.write("orders", words));
    pair.source.run(&backup).ok();
    pair.helix.run(&format!("backup restore {url} --topic orders --as restored")).ok();
    assert_eq!(records(&pair.helix, "restored"), "0:a 1:b 2:c 3:d");
    pair.write("sound", "x");

    let (mut copier, _) = pair.copier();
    pair.until_copied("sound", "0:x").await;
    copier.first_line(&["orders-0", "truncated below offset 3"]).await;
    assert_eq!(records(&pair.helix, "orders"), "0:a 1:lost 2:lost");
    assert_has(pair.mirror("verify").failure(), "orders-0: offset 1: the values differ");
}

#[tokio::test]
async fn a_missed_tombstone_makes_a_mirror_doubtful() {
    let pair = Pair::start().await;
    let eager = "--config cleanup.policy=compact --config delete.retention.ms=0 --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
    pair.source.run(&format!("topics create table {eager}")).ok();
    let write = |key: &str, value: Option<&str>| {
        pair.source
            .run_with(
                "produce table --input json",
                &serde_json::json!({"key": key, "value": value}).to_string(),
            )
            .ok();
    };
    write("deleted", Some("old"));
    write("kept", Some("old"));
    pair.mirror("run --once").ok();
    write("deleted", None);
    write("kept", Some("new"));
    until("compaction", async || (records(&pair.source, "table") == "3:new").then_some(())).await;

    pair.mirror("run --once").ok();
    assert_eq!(records(&pair.helix, "table"), "0:old 1:old 3:new");
    assert_eq!(pair.status("table")["state"], "doubtful");
    assert_has(
        pair.mirror("verify").failure(),
        "offset 0: the mirror has a value that the source has deleted",
    );
    assert_has(pair.mirror("promote table --timeout 0s").failure(), "--allow-doubtful");
    assert_has(pair.helix.run("mirror promote table --force").errors, "doubtful");
    pair.until_copied("table", "0:old 3:new").await;
}

#[tokio::test]
async fn a_name_in_use_and_a_replaced_source_are_not_passed_over() {
    let mut pair = Pair::start().await;
    ["orders", "taken"].iter().for_each(|topic| pair.write(topic, "a"));
    pair.helix.run("topics create taken").ok();
    assert_has(pair.mirror("run --once").failure(), "topic taken");
    assert_has(pair.mirror("status").errors, "topic taken");

    let old = std::mem::replace(&mut pair.source, ready(Node::alone(&SETTINGS)).await);
    pair.write("other", "x");
    let (mut copier, http) = pair.copier();
    copier.first_line(&["orders", "mirrors another cluster"]).await;
    assert!(crate::support::node::metric_of(&http, "helix_mirror_errors").await >= Some(1.0));
    assert_has(pair.mirror("promote --all --force").failure(), "several sources");
    pair.source = old;
    assert_has(pair.mirror("promote --all").failure(), "taken: ");
    assert_eq!(pair.status("orders")["state"], "promoted");
}
