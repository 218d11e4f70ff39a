//! Writing, reading and deleting records.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::program::Cluster;
use crate::support::node::until;
use crate::support::process::program;

#[tokio::test]
async fn lines_become_records_and_lines_again() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders -p 3").ok();
    let written = cluster.run_with("produce orders -K : -H source=shop", "a:1\nb:2\na:3\n").ok();
    assert_eq!(written, "orders: 3 records written\n");
    let read = cluster.run("consume orders --print key,value,headers").ok();
    let mut lines: Vec<&str> = read.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["a\t1\tsource=shop", "a\t3\tsource=shop", "b\t2\tsource=shop"]);

    let read = cluster.run("consume orders --json").ok();
    let records: Vec<Value> = read.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let of_a: Vec<&Value> = records.iter().filter(|record| record["key"] == json!("a")).collect();
    assert_eq!(of_a.len(), 2);
    assert_eq!(of_a[0]["partition"], of_a[1]["partition"], "a key has one partition");
    assert_eq!(of_a[0]["headers"], json!([{"name": "source", "value": "shop"}]));

    let refused = cluster.run_with("produce orders -K :", "no key\n").error();
    assert!(refused.contains("--key-separator") && refused.contains("no key"), "{refused}");
}

#[tokio::test]
async fn records_can_be_compressed_and_lack_a_value() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create carts").ok();
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        let line = format!("{codec}:{}\n", "x".repeat(100_000));
        cluster.run_with(&format!("produce carts -K : --compression {codec}"), &line).ok();
    }
    cluster.run_with("produce carts -K : --null NULL", "gzip:NULL\n").ok();
    let read = cluster.run("consume carts --print key,value --null (none)").ok();
    let ends: Vec<&str> = read.lines().map(|line| &line[line.len().saturating_sub(11)..]).collect();
    assert_eq!(ends[4], "gzip\t(none)");
    assert!(ends[..4].iter().all(|end| *end == "xxxxxxxxxxx"), "{ends:?}");
}

#[tokio::test]
async fn reading_can_begin_anywhere() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create numbers -p 2").ok();
    cluster.run_with("produce numbers --partition 1", "1\n2\n3\n4\n5\n").ok();
    let read = |options: &str| {
        let text = cluster.run(&format!("consume numbers {options}")).ok();
        text.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(read("--partition 1 --from 3"), ["4", "5"]);
    assert_eq!(read("--from -2"), ["4", "5"]);
    assert_eq!(read("--from beginning --count 2"), ["1", "2"]);
    assert_eq!(read("--from 1h"), ["1", "2", "3", "4", "5"]);
    assert_eq!(read("--from 2100-01-01"), [""; 0]);
    assert_eq!(read("--partition 0"), [""; 0]);
    assert!(cluster.run("consume numbers --partition 1 --from 9").ok().is_empty());
    assert!(cluster.run("consume numbers --partition 5").error().contains("no partition 5; it has 2"));
    assert!(cluster.run("consume numbers --from end").error().contains("--follow"));

    let deleted = cluster.run("topics delete-records numbers --before 2 --partition 1 --json").json();
    assert_eq!(deleted, json!([{"topic": "numbers", "partition": 1, "first_offset": 2}]));
    assert_eq!(read(""), ["3", "4", "5"]);
}

#[tokio::test]
async fn followers_get_new_records_until_they_have_enough() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create news").ok();
    cluster.run_with("produce news", "old\n").ok();
    let arguments =
        ["consume", "news", "--follow", "--from", "-1", "-n", "2", "--bootstrap", &cluster.node.kafka];
    let mut reader = program(&arguments).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(reader.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "old");
    cluster.run_with("produce news", "new\nnewer\n").ok();
    assert_eq!(lines.next().unwrap().unwrap(), "new");
    assert!(lines.next().is_none() && reader.wait().unwrap().success());
}

