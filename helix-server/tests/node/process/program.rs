//! Tests the program as operators use it: its configuration, its log, and the commands for a stopped node.

use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use rustix::process::Signal;

use crate::support::node::{call, connect};
use crate::support::process::{Process, place, program};

/// Runs a command, and returns whether it succeeds and what it writes.
pub(super) fn outcome(command: &mut Command) -> (bool, String) {
    let Output { status, stdout, stderr } = command.output().unwrap();
    (status.success(), String::from_utf8(stdout).unwrap() + &String::from_utf8(stderr).unwrap())
}

/// Starts a node, and returns it with its Kafka address.
fn start(data: &Path, arguments: &[&str], log: Option<Stdio>) -> (Process, String) {
    let mut command = program(arguments);
    let [kafka, _] = place(&mut command, data);
    (Process::with_stderr(&mut command, log), kafka)
}

#[test]
fn check_shows_every_value_and_its_source() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("server.properties");
    std::fs::write(&file, "node.id=4\nnum.io.threads=8\nlog.retention.ms=7d\n").unwrap();
    let data = directory.path().join("data");
    let arguments = [
        "check",
        "--config",
        file.to_str().unwrap(),
        "--data-dir",
        data.to_str().unwrap(),
        "--set",
        "num.partitions=2",
    ];
    let (valid, text) = outcome(program(&arguments).env("HELIX_RACK", "a"));
    assert!(valid, "{text}");
    let has =
        |value: &str, place: &str| text.lines().any(|line| line.starts_with(value) && line.ends_with(place));
    assert!(has("node-id = 4 ", "server.properties:1: node.id"), "{text}");
    assert!(has("log.retention.ms = 604800000 ", "server.properties:3: log.retention.ms"), "{text}");
    assert!(has("rack = a ", "HELIX_RACK") && has("num.partitions = 2 ", "--set num.partitions"), "{text}");
    assert!(text.contains("num.io.threads: it has no effect"), "{text}");
    assert!(!data.exists(), "check creates nothing");

    std::fs::write(&file, "listeners=SASL_SSL://:9092\nnum.partition=3\n").unwrap();
    let (valid, text) = outcome(&mut program(&arguments));
    assert!(
        !valid && text.contains("properties:1: listeners") && text.contains("properties:2: num.partition"),
        "{text}"
    );
}

#[test]
fn an_invalid_log_filter_is_an_error() {
    for wrong in ["inof", "helix_server=dbug"] {
        let (started, text) = outcome(program(&["check"]).env("RUST_LOG", wrong));
        assert!(!started && text.contains("RUST_LOG") && text.contains(wrong), "{text}");
    }
}

#[tokio::test]
async fn the_log_has_the_version_and_the_changes_of_clients() {
    let directory = tempfile::tempdir().unwrap();
    let (mut server, kafka) =
        start(directory.path(), &["--log-format", "json", "--set", "log.retention.hours=24"], None);
    let version = format!("\"version\":\"{}\"", env!("CARGO_PKG_VERSION"));
    server.line(&[&version]).await;
    server.line(&["log.retention.hours=24"]).await;
    server.line(&["ready"]).await;
    let mut connection = connect(&kafka).await;
    let config = CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str("retention.ms"))
        .with_value(Some(StrBytes::from_static_str("5000")));
    let name = TopicName(StrBytes::from_static_str("orders"));
    let topic = CreatableTopic::default()
        .with_name(name.clone())
        .with_num_partitions(3)
        .with_replication_factor(1)
        .with_configs(vec![config]);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let _: CreateTopicsResponse = call(&mut connection, ApiKey::CreateTopics, 7, &create).await;
    let line = server.line(&["topic created"]).await;
    for part in [
        "\"topic\":\"orders\"",
        "\"partitions\":3",
        "retention.ms=5000",
        "\"host\":\"127.0.0.1\"",
        "\"client\":",
    ] {
        assert!(line.contains(part), "{part} in {line}");
    }
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![name]).with_timeout_ms(30_000);
    let _: DeleteTopicsResponse = call(&mut connection, ApiKey::DeleteTopics, 5, &delete).await;
    server.line(&["topic deleted", "\"topic\":\"orders\""]).await;
    server.stop();
}

#[tokio::test]
async fn sighup_does_not_stop_a_node() {
    let directory = tempfile::tempdir().unwrap();
    let (mut server, _) = start(directory.path(), &[], None);
    server.line(&["ready"]).await;
    server.signal(Signal::HUP);
    server.line(&["SIGHUP"]).await;
    server.stop();
}

#[tokio::test]
async fn a_node_that_cannot_log_still_serves() {
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    serve_and_stop_with_log(full.into()).await;
}

#[tokio::test]
async fn a_node_whose_log_hangs_still_serves() {
    let (mut log, _never_read) = UnixStream::pair().unwrap();
    log.set_nonblocking(true).unwrap();
    while log.write(b"earlier lines").is_ok() {}
    log.set_nonblocking(false).unwrap();
    serve_and_stop_with_log(OwnedFd::from(log).into()).await;
}

async fn serve_and_stop_with_log(log: Stdio) {
    let directory = tempfile::tempdir().unwrap();
    let (server, kafka) = start(directory.path(), &[], Some(log));
    let mut connection = connect(&kafka).await;
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("orders")))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let created: CreateTopicsResponse = call(&mut connection, ApiKey::CreateTopics, 7, &create).await;
    assert_eq!(created.topics[0].error_code, 0);
    server.stop();
}

#[tokio::test]
async fn a_node_without_its_log_or_votes_does_not_start() {
    let directory = tempfile::tempdir().unwrap();
    let (data, aside) = (directory.path().join("data"), directory.path().join("aside"));
    let run = async || {
        let (mut server, _) = start(&data, &[], None);
        server.line(&["ready"]).await;
        server.stop();
    };
    run().await;
    for (part, leaves_mount_point, reason) in [
        ("wal", false, "wal has no segments"),
        ("wal", true, "wal has no segments"),
        ("votes", false, "votes is missing"),
    ] {
        std::fs::rename(data.join(part), &aside).unwrap();
        if leaves_mount_point {
            std::fs::create_dir(data.join(part)).unwrap();
        }
        let (valid, text) = outcome(&mut program(&["check", "--data-dir", data.to_str().unwrap()]));
        assert!(!valid && text.contains(reason), "{text}");
        let (mut refused, _) = start(&data, &[], None);
        refused.line(&["helix-server: can't open", reason]).await;
        std::fs::rename(&aside, data.join(part)).unwrap();
    }
    run().await;
}

#[test]
fn commands_fail_if_there_is_no_log() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("missing");
    for action in ["verify", "dump"] {
        let (succeeded, text) =
            outcome(&mut program(&["wal", action, "--data-dir", missing.to_str().unwrap()]));
        assert!(!succeeded && text.contains("no such directory"), "{text}");
        let (succeeded, text) =
            outcome(&mut program(&["wal", action, "--data-dir", directory.path().to_str().unwrap()]));
        assert!(!succeeded && text.contains("no write-ahead log"), "{text}");
    }
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "nothing is created");
}
