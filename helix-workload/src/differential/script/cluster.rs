//! ApiVersions, Metadata, DescribeCluster, DescribeQuorum.

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, DescribeQuorumRequest, HeartbeatRequest, MetadataRequest,
};
use uuid::Uuid;

use super::super::case::{Case, call, call_bytes, call_with};
use super::common::{Timestamps, await_logs, text, topic, topic_metadata, unknown_id};

/// The first version that names the client.
const SOFTWARE_FROM: i16 = 3;
/// The first version of ApiVersions with the node that the client expects.
const EXPECTED_NODE_FROM: i16 = 5;
/// A version that no broker supports.
const FAR_VERSION: i16 = 99;

pub(super) fn api_versions(version: i16, _: &Timestamps) -> Vec<Case> {
    if version < SOFTWARE_FROM {
        return vec![
            call("plain", version, ApiVersionsRequest::default()),
            call_bytes::<ApiVersionsRequest>("unknown version", FAR_VERSION, Vec::new()).response_version(0),
            call_bytes::<HeartbeatRequest>("unknown version of another API", FAR_VERSION, Vec::new()),
        ];
    }
    let named = |name: &str, software_version: &str| {
        ApiVersionsRequest::default()
            .with_client_software_name(text(name))
            .with_client_software_version(text(software_version))
    };
    let mut cases = vec![
        call("named", version, named("apache-kafka-java", "4.1.0")),
        call("empty name", version, named("", "")),
        call("without a version", version, named("client", "")),
        call("name with a space", version, named("my client", "1")),
        call("name ending with a dash", version, named("client-", "1")),
    ];
    if version >= EXPECTED_NODE_FROM {
        let expecting = |what, cluster: Option<&str>, node: i32| {
            call(what, version, named("c", "1").with_cluster_id(cluster.map(text)).with_node_id(node))
        };
        cases.extend([
            expecting("another cluster", Some("other"), 1),
            expecting("a cluster without a node", Some("other"), -1),
            expecting("a node without a cluster", None, 1),
        ]);
    }
    cases
}

/// The first version that can prevent the creation of topics.
const AUTO_CREATION_FROM: i16 = 4;
/// The first version with authorized operations.
const OPERATIONS_FROM: i16 = 8;
/// The first version with topic ids, although requests can't use them yet.
const IDS_FROM: i16 = 10;

pub(super) fn metadata(version: i16, _: &Timestamps) -> Vec<Case> {
    let names = |names: &[&str]| {
        let topics = names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic(name))));
        let request = MetadataRequest::default().with_topics(Some(topics.collect()));
        if version < AUTO_CREATION_FROM { request } else { request.with_allow_auto_topic_creation(false) }
    };
    let mut cases = vec![
        call("known topic", version, names(&["orders"])),
        call("known topic twice", version, names(&["orders", "orders"])),
        call("several", version, names(&["orders", "empty"])),
        call("illegal characters", version, names(&["a b"])),
        call("empty name", version, names(&[""])),
        call("two dots", version, names(&[".."])),
        call("oversized name", version, names(&[&"x".repeat(250)])),
        call("no topics", version, names(&[])),
    ];
    if version >= 1 {
        cases.push(call("all topics", version, names(&[]).with_topics(None)));
    }
    if version >= AUTO_CREATION_FROM {
        cases.push(call("unknown topic", version, names(&["nowhere"])));
        cases.push(call("known, unknown and illegal", version, names(&["orders", "nowhere", "a b"])));
    }
    if version >= OPERATIONS_FROM {
        let request = names(&["orders", "nowhere"]).with_include_topic_authorized_operations(true);
        cases.push(call("operations on topics", version, request.clone()));
        if version <= IDS_FROM {
            let request = request.with_include_cluster_authorized_operations(true);
            cases.push(call("operations on the cluster", version, request));
        }
    }
    if version >= IDS_FROM {
        cases.extend(metadata_by_id(version));
    }
    let new = format!("asked-for-{version}");
    let request = names(&[&new]).with_allow_auto_topic_creation(true);
    cases.push(call("creation on first use", version, request));
    cases.push(
        call("until it exists", 12, topic_metadata(&new))
            .until(&format!("topics[{new}].partitions[0].error_code"), "0")
            .save(&format!("id of {new}"), &format!("topics[{new}].topic_id")),
    );
    cases.push(await_logs(&new, 1));
    cases
}

fn metadata_by_id(version: i16) -> Vec<Case> {
    let request = |name: Option<&str>, id: Uuid| {
        let one = MetadataRequestTopic::default().with_name(name.map(topic)).with_topic_id(id);
        MetadataRequest::default().with_topics(Some(vec![one])).with_allow_auto_topic_creation(false)
    };
    vec![
        call("unknown id", version, request(None, unknown_id())),
        call("neither name nor id", version, request(None, Uuid::nil())),
        call_with("known id", version, move |vars| Ok(request(None, vars.id("id of orders")?))),
        call_with("name and its id", version, move |vars| {
            Ok(request(Some("orders"), vars.id("id of orders")?))
        }),
        call_with("name and the id of another topic", version, move |vars| {
            Ok(request(Some("orders"), vars.id("id of empty")?))
        }),
    ]
}

pub(super) fn describe_cluster(version: i16, _: &Timestamps) -> Vec<Case> {
    let plain = DescribeClusterRequest::default();
    let mut cases = vec![
        call("plain", version, plain.clone()),
        call("operations", version, plain.clone().with_include_cluster_authorized_operations(true)),
    ];
    if version >= 1 {
        cases.push(call("controllers", version, plain.clone().with_endpoint_type(2)));
        cases.push(call("unknown endpoint type", version, plain.clone().with_endpoint_type(9)));
        cases.push(call("negative endpoint type", version, plain.clone().with_endpoint_type(-1)));
    }
    if version >= 2 {
        cases.push(call("fenced brokers too", version, plain.with_include_fenced_brokers(true)));
    }
    cases
}

/// The name of the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) fn describe_quorum(version: i16, _: &Timestamps) -> Vec<Case> {
    let of = |name: &str, partitions: &[i32]| {
        let partitions =
            partitions.iter().map(|number| PartitionData::default().with_partition_index(*number));
        TopicData::default().with_topic_name(topic(name)).with_partitions(partitions.collect())
    };
    let some = |what: &str, topics: Vec<TopicData>| {
        call(what, version, DescribeQuorumRequest::default().with_topics(topics))
    };
    vec![
        some("metadata", vec![of(METADATA_TOPIC, &[0])]),
        some("unknown partition", vec![of(METADATA_TOPIC, &[1])]),
        some("negative partition", vec![of(METADATA_TOPIC, &[-1])]),
        some("known and unknown partition", vec![of(METADATA_TOPIC, &[0, 1])]),
        some("the same partition twice", vec![of(METADATA_TOPIC, &[0, 0])]),
        some("the same topic twice", vec![of(METADATA_TOPIC, &[0]), of(METADATA_TOPIC, &[0])]),
        some("another topic", vec![of("orders", &[0])]),
        some("known and another topic", vec![of(METADATA_TOPIC, &[0]), of("orders", &[0])]),
        some("unknown topic", vec![of("nowhere", &[0])]),
        some("empty name", vec![of("", &[0])]),
        some("no partitions", vec![of(METADATA_TOPIC, &[])]),
        some("no topics", Vec::new()),
    ]
}