#[tokio::test]
async fn large_inputs_are_split_and_a_closed_output_is_no_error() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create numbers").ok();
    let line = "x".repeat(999) + "\n";
    let written = cluster.run_with("produce numbers", &line.repeat(5000)).ok();
    assert_eq!(written, "numbers: 5000 records written\n");
    let listed = cluster.run("topics list --sizes --json").json();
    assert!(listed[0]["bytes"].as_i64().unwrap() > 5_000_000, "{listed}");
    let arguments = ["consume", "numbers", "--bootstrap", &cluster.node.kafka];
    let mut reader = program(&arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut first = String::new();
    BufReader::new(reader.stdout.take().unwrap()).read_line(&mut first).unwrap();
    assert_eq!(first, line);
    let ended = reader.wait_with_output().unwrap();
    assert!(ended.status.success() && ended.stderr.is_empty(), "{ended:?}");
}

#[tokio::test]
async fn batches_fit_their_topic_and_a_failure_says_what_is_stored() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create small -p 3 --config max.message.bytes=2000").ok();
    let lines: String = (0..500).map(|number| format!("{number}\tv\r\n")).collect();
    for bad in ["no key".to_owned(), format!("k\t{}", "x".repeat(3000))] {
        let error = cluster.run_with(r"produce small -K \t", &format!("{lines}{bad}\n{lines}")).error();
        assert!(
            error.contains("line 501: ") && error.contains("500 records written, and nothing"),
            "{error}"
        );
    }
    assert_eq!(cluster.run("consume small").ok(), "v\n".repeat(1000));
}

#[tokio::test]
async fn several_topics_are_read_up_to_a_time() {
    let cluster = Cluster::start(&["log.retention.ms=-1"]).await;
    cluster.run("topics create a b").ok();
    let record =
        |second: i32| format!("{}\n", json!({"timestamp_ms": second * 1000, "value": second.to_string()}));
    cluster.run_with("produce a --input json", &[1, 2, 3].map(record).concat()).ok();
    cluster.run_with("produce b --input json", &record(2)).ok();
    let range = "--from 1970-01-01T00:00:02 --until 1970-01-01T00:00:03 --print topic,value";
    for follow in ["", "--follow"] {
        assert_eq!(cluster.run(&format!("consume a b {range} {follow}")).ok(), "a\t2\nb\t2\n");
    }
}

#[tokio::test]
async fn a_group_shares_partitions_and_continues_after_what_was_printed() {
    let cluster =
        Cluster::start(&["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1"]).await;
    cluster.run("topics create orders -p 2").ok();
    cluster.run_with("produce orders -p 0", "1\n2\n3\n").ok();
    for (flags, expected) in [("--from 9", ""), ("-n 2", "1\n2\n"), ("", "3\n"), ("", "")] {
        assert_eq!(cluster.run(&format!("consume orders --group shop {flags}")).ok(), expected);
    }
    let arguments = ["consume", "orders", "--group", "shop", "--follow", "-b", &cluster.node.kafka];
    let members = [(); 2].map(|()| program(&arguments).stdout(Stdio::piped()).spawn().unwrap());
    let describe = || cluster.run("groups describe shop --json").json();
    until("two members", async || {
        Some(describe()).filter(|it| it["members"] == 2 && it["state"] == "Stable")
    })
    .await;
    cluster.run_with("produce orders -p 0", "4\n").ok();
    cluster.run_with("produce orders -p 1", "5\n").ok();
    let is_read = |it: &Value| it["offsets"][0]["offset"] == 4 && it["offsets"][1]["offset"] == 1;
    until("the commits", async || Some(describe()).filter(is_read)).await;
    let mut printed = members.map(|member| {
        kill_process(Pid::from_child(&member), Signal::INT).unwrap();
        let ended = member.wait_with_output().unwrap();
        assert!(ended.status.success());
        ended.stdout
    });
    printed.sort();
    assert_eq!(printed, [b"4\n", b"5\n"]);
    assert_eq!(describe()["members"], 0);
}
