//! Restarts the nodes of a cluster one after the other, as the manual says: each node knows when it can stop,
//! and leads its partitions again afterwards.

use helix_workload::client::{ClusterClient, TopicSpec};
use helix_workload::cluster::DEADLINE;

use crate::support::{OrPanic, PARTITIONS, await_can_stop, await_preferred_leaders, start_cluster};

const TOPIC: &str = "orders";
const UNREPLICATED: &str = "scratch";

#[test]
fn nodes_that_can_stop_are_restarted_and_lead_their_partitions_again() {
    let mut cluster = start_cluster("restart", 3, &[("helix.leader.return.delay.ms", "1000")]);
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    client.ensure_topic(&TopicSpec::new(TOPIC, PARTITIONS, Some(3)), DEADLINE).or_panic();
    client.ensure_topic(&TopicSpec::new(UNREPLICATED, 3, Some(1)), DEADLINE).or_panic();
    for node in cluster.ids() {
        let answer = await_can_stop(&cluster, node, 200);
        assert!(answer.contains(UNREPLICATED) && !answer.contains(TOPIC), "{answer}");
        cluster.stop(node).or_panic();
        for other in cluster.ids().into_iter().filter(|other| *other != node) {
            let answer = await_can_stop(&cluster, other, 503);
            assert!(answer.contains("the cluster's metadata"), "{answer}");
            assert!(answer.contains(&format!("node {node} is not ready")), "{answer}");
        }
        cluster.start_node(node).or_panic();
        cluster.await_ready().or_panic();
        await_preferred_leaders(&cluster, &client, TOPIC);
    }
    cluster.check_alive().or_panic();
}
