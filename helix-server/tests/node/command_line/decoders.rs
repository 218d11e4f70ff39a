//! Chosen decoders, schemas and internal topics, in the commands and in the console.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

use super::terminal::Terminal;
use crate::program::Cluster;
use crate::support::http::ask_console;

const AVRO: [&str; 2] = ["AVRO", r#"{"type":"record","name":"R","fields":[{"name":"id","type":"long"}]}"#];

/// A registry that answers each request with schema 1.
fn registry([kind, schema]: [&'static str; 2]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());

    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty);
            write!(
                stream,
                "HTTP/1.0 200 OK\r\n\r\n{}",
                json!({ "id": 1, "schemaType": kind, "schema": schema })
            )
            .unwrap();
        }
    });
    url
}

async fn ask(cluster: &Cluster, call: &str, question: Value) -> Value {
    ask_console(&cluster.node.http, call, &question, &[]).await.json()
}

#[tokio::test]
async fn a_guess_is_marked_until_a_decoder_is_chosen() {
    let (cluster, url) = (Cluster::start(&[]).await, registry(AVRO));
    cluster.run("topics create t").ok();
    cluster
        .run_with("produce t --input json", r#"{"key_base64":"AAAAAAGQkBA=","value_base64":"QCUAAAAAAAA="}"#)
        .ok();
    let consume =
        |flags| cluster.run(&format!("consume t --print key,value --schema-registry {url} {flags}"));
    assert_eq!(consume("--json").json()["key_could_be"], "the long 26251280");
    assert_eq!(
        consume("--json --value-decoder integer").json()["value_error"],
        "an integer has 4 bytes, not 8"
    );
    for (flags, expected) in [
        ("--key-decoder long --value-decoder double", "26251280\t10.5\n"),
        ("--key-decoder schema --value-decoder hex", "{\"id\":132104}\t40 25 00 00 00 00 00 00\n"),
    ] {
        let ran = consume(flags);
        assert_eq!([ran.out, ran.errors], [expected, ""]);
    }
    let seen = Terminal::showing(&["consume", "t", "--print", "key", "-b", &cluster.node.kafka]).see("\n");
    assert_eq!(seen, "(long, or schema 1) 26251280\r\n");
}

#[tokio::test]
async fn json_is_written_with_a_schema_and_an_id_in_a_header_is_read() {
    let (cluster, url) = (Cluster::start(&[]).await, registry(AVRO));
    let with_registry =
        |line: &str, input: &str| cluster.run_with(&format!("{line} --schema-registry {url}"), input);
    cluster.run("topics create a b -p 1").ok();
    let refused = with_registry("produce a", "{\"id\":1}\n\n{\"id\":\"x\"}\n").error();
    assert!(refused.contains("line 3: the value doesn't fit a-value: field `id` must be"), "{refused}");
    let header = json!({"name": "__value_schema_id", "value": "\x010123456789abcdef"});
    cluster.run_with("produce a --input json", &json!({"value": "T", "headers": [header]}).to_string()).ok();
    let edited = with_registry("consume a --json", "").ok().replace(r#""id":42"#, r#""id":3"#);
    assert_eq!(with_registry("produce b --input json", &(edited + r#"{"value":{"id":4}}"#)).errors, "");
    assert_eq!(
        cluster.run("consume b --print headers,value").ok(),
        "\t\0\0\0\0\x01\x02\n\t\0\0\0\0\x01\x06\n\t\0\0\0\0\x01\x08\n"
    );
}

#[tokio::test]
async fn offsets_are_decoded_and_listed_with_their_lag() {
    let cluster =
        Cluster::start(&["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"]).await;
    cluster.node.connect_to("used").await;
    cluster.run_with("produce used", "a\nb\nc\n").ok();
    cluster.run("consume used --group shop -n 1").ok();
    assert_eq!(cluster.run("groups list --json").json()[0]["lag"], 2);
    assert!(cluster.run("consume __consumer_offsets").ok().contains(r#""assignment":{"used":[0]}"#));
    let question = json!({"topic": "__consumer_offsets", "scope": "field", "search": "offset=1"});
    let found = ask(&cluster, "messages", question).await;
    assert_eq!(
        found["messages"][0]["key"]["text"],
        r#"{"group":"shop","partition":0,"topic":"used","type":"offset"}"#
    );
    let events = ask(&cluster, "history", json!({})).await["events"].to_string();
    assert!(events.contains("used; partitions: 1; reason: auto.create.topics.enable"), "{events}");
}

#[tokio::test]
async fn conditions_and_times_narrow_a_search_whose_counts_add_up() {
    let cluster = Cluster::start(&["log.retention.ms=-1"]).await;
    cluster.run("topics create t -p 3").ok();
    let line = |at: i64| {
        json!({"key": (at % 7).to_string(), "value": format!("v{}", at % 2), "timestamp_ms": at % 50})
            .to_string()
            + "\n"
    };
    cluster.run_with("produce t --input json", &(0..100).map(line).collect::<String>()).ok();
    let page = ask(&cluster, "messages", json!({"topic": "t", "search": "v1", "limit": 3})).await;
    assert_eq!(page["searched"].as_i64().unwrap() + page["older"].as_i64().unwrap(), 100);
    let mut question = json!({"topic": "t", "search": "v0", "from_ms": 14, "until_ms": 34});
    question["conditions"] = json!([{"scope": "key", "search": "0"}]);
    let found = ask(&cluster, "messages", question).await;
    let times =
        Value::from_iter(found["messages"].as_array().unwrap().iter().map(|it| it["timestamp_ms"].clone()));
    assert_eq!(times, json!([14, 28, 20]));
}

#[tokio::test]
async fn an_import_keeps_the_kind_of_a_message_and_all_bytes_of_one_that_is_not_edited() {
    let cluster = Cluster::start(&[]).await;
    let url =
        registry(["PROTOBUF", "message A { optional int32 n = 1; } message B { optional int32 n = 1; }"]);
    cluster.run("topics create a b -p 1").ok();
    let with_unknown_field = "\0\0\0\0\x01\x02\x02\x08\x01\x78\x05\n";
    cluster.run_with("produce a --input raw", with_unknown_field).ok();
    let export = cluster.run(&format!("consume a --json --schema-registry {url}")).ok();
    let import =
        |lines: &str| cluster.run_with(&format!("produce b --input json --schema-registry {url}"), lines);
    import(&(export.replace(r#""n":1"#, r#""n":2"#) + &export)).ok();
    assert_eq!(cluster.run("consume b").ok(), format!("\0\0\0\0\x01\x02\x02\x08\x02\n{with_unknown_field}"));
    assert!(import(r#"{"value":null,"value_decoded":{}}"#).error().contains("is null"));
    assert!(import(&cluster.run("consume a --json").ok()).error().contains("encoded already"));
    assert!(
        cluster.run_with("produce b --input json", &export).errors.contains("`value_decoded` is ignored")
    );
}
