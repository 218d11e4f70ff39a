//! A steered producer without idempotence, which keeps its order by sending one message at a time. It repeats
//! a message until that is acknowledged, so a copy may follow it, but never a later message.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::watch;
use kafka_protocol::messages::{ApiKey, ProduceResponse};
use rand::RngExt;
use rand::seq::IndexedRandom;
use tokio::time::{sleep, timeout};

use super::call::{Connection, Nodes};
use super::ledger::{Ledger, Partition};
use super::message::{self, MessageId, NOT_IDEMPOTENT};
use super::producer::{self, PRODUCE_VERSION};

/// How long the producer waits for a response, before it closes the connection and asks for the leader again.
const PATIENCE_MS: [u64; 4] = [150, 400, 1000, 6000];

/// Produces until `stop` is true.
pub(crate) async fn run(
    nodes: Nodes,
    ledger: Arc<Ledger>,
    to: Partition,
    lane: u32,
    stop: watch::Receiver<bool>,
) {
    // A request that the network delivers after its connection has ended overtakes others in any topic.
    let nodes = nodes.reliable();
    ledger.begin_orderly_lane(lane);
    let (mut next, mut connection) = (MessageId { lane, number: 0 }, None);
    while !stop.get() {
        if connection.is_none() {
            // With outdated metadata, a client may try any node.
            connection = match nodes.random(|it| it.random_bool(0.4)) {
                true => nodes.connect_to_any(),
                false => nodes.connect_to_leader(&to.topic, to.number).await,
            };
        }
        let patience = Duration::from_millis(nodes.random(|it| *PATIENCE_MS.choose(it).expect("not empty")));
        let offset = match &connection {
            Some(connection) => timeout(patience, write(connection, &to, next)).await.ok().flatten(),
            None => None,
        };
        if let Some(offset) = offset {
            ledger.acknowledged(&to, offset, next, 1);
            next.number += 1;
        }
        // Real clients also return to their rack with their next Metadata request.
        connection.take_if(|_| offset.is_none() || nodes.random(|it| it.random_ratio(1, 4)));
        // The pause until the next message, or the next attempt.
        sleep(Duration::from_millis(nodes.random(|it| it.random_range(10..100)))).await;
    }
}

async fn write(connection: &Connection, to: &Partition, message: MessageId) -> Option<i64> {
    let request = producer::request(to, message::batch(message, 1, 20, NOT_IDEMPOTENT, -1));
    let response: ProduceResponse = connection.ask(ApiKey::Produce, PRODUCE_VERSION, &request).await?;
    let result = response.responses.first()?.partition_responses.first()?;
    (result.error_code == 0).then_some(result.base_offset)
}
