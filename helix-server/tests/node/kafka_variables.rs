//! The program with the environment of the container image, and of a Compose file for Kafka.

use std::path::Path;
use std::process::Command;

use crate::program::{assert_has, run};
use crate::support::node::free_address;
use crate::support::process::{Process, program};

fn in_image(root: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Command {
    let mut command = program(arguments);
    command
        .env("HELIX_IMAGE_DATA_DIR", root.join("data"))
        .env("HELIX_IMAGE_LISTEN", free_address())
        .env("HELIX_IMAGE_HTTP_LISTEN", free_address());
    command.current_dir(root).envs(variables.iter().copied());
    command
}

#[tokio::test]
async fn they_count_for_a_directory_that_began_with_them() {
    let variables = [
        ("KAFKA_LOG_DIRS", "./volume"),
        ("KAFKA_CFG_NUM_PARTITIONS", "7"),
        ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
        ("KAFKA_SSL_SERVICE_HOST", "10.0.0.1"),
    ];
    for (at_first, expected) in [
        (&variables[..], ["num.partitions = 7", "= ./volume", "KAFKA_HEAP_OPTS: ignored"]),
        (&[], ["num.partitions = 1", "/data ", "KAFKA_CFG_NUM_PARTITIONS, KAFKA_LOG_DIRS: ignored"]),
    ] {
        let root = tempfile::tempdir().unwrap();
        let mut node = Process::start(&mut in_image(root.path(), &[], at_first));
        node.first_line(&["ready: Kafka"]).await;
        node.stop();
        let shown = run(&mut in_image(root.path(), &["check"], &variables), "").ok();
        expected.iter().for_each(|words| assert_has(&shown, words));
        assert!(!shown.contains("KAFKA_PORT"));
    }
}

#[test]
fn kafkas_files_and_unknown_restrictions_are_refused() {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("meta.properties"), "version=1").unwrap();
    let check = |variable| run(&mut in_image(root.path(), &["check"], &[variable]), "");
    assert_has(check(("KAFKA_LOG_DIRS", ".")).error(), "has Kafka's files");
    for name in [
        "KAFKA_CLIENT_USERS",
        "KAFKA_LISTENER_NAME_OUTSIDE_MAX_CONNECTIONS",
        "KAFKA_SSL_KEYSTORE_FILENAME",
        "KAFKA_CREATE_TOPIC_POLICY_CLASS_NAME",
        "HELIX_DEV",
    ] {
        assert_has(check((name, "x")).error(), name);
    }
    assert_has(check(("HELIX_DEV", "true")).ok(), "helix-dev-");
}
