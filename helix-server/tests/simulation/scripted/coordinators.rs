//! Producers of the first protocol whose coordinator moves.

use helix_server::partition::batch::Producer;
use kafka_protocol::messages::{AddPartitionsToTxnResponse, EndTxnResponse, InitProducerIdResponse};

use super::moves::settle;
use super::*;
use crate::clients::mover;
use crate::clients::transactional::Sender;
use crate::clients::transactor::{Target, connect_to_coordinator};

async fn move_coordinators(world: &World, node: i32) {
    const STATE: &str = "__transaction_state";
    for number in
        0..world.image().expect("a running node").topic_named(STATE).expect("the topic").partitions.len()
    {
        while !mover::reassign(&world.nodes, &(STATE.to_owned(), number), Some(&[node])).await {}
    }
    // A former coordinator passes requests on only for a few seconds.
    while !world.nodes.services().iter().all(|it| it.broker.image().moves().is_empty()) {
        tokio::time::sleep(SETTLED / 10).await;
    }
}

#[test]
fn a_commit_is_answered_on_connections_from_before_the_move() {
    for (place, version, is_doubted) in [(1, 1, false), (1, 3, true), (0, 1, false)] {
        block_on(async {
            let world = calm_cluster(0).await;
            let mut sender =
                Sender { id: "id".to_owned(), producer: Producer { id: -1, epoch: -1 }, raises_epoch: false };
            while connect_to_coordinator(&world.nodes, Target::Transaction, "id").await.is_none() {}
            move_coordinators(&world, 1).await;
            settle().await;
            let nodes = [0, 1].map(|place| world.nodes.connect(place).expect("it runs"));
            let given: InitProducerIdResponse = nodes[0]
                .ask(ApiKey::InitProducerId, 1, &sender.init(false, 60_000))
                .await
                .expect("a response");
            sender.producer = Producer { id: given.producer_id.0, epoch: given.producer_epoch };
            nodes[0]
                .ask::<AddPartitionsToTxnResponse>(
                    ApiKey::AddPartitionsToTxn,
                    1,
                    &sender.add_partition(TOPIC),
                )
                .await;
            move_coordinators(&world, 2).await;
            let commit = async || {
                Some(
                    nodes[place]
                        .ask::<EndTxnResponse>(ApiKey::EndTxn, version, &sender.end(true))
                        .await?
                        .error_code,
                )
            };
            if is_doubted {
                settle().await;
                assert_eq!(commit().await, Some(ResponseError::ConcurrentTransactions.code()));
            }
            assert_eq!(commit().await, Some(0), "node {place}, version {version}");
        });
    }
}
