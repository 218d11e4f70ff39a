//! A node with several log directories. `HELIX_KEEP_STORED=1` renews the archive of one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, ApiKey, DescribeLogDirsRequest,
    DescribeLogDirsResponse, TopicName,
};

use crate::program::{Ran, assert_has, run};
use crate::support::node::{assignments, call, connect, free_address, metric_of, until};
use crate::support::process::{Process, program};

const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/process/state-2.tar.gz");

/// Each directory is named by a letter.
struct Server {
    root: tempfile::TempDir,
    kafka: String,
    http: String,
}

impl Server {
    fn new() -> Self {
        Self { root: tempfile::tempdir().unwrap(), kafka: free_address(), http: free_address() }
    }

    fn path(&self, dir: char) -> PathBuf {
        self.root.path().join(dir.to_string())
    }

    fn command(&self, first: &[&str], dirs: &str) -> Command {
        let dirs = format!(
            "log.dirs={}",
            Vec::from_iter(dirs.chars().map(|it| self.path(it).display().to_string())).join(",")
        );
        let mut command = program(first);
        command.args(["--listen", &self.kafka, "--http-listen", &self.http]).args(assignments(&[
            &dirs,
            "helix.wal.segment.bytes=1048576",
            "log.retention.ms=-1",
        ]));
        command
    }

    async fn start(&self, dirs: &str) -> Process {
        let process = Process::start(&mut self.command(&[], dirs));
        connect(&self.kafka).await;
        process
    }

    fn run(&self, line: &str, input: &str) -> Ran {
        run(program(&Vec::from_iter(line.split(' '))).args(["--bootstrap", &self.kafka]), input)
    }

    /// The directory of each online partition.
    async fn places(&self) -> String {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response: DescribeLogDirsResponse =
            call(&mut connect(&self.kafka).await, ApiKey::DescribeLogDirs, 4, &request).await;
        let mut places = std::collections::BTreeMap::new();
        for dir in &response.results {
            let current = dir.topics.iter().flat_map(|it| &it.partitions).filter(|it| !it.is_future_key);
            places.extend(current.map(|it| (it.partition_index, dir.log_dir.chars().last().unwrap())));
        }
        places.into_values().collect()
    }

    async fn await_places(&self, wanted: &str) {
        until(wanted, async || (self.places().await == wanted).then_some(())).await;
    }

    async fn alter(&self, partition: i32, dir: char) -> i16 {
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(TopicName("t".into()))
            .with_partitions(vec![partition]);
        let dir = AlterReplicaLogDir::default()
            .with_path(self.path(dir).display().to_string().into())
            .with_topics(vec![topic]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
        let response: AlterReplicaLogDirsResponse =
            call(&mut connect(&self.kafka).await, ApiKey::AlterReplicaLogDirs, 2, &request).await;
        response.results[0].partitions[0].error_code
    }

    fn assert_records(&self, partition: i32) {
        assert_eq!(
            self.run(&format!("consume t --partition {partition}"), "").ok(),
            format!("of {partition}\n")
        );
    }

    fn tar(&self, action: &str) {
        run(
            Command::new("tar")
                .args(["--exclude=admin.sock", action, ARCHIVE, "a", "b"])
                .current_dir(&self.root),
            "",
        )
        .ok();
    }
}

fn verify(primary: &Path) -> Ran {
    run(program(&["wal", "verify", "--data-dir"]).arg(primary), "")
}

#[tokio::test]
async fn a_directory_is_added_filled_emptied_and_removed() {
    let server = Server::new();
    let node = server.start("a").await;
    server.run("topics create t -p 2", "").ok();
    (0..2)
        .for_each(|it| drop(server.run(&format!("produce t --partition {it}"), &format!("of {it}\n")).ok()));
    node.stop();
    let node = server.start("ba").await;
    assert_eq!(
        [server.alter(1, 'b').await, server.alter(1, 'c').await, server.alter(2, 'b').await],
        [0, 57, 9]
    );
    server.await_places("ab").await;
    server.assert_records(1);
    node.stop();
    if std::env::var_os("HELIX_KEEP_STORED").is_some() {
        server.tar("-czSf");
    }
    assert_has(run(&mut server.command(&[], "a"), "").errors, "is not in log.dirs");
    let node = server.start("ab").await;
    assert_eq!(server.alter(1, 'a').await, 0);
    server.await_places("aa").await;
    server.assert_records(1);
    node.stop();
    let _node = server.start("a").await;
    (0..2).for_each(|it| server.assert_records(it));
}

#[tokio::test]
async fn stored_directories_open_and_a_missing_one_is_named_everywhere() {
    let server = Server::new();
    server.tar("-xzf");
    let migrating = Process::start(server.command(&[], "ab").args(["--set", "helix.levels.migrate.to=24"]));
    server.await_places("ab").await;
    migrating.stop();
    assert_has(verify(&server.path('a')).ok(), "/b: ");
    assert_has(verify(&server.path('b')).ok(), "only a secondary");
    fs::rename(server.path('b'), server.path('c')).unwrap();
    assert_has(verify(&server.path('a')).out, "check their mounts");
    for ran in [verify(&server.path('a')), run(&mut server.command(&["doctor"], "ab"), "")] {
        assert!(!ran.succeeded && ran.out.contains("not there"), "{ran:?}");
    }
    let node = server.start("ab").await;
    server.await_places("a").await;
    until("the finding", async || server.run("cluster health", "").out.contains("/b (id ").then_some(()))
        .await;
    let offline = format!("helix_log_dir_offline{{path=\"{}\"}}", server.path('b').display());
    assert_eq!((metric_of(&server.http, &offline).await, server.path('b').exists()), (Some(1.0), false));
    node.stop();
    let _node = server.start("ac").await;
    (0..2).for_each(|it| server.assert_records(it));
}
