//! A restored partition continues after a gap, and readers get across it.

use helix_kafka::batch::BatchHeader;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse, TopicName};

use super::*;
use crate::program::store;
use crate::support::node::{call, metric_of};
use crate::support::writer::Writer;

/// The offsets of the first batch that a fetch from the gap gets, which has room for only a few bytes.
async fn first_batch(cluster: &Cluster, version: i16) -> Option<std::ops::Range<i64>> {
    let partition = FetchPartition::default().with_fetch_offset(2).with_partition_max_bytes(100);
    let topic = FetchTopic::default().with_topic(TopicName("t".into())).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_max_bytes(100).with_topics(vec![topic]);
    let response: FetchResponse =
        call(&mut cluster.node.connect().await, ApiKey::Fetch, version, &request).await;
    let data = &response.responses[0].partitions[0];
    assert_eq!(data.error_code, 0);
    let header = BatchHeader::parse(data.records.as_ref()?).ok()?;
    Some(header.base_offset..header.next_offset())
}

fn continues_at(cluster: &Cluster) -> i64 {
    cluster.run("topics describe t --json").json()[0]["losses"][0]["continues_at"].as_i64().unwrap()
}

#[tokio::test]
async fn no_reader_skips_a_record_after_a_restore_or_after_a_second_one() {
    let (pair, (url, _folder)) = (Pair::start().await, store());
    pair.write("t", "a b");
    pair.source.run(&format!("backup run {url} --once")).ok();
    let (Pair { helix, .. }, restore) = (pair, format!("backup restore {url} --topic t"));
    assert_has(helix.run(&restore).ok(), "after a gap from 2");
    let first = continues_at(&helix);
    assert_eq!(first_batch(&helix, 11).await, Some(2..first), "Java reaches the end without a write");
    assert_eq!(first_batch(&helix, 10).await, None, "kafka-go would go back to offset 1");

    helix.run_with("produce t", &"c".repeat(1000)).ok();
    for version in [10, 11] {
        assert_eq!(first_batch(&helix, version).await, Some(first..first + 1));
    }
    helix.run("groups reset-offsets g --topic t --to end --execute").ok();
    helix.run("groups reset-offsets g --topic t --shift -2 --execute").ok();
    assert_eq!(helix.run("groups describe g --json").json()["offsets"][0]["lag"], 2);

    helix.run("topics delete t").ok();
    helix.run(&restore).ok();
    assert!(continues_at(&helix) > first + 1);
}

fn lag(cluster: &Cluster) -> Value {
    cluster.run("groups describe g --json").json()["offsets"][0]["lag"].take()
}

/// The topic `t` of the source has two records, a gap, and a third record. The group `g` has read one.
async fn with_a_gap() -> Pair {
    let (pair, (url, _folder)) = (Pair::start().await, store());
    pair.write("t", "a b");
    pair.source.run("groups reset-offsets g --topic t --to 1 --execute").ok();
    pair.source.run(&format!("backup run {url} --once")).ok();
    pair.source.run("topics delete t").ok();
    pair.source.run(&format!("backup restore {url} --topic t")).ok();
    pair.write("t", "c");
    assert_eq!(lag(&pair.source), 2);
    pair
}

#[tokio::test]
async fn a_mirror_leaves_the_gap_of_its_source_out_of_its_lags() {
    let pair = with_a_gap().await;
    let _copier = pair.copier();
    pair.until_copied("t", &records(&pair.source, "t")).await;
    pair.mirror("promote t --yes").ok();
    assert_eq!((lag(&pair.helix), continues_at(&pair.helix)), (2.into(), continues_at(&pair.source)));
    assert_eq!(pair.helix.run("consume t --from -2").ok(), "b\nc\n");
}

#[tokio::test]
async fn a_restored_topic_leaves_the_gaps_of_its_backup_out_of_its_lags() {
    let (pair, (url, _folder)) = (with_a_gap().await, store());
    pair.source.run(&format!("backup run {url} --once")).ok();
    assert_eq!(pair.helix.run(&format!("backup list {url} --json")).json()["topics"][0]["offsets"], 3);
    assert_has(pair.helix.run(&format!("backup restore {url} --topic t")).ok(), "with 3 offsets");
    pair.helix.run_with("produce t", "d").ok();
    assert_eq!(lag(&pair.helix), 3);
}

#[tokio::test]
async fn a_gap_exceeds_the_records_behind_an_open_transaction() {
    let (pair, (url, _folder)) = (Pair::start().await, store());
    pair.write("t", "a b");
    let mut writer = Writer::new(&pair.source.node, "t", "shop", 600_000).await;
    writer.write("open", 1).await.unwrap();
    pair.source.run_with("produce t", &"x\n".repeat(10_000)).ok();
    pair.source.run(&format!("backup run {url} --once")).ok();
    let restored = pair.helix.run(&format!("backup restore {url} --topic t --gap 50000000"));
    assert_has(restored.ok(), "after a gap from 2");
    assert_eq!(continues_at(&pair.helix), 10_003 + 50_000_000);
}

#[tokio::test]
async fn a_forced_promotion_exceeds_the_source_only_where_the_mirror_is_behind() {
    let pair = Pair::start().await;
    for topic in ["t", "idle"] {
        pair.write(topic, "a b");
    }
    let mut writer = Writer::new(&pair.source.node, "t", "shop", 600_000).await;
    writer.write("open", 1).await.unwrap();
    pair.source.run_with("produce t", &"x\n".repeat(300_000)).ok();
    let (mut copier, http) = pair.copier();
    let lag = async || metric_of(&http, "helix_mirror_lag_offsets").await.filter(|it| *it as i64 == 300_001);
    until("the lag behind the transaction", lag).await;
    pair.until_copied("idle", "0:a 1:b").await;
    copier.kill();
    pair.helix.run("mirror promote --all --force --yes --gap 50000000").ok();
    assert_eq!(continues_at(&pair.helix), 300_003 + 50_000_000);
    assert_eq!(
        pair.helix.run("topics describe idle --json").json()[0]["losses"][0]["continues_at"],
        50_000_002
    );
}

#[tokio::test]
async fn a_restore_of_an_earlier_round_exceeds_the_topic_that_an_earlier_restore_has_made() {
    let (pair, (url, _folder)) = (Pair::start().await, store());
    let source = &pair.source;
    pair.write("t", "a b");
    let first_round = backups::save(source, &url);
    source.run("topics delete t").ok();
    source.run(&format!("backup restore {url} --topic t --gap 50000000")).ok();
    pair.write("t", "c");
    for is_gone in [false, true] {
        if is_gone {
            source.run("topics delete t").ok();
        }
        backups::save(source, &url);
        pair.helix.run(&format!("backup restore {url} --topic t --at {first_round} --gap 7000000")).ok();
        assert_eq!(continues_at(&pair.helix), 50_000_003 + 7_000_000, "{is_gone}");
        pair.helix.run("topics delete t").ok();
    }
}

#[tokio::test]
async fn a_restore_that_stays_a_mirror_knows_the_gaps_of_its_backup() {
    let (pair, (url, _folder)) = (with_a_gap().await, store());
    backups::save(&pair.source, &url);
    let restore = pair.helix.run(&format!("backup restore {url} --topic t --config retention.ms=1"));
    assert_has(restore.failure(), "stays read-only");
    assert_eq!(lag(&pair.helix), 2);
}
