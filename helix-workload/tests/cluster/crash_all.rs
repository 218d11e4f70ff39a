//! Kills all three nodes at once under load (SIGKILL) and restarts them in any order: no acknowledged message
//! is lost.
//!
//! `HELIX_ROUNDS` sets the number of rounds (default 2). In every other round one node is paused before the
//! kill, so that it lags far behind. This node and the one that leads the next fewest partitions are
//! restarted first, and must serve every partition without the third.

use std::collections::HashMap;

use helix_workload::client::ClusterView;
use helix_workload::cluster::Cluster;
use helix_workload::progress::line;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use crate::support::{OrPanic, TwoLoads, start_cluster, variable};

/// The nodes, sorted by the number of partitions that they lead: those that lead the fewest have the most to
/// catch up on.
fn laggards_first(cluster: &Cluster, views: &[ClusterView]) -> Vec<u32> {
    let mut led: HashMap<i32, u32> = HashMap::new();
    for one in views.iter().flat_map(|view| &view.partitions) {
        *led.entry(one.leader).or_default() += 1;
    }
    let mut ids = cluster.ids();
    ids.sort_by_key(|id| led.get(&(*id as i32)).copied().unwrap_or(0));
    ids
}

/// Pauses the node that will restart first, lets the others continue for a while, and kills all of them.
fn crash_with_laggards(cluster: &mut Cluster, loads: &TwoLoads, laggard: u32) {
    cluster.pause(laggard).or_panic();
    loads.continue_load(2_000);
    loads.mark_fault();
    cluster.kill_all(&cluster.ids()).or_panic();
}

#[test]
fn no_acknowledged_message_is_lost_when_all_nodes_are_killed() {
    let rounds: u32 = variable("HELIX_ROUNDS", 2);
    let mut random = SmallRng::seed_from_u64(variable("HELIX_SEED", rand::random()));
    let mut cluster = start_cluster("crash-all", 3, &[]);
    let loads = TwoLoads::start(&cluster);
    for round in 1..=rounds {
        loads.await_acknowledged(1_000);
        let views = loads.await_in_sync(&mut cluster);
        let mut order = laggards_first(&cluster, &views);
        let lagging = round % 2 == 1;
        if lagging {
            crash_with_laggards(&mut cluster, &loads, order[0]);
        } else {
            order.shuffle(&mut random);
            loads.mark_fault();
            cluster.kill_all(&cluster.ids()).or_panic();
        }
        cluster.start_node(order[0]).or_panic();
        cluster.start_node(order[1]).or_panic();
        let served = loads.await_recovery(&cluster, |_, _| true);
        cluster.start_node(order[2]).or_panic();
        cluster.await_ready().or_panic();
        let how = if lagging { "laggards first" } else { "any order" };
        line(&format!(
            "round {round} of {rounds}: all killed, restarted {order:?} ({how}); two of them served every partition \
             {served:.2?} after the kill"
        ));
    }
    loads.await_in_sync(&mut cluster);
    let verdict = loads.verify();
    line(&format!("{rounds} rounds, {} messages acknowledged", verdict.acknowledged));
    cluster.check_alive().or_panic();
    assert!(verdict.faults.is_empty(), "{}", verdict.faults.join("\n"));
}
