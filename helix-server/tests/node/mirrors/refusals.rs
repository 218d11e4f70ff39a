//! What a node takes from copiers and from other clients.

use bytes::Bytes;
use helix_kafka::batch::{BatchHeader, Producer};
use kafka_protocol::ResponseError::{
    CorruptMessage, InvalidRecord, NotEnoughReplicas, OutOfOrderSequenceNumber,
};
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{
    AddPartitionsToTxnResponse, AlterConfigsRequest, AlterConfigsResponse, ApiKey, CreateTopicsRequest,
    CreateTopicsResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::records::Record;
use uuid::Uuid;

use super::*;
use crate::support::copies::{self, PIN, at, tagged};
use crate::support::node::call;
use crate::support::records::{batch, record};
use crate::support::transactional::Sender;
use crate::support::writer::Writer;

/// Creates the mirror `t`.
async fn create(helix: &Cluster, configs: &[(&'static str, &'static str)]) -> Uuid {
    let configs = configs.iter().chain([&PIN]).map(|(name, value)| {
        CreatableTopicConfig::default().with_name((*name).into()).with_value(Some((*value).into()))
    });
    let topic = CreatableTopic::default()
        .with_name(TopicName("t".into()))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(configs.collect());
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic]).with_unknown_tagged_fields(tagged(&()));
    let response: CreateTopicsResponse =
        call(&mut helix.node.connect().await, ApiKey::CreateTopics, 7, &request).await;
    response.topics[0].topic_id
}

async fn produce(helix: &Cluster, version: i16, request: &ProduceRequest) -> i16 {
    let response: ProduceResponse =
        call(&mut helix.node.connect_to("t").await, ApiKey::Produce, version, request).await;
    response.responses[0].partition_responses[0].error_code
}

/// The first batch of producer 0.
fn one(value: &'static str) -> Bytes {
    batch(&[Record {
        value: Some(value.into()),
        producer_id: 0,
        producer_epoch: 0,
        sequence: 0,
        ..record(0, 1, Some("key"))
    }])
}

#[tokio::test]
async fn only_a_copier_changes_a_mirror_and_producers_begin_anew() {
    let helix = ready(Node::alone(&SETTINGS)).await;
    assert!(Writer::new(&helix.node, "plain", "early", 1000).await.sender.producer.id < 1 << 40);
    let (id, note) = (create(&helix, &[("retention.ms", "-1")]).await, (0, Vec::new()));
    assert!(Writer::new(&helix.node, "plain", "late", 1000).await.sender.producer.id >= 1 << 40);
    let first = |batches| copies::copy(id, (0, None), &note, 0, batches);
    let undecided = batch(&[Record { transactional: true, producer_id: 0, ..record(0, 1, None) }]);
    let damaged = Bytes::from([&one("a")[..61], &one("b")[61..]].concat());
    for (batches, error) in [
        (undecided, InvalidRecord),
        (damaged, CorruptMessage),
        (one("a").repeat(2).into(), InvalidRecord),
        (at(1 << 32, &one("a")), InvalidRecord),
    ] {
        assert_eq!(produce(&helix, 13, &first(batches)).await, error.code());
    }
    for code in [0, OutOfOrderSequenceNumber.code()] {
        assert_eq!(produce(&helix, 13, &first(at(5, &one("copied")))).await, code);
    }

    let local = first(one("local")).with_timeout_ms(30_000).with_unknown_tagged_fields(Default::default());
    assert_eq!(produce(&helix, 13, &local).await, NotEnoughReplicas.code());
    let sender = Sender { id: "id".to_owned(), producer: Producer { id: 7, epoch: 0 }, raises_epoch: true };
    assert_eq!(
        produce(&helix, 12, &sender.produce("t", 0, vec![Default::default()])).await,
        NotEnoughReplicas.code()
    );
    let mut connection = helix.node.connect().await;
    let added: AddPartitionsToTxnResponse =
        call(&mut connection, ApiKey::AddPartitionsToTxn, 3, &sender.add_partition("t")).await;
    assert_eq!(added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code, 3);
    let replacement = AlterConfigsRequest::default().with_resources(vec![
        AlterConfigsResource::default().with_resource_type(2).with_resource_name("t".into()),
    ]);
    let replaced: AlterConfigsResponse = call(&mut connection, ApiKey::AlterConfigs, 2, &replacement).await;
    assert_eq!(replaced.responses[0].error_code, 42);
    for line in [
        "topics alter t --add-partitions 1",
        "configs unset --topic t helix.mirror",
        "configs set --topic plain helix.mirror=a/b",
        "topics create other --config helix.mirror=a/b",
    ] {
        assert_has(helix.run(line).failure(), "mirror");
    }

    assert_has(helix.run("topics delete-records t --before end").failure(), "POLICY_VIOLATION");

    helix.run("mirror promote t --force").ok();
    assert_eq!(produce(&helix, 13, &local).await, 0);
    assert_eq!(records(&helix, "t"), "5:copied 1000006:local");
}

#[tokio::test]
async fn a_compacted_mirror_with_wide_gaps_and_an_empty_end_restarts_and_is_mirrored_again() {
    const GAP: i64 = 4_000_000_000;
    let directory = tempfile::tempdir().unwrap();
    let source = in_directory(directory.path()).await;
    let eager = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
        ("max.message.bytes", "10"),
    ];
    let id = create(&source, &eager).await;
    let empty = BatchHeader { length: 49, record_count: 0, ..BatchHeader::parse(&one("")).unwrap() };
    let empty = Bytes::from(BatchHeader { checksum: empty.compute_checksum(&[]), ..empty }.encode().to_vec());
    let (mut end, mut expected) = (0, None);
    for batch in [one("old"), one("older"), one("new"), empty] {
        let note = (0, Vec::new());
        assert_eq!(
            produce(
                &source,
                13,
                &copies::copy(id, (end, expected.as_ref()), &note, 0, at(end + GAP - 1, &batch))
            )
            .await,
            0
        );
        (end, expected) = (end + GAP, Some(note));
    }
    source.node.end().await;
    let pair =
        Pair { source: in_directory(directory.path()).await, helix: ready(Node::alone(&SETTINGS)).await };
    let mark = copies::copy(id, (end, expected.as_ref()), &(end, Vec::new()), 0, Bytes::new());
    assert_eq!(produce(&pair.source, 13, &mark).await, 0);
    until("compaction", async || (records(&pair.source, "t") == "11999999999:new").then_some(())).await;

    pair.mirror("run --once").ok();
    assert_eq!(records(&pair.helix, "t"), "11999999999:new");
    assert_eq!(pair.mirror("verify --json").json()[0]["end"], end);
}

#[tokio::test]
async fn a_copier_needs_another_cluster() {
    let cluster = ready(Node::alone(&SETTINGS)).await;
    assert_has(
        cluster.run(&format!("mirror run --source {}", cluster.node.kafka)).failure(),
        "the same cluster",
    );
    assert_has(cluster.run("mirror run").failure(), "--source HOST:PORT");
}
