//! The console keeps to its limits, to the quotas of its users, and to what they may know.

use bytes::Bytes;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ApiKey, GroupId, JoinGroupRequest,
    JoinGroupResponse, ProduceRequest, ProduceResponse, SyncGroupRequest, SyncGroupResponse, TopicName,
};
use kafka_protocol::records::Record;
use serde_json::{Map, Value, json};

use super::{CHANGES, PASSWORD, answered, ask, ask_with, basic, ready, write_users};
use crate::support::node::{Node, call, until};
use crate::support::records::{batch, record};

fn offsets(list: &Value) -> Vec<i64> {
    list.as_array().unwrap().iter().map(|one| one["offset"].as_i64().unwrap()).collect()
}

#[tokio::test]
async fn records_that_expand_too_far_are_named_and_their_neighbours_shown() {
    let node = Node::alone(&[
        CHANGES,
        "helix.memory.bytes=201326592",
        "message.max.bytes=9000000",
        "compression.type=zstd",
    ]);
    let sized = |offset, bytes| Record { value: Some(vec![0; bytes].into()), ..record(offset, 9, Some("k")) };
    let headers = (0..10_001).map(|name| (name.to_string().into(), None)).collect();
    let records = [sized(0, 5 << 20), Record { headers, ..sized(1, 1) }, sized(2, 2 << 20), sized(3, 50_000)];
    store(&node, &records).await;

    // By offset, whether the answer names the record as too large.
    for (call, search, expected) in [
        ("messages", "", [true, true, false, false]),
        ("messages", "k", [true, true, false, false]),
        ("export", "", [true, true, true, false]),
    ] {
        for (offset, is_large) in (0..).zip(expected) {
            let start = json!({ "offset": offset });
            let question =
                json!({ "topic": "t", "start": start, "limit": 1, "scope": "key", "search": search });
            let page = answered(&node, call, question).await;
            assert_eq!(offsets(&page["too_large"]), is_large.then_some(offset).as_slice(), "{call}");
            assert_eq!(
                (page["messages"][0].is_null(), &page["positions"]["0"]),
                (is_large, &json!(offset + 1))
            );
        }
    }
    let copy =
        ask(&node, "republish", json!({ "topic": "t", "partition": 0, "offset": 1, "to_topic": "t" })).await;
    assert!(copy.status == 413 && copy.body.contains("consume t --partition 0 --from 1 "), "{}", copy.body);
    node.end().await;
}

#[tokio::test]
async fn long_questions_are_refused() {
    let node = Node::alone(&[CHANGES]);
    ready(&node).await;
    let many: Map<_, _> = (0..10_001).map(|name| (name.to_string(), json!(""))).collect();
    for (call, question, reason) in [
        ("login", json!({ "user": "u", "password": "p".repeat(20_000) }), "longer than"),
        ("topics", json!({ "filter": "f".repeat(600_000) }), "longer than"),
        ("produce", json!({ "topic": "t", "headers": many }), "at most 10000"),
        ("create-topic", json!({ "topic": "t", "configs": many }), "at most 10000"),
        ("alter-topic", json!({ "topic": "t", "configs": many }), "at most 10000"),
    ] {
        assert!(ask(&node, call, question).await.body.contains(reason), "{call}");
    }
    node.end().await;
}

