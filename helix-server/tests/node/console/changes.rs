//! What users can change in the console, and what it refuses.

use serde_json::{Value, json};

use super::{CHANGES, answered, ask, create_and_write, ready};
use crate::support::node::{Node, until};

fn acl() -> Value {
    json!({
        "kind": "Topic", "pattern": "Prefixed", "name": "ord", "principal": "User:bob", "host": "*",
        "operation": "Read", "permission": "Allow",
    })
}

/// One of each change.
pub(super) fn all() -> Vec<(&'static str, Value)> {
    let reset = json!({ "group": "g", "topic": "orders", "to": "newest" });
    let schema = json!({ "subject": "orders-value", "format": "AVRO", "schema": "\"int\"" });
    let setting = |of: Value, name: &str| ("alter-settings", json!({ "of": of, "configs": { name: null } }));
    vec![
        ("create-topic", json!({ "topic": "mine" })),
        ("alter-topic", json!({ "topic": "orders", "configs": { "retention.ms": "1d" } })),
        ("add-partitions", json!({ "topic": "orders", "partitions": 9 })),
        ("delete-topic", json!({ "topic": "orders" })),
        ("produce", json!({ "topic": "orders", "value": "v" })),
        ("republish", json!({ "topic": "orders", "partition": 0, "offset": 0, "to_topic": "orders" })),
        ("preview-reset", reset.clone()),
        ("reset-offsets", reset),
        ("delete-group", json!({ "group": "g" })),
        ("set-user", json!({ "user": "bob", "password": "p" })),
        ("delete-user", json!({ "user": "bob" })),
        ("create-acl", acl()),
        ("delete-acl", acl()),
        ("empty-topic", json!({ "topic": "orders" })),
        setting(json!({ "node": 1 }), "max.connections"),
        setting(json!({ "node": null }), "max.connections"),
        setting(json!({ "group": "g" }), "share.auto.offset.reset"),
        (
            "set-quota",
            json!({ "entity": { "user": "Default" }, "quota": "producer_byte_rate", "value": "1" }),
        ),
        ("check-schema", schema.clone()),
        ("register-schema", schema),
        ("delete-schema", json!({ "subject": "orders-value" })),
        ("set-compatibility", json!({ "subject": "orders-value", "compatibility": "NONE" })),
        ("set-compatibility", json!({ "compatibility": "NONE" })),
    ]
}

async fn retention(node: &Node) -> Value {
    let topic = answered(node, "topic", json!({ "topic": "orders" })).await;
    topic["configs"]
        .as_array()
        .unwrap()
        .iter()
        .find(|config| config["name"] == "retention.ms")
        .unwrap()
        .clone()
}

#[tokio::test]
async fn a_preview_changes_nothing_and_internal_topics_stay() {
    let node = Node::alone(&[CHANGES, "offsets.topic.num.partitions=1"]);
    ready(&node).await;
    let message = json!({ "topic": "orders", "value": "v" });
    create_and_write(&node, &json!({ "topic": "orders", "partitions": 1 }), message).await;
    let alter = |name: &str, value: &str, preview: bool| json!({ "topic": "orders", "configs": { name: value }, "preview": preview });
    assert_eq!(answered(&node, "alter-topic", alter("retention.ms", "2d", true)).await, json!(["172800000"]));
    assert_eq!(retention(&node).await["is_own"], false);
    for (name, value) in [("retention.ms", "2 weeks or so"), ("retension.ms", "1")] {
        assert_ne!(ask(&node, "alter-topic", alter(name, value, false)).await.status, 200, "{name}={value}");
    }
    answered(&node, "alter-topic", alter("retention.ms", "2d", false)).await;
    assert_eq!(retention(&node).await["with_unit"], "2d");

    let reset = json!({ "group": "shop", "topic": "orders", "to": "newest" });
    let steps = until("the coordinator", async || {
        Some(ask(&node, "preview-reset", reset.clone()).await).filter(|answer| answer.status == 200)
    });
    assert_eq!(steps.await.json(), json!([{ "partition": 0, "from": null, "to": 1, "skipped": 1 }]));
    assert_eq!(ask(&node, "group", json!({ "group": "shop" })).await.status, 404);

    for (call, mut question) in all().into_iter().skip(1).take(3) {
        question["topic"] = "__consumer_offsets".into();
        let refused = ask(&node, call, question).await;
        assert!(refused.status == 403 && refused.body.contains("internal topic"), "{call}: {}", refused.body);
    }
    node.end().await;
}

