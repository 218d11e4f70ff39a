//! The schema registry on whole nodes: its port, its commands, and its topic.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use crate::access_control::server::{LOGINS, RIGHTS, Server};
use crate::program::{Cluster, Ran, assert_has, store};
use crate::support::http::{Answer, ask_console, send};
use crate::support::node::{connect, free_address, until};

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"n","type":"int"}]}"#;

async fn get(address: &str, path: &str, headers: &[&str]) -> Answer {
    send(connect(address).await, &format!("GET {path} HTTP/1.1"), headers, "").await.unwrap()
}

async fn start(settings: &[&str]) -> Cluster {
    let cluster = Cluster::start(settings).await;
    until("the registry", async || cluster.run("schemas list").succeeded.then_some(())).await;
    cluster
}

fn register(cluster: &Cluster, subject: &str, schema: &str) -> Ran {
    cluster.run_with(&format!("schemas register {subject} /dev/stdin --type avro"), schema)
}

#[tokio::test]
async fn commands_and_console_use_the_registry_without_a_setting() {
    let cluster = start(&[]).await;
    assert_eq!(cluster.run("topics list --json").json(), json!([]));
    assert_eq!(register(&cluster, "orders-value", ORDER).ok(), "1\n");
    let changed = ORDER.replace("int", "string");
    assert_has(
        register(&cluster, "orders-value", &changed).failure(),
        "Order.n: int can't be read as string",
    );
    assert_has(
        cluster.run_with("schemas check orders-value /dev/stdin --type avro", &changed).failure(),
        "Order.n",
    );
    cluster.run("topics create orders").ok();
    cluster.run_with("produce orders --value-subject orders-value", r#"{"n":4711}"#).ok();
    cluster.run("schemas config orders-value --compatibility none").ok();
    assert_eq!(register(&cluster, "orders-value", &changed).ok(), "2\n");
    cluster.run("schemas delete orders-value --version 1").ok();
    assert_eq!(cluster.run("consume orders").ok(), "{\"n\":4711}\n");
    let console = async |call, question| ask_console(&cluster.node.http, call, &question, &[]).await;
    until("a decoded message", async || {
        console("messages", json!({ "topic": "orders" })).await.body.contains(":4711").then_some(())
    })
    .await;
    assert_eq!(console("subjects", json!({})).await.json()["rows"][0]["compatibility"], "NONE");
    let page = console("subject", json!({ "subject": "orders-value" })).await.json();
    assert_eq!([&page["against"]["schema"], &page["shown"]["schema"]], [ORDER, &changed]);
    cluster.run("schemas delete orders-value --version 1 --permanent").ok();
    assert_has(cluster.run("schemas get --id 1").failure(), "not found");
}

#[tokio::test]
async fn a_topic_refuses_records_without_an_id_of_its_subject() {
    let cluster = start(&[]).await;
    cluster.run("topics create orders --config confluent.value.schema.validation=true").ok();
    register(&cluster, "other", "\"int\"").ok();
    for (codec, id) in ["none", "gzip", "snappy", "lz4", "zstd"].into_iter().zip('\u{2}'..) {
        let write = |lines: &str| {
            cluster.run_with(&format!("produce orders --input raw --compression {codec}"), lines)
        };
        let valid = format!("\0\0\0\0{id}x\n");
        assert_has(write(&valid).failure(), "is not in the subject");
        register(&cluster, "orders-value", &json!({ "type": "int", "doc": codec }).to_string()).ok();
        write(&valid.repeat(5000)).ok();
        assert_has(write("\0\0\0\0\u{1}x").failure(), "is not in the subject");
        assert_has(write(&format!("{valid}\0\0\0\u{1}")).failure(), "has no schema id");
    }
    cluster.run_with("produce orders --input json", r#"{"key":"k","value":null}"#).ok();
}

#[tokio::test]
async fn validation_and_readers_find_the_context_and_ids_in_headers() {
    let cluster = start(&[]).await;
    cluster.run("topics create orders --partitions 1 --config confluent.value.schema.validation=true").ok();
    register(&cluster, "other", "\"int\"").ok();
    register(&cluster, ":.eu:order", ORDER).ok();
    register(&cluster, "other", "\"long\"").ok();
    register(&cluster, ":.eu:orders-value --reference Order=order:1", "\"Order\"").ok();
    cluster.run_with("produce orders --value-subject :.eu:orders-value", r#"{"n":4711}"#).ok();
    let write = |subject: &str| {
        let guid = cluster.run(&format!("schemas get {subject} --version 1 --json")).json()["guid"].take();
        let id = [&[1], &guid.as_str().unwrap().parse::<uuid::Uuid>().unwrap().as_bytes()[..]].concat();
        let headers = json!([{ "name": "__value_schema_id", "value_base64": STANDARD.encode(id) }]);
        cluster.run_with(
            "produce orders --input json",
            &json!({ "value": "\u{2}", "headers": headers }).to_string(),
        )
    };
    write(":.eu:orders-value").ok();
    assert_has(write("other").failure(), "is not in the subject");
    let both = "{\"n\":4711}\n{\"n\":1}\n";
    assert_eq!(cluster.run("consume orders").ok(), both);
    until("a decoded message", async || {
        let page = ask_console(&cluster.node.http, "messages", &json!({ "topic": "orders" }), &[]).await;
        page.body.contains(":4711}").then_some(())
    })
    .await;
    cluster.run("schemas ambiguous").ok();
    register(&cluster, "orders-value", "\"long\"").ok();
    assert_has(cluster.run("schemas ambiguous").failure(), "1 version may be misread");
    assert_has(cluster.run("consume orders --json").ok(), "of the subject :.eu:orders-value");
    assert_eq!(cluster.run("consume orders --schema-context eu").ok(), both);
    assert_has(cluster.run("schemas delete :.eu:").failure(), "not empty");
    cluster.run("schemas delete :.eu:orders-value").ok();
    until("a refusal", async || (!write(":.eu:orders-value").succeeded).then_some(())).await;
}

#[tokio::test]
async fn an_edit_that_changes_the_variant_of_a_union_gets_a_warning() {
    let cluster = start(&[]).await;
    cluster.run("topics create t").ok();
    register(&cluster, "t-value", r#"["int","long"]"#).ok();
    let edit = |stored: &str| {
        let line = json!({ "value": format!("\0\0\0\0\u{1}{stored}"), "value_decoded": 5 });
        cluster.run_with("produce t --input json --value-subject t-value", &line.to_string())
    };
    assert_eq!(["\0\u{2}", "\u{2}\u{2}"].map(|it| edit(it).errors.contains("records lose")), [false, true]);
}

#[tokio::test]
async fn a_topic_of_another_registry_is_left_alone_until_it_is_adopted() {
    let cluster = start(&[]).await;
    cluster.run("topics create _schemas --partitions 1").ok();
    let write = |id: i32| {
        let key = json!({ "keytype": "SCHEMA", "subject": "a", "version": id, "magic": 1 });
        let value = json!({ "id": id, "schema": format!(r#"{{ "type": "int", "n": {id} }}"#) });
        cluster.run_with(
            "produce _schemas --input json --compression gzip",
            &json!({ "key": key.to_string(), "value": value.to_string() }).to_string(),
        )
    };
    write(7).ok();
    assert_has(cluster.run("schemas adopt --dry-run").ok(), "would be adopted");
    assert_has(register(&cluster, "b", ORDER).failure(), "schemas adopt");
    assert_has(
        cluster.run("configs set --topic _schemas helix.registry=0").failure(),
        "only `helix-server schemas`",
    );
    assert_eq!(cluster.run("consume _schemas").ok().lines().count(), 1);
    cluster.run("schemas adopt").ok();
    assert_eq!(
        [r#"{"n":7,"type":"int"}"#, ORDER].map(|it| register(&cluster, &it.len().to_string(), it).ok()),
        ["7\n", "8\n"]
    );
    write(9).failure();
    for line in [
        "topics delete _schemas",
        "topics alter _schemas --add-partitions 1",
        "topics delete-records _schemas --before 1",
        "configs unset --topic _schemas helix.registry",
        "configs set --topic _schemas cleanup.policy=delete",
        "configs set --topic _schemas helix.write.durability=replication-only",
    ] {
        cluster.run(line).failure();
    }
    cluster.run("schemas release").ok();
    write(8).ok();
    assert_has(cluster.run("schemas adopt").failure(), "the id 8 has different schemas");
    cluster.run("schemas adopt --force").ok();
    assert_eq!(cluster.run("schemas list a --json").json(), json!([{ "version": 7 }, { "version": 8 }]));
}

#[tokio::test]
async fn ids_after_a_restore_or_a_mirror_skip_those_that_the_copy_lacks() {
    let ((old, restored, mirrored), (url, _folder)) =
        (tokio::join!(start(&[]), start(&[]), start(&[])), store());
    old.run("topics create Orders").ok();
    register(&old, "a", ORDER).ok();
    old.run(&format!("backup run {url} --once")).ok();
    mirrored.run(&format!("mirror run --once --topics _schemas --source {}", old.node.kafka)).ok();
    assert_eq!(register(&old, "b", "\"int\"").ok(), "2\n");
    for _ in 0..2 {
        restored.run(&format!("backup restore {url}")).ok();
    }
    assert_has(mirrored.run("schemas adopt").failure(), "mirror promote");
    mirrored.run("mirror promote _schemas --force").ok();
    mirrored.run("schemas adopt").ok();
    assert_has(mirrored.run(&format!("backup restore {url}")).failure(), "no topic was restored");
    for new in [restored, mirrored] {
        assert_eq!(new.run("schemas get --id 1").ok().trim(), ORDER);
        assert_eq!(register(&new, "b", "\"long\"").ok(), "100002\n");
    }
}

#[tokio::test]
async fn an_open_port_takes_long_requests_beside_stalled_ones_but_none_from_web_pages() {
    let address = free_address();
    let cluster = start(&[&format!("helix.registry.listen={address}")]).await;
    let mut stalled = Vec::new();
    for _ in 0..20 {
        let mut upload = connect(&address).await;
        upload
            .write_all(b"POST /subjects/x HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4000000\r\n\r\n{")
            .await
            .unwrap();
        stalled.push(upload);
    }
    let long = json!({ "type": "int", "doc": "\"".repeat(400_000) }).to_string();
    register(&cluster, &format!("a/b --schema-registry http://{address}"), &long).ok();
    assert_eq!(get(&address, "/subjects/a%2Fb/versions/1/schema", &["Host: localhost"]).await.body, long);
    for (path, headers, status) in [
        ("/associations", &["Host: localhost"][..], 404),
        ("/subjects", &["Host: other.example"], 421),
        ("/subjects", &["Host: localhost", "Origin: null"], 403),
    ] {
        let answer = get(&address, path, headers).await;
        assert_eq!([answer.status.into(), answer.json()["error_code"].clone()], [status; 2]);
    }
}

#[tokio::test]
async fn the_port_and_the_topic_need_a_login_and_rights() {
    let server = Server::started(&format!("{LOGINS}{RIGHTS}helix.registry.listen=127.0.0.1:{{1}}")).await;
    let address = format!("127.0.0.1:{}", server.ports[1]);
    let ask = async |login: &str, path| {
        get(&address, path, &[&format!("Authorization: Basic {}", STANDARD.encode(login))]).await
    };
    server.write("order.avsc", ORDER);
    server.write(
        "bob",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=bob\nsasl.password=b",
    );
    server.run_with("users set bob", "b").ok();
    assert_has(
        server.run("schemas register orders-value order.avsc --command-config bob").failure(),
        "topic orders",
    );
    assert_eq!(server.run("topics list --json").json(), json!([]));
    server.run("schemas register orders-value order.avsc").ok();
    for headers in [&[][..], &["Authorization: Bearer x"], &["Authorization: Basic Ym9iOng="]] {
        assert_eq!(get(&address, "/associations", headers).await.status, 401);
    }
    assert_eq!(ask("bob:b", "/schemas/ids/1").await.status, 403);
    assert_eq!(ask("bob:b", "/subjects").await.json(), Value::Array(Vec::new()));
    server.run("acls add --allow-principal User:bob --operation All --topic *").ok();
    assert_eq!(ask("bob:b", "/schemas/ids/1").await.json()["schema"], ORDER);
    for line in [
        "consume _schemas",
        "configs set --topic _schemas segment.ms=99999",
        "schemas adopt",
        "schemas release",
    ] {
        server.run(&format!("{line} --command-config bob")).failure();
        server.run(line).ok();
    }
    server.run("users delete bob").ok();
    assert_eq!(ask("bob:b", "/").await.status, 401);
}

#[tokio::test]
async fn an_open_console_does_not_open_the_registry() {
    let server =
        Server::started(&format!("{LOGINS}helix.console.open=true\nhelix.registry.listen=127.0.0.1:{{1}}"))
            .await;
    assert_eq!(
        get(&format!("127.0.0.1:{}", server.ports[1]), "/subjects", &["Host: localhost"]).await.status,
        401
    );
}
