//! Many past producers, and many clients that ask at once.

use bytes::Bytes;
use futures_util::future::{join, join_all};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, ProduceResponse};

use super::*;
use crate::clients::message::{self, MessageId, Producer};

const PRODUCERS: i64 = 300;
/// Longer than a shard takes to pack an idle producer.
const IDLE: Duration = Duration::from_secs(30);

fn first_batch_of(producer_id: i64) -> Bytes {
    message::batch(MessageId { lane: u32::MAX, number: 0 }, 1, 20, Producer { id: producer_id, epoch: 0 }, 0)
}

/// The offset with which the leader acknowledges the first batch of each producer.
async fn offsets(world: &World) -> Vec<i64> {
    let ((_, node), mut offsets) = (leader(world).await, Vec::new());
    for producer_id in 0..PRODUCERS {
        let request = producer::request(&partition(), first_batch_of(producer_id));
        let response: ProduceResponse = loop {
            if let Some(response) = node.ask(ApiKey::Produce, producer::PRODUCE_VERSION, &request).await {
                break response;
            }
        };
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(result.error_code, 0);
        offsets.push(result.base_offset);
    }
    offsets
}

#[test]
fn late_retries_of_idle_producers_are_recognised_after_a_failover() {
    for seed in 0..3 {
        block_on(async {
            let mut world = calm_cluster(seed).await;
            let first = offsets(&world).await;
            // The replicas then have them only in the snapshots with which their logs begin.
            while !admin::delete_below(&world.nodes, &partition(), first[first.len() / 2]).await {}
            for _ in 0..3 {
                tokio::time::sleep(IDLE).await;
                let (place, _) = leader(&world).await;
                world.machines[place].kill_process();
                assert_eq!(offsets(&world).await, first);
                world.machines[place].start();
            }
            assert_eq!(world.witness.verdict(), None);
        });
    }
}

#[test]
fn a_storm_for_metadata_is_answered_while_a_node_dies() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        admin::create(&world.nodes, &Ledger::new(Arc::clone(&world.witness)), "wide", 500, 3).await;
        let (place, _) = leader(&world).await;
        let nodes = world.nodes.reliable();
        let ask = async |_| {
            let request = MetadataRequest::default().with_topics(None);
            let node = nodes.connect((place + 1) % 3).unwrap();
            let response: MetadataResponse = node.ask(ApiKey::Metadata, 12, &request).await.unwrap();
            response
                .topics
                .iter()
                .find(|it| it.name.as_ref().unwrap().as_str() == "wide")
                .unwrap()
                .partitions
                .len()
        };
        world.machines[place].kill_process();
        let (partitions, _) = join(join_all((0..100).map(ask)), leader(&world)).await;
        assert_eq!(partitions, [500; 100]);
        assert!(nodes.services().iter().all(|it| it.broker.budgets().large_responses.used() == 0));
        assert_eq!(world.witness.verdict(), None);
    });
}
