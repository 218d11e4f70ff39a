//! The transactions of a stored cluster: committed, aborted and left open, each with a group's offset.

use std::time::Duration;

use helix_workload::client::{ClusterClient, TopicSpec, reader_config};
use helix_workload::cluster::Cluster;
use helix_workload::wait;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::support::OrPanic;

/// The lowest format version in which clusters store transactions.
pub(crate) const FROM: u32 = 7;
/// The name of the topic, the group and the transactional id.
const NAME: &str = "ledger";
const DEADLINE: Duration = Duration::from_secs(60);

struct Writer(ThreadedProducer<DefaultProducerContext>, BaseConsumer);

impl Writer {
    /// Aborts the transaction of an earlier one.
    fn new(cluster: &Cluster) -> Self {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", cluster.bootstrap()).set("transactional.id", NAME);
        let producer: ThreadedProducer<_> = config.create().or_panic();
        producer.init_transactions(DEADLINE).or_panic();
        let mut config = reader_config(&cluster.bootstrap());
        Self(
            producer,
            config.set("group.id", NAME).set("isolation.level", "read_committed").create().or_panic(),
        )
    }

    /// Begins a transaction that has this number as its record and as the group's offset.
    fn begin(&self, number: i64) {
        self.0.begin_transaction().or_panic();
        let value = number.to_string();
        self.0.send(BaseRecord::<(), _>::to(NAME).payload(&value)).map_err(|(error, _)| error).or_panic();
        self.0.flush(DEADLINE).or_panic();
        let group = self.1.group_metadata().ok_or("the consumer has no group").or_panic();
        self.0.send_offsets_to_transaction(&position(number), &group, DEADLINE).or_panic();
    }

    fn commit(&self, number: i64) {
        self.begin(number);
        self.0.commit_transaction(DEADLINE).or_panic();
    }
}

fn position(offset: i64) -> TopicPartitionList {
    let mut position = TopicPartitionList::new();
    position.add_partition_offset(NAME, 0, Offset::Offset(offset)).or_panic();
    position
}

pub(crate) fn write(cluster: &Cluster) {
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    client.ensure_topic(&TopicSpec::new(NAME, 1, None), DEADLINE).or_panic();
    let writer = Writer::new(cluster);
    writer.commit(1);
    // More than a partition with small segments lists.
    for _ in 0..20 {
        writer.begin(2);
        writer.0.abort_transaction(DEADLINE).or_panic();
    }
    if cluster.ids().len() > 1 {
        await_trimmed_history(cluster, &client);
    }
    writer.commit(3);
    writer.begin(4);
}

/// Fills the log of the metadata until it is trimmed, which goes along with the lists of aborted transactions.
fn await_trimmed_history(cluster: &Cluster, client: &ClusterClient) {
    let trims = || cluster.log(1).matches("trimming the log of the metadata").count();
    let (before, mut number) = (trims(), 0);
    wait::until("the metadata to be trimmed", 3 * DEADLINE, || {
        for _ in 0..10 {
            number += 1;
            let topic = TopicSpec::new(&format!("passing-{number}"), 1, Some(1));
            client.create_topic(&topic, DEADLINE).or_panic();
            client.delete_topic(&topic.name).or_panic();
        }
        if trims() > before { Ok(()) } else { Err(format!("{number} topics were deleted")) }
    })
    .or_panic();
}

/// Only the coordinator's stored state can end the open transaction, which would hide the new one.
pub(crate) fn continue_and_check(cluster: &Cluster) {
    let writer = Writer::new(cluster);
    let committed = writer.1.committed_offsets(position(0), DEADLINE).or_panic();
    assert_eq!(committed.elements()[0].offset(), Offset::Offset(3));
    writer.commit(5);
    writer.1.assign(&position(0)).or_panic();
    for number in ["1", "3", "5"] {
        let message = writer.1.poll(DEADLINE).ok_or("a committed record is missing").or_panic().or_panic();
        assert_eq!(message.payload(), Some(number.as_bytes()));
    }
}
