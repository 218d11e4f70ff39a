//! The coordinators of transactions, and how clients and the leaders of partitions reach them.

use std::sync::Arc;

use futures_util::future::join_all;
use helix_replication::controller::image::internal_topics::TRANSACTIONS_TOPIC;
use helix_replication::partition::view::PartitionView;
use tokio::time::Instant;

use super::call::{Answer, Filter, Join, Markers, Origin, Request, TransactionCall, TransactionError};
use super::fate::{Fate, Overdue};
use super::space::Limits;
use super::state::{Member, Phase};
use super::{Retention, Transactions, markers};
use crate::broker::Broker;
use crate::coordinator::coordinators::Coordinators;
use crate::coordinator::groups::topic::GroupCoordinators;
use crate::coordinator::node_call::{CALL_BACKOFF, Callee};
use crate::coordinator::runtime::Deliver;

/// The coordinators of transactions on this node.
pub type TransactionCoordinators = Coordinators<Transactions>;

/// The partitions share the cluster's limit.
fn retention(broker: &Broker) -> Retention {
    let config = broker.config();
    let partitions = broker.image().topic_named(TRANSACTIONS_TOPIC).map_or(1, |topic| topic.partitions.len());
    Retention {
        unused_ms: config.transactional_id_expiration_ms.into(),
        max_ids: config.transactional_ids_max.div_ceil(partitions.max(1)),
    }
}

impl TransactionCoordinators {
    pub fn for_transactions(groups: Arc<GroupCoordinators>) -> Self {
        let (broker, machine_broker) = (Arc::clone(groups.broker()), Arc::clone(groups.broker()));
        let limits = Limits::of(&broker.config());
        let rooms = limits.rooms();
        let new_machine = move |view: &PartitionView, epoch, connections| {
            Transactions::new(retention(&machine_broker), limits.clone(), epoch, connections)
                .cut_in(view.transactions().cut_epoch)
        };
        let deliver: Deliver<Transactions> =
            Arc::new(move |Markers { id, marker, members, has_timed_out }| {
                let groups = Arc::clone(&groups);
                Box::pin(async move {
                    markers::deliver(&groups, marker, members).await;
                    groups.broker().metrics().transaction_ended(marker.is_commit, has_timed_out);
                    TransactionCall::MarkersWritten(id)
                })
            });
        Self::new(broker, TRANSACTIONS_TOPIC, Arc::new(new_machine), deliver, rooms)
    }

    /// Passes a request to the coordinator of a transactional id on this node.
    pub async fn request(&self, id: &str, request: Request, origin: Origin) -> Answer {
        // A deposed coordinator would make a producer give up, or take a new EndTxn for a repeated one. Its
        // permissions are harmless, because partitions know which transactions have ended.
        let is_join = matches!(request, Request::Join(_));
        let may_be_outdated = |answer: &Answer| match answer {
            Ok(granted) => !granted.is_written && !is_join,
            Err(error) => error.is_final(),
        };
        let call = |reply| TransactionCall::Request { id: id.into(), request, origin, reply };
        self.call_checked(id, call, may_be_outdated).await?
    }

    /// Asks the coordinator, wherever it is, for the number of the transaction that has these partitions.
    /// Tries again until it has a final answer or the time is over.
    pub async fn join(&self, id: &str, join: &Join, until: Instant) -> Result<u64, TransactionError> {
        let attempts = async {
            let mut backoff = CALL_BACKOFF;
            loop {
                match self.join_once(id, join.clone()).await {
                    Some(Ok(number)) => return Ok(number),
                    Some(Err(error)) if error.is_final() => return Err(error),
                    _ => backoff.pause().await,
                }
            }
        };
        tokio::time::timeout_at(until, attempts).await.unwrap_or(Err(TransactionError::UNAVAILABLE))
    }

    async fn join_once(&self, id: &str, join: Join) -> Option<Result<u64, TransactionError>> {
        let broker = self.broker();
        match broker.running_leader(self.partition_with(id)?.group)? {
            node if node == broker.node() => Some(self.join_here(id, join).await),
            node => Callee::new(broker, node).join(id, join).await,
        }
    }

