//! A node is lost for good while the machines of the other two restart, so that these may have lost the ends
//! of their logs. No election is safe, and every partition waits for the lost node until an operator lets the
//! majority decide.

use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::preload::Preload;
use helix_workload::progress::line;
use helix_workload::server_binary::server_binary;
use helix_workload::wait;

use crate::support::{OrPanic, TOPICS, TwoLoads, prepare_cluster, start_cluster, variable};

/// Runs `helix-server recover` on a node. Returns whether no partition is waiting, and the output.
fn recover(cluster: &Cluster, node: u32, arguments: &[&str]) -> (bool, String) {
    run_recover(&[&["--http", &cluster.http_address(node)], arguments].concat())
}

fn run_recover(arguments: &[&str]) -> (bool, String) {
    static BINARY: LazyLock<PathBuf> = LazyLock::new(|| server_binary().or_panic());
    let mut command = Command::new(&*BINARY);
    command.arg("recover").args(arguments);
    let output = command.output().expect("helix-server starts");
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

/// Starts a cluster whose machines can be rebooted.
fn start() -> (Cluster, Preload) {
    let mode: String = variable("HELIX_WRITE_DURABILITY", "replication-only".to_owned());
    assert_eq!(
        mode, "replication-only",
        "in fsync mode no node would have to wait after a restart of its machine"
    );
    let mut cluster = prepare_cluster("recover", 3, &[]);
    let preload = Preload::prepare(cluster.directory()).or_panic();
    for id in cluster.ids() {
        for (name, value) in preload.environment(cluster.node_directory(id)) {
            cluster.set_environment(id, name, value);
        }
    }
    cluster.start_all().or_panic();
    (cluster, preload)
}

/// Waits until a node reports that a partition waits only for the lost voter.
fn await_stuck(cluster: &Cluster, node: u32) -> String {
    let partition = ["--topic", TOPICS[0], "--partition", "0"];
    let stuck = wait::until("a partition to wait only for the lost voter", DEADLINE, || {
        let (nothing_waits, text) = recover(cluster, node, &partition);
        let stuck = !nothing_waits && text.contains("2 have answered, 0 of them sound");
        if stuck { Ok(text) } else { Err(text) }
    });
    stuck.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()))
}

fn force_all(cluster: &Cluster) {
    let recovered = wait::until("all partitions to be recovered", DEADLINE, || {
        // The node with the longer log wins, which can be a different one for each partition.
        for node in [1, 2] {
            let (nothing_waits, text) = recover(cluster, node, &["--force", "--all"]);
            line(text.trim().lines().last().unwrap_or_default());
            if nothing_waits {
                return Ok(());
            }
        }
        Err("some partitions are still waiting".to_owned())
    });
    recovered.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()));
}

#[test]
fn an_operator_can_continue_with_a_majority_after_losing_a_voter() {
    let (mut cluster, preload) = start();
    let loads = TwoLoads::start(&cluster);
    loads.await_acknowledged(5_000);
    loads.await_in_sync(&mut cluster);
    let (nothing_waits, text) = recover(&cluster, 1, &[]);
    assert!(nothing_waits, "{text}");

    loads.mark_fault();
    cluster.kill_all(&[1, 2, 3]).or_panic();
    cluster.lose_disk(3).or_panic();
    for id in [1, 2] {
        preload.reboot_machine(cluster.node_directory(id)).or_panic();
        cluster.start_node(id).or_panic();
    }
    // One of the two logs may be shorter.
    for id in [1, 2] {
        line(await_stuck(&cluster, id).trim());
    }
    let (allowed, text) = recover(&cluster, 1, &["--force"]);
    assert!(!allowed && text.contains("--all"), "{text}");

    force_all(&cluster);
    let took = loads.await_recovery(&cluster, |_, _| true);
    line(&format!("every partition accepted messages again {took:.2?} after the fault"));

    // The third node rejoins with a new disk.
    cluster.start_node(3).or_panic();
    cluster.await_ready().or_panic();
    loads.await_in_sync(&mut cluster);
    cluster.await_members().or_panic();
    let unclean = cluster.metrics().or_panic().value("helix_unclean_recoveries_total");
    line(&format!("{unclean:?} unclean recoveries"));
    assert!(unclean.is_some_and(|count| count > 0.0), "the forced elections are counted");
    let verdict = loads.verify();
    cluster.check_alive().or_panic();
    // Every acknowledged message was in one of the two logs.
    assert!(verdict.faults.is_empty(), "{}", verdict.faults.join("\n"));
}

#[test]
fn a_node_is_reached_through_its_data_directory_while_it_runs() {
    let mut cluster = start_cluster("recover-socket", 1, &[]);
    let data_dir = cluster.data_directory(1).to_owned();
    let ask = || run_recover(&["--data-dir", data_dir.to_str().expect("the path is text")]);
    let (_, text) = ask();
    assert!(text.contains("group(s)"), "{text}");

    // A killed process leaves its socket, which the next one replaces.
    cluster.kill(1).or_panic();
    let (reached, text) = ask();
    assert!(!reached && text.contains("admin.sock") && text.contains("is it running"), "{text}");
    cluster.start_all().or_panic();
    let (_, text) = ask();
    assert!(text.contains("group(s)"), "{text}");
    cluster.stop(1).or_panic();
    assert!(!data_dir.join("admin.sock").exists(), "a clean stop removes it");
}
