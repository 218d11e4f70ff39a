//! Producers of the first protocol whose coordinator moves, or loses its newest records.

use helix_kafka::batch::Producer;
use kafka_protocol::messages::{
    AddPartitionsToTxnResponse, EndTxnResponse, InitProducerIdResponse, ProduceResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::moves::settle;
use super::*;
use crate::clients::mover;
use crate::clients::outputs::Outputs;
use crate::clients::transactional::{PRODUCE, Sender};
use crate::clients::transactor::{Target, connect_to_coordinator};

pub(super) async fn move_coordinators(world: &World, nodes: &[i32]) {
    const STATE: &str = "__transaction_state";
    for number in
        0..world.image().expect("a running node").topic_named(STATE).expect("the topic").partitions.len()
    {
        while !mover::reassign(&world.nodes, &(STATE.to_owned(), number), Some(nodes)).await {}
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
            move_coordinators(&world, &[1]).await;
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
            move_coordinators(&world, &[2]).await;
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

/// Repeats a request until its error is final.
pub(super) async fn outcome<T: Decodable + Send + 'static>(
    world: &World,
    target: Target,
    (key, version): (ApiKey, i16),
    request: &impl Encodable,
    code: impl Fn(&T) -> i16,
) -> Result<T, ResponseError> {
    loop {
        let node = match target {
            Target::Leader(topic) => world.nodes.connect_to_leader(topic, 0).await,
            _ => connect_to_coordinator(&world.nodes, target, "id").await,
        };
        if let Some(node) = node
            && let Some(response) = node.ask(key, version, request).await
        {
            match ResponseError::try_from_code(code(&response)) {
                None => return Ok(response),
                Some(error) if error.is_retriable() || error == ResponseError::ConcurrentTransactions => {}
                Some(error) => return Err(error),
            }
        }
        tokio::time::sleep(SETTLED / 10).await;
    }
}

pub(super) async fn write_in_transaction(
    world: &World,
    sender: &Sender,
    sequence: i32,
) -> Result<(), ResponseError> {
    let code = |it: &AddPartitionsToTxnResponse| {
        it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    };
    outcome(world, Target::Transaction, (ApiKey::AddPartitionsToTxn, 3), &sender.add_partition(TOPIC), code)
        .await?;
    let request = sender.produce(TOPIC, sequence, vec![Outputs::record(0, 0, sequence.into())]);
    let code = |it: &ProduceResponse| it.responses[0].partition_responses[0].error_code;
    outcome(world, Target::Leader(TOPIC), sender.version(PRODUCE), &request, code).await.map(drop)
}

#[test]
fn an_abort_that_a_power_failure_has_lost_is_not_continued() {
    block_on(async {
        let mut world = start(Plan { synced: false, may_lose: true, ..calm_plan(3, 0) }).await;
        let mut sender =
            Sender { id: "id".to_owned(), producer: Producer { id: -1, epoch: -1 }, raises_epoch: false };
        let (init, code) = (sender.init(false, 600_000), |it: &InitProducerIdResponse| it.error_code);
        let given =
            outcome(&world, Target::Transaction, (ApiKey::InitProducerId, 1), &init, code).await.unwrap();
        sender.producer = Producer { id: given.producer_id.0, epoch: given.producer_epoch };
        write_in_transaction(&world, &sender, 0).await.unwrap();
        settle().await;
        let before_abort = Vec::from_iter(world.machines.iter().map(|it| it.copy_disks()));
        let code = |it: &EndTxnResponse| it.error_code;
        outcome(&world, Target::Transaction, (ApiKey::EndTxn, 3), &sender.end(false), code).await.unwrap();
        for (machine, disks) in world.machines.iter_mut().zip(before_abort) {
            machine.lose_power();
            machine.power_up();
            machine.restore_disks(disks);
        }
        world.machines.iter_mut().for_each(|machine| machine.start());
        assert_eq!(write_in_transaction(&world, &sender, 1).await, Err(ResponseError::ProducerFenced));
    });
}
