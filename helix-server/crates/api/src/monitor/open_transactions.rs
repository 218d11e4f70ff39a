//! Finds the transactions that hold up consumers. The leaders of partitions know how old they are, and the
//! coordinators know their ids.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_broker::coordinator::TransactionCoordinators;
use helix_broker::coordinator::node_call::Callee;
use helix_broker::coordinator::transactions::call::{Filter, TransactionCall};
use helix_platform::ids::NodeId;
use helix_platform::ops::metrics::OpenTransactions;
use helix_platform::ops::reports::transactions::BlockingTransaction;
use helix_platform::ordered::OrderBy;
use helix_replication::controller::image::internal_topics::TRANSACTIONS_TOPIC;
use helix_replication::partition::view::PartitionView;
use tokio::time::{Instant, timeout};

/// A transaction is named from this age on, or once it hangs.
const BLOCKING_MS: i64 = 30_000;
/// The most transactions that a node names.
const MAX_BLOCKING: usize = 1000;
/// Nodes and coordinators that take longer are left out.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The open transactions of the partitions that this node leads, without their ids.
pub(crate) fn led_here(broker: &Broker) -> OpenTransactions {
    let (mut found, hosted) = (OpenTransactions::default(), broker.hosted());
    for view in broker
        .leaders()
        .groups_of(broker.parts.cluster.own_disk())
        .into_iter()
        .filter_map(|it| broker.partition(it))
    {
        let is_open = view.transactions().first_unstable().is_some();
        if is_open
            && view.leadership().serving
            && let Some((topic, number, _)) = hosted.find(view.group)
        {
            add(&mut found, broker, &view, (&topic.name, number));
        }
    }
    keep_oldest(&mut found.blocking, MAX_BLOCKING);
    found
}

fn add(found: &mut OpenTransactions, broker: &Broker, view: &PartitionView, (topic, partition): (&str, i32)) {
    found.held_back_records += u64::try_from(view.high_watermark() - view.last_stable()).unwrap_or(0);
    let (now_ms, max_timeout_ms) = (broker.env().unix_ms(), broker.config().transaction_max_timeout_ms);
    for (producer_id, standing) in view.transactions().producers() {
        let Some(open) = standing.open else { continue };
        let age_ms = now_ms.saturating_sub(standing.since_ms);
        let is_hanging = age_ms > max_timeout_ms.into();
        found.oldest_ms = found.oldest_ms.max(age_ms);
        found.hanging += u64::from(is_hanging);
        if is_hanging || age_ms >= BLOCKING_MS {
            found.blocking.push(BlockingTransaction {
                topic: topic.to_owned(),
                partition,
                start_offset: open.first_offset,
                producer_id: *producer_id,
                transactional_id: None,
                age_ms,
                is_hanging,
            });
        }
    }
}

fn keep_oldest(blocking: &mut Vec<BlockingTransaction>, count: usize) {
    blocking.order_by_key(|one| Reverse(one.age_ms));
    blocking.truncate(count);
}

/// The responses of those other nodes that give one in time.
async fn ask_others<T, F>(broker: &Broker, ask: impl Fn(NodeId) -> F) -> Vec<T>
where
    F: Future<Output = Option<Vec<T>>>,
{
    let image = broker.image();
    let nodes = image.brokers().map(|one| one.node);
    let others = nodes.filter(|node| *node != broker.node() && broker.is_alive(*node));
    let asked = others.map(|node| timeout(RESPONSE_TIMEOUT, ask(node)));
    join_all(asked).await.into_iter().flatten().flatten().flatten().collect()
}

/// The transactions that hold up consumers anywhere in the cluster, the oldest first, without their ids.
pub async fn blocking(broker: &Broker) -> Vec<BlockingTransaction> {
    if broker.image().topic_named(TRANSACTIONS_TOPIC).is_none() {
        return Vec::new();
    }
    let mut blocking = ask_others(broker, |node| Callee::new(broker, node).blocking()).await;
    blocking.extend(led_here(broker).blocking);
    keep_oldest(&mut blocking, usize::MAX);
    blocking
}

/// Asks all coordinators for the transactional ids of these transactions.
pub async fn add_ids(coordinators: &TransactionCoordinators, blocking: &mut [BlockingTransaction]) {
    let producer_ids: BTreeSet<i64> = blocking.iter().map(|one| one.producer_id).collect();
    if producer_ids.is_empty() {
        return;
    }
    let broker = coordinators.broker();
    let ask = |node| Callee::new(broker, node).ids(producer_ids.clone());
    let (here, elsewhere) =
        tokio::join!(ids_here(coordinators, producer_ids.clone()), ask_others(broker, ask));
    let ids: HashMap<i64, String> = here.into_iter().chain(elsewhere).collect();
    for one in blocking {
        one.transactional_id = ids.get(&one.producer_id).cloned();
    }
}

/// The transactional ids of the given producers whose coordinator is on this node.
pub(crate) async fn ids_here(
    coordinators: &TransactionCoordinators,
    producer_ids: BTreeSet<i64>,
) -> Vec<(i64, String)> {
    let filter = Filter { producer_ids: Some(producer_ids.into_iter().collect()), ..Filter::default() };
    let until = Instant::now() + RESPONSE_TIMEOUT;
    let listed = coordinators.call_serving(until, |reply| TransactionCall::List(filter.clone(), reply)).await;
    listed.into_iter().flatten().map(|one| (one.producer_id, one.id.to_string())).collect()
}
