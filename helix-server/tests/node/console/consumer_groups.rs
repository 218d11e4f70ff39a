//! Groups of the consumer protocol, as operators see and configure them.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, GroupId, TopicName,
};
use serde_json::{Value, json};

use super::answered;
use crate::support::node::{Node, call, until};
use crate::support::process::program;

const INTERVAL: &str = "consumer.heartbeat.interval.ms";

fn joining(member: &'static str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId("shop".into()))
        .with_member_id(member.into())
        .with_rebalance_timeout_ms(600_000)
        .with_subscribed_topic_names(Some(vec![TopicName("orders".into())]))
        .with_topic_partitions(Some(Vec::new()))
}

async fn beat(node: &Node, request: &ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
    let mut connection = node.connect_to("orders").await;
    until("a coordinator", async || {
        let find = FindCoordinatorRequest::default().with_key("shop".into());
        let _found: FindCoordinatorResponse = call(&mut connection, ApiKey::FindCoordinator, 3, &find).await;
        let response: ConsumerGroupHeartbeatResponse =
            call(&mut connection, ApiKey::ConsumerGroupHeartbeat, 1, request).await;
        (!ResponseError::try_from_code(response.error_code).is_some_and(|error| error.is_retriable()))
            .then_some(response)
    })
    .await
}

/// The output of a command, or its error.
fn run(node: &Node, arguments: &[&str]) -> Result<Value, String> {
    let output = program(arguments).args(["--json", "--bootstrap", &node.kafka]).output().unwrap();
    if output.status.success() {
        Ok(serde_json::from_slice(&output.stdout).unwrap())
    } else {
        Err(String::from_utf8(output.stderr).unwrap())
    }
}

#[tokio::test]
async fn operators_see_targets_and_set_the_intervals_of_a_group() {
    let node = Node::alone(&[
        "num.partitions=2",
        "offsets.topic.num.partitions=1",
        "group.consumer.session.timeout.ms=600000",
    ]);
    drop(node.connect_to("orders").await);
    until("the feature level", async || (beat(&node, &joining("a")).await.error_code == 0).then_some(()))
        .await;
    let set = |value: &str| run(&node, &["configs", "set", "--group", "shop", value]);
    assert!(set(&format!("{INTERVAL}=1")).unwrap_err().contains("from 5000 to 15000"));
    assert!(set("consumer.heartbeat.ms=7000").unwrap_err().contains(INTERVAL));
    set(&format!("{INTERVAL}=7000")).unwrap();
    assert_eq!(run(&node, &["configs", "describe", "--group", "shop"]).unwrap()[0]["value"], "7000");
    assert_eq!(beat(&node, &joining("a")).await.heartbeat_interval_ms, 7000);

    let group = until("a target for both", async || {
        assert_eq!(beat(&node, &joining("b")).await.assignment.unwrap().topic_partitions, []);
        Some(answered(&node, "group", json!({ "group": "shop" })).await)
            .filter(|it| it["state"] == "Reconciling")
    })
    .await;
    let (a, b) = (&group["members"][0], &group["members"][1]);
    assert_eq!((&a["assignment"], &a["target"]), (&json!({ "orders": [0, 1] }), &json!({ "orders": [0] })));
    assert_eq!((&b["assignment"], &b["target"]), (&json!({}), &json!({ "orders": [1] })));
    let row = &answered(&node, "groups", json!({})).await["rows"][0];
    assert_eq!((&row["protocol"], &row["members"]), (&json!("consumer"), &json!(2)));
    let unknown = run(&node, &["groups", "describe", "sh\u{1b}[2Jop"]).unwrap_err();
    assert!(unknown.contains("sh?[2Jop") && !unknown.contains('\u{1b}'), "{unknown:?}");
    let moving = &run(&node, &["groups", "describe", "shop"]).unwrap()["offsets"][1];
    assert_eq!((&moving["member"], &moving["target"]), (&json!("a"), &json!("b")));
    node.end().await;
}
