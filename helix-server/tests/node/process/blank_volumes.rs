//! A node whose volume is missing founds no new cluster, if a file elsewhere names its own.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::program::outcome;
use crate::support::node::free_address;
use crate::support::process::{Process, place, program};

/// A node with its files in `root`. The packages name the file with this variable.
fn node(root: &Path, volume: &str, id: &str, arguments: &[&str]) -> Command {
    let mut command = program(arguments);
    place(&mut command, &root.join(volume));
    command.args(["--node-id", id]).env("HELIX_PACKAGE_CLUSTER_ID_FILE", root.join(format!("id-{id}")));
    command
}

async fn cluster_of(process: &mut Process) -> String {
    let line = process.line(&["ready: Kafka"]).await;
    line.trim().rsplit(' ').next().unwrap().to_owned()
}

#[tokio::test]
async fn a_single_node_refuses_a_blank_or_foreign_volume_until_the_file_is_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let (root, file) = (directory.path(), directory.path().join("id-1"));
    let run = async |volume| {
        let mut process = Process::start(&mut node(root, volume, "1", &[]));
        let cluster = cluster_of(&mut process).await;
        process.stop();
        cluster
    };
    let assert_refused = |volume, words: &[&str]| {
        for arguments in [&["check"][..], &[]] {
            let (succeeded, text) = outcome(&mut node(root, volume, "1", arguments));
            assert!(!succeeded && words.iter().all(|it| text.contains(it)), "{text}");
        }
    };
    let first = run("first").await;
    assert_eq!(fs::read_to_string(&file).unwrap(), format!("{first}\n"));
    assert_refused("blank", &["is blank", &first, "delete that file"]);
    assert!(!root.join("blank/state").exists());
    assert_eq!(run("first").await, first);

    fs::remove_file(&file).unwrap();
    let second = run("blank").await;
    assert_ne!(second, first);
    assert_refused("first", &[&first, &second, "mount the right volume"]);
}

#[tokio::test]
async fn blank_founders_wait_for_their_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let peers = ["1", "2", "3"].map(|id| format!("{id}@{}", free_address())).join(",");
    let start = |volume: &str, id: &str| {
        Process::start(&mut node(directory.path(), &format!("{volume}-{id}"), id, &["--peers", &peers]))
    };
    let mut founders = ["1", "2", "3"].map(|id| start("first", id));
    let cluster = cluster_of(&mut founders[0]).await;
    for founder in &mut founders[1..] {
        assert_eq!(cluster_of(founder).await, cluster);
    }
    drop(founders);

    let mut blank = ["1", "2", "3"].map(|id| start("blank", id));
    for process in &mut blank {
        process.line(&["is blank", &cluster, "delete that file"]).await;
    }
    // Two volumes return, and the third one counts as replaced.
    let [first, second, mut third] = blank;
    drop((first, second));
    let _returned = ["1", "2"].map(|id| start("first", id));
    assert_eq!(cluster_of(&mut third).await, cluster);
}
