//! Kills leaders under load (SIGKILL): no message of a producer with librdkafka's default settings fails, the
//! messages of idempotent producers are stored once and in order, and the length of each interruption is
//! printed.
//!
//! `HELIX_ROUNDS` sets the number of rounds (default 2). A busy machine can prolong the interruption, so
//! the simulation checks its length (`scripted/costs.rs`).

use std::collections::HashMap;
use std::time::{Duration, Instant};

use helix_workload::client::{ClusterClient, ClusterView};
use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::progress::line;
use helix_workload::wait;

use crate::support::{OrPanic, TOPICS, TwoLoads, start_cluster, variable};

fn leads_most(views: &[ClusterView]) -> u32 {
    let mut led: HashMap<i32, u32> = HashMap::new();
    for one in views.iter().flat_map(|view| &view.partitions) {
        *led.entry(one.leader).or_default() += 1;
    }
    let (leader, _) =
        led.into_iter().max_by_key(|(leader, count)| (*count, *leader)).expect("topics have partitions");
    u32::try_from(leader).or_panic()
}

fn other_than(cluster: &Cluster, victim: u32) -> u32 {
    cluster.ids().into_iter().find(|id| *id != victim).expect("there are three nodes")
}

/// Waits until a surviving node names new leaders for all partitions. This is the brokers' share of the
/// interruption; the rest is the time that clients wait before they retry.
fn await_other_leaders(survivor: &ClusterClient, victim: u32) {
    for topic in TOPICS {
        wait::until(format!("new leaders for {topic}"), DEADLINE, || {
            let view = survivor.view(topic).map_err(|error| error.to_string())?;
            let gone = |leader: i32| leader < 0 || leader == victim as i32;
            let waiting = view.partitions.iter().filter(|one| gone(one.leader)).count();
            if waiting == 0 { Ok(()) } else { Err(format!("{waiting} partitions have no new leader")) }
        })
        .or_panic();
    }
}

#[test]
fn no_message_fails_and_none_is_stored_twice_when_leaders_are_killed() {
    let rounds: u32 = variable("HELIX_ROUNDS", 2);
    let mut cluster = start_cluster("leader-kill", 3, &[]);
    let loads = TwoLoads::start(&cluster);
    let mut longest = Duration::ZERO;
    for round in 1..=rounds {
        loads.await_acknowledged(1_000);
        let views = loads.await_in_sync(&mut cluster);
        let victim = leads_most(&views);
        let led = |load: usize, partition: i32| {
            views[load].partitions.iter().any(|one| one.partition == partition && one.leader == victim as i32)
        };
        let survivor = ClusterClient::new(&cluster.kafka_address(other_than(&cluster, victim))).or_panic();
        survivor.view(TOPICS[0]).or_panic();
        let started = Instant::now();
        loads.mark_fault();
        cluster.kill(victim).or_panic();
        await_other_leaders(&survivor, victim);
        let elected = started.elapsed();
        let took = loads.await_recovery(&cluster, led);
        longest = longest.max(took);
        line(&format!(
            "round {round} of {rounds}: killed node {victim}, its partitions had new leaders after {elected:.2?} and \
             accepted messages after {took:.2?}"
        ));
        cluster.start_node(victim).or_panic();
        cluster.await_node(victim, 3).or_panic();
    }
    loads.await_in_sync(&mut cluster);
    let verdict = loads.verify();
    line(&format!(
        "{rounds} rounds, {} messages acknowledged, pauses of up to {longest:.2?}",
        verdict.acknowledged
    ));
    cluster.check_alive().or_panic();
    assert!(verdict.faults.is_empty(), "{}", verdict.faults.join("\n"));
}
