//! ElectLeaders (key 43, KIP-460): returns partitions to their preferred leaders.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_broker::broker::Broker;
use helix_platform::ops::conditions::Fitness;
use helix_platform::ordered::CollectOrdered;
use helix_raft::GroupId;
use helix_replication::controller::image::{ClusterImage, PartitionImage, TopicImage};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use crate::handlers::context::Context;
use crate::handlers::response::budget::{ResponseBudget, part_bytes};
use crate::handlers::response::errors::ApiError;
use crate::handlers::topics::names;

/// Kafka's election types: the preferred leader, or any live replica.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// How many elections of a request run concurrently. Each is a message to another node.
const MAX_ELECTIONS: usize = 256;

/// The results of elections, by the partitions' groups.
type Outcomes = HashMap<GroupId, Result<(), ApiError>>;

/// Requested partitions of a topic. As in Kafka, the response has a result for each occurrence, in the order
/// of the request.
struct RequestedPartitions {
    name: TopicName,
    /// `None` if there is no such topic.
    topic: Option<Arc<TopicImage>>,
    numbers: Vec<i32>,
}

impl RequestedPartitions {
    fn all(topic: &Arc<TopicImage>) -> Self {
        Self {
            name: TopicName(StrBytes::from_string(topic.name.clone())),
            topic: Some(Arc::clone(topic)),
            numbers: (0..topic.partitions.len() as i32).collect(),
        }
    }

    fn these(image: &ClusterImage, requested: TopicPartitions) -> Self {
        let topic = image.topic_named(&requested.topic).cloned();
        Self { name: requested.topic, topic, numbers: requested.partitions }
    }

    fn partition(&self, number: i32) -> Option<&PartitionImage> {
        self.topic.as_ref()?.partitions.get(usize::try_from(number).ok()?)
    }

    fn outcome(&self, number: i32, outcomes: &Result<Outcomes, ApiError>) -> Result<(), ApiError> {
        let outcomes = outcomes.as_ref().map_err(Clone::clone)?;
        let found = self.partition(number).and_then(|partition| outcomes.get(&partition.group));
        found.cloned().unwrap_or_else(|| Err(self.unknown(number)))
    }

    fn unknown(&self, number: i32) -> ApiError {
        // An invalid name may be of any length, so the message leaves it out.
        let name = if names::check(&self.name).is_ok() { self.name.as_str() } else { "that" };
        let message = match self.topic {
            None => format!("No such topic as {name}"),
            Some(_) => format!("No such partition as {name}-{number}"),
        };
        ApiError::new(ResponseError::UnknownTopicOrPartition, message)
    }
}

pub(crate) async fn handle(context: &mut Context, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let Context { services, version, response_budget, .. } = context;
    let (broker, version) = (&*services.broker, *version);
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.max(0) as u64);
    let (image, kind) = (broker.image(), request.election_type);
    let known_kind = [PREFERRED, UNCLEAN].contains(&kind);
    let all = request.topic_partitions.is_none();
    let requested: Vec<RequestedPartitions> = match request.topic_partitions {
        Some(topics) => topics.into_iter().map(|topic| RequestedPartitions::these(&image, topic)).collect(),
        None if known_kind => image.topics().map(RequestedPartitions::all).collect(),
        None => Vec::new(),
    };
    let outcomes = if known_kind {
        Ok(elect_each_once(broker, &requested, kind, deadline).await)
    } else {
        Err(unknown_election(kind))
    };
    let mut results = Vec::with_capacity(requested.len());
    for topic in requested {
        let partitions = topic_results(&topic, &outcomes, all, version, response_budget).await;
        results
            .push(ReplicaElectionResult::default().with_topic(topic.name).with_partition_result(partitions));
    }
    let response = ElectLeadersResponse::default().with_replica_election_results(results);
    let code = outcomes.map_or_else(|error| error.code, |_| crate::handlers::response::errors::NONE);
    if version >= 1 { response.with_error_code(code) } else { response }
}

async fn topic_results(
    topic: &RequestedPartitions,
    outcomes: &Result<Outcomes, ApiError>,
    all: bool,
    version: i16,
    response_budget: &mut ResponseBudget,
) -> Vec<PartitionResult> {
    let mut results = Vec::new();
    for number in &topic.numbers {
        let outcome = topic.outcome(*number, outcomes);
        // A request for all partitions gets results only for those that needed an election.
        if !(all && outcome.as_ref().is_err_and(is_needless)) {
            results.push(result(*number, outcome, version, response_budget).await);
        }
    }
    results
}

/// The error for an unknown election type. Every partition gets it.
fn unknown_election(kind: i8) -> ApiError {
    let message = format!("Unknown election type {kind}: use 0 (preferred) or 1 (unclean)");
    ApiError::new(ResponseError::InvalidRequest, message)
}

/// Elects the leader of each existing partition once, even if the request names it many times.
async fn elect_each_once(
    broker: &Broker,
    requested: &[RequestedPartitions],
    election_type: i8,
    deadline: Instant,
) -> Outcomes {
    let mut elections = Vec::new();
    for (group, (topic, partition)) in distinct(requested) {
        elections.push(async move {
            match election_type {
                UNCLEAN => (group, unclean(broker, partition)),
                _ => (group, prefer(broker, topic, partition, deadline).await),
            }
        });
    }
    stream::iter(elections).buffer_unordered(MAX_ELECTIONS).collect().await
}

