//! DescribeShareGroupOffsets (key 90, KIP-932): the start offsets of share groups, and their lag.

use std::collections::HashMap;
use std::sync::Arc;

use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::share::call::{ShareCall, Start, Starts};
use helix_broker::coordinator::lag;
use helix_platform::ops::reports::share_offsets::Backlog;
use helix_platform::security::acl::{Operation, ResourceKind};
use helix_raft::GroupId;
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Asked;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, TopicName,
};

use super::share_group_describe::too_large;
use crate::handlers::access::permissions::DENIED;
use crate::handlers::access::rights::Rights;
use crate::handlers::context::Services;
use crate::handlers::request::{Outcome, PendingOutcome, Reply, Request, Started, decode};
use crate::handlers::response::budget::{ResponseBudget, charging};
use crate::handlers::response::errors::{self, ApiError};

/// First version with the lag (KIP-1226).
const LAG_FROM: i16 = 1;
/// The memory of a partition in a response: as it was found, as a value, and encoded.
const PARTITION_BYTES: usize = 128 + size_of::<ResponsePartition>();

struct Topic {
    name: Arc<str>,
    is_denied: bool,
    starts: Vec<(i32, Option<Start>)>,
}

pub(crate) fn start(services: Arc<Services>, from: Request) -> Started {
    let request = decode::<DescribeShareGroupOffsetsRequest>(&from);
    Box::pin(std::future::ready(
        request.map(|it| -> PendingOutcome { Box::pin(answer(services, from, it.groups)) }),
    ))
}

async fn answer(services: Arc<Services>, from: Request, groups: Vec<Asked>) -> Outcome {
    let (broker, rights, mut found) =
        (&services.broker, Rights::of(&services.broker, &from.session), Vec::new());
    let mut budget = ResponseBudget::of(&broker.budgets().answers);
    for asked in &groups {
        let bytes = |all: &Result<Vec<Topic>, _>| {
            all.iter().flatten().map(|it| it.name.len() + it.starts.len() * PARTITION_BYTES).sum()
        };
        found.push(
            budget
                .hold(find(&services, rights.as_ref(), asked), bytes)
                .await
                .unwrap_or_else(|| Err(too_large())),
        );
        tokio::task::consume_budget().await;
    }
    let image = broker.image();
    let read = found
        .iter()
        .flatten()
        .flatten()
        .flat_map(|topic| {
            topic.starts.iter().filter_map(|(number, start)| start.and(topic.group(&image, *number)))
        })
        .collect();
    let ends = if from.version >= LAG_FROM { Some(lag::records_ends(broker, read).await) } else { None };
    let groups = groups.into_iter().zip(found).map(|(asked, found)| {
        let group = ResponseGroup::default().with_group_id(asked.group_id);
        match found {
            Ok(all) => group.with_topics(all.iter().map(|it| it.describe(&image, ends.as_ref())).collect()),
            Err(error) => group.with_error_code(error.code).with_error_message(error.text()),
        }
    });
    let response = DescribeShareGroupOffsetsResponse::default().with_groups(groups.collect());
    Reply::to(&from).whole(&response).holding(budget.into_permit()).charged(from.permits)
}

async fn find(services: &Services, rights: Option<&Rights>, asked: &Asked) -> Result<Vec<Topic>, ApiError> {
    let id = asked.group_id.as_str();
    if rights.is_some_and(|it| !it.group(Operation::Describe, id)) {
        return Err(ApiError::new(ResponseError::GroupAuthorizationFailed, DENIED));
    }
    let bytes = |all: &Starts| all.len() * PARTITION_BYTES;
    let call =
        |reply| GroupCall::Share(id.to_owned(), ShareCall::Starts(charging(&services.broker, reply, bytes)));
    let all = services.groups.call_confirmed(id, call).await?.ok_or_else(too_large)?.into_inner();
    let Some(topics) = &asked.topics else {
        let topics = all.chunk_by(|(one, _), (other, _)| one.topic == other.topic).map(|same| Topic {
            name: Arc::clone(&same[0].0.topic),
            is_denied: false,
            starts: same.iter().map(|(key, start)| (key.partition, Some(*start))).collect(),
        });
        return Ok(topics
            .filter(|topic| {
                rights.is_none_or(|it| it.sees(Operation::Describe, ResourceKind::Topic, &topic.name))
            })
            .collect());
    };
    let all =
        all.iter().map(|(key, start)| ((&*key.topic, key.partition), *start)).collect::<HashMap<_, _>>();
    Ok(Vec::from_iter(topics.iter().map(|topic| {
        let name = topic.topic_name.as_str();
        let is_denied = rights.is_some_and(|it| !it.topic(Operation::Describe, name));
        let starts = topic
            .partitions
            .iter()
            .map(|number| (*number, all.get(&(name, *number)).copied().filter(|_| !is_denied)));
        Topic { name: name.into(), is_denied, starts: starts.collect() }
    })))
}

impl Topic {
    fn group(&self, image: &ClusterImage, number: i32) -> Option<GroupId> {
        Some(image.topic_named(&self.name)?.partitions.get(number as usize)?.group)
    }

    /// The lag needs the `ends` of the partitions.
    fn describe(&self, image: &ClusterImage, ends: Option<&HashMap<GroupId, i64>>) -> ResponseTopic {
        let (code, message) = match self.is_denied {
            true => (ResponseError::TopicAuthorizationFailed.code(), Some(DENIED)),
            false => (errors::NONE, None),
        };
        let partitions = self.starts.iter().map(|(number, start)| {
            let lag = start.zip(self.group(image, *number)).and_then(|(it, group)| {
                let losses = image.recoveries().losses_of(group);
                Some(Backlog::lag(it.backlog, it.offset, *ends?.get(&group)?, losses))
            });
            ResponsePartition::default()
                .with_partition_index(*number)
                .with_start_offset(start.map_or(-1, |it| it.offset))
                .with_leader_epoch(start.map_or(0, |it| it.leader_epoch.max(0)))
                .with_lag(lag.unwrap_or(-1))
                .with_error_code(code)
                .with_error_message(message.map(Into::into))
        });
        let id = image.topic_named(&self.name).filter(|_| !self.is_denied).map(|it| it.topic_id);
        ResponseTopic::default()
            .with_topic_name(TopicName(self.name.to_string().into()))
            .with_topic_id(id.unwrap_or_default())
            .with_partitions(partitions.collect())
    }
}
