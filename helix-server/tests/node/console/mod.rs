//! Tests the console over HTTP, on whole nodes: what it shows, who may ask, and what it refuses.

mod changes;
mod closed;
mod consumer_groups;
mod limits;
mod paging;
mod sign_on;

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures_util::future::join_all;
use helix_platform::security::login::scram::{MIN_ITERATIONS, ScramCredential, ScramHash};
use helix_platform::security::login::users;
use serde_json::{Value, json};

use crate::support::http::{Answer, JSON, ask_console, send};
use crate::support::node::{Node, connect, free_address, until};

const PASSWORD: &str = "correct horse";
const CHANGES: &str = "helix.console.changes=true";

/// Sends a request with these headers.
async fn exchange(node: &Node, method: &str, path: &str, headers: &[&str], body: &str) -> Answer {
    let line = format!("{method} {path} HTTP/1.1");
    send(connect(&node.http).await, &line, headers, body).await.expect("a whole response")
}

/// Asks a question like the page, with further headers.
async fn ask_with(node: &Node, call: &str, question: &Value, headers: &[&str]) -> Answer {
    ask_console(&node.http, call, question, headers).await
}

async fn ask(node: &Node, call: &str, question: Value) -> Answer {
    ask_with(node, call, &question, &[]).await
}

/// Waits until the node serves its cluster.
async fn ready(node: &Node) {
    let host = format!("Host: {}", node.http);
    until("a ready node", async || {
        (exchange(node, "GET", "/health/ready", &[&host], "").await.status == 200).then_some(())
    })
    .await;
}

/// The answer to a question that the node must not refuse.
pub(crate) async fn answered(node: &Node, call: &str, question: Value) -> Value {
    let answer = ask(node, call, question).await;
    assert_eq!(answer.status, 200, "{call}: {}", answer.body);
    answer.json()
}

/// Creates a topic, and writes a message to it as soon as it has a leader.
async fn create_and_write(node: &Node, topic: &Value, message: Value) -> Value {
    answered(node, "create-topic", topic.clone()).await;
    let written = until("a message", async || {
        let answer = ask(node, "produce", message.clone()).await;
        (answer.status == 200).then_some(answer)
    });
    written.await.json()
}

#[tokio::test]
async fn messages_and_groups_of_an_open_node_are_shown() {
    let node = Node::alone(&[CHANGES]);
    ready(&node).await;
    let hostile = "<img src=x onerror=alert(1)>\u{202e}";
    let message = json!({ "topic": "orders", "key": "k", "value": hostile, "headers": { "trace": "A-17" } });
    let written = create_and_write(&node, &json!({ "topic": "orders", "partitions": 3 }), message).await;
    for value in ["{\"id\": 5}", "last"] {
        let message = json!({ "topic": "orders", "value": value, "partition": written["partition"] });
        assert_eq!(ask(&node, "produce", message).await.status, 200);
    }

    let list = answered(&node, "topics", json!({ "filter": "ORD" })).await;
    let row = &list["rows"][0];
    assert_eq!((&row["name"], &row["partitions"], &row["records"]), (&json!("orders"), &json!(3), &json!(3)));
    assert_eq!(answered(&node, "topics", json!({ "filter": "other" })).await["total"], 0);

    let newest = answered(&node, "messages", json!({ "topic": "orders" })).await;
    let texts: Vec<&Value> =
        newest["messages"].as_array().unwrap().iter().map(|one| &one["value"]["text"]).collect();
    assert_eq!(texts, [hostile, "{\"id\": 5}", "last"], "texts arrive unchanged");
    assert_eq!((&newest["messages"][1]["value"]["kind"], &newest["is_end"]), (&json!("json"), &json!(true)));
    let found = json!({ "topic": "orders", "start": "oldest", "search": "a-17" });
    let found = answered(&node, "messages", found).await;
    assert_eq!((found["messages"].as_array().unwrap().len(), &found["searched"]), (1, &json!(3)));

    // The next answer continues where the last one ended.
    let page = json!({ "topic": "orders", "start": "oldest", "limit": 2, "partition": written["partition"] });
    let mut page = answered(&node, "messages", page).await;
    assert_eq!((page["messages"].as_array().unwrap().len(), &page["is_end"]), (2, &json!(false)));
    let rest = json!({ "topic": "orders", "positions": page["positions"].take() });
    assert_eq!(answered(&node, "messages", rest).await["messages"][0]["value"]["text"], "last");

    let reset = json!({ "group": "shop", "topic": "orders", "to": "oldest" });
    until("the coordinator", async || {
        (ask(&node, "reset-offsets", reset.clone()).await.status == 200).then_some(())
    })
    .await;
    // The list needs the other coordinators too.
    let groups = until("the list", async || {
        Some(answered(&node, "groups", json!({})).await).filter(|it| !it["rows"][0].is_null())
    })
    .await;
    assert_eq!((&groups["rows"][0]["group"], &groups["rows"][0]["lag"]), (&json!("shop"), &json!(3)));
    let group = answered(&node, "group", json!({ "group": "shop" })).await;
    assert_eq!((group["offsets"]["total"].as_u64(), group["lag"].as_u64()), (Some(3), Some(3)));
    let overview = answered(&node, "overview", json!(null)).await;
    assert_eq!((&overview["nodes"][0]["is_alive"], &overview["sees_cluster"]), (&json!(true), &json!(true)));
    let disk = &answered(&node, "disks", json!({})).await["nodes"]["1"];
    let [topics, deleted, spare] =
        ["topics", "deleted", "spare"].map(|part| disk[format!("{part}_bytes")].as_u64());
    assert!(topics > Some(0) && deleted < Some(1 << 20) && spare > Some(1 << 20), "{disk}");

    assert_eq!(ask(&node, "delete-topic", json!({ "topic": "orders" })).await.status, 200);
    until("the end of the topic", async || {
        (ask(&node, "topic", json!({ "topic": "orders" })).await.status == 404).then_some(())
    })
    .await;
    node.end().await;
}