    /// False if every coordinator confirms that it has no open transaction of this producer.
    pub async fn may_be_open(&self, producer_id: i64) -> bool {
        let (broker, Some(topic)) = (self.broker(), self.topic_image()) else { return true };
        let ask = async |partition: Member| match broker.running_leader(partition.group) {
            Some(node) if node == broker.node() => self.may_be_open_here(&partition, producer_id).await,
            Some(node) => Callee::new(broker, node).may_be_open(partition, producer_id).await.unwrap_or(true),
            None => true,
        };
        join_all((0..).map_while(|number| Member::of(&topic, number)).map(ask)).await.contains(&true)
    }

    /// The same for one coordinator on this node.
    pub async fn may_be_open_here(&self, partition: &Member, producer_id: i64) -> bool {
        let phases = self.phases_here(partition, producer_id).await;
        phases.is_none_or(|phases| phases.into_iter().any(Phase::is_open))
    }

    /// Whether a coordinator confirms that it has committed the last transaction of this producer.
    pub async fn has_committed(&self, producer_id: i64) -> bool {
        let (broker, Some(topic)) = (self.broker(), self.topic_image()) else { return false };
        let ask = async |partition: Member| match broker.running_leader(partition.group) {
            Some(node) if node == broker.node() => self.has_committed_here(&partition, producer_id).await,
            Some(node) => Callee::new(broker, node).has_committed(partition, producer_id).await == Some(true),
            None => false,
        };
        join_all((0..).map_while(|number| Member::of(&topic, number)).map(ask)).await.contains(&true)
    }

    /// The same for one coordinator on this node.
    pub async fn has_committed_here(&self, partition: &Member, producer_id: i64) -> bool {
        let phases = self.phases_here(partition, producer_id).await;
        phases.is_some_and(|phases| phases.contains(&Phase::Complete { is_commit: true }))
    }

    /// What becomes of each of these transactions. `None` unless every coordinator responds.
    pub(super) async fn fates(&self, overdue: &[Overdue]) -> Option<Vec<Fate>> {
        let (broker, topic) = (self.broker(), self.topic_image()?);
        let ask = async |partition: Member| match broker.running_leader(partition.group)? {
            node if node == broker.node() => self.fates_here(&partition, overdue.to_vec()).await,
            node => Callee::new(broker, node).fates(partition, overdue.to_vec()).await?,
        };
        let mut fates = vec![Fate::Abandoned; overdue.len()];
        for response in join_all((0..).map_while(|number| Member::of(&topic, number)).map(ask)).await {
            let response = response.filter(|it| it.len() == overdue.len())?;
            fates.iter_mut().zip(response).for_each(|(fate, known)| *fate = known.max(*fate));
        }
        Some(fates)
    }

    /// The same for one coordinator on this node.
    pub async fn fates_here(&self, partition: &Member, overdue: Vec<Overdue>) -> Option<Vec<Fate>> {
        let call = |reply| TransactionCall::Fates(overdue, reply);
        self.call_partition_confirmed(partition.partition as usize, call).await.ok()
    }

    async fn phases_here(&self, partition: &Member, producer_id: i64) -> Option<Vec<Phase>> {
        let filter = Filter { producer_ids: Some([producer_id].into()), ..Filter::default() };
        let call = |reply| TransactionCall::List(filter, reply);
        let listed = self.call_partition_confirmed(partition.partition as usize, call).await.ok()?;
        Some(listed.iter().map(|id| id.phase).collect())
    }

    /// Whether the producer has given up this connection, as far as a coordinator on this node knows.
    pub fn is_replaced(&self, id: &str, producer_id: i64, connection: u64) -> bool {
        self.last_tenure(id).is_some_and(|it| it.connections.is_replaced(producer_id, connection))
    }

    /// One attempt with the coordinator on this node.
    pub async fn join_here(&self, id: &str, join: Join) -> Result<u64, TransactionError> {
        self.request(id, Request::Join(join), Origin::Any).await.map(|granted| granted.number)
    }
}
