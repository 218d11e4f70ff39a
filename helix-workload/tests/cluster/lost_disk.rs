//! Nodes lose their disks under load, one after the other, and return with empty ones. Each node rejoins its
//! groups automatically, and no acknowledged message is lost, although none of the original disks is left at
//! the end.
//!
//! `HELIX_ROUNDS` sets the number of lost disks (default 3, one per node).

use helix_workload::progress::line;

use crate::support::{OrPanic, TwoLoads, start_cluster, variable};

#[test]
fn no_acknowledged_message_is_lost_when_every_disk_is_lost_once() {
    let rounds: u32 = variable("HELIX_ROUNDS", 3);
    let mut cluster = start_cluster("lost-disk", 3, &[]);
    let loads = TwoLoads::start(&cluster);
    for round in 1..=rounds {
        loads.await_acknowledged(1_000);
        loads.await_in_sync(&mut cluster);
        let victim = 1 + (round - 1) % 3;
        loads.mark_fault();
        cluster.lose_disk(victim).or_panic();
        let served = loads.await_recovery(&cluster, |_, _| true);
        cluster.start_node(victim).or_panic();
        cluster.await_node(victim, 3).or_panic();
        loads.await_in_sync(&mut cluster);
        cluster.await_members().or_panic();
        line(&format!(
            "round {round} of {rounds}: node {victim} lost its disk, the others served every partition after {served:.2?}; \
             it has rejoined every group with its new disk"
        ));
    }
    let verdict = loads.verify();
    line(&format!("{rounds} disks lost, {} messages acknowledged", verdict.acknowledged));
    cluster.check_alive().or_panic();
    assert!(verdict.faults.is_empty(), "{}", verdict.faults.join("\n"));
}
