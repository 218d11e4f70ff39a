//! Transactions and lag: the commands, and that metrics and the console say the same.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use helix_platform::security::login::scram::{MIN_ITERATIONS, ScramCredential, ScramHash};
use helix_platform::security::login::users;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{ApiKey, BrokerId, CreateTopicsRequest, CreateTopicsResponse, TopicName};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::{Cluster, Ran, assert_has, run};
use crate::support::http::ask_console;
use crate::support::node::{Node, call, free_address, until};
use crate::support::process::program;
use crate::support::writer::{ALL_HANG, FEW_COORDINATORS, Writer, coordinator, leave_open};

const TOPIC: &str = "orders";
const LONG_MS: i32 = 600_000;
const SETTINGS: [&str; 3] = [FEW_COORDINATORS, "offsets.topic.num.partitions=3", "log.retention.ms=-1"];

fn flags<'a>(more: &[&'a str]) -> Vec<&'a str> {
    SETTINGS.iter().chain(more).flat_map(|setting| ["--set", *setting]).collect()
}

/// The console's answer. Only a node with an authorizer looks at the login.
async fn console(node: &Node, call: &str, question: Value) -> Value {
    let login = format!("Authorization: Basic {}", BASE64.encode("alice:alice"));
    until(call, async || {
        let answer = ask_console(&node.http, call, &question, &[&login]).await;
        (answer.status == 200).then(|| answer.json())
    })
    .await
}

/// A field of each object.
fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row.pointer(&format!("/{name}")).unwrap().clone()).collect()
}

async fn await_metric(node: &Node, name: &str, value: f64) {
    until(name, async || (node.metric(name).await == Some(value)).then_some(())).await;
}

async fn await_end(leader: &Node, end: f64) {
    await_metric(leader, "kafka_topic_partition_current_offset{topic=\"orders\",partition=\"0\"}", end).await;
}

