//! Flips bits in the log of a stopped node, in sealed segments or in the last one. After its restart the node
//! gets the damaged entries from the others, never serves damaged data, and can replace another node that
//! fails.
//!
//! `HELIX_ROUNDS` sets the number of rounds (default 1).

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;

use helix_workload::client::ClusterClient;
use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::metrics::Samples;
use helix_workload::progress::line;
use helix_workload::reader::{self, ReadCounters};
use helix_workload::server_binary::server_binary;
use helix_workload::table::Table;
use helix_workload::wait;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::support::{
    OrPanic, TOPICS, TwoLoads, await_can_stop, await_preferred_leaders, start_cluster, variable,
};

/// Small segments and a small cache, so that most reads use several files.
const SETTINGS: [(&str, &str); 3] =
    [("helix.wal.segment.bytes", "1048576"), ("helix.tail.max.bytes", "1048576"), ("helix.shards", "2")];
/// The size of a segment's header.
const FIRST_FRAME: u64 = 64;

/// The segments of a node that contain data, oldest first, each with the position of its last byte.
fn segments(cluster: &Cluster, node: u32) -> Vec<(PathBuf, u64)> {
    let directory = cluster.directory().join(node.to_string()).join("data/wal");
    let entries = fs::read_dir(&directory).expect("the node has a log directory");
    let mut paths: Vec<PathBuf> =
        entries.map(|entry| entry.expect("the directory is readable").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|kind| kind == "wal"));
    paths.sort();
    let used = |path: PathBuf| {
        let bytes = fs::read(&path).expect("the segment is readable");
        let end = bytes.iter().rposition(|byte| *byte != 0)?;
        Some((path, end as u64)).filter(|(_, end)| *end > FIRST_FRAME)
    };
    paths.into_iter().filter_map(used).collect()
}

/// Flips one bit at each of `places` random positions between the first frame and `end`.
fn flip_bits(path: &PathBuf, end: u64, places: usize, random: &mut SmallRng) {
    let file = File::options().read(true).write(true).open(path).expect("the segment can be opened");
    for _ in 0..places {
        let position = random.random_range(FIRST_FRAME..end);
        let mut byte = [0];
        file.read_exact_at(&mut byte, position).expect("the position is within the segment");
        byte[0] ^= 1 << random.random_range(0..8);
        file.write_all_at(&byte, position).expect("the segment is writable");
    }
}

/// Reads every record of both topics from the current leaders.
fn read_everything(loads: &TwoLoads, cluster: &Cluster) -> u64 {
    let counters = ReadCounters::default();
    for topic in TOPICS {
        let ranges = reader::whole_topic(loads.client(), topic).or_panic();
        let read = reader::read(&cluster.bootstrap(), topic, &ranges, &counters, |_, _, _| {});
        read.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()));
    }
    counters.records.into_inner()
}

fn metric(cluster: &Cluster, node: u32, name: &str) -> f64 {
    let samples = Samples::fetch(&cluster.http_address(node)).or_panic();
    samples.value(name).unwrap_or_else(|| panic!("node {node} has no metric {name}"))
}

fn await_repaired(cluster: &Cluster, node: u32) -> f64 {
    let repaired = wait::until(format!("the log of node {node} to be repaired"), DEADLINE, || {
        match metric(cluster, node, "helix_damaged_places") {
            0.0 => Ok(()),
            places => Err(format!("{places} places are damaged")),
        }
    });
    repaired.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()));
    metric(cluster, node, "helix_entries_repaired_total")
}