fn distinct(requested: &[RequestedPartitions]) -> BTreeMap<GroupId, (&TopicImage, &PartitionImage)> {
    let named = requested.iter().flat_map(|topic| {
        topic.numbers.iter().map(|number| topic.topic.as_deref().zip(topic.partition(*number)))
    });
    named.flatten().map(|(topic, partition)| (partition.group, (topic, partition))).collect_map()
}

fn is_needless(error: &ApiError) -> bool {
    error.code == ResponseError::ElectionNotNeeded.code()
}

/// The result for a partition. It has no message if the response has no room for one.
async fn result(
    number: i32,
    outcome: Result<(), ApiError>,
    version: i16,
    response_budget: &mut ResponseBudget,
) -> PartitionResult {
    let result = PartitionResult::default().with_partition_id(number).with_error_message(None);
    let Err(error) = outcome else { return result };
    let result = result.with_error_code(error.code);
    let whole = async { result.clone().with_error_message(error.text()) };
    response_budget.hold(whole, |whole| part_bytes::<_, ()>(whole, 0, version)).await.unwrap_or(result)
}

fn not_needed() -> ApiError {
    ApiError::new(ResponseError::ElectionNotNeeded, "Leader election not needed for topic partition.")
}

fn unclean(broker: &Broker, partition: &PartitionImage) -> Result<(), ApiError> {
    if broker.live_leader(partition.group).is_some() {
        return Err(not_needed());
    }
    Err(ApiError::new(
        ResponseError::EligibleLeadersNotAvailable,
        "Eligible topic partition leaders are not available. Only an operator can give up what the missing replicas hold: \
        helix-server cluster recover",
    ))
}

async fn prefer(
    broker: &Broker,
    topic: &TopicImage,
    partition: &PartitionImage,
    deadline: Instant,
) -> Result<(), ApiError> {
    let unavailable = |why: &str| {
        let message = format!("The preferred leader was not available: {why}");
        ApiError::new(ResponseError::PreferredLeaderNotAvailable, message)
    };
    // An operator need not wait until a recovered node counts as fit again.
    let preferred = broker
        .preferred_leader(topic, partition, Fitness::Recovered)
        .ok_or_else(|| unavailable("there is none"))?;
    let Some(leader) = broker.live_leader(partition.group) else {
        return Err(unavailable("the partition has no leader that could hand over leadership"));
    };
    if leader == preferred.node {
        return Err(not_needed());
    }
    if !broker.is_alive(preferred.node) {
        return Err(unavailable("its node cannot be reached"));
    }
    broker.transfer_leadership_to(leader, partition.group, preferred.replica, deadline).await.map_err(
        |refused| match refused {
            helix_broker::broker::calls::leader_request::HandOverError::Timeout => ApiError::new(
                ResponseError::RequestTimedOut,
                "leadership was not handed over in time; it may still be",
            ),
            refused => unavailable(&refused.to_string()),
        },
    )
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn topic(partitions: u64) -> Arc<TopicImage> {
        let partition = |number| PartitionImage {
            group: GroupId(number + 1),
            replicas: Vec::new(),
            founders: Vec::new(),
        };
        let partitions = (0..partitions).map(partition).collect();
        Arc::new(TopicImage { name: "t".into(), topic_id: Uuid::nil(), partitions, configs: BTreeMap::new() })
    }

    fn requested(name: &str, topic: Option<&Arc<TopicImage>>, numbers: Vec<i32>) -> RequestedPartitions {
        RequestedPartitions {
            name: TopicName(StrBytes::from_string(name.to_owned())),
            topic: topic.cloned(),
            numbers,
        }
    }

    #[test]
    fn a_partition_that_is_named_many_times_is_elected_once() {
        let topic = topic(3);
        let many = [
            requested("t", Some(&topic), vec![2; 10_000]),
            requested("t", Some(&topic), vec![0, 2, 3, -1]),
            requested("u", None, vec![0; 10_000]),
        ];
        let groups: Vec<GroupId> = distinct(&many).into_keys().collect();
        assert_eq!(groups, [GroupId(1), GroupId(3)]);
    }

    #[test]
    fn messages_name_missing_partitions_but_not_invalid_topics() {
        let message = |requested: &RequestedPartitions| requested.unknown(7).message.expect("a message");
        assert_eq!(message(&requested("t", Some(&topic(1)), vec![])), "No such partition as t-7");
        assert_eq!(message(&requested("u", None, vec![])), "No such topic as u");
        assert_eq!(message(&requested(&"u".repeat(1 << 20), None, vec![])), "No such topic as that");
    }

    #[tokio::test]
    async fn results_lose_their_message_when_the_response_is_full() {
        let budget = helix_platform::budget::Budget::new(250);
        let mut response_budget = ResponseBudget::of(&budget);
        let error = || Err(ApiError::new(ResponseError::UnknownTopicOrPartition, "No such topic as u"));
        let first = result(1, error(), 2, &mut response_budget).await;
        let mut last = first.clone();
        for _ in 0..30 {
            last = result(1, error(), 2, &mut response_budget).await;
        }
        assert!(first.error_message.is_some() && last.error_message.is_none());
        assert_eq!(first.error_code, last.error_code);
    }
}
