//! A restored partition continues after a gap, and readers get across it.

use helix_server::partition::batch::BatchHeader;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse, TopicName};

use super::*;
use crate::program::store;
use crate::support::node::call;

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