#[tokio::test]
async fn an_open_transaction_is_listed_described_and_aborted() {
    let cluster = Cluster::start(&SETTINGS).await;
    assert!(cluster.run("transactions abort shop").error().contains("no transaction `shop`"));
    assert!(cluster.run("topics describe __transaction_state").error().contains("no topic"));
    let mut idle = Writer::new(&cluster.node, TOPIC, "a\x1b[2J", LONG_MS).await;
    let mut shop = Writer::new(&cluster.node, TOPIC, "shop", LONG_MS).await;
    shop.write("open", 2).await.unwrap();
    cluster.run_with("produce orders", "plain\n").ok();

    let partial = cluster.run("consume orders");
    assert!(partial.errors.contains("transaction shop holds back 3 offsets of orders-0"), "{partial:?}");
    assert_eq!([partial.ok(), cluster.run("consume orders --uncommitted").errors], ["", ""]);
    assert!(cluster.run("consume __transaction_state").ok().contains(r#""state":"Ongoing""#));
    assert!(cluster.run("transactions abort shpo").error().contains("did you mean `shop`?"));
    let list = |flags: &str| cluster.run(&format!("transactions list --json {flags}")).json();
    assert_eq!(column(&list(""), "transactional_id"), json!(["a\x1b[2J", "shop"]));
    assert_eq!(column(&list(""), "state"), json!(["Empty", "Ongoing"]));
    for (flags, states) in [
        ("--state empty", json!(["Empty"])),
        ("--state hanging", json!([])),
        ("--older-than 0s", json!(["Ongoing"])),
        ("--older-than 1h", json!([])),
    ] {
        assert_eq!(column(&list(flags), "state"), states, "{flags}");
    }
    assert!(cluster.run("transactions list").ok().contains(r"$'a\x1b[2J'"));
    let described = cluster.run("transactions describe shop --json").json();
    assert_eq!(described["partitions"], json!([{ "topic": TOPIC, "partition": 0 }]));
    assert_eq!(
        (&described["producer_id"], &described["timeout_ms"]),
        (&json!(shop.sender.producer.id), &json!(LONG_MS))
    );
    for (name, value) in [("al_ids", 2.0), ("s_open", 1.0), ("s_held_back_records", 3.0), ("s_hanging", 0.0)]
    {
        assert_eq!(cluster.node.metric(&format!("helix_transaction{name}")).await, Some(value), "{name}");
    }

    cluster.run("groups reset-offsets a --topic orders --to 0 --execute").ok();
    let blocking = &cluster.run("groups describe a --json").json()["open_transactions"];
    assert_eq!(
        (column(blocking, "transactional_id"), column(blocking, "start_offset")),
        (json!(["shop"]), json!([0]))
    );

    let by_offset =
        |offset| cluster.run(&format!("transactions abort --topic orders -p 0 --start-offset {offset}"));
    assert!(by_offset(1).error().contains("open ones start at 0"));
    assert!(by_offset(0).error().contains("helix-server transactions abort shop"));
    assert!(
        cluster.run("transactions abort a\x1b[2J").error().contains(r"$'a\x1b[2J' has no open transaction")
    );
    assert_eq!(cluster.run("consume orders").ok(), "");
    cluster.run("transactions abort shop").ok();
    assert_eq!(cluster.run("consume orders").ok(), "plain\n");
    assert_eq!(shop.end(true).await, Err(ResponseError::ProducerFenced));

    idle.write("not fenced", 1).await.unwrap();
    idle.end(true).await.unwrap();
    // The timeout may come before the record.
    let _written = Writer::new(&cluster.node, TOPIC, "slow", 1).await.write("late", 1).await;
    for (name, value) in [("committed", 1.0), ("aborted", 2.0), ("timed_out", 1.0)] {
        await_metric(&cluster.node, &format!("helix_transactions_{name}_total"), value).await;
    }
}

#[tokio::test]
async fn the_console_shows_aborted_and_open_messages_only_on_request() {
    let cluster = Cluster::start(&SETTINGS).await;
    let mut writer = Writer::new(&cluster.node, TOPIC, "shop", LONG_MS).await;
    for (value, count, is_commit) in [("committed", 1, true), ("aborted", 20, false)] {
        writer.write(value, count).await.unwrap();
        writer.end(is_commit).await.unwrap();
    }
    writer.write("open", 1).await.unwrap();
    for start in ["oldest", "newest"] {
        let shown =
            console(&cluster.node, "messages", json!({ "topic": TOPIC, "start": start, "limit": 2 })).await;
        assert_eq!(column(&shown["messages"], "value/text"), json!(["committed"]), "{start}");
        assert_eq!((&shown["held_back"], &shown["is_end"]), (&json!(1), &json!(true)));
    }
    let all = console(&cluster.node, "messages", json!({ "topic": TOPIC, "uncommitted": true })).await;
    let without_markers: Value = (0..24).filter(|offset| ![1, 22].contains(offset)).collect();
    assert_eq!(column(&all["messages"], "offset"), without_markers);
}

/// A node that wants logins. Returns the flags for the super user and for alice.
fn secured(data: &Path, files: &Path) -> (Cluster, [String; 2]) {
    let mut lines = Vec::new();
    let logins = ["root", "alice"].map(|user| {
        lines.push(users::line(user, &ScramCredential::new(ScramHash::Sha256, user, MIN_ITERATIONS)));
        let login = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username={user}\n\
             sasl.password={user}"
        );
        std::fs::write(files.join(user), login).unwrap();
        format!("--command-config {}", files.join(user).display())
    });
    std::fs::write(files.join("users"), lines.join("\n")).unwrap();
    let address = free_address();
    let settings = [
        ALL_HANG,
        &format!("listeners=SASL_PLAINTEXT://{address}"),
        &format!("helix.users.file={}", files.join("users").display()),
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "authorizer.class.name=StandardAuthorizer",
        "super.users=User:root",
    ];
    (Cluster { node: Node::start(data, [&address, &free_address()], &flags(&settings)) }, logins)
}

#[tokio::test]
async fn users_learn_only_what_they_may_see() {
    let (data, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    leave_open(data.path(), TOPIC, "shop").await;
    let (cluster, [root, alice]) = secured(data.path(), files.path());
    await_metric(&cluster.node, "helix_transactions_hanging", 1.0).await;
    await_metric(&cluster.node, "helix_transactional_ids", 1.0).await;
    cluster.node.connect().await;
    let grant = |right| {
        cluster.run(&format!("acls add {root} --allow-principal User:alice --operation {right}")).ok()
    };
    let titles =
        async || column(&console(&cluster.node, "overview", json!({})).await["alarms"], "title").to_string();
    assert!(!titles().await.contains(TOPIC));
    grant("Describe --topic orders");
    assert!(titles().await.contains("A transaction holds up consumers of orders-0"));

    grant("Describe --group a");
    cluster.run(&format!("groups reset-offsets a {root} --topic orders --to 0 --execute")).ok();
    assert_eq!(cluster.run(&format!("groups describe a {alice} --json")).json()["offsets"][0]["lag"], 1);
    assert!(cluster.run(&format!("topics describe orders {alice}")).ok().contains("DescribeConfigs"));
    assert_eq!(cluster.node.metric("helix_access_denied_total").await, Some(0.0), "lag needs no Read");
    let list = cluster.run(&format!("transactions list {alice} --json"));
    assert!(list.errors.contains("were not searched"), "{list:?}");
    assert_eq!(list.json(), json!([]));

    grant("Read --topic orders");
    assert!(titles().await.contains("A transaction of producer"));
    grant("Describe --transactional-id shop");
    assert!(titles().await.contains("Transaction shop of producer"));
    assert!(cluster.run(&format!("transactions abort shop {alice}")).error().contains("you lack the right"));

    // Without the right to see the topic's limit, `produce` finds it by itself.
    cluster.run(&format!("topics create small {root} --config max.message.bytes=2000")).ok();
    grant("Write --topic small");
    let lines: String = (0..1000).map(|number| format!("{number}\n")).collect();
    cluster.run_with(&format!("produce small {alice}"), &lines).ok();
    assert_eq!(cluster.run(&format!("consume small {root}")).ok(), lines);
}

/// Three nodes. Only the first has the topic, and only the last has the writer's coordinator.
struct Apart {
    nodes: Vec<Cluster>,
    writer: Writer,
    _directories: [TempDir; 3],
}

impl Apart {
    /// The first node also gets these settings.
    async fn start(of_leader: &[&str]) -> Self {
        let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let peers = [1, 2, 3].map(|node| format!("{node}@{}", free_address())).join(",");
        let start = |(node, directory): (&str, &TempDir)| {
            let mut arguments = flags(if node == "1" { of_leader } else { &[] });
            arguments.extend(["--node-id", node, "--peers", &peers]);
            arguments.extend(["--set", "transaction.state.log.replication.factor=1"]);
            Cluster { node: Node::single(directory.path(), &arguments) }
        };
        let nodes: Vec<Cluster> = ["1", "2", "3"].into_iter().zip(&directories).map(start).collect();
        for Cluster { node } in &nodes {
            node.connect().await;
        }
        until("all nodes", async || {
            let ran = nodes[0].run("topics create everywhere -r 3");
            (ran.succeeded || ran.errors.contains("exists")).then_some(())
        })
        .await;
        let first = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1)]);
        let topic =
            CreatableTopic::default().with_name(TopicName(TOPIC.into())).with_assignments(vec![first]);
        let topic = topic.with_num_partitions(-1).with_replication_factor(-1);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
        let created: CreateTopicsResponse =
            call(&mut nodes[0].node.connect().await, ApiKey::CreateTopics, 5, &request).await;
        assert_eq!(created.topics[0].error_code, 0);
        for id in ["shop-a", "shop-b", "shop-c"] {
            if coordinator(&nodes[0].node, id).await == nodes[2].node.kafka {
                let writer = Writer::new(&nodes[0].node, TOPIC, id, LONG_MS).await;
                return Self { nodes, writer, _directories: directories };
            }
        }
        panic!("these ids belong to different partitions, of which each node leads one");
    }

    /// Each node coordinates one of these groups.
    const GROUPS: [&str; 3] = ["a", "b", "c"];

    fn commit(&self, offset: i64) {
        for group in Self::GROUPS {
            self.nodes[1]
                .run(&format!("groups reset-offsets {group} --topic orders --to {offset} --execute"))
                .ok();
        }
    }

    async fn assert_lag(&self, lag: i32) {
        assert_eq!(self.nodes[1].run("groups describe a --json").json()["offsets"][0]["lag"], lag);
        for Cluster { node } in &self.nodes {
            assert_eq!(console(node, "group", json!({ "group": "a" })).await["lag"], lag);
            assert_eq!(
                column(&console(node, "groups", json!({})).await["rows"], "lag"),
                json!([lag, lag, lag])
            );
        }
        for group in Self::GROUPS {
            let name = format!("kafka_consumergroup_lag_sum{{consumergroup=\"{group}\",topic=\"orders\"}}");
            let lags =
                futures_util::future::join_all(self.nodes.iter().map(|it| it.node.metric(&name))).await;
            assert_eq!(Vec::from_iter(lags.into_iter().flatten()), [f64::from(lag)], "{group}");
        }
    }

    /// Stops the coordinator, and waits until the others have noticed.
    async fn lose_coordinator(&mut self) -> Ran {
        self.nodes.pop().unwrap().node.end().await;
        until("a list without the node", async || {
            Some(self.nodes[0].run("transactions list --json"))
                .filter(|ran| ran.errors.contains("no node runs"))
        })
        .await
    }
}

