//! CreatePartitions (key 37): adds partitions to topics. Topics never shrink.

use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::controller::SubmitError;
use helix_broker::broker::topics::NewPartitions;
use helix_platform::ids::NodeId;
use helix_replication::controller::commands::CommandOutcome;
use helix_replication::controller::image::{ClusterImage, internal_topics};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use super::mirrors::{self, ByCopier};
use super::mutation_quota::{MutationQuota, limit_new_partitions};
use crate::handlers::cluster::cordons::Cordons;
use crate::handlers::context::Context;
use crate::handlers::request::duplicates::{Occurrence, duplicate_topic, occurrences};
use crate::handlers::request::submit_valid::submit_valid;
use crate::handlers::response::errors::ApiError;

/// First version whose clients know that a quota can be exceeded.
const STRICT_QUOTA_FROM: i16 = 3;

pub(crate) async fn handle(
    context: &mut Context,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let broker = context.broker();
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let image = broker.image();
    let cordons = Cordons::of(&image);
    let by_copier = mirrors::by_copier(context, &request.unknown_tagged_fields);
    let named = occurrences(request.topics.iter().map(|topic| &topic.name));
    // A topic that the request names more than once gets one error.
    let requested =
        request.topics.iter().zip(named).filter(|(_, occurrence)| *occurrence != Occurrence::Repeated);
    let (topics, mut resolved): (Vec<_>, Vec<_>) = requested
        .map(|(topic, occurrence)| match occurrence {
            Occurrence::Unique => (topic, resolve(&image, &cordons, topic, by_copier.clone())),
            _ => (topic, Err(duplicate_topic())),
        })
        .unzip();
    let added = |change: &NewPartitions| usize::try_from(change.added()).unwrap_or(0);
    limit_new_partitions(&mut resolved, added);
    let mut quota = MutationQuota::of(context, STRICT_QUOTA_FROM);
    let admit = |change| match request.validate_only {
        true => change,
        false => quota.admit(context, change, added),
    };
    let resolved: Vec<_> = resolved.into_iter().map(admit).collect();
    let grow = async |changes| {
        if request.validate_only {
            validate(&image, changes)
        } else {
            broker.create_partitions(changes, timeout).await
        }
    };
    let outcomes = submit_valid(resolved, grow).await;
    let result = |(topic, outcome): (&CreatePartitionsTopic, Result<_, ApiError>)| {
        let result = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
        match outcome {
            Ok(_) => result,
            Err(error) => result.with_error_code(error.code).with_error_message(error.text()),
        }
    };
    CreatePartitionsResponse::default()
        .with_results(topics.into_iter().zip(outcomes).map(result).collect())
        .with_throttle_time_ms(quota.wait_ms())
}

/// Applies the changes to a copy of the metadata and returns the outcomes.
fn validate(image: &ClusterImage, changes: Vec<NewPartitions>) -> Vec<Result<CommandOutcome, SubmitError>> {
    let outcome = |change: NewPartitions| {
        let command = change.command(change.assignments.clone());
        image.clone().apply(command).map_err(SubmitError::Refused)
    };
    changes.into_iter().map(outcome).collect()
}

fn resolve(
    image: &ClusterImage,
    cordons: &Cordons,
    topic: &CreatePartitionsTopic,
    by_copier: ByCopier,
) -> Result<NewPartitions, ApiError> {
    let found = image.topic_named(&topic.name).ok_or_else(|| {
        ApiError::new(ResponseError::UnknownTopicOrPartition, "this server does not host this topic")
    })?;
    if internal_topics::is_coordinated(found) {
        let message =
            "an internal topic cannot grow: its number of partitions decides which partition holds which key";
        return Err(ApiError::new(ResponseError::InvalidTopicException, message));
    }
    mirrors::check_change(found, by_copier?)?;
    let assignments = topic
        .assignments
        .as_ref()
        .map(|all| all.iter().map(|one| one.broker_ids.iter().map(|b| NodeId(b.0)).collect()).collect());
    let wanted = NewPartitions { topic: Arc::clone(found), total: topic.count, assignments };
    if wanted.added() > 0 {
        cordons.check_new(wanted.assignments.as_deref(), found.partitions[0].replicas.len())?;
    }
    Ok(wanted)
}
