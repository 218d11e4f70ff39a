//! Requests of clients that lack a single right. A client with all rights prepares each scene and looks at the
//! result.

use std::net::{IpAddr, Ipv4Addr};

use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest, ListTransactionsRequest};

use super::super::super::case::{Case, call};
use super::super::api::{Api, api};
use super::super::common::{Timestamps, text, then};
use super::super::denials::{
    ALL, ALTER, CLUSTER, CLUSTER_ACTION, Clients, DESCRIBE, GROUP, GUARDED, ID, READ, TOPIC, WRITE,
};
use super::super::groups::{FIND_BATCHED_FROM, TRANSACTION};
use super::inspection::{list_by_producer, producers};
use super::offsets::all_offsets;
use super::scenes::Scenes;
use super::transactor::Outcome::{Abort, Commit};
use super::transactor::{Protocol, Transactor, describe_request};
use super::writes::markers;

pub(in super::super) const CLIENTS: Clients = Clients {
    network: 1,
    lacks: &[
        ("Write on the id", &[(ID, WRITE)]),
        ("Describe on the id", &[(ID, DESCRIBE)]),
        ("Write on the topic", &[(TOPIC, WRITE)]),
        ("Read on the topic", &[(TOPIC, READ)]),
        ("Describe on the topic", &[(TOPIC, DESCRIBE)]),
        ("Read on the group", &[(GROUP, READ)]),
        ("Describe on the group", &[(GROUP, DESCRIBE)]),
        ("Alter on the cluster", &[(CLUSTER, ALTER)]),
        ("ClusterAction on the cluster", &[(CLUSTER, CLUSTER_ACTION)]),
        ("rights on the cluster", &[(CLUSTER, ALL)]),
        // These show which error comes first.
        ("rights on the topic", &[(TOPIC, ALL)]),
        ("rights on group and topic", &[(GROUP, ALL), (TOPIC, ALL)]),
        ("rights on id, group and topic", &[(ID, ALL), (GROUP, ALL), (TOPIC, ALL)]),
    ],
};

/// The APIs whose rights are tested one by one.
pub(in super::super::super) const APIS: &[Api] = &[
    // This comes first, while there are few transactions to list.
    api(ApiKey::ListTransactions, list_transactions),
    api(ApiKey::DescribeTransactions, describe_transactions),
    api(ApiKey::DescribeProducers, describe_producers),
    Api { key: ApiKey::FindCoordinator, first: 1, cases: find_coordinator },
    api(ApiKey::InitProducerId, init_producer_id),
    api(ApiKey::AddPartitionsToTxn, add_partitions_to_txn),
    api(ApiKey::AddOffsetsToTxn, add_offsets_to_txn),
    api(ApiKey::TxnOffsetCommit, txn_offset_commit),
    api(ApiKey::EndTxn, end_txn),
    Api { key: ApiKey::Produce, first: 3, cases: produce },
    api(ApiKey::WriteTxnMarkers, write_txn_markers),
];

/// A scene for each client, whose steps get the client's address.
fn for_each_client(
    key: ApiKey,
    version: i16,
    times: &Timestamps,
    steps: impl Fn(&Transactor, IpAddr) -> Vec<Case>,
) -> Vec<Case> {
    let mut scenes = Scenes::named(GUARDED, key, version, times);
    for (lack, address) in CLIENTS.each() {
        scenes.add(&format!("without {lack}"), |producer| steps(producer, address));
    }
    scenes.into_cases()
}

fn find_coordinator(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::FindCoordinator, version, times, |producer, client| {
        let request = FindCoordinatorRequest::default().with_key_type(TRANSACTION);
        let request = if version < FIND_BATCHED_FROM {
            request.with_key(text(&producer.id))
        } else {
            request.with_coordinator_keys(vec![text(&producer.id), text("allowed")])
        };
        vec![call("find", version, request).sent_from(client)]
    })
}

fn init_producer_id(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::InitProducerId, version, times, |producer, client| {
        vec![producer.init(), producer.successor().init().sent_from(client), producer.describe()]
    })
}

fn add_partitions_to_txn(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::AddPartitionsToTxn, version, times, |producer, client| {
        let add = |what, other: &str| {
            let partitions = [(producer.topic.as_str(), &[producer.partition][..]), (other, &[0])];
            producer.add_partitions(what, &partitions).sent_from(client)
        };
        vec![
            producer.init(),
            add("beside an unknown topic", "nowhere"),
            add("beside an unknown guarded topic", "guarded-nowhere"),
            add("beside an allowed topic", "empty"),
            producer.describe(),
        ]
    })
}

fn add_offsets_to_txn(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::AddOffsetsToTxn, version, times, |producer, client| {
        vec![producer.init(), producer.add_group().sent_from(client), producer.describe()]
    })
}

fn txn_offset_commit(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::TxnOffsetCommit, version, times, |producer, client| {
        let partitions = [(producer.topic.as_str(), &[0][..]), ("orders", &[0]), ("guarded-nowhere", &[0])];
        let send = producer.send_offsets("send offsets", &partitions, 3, |request, _| Ok(request));
        let mut cases = then(vec![producer.init(), producer.add_group()], [send.sent_from(client)]);
        // Helix refuses the old protocol on a connection that is older than the client's.
        cases.push(producer.end(Commit).sent_from(Ipv4Addr::LOCALHOST.into()));
        then(cases, [producer.describe(), all_offsets(producer)])
    })
}

fn end_txn(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::EndTxn, version, times, |producer, client| {
        then(
            then(vec![producer.init()], producer.begin(0)),
            [producer.end(Commit).sent_from(client), producer.describe()],
        )
    })
}

fn produce(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::Produce, version, times, |producer, client| {
        let added = (producer.protocol == Protocol::Old).then(|| producer.add_partition());
        let steps = [producer.write(0).sent_from(client), producer.describe(), producers(producer)];
        then(then(vec![producer.init()], added), steps)
    })
}

fn write_txn_markers(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::WriteTxnMarkers, version, times, |producer, client| {
        // The brokers agree on no other request: Helix aborts only transactions that hang.
        vec![
            producer.init(),
            markers(producer, "marker", &[(&producer.topic, &[999])], Abort).sent_from(client),
        ]
    })
}

fn describe_producers(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::DescribeProducers, version, times, |producer, client| {
        then(producer.opened(), [producers(producer).sent_from(client)])
    })
}

fn describe_transactions(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::DescribeTransactions, version, times, |producer, client| {
        let steps = [
            producer.add_partitions("add an allowed topic", &[("empty", &[0])]),
            producer.add_group(),
            call("describe", version, describe_request(&[&producer.id, "a", "guarded-unknown"]))
                .sent_from(client),
        ];
        then(producer.opened(), steps)
    })
}

fn list_transactions(version: i16, times: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::ListTransactions, version, times, |producer, client| {
        let by_producer = list_by_producer(producer, &[]);
        let all = call("all", version, ListTransactionsRequest::default());
        vec![producer.init(), all.sent_from(client), by_producer.sent_from(client)]
    })
}
