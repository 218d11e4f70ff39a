//! Transactions. The cases come in scenes: each has its own transactional id, group and partition, so that a
//! difference in one does not spread to the others.

mod coordinator;
mod inspection;
mod offsets;
mod reads;
pub(super) mod rights;
mod scenes;
mod transactor;
mod writes;

use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest};

use super::super::case::{Case, call};
use super::api::{Api, api};
use super::common::{await_leaders, text};
use super::groups::TRANSACTION;
use transactor::init_request;

/// The APIs in transactions, in the order in which they are tested.
pub(in super::super) const APIS: &[Api] = &[
    // This comes first, while there are few transactions to list.
    api(ApiKey::ListTransactions, inspection::list_transactions),
    api(ApiKey::DescribeTransactions, inspection::describe_transactions),
    api(ApiKey::DescribeProducers, inspection::describe_producers),
    api(ApiKey::InitProducerId, coordinator::init_producer_id),
    api(ApiKey::AddPartitionsToTxn, coordinator::add_partitions_to_txn),
    api(ApiKey::AddOffsetsToTxn, coordinator::add_offsets_to_txn),
    api(ApiKey::EndTxn, coordinator::end_txn),
    api(ApiKey::TxnOffsetCommit, offsets::txn_offset_commit),
    api(ApiKey::OffsetFetch, offsets::offset_fetch),
    Api { key: ApiKey::Produce, first: 3, cases: writes::produce },
    api(ApiKey::WriteTxnMarkers, writes::write_txn_markers),
    api(ApiKey::Fetch, reads::fetch),
    api(ApiKey::ListOffsets, reads::list_offsets),
];

/// Creates the topic of the transactions, and waits for the coordinators of its two partitions.
pub(super) fn before_all() -> Vec<Case> {
    let find = FindCoordinatorRequest::default().with_key(text("any")).with_key_type(TRANSACTION);
    // These ids hash to different partitions.
    let loaded =
        |id| call(&format!("until {id} has a producer"), 0, init_request(id)).until("error_code", "0");
    vec![
        call("until transactions have a coordinator", 2, find).until("error_code", "0"),
        await_leaders("__transaction_state", 2),
        loaded("a"),
        loaded("b"),
    ]
}
