//! Disks that are missing for a while, copied configurations, and restored copies: no disk is given up too
//! early, and none takes the place of a better one.

use std::fs;
use std::path::Path;
use std::process::Command;

use helix_workload::chaos::network::{LinkConditions, Network};
use helix_workload::cluster::{Cluster, DEADLINE, free_ports};
use helix_workload::metrics::{self, Samples};
use helix_workload::wait;

use crate::support::{OrPanic, TwoLoads, await_can_stop, await_newest_level, prepare_cluster, start_cluster};

/// Waits until a node's answer on readiness, or its log, contains a text.
fn await_text(cluster: &Cluster, node: u32, text: &str) {
    let address = cluster.http_address(node);
    let said = wait::until(format!("node {node} to say '{text}'"), DEADLINE, || {
        let ready =
            metrics::get(&address, "/health/ready").map_or_else(|error| error.to_string(), |(_, body)| body);
        if ready.contains(text) || cluster.log(node).contains(text) { Ok(()) } else { Err(ready) }
    });
    said.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()));
}

fn verify(cluster: &mut Cluster, loads: TwoLoads) {
    loads.await_in_sync(cluster);
    let verdict = loads.verify();
    cluster.check_alive().or_panic();
    assert!(verdict.faults.is_empty(), "{}", verdict.faults.join("\n"));
}

/// Routes what nodes 2 and 3 send to node 1 through proxies.
fn proxy_first_node(cluster: &mut Cluster) -> Network {
    let nodes = [1, 2, 3].map(|id| (id, cluster.peer_address(id).parse().or_panic()));
    let network = Network::start(&nodes, &free_ports(6).or_panic()).or_panic();
    for from in [2, 3] {
        cluster.set_route(from, 1, network.address(from, 1).expect("a proxy for each pair").to_string());
    }
    network
}

/// The volumes of two machines are not mounted when they reboot, one after the other. If the second blank disk
/// took the place of the old one while the first is still being filled, a majority of the data would be gone.
#[test]
fn disks_that_were_only_not_mounted_come_back() {
    let mut cluster = prepare_cluster("not-mounted", 3, &[]);
    let network = proxy_first_node(&mut cluster);
    cluster.start_all().or_panic();
    await_newest_level(&cluster);
    let loads = TwoLoads::start(&cluster);
    loads.await_acknowledged(20_000);
    loads.await_in_sync(&mut cluster);
    let volumes = [1, 2].map(|node| cluster.data_directory(node).to_owned());
    let mount_point = |cluster: &Cluster, node| cluster.node_directory(node).join("mount-point");

    cluster.kill(1).or_panic();
    // Slower than the producers, so that the blank disk can't be filled before the next kill.
    network.set_all(1, LinkConditions { bytes_per_second: Some(20_000), ..LinkConditions::default() });
    let blank = mount_point(&cluster, 1);
    cluster.set_data_directory(1, blank);
    cluster.start_node(1).or_panic();
    let replacing = wait::until("the first blank disk to join", DEADLINE, || {
        let survivor = Samples::fetch(&cluster.http_address(3)).map_err(|error| error.to_string())?;
        let changing = survivor.value("helix_groups_changing");
        if changing.is_some_and(|changing| changing > 0.0) { Ok(()) } else { Err(format!("{changing:?}")) }
    });
    replacing.or_panic();
    cluster.kill_all(&[1, 2]).or_panic();
    network.heal();
    let blank = mount_point(&cluster, 2);
    cluster.set_data_directory(2, blank);
    cluster.start_node(2).or_panic();
    await_text(&cluster, 2, "waiting with this blank disk");

    cluster.kill(2).or_panic();
    for (node, volume) in [1, 2].into_iter().zip(volumes) {
        cluster.set_data_directory(node, volume);
    }
    cluster.start_all().or_panic();
    cluster.await_members().or_panic();
    verify(&mut cluster, loads);
}

/// Someone copies a configuration, and a second node 3 starts with a blank disk.
#[test]
fn a_copied_configuration_does_not_take_over_a_running_node() {
    let mut cluster = start_cluster("copied-configuration", 3, &[]);
    let loads = TwoLoads::start(&cluster);
    let mut second = prepare_cluster("copied-configuration-second", 3, &[]);
    for peer in [1, 2] {
        second.set_route(3, peer, cluster.peer_address(peer));
    }
    second.start_node(3).or_panic();
    await_text(&second, 3, "node 3 is running with another data directory");
    loads.await_acknowledged(5_000);
    second.check_alive().or_panic();
    verify(&mut cluster, loads);
}

/// A copy of a disk that was taken during its last run has the right number of starts, but lacks records and
/// votes.
#[test]
fn a_restored_copy_is_recognised() {
    let mut cluster = start_cluster("restored-copy", 3, &[]);
    let loads = TwoLoads::start(&cluster);
    loads.await_acknowledged(5_000);
    loads.await_in_sync(&mut cluster);
    let (data, copy) = (cluster.data_directory(3).to_owned(), cluster.node_directory(3).join("copy"));
    cluster.pause(3).or_panic();
    let copied = Command::new("cp").args(["-a", "--sparse=always"]).args([&data, &copy]).status().or_panic();
    assert!(copied.success());
    cluster.resume(3).or_panic();
    let state = |directory: &Path| fs::read(directory.join("state")).or_panic();
    // After a long pause the nodes connect again, and the others would miss a mark until then.
    loads.await_in_sync(&mut cluster);
    await_can_stop(&cluster, 1, 200);
    let before = state(&data);
    let marked = wait::until("the next mark on the disk", DEADLINE, || {
        if state(&data) == before { Err("the same".to_owned()) } else { Ok(()) }
    });
    marked.or_panic();
    loads.await_in_sync(&mut cluster);
    loads.await_acknowledged(20_000);

    cluster.kill(3).or_panic();
    cluster.set_data_directory(3, copy);
    cluster.start_node(3).or_panic();
    await_text(&cluster, 3, "it was restored from a copy");
    cluster.kill(3).or_panic();
    let blank = cluster.node_directory(3).join("blank");
    cluster.set_data_directory(3, blank);
    cluster.start_node(3).or_panic();
    cluster.await_node(3, 3).or_panic();
    cluster.await_members().or_panic();
    verify(&mut cluster, loads);
}
