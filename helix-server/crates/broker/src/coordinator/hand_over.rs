//! Carries a request across a change of its coordinator, for clients that give up at any error.

use std::time::Duration;

use helix_platform::ids::NodeId;
use tokio::time::Instant;

use super::late_requests::Sender;
use super::machine::CoordinatorError;
use super::node_call::{CALL_BACKOFF, Callee};
use super::transactions::call::{Answer, Granted, Origin, Request, TransactionError};
use super::transactions::topic::TransactionCoordinators;

/// A request waits this long for a coordinator, and a former one passes requests on for as long.
const HAND_OVER_TIME: Duration = Duration::from_secs(3);

impl TransactionCoordinators {
    /// Like [`Self::request`], for a producer whose epoch stays the same.
    pub async fn request_from(&self, id: &str, request: Request, sender: Sender) -> Answer {
        if sender.impatient_since.is_none() {
            return self.request(id, request, Origin::Client(sender)).await;
        }
        let (broker, until, mut backoff) = (self.broker(), Instant::now() + HAND_OVER_TIME, CALL_BACKOFF);
        loop {
            let answer = self.request(id, request.clone(), Origin::Client(sender)).await;
            let is_open = matches!(
                answer,
                Err(TransactionError::Coordinator(
                    CoordinatorError::NotCoordinator | CoordinatorError::Loading
                ))
            );
            let Some(partition) = self.partition_with(id).filter(|_| is_open && Instant::now() < until)
            else {
                return answer;
            };
            if let Some(node) = broker.running_leader(partition.group).filter(|node| *node != broker.node()) {
                let Some(epoch) = self.last_epoch_with(id, &request, sender) else {
                    return answer;
                };
                match self.pass_on(node, id, &request, epoch).await {
                    Some(Ok(granted)) => return Ok(granted),
                    None | Some(Err(TransactionError::Coordinator(_))) => {}
                    Some(Err(_)) => return answer,
                }
            }
            backoff.pause().await;
        }
    }

    /// The leader epoch in which this node has just been the coordinator, if the sender spoke for the
    /// producer then.
    fn last_epoch_with(&self, id: &str, request: &Request, sender: Sender) -> Option<i32> {
        let last =
            self.last_tenure(id).filter(|it| it.ended.is_none_or(|at| at.elapsed() < HAND_OVER_TIME))?;
        last.connections.is_current(request.producer()?.id, sender.connection).then_some(last.epoch)
    }

    async fn pass_on(&self, node: NodeId, id: &str, request: &Request, epoch: i32) -> Option<Answer> {
        let (callee, producer) = (Callee::new(self.broker(), node), request.producer()?);
        let number = callee.pass_on(id, request.clone(), epoch).await?;
        Some(number.map(|number| Granted { producer, number, is_written: true }))
    }
}
