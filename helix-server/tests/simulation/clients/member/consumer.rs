//! The same member under the consumer protocol (KIP-848). It keeps its partitions when its coordinator changes.

use helix_platform::watch;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{ApiKey, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use rand::RngExt;
use uuid::Uuid;

use super::super::call::topic_name;
use super::{Lost, Member, REBALANCE_TIMEOUT_MS};
use crate::witness::Path;

impl Member {
    /// Is a member for a random time. Then it leaves, or ends without a word.
    pub(super) async fn consume(&mut self, stop: &watch::Receiver<bool>) -> Result<(), Lost> {
        (self.id, self.generation) = (format!("member-{}", self.offsets.step()).into(), 0);
        let (rounds, has_pattern) = self.nodes.random(|random| (random.random_range(1..40), random.random()));
        let (mut topic_id, mut outcome) = (Uuid::nil(), Ok(()));
        for _ in 0..rounds {
            self.pause(400).await;
            outcome = self.round(&mut topic_id, has_pattern, stop).await;
            match outcome {
                Err(Lost::Coordinator) => self.coordinator = None,
                Err(Lost::Membership) => break,
                Ok(()) if stop.get() && self.all_are_served() => break,
                _ => {}
            }
        }
        if self.nodes.random(|random| random.random_bool(0.7)) {
            let request = ConsumerGroupHeartbeatRequest::default().with_member_epoch(-1);
            outcome = self.beat(request).await.and(outcome);
        }
        self.id = StrBytes::default();
        outcome
    }

    async fn round(
        &mut self,
        topic_id: &mut Uuid,
        has_pattern: bool,
        stop: &watch::Receiver<bool>,
    ) -> Result<(), Lost> {
        let numbers: Vec<i32> = self.owned.iter().map(|(number, ..)| *number).collect();
        let owned = TopicPartitions::default().with_topic_id(*topic_id).with_partitions(numbers.clone());
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_member_epoch(self.generation)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names((!has_pattern).then(|| vec![topic_name(&self.topic)]))
            .with_subscribed_topic_regex(has_pattern.then(|| self.topic.clone().into()))
            .with_topic_partitions(Some(Vec::from_iter((!numbers.is_empty()).then_some(owned))));
        let response = self.beat(request).await?;
        self.generation = response.member_epoch;
        let topic = response.assignment.expect("the request was complete").topic_partitions.pop();
        let assigned = topic.as_ref().map(|topic| topic.partitions.clone()).unwrap_or_default();
        *topic_id = topic.map_or(*topic_id, |topic| topic.topic_id);
        // Also for the partitions that it is about to give up.
        let committed = if self.owned.is_empty() { Ok(()) } else { self.commit().await };
        self.owned.retain(|(number, ..)| assigned.contains(number));
        committed?;
        let new: Vec<i32> = assigned.into_iter().filter(|number| !numbers.contains(number)).collect();
        self.offsets
            .served(&self.group, self.owned.iter().map(|(number, ..)| *number).filter(|_| stop.get()));
        if !new.is_empty() {
            self.offsets.ledger().witness().reach(Path::AssignedByBroker);
            self.take(new, stop).await?;
        }
        Ok(())
    }

    async fn beat(
        &mut self,
        request: ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Lost> {
        let request = request.with_group_id(self.group_id()).with_member_id(self.id.clone());
        let response: ConsumerGroupHeartbeatResponse =
            self.ask(ApiKey::ConsumerGroupHeartbeat, 1, &request).await?;
        // The feature level is too low, or this node does not know yet that it was raised.
        if response.error_code == ResponseError::UnsupportedVersion.code() {
            return Err(Lost::Membership);
        }
        self.check(response.error_code, "ConsumerGroupHeartbeat").map(|()| response)
    }
}
