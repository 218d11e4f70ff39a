//! Transactions as their coordinators see them.

use helix_platform::ops::reports::transactions::shell_word;
use helix_platform::ordered::OrderBy;
use helix_replication::controller::image::internal_topics::TRANSACTIONS_TOPIC;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, InitProducerIdRequest, InitProducerIdResponse,
    ListTransactionsRequest, ProducerId, TransactionalId,
};

use super::cluster::{Cluster, Key, text};
use super::error::{ClientError, check};
use super::topics::{Topic, TopicPartition, unknown};

/// Kafka's states in which partitions wait for a marker.
pub(crate) const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];
pub(crate) const COMMITTED: &str = "CompleteCommit";
const IDS_PER_REQUEST: usize = 200;

/// A transactional id.
#[derive(Debug, Clone)]
pub(crate) struct Transaction {
    pub(crate) id: String,
    pub(crate) state: String,
    pub(crate) producer_id: i64,
    pub(crate) coordinator: i32,
    /// Lists have them only for open transactions.
    pub(crate) details: Option<Details>,
}

/// What only DescribeTransactions tells.
#[derive(Debug, Clone)]
pub(crate) struct Details {
    pub(crate) producer_epoch: i16,
    pub(crate) timeout_ms: i32,
    pub(crate) started_ms: i64,
    pub(crate) partitions: Vec<TopicPartition>,
}

impl Transaction {
    fn described(coordinator: i32, found: &TransactionState) -> Self {
        let partitions = found
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|number| (topic.topic.to_string(), *number)));
        let mut partitions: Vec<TopicPartition> = partitions.collect();
        partitions.sort_unstable();
        Self {
            id: found.transactional_id.to_string(),
            state: found.transaction_state.to_string(),
            producer_id: found.producer_id.0,
            coordinator,
            details: Some(Details {
                producer_epoch: found.producer_epoch,
                timeout_ms: found.transaction_timeout_ms,
                started_ms: found.transaction_start_time_ms,
                partitions,
            }),
        }
    }

    /// Whether it is the last one of this producer, and committed.
    pub(crate) fn has_committed(&self, producer_id: i64) -> bool {
        self.producer_id == producer_id && self.state == COMMITTED
    }

    pub(crate) fn is_open(&self) -> bool {
        OPEN_STATES.contains(&self.state.as_str())
    }

    /// For how long the transaction has been open, if it is.
    pub(crate) fn age_ms(&self, now_ms: i64) -> Option<i64> {
        let details = self.details.as_ref().filter(|details| self.is_open() && details.started_ms >= 0)?;
        Some(now_ms.saturating_sub(details.started_ms).max(0))
    }

    /// Whether the coordinator will, or may, send a marker for this producer to this partition.
    pub(crate) fn will_end(&self, producer_id: i64, partition: &TopicPartition) -> bool {
        let has_partition = |details: &Details| details.partitions.binary_search(partition).is_ok();
        self.producer_id == producer_id && self.is_open() && self.details.as_ref().is_none_or(has_partition)
    }
}

fn describe_request<'a>(ids: impl IntoIterator<Item = &'a str>) -> DescribeTransactionsRequest {
    let ids = ids.into_iter().map(|id| TransactionalId(text(id)));
    DescribeTransactionsRequest::default().with_transactional_ids(ids.collect())
}