#[tokio::test]
async fn other_sites_can_ask_nothing_and_changes_are_off() {
    let node = Node::alone(&["helix.console.hosts=logs.example"]);
    ready(&node).await;
    assert_eq!(answered(&node, "welcome", json!({})).await["may_change"], false);
    answered(&node, "overview", json!({})).await;
    for (call, question) in changes::all() {
        let refused = ask(&node, call, question).await;
        assert_eq!(refused.status, 403, "{call}");
        assert!(refused.body.contains("helix.console.changes"), "{}", refused.body);
    }

    let own = format!("Host: {}", node.http);
    let status =
        async |headers: &[&str]| exchange(&node, "POST", "/console/api/welcome", headers, "{}").await.status;
    assert_eq!(status(&[JSON, "Host: attacker.example"]).await, 421, "DNS rebinding");
    assert_eq!(status(&[JSON, "Host: logs.example"]).await, 200);
    assert_eq!(status(&[JSON, &own, "Origin: http://attacker.example"]).await, 403);
    assert_eq!(status(&[JSON, &own, "Sec-Fetch-Site: cross-site"]).await, 403);
    assert_eq!(status(&[&own, "Content-Type: text/plain"]).await, 415, "a form");

    for (host, status) in [("Host: logs.example", 200), ("Host: attacker.example", 421)] {
        assert_eq!(exchange(&node, "POST", "/admin/acls/missing", &[JSON, host], "").await.status, status);
    }

    let page = exchange(&node, "GET", "/", &[&own], "").await;
    assert!(page.status == 200 && page.body.starts_with("<!doctype html>"));
    assert!(page.headers.contains("content-security-policy: default-src 'none'; script-src 'self'"));
    assert_eq!(exchange(&node, "GET", "/", &["Host: attacker.example"], "").await.status, 421);
    for path in ["/metrics", "/health/ready"] {
        assert_eq!(exchange(&node, "GET", path, &["Host: any.name"], "").await.status, 200, "{path}");
    }
    node.end().await;
}

/// Writes a users file into a folder.
fn write_users(folder: &Path, names: &[&str]) -> PathBuf {
    let line =
        |name: &&str| users::line(name, &ScramCredential::new(ScramHash::Sha256, PASSWORD, MIN_ITERATIONS));
    let path = folder.join("users");
    std::fs::write(&path, names.iter().map(line).collect::<Vec<_>>().join("\n")).unwrap();
    path
}

fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}", BASE64.encode(format!("{user}:{password}")))
}