#[tokio::test]
async fn markers_and_aborted_records_at_the_end_are_no_lag() {
    let mut apart = Apart::start(&[]).await;
    apart.writer.write("committed", 3).await.unwrap();
    apart.writer.end(true).await.unwrap();
    await_end(&apart.nodes[0].node, 4.0).await;
    apart.commit(2);
    apart.assert_lag(1).await;
    apart.commit(3);
    apart.assert_lag(0).await;
    for _ in 0..3 {
        apart.writer.write(&"aborted".repeat(500), 2).await.unwrap();
    }
    apart.assert_lag(7).await;
    apart.writer.end(false).await.unwrap();
    await_end(&apart.nodes[0].node, 11.0).await;
    apart.assert_lag(0).await;
    // A plain record in the middle of an aborted transaction.
    apart.writer.write("aborted", 1).await.unwrap();
    apart.nodes[1].run_with("produce orders", "plain\n").ok();
    apart.writer.write("aborted", 1).await.unwrap();
    apart.writer.end(false).await.unwrap();
    await_end(&apart.nodes[0].node, 15.0).await;
    apart.commit(12);
    apart.assert_lag(1).await;
    apart.nodes[1].run_with("produce orders", &"large".repeat(1000)).ok();
    apart.assert_lag(4).await;
}