#[tokio::test]
async fn users_and_acls_come_and_go_and_become_events() {
    let rights = ["authorizer.class.name=StandardAuthorizer", "super.users=User:admin"];
    let files = tempfile::tempdir().unwrap();
    let users = format!("helix.users.file={}", super::write_users(files.path(), &["admin"]).display());
    let node = Node::alone(&[CHANGES, &users, rights[0], rights[1]]);
    ready(&node).await;
    let (admin, bob) = (super::basic("admin", super::PASSWORD), super::basic("bob", "p"));
    let by = async |user: &str, call, question: Value| super::ask_with(&node, call, &question, &[user]).await;
    let new = json!({ "user": "bob", "password": "p" });
    until("the feature level", async || {
        (by(&admin, "set-user", new.clone()).await.status == 200).then_some(())
    })
    .await;
    let in_file = by(&admin, "set-user", json!({ "user": "admin", "password": "p" })).await;
    assert!(in_file.status == 400 && in_file.body.contains("users file"), "{}", in_file.body);

    let mut describe = acl();
    for (name, value) in
        [("kind", "Cluster"), ("pattern", "Literal"), ("name", "kafka-cluster"), ("operation", "Describe")]
    {
        describe[name] = value.into();
    }
    for acl in [acl(), describe.clone()] {
        assert_eq!(by(&admin, "create-acl", acl).await.status, 200);
    }
    assert_eq!(by(&admin, "delete-acl", acl()).await.status, 200);
    assert_eq!(by(&admin, "delete-acl", acl()).await.status, 404);
    assert_eq!(by(&bob, "acls", json!({})).await.json()["rows"], json!([describe]));
    assert!(by(&admin, "history", json!({})).await.body.contains("principal: User:bob; resource: ord"));
    let for_bob = by(&bob, "history", json!({})).await.body;
    assert!(for_bob.contains("started") && !for_bob.contains("User:bob"), "{for_bob}");

    assert_eq!(by(&admin, "delete-user", json!({ "user": "bob" })).await.status, 200);
    assert_eq!(by(&bob, "welcome", json!({})).await.status, 401);
    node.end().await;
}

#[tokio::test]
async fn a_topic_that_a_client_creates_by_using_it_has_an_event() {
    let node = Node::alone(&[]);
    ready(&node).await;
    node.connect_to("ordres").await;
    let events = ask(&node, "history", json!({})).await.body;
    assert_eq!(events.matches("Topic created").count(), 1, "{events}");
    assert!(events.contains("ordres") && events.contains("auto.create.topics.enable"), "{events}");
    node.end().await;
}

#[tokio::test]
async fn compacted_topics_and_those_of_registries_are_not_emptied() {
    let node = Node::alone(&[CHANGES]);
    ready(&node).await;
    for (name, policy, status, left) in
        [("table", "compact", 400, 1), ("_schemas", "delete", 400, 1), ("both", "compact,delete", 200, 0)]
    {
        let topic = json!({ "topic": name, "configs": { "cleanup.policy": policy } });
        create_and_write(&node, &topic, json!({ "topic": name, "key": "k", "value": "v" })).await;
        assert_eq!(ask(&node, "empty-topic", json!({ "topic": name })).await.status, status, "{name}");
        assert_eq!(answered(&node, "topic", json!({ "topic": name })).await["records"], left, "{name}");
    }
    let question = json!({ "subject": ":.:", "compatibility": "NONE" });
    assert_eq!(ask(&node, "set-compatibility", question).await.status, 400, "it is the whole registry");
    node.end().await;
}