#[tokio::test]
async fn users_see_what_they_may_see_over_kafka() {
    let (files, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let path = write_users(files.path(), &["admin", "alice"]);
    let address = free_address();
    let settings = [
        format!("listeners=SASL_PLAINTEXT://{address}"),
        "sasl.enabled.mechanisms=SCRAM-SHA-256".to_owned(),
        format!("helix.users.file={}", path.display()),
        "authorizer.class.name=StandardAuthorizer".to_owned(),
        "super.users=User:admin".to_owned(),
        CHANGES.to_owned(),
    ];
    let settings: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let node = Node::start(data.path(), [&address, &free_address()], &settings);
    ready(&node).await;

    let own = format!("Host: {}", node.http);
    let (admin, alice) = (basic("admin", PASSWORD), basic("alice", PASSWORD));
    let metrics =
        async |more: &[&str]| exchange(&node, "GET", "/metrics", &[&[&*own][..], more].concat(), "").await;
    let refused = metrics(&[]).await;
    assert!(
        refused.status == 401 && refused.headers.contains("www-authenticate: Basic"),
        "{}",
        refused.headers
    );
    assert_eq!(exchange(&node, "GET", "/health/live", &[&own], "").await.status, 200);
    for call in ["welcome", "overview", "topics"] {
        assert_eq!(ask(&node, call, json!({})).await.status, 401, "{call}");
    }

    let created = ask_with(&node, "create-topic", &json!({ "topic": "orders" }), &[&admin]).await;
    assert_eq!(created.status, 200, "{}", created.body);
    assert_eq!(metrics(&[&admin]).await.status, 200);
    assert_eq!(metrics(&[&alice]).await.status, 403, "metrics name all topics");

    let wrong = ask(&node, "login", json!({ "user": "alice", "password": "wrong" })).await;
    assert_eq!((wrong.status, wrong.headers.contains("set-cookie")), (401, false));
    let begun = ask(&node, "login", json!({ "user": "alice", "password": PASSWORD })).await;
    let cookie = begun.headers.lines().find_map(|line| line.strip_prefix("set-cookie: ")).expect("a cookie");
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"), "{cookie}");
    let session = format!("Cookie: other=1; {}", cookie.split(';').next().unwrap());
    let session = [session.as_str()];
    assert_eq!(ask_with(&node, "welcome", &json!({}), &session).await.json()["user"], "alice");
    let seen = ask_with(&node, "topics", &json!({}), &session).await.json();
    assert_eq!(seen["total"], 0);
    let overview = ask_with(&node, "overview", &json!({}), &session).await.json();
    assert_eq!((&overview["sees_cluster"], &overview["topics"]), (&json!(false), &json!(0)));
    let of_topic =
        ["topic", "consumers", "messages", "export"].map(|call| (call, json!({ "topic": "orders" })));
    let of_cluster = ["history", "disks", "users", "acls", "quotas"].map(|call| (call, json!({})));
    let others = [
        ("messages", json!({ "topic": "missing" })),
        ("group", json!({ "group": "g" })),
        ("settings", json!({ "group": "g" })),
        ("settings", json!({ "node": null })),
    ];
    for (call, question) in changes::all().into_iter().chain(of_topic).chain(of_cluster).chain(others) {
        assert_eq!(ask_with(&node, call, &question, &session).await.status, 403, "{call}");
    }
    let seen = ask_with(&node, "topics", &json!({}), &[&admin]).await.json();
    assert_eq!(seen["rows"][0]["name"], "orders");

    assert_eq!(ask_with(&node, "logout", &json!({}), &session).await.status, 200);
    assert_eq!(ask_with(&node, "welcome", &json!({}), &session).await.status, 401);
    node.end().await;
}

/// Writes to a topic whose partitions have a single replica, each on another node, and resets groups. Every
/// node has to show all of it, and the lag appears in the metrics.
async fn every_node_shows_everything(nodes: &[Node], login: &[&str]) {
    let ask = async |node, call, question: &Value| ask_with(node, call, question, login).await;
    let done = async |node, call, question: Value| {
        until(call, async || (ask(node, call, &question).await.status == 200).then_some(())).await;
    };
    for node in nodes {
        ready(node).await;
    }
    let topic = json!({ "topic": "t", "partitions": 3, "replicas": 1 });
    assert_eq!(ask(&nodes[0], "create-topic", &topic).await.status, 200);
    for partition in 0..3 {
        done(&nodes[0], "produce", json!({ "topic": "t", "value": "v", "partition": partition })).await;
    }
    for group in ["one", "two", "three", "four"] {
        let reset = json!({ "group": group, "topic": "t", "to": { "offset": 0 } });
        done(&nodes[1], "reset-offsets", reset).await;
    }
    for node in nodes {
        until("all messages", async || {
            let answer = ask(node, "messages", &json!({ "topic": "t" })).await.json();
            (answer["messages"].as_array()?.len() == 3).then_some(())
        })
        .await;
        until("all groups", async || {
            let answer = ask(node, "groups", &json!({})).await.json();
            let rows = answer["rows"].as_array()?;
            (rows.len() == 4 && rows.iter().all(|row| row["lag"] == 3)).then_some(())
        })
        .await;
    }
    // Whichever node coordinates them, each node can delete groups and lists that.
    for group in ["two", "three", "four"] {
        assert_eq!(ask(&nodes[0], "delete-group", &json!({ "group": group })).await.status, 200);
    }
    until("the events", async || {
        let events = ask(&nodes[2], "history", &json!({})).await.body;
        (events.matches("Consumer group deleted").count() == 3).then_some(())
    })
    .await;
    for partition in 0..3 {
        let lag =
            format!("kafka_consumergroup_lag{{consumergroup=\"one\",topic=\"t\",partition=\"{partition}\"}}");
        until("the lag on the coordinator", async || {
            let lags = nodes.iter().map(|node| node.metric(&lag));
            join_all(lags).await.into_iter().flatten().eq([1.0]).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn every_node_of_an_open_cluster_shows_everything() {
    let nodes = Node::cluster(&["a", "b", "c"], &[CHANGES, "offsets.topic.num.partitions=3"]);
    every_node_shows_everything(&nodes, &[]).await;
    for node in nodes {
        node.end().await;
    }
}

#[tokio::test]
async fn a_follower_shows_a_message_as_soon_as_it_has_published_it() {
    let nodes = Node::cluster(&["a", "b", "c"], &[CHANGES]);
    for node in &nodes {
        ready(node).await;
    }
    let topic = json!({ "topic": "t", "partitions": 1, "replicas": 3 });
    assert_eq!(ask(&nodes[0], "create-topic", topic).await.status, 200);
    for node in nodes.iter().cycle().take(30) {
        let done = async |call, question: Value| {
            let answer = async || Some(ask(node, call, question.clone()).await).filter(|it| it.status == 200);
            until(call, answer).await.json()
        };
        let written = done("produce", json!({ "topic": "t", "value": "v" })).await;
        let newest = done("messages", json!({ "topic": "t", "limit": 1 })).await;
        assert_eq!(newest["messages"][0]["offset"], written["offset"]);
    }
    for node in nodes {
        node.end().await;
    }
}

/// The users have proved who they are to one node only, and each node checks what they may do.
#[tokio::test]
async fn every_node_of_a_secured_cluster_shows_what_its_users_may_see() {
    let files = tempfile::tempdir().unwrap();
    let users = format!("helix.users.file={}", write_users(files.path(), &["admin", "alice"]).display());
    let rights = ["authorizer.class.name=StandardAuthorizer", "super.users=User:admin"];
    let settings =
        [&[CHANGES, "offsets.topic.num.partitions=3", "helix.peer.security=plain", &*users][..], &rights]
            .concat();
    let nodes = Node::cluster(&["a", "b", "c"], &settings);
    every_node_shows_everything(&nodes, &[&basic("admin", PASSWORD)]).await;

    let alice = basic("alice", PASSWORD);
    for (call, question) in [("messages", json!({ "topic": "t" })), ("group", json!({ "group": "one" }))] {
        let mut refusals = Vec::new();
        for node in &nodes {
            let refused = ask_with(node, call, &question, &[&alice]).await;
            assert_eq!(refused.status, 403, "{call}: {}", refused.body);
            refusals.push(refused.body);
        }
        refusals.dedup();
        assert_eq!(refusals.len(), 1, "the same reason on every node: {refusals:?}");
    }
    for node in nodes {
        node.end().await;
    }
}

#[tokio::test]
async fn the_console_can_be_switched_off() {
    let node = Node::alone(&["helix.console.enable=false"]);
    ready(&node).await;
    for (method, path) in [("GET", "/"), ("POST", "/console/api/topics")] {
        let json = ["content-type: application/json"];
        assert_eq!(exchange(&node, method, path, &json, "{}").await.status, 404, "{path}");
    }
    assert_eq!(exchange(&node, "GET", "/metrics", &[], "").await.status, 200);
    node.end().await;
}