#[tokio::test]
async fn a_transaction_without_its_coordinator_is_named_and_aborted() {
    const ABORT: &str = "transactions abort --topic orders --partition 0 --start-offset 0";
    let mut apart = Apart::start(&[ALL_HANG]).await;
    apart.writer.write("open", 1).await.unwrap();
    apart.nodes[0].run_with("produce orders", "plain\n").ok();
    apart.commit(0);
    let (id, producer_id) = (apart.writer.sender.id.clone(), apart.writer.sender.producer.id);
    let series = format!(
        "helix_transaction_blocking_seconds{{topic=\"orders\",partition=\"0\",start_offset=\"0\",\
         producer_id=\"{producer_id}\",transactional_id=\"{id}\",hanging=\"yes\"}}"
    );
    until("the series", async || apart.nodes[0].node.metric(&series).await).await;
    let title = format!("Transaction {id} of producer {producer_id} holds up consumers of orders-0");
    for (page, question) in
        [("overview", json!({})), ("topic", json!({ "topic": TOPIC })), ("group", json!({ "group": "a" }))]
    {
        let alarm = &console(&apart.nodes[1].node, page, question).await["alarms"][0];
        assert_eq!(
            (&alarm["title"], &alarm["command"]),
            (&json!(title), &json!(format!("helix-server {ABORT}")))
        );
    }
    assert_eq!(
        console(&apart.nodes[1].node, "topic", json!({ "topic": "everywhere" })).await["alarms"],
        json!([])
    );

    let partial = apart.lose_coordinator().await;
    let rows: Value = serde_json::from_str(&partial.out).unwrap();
    assert_eq!(rows[0]["open_in"], json!({ "topic": TOPIC, "partition": 0, "start_offset": 0 }));
    assert_eq!(rows[0]["state"], "Unknown");
    assert!(partial.error().contains("the list is partial"));
    assert!(apart.nodes[0].run(ABORT).error().contains("--force"));
    apart.nodes[0].run(&format!("{ABORT} --force")).ok();
    assert_eq!(apart.nodes[0].run("consume orders").ok(), "plain\n");
    assert_eq!(apart.nodes[0].node.metric("helix_transactions_hanging").await, Some(0.0));
}

#[tokio::test]
async fn a_young_transaction_is_not_aborted_in_one_partition() {
    let mut apart = Apart::start(&[]).await;
    apart.writer.write("open", 1).await.unwrap();
    apart.lose_coordinator().await;
    let error = apart.nodes[0].run("transactions abort --topic orders -p 0 --start-offset 0 --force").error();
    assert!(
        error.contains("younger than transaction.max.timeout.ms") && error.contains("by its id"),
        "{error}"
    );
}

#[tokio::test]
async fn health_says_why_an_internal_topic_cannot_be_created() {
    let cluster = Cluster::start(&["transaction.state.log.replication.factor=3"]).await;
    let Ran { out, errors, .. } = cluster.run("cluster health");
    assert!((out + &errors).contains("transaction.state.log.replication.factor is 3, and the cluster has 1"));
}

