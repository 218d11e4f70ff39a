//! Requests about many transactional ids at once.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use kafka_protocol::messages::{
    ApiKey, FindCoordinatorRequest, FindCoordinatorResponse, ListTransactionsRequest,
    ListTransactionsResponse,
};

use super::brokers::{Brokers, TRANSACTION_KEY, text};
use super::error::{RequestError, TransactionError};
use super::producer::{INIT_PRODUCER_ID_VERSION, Producer, Protocol, first_error, init_request};
use crate::connection::{Connection, RESPONSE_TIMEOUT};

/// The first version with several keys.
const FIND_COORDINATORS_VERSION: i16 = 4;
const LIST_TRANSACTIONS_VERSION: i16 = 0;

/// The ids by the address of their coordinator.
pub(crate) async fn by_coordinator(
    brokers: &mut Brokers,
    ids: &[String],
) -> Result<BTreeMap<String, Vec<String>>, RequestError> {
    let request = FindCoordinatorRequest::default()
        .with_key_type(TRANSACTION_KEY)
        .with_coordinator_keys(ids.iter().map(|id| text(id)).collect());
    let error_code =
        |found: &FindCoordinatorResponse| first_error(found.coordinators.iter().map(|one| one.error_code));
    let found = brokers.call_any(FIND_COORDINATORS_VERSION, &request, error_code).await?;
    let mut by_address: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for one in found.coordinators {
        by_address
            .entry(format!("{}:{}", one.host.as_str(), one.port))
            .or_default()
            .push(one.key.to_string());
    }
    Ok(by_address)
}

/// Initialises the ids, with all requests to one coordinator in flight at once. Returns their producer ids,
/// in no order.
pub(crate) async fn init(
    brokers: &mut Brokers,
    ids: &[String],
    timeout: Duration,
) -> Result<Vec<i64>, TransactionError> {
    let mut producer_ids = Vec::new();
    for (address, ids) in by_coordinator(brokers, ids).await.map_err(TransactionError::Fatal)? {
        let requests: Vec<_> = ids.iter().map(|id| init_request(id, timeout)).collect();
        // What fails here is repeated below, with the usual retries.
        let responses =
            brokers.pipeline(&address, INIT_PRODUCER_ID_VERSION, &requests).await.unwrap_or_default();
        for (index, id) in ids.iter().enumerate() {
            producer_ids.push(match responses.get(index) {
                Some(response) if response.error_code == 0 => response.producer_id.0,
                _ => Producer::init(brokers, id, Protocol::V2, timeout).await?.identity().0,
            });
        }
    }
    Ok(producer_ids)
}

/// The number of transactions that one broker coordinates in a state, as Kafka names it.
pub(crate) async fn count_in_state(address: &str, state: &str) -> io::Result<usize> {
    let request = ListTransactionsRequest::default().with_state_filters(vec![text(state)]);
    let mut connection = Connection::open(address).await?;
    let response: ListTransactionsResponse = connection
        .call(ApiKey::ListTransactions, LIST_TRANSACTIONS_VERSION, &request, RESPONSE_TIMEOUT)
        .await?;
    match response.error_code {
        0 => Ok(response.transaction_states.len()),
        code => Err(io::Error::other(format!("{address} returned error {code} to ListTransactions"))),
    }
}