#[test]
fn damaged_logs_are_repaired_from_other_replicas() {
    let rounds: u32 = variable("HELIX_ROUNDS", 1);
    let seed: u64 = variable("HELIX_SEED", rand::random());
    line(&format!("HELIX_SEED={seed}"));
    let mut random = SmallRng::seed_from_u64(seed);
    let mut cluster =
        start_cluster("repair", 3, &[&SETTINGS[..], &[("helix.leader.return.delay.ms", "0")]].concat());
    let loads = TwoLoads::start(&cluster);
    let mut repaired = 0.0;
    for round in 1..=rounds {
        loads.await_acknowledged(15_000);
        loads.await_in_sync(&mut cluster);
        let (victim, other) = (1 + round % 3, 1 + (round + 1) % 3);
        // A node that is stopped cleanly has sealed all of its segments. After a kill, the node checks the
        // last segment when it restarts.
        let sealed = round % 2 == 1;
        if sealed {
            cluster.stop(victim).or_panic();
        } else {
            cluster.kill(victim).or_panic();
        }
        let all = segments(&cluster, victim);
        let (last, older) = all.split_last().expect("the node has stored data");
        let damaged = if sealed { older } else { std::slice::from_ref(last) };
        for (path, end) in damaged {
            flip_bits(path, *end * 9 / 10, 8, &mut random);
        }
        cluster.start_node(victim).or_panic();
        cluster.await_node(victim, 3).or_panic();
        loads.await_in_sync(&mut cluster);
        // Only a leader's log is read, and the victim may lose every election.
        TOPICS.iter().for_each(|topic| await_preferred_leaders(&cluster, loads.client(), topic));
        read_everything(&loads, &cluster);
        // The repaired node and the third one must be able to serve everything.
        loads.mark_fault();
        cluster.kill(other).or_panic();
        loads.await_recovery(&cluster, |_, _| true);
        let read = read_everything(&loads, &cluster);
        let here = await_repaired(&cluster, victim);
        repaired += here;
        cluster.start_node(other).or_panic();
        cluster.await_node(other, 3).or_panic();
        loads.await_in_sync(&mut cluster);
        line(&format!(
            "round {round} of {rounds}: {} segment(s) of node {victim} damaged, {here} entries repaired; {read} records read without \
             node {other}",
            damaged.len()
        ));
    }
    let verdict = loads.verify();
    line(&format!("{repaired} entries repaired, {} messages acknowledged", verdict.acknowledged));
    cluster.check_alive().or_panic();
    assert!(verdict.faults.is_empty(), "{}", verdict.faults.join("\n"));
    assert!(repaired > 0.0, "no damage was found, so the test has not damaged any data that is read");
}

/// Waits until `topics describe` says this of the compacted topic.
fn await_described(cluster: &Cluster, wanted: &str) {
    let described = wait::until(format!("the description to say {wanted}"), DEADLINE, || {
        let arguments = ["topics", "describe", "table", "--bootstrap-server", &cluster.bootstrap()];
        let output = Command::new(server_binary().or_panic()).args(arguments).output().or_panic();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if said.contains(wanted) { Ok(()) } else { Err(said) }
    });
    described.or_panic();
}

/// Deletes the files with compacted records. No other segment is so small.
fn lose_clean_sections(cluster: &mut Cluster, nodes: &[u32]) {
    cluster.kill_all(nodes).or_panic();
    for (path, _) in nodes.iter().flat_map(|node| segments(cluster, *node)) {
        if fs::metadata(&path).or_panic().len() < 1 << 20 {
            fs::remove_file(path).or_panic();
        }
    }
    nodes.iter().for_each(|node| cluster.start_node(*node).or_panic());
}

#[test]
fn a_lost_clean_section_is_copied_and_no_node_may_stop_until_then() {
    let settings = [("log.cleaner.backoff.ms", "100"), ("helix.wal.reclaim.interval.ms", "86400000")];
    let mut cluster = start_cluster("lost-head", 3, &[&SETTINGS[..], &settings].concat());
    let table = Table::small("table", 2, &[("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1")]);
    table.create(&cluster.bootstrap()).or_panic();
    table.write(&cluster.bootstrap(), 0..1000, None).or_panic();
    await_described(&cluster, "everything is compacted");
    let is_clean = |cluster: &Cluster, node: &u32| {
        let samples = Samples::fetch(&cluster.http_address(*node)).ok();
        samples.is_some_and(|all| {
            all.value(r#"helix_compaction_state{topic="table",partition="0",state="clean"}"#).is_some()
        })
    };
    let await_holders = |cluster: &Cluster| {
        let holders = wait::until("two compacted replicas", DEADLINE, || {
            let (holders, others): (Vec<u32>, _) =
                cluster.ids().into_iter().partition(|node| is_clean(cluster, node));
            if holders.len() == 2 { Ok((holders, others[0])) } else { Err(format!("{holders:?}")) }
        });
        holders.or_panic()
    };
    let (holders, other) = await_holders(&cluster);

    // In the end, both clean sections are copies.
    for node in &holders {
        lose_clean_sections(&mut cluster, &[*node]);
        let copied = wait::until("the copy", DEADLINE, || {
            cluster.log(*node).contains("copied the compacted records").then_some(()).ok_or_else(String::new)
        });
        copied.or_panic();
        await_holders(&cluster);
    }
    assert_eq!(table.await_compacted(&cluster.bootstrap()).or_panic().end, 1000);

    lose_clean_sections(&mut cluster, &holders);
    await_described(&cluster, "damaged, and can't be copied");
    let refusal = await_can_stop(&cluster, other, 503);
    assert!(refusal.contains("copying the compacted records of table-0"), "{refusal}");
    ClusterClient::new(&cluster.bootstrap()).or_panic().delete_topic("table").or_panic();
    await_can_stop(&cluster, other, 200);
}
