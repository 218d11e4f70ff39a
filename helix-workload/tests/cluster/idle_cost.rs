//! Measures the CPU usage of an idle cluster: three nodes, each with `HELIX_IDLE_PARTITIONS` (default 1,000)
//! idle partitions, over `HELIX_IDLE_SECS` seconds (default 5). A busy machine can increase the usage, so
//! exceeding the limit is reported but does not fail the test. The test does fail if idle partitions write to
//! the log although there was no election.

use std::time::{Duration, Instant};

use helix_workload::client::{ClusterClient, TopicSpec};
use helix_workload::cluster::DEADLINE;
use helix_workload::process::usage_of_all;
use helix_workload::progress::line;
use helix_workload::{reader, wait};

use crate::support::{OrPanic, promise, start_cluster, variable};

/// The cluster has settled when it uses less than this percentage of a core.
const SETTLED_PERCENT: f64 = 10.0;
const PROMISED_PERCENT: f64 = 5.0;

fn cpu_percent(pids: &[u32], over: Duration) -> f64 {
    let started = Instant::now();
    let before = usage_of_all(pids).or_panic().cpu;
    let _ = wait::until::<()>("the measured time", over, || Err("not yet".into()));
    let used = usage_of_all(pids).or_panic().cpu - before;
    100.0 * used.as_secs_f64() / started.elapsed().as_secs_f64()
}

#[test]
fn idle_partitions_write_nothing_without_an_election() {
    let partitions: u32 = variable("HELIX_IDLE_PARTITIONS", 1_000);
    let seconds: u64 = variable("HELIX_IDLE_SECS", 5);
    let mut cluster = start_cluster("idle-cost", 3, &[]);
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    let empty = cpu_percent(&cluster.pids(), Duration::from_secs(2));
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
    // Wait until the work caused by the creation of the topic is done.
    let settled = wait::until("the cluster to settle", DEADLINE, || {
        let percent = cpu_percent(&cluster.pids(), Duration::from_secs(1));
        if percent < SETTLED_PERCENT { Ok(()) } else { Err(format!("{percent:.1} % of a core")) }
    });
    if let Err(error) = settled {
        line(&format!("{error}"));
    }
    let before = cluster.metrics().or_panic();
    let percent = cpu_percent(&cluster.pids(), Duration::from_secs(seconds));
    let after = cluster.metrics().or_panic();
    let memory = usage_of_all(&cluster.pids()).or_panic().peak_bytes as f64 / 1e6;
    line(&format!(
        "three nodes with {partitions} idle partitions each: {percent:.2} % of one core over {seconds} s \
         ({empty:.2} % without them), peak {memory:.0} MB of one node"
    ));
    promise(
        &format!("less than {PROMISED_PERCENT} % of one core for three idle nodes"),
        &format!("{percent:.2} %"),
        percent <= PROMISED_PERCENT,
    );
    let grown = |name| after.growth(&before, name).unwrap_or_else(|| panic!("no node has {name}"));
    let (elections, appends) = (grown("helix_elections_started_total"), grown("helix_wal_appends_total"));
    line(&format!("during this time: {elections} elections, {appends} appends to the logs"));
    assert!(elections > 0.0 || appends == 0.0, "idle partitions wrote {appends} times");
    cluster.check_alive().or_panic();
}
