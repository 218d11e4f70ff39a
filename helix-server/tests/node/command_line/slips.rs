//! Typos that would lose records, or store other ones.

use super::terminal::Terminal;
use crate::program::{Cluster, assert_has, store};
use crate::support::node::until;

const OLD_AND_NEW: &str =
    "{\"key\":\"k\",\"value\":\"old\",\"timestamp_ms\":5}\n{\"key\":\"k\",\"value\":\"new\"}\n";

#[tokio::test]
async fn a_terminal_is_asked_before_a_setting_deletes_records() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create kept -p 1 --config retention.ms=-1").ok();
    cluster.run("topics create usual -p 1").ok();
    assert_eq!(cluster.run_with("produce kept --input json", OLD_AND_NEW).errors, "");
    cluster.run_with("produce usual", "a\n").ok();
    let run = |line: &str| Terminal::run(&Vec::from_iter(line.split(' ').chain(["-b", &cluster.node.kafka])));
    for (line, expected) in [
        (
            "configs set --topic kept retention.ms=7",
            ["from no limit to 7 ms", "soon deletes all records: up to 2"],
        ),
        ("configs unset --topic kept retention.ms", ["from no limit to 7d", "up to 1 of 2 records"]),
        ("topics alter kept --config retention.bytes=5", ["to 5 bytes", "records of 1 partition"]),
        ("configs set --topic kept cleanup.policy=compact", ["from delete to compact", "newest of each key"]),
        ("configs set --broker all log.retention.ms=7", ["Topic usual", "from 7d to 7 ms"]),
    ] {
        let mut terminal = run(line);
        let seen = terminal.see("[y/N]");
        assert!(expected.iter().all(|it| seen.contains(it)) && seen.matches("Topic").count() == 1, "{seen}");
        terminal.type_keys("n\n");
        assert!(!terminal.end().0);
    }
    assert_eq!(cluster.run("consume kept").ok(), "old\nnew\n");
    for harmless in
        ["configs set --topic usual retention.ms=1d", "configs set --topic kept retention.ms=7 --yes"]
    {
        let mut terminal = run(harmless);
        terminal.type_keys("n\n");
        assert!(terminal.end().0, "{harmless}");
    }
}

/// Another replica may have dropped them from its disk, and deletes them once it leads.
#[tokio::test]
async fn a_terminal_is_asked_about_uploaded_records_that_the_leader_still_has() {
    let (url, _folder) = store();
    let store = format!("helix.remote.store={url}");
    let cluster = Cluster::start(&[&store, "helix.levels.raise.after.ms=0"]).await;
    cluster.run("topics create tiered -p 1 --config retention.ms=-1").ok();
    cluster.run("configs set --topic tiered remote.storage.enable=true segment.ms=1").ok();
    cluster.run_with("produce tiered", "a\nb\n").ok();
    let described = || cluster.run("topics describe tiered --json").json().to_string();
    until("the upload", async || described().contains("\"tiered_end\":2").then_some(())).await;
    assert_has(described(), "\"local_start\":0");
    let line = "configs set --topic tiered remote.storage.enable=false remote.log.delete.on.disable=true";
    let mut terminal = Terminal::run(&Vec::from_iter(line.split(' ').chain(["-b", &cluster.node.kafka])));
    assert_has(terminal.see("[y/N]"), "up to 2 of 2 records");
    terminal.type_keys("n\n");
    assert!(!terminal.end().0);
}

#[tokio::test]
async fn an_import_stops_before_records_that_retention_would_delete() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create usual -p 1").ok();
    let late = format!("{{\"value\":\"first\"}}\n{OLD_AND_NEW}");
    let error = cluster.run_with("produce usual --input json", &late).error();
    for part in
        ["line 2: ", "retention.ms is 7d", "--allow-expiry", "1 record written, and nothing from line 2 on"]
    {
        assert_has(&error, part);
    }
    assert_eq!(cluster.run("consume usual").ok(), "first\n");
    assert_has(
        cluster.run_with("produce usual --input json --allow-expiry", &late).ok(),
        "3 records written",
    );

    cluster.run("topics create small -p 1 --config retention.ms=-1 --config retention.bytes=50").ok();
    assert_has(cluster.run_with("produce small --input json", OLD_AND_NEW).error(), "retention.bytes is 50");
    assert_eq!(cluster.run("consume small").ok(), "");
    cluster.run_with("produce small", OLD_AND_NEW).ok();
    for (topic, config) in
        [("table", "cleanup.policy=compact"), ("stamped", "message.timestamp.type=LogAppendTime")]
    {
        cluster.run(&format!("topics create {topic} --config {config}")).ok();
        cluster.run_with(&format!("produce {topic} --input json"), OLD_AND_NEW).ok();
    }
}

#[tokio::test]
async fn an_import_counts_its_bytes_as_the_topic_stores_them() {
    let cluster = Cluster::start(&[]).await;
    let lines = format!("{{\"value\":\"{}\"}}\n", "x".repeat(1000)).repeat(30);
    for (topic, sent, stored, fits) in [
        ("sent", "zstd", "producer", true),
        ("packed", "none", "gzip", true),
        ("unpacked", "zstd", "uncompressed", false),
    ] {
        let configs = format!("--config retention.bytes=10000 --config compression.type={stored}");
        cluster.run(&format!("topics create {topic} -p 1 {configs}")).ok();
        let import = cluster.run_with(&format!("produce {topic} --input json -z {sent}"), &lines);
        match fits {
            true => assert_has(import.ok(), "30 records written"),
            false => assert_has(import.error(), "retention.bytes is "),
        }
    }
}

#[tokio::test]
async fn input_that_is_nearly_right_is_noticed() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create t -p 1").ok();
    let import = |line| cluster.run_with("produce t --input json", line);
    assert!(import(r#"{"Key":"k","value":"a"}"#).error().contains("did you mean `key`?"));
    assert!(import(r#"{"value":"a","headers":[{"name":"h","vaule":"v"}]}"#).error().contains("`value`?"));
    assert!(import(r#"{"value":"a","timestamp":1}"#).errors.contains("`timestamp` is ignored"));
    assert!(import(r#"{"value":"x","value_base64":"Yg=="}"#).errors.contains("remove `value_base64`"));
    cluster.run_with("produce t", "c\rd\r").ok();
    assert_eq!(cluster.run("consume t --from 1w").ok(), "a\nb\nc\nd\n");
    assert_eq!(cluster.run("consume t --from 90min").ok(), "a\nb\nc\nd\n");
    assert!(cluster.run("consume t --from 1772366400000").errors.contains("t-0 ends at 4"));
    assert_eq!(cluster.run("consume t --from 4").errors, "");
    cluster.run("quotas set --user u producer_byte_rate=1MiB").ok();
    assert_eq!(cluster.run("quotas list --json").json()[0]["value"], 1 << 20);
}
