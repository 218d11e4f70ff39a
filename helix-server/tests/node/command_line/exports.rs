//! Records that are no plain text: exports, schemas, and what a terminal gets of them.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Stdio;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse, TopicName};
use serde_json::{Value, json};

use super::terminal::Terminal;
use crate::program::Cluster;
use crate::support::node::{call, free_address};
use crate::support::process::program;
use crate::support::records::expanding;

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test]
async fn an_export_is_read_back_without_losing_a_byte() {
    let cluster = Cluster::start(&["log.retention.ms=-1"]).await;
    cluster.run("topics create one two -p 2").ok();
    let headers = json!([{"name": "h", "value_base64": "gA=="}, {"name": "h", "value": null}]);
    let binary = json!({"partition": 1, "timestamp_ms": 5, "key_base64": "AP8=", "value": "a\r\n", "headers": headers});
    let input = format!("{binary}\r\n\n{}\n", json!({"partition": 1, "key": "", "value": null}));
    cluster.run_with("produce one --input json --keep-partitions", &input).ok();
    let export = cluster.run("consume one --json").ok();
    let first = &lines(&export)[0];
    assert_eq!([&first["key_base64"], &first["headers"][0]["value_base64"]], ["AP8=", "gA=="]);
    assert_eq!((&first["timestamp_ms"], &lines(&export)[1]["value"]), (&json!(5), &Value::Null));
    cluster.run_with("produce two --input json --keep-partitions", &export).ok();
    assert_eq!(cluster.run("consume two --json").ok(), export.replace(r#""one""#, r#""two""#));
    assert!(cluster.run_with("produce two", &export).errors.contains("--input json"));
    assert!(
        cluster.run_with("produce two --input json", "{}\n").error().contains("line 1: it has no `value`")
    );
}

#[tokio::test]
async fn a_terminal_gets_no_escape_sequences() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders").ok();
    let value = "a\x1b[2J\u{9b}b\n";
    cluster.run_with("produce orders", &format!("{value}\0\0\0\0\x07x\n")).ok();
    assert_eq!(cluster.run("consume orders -n 1").ok(), value);
    let seen = |flags: &[&str], end: &str| {
        Terminal::showing(&[&["consume", "orders", "-b", &cluster.node.kafka], flags].concat()).see(end)
    };
    assert_eq!(seen(&[], ") x"), "a\\x1b[2J\\xc2\\x9bb\r\n(schema 7) x");
    assert!(seen(&["--json"], "\n").contains(r"a\u001b[2J\u009bb"));
}

#[tokio::test]
async fn records_are_decoded_with_a_registry_and_printed_without_one() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders").ok();
    let record = "\0\0\0\0\x07\x04\x04\x1a\n";
    cluster.run_with("produce orders --input raw", &record.repeat(2)).ok();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let flag = format!("--schema-registry http://{}", listener.local_addr().unwrap());
    // Each of two commands gets one response.
    let registry = std::thread::spawn(move || {
        let schema = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
        for mut stream in listener.incoming().flatten().take(2) {
            BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty);
            write!(stream, "HTTP/1.0 200 OK\r\n\r\n{}", json!({ "schema": schema })).unwrap();
        }
    });
    assert_eq!(cluster.run(&format!("consume orders {flag}")).ok(), "10.50\n10.50\n");
    let json = cluster.run(&format!("consume orders -n 1 --json {flag}")).ok();
    assert!(json.ends_with(",\"value_schema_id\":7,\"value_decoded\":10.50}\n"), "{json}");
    registry.join().unwrap();
    assert_eq!(lines(&cluster.run("consume orders --json").ok())[0]["value_schema_id"], 7);
    let down = cluster.run(&format!("consume orders --schema-registry http://{}", free_address()));
    assert_eq!(down.errors.matches("undecoded").count(), 1, "{down:?}");
    assert_eq!(down.ok(), record.repeat(2));
}

async fn write_large(connection: &mut tokio::net::TcpStream, batch: bytes::Bytes) {
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let topic =
        TopicProduceData::default().with_name(TopicName("large".into())).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response: ProduceResponse = call(connection, ApiKey::Produce, 11, &request).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[tokio::test]
async fn a_group_is_told_how_to_pass_an_unreadable_batch() {
    let cluster = Cluster::start(&["log.retention.ms=-1"]).await;
    let mut connection = cluster.node.connect_to("large").await;
    write_large(&mut connection, expanding(&["huge"], 1, 129, 0)).await;
    write_large(&mut connection, expanding(&["next"], 1, 0, 0)).await;
    let consume = "consume large --group GROUP --print key";
    let error = cluster.run(consume).error();
    cluster.run(error.split('`').nth(1).unwrap()).ok();
    assert_eq!(cluster.run(consume).ok(), "next\n");
    cluster.node.end().await;
}

#[tokio::test]
async fn an_export_holds_one_record_and_none_of_its_json() {
    let cluster = Cluster::start(&["log.retention.ms=-1"]).await;
    let mut connection = cluster.node.connect_to("large").await;
    for batch in [expanding(&["headers"], 1, 0, 1), expanding(&["value"; 120], 1, 1, 0)] {
        write_large(&mut connection, batch).await;
    }
    let mut consume = program(&["consume", "large", "--json", "-b", &cluster.node.kafka])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(consume.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap().matches(r#"{"name":"","value":""}"#).count(), 1 << 19);
    assert!(lines.next().unwrap().contains(r#""offset":1,"#));
    let status = std::fs::read_to_string(format!("/proc/{}/status", consume.id())).unwrap();
    consume.kill().and_then(|()| consume.wait()).unwrap();
    let peak_kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
    assert!(peak_kib.parse::<usize>().unwrap() < 100 << 10, "{peak_kib} KiB");
    cluster.node.end().await;
}