impl Cluster {
    /// The ids in these states, or all, sorted; and why some may be missing. `topics` are all of the cluster.
    pub(crate) async fn transactions(
        &mut self,
        states: &[&str],
        topics: &[Topic],
    ) -> (Vec<Transaction>, Vec<ClientError>) {
        let states = states.iter().map(|state| text(state)).collect();
        let request = ListTransactionsRequest::default().with_state_filters(states);
        let requests = self.nodes().keys().map(|node| (*node, request.clone())).collect();
        let (mut all, mut errors) =
            (Vec::new(), Vec::from_iter(self.missing_coordinators(TRANSACTIONS_TOPIC, topics)));
        for (node, response) in self.each(requests, 0..=0).await {
            let listed = response.and_then(|response| {
                check(&format!("node {node}"), response.error_code, None)
                    .map(|()| response.transaction_states)
            });
            let Ok(listed) = listed.map_err(|error| errors.push(error)) else { continue };
            let listed = listed.into_iter().map(|one| Transaction {
                id: one.transactional_id.to_string(),
                state: one.transaction_state.to_string(),
                producer_id: one.producer_id.0,
                coordinator: node,
                details: None,
            });
            let mut listed: Vec<Transaction> = listed.collect();
            errors.extend(self.add_details(node, &mut listed).await.err());
            all.extend(listed);
        }
        all.order_by(|one, other| one.id.cmp(&other.id));
        (all, errors)
    }

    /// Metadata does not name a node that is down, but it shows what that node has left without a leader.
    pub(crate) fn missing_coordinators(&self, name: &str, topics: &[Topic]) -> Option<ClientError> {
        let partitions = &topics.iter().find(|topic| topic.name == name)?.partitions;
        let is_served = |leader: i32| self.nodes().contains_key(&leader);
        let missing = partitions.iter().filter(|partition| !partition.leader.is_some_and(is_served)).count();
        (missing > 0).then(|| ClientError::Refused {
            error: ResponseError::CoordinatorNotAvailable,
            message: format!("no node runs {missing} of the {} coordinators", partitions.len()),
        })
    }

    /// Describes the open ones among the transactions of a node.
    async fn add_details(&mut self, node: i32, listed: &mut [Transaction]) -> Result<(), ClientError> {
        let mut open: Vec<&mut Transaction> = listed.iter_mut().filter(|one| one.is_open()).collect();
        for part in open.chunks_mut(IDS_PER_REQUEST) {
            let request = describe_request(part.iter().map(|one| one.id.as_str()));
            for (_, response) in self.each(vec![(node, request)], 0..=0).await {
                for found in &response?.transaction_states {
                    check(&format!("node {node}"), found.error_code, None)?;
                    if let Some(one) = part.iter_mut().find(|one| one.id == found.transactional_id.as_str()) {
                        **one = Transaction::described(node, found);
                    }
                }
            }
        }
        Ok(())
    }

    /// One id with its details. It is an error if it does not exist.
    pub(crate) async fn transaction(&mut self, id: &str) -> Result<Transaction, ClientError> {
        // The search for a coordinator would create the topic.
        let topics = self.metadata(Some(&[TRANSACTIONS_TOPIC.to_owned()])).await?.topics;
        let is_unused =
            topics.iter().all(|it| it.error_code == ResponseError::UnknownTopicOrPartition.code());
        if !is_unused && !id.is_empty() {
            let code = |response: &DescribeTransactionsResponse| {
                response.transaction_states.first().map_or(0, |found| found.error_code)
            };
            let key = Key::Transaction(id);
            let (node, response) = self.coordinated(key, &describe_request([id]), 0..=0, code).await?;
            let mut found = response.transaction_states.iter();
            if let Some(found) =
                found.find(|it| it.error_code != ResponseError::TransactionalIdNotFound.code())
            {
                check(&key.to_string(), found.error_code, None)?;
                return Ok(Transaction::described(node, found));
            }
        }
        let known: Vec<String> =
            self.transactions(&[], &[]).await.0.iter().map(|one| shell_word(&one.id)).collect();
        Err(unknown("transaction", &shell_word(id), known.iter().map(String::as_str)))
    }

    /// Replaces the producer of an id. Once this succeeds, all markers of its open transaction are written.
    pub(crate) async fn fence(&mut self, id: &str) -> Result<(), ClientError> {
        // No transaction runs with this timeout, and every cluster allows it.
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(text(id))))
            .with_transaction_timeout_ms(1)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        let (key, code) = (Key::Transaction(id), |response: &InitProducerIdResponse| response.error_code);
        let (_, response) = self.coordinated(key, &request, 0..=4, code).await?;
        check(&key.to_string(), response.error_code, None)
    }
}