#[tokio::test]
async fn publishing_obeys_the_quota_on_whichever_node_leads() {
    let nodes = Node::cluster(&["a", "b", "c"], &[CHANGES]);
    for node in &nodes {
        ready(node).await;
    }
    answered(&nodes[0], "create-topic", json!({ "topic": "t", "partitions": 1, "replicas": 1 })).await;
    let everyone = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
    let rate = OpData::default().with_key("producer_byte_rate".into()).with_value(1.0);
    let entry = EntryData::default().with_entity(vec![everyone]).with_ops(vec![rate]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    until("the quota", async || {
        let set: AlterClientQuotasResponse =
            call(&mut nodes[0].connect().await, ApiKey::AlterClientQuotas, 1, &request).await;
        (set.entries[0].error_code == 0).then_some(())
    })
    .await;
    let new = ("produce", json!({ "topic": "t", "value": "v".repeat(3000) }));
    let copy = ("republish", json!({ "topic": "t", "partition": 0, "offset": 0, "to_topic": "t" }));
    for node in &nodes {
        for (call, question) in [&new, &copy] {
            let refused =
                async || Some(ask(node, call, question.clone()).await).filter(|it| it.status == 429);
            assert!(until("a refusal", refused).await.body.contains("producer_byte_rate"));
        }
    }
    for node in nodes {
        node.end().await;
    }
}

/// Joins the group `g` as its only member, and gives itself this assignment.
async fn assign(node: &Node, assignment: Bytes) {
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name("range".into())]);
    let mut connection = node.connect().await;
    let joined: JoinGroupResponse = call(&mut connection, ApiKey::JoinGroup, 2, &join).await;
    let own = SyncGroupRequestAssignment::default().with_member_id(joined.member_id.clone());
    let sync = SyncGroupRequest::default()
        .with_group_id(join.group_id)
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id)
        .with_assignments(vec![own.with_assignment(assignment)]);
    let synced: SyncGroupResponse = call(&mut connection, ApiKey::SyncGroup, 1, &sync).await;
    assert_eq!((joined.error_code, synced.error_code), (0, 0));
}

#[tokio::test]
async fn the_pages_of_a_group_are_the_same_whether_or_not_a_hidden_topic_exists() {
    let files = tempfile::tempdir().unwrap();
    let node = Node::alone(&[
        CHANGES,
        &format!("helix.users.file={}", write_users(files.path(), &["admin", "alice"]).display()),
        "authorizer.class.name=StandardAuthorizer",
        "super.users=User:admin",
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
    ]);
    ready(&node).await;
    let ask =
        async |user, call, question: &Value| ask_with(&node, call, question, &[&basic(user, PASSWORD)]).await;
    let acl = json!({ "kind": "Group", "pattern": "Literal", "name": "g", "principal": "User:*",
                      "host": "*", "operation": "Read", "permission": "Allow" });
    until("the ACL", async || (ask("admin", "create-acl", &acl).await.status == 200).then_some(())).await;
    let group = json!({ "group": "g" });
    until("a coordinator", async || (ask("alice", "group", &group).await.status == 404).then_some(())).await;
    assign(&node, Bytes::from_static(b"\0\0\0\0\0\x01\0\x06merger\0\0\0\x01\0\0\0\0")).await;

    let pages =
        async |user| ask(user, "group", &group).await.body + &ask(user, "groups", &json!({})).await.body;
    let before = pages("alice").await;
    assert!(!before.contains("merger") && before.contains(r#""has_hidden_topics":true"#), "{before}");
    assert_eq!(ask("admin", "create-topic", &json!({ "topic": "merger" })).await.status, 200);
    assert!(pages("admin").await.contains(r#""topics":["merger"]"#));
    assert_eq!(pages("alice").await, before);
    node.end().await;
}

async fn store(node: &Node, records: &[Record]) {
    let partition = PartitionProduceData::default().with_records(Some(batch(records)));
    let topic =
        TopicProduceData::default().with_name(TopicName("t".into())).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response: ProduceResponse =
        call(&mut node.connect_to("t").await, ApiKey::Produce, 11, &request).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[tokio::test]
async fn a_large_record_that_does_not_expand_is_shown() {
    let node = Node::alone(&["helix.memory.bytes=201326592", "message.max.bytes=9000000"]);
    store(&node, &[Record { value: Some(vec![b'v'; 5 << 20].into()), ..record(0, 9, None) }]).await;
    assert_eq!(offsets(&answered(&node, "messages", json!({ "topic": "t" })).await["messages"]), [0]);
    node.end().await;
}
