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

#[test]
fn the_file_is_outside_the_volume_and_replaces_no_other() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    fs::create_dir(root.join("volume")).unwrap();
    std::os::unix::fs::symlink(root.join("volume"), root.join("link")).unwrap();
    fs::write(root.join("other"), "precious=1\n").unwrap();
    for (file, reason) in [
        ("volume/id", "inside the data directory"),
        ("link/below/id", "inside the data directory"),
        ("other", "holds no cluster's id"),
        (".", "holds no cluster's id"),
    ] {
        for arguments in [&["check"][..], &[]] {
            let mut command = node(root, "volume", "1", arguments);
            let (succeeded, text) = outcome(command.env("HELIX_PACKAGE_CLUSTER_ID_FILE", root.join(file)));
            assert!(!succeeded && text.contains(reason), "{file}: {text}");
        }
    }
    assert_eq!(fs::read_to_string(root.join("other")).unwrap(), "precious=1\n");
}

#[tokio::test]
async fn a_blank_founder_that_joins_no_majority_asks_for_the_volumes() {
    let directory = tempfile::tempdir().unwrap();
    let peers = ["1", "2", "3"].map(|id| format!("{id}@{}", free_address())).join(",");
    let start = |volume: &str, id: &str| {
        Process::start(&mut node(directory.path(), &format!("{volume}-{id}"), id, &["--peers", &peers]))
    };
    let mut founders = ["1", "2", "3"].map(|id| start("first", id));
    for founder in &mut founders {
        cluster_of(founder).await;
    }
    drop(founders);
    let (_kept, mut blank) = (start("first", "1"), ["2", "3"].map(|id| start("blank", id)));
    blank[0].line(&["blank-2 is blank", "mount the volumes"]).await;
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
