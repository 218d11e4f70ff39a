//! Topics with one and two replicas, and a new producer for them in every fault.
//!
//! Each producer begins while the fault lasts, and writes one record to every partition. After the fault, and
//! the documented command if a disk was lost, all must be acknowledged, at the offsets that follow the last ones.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::mpsc::{self, Receiver, Sender};

use rdkafka::producer::{BaseRecord, DeliveryResult, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message};

use super::error::ChaosError;
use crate::client::{ClusterClient, TopicSpec};
use crate::cluster::{Cluster, DEADLINE};
use crate::wait::{self, TimedOut};

/// The topics, with the replicas of their partitions.
const TOPICS: [(&str, usize); 2] = [("one-replica", 1), ("two-replicas", 2)];
/// Enough for every node to have some.
const PARTITIONS: i32 = 5;

type Partition = (String, i32);
/// The offset of a record, or why it has failed.
type Delivery = (Partition, Result<i64, String>);

struct Reports(Sender<Delivery>);

impl ClientContext for Reports {}

impl ProducerContext for Reports {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let (message, outcome) = match result {
            Ok(message) => (message, Ok(message.offset())),
            Err((error, message)) => (message, Err(error.to_string())),
        };
        // The run may have ended.
        let _sent = self.0.send(((message.topic().to_owned(), message.partition()), outcome));
    }
}

/// A producer that has begun during a fault.
pub(super) struct Newcomer {
    _producer: ThreadedProducer<Reports>,
    deliveries: Receiver<Delivery>,
}

/// The topics, and what was acknowledged in them.
pub(super) struct Newcomers {
    client: ClusterClient,
    ends: BTreeMap<Partition, i64>,
}

impl Newcomers {
    pub(super) fn create_topics(bootstrap: &str) -> Result<Self, ChaosError> {
        let client = ClusterClient::new(bootstrap)?;
        let mut ends = BTreeMap::new();
        for (topic, replicas) in TOPICS {
            client.create_topic(
                &TopicSpec::new(topic, PARTITIONS.unsigned_abs(), Some(replicas as u32)),
                DEADLINE,
            )?;
            client.await_in_sync(topic, DEADLINE)?;
            ends.extend((0..PARTITIONS).map(|partition| ((topic.to_owned(), partition), 0)));
        }
        Ok(Self { client, ends })
    }

    pub(super) fn begin(&self) -> Result<Newcomer, String> {
        let (reports, deliveries) = mpsc::channel();
        let producer: ThreadedProducer<Reports> = ClientConfig::new()
            .set("bootstrap.servers", self.client.bootstrap())
            .set("enable.idempotence", "true")
            .create_with_context(Reports(reports))
            .map_err(|error| error.to_string())?;
        for (topic, partition) in self.ends.keys() {
            let record = BaseRecord::<(), str>::to(topic).partition(*partition).payload("new");
            producer.send(record).map_err(|(error, _)| error.to_string())?;
        }
        Ok(Newcomer { _producer: producer, deliveries })
    }

    /// Checks what the producer was told. The nodes of `wiped` have lost their disks.
    pub(super) fn finish(&mut self, newcomer: &Newcomer, wiped: &[u32]) -> Result<(), String> {
        for (topic, _) in TOPICS {
            self.client.await_in_sync(topic, DEADLINE).map_err(|error| error.to_string())?;
        }
        for _ in 0..self.ends.len() {
            let delivery = newcomer.deliveries.recv_timeout(DEADLINE);
            let (partition, offset) = delivery.map_err(|_| format!("a record waits after {DEADLINE:?}"))?;
            let offset = offset.map_err(|error| format!("{partition:?}: {error}"))?;
            let expected = self.ends.insert(partition.clone(), offset + 1).unwrap_or(0);
            if offset != expected && !(offset > expected && may_lose(&partition.0, wiped)) {
                return Err(format!("{partition:?}: the record has offset {offset} instead of {expected}"));
            }
        }
        Ok(())
    }
}

/// Whether a partition of the topic may have had all its disks on these nodes.
fn may_lose(topic: &str, wiped: &[u32]) -> bool {
    TOPICS.iter().any(|it| it.0 == topic && it.1 <= wiped.len())
}

/// Forces the topics that may have lost all disks of a partition with those of `wiped`.
pub(super) fn force_lost(cluster: &Cluster, wiped: &[u32]) -> Result<(), TimedOut> {
    let mut lost = TOPICS.iter().filter(|(topic, _)| may_lose(topic, wiped));
    lost.try_for_each(|(topic, _)| force(cluster, topic, wiped))
}

/// Runs `recover --force` on the nodes with new disks, until every partition of the topic has a leader.
fn force(cluster: &Cluster, topic: &str, nodes: &[u32]) -> Result<(), TimedOut> {
    let recover = |node: &u32| {
        let arguments = ["recover", "--force", "--topic", topic, "--http", &cluster.http_address(*node)];
        let output =
            Command::new(cluster.binary()).args(arguments).output().map_err(|error| error.to_string())?;
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(()) } else { Err(said) }
    };
    // During a move, the command may refer to the other end of it.
    let follow_advice = |said: String| {
        let named = said.split("the replica on node ").filter_map(|rest| rest.split_once(" holds more"));
        named.filter_map(|(node, _)| node.parse().ok()).for_each(|node| drop(recover(&node)));
        said
    };
    let everywhere =
        || nodes.iter().map(|node| recover(node).map_err(follow_advice)).fold(Ok(()), Result::and);
    wait::until(format!("the recovery of {topic}"), DEADLINE, everywhere)
}
