//! The data directory and the addresses of a node: in a container, and as `check` and `doctor` judge them.

use std::path::Path;

use crate::program::{Ran, run};
use crate::support::node::{Node, free_address};
use crate::support::process::program;

/// Runs a command with the variables of the image, whose `/data` is `data` in this folder, and a file.
fn in_image(folder: &Path, arguments: &str, properties: &str) -> Ran {
    std::fs::write(folder.join("server.properties"), properties).unwrap();
    let mut command = program(&arguments.split_whitespace().collect::<Vec<_>>());
    let variables =
        include_str!("../../../../Containerfile").lines().filter_map(|line| line.strip_prefix("ENV "));
    for (name, value) in variables.flat_map(str::split_whitespace).filter_map(|pair| pair.split_once('=')) {
        command.env(name, value.replace("/data", "./data"));
    }
    run(command.args(["--config", "server.properties"]).current_dir(folder), "")
}

/// A folder in which node 1 has used the directory `data`.
async fn used_folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::single(&folder.path().join("data"), &[]);
    node.connect().await;
    node.end().await;
    folder
}

#[test]
fn the_file_overrides_the_image() {
    let folder = tempfile::tempdir().unwrap();
    let shown = in_image(folder.path(), "check", "log.dirs=volume\nlisteners=PLAINTEXT://127.0.0.1:7").ok();
    for value in ["data-dir = volume ", "listen = 127.0.0.1:7 ", "http-listen = 0.0.0.0:9644 "] {
        assert!(shown.contains(value), "{value}: {shown}");
    }
    let secured = "listeners=SASL_PLAINTEXT://127.0.0.1:7\nsasl.enabled.mechanisms=SCRAM-SHA-512";
    assert!(in_image(folder.path(), "check", secured).ok().contains("data-dir = ./data "));
}

#[tokio::test]
async fn a_node_does_not_start_empty_while_the_image_has_its_data() {
    let folder = used_folder().await;
    let file = format!("log.dirs=volume\nlisten={}\nhttp-listen={}", free_address(), free_address());
    for command in ["check", ""] {
        let ran = in_image(folder.path(), command, &file);
        assert!(!ran.succeeded && ran.errors.contains("volume, which is blank, but ./data holds"), "{ran:?}");
    }
    assert!(!folder.path().join("volume").exists());
    std::fs::rename(folder.path().join("data"), folder.path().join("volume")).unwrap();
    in_image(folder.path(), "check", &file).ok();
}

#[tokio::test]
async fn check_and_doctor_refuse_the_directory_of_another_node() {
    let folder = used_folder().await;
    in_image(folder.path(), "check --advertise a:1 --node-id 1", "").ok();
    for command in ["check", "doctor"] {
        let ran = in_image(folder.path(), command, "advertise=a:1\nnode.id=2");
        assert!(!ran.succeeded && (ran.out + &ran.errors).contains("belongs to node 1"), "{command}");
    }
}

#[test]
fn doctor_warns_of_what_works_but_is_not_safe() {
    let folder = tempfile::tempdir().unwrap();
    let warnings = ["tmpfs", "survive no more failures", "can act as a node"];
    let found = |flags: &str, parent: &str| {
        let data = tempfile::tempdir_in(parent).unwrap();
        let line = format!(
            "doctor {flags} --set helix.peer.security=plain --data-dir {}/helix",
            data.path().display()
        );
        let secured = "listeners=SASL_PLAINTEXT://127.0.0.1:7\nsasl.enabled.mechanisms=SCRAM-SHA-512";
        let said = in_image(folder.path(), &line, secured).out;
        warnings.map(|warning| said.contains(warning))
    };
    assert_eq!(found("--peers 1@a:1,2@b:1", "/dev/shm"), [true; 3]);
    assert_eq!(found("--peers 1@a:1,2@b:1,3@c:1 --peer-listen 127.0.0.1:8", "/var/tmp"), [false; 3]);
}
