//! A stored topic with two replicas that has taken writes while a node was down.

use helix_workload::cluster::Cluster;

use super::assigned::run;
use super::contents::{self, MESSAGES, PARTITIONS};
use crate::support::OrPanic;

/// The lowest format version in which the ISR shrinks.
pub(crate) const FROM: u32 = 19;
const TOPIC: &str = "shrunk";

pub(crate) fn write(cluster: &mut Cluster) {
    if cluster.ids().len() == 1 {
        return;
    }
    let line = format!(
        "topics create {TOPIC} --partitions {PARTITIONS} --replication-factor 2 --config helix.isr.shrink.enable=true"
    );
    run(cluster, &Vec::from_iter(line.split(' ')));
    cluster.kill_all(&[3]).or_panic();
    contents::write(cluster, TOPIC, 0);
    cluster.start_node(3).or_panic();
    cluster.await_ready().or_panic();
}

pub(crate) fn check(cluster: &Cluster) {
    if cluster.ids().len() > 1 {
        (0..PARTITIONS).for_each(|partition| contents::read(cluster, TOPIC, partition, 0..MESSAGES));
    }
}
