//! Requests of clients that lack a single right. Each client is known by its address. A client with all rights
//! prepares each scene and looks at the result.

use std::net::{IpAddr, Ipv4Addr};

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{ApiKey, CreateAclsRequest, FindCoordinatorRequest, ListTransactionsRequest};

use super::super::super::case::{Case, call};
use super::super::common::{Timestamps, text};
use super::super::groups::{FIND_BATCHED_FROM, TRANSACTION};
use super::super::security::{acl, all_acls, allow_all_from};
use super::super::{Api, api};
use super::inspection::{list_by_producer, producers};
use super::offsets::all_offsets;
use super::transactor::Outcome::{Abort, Commit};
use super::transactor::{Protocol, Transactor, describe_request};
use super::writes::markers;
use super::{Scenes, then};

/// Rights are denied only for names that begin with this, so a request can mix allowed and denied ones.
const GUARDED: &str = "guarded";

/// The types of resources.
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const ID: i8 = 5;
/// The operations.
const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;

/// The permission that overrides all others.
const DENY: i8 = 2;

/// What each client lacks.
const LACKS: [(&str, &[(i8, i8)]); 13] = [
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
];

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

/// The clients' addresses, in the order of [`LACKS`]. All of 127.0.0.0/8 is this machine.
fn addresses() -> impl Iterator<Item = IpAddr> {
    (1..=u8::MAX).map(|number| Ipv4Addr::new(127, 0, 1, number).into())
}

/// Allows each client everything but what it lacks.
pub(in super::super) fn grant() -> Vec<Case> {
    let mut cases = Vec::new();
    for ((_, lacks), address) in LACKS.iter().zip(addresses()) {
        let host = address.to_string();
        cases.push(allow_all_from(&host));
        for (resource, operation) in *lacks {
            let denial = denial(&host, *resource, *operation);
            let in_force =
                all_acls().with_host_filter(Some(text(&host))).with_resource_type_filter(*resource);
            cases.extend([
                call("deny", 3, CreateAclsRequest::default().with_creations(vec![denial])),
                call("until it is denied", 3, in_force.with_permission_type(DENY))
                    .until("resources[0].acls[0].host", &host),
            ]);
        }
    }
    cases
}

fn denial(host: &str, resource: i8, operation: i8) -> AclCreation {
    const PREFIXED: i8 = 4;
    let named = match resource {
        CLUSTER => acl(host, resource, "kafka-cluster"),
        _ => acl(host, resource, GUARDED).with_resource_pattern_type(PREFIXED),
    };
    named.with_operation(operation).with_permission_type(DENY)
}

/// A scene for each client, whose steps get the client's address.
fn for_each_client(
    key: ApiKey,
    version: i16,
    times: &Timestamps,
    steps: impl Fn(&Transactor, IpAddr) -> Vec<Case>,
) -> Vec<Case> {
    let mut scenes = Scenes::named(GUARDED, key, version, times);
    for ((lack, _), address) in LACKS.iter().zip(addresses()) {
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
