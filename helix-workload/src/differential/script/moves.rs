//! AlterPartitionReassignments, UnregisterBroker. One broker can't move anything; scripts/clients does that.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, UnregisterBrokerRequest};

use super::super::case::{Case, call};
use super::common::{Timestamps, topic};

/// The first version that can forbid a change of the number of replicas.
const FIXED_SIZE_FROM: i16 = 1;

fn to(partition: i32, brokers: &[i32]) -> ReassignablePartition {
    cancel(partition).with_replicas(Some(brokers.iter().copied().map(BrokerId).collect()))
}

fn cancel(partition: i32) -> ReassignablePartition {
    ReassignablePartition::default().with_partition_index(partition).with_replicas(None)
}

fn of(name: &str, partitions: Vec<ReassignablePartition>) -> ReassignableTopic {
    ReassignableTopic::default().with_name(topic(name)).with_partitions(partitions)
}

pub(super) fn alter_partition_reassignments(version: i16, _: &Timestamps) -> Vec<Case> {
    let request = |topics: Vec<ReassignableTopic>| {
        AlterPartitionReassignmentsRequest::default().with_timeout_ms(30_000).with_topics(topics)
    };
    let orders = |partitions: Vec<ReassignablePartition>| request(vec![of("orders", partitions)]);
    let mut cases = vec![
        call("same replicas", version, orders(vec![to(0, &[1])])),
        call("cancel without a move", version, orders(vec![cancel(0)])),
        call("unknown broker", version, orders(vec![to(0, &[9])])),
        call("negative broker", version, orders(vec![to(0, &[-1])])),
        call("known and unknown broker", version, orders(vec![to(0, &[1, 9])])),
        call("the same broker twice", version, orders(vec![to(0, &[1, 1])])),
        call("no replicas", version, orders(vec![to(0, &[])])),
        call("unknown partition", version, orders(vec![to(99, &[1])])),
        call("negative partition", version, orders(vec![to(-1, &[1])])),
        call("valid and invalid", version, orders(vec![to(0, &[1]), to(1, &[9]), cancel(2)])),
        call("unknown topic", version, request(vec![of("nowhere", vec![to(0, &[1])])])),
        call("cancel in an unknown topic", version, request(vec![of("nowhere", vec![cancel(0)])])),
        call("no partitions", version, orders(Vec::new())),
        call("no topics", version, request(Vec::new())),
    ];
    if version >= FIXED_SIZE_FROM {
        let fixed =
            |one: ReassignablePartition| orders(vec![one]).with_allow_replication_factor_change(false);
        cases.push(call("fixed size, same replicas", version, fixed(to(0, &[1]))));
        cases.push(call("fixed size, unknown broker", version, fixed(to(0, &[1, 9]))));
    }
    cases
}

/// Not the broker itself: Kafka would unregister it, and the later cases need it.
pub(super) fn unregister_broker(version: i16, _: &Timestamps) -> Vec<Case> {
    let request = |id: i32| UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
    vec![call("unknown broker", version, request(9)), call("negative broker", version, request(-1))]
}
