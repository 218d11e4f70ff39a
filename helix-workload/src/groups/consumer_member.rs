//! A member of a group with the consumer protocol (KIP-848), which subscribes to one topic.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::Assignment;
use kafka_protocol::messages::{
    ApiVersionsRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::transactions::{Brokers, Coordinator, RequestError};
use crate::wire::topic_name;

const HEARTBEAT_VERSION: i16 = 1;
/// The epochs with which a member joins and leaves.
const JOINS: i32 = 0;
const LEAVES: i32 = -1;
/// The defaults of Kafka's Java client: `max.poll.interval.ms`, `request.timeout.ms`, `retry.backoff.ms`.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_millis(100);

/// The outcome of a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Beat {
    /// The coordinator has accepted it. The next one is due after this time.
    Accepted(Duration),
    /// The coordinator does not know the member or its epoch. It has lost its partitions, and joins again.
    Fenced,
    /// No coordinator has responded.
    Failed,
}

impl Beat {
    /// The time until the next heartbeat.
    pub(crate) fn pause(self) -> Duration {
        match self {
            Self::Accepted(pause) => pause,
            Self::Fenced | Self::Failed => BACKOFF,
        }
    }
}

/// What the next heartbeat has to tell the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum News {
    Nothing,
    Partitions,
    Everything,
}

/// A member, or a client that is about to join.
pub(crate) struct ConsumerMember {
    brokers: Brokers,
    group: String,
    topic: String,
    id: StrBytes,
    epoch: i32,
    owned: Vec<TopicPartitions>,
    news: News,
}

impl ConsumerMember {
    /// Connects to the group's coordinator, and does not join yet.
    pub(crate) async fn connect(bootstrap: &str, group: &str, topic: &str) -> Result<Self, RequestError> {
        let mut brokers = Brokers::new(bootstrap);
        brokers
            .call(Coordinator::Group(group), 0, &ApiVersionsRequest::default(), |it| it.error_code)
            .await?;
        Ok(Self::new(brokers, group, topic))
    }

    fn new(brokers: Brokers, group: &str, topic: &str) -> Self {
        Self {
            // No retries, because the heartbeat after an error has other fields.
            brokers: brokers.with_timeouts(RESPONSE_TIMEOUT, Duration::ZERO),
            group: group.to_owned(),
            topic: topic.to_owned(),
            id: Uuid::new_v4().simple().to_string().into(),
            epoch: JOINS,
            owned: Vec::new(),
            news: News::Everything,
        }
    }

    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = i32> {
        self.owned.iter().flat_map(|topic| topic.partitions.iter().copied())
    }

    /// Sends a heartbeat, and takes the assignment in its response. The first one joins the group.
    ///
    /// # Errors
    /// If the coordinator returns an error that ends a client.
    pub(crate) async fn heartbeat(&mut self) -> Result<Beat, RequestError> {
        let (request, coordinator) = (self.request(), Coordinator::Group(&self.group));
        let outcome = self.brokers.call(coordinator, HEARTBEAT_VERSION, &request, |it| it.error_code).await;
        self.take(outcome)
    }

    /// Leaves the group.
    pub(crate) async fn leave(self) -> Result<(), RequestError> {
        let request = self.bare_request().with_member_epoch(LEAVES);
        let mut brokers = self.brokers.with_timeouts(RESPONSE_TIMEOUT, RESPONSE_TIMEOUT);
        let coordinator = Coordinator::Group(&self.group);
        match brokers.call(coordinator, HEARTBEAT_VERSION, &request, |it| it.error_code).await {
            // An earlier attempt may have succeeded.
            Err(error) if error.refusal != Some(ResponseError::UnknownMemberId) => Err(error),
            _ => Ok(()),
        }
    }

    fn bare_request(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(self.group.clone().into()))
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
    }

    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        let owned = (self.news != News::Nothing).then(|| self.owned.clone());
        let request = self.bare_request().with_topic_partitions(owned);
        if self.news != News::Everything {
            return request;
        }
        request
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(vec![topic_name(&self.topic)]))
    }

    fn take(
        &mut self,
        outcome: Result<ConsumerGroupHeartbeatResponse, RequestError>,
    ) -> Result<Beat, RequestError> {
        self.news = News::Everything;
        let error = match outcome {
            Ok(response) => return Ok(self.accept(response)),
            Err(error) => error,
        };
        match error.refusal {
            None => Ok(Beat::Failed),
            Some(ResponseError::UnknownMemberId | ResponseError::FencedMemberEpoch) => {
                (self.epoch, self.owned) = (JOINS, Vec::new());
                Ok(Beat::Fenced)
            }
            Some(_) => Err(error),
        }
    }

    fn accept(&mut self, response: ConsumerGroupHeartbeatResponse) -> Beat {
        self.epoch = response.member_epoch;
        if let Some(assigned) = response.assignment.map(sorted).filter(|assigned| *assigned != self.owned) {
            (self.owned, self.news) = (assigned, News::Partitions);
            return Beat::Accepted(Duration::ZERO);
        }
        self.news = News::Nothing;
        Beat::Accepted(Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into()))
    }
}

/// Brokers send partitions in any order.
fn sorted(assignment: Assignment) -> Vec<TopicPartitions> {
    let topics = assignment.topic_partitions.into_iter().map(|mut topic| {
        topic.partitions.sort_unstable();
        TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions)
    });
    topics.collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{ApiKey, consumer_group_heartbeat_response};

    use super::*;

    fn response(partitions: Option<Vec<i32>>) -> ConsumerGroupHeartbeatResponse {
        let assignment = partitions.map(|partitions| {
            let topic = consumer_group_heartbeat_response::TopicPartitions::default();
            Assignment::default().with_topic_partitions(vec![topic.with_partitions(partitions)])
        });
        ConsumerGroupHeartbeatResponse::default()
            .with_member_epoch(3)
            .with_heartbeat_interval_ms(5000)
            .with_assignment(assignment)
    }

    fn error(refusal: Option<ResponseError>) -> RequestError {
        RequestError { api: ApiKey::ConsumerGroupHeartbeat, refusal, in_doubt: false, reason: String::new() }
    }

    /// The epoch of the next request, whether it has the subscription, and the number of its topics.
    fn next(member: &ConsumerMember) -> (i32, bool, Option<usize>) {
        let request = member.request();
        let topics = request.topic_partitions.map(|topics| topics.len());
        (request.member_epoch, request.subscribed_topic_names.is_some(), topics)
    }

    #[test]
    fn a_member_sends_what_has_changed_and_everything_after_an_error() {
        let mut member = ConsumerMember::new(Brokers::new(""), "group", "topic");
        assert_eq!(next(&member), (JOINS, true, Some(0)));
        assert_eq!(member.take(Ok(response(Some(vec![2, 1])))), Ok(Beat::Accepted(Duration::ZERO)));
        assert_eq!(next(&member), (3, false, Some(1)));
        let at_rest = Ok(Beat::Accepted(Duration::from_secs(5)));
        assert_eq!(member.take(Ok(response(None))), at_rest);
        assert_eq!(next(&member), (3, false, None));
        assert_eq!(member.take(Err(error(None))), Ok(Beat::Failed));
        assert_eq!(next(&member), (3, true, Some(1)));
        assert_eq!(member.take(Ok(response(Some(vec![1, 2])))), at_rest);
        assert_eq!(member.take(Err(error(Some(ResponseError::FencedMemberEpoch)))), Ok(Beat::Fenced));
        assert_eq!(next(&member), (JOINS, true, Some(0)));
        assert!(member.take(Err(error(Some(ResponseError::UnsupportedVersion)))).is_err());
    }
}