#[tokio::test]
async fn the_topic_of_transactions_has_a_minimum_of_its_own() {
    let mut nodes = Node::cluster(
        &["a", "b", "c"],
        &[SETTINGS[0], SETTINGS[1], "min.insync.replicas=3", "transaction.state.log.min.isr=2"],
    );
    let cluster = Cluster { node: nodes.remove(0) };
    Writer::new(&cluster.node, TOPIC, "id", LONG_MS).await;
    cluster.run("groups reset-offsets a --topic orders --to 0 --execute").ok();
    nodes.pop().unwrap().end().await;
    until("a warning about groups alone", async || {
        let Ran { out, errors, .. } = cluster.run("cluster health");
        let text = out + &errors;
        (text.contains("3 of its partitions")
            && text.contains("groups can't write")
            && !text.contains("Transactions can't"))
        .then_some(())
    })
    .await;
}

fn copy_as_after_a_crash(from: &Path, to: &Path) {
    for folder in ["", "wal"] {
        std::fs::create_dir_all(to.join(folder)).unwrap();
        for entry in std::fs::read_dir(from.join(folder)).unwrap().map(Result::unwrap) {
            // Sockets, folders and temporary files are left out.
            if let Ok(bytes) = std::fs::read(entry.path()) {
                std::fs::write(to.join(folder).join(entry.file_name()), bytes).unwrap();
            }
        }
    }
}

/// Destroys the header of the newest frame in the log that has this value.
fn destroy_last_header(directory: &Path, value: &[u8]) {
    let files = std::fs::read_dir(directory.join("wal")).unwrap().map(|entry| entry.unwrap().path());
    for path in files {
        let mut bytes = std::fs::read(&path).unwrap();
        let Some(record) = bytes.windows(value.len()).position(|found| found == value) else { continue };
        let is_entry = |at: &usize| matches!(bytes[at + 12..], [1, _, 0, 0xF5, ..]);
        let first = (0..record).step_by(8).rfind(is_entry).unwrap();
        let is_of_log = |at: &usize| bytes[at + 16..at + 24] == bytes[first + 16..first + 24];
        let last = (first..record + (64 << 10)).step_by(8).filter(is_entry).rfind(is_of_log).unwrap();
        bytes[last + 16..last + 56].fill(0xFF);
        std::fs::write(path, bytes).unwrap();
    }
}

#[tokio::test]
async fn a_transaction_whose_marker_is_destroyed_commits_only_if_its_coordinator_has() {
    const COMMIT: &str = "transactions commit --topic orders --partition 0 --start-offset 0";
    for is_commit in [true, false] {
        let (first, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let settings = flags(&["helix.wal.segment.bytes=1048576"]);
        let start = |directory: &TempDir| Cluster { node: Node::single(directory.path(), &settings) };
        let cluster = start(&first);
        let mut writer = Writer::new(&cluster.node, TOPIC, "shop", LONG_MS).await;
        writer.write("the only record", 1).await.unwrap();
        writer.end(is_commit).await.unwrap();
        // Until its fourth record, the coordinator would send the marker again.
        let stored = || cluster.run("consume __transaction_state --print offset").out.lines().count();
        until("the stored end", async || (stored() >= 4).then_some(())).await;
        cluster.run("topics create later").ok();
        copy_as_after_a_crash(first.path(), directory.path());
        cluster.node.end().await;
        destroy_last_header(directory.path(), b"the only record");

        let cluster = start(&directory);
        let recover =
            ["recover", "--data-dir", directory.path().to_str().unwrap(), "--force", "--topic", TOPIC];
        let forced = until("the loss", async || {
            Some(run(&mut program(&recover), "")).filter(|it| it.out.contains("LOST"))
        })
        .await;
        assert_has(forced.ok(), "may have lost its marker");
        until("all leaders", async || run(program(&recover[..4]).arg("--all"), "").succeeded.then_some(()))
            .await;
        // The new leader may end the transaction at any moment.
        let wrong = if is_commit { COMMIT.replace("commit", "abort") } else { COMMIT.to_owned() };
        let list = cluster.run("transactions list --state hanging");
        assert!(!list.errors.contains(&wrong), "{list:?}");
        assert!(!cluster.run(&wrong).succeeded);
        cluster.run_with("produce orders", "plain\n").ok();
        let read = async || Some(cluster.run("consume orders").out).filter(|it| it.contains("plain"));
        assert_eq!(until("the marker", read).await.contains("the only record"), is_commit);
    }
}
