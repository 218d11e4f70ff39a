//! Three nodes with `HELIX_IDLE_PARTITIONS` (default 1,000) idle partitions must come to rest: no election and
//! no write for `HELIX_IDLE_SECS` seconds (default 5). The CPU usage is only printed, because a busy machine
//! changes it. The simulation checks the amount of work (`scripted/costs.rs`).

use std::time::{Duration, Instant};

use helix_workload::client::{ClusterClient, TopicSpec};
use helix_workload::cluster::DEADLINE;
use helix_workload::process::usage_of_all;
use helix_workload::progress::line;
use helix_workload::{reader, wait};

use crate::support::{OrPanic, start_cluster, variable};

fn cpu_percent(pids: &[u32], over: Duration) -> f64 {
    let started = Instant::now();
    let before = usage_of_all(pids).or_panic().cpu;
    // Nothing may happen in this time, so there is no condition to await.
    std::thread::sleep(over);
    let used = usage_of_all(pids).or_panic().cpu - before;
    100.0 * used.as_secs_f64() / started.elapsed().as_secs_f64()
}

#[test]
fn idle_partitions_hold_no_elections_and_write_nothing() {
    let partitions: u32 = variable("HELIX_IDLE_PARTITIONS", 1_000);
    let seconds: u64 = variable("HELIX_IDLE_SECS", 5);
    let mut cluster = start_cluster("idle-cost", 3, &[]);
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    let started = Instant::now();
    let topic = TopicSpec::new("idle", partitions, Some(3));
    client
        .ensure_topic(&topic, DEADLINE)
        .and_then(|_| client.await_in_sync("idle", DEADLINE))
        .unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()));
    // Metadata alone is not enough: each partition's leader must respond.
    let responding = reader::whole_topic(&client, "idle").or_panic().len();
    assert_eq!(responding, partitions as usize);
    line(&format!("{partitions} partitions, 3 replicas each, ready after {:.1?}", started.elapsed()));
    // The creation of the topic, or a stalled machine, may disturb some periods.
    let period = Duration::from_secs(seconds);
    let percent = wait::until("a period of rest", DEADLINE + period, || {
        let before = cluster.metrics().or_panic();
        let percent = cpu_percent(&cluster.pids(), period);
        let after = cluster.metrics().or_panic();
        let grown = |name| after.growth(&before, name).unwrap_or_else(|| panic!("no node has {name}"));
        match (grown("helix_elections_started_total"), grown("helix_wal_appends_total")) {
            (0.0, 0.0) => Ok(percent),
            (elections, appends) => Err(format!("{elections} elections, {appends} appends to the logs")),
        }
    })
    .or_panic();
    let memory = usage_of_all(&cluster.pids()).or_panic().peak_bytes as f64 / 1e6;
    line(&format!(
        "three nodes with {partitions} idle partitions each: {percent:.2} % of one core over {seconds} s, \
         peak {memory:.0} MB of one node"
    ));
    cluster.check_alive().or_panic();
}
